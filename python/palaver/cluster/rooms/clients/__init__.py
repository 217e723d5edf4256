"""Clients whose room another node owns: a proxy at the node with the socket, and a stand-in connection at the owner."""
