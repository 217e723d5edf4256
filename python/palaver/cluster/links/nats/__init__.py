"""The connection to NATS, and the discovery and links of nodes that can reach each other only through a NATS server."""
