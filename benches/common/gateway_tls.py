"""Certificate for the benchmarks with TLS, and the clients' options that trust it."""

import ssl
from contextlib import ExitStack
from functools import cache
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import NamedTuple

import trustme

from palaver.cli.bench.plan import Tls

HOST = "127.0.0.1"


class Certificate(NamedTuple):
    file: Path
    """PEM file with a P-256 key and its certificate."""
    trust: Tls
    """Options of clients that make a full handshake for every connection, as new users do."""
    authority: bytes
    """Certificate of the issuer, in PEM."""

    @property
    def flags(self) -> tuple[str, ...]:
        """Flags of a node whose gateway terminates TLS with this certificate."""
        return "--set", f"gateway.tls_certificate={self.file}", "--set", f"gateway.tls_key={self.file}"


@cache
def _authority() -> trustme.CA:
    """Return the issuer of all certificates, so that a client can move between the nodes of a cluster."""
    return trustme.CA()


def issue_certificate(stack: ExitStack) -> Certificate:
    """Return a new certificate for loopback, whose file ends with the stack."""
    authority = _authority()
    file = Path(stack.enter_context(TemporaryDirectory(prefix="palaver-"))) / "certificate.pem"
    authority.issue_cert(HOST).private_key_and_cert_chain_pem.write_to_path(file)
    root = ssl.PEM_cert_to_DER_cert(authority.cert_pem.bytes().decode())
    return Certificate(file, Tls(HOST, (root,), resumes=False), authority.cert_pem.bytes())
