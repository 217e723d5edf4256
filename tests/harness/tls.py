"""Certificates from test authorities, and TLS contexts that trust them."""

from __future__ import annotations

import ssl
from datetime import datetime
from pathlib import Path

import trustme


def certificate(directory: Path, authority: trustme.CA, name: str = "127.0.0.1", **times: datetime) -> dict[str, str]:
    """Issue a certificate and return the settings for a port. `times` are `not_before` and `not_after`."""
    file = directory / "certificate.pem"
    authority.issue_cert(name, **times).private_key_and_cert_chain_pem.write_to_path(file)
    return {"tls_certificate": str(file), "tls_key": str(file)}


def trusting_anybody() -> ssl.SSLContext:
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    return context


def trusting(*authorities: trustme.CA) -> ssl.SSLContext:
    context = ssl.create_default_context()
    for authority in authorities:
        authority.configure_trust(context)
    return context
