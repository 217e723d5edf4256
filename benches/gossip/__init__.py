"""Benchmarks and simulations of the gossip core and of cluster membership."""
