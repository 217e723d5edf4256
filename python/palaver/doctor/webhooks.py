"""Checks of the application servers in auth.ask (join authorization) and webhooks.urls: reachability and last failure."""

from __future__ import annotations

import asyncio
import socket
from collections.abc import Iterable, Iterator
from contextlib import suppress
from urllib.parse import urlsplit

from palaver.doctor.check_target import CheckTarget
from palaver.doctor.daemon_thread import run_in_daemon_thread
from palaver.doctor.finding import Finding


async def check(target: CheckTarget) -> list[Finding]:
    """Check that the application servers accept TCP connections. Sends no HTTP request, which they would take for an event."""
    settings = target.settings
    receiver_problems, authorizer_problems = await asyncio.gather(
        _unreachable_servers(target, "webhooks.urls", settings.webhooks.urls),
        _unreachable_servers(target, "auth.ask", [settings.auth.ask] if settings.auth.ask else ()),
    )
    consequence = "is refused" if settings.auth.ask_away == "refuse" else "is admitted by their token alone"
    findings = [
        Finding(
            f"auth.ask: {problem}, and whoever joins {consequence}: make sure that the application runs and answers, or "
            "correct the URL"
        )
        for problem in authorizer_problems
    ]
    findings += [
        Finding(
            f"webhooks.urls: {problem}, so room events are waiting for delivery: make sure that the server runs and "
            "answers with 2xx, or correct the URL"
        )
        for problem in receiver_problems
    ]
    return findings


async def _unreachable_servers(target: CheckTarget, setting: str, urls: Iterable[str]) -> list[str]:
    """Return a message for each unreachable server in `urls`. If all are reachable, report the node's last refused request.

    `setting` is the name of the setting that contains the URLs.
    """
    addresses = list(dict.fromkeys(_addresses(urls)))
    errors = await asyncio.gather(*(_connection_error(*address, target.timeout) for address in addresses))
    problems = [
        f"{host}:{port} is unreachable ({error})"
        for (host, port), error in zip(addresses, errors, strict=True)
        if error
    ]
    if not problems and target.running is not None:
        refusals = target.running.report.away.get(setting, "")
        problems = [f"the last request was refused ({refusals})"] if refusals else []
    return problems


def _addresses(urls: Iterable[str]) -> Iterator[tuple[str, int]]:
    """Yield host and port of each valid URL. Findings show only these, because path and query can contain secrets."""
    for url in urls:
        with suppress(ValueError):  # invalid URLs are reported by the warnings about the settings
            parts = urlsplit(url)
            yield parts.hostname or "", parts.port or (443 if parts.scheme == "https" else 80)


async def _connection_error(host: str, port: int, seconds: float) -> str:
    try:
        async with asyncio.timeout(seconds):  # needed because name resolution has no timeout of its own
            await run_in_daemon_thread(lambda: socket.create_connection((host, port), seconds).close())
    except OSError as error:  # includes TimeoutError
        return error.strerror or str(error) or f"no answer within {seconds:g} s"
    return ""
