"""Relay of messages by name, for clients of PeerJS and y-webrtc. No I/O."""
