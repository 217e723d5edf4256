"""Networking that all layers share: listening sockets, accepted connections, and outgoing HTTP requests."""
