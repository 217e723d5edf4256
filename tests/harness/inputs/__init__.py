"""Sample, random and costly inputs: requests, SDP, ICE candidates, settings and stored records."""
