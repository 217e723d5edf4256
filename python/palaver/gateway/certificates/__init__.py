"""Automatic certificates for the gateway, by ACME (RFC 8555) with the challenge TLS-ALPN-01 (RFC 8737)."""
