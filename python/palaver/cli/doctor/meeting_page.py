"""Checks that invitation links and WHIP's URL lead to the node, and that the side port is not public for the page's sake."""

import socket
from collections.abc import Iterator
from contextlib import suppress
from http import HTTPStatus
from ipaddress import ip_address
from typing import Final
from urllib.parse import urljoin, urlsplit

from palaver.base.net.outgoing import port_of, proxy_for
from palaver.base.tasks import run_in_daemon_thread
from palaver.cli.doctor.check_target import CheckTarget, RunningNode
from palaver.cli.doctor.finding import Finding, judge_probe, warning
from palaver.cli.doctor.gateway_url import request_url
from palaver.settings import Settings
from palaver.settings.addresses import ANY_ADDRESS, host_addresses, is_address
from palaver.settings.page_url import find_page_url, public_base_url

_PAGE_MARK: Final = b"demo-bundle.js"
_METRICS_MARK: Final = b"# TYPE palaver_"
_DROP_PREFIX: Final = 'set gateway.url_prefix_for = "websocket"'


async def check(target: CheckTarget) -> list[Finding]:
    findings = list(check_side_port_address(target.settings))
    running = target.running
    if running is None or running.has_issue("overload", "joining", "displaced"):
        return findings
    if target.settings.http.demo:
        findings += await run_in_daemon_thread(lambda: list(_check_link(target, running)))
    if target.settings.doors.whip or target.settings.doors.livekit:
        findings += await run_in_daemon_thread(lambda: list(_check_whip_prefix(target)))
    return findings


def check_side_port_address(settings: Settings) -> Iterator[Finding]:
    """Warn of a side port at a public address, unless it is the only port with TLS for the meeting page."""
    http = settings.http
    if http.demo and http.tls_certificate and not settings.has_gateway_tls:
        return
    for address in host_addresses() if http.host in ANY_ADDRESS else (http.host,):
        is_served = ":" in http.host or ":" not in address  # 0.0.0.0 covers no IPv6 address
        if is_served and is_address(address) and ip_address(address).is_global:
            yield warning(
                f"the side port listens at the public address {address}, where anybody can read /metrics unless a firewall "
                f"blocks port {http.port}: set http.host to 127.0.0.1 or a private address; the gateway serves the meeting page "
                "and the scripts itself"
            )
            return


def _check_link(target: CheckTarget, running: RunningNode) -> Iterator[Finding]:
    gateway, inside = target.settings.gateway, running.report.gateway
    page = find_page_url(target.settings, inside, running.side_port)
    if page == f"{running.side_port}/":
        return
    what = f"the links of `palaver invite` begin with {page}, which"
    address = ""
    try:
        address = "" if proxy_for(page) else str(socket.getaddrinfo(urlsplit(page).hostname, None)[0][4][0])
        status, body = request_url(page, {"Accept": "text/html"}, target.timeout)
        config = request_url(f"{page}config.json", {"Referer": page}, target.timeout)[1].decode(errors="replace")
    except (OSError, ValueError) as error:
        if not gateway.url:  # otherwise the check of gateway.url reports the cause
            reason = getattr(error, "strerror", None) or str(error)
            cure = "set gateway.url to the URL at which clients reach the node"
            yield judge_probe(f"{what} is unreachable: {reason}; {cure}", address, error)
        return
    if _PAGE_MARK not in body and status < 500:  # the check of gateway.url reports a proxy that does not reach the node
        yield Finding(
            f"{what} answers {status} without the meeting page: {_advise_on_missing_page(page, inside, target.timeout)}",
            is_wrong=status not in (301, 302, 303, 307, 308, 401),  # the page may be behind a login
        )
    elif status < 500 and f'"gateway":"ws{page[4:].lower()}' not in config.lower():
        yield Finding(
            f"{page}config.json does not send the meeting page to the address that it came from: let the proxy forward "
            "that request with its Referer header, and without a cache"
        )
    if port_of(urlsplit(page)) != urlsplit(running.side_port).port:
        with suppress(OSError, ValueError):
            if _METRICS_MARK in request_url(f"{page}metrics", {}, target.timeout)[1]:
                yield warning(
                    f"anybody can read {page}metrics: let the proxy forward requests to the port of {inside}, which serves the "
                    "meeting page, instead of the side port"
                )


def _advise_on_missing_page(page: str, gateway_url: str, timeout: float) -> str:
    """Return the remedy for a link that does not lead to the meeting page. Blocks."""
    root = urljoin(page, "/")
    if root != page:
        with suppress(OSError, ValueError):
            if _PAGE_MARK in request_url(root, {"Accept": "text/html"}, timeout)[1]:
                return f"the proxy serves the page at {root}, so {_DROP_PREFIX}"
    return (
        f"let the proxy forward /, /config.json and the page's .js, .css and .svg files to the port of {gateway_url}, or name "
        "your own page with `palaver invite --page`"
    )


def _check_whip_prefix(target: CheckTarget) -> Iterator[Finding]:
    """Warn of a proxy that forwards /whip only outside the path prefix of gateway.url. Blocks."""
    base = public_base_url(target.settings.gateway)
    if not urlsplit(base).path:
        return
    prefixed, plain = f"{base}/whip", urljoin(base, "/whip")
    with suppress(OSError, ValueError):  # the check of gateway.url reports an unreachable proxy
        reached = [url for url in (prefixed, plain) if request_url(url, {}, target.timeout)[0] == HTTPStatus.NO_CONTENT]
        if reached == [plain]:
            yield warning(f"WHIP clients are sent to {prefixed}, but the proxy forwards {plain}: {_DROP_PREFIX}")
