"""Calls during faults and operations, the histories of what their clients see, and the judge of those histories."""
