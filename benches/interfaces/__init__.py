"""Benchmark of all interfaces that users call, at a usual size and at ten times that."""
