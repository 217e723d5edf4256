"""Peer connections without a browser, and the media that they send, receive and record."""
