"""Benchmarks of calls over slow, lossy and distant links."""
