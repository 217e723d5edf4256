"""Microbenchmarks of the steps of a signaling message (pytest-benchmark)."""
