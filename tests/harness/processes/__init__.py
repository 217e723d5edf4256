"""Real nodes and clusters, in the test's process or in their own, and faults of their clocks, disks and event loops."""
