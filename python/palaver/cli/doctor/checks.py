"""List of the checks of `palaver doctor`, with their timeouts and the order of the findings."""

import asyncio
from collections.abc import Awaitable, Callable, Iterable, Iterator, Mapping, Sequence
from itertools import chain
from typing import Final

from palaver.base.storage.disk_access import DiskTimeoutError
from palaver.cli.doctor import (
    acme,
    certificate,
    cluster,
    events,
    file_limit,
    gateway_url,
    kernel,
    keys,
    media,
    meeting_page,
    members,
    object_store,
    origins,
    ports,
    state_directory,
    tracing,
    turn,
    webhooks,
)
from palaver.cli.doctor.check_target import CheckTarget
from palaver.cli.doctor.finding import Finding

Check = Callable[[CheckTarget], Awaitable[Iterable[Finding]]]

CHECKS: Final[dict[str, Check]] = {
    "ports": ports.check,
    "state directory": state_directory.check,
    "keys": keys.check,
    "certificate": certificate.check,
    "ACME": acme.check,
    "origins and proxies": origins.check,
    "way in": gateway_url.check,
    "meeting page": meeting_page.check,
    "STUN and TURN": turn.check,
    "media": media.check,
    "webhooks": webhooks.check,
    "events": events.check,
    "tracing": tracing.check,
    "object store": object_store.check,
    "cluster": cluster.check,
    "members": members.check,
    "majority": members.check_majority,
    "file limits": file_limit.check,
    "kernel": kernel.check,
}
LOCAL_CHECKS: Final = frozenset(
    {"ports", "state directory", "certificate", "origins and proxies", "file limits", "kernel"}
)
"""Checks that only use this machine, so that --timeout does not apply."""
MAX_SEQUENTIAL_REQUESTS: Final = 3
"""Maximum number of requests that a check makes one after another. A whole check may take this many times --timeout."""
PROGRESS_SECONDS: Final = 3.0
"""Interval of messages about checks that are still running, in seconds."""
CHECK_BY_ISSUE: Final = {
    "joins": "webhooks",
    "webhooks": "webhooks",
    "nats": "events",
    "tracing": "tracing",
    "alone": "members",
    "banned": "members",
    "members": "members",
    "links": "members",
    "clock": "members",
}
"""Name of the check that examines a health issue in more detail, by the issue's kind."""


async def run_checks(
    target: CheckTarget, on_pending: Callable[[Sequence[str]], None] = lambda checks: None
) -> list[Finding]:
    """Run all checks concurrently, and return their findings, errors first. `on_pending` gets the names of slow checks."""
    tasks = {name: asyncio.create_task(_run_check(name, check, target), name=name) for name, check in CHECKS.items()}
    pending = set(tasks.values())
    while pending:
        _, pending = await asyncio.wait(pending, timeout=PROGRESS_SECONDS)
        if pending:
            on_pending([name for name, task in tasks.items() if task in pending])
    findings_by_check = {name: task.result() for name, task in tasks.items()}
    return worst_first(chain(reported_issues(target, findings_by_check), *findings_by_check.values()))


def reported_issues(target: CheckTarget, findings_by_check: Mapping[str, Sequence[Finding]]) -> Iterator[Finding]:
    """Yield the health issues that a running node reports, unless a check has found details about them."""
    report = None if target.running is None else target.running.report
    for issue in (report and report.attention) or ():
        if not findings_by_check.get(CHECK_BY_ISSUE.get(issue.kind, "")):
            yield Finding(issue.message, is_wrong=not issue.may_wait)


def worst_first(findings: Iterable[Finding]) -> list[Finding]:
    """Return the findings without duplicates, errors before warnings."""
    return sorted(dict.fromkeys(findings), key=lambda finding: not finding.is_wrong)


async def _run_check(name: str, check: Check, target: CheckTarget) -> list[Finding]:
    seconds = None if name in LOCAL_CHECKS else MAX_SEQUENTIAL_REQUESTS * target.timeout
    try:
        async with asyncio.timeout(seconds):
            return [*await check(target)]
    except DiskTimeoutError as error:
        return [Finding(f"{error}: check that disk, or its mount")]
    except TimeoutError:
        reason = f"there was no answer within {seconds:g} s"
        return [Finding(f"{name}: this check has no result, because {reason}; use --timeout to wait longer")]
    except Exception as error:  # the other checks must still run
        return [Finding(f"{name}: the check failed ({type(error).__name__}: {error})")]
