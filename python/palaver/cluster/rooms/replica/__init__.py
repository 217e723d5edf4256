"""Replicas of rooms at their successors, the standby nodes that take over if an owner fails: sending, storage, confirmation."""
