"""Decisions that need a majority of the cluster. docs/internals/leases.md states the invariant, and why each step keeps it."""
