"""Clients of the signaling protocol, the admin API and the event stream, in Python and JavaScript."""
