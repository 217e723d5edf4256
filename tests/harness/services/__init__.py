"""Third-party servers that nodes work with, such as coturn, NATS and proxies, and test certificates."""
