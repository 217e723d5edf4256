"""Certificates from test authorities, TLS contexts that trust them, and a client that resumes TLS sessions."""

import socket
import ssl
from datetime import datetime
from pathlib import Path
from typing import Any

import trustme

from harness.suite.waiting import TIMEOUT_SECONDS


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


def probe(address: tuple[str, int], trust: ssl.SSLContext, session: ssl.SSLSession | None = None) -> tuple[Any, ...]:
    """Request a gateway's health. Return the session, whether it was resumed, and the protocol that ALPN has selected."""
    with (
        socket.create_connection(address, TIMEOUT_SECONDS) as tcp,
        trust.wrap_socket(tcp, server_hostname="127.0.0.1", session=session, suppress_ragged_eofs=False) as tls,
    ):
        tls.sendall(b"GET / HTTP/1.1\r\nHost: localhost\r\n\r\n")
        assert b"".join(iter(tls.recv, b"")).startswith(b"HTTP/1.1 200")
        return tls.session, tls.session_reused, tls.selected_alpn_protocol()
