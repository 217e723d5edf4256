"""Check whether a stopped node can get its certificate for acme.domain. A running node reports its own attempts."""

from __future__ import annotations

import time

from palaver.doctor.check_target import CheckTarget
from palaver.doctor.finding import Finding, warning
from palaver.errors import SettingsError
from palaver.tasks import run_in_daemon_thread


async def check(target: CheckTarget) -> list[Finding]:
    settings = target.settings
    if not settings.acme.domain or target.running is not None:
        return []
    from palaver.certificates.causes import NO_RECORD, find_route_problems, format_time, resolve_records
    from palaver.certificates.store import CertificateStore

    store = CertificateStore(target.state_dir, settings.acme)
    try:
        certificate = await run_in_daemon_thread(store.read_certificate)
        history = await run_in_daemon_thread(store.read_history)
    except SettingsError as error:
        return [Finding(f"acme.domain: {error}")]
    records = await resolve_records(settings.acme.ascii_domain)
    if records == ():
        return [Finding(f"acme.domain: {NO_RECORD.format(domain=settings.acme.domain)}")]
    if history.problem:
        next_order = history.next_order_time()
        delay = f"; the node does not try again before {format_time(next_order)}" if next_order > time.time() else ""
        return [warning(f"acme.domain: the last attempt to get a certificate has failed: {history.problem}{delay}")]
    if certificate is not None:  # a challenge has arrived, so a port forwarding makes the differences right
        return []
    address = settings.gateway.host, settings.gateway.port
    return [warning(f"acme.domain: {problem}") for problem in find_route_problems(settings, address, records or ())]
