"""Benchmarks of the broadcasts of the gossip core."""
