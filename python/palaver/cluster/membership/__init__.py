"""Cluster membership: a node's identity, admission of nodes, and the view of other members."""
