"""Checks of the application servers in auth.ask (join authorization) and webhooks.urls: reachability and last failure."""

import asyncio
import socket
from collections.abc import Iterable
from functools import partial
from urllib.parse import urlsplit

from palaver.base.net.outgoing import open_tunnel, port_of, proxy_for, through
from palaver.base.tasks import run_in_daemon_thread
from palaver.cli.doctor.check_target import CheckTarget
from palaver.cli.doctor.finding import Finding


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
    errors = await asyncio.gather(*(_connection_problem(target, url) for url in urls))
    problems = list(dict.fromkeys(filter(None, errors)))
    if not problems and target.running is not None:
        refusals = target.running.report.away.get(setting, "")
        problems = [f"the last request was refused ({refusals})"] if refusals else []
    return problems


async def _connection_problem(target: CheckTarget, url: str) -> str:
    """Return why the server of a URL is unreachable, or "". Path and query are not shown, because they can contain secrets."""
    try:
        parts = urlsplit(url)
        host, port = parts.hostname or "", port_of(parts)
    except ValueError:  # reported by the warnings about the settings
        return ""
    proxy, seconds = None, target.timeout
    try:
        proxy = proxy_for(url, target.proxy_variables)
        if proxy is None:
            connect = partial(socket.create_connection, (host, port), seconds)
        elif parts.scheme == "https" and not target.has_other_proxies:
            connect = partial(open_tunnel, proxy, host, port, seconds)
        else:  # the proxy only connects to the server for a real request, or with the node's credentials
            connect = partial(socket.create_connection, (proxy.host, proxy.port), seconds)
        async with asyncio.timeout(seconds):  # needed because name resolution has no timeout of its own
            await run_in_daemon_thread(lambda: connect().close())
    except OSError as error:  # includes TimeoutError
        reason = error.strerror or str(error) or f"no answer within {seconds:g} s"
        return f"{host}:{port} is unreachable ({reason}{through(proxy)})"
    return ""
