"""Benchmarks of the media engine and of the TURN server."""
