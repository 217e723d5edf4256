"""Check whether a stopped node can get its certificate for acme.domain. A running node reports its own attempts."""

import time

from palaver.base.tasks import run_in_daemon_thread
from palaver.cli.doctor.check_target import CheckTarget
from palaver.cli.doctor.finding import Finding, warning
from palaver.errors import SettingsError
from palaver.settings.tls import format_time


async def check(target: CheckTarget) -> list[Finding]:
    settings = target.settings
    if not settings.acme.domain or target.running is not None:
        return []
    from palaver.gateway.certificates.causes import NO_RECORD, find_route_problems, resolve_records
    from palaver.gateway.certificates.store import CertificateStore

    problems: list[str] = []
    store = CertificateStore(target.state_dir, settings.acme, problems.append)
    try:
        certificate = await run_in_daemon_thread(store.read_certificate)
        history = await run_in_daemon_thread(store.read_history)
    except SettingsError as error:
        return [Finding(f"acme.domain: {error}")]
    records = await resolve_records(settings.acme.ascii_domain)
    if records == ():
        return [Finding(f"acme.domain: {NO_RECORD.format(domain=settings.acme.domain)}")]
    if records is None:
        problems.append(f"the name server does not answer, so the records of {settings.acme.domain} are unchecked")
    if history.problem:
        next_order = history.without_back_off().next_order_time()
        delay = f"; the node does not try again before {format_time(next_order)}" if next_order > time.time() else ""
        problems.append(f"the last attempt to get a certificate has failed: {history.problem}{delay}")
    elif certificate is None:  # otherwise a challenge has arrived, so a port forwarding makes the differences right
        problems += find_route_problems(settings, (settings.gateway.host, settings.gateway.port), records or ())
    return [warning(f"acme.domain: {problem}") for problem in problems]
