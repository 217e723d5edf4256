"""Expiry dates of certificates, cluster admission tickets and NATS credentials."""

import base64
import os
from collections.abc import Callable, Iterator
from functools import lru_cache
from pathlib import Path
from typing import TYPE_CHECKING, Final, NamedTuple

import msgspec

from palaver.base.storage.disk_threads import PolledFile
from palaver.settings.tls import certificate_expiry

if TYPE_CHECKING:
    from palaver.http import SidePortHttpServer
    from palaver.node.wiring import NodeParts

WARNING_SECONDS: Final = 14 * 86_400
"""Time before an expiry at which the operator is warned, in seconds. Let's Encrypt clients renew 30 days before the expiry, so
at this point the renewal has probably failed."""
TICKET_WARNING_SECONDS: Final = 31 * 86_400
"""Time before the expiry of a node ticket at which the operator is warned, in seconds. Nothing renews a ticket automatically,
and the tickets of a cluster often expire on the same day."""
RENEWAL_ADVICE: Final = "renew it; the node reloads the file automatically"
TICKET_ADVICE: Final = (
    "renew the ticket by saving the output of `palaver cluster invite --key KEY` as the file `invitation` in the node's state "
    "directory, and sending SIGHUP (`palaver cluster id` prints KEY)"
)


class CredentialExpiry(NamedTuple):
    """Expiry date of a certificate, NATS credential or cluster admission ticket, with advice for the operator."""

    timestamp: float
    """Expiry as Unix time, in seconds."""
    advice: str = RENEWAL_ADVICE
    warning_seconds: float = WARNING_SECONDS


def warning_seconds_for(certificate: bytes) -> float:
    """Return WARNING_SECONDS, or less for a short-lived PEM certificate, which is renewed with a third of its lifetime left."""
    from cryptography.x509 import load_pem_x509_certificate

    first = load_pem_x509_certificate(certificate)
    return min(WARNING_SECONDS, (first.not_valid_after_utc - first.not_valid_before_utc).total_seconds() / 4)


def find_expiries(node: NodeParts, side_port: SidePortHttpServer) -> Iterator[tuple[str, CredentialExpiry]]:
    """Yield (setting name, expiry) for certificates and credentials. The loaded certificates count, not their current files."""
    settings = node.live.tree
    source = "acme.domain" if settings.acme.domain else "gateway.tls_certificate"
    in_use = {source: node.gateway.certificate, "http.tls_certificate": side_port.certificate}
    for setting, certificate in in_use.items():
        if certificate and (timestamp := certificate_expiry(certificate)) is not None:
            yield setting, CredentialExpiry(timestamp, warning_seconds=warning_seconds_for(certificate.encode()))
    if node.cluster is not None and (ticket := node.cluster.keeper.credentials) is not None:
        yield "cluster.invitation", CredentialExpiry(ticket.not_after, TICKET_ADVICE, TICKET_WARNING_SECONDS)
    for group, access in (("cluster", settings.cluster), ("events", settings.events)):
        for name, file, read in (
            ("nats_credentials", access.nats_credentials, _nats_user_expiry),
            ("nats_ca", access.nats_ca, certificate_expiry),
        ):
            if file and (timestamp := _polled_expiry(file, read).recent()) is not None:
                yield f"{group}.{name}", CredentialExpiry(timestamp)


@lru_cache(maxsize=8)
def _polled_expiry(file: str, read: Callable[[str], float | None]) -> PolledFile[float | None]:
    return PolledFile(file, lambda: _expiry_in_file(file, read), None)


def _expiry_in_file(file: str, read: Callable[[str], float | None]) -> float | None:
    """Return the expiry date in a file, which is only read if it has changed."""
    try:
        status = os.stat(file)
        return _read_expiry(file, read, status.st_ino, status.st_mtime_ns)
    except OSError:
        return None


@lru_cache(maxsize=8)
def _read_expiry(file: str, read: Callable[[str], float | None], inode: int, modified: int) -> float | None:
    return read(Path(file).read_text("utf-8", "replace"))


class _NatsJwtClaims(msgspec.Struct):
    exp: float = 0.0


def _nats_user_expiry(credentials: str) -> float | None:
    """Return the expiry date of the token in a NATS credentials file, or None."""
    token = credentials.partition("-----BEGIN NATS USER JWT-----")[2].partition("------END")[0].strip()
    try:
        payload = token.split(".")[1]
        claims = msgspec.json.decode(base64.urlsafe_b64decode(payload + "=" * (-len(payload) % 4)), type=_NatsJwtClaims)
    except IndexError, ValueError:  # includes DecodeError
        return None
    return claims.exp or None
