"""Benchmarks of whole calls: their set-up, cost, recording and voice agents."""
