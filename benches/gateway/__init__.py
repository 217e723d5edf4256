"""Benchmarks of one node's WebSocket gateway."""
