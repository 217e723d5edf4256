"""Checks of auth.ask and webhooks.urls: whether the applications are reachable and have accepted the last request."""

from __future__ import annotations

import asyncio
import socket
from collections.abc import Iterable, Iterator
from contextlib import suppress
from urllib.parse import urlsplit

from palaver.doctor.check_target import CheckTarget
from palaver.doctor.daemon_thread import run_in_daemon_thread
from palaver.doctor.finding import Finding


async def check(subject: CheckTarget) -> list[Finding]:
    """Check the applications without sending requests, which they would take for events."""
    settings = subject.settings
    receivers, doormen = await asyncio.gather(
        _unreachable_servers(subject, "webhooks.urls", settings.webhooks.urls),
        _unreachable_servers(subject, "auth.ask", [settings.auth.ask] if settings.auth.ask else ()),
    )
    rest = "is refused" if settings.auth.ask_away == "refuse" else "is admitted by their token alone"
    findings = [
        Finding(
            f"auth.ask: {each}, and whoever joins {rest}: make sure that the application runs and answers, or "
            "correct the URL"
        )
        for each in doormen
    ]
    findings += [
        Finding(
            f"webhooks.urls: {each}, so room events are waiting for delivery: make sure that the server runs and "
            "answers with 2xx, or correct the URL"
        )
        for each in receivers
    ]
    return findings


async def _unreachable_servers(subject: CheckTarget, path: str, urls: Iterable[str]) -> list[str]:
    """Return a clause for each unreachable server, or for the last rejected request."""
    places = list(dict.fromkeys(_addresses(urls)))
    reasons = await asyncio.gather(*(_connection_error(*place, subject.timeout) for place in places))
    told = [f"{host}:{port} is unreachable ({why})" for (host, port), why in zip(places, reasons, strict=True) if why]
    if not told and subject.running is not None:
        refusals = subject.running.report.away.get(path, "")
        told = [f"the last request was refused ({refusals})"] if refusals else []
    return told


def _addresses(urls: Iterable[str]) -> Iterator[tuple[str, int]]:
    """Yield host and port of each URL. The rest can contain secrets."""
    for url in urls:
        with suppress(ValueError):  # invalid URLs are reported by the warnings about the settings
            parts = urlsplit(url)
            yield parts.hostname or "", parts.port or (443 if parts.scheme == "https" else 80)


async def _connection_error(host: str, port: int, seconds: float) -> str:
    try:
        async with asyncio.timeout(seconds):  # needed because name resolution has no timeout of its own
            await run_in_daemon_thread(_connect, host, port, seconds)
    except OSError as error:  # includes TimeoutError
        return error.strerror or str(error) or f"no answer within {seconds:g} s"
    return ""


def _connect(host: str, port: int, seconds: float) -> None:
    socket.create_connection((host, port), seconds).close()
