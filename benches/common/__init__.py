"""Parts that many benchmarks share: servers under load, alternating bursts, and reports."""
