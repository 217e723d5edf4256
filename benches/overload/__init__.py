"""Benchmarks of nodes at and beyond their capacity."""
