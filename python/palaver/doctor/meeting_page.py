"""Checks that invitation links lead to the meeting page, and that the side port is not public for its sake."""

from __future__ import annotations

import ssl
from collections.abc import Iterator
from contextlib import closing, suppress
from http.client import HTTPConnection, HTTPException, HTTPSConnection
from ipaddress import ip_address
from typing import Final
from urllib.parse import urlsplit

from palaver.doctor.check_target import CheckTarget, RunningNode
from palaver.doctor.finding import Finding, warning
from palaver.net.outgoing import port_of, proxy_for
from palaver.settings import Settings
from palaver.settings.addresses import ANY_ADDRESS, host_addresses, is_address
from palaver.settings.page_url import find_page_url
from palaver.tasks import run_in_daemon_thread

MAX_BODY_BYTES: Final = 64 * 1024
"""Size of the start of a response that is searched, in bytes."""
_PAGE_MARK: Final = b"demo-bundle.js"
_METRICS_MARK: Final = b"# TYPE palaver_"


async def check(target: CheckTarget) -> list[Finding]:
    findings = list(check_side_port_address(target.settings))
    running = target.running
    if running is not None and not running.is_overloaded and target.settings.http.demo:
        findings += await run_in_daemon_thread(lambda: list(_check_link(target, running)))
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
    page = find_page_url(
        public_url=gateway.url,
        gateway_host=gateway.host,
        gateway_url=inside,
        side_port_url=running.side_port,
        domain=target.settings.acme.domain,
    )
    if page == f"{running.side_port}/":
        return
    what = f"the links of `palaver invite` begin with {page}, which"
    try:
        status, body = _get(page, target.timeout)
    except (OSError, ValueError, HTTPException) as error:
        if not gateway.url:  # otherwise the check of gateway.url reports the cause
            reason = getattr(error, "strerror", None) or str(error)
            yield Finding(
                f"{what} is unreachable: {reason}; set gateway.url to the URL at which clients reach the node"
            )
        return
    if _PAGE_MARK not in body and status < 500:  # the check of gateway.url reports a proxy that does not reach the node
        yield Finding(
            f"{what} answers {status} without the meeting page: let the proxy forward /, /config.json and the page's .js, .css "
            f"and .svg files to the port of {inside}, or name your own page with `palaver invite --page`",
            is_wrong=status not in (301, 302, 303, 307, 308, 401),  # the page may be behind a login
        )
    if port_of(urlsplit(page)) != urlsplit(running.side_port).port:
        with suppress(OSError, ValueError, HTTPException):
            if _METRICS_MARK in _get(f"{page}metrics", target.timeout)[1]:
                yield warning(
                    f"anybody can read {page}metrics: let the proxy forward requests to the port of {inside}, which serves the "
                    "meeting page, instead of the side port"
                )


def _get(url: str, seconds: float) -> tuple[int, bytes]:
    """Request a URL as a browser does, and return the status and the start of the body.

    The certificate is not verified, because other checks report on it and the request carries no secret.
    """
    parts, proxy = urlsplit(url), proxy_for(url)
    server = (parts.hostname or "", port_of(parts))
    host, port = server if proxy is None else (proxy.host, proxy.port)
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    connection = (
        HTTPSConnection(host, port, timeout=seconds, context=context)
        if parts.scheme == "https"
        else HTTPConnection(host, port, seconds)
    )
    if proxy is not None:
        connection.set_tunnel(*server, proxy.headers)
    with closing(connection):
        connection.request("GET", parts.path, headers={"Accept": "text/html"})
        with connection.getresponse() as response:
            return response.status, response.read(MAX_BODY_BYTES)
