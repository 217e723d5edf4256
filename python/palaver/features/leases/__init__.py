"""Leases: named locks of a room that one participant holds at a time."""
