"""Ports, network namespaces, NATs and shaped links, and the shared tests of the links between nodes."""
