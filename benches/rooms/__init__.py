"""Benchmarks of rooms that span nodes, also while nodes fail or restart."""
