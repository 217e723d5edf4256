"""Tokens of clients, and the keys that sign them. Does no I/O."""
