"""Signaling planes, clusters, links and media nodes without sockets, in virtual time."""
