"""Rooms across nodes: ownership, forwarding of clients, and replication (see docs/internals/rooms-across-nodes.md)."""
