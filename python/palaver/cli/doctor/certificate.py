"""Checks of the certificates: expiry, trust by clients, and whether the node uses the current files."""

import os
import ssl
from collections.abc import Iterator
from datetime import UTC, datetime, timedelta
from urllib.parse import urlsplit

from palaver.base.storage.disk_threads import read_disk
from palaver.base.tasks import run_in_daemon_thread
from palaver.cli.doctor.certificate_trust import CERTIFICATE_EXPIRED, explain_error, verification_error
from palaver.cli.doctor.check_target import CheckTarget
from palaver.cli.doctor.finding import Finding, warning
from palaver.cli.system_processes import belongs_to, locker_of
from palaver.node.expiry import WARNING_SECONDS, warning_seconds_for
from palaver.node.reload import CHECK_SECONDS
from palaver.node.state_lock import LOCK_FILE
from palaver.settings import GatewaySettings, HttpSettings
from palaver.settings.tls import read_pem


async def check(target: CheckTarget) -> list[Finding]:
    for group in (target.settings.gateway, target.settings.http):
        for file in filter(None, (group.tls_certificate, group.tls_key)):
            await read_disk(file, os.path.exists, file)  # the checks below have no timeout for a lost mount
    return await run_in_daemon_thread(lambda: list(_findings(target)))


def _findings(target: CheckTarget) -> Iterator[Finding]:
    gateway, http, running = target.settings.gateway, target.settings.http, target.running
    yield from _check_certificate(target, "gateway", gateway, running.report.gateway if running else "")
    yield from _check_certificate(target, "http", http, running.side_port if running else "")


def _check_certificate(
    target: CheckTarget, group: str, settings: GatewaySettings | HttpSettings, url: str
) -> Iterator[Finding]:
    """Check the TLS certificate in the settings group "gateway" or "http". `url` is where a running node serves it.

    The "http" certificate is not checked for its name and issuer, because only operators need to trust it.
    """
    file, what = settings.tls_certificate, f"{group}.tls_certificate ({settings.tls_certificate})"
    if not file:
        return
    from cryptography.hazmat.primitives.serialization import Encoding
    from cryptography.x509 import load_pem_x509_certificate

    host = urlsplit(target.settings.gateway.url).hostname or ""
    try:
        first = load_pem_x509_certificate(pem := read_pem(file))
        error = verification_error(file, settings.tls_key, host) if group == "gateway" else None
    except OSError, ValueError:  # reported by the validation of the settings (SSLError is an OSError)
        return
    if error is not None and error.verify_code != CERTIFICATE_EXPIRED:
        yield Finding(explain_error(error.verify_code, error.verify_message, what=what, file=file, host=host))
    elif target.running is None:
        yield from check_expiry(first.not_valid_after_utc, datetime.now(UTC), what, warning_seconds_for(pem))
    if target.running is not None and not target.running.is_overloaded:
        yield from _check_served_certificate(url, first.public_bytes(Encoding.DER), _reloading_process(target), what)


def check_expiry(end: datetime, now: datetime, what: str, seconds: float = WARNING_SECONDS) -> Iterator[Finding]:
    if end <= now:
        yield Finding(explain_error(CERTIFICATE_EXPIRED, "", what=what, file="", host=""))
    elif end - now <= timedelta(seconds=seconds):
        days = (end - now).days
        left = f"in {days} days" if days > 1 else "within two days"
        yield warning(
            f"{what} expires {left}, on {end:%Y-%m-%d}: renew it; a running node reloads the file automatically"
        )


def _reloading_process(target: CheckTarget) -> int:
    """Return the process that reloads certificates on SIGHUP: the node, or the supervisor of several workers."""
    assert target.running is not None, "only a running node serves a certificate"
    own, supervisor = target.running.report.pid, locker_of(target.state_dir.parent / LOCK_FILE)
    return supervisor.pid if supervisor is not None and belongs_to(own, supervisor.pid) else own


def _check_served_certificate(url: str, on_disk: bytes, pid: int, what: str) -> Iterator[Finding]:
    parts = urlsplit(url)
    try:
        pem = ssl.get_server_certificate((parts.hostname or "", parts.port or 443), timeout=2)
    except (OSError, ValueError) as error:
        yield Finding(f"{what}: {url} does not use TLS: {error}; check the log of the node")
        return
    if ssl.PEM_cert_to_DER_cert(pem) != on_disk:
        yield warning(
            f"{what} has been replaced, but clients still receive the previous one: the node checks every "
            f"{CHECK_SECONDS:g} s for a new certificate that matches its key, and at once after kill -HUP {pid}"
        )
