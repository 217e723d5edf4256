"""Certificates from test authorities, TLS contexts that trust them, and a client that resumes TLS sessions."""

import socket
import ssl
from datetime import datetime
from pathlib import Path
from typing import Any

import trustme
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization

from harness.suite.waiting import TIMEOUT_SECONDS


def plain_authority() -> trustme.CA:
    """Return an authority without the extension for key usage, as `openssl req -x509` makes it."""
    full = trustme.CA()
    model, key_pem = x509.load_pem_x509_certificate(full.cert_pem.bytes()), full.private_key_pem.bytes()
    builder = (
        x509.CertificateBuilder(model.issuer, model.subject, model.public_key(), model.serial_number)
        .not_valid_before(model.not_valid_before_utc)
        .not_valid_after(model.not_valid_after_utc)
    )
    for extension in model.extensions:
        if not isinstance(extension.value, x509.KeyUsage):
            builder = builder.add_extension(extension.value, extension.critical)
    plain = builder.sign(serialization.load_pem_private_key(key_pem, None), hashes.SHA256())
    return trustme.CA.from_pem(plain.public_bytes(serialization.Encoding.PEM), key_pem)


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
    context.verify_flags &= ~ssl.VERIFY_X509_STRICT  # for `plain_authority`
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
