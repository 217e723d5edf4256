"""Check whether clients reach the running node at gateway.url, through proxies if there are any."""

from __future__ import annotations

import asyncio
import base64
import secrets
import socket
import ssl
from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import Final
from urllib.parse import SplitResult, urlsplit

from palaver.doctor.certificate_trust import explain_error
from palaver.doctor.check_target import CheckTarget
from palaver.doctor.daemon_thread import resolve_host
from palaver.doctor.finding import Finding
from palaver.gateway.handshake_advice import FORWARD_UPGRADE_HEADERS
from palaver.net.outgoing import open_tunnel, proxy_for, through
from palaver.settings.tls import CERTIFICATE_FILE as SELF_SIGNED_FILE
from palaver.tasks import run_in_daemon_thread

_ADVICE_BY_STATUS: Final = {
    404: "configure the proxy to forward this path unchanged, and set gateway.path to the same path",
    426: FORWARD_UPGRADE_HEADERS,
    502: "the proxy does not reach the node: forward requests to {inside}",
    503: "the proxy does not reach the node at {inside}, or the node is full or drains: check /readyz",
    504: "the proxy does not reach the node: forward requests to {inside}",
    505: FORWARD_UPGRADE_HEADERS,
}


async def check(target: CheckTarget) -> Iterable[Finding]:
    """Try a WebSocket handshake at gateway.url. If the node is stopped or overloaded, only resolve the host name."""
    url = target.settings.gateway.url
    if not url:
        return []
    parts = urlsplit(url)
    port = parts.port or (443 if parts.scheme == "wss" else 80)
    proxy = None
    try:
        proxy = proxy_for(url)
        async with asyncio.timeout(target.timeout):
            # Behind a proxy, this machine may be unable to resolve outside names.
            address = (parts.hostname or "", port) if proxy else await resolve_host(parts.hostname or "", port)
            if target.running is None or target.running.is_overloaded or target.running.lacks_certificate:
                return []
            tunnel = await run_in_daemon_thread(open_tunnel, proxy, *address, target.timeout) if proxy else None
            status = await _handshake_status(parts, address, tunnel)
    except ssl.SSLCertVerificationError as error:
        if Path(target.settings.http.tls_certificate).name == SELF_SIGNED_FILE:
            return []  # certificate of `palaver dev --lan`, which users accept in their browsers
        what, host = f"the certificate that clients see at gateway.url ({url})", parts.hostname or ""
        file = "the proxy's or the gateway's certificate file"
        return [Finding(explain_error(error.verify_code, error.verify_message, what=what, file=file, host=host))]
    except (OSError, ValueError) as error:  # includes TimeoutError
        reason = getattr(error, "strerror", None) or str(error) or "nothing comes back"
        return [
            Finding(
                f"gateway.url ({url}) is unreachable: {reason}{through(proxy)}; check its name, its port and the firewall, or "
                "correct the setting"
            )
        ]
    return check_handshake_status(status, url, target.running.report.gateway)


def check_handshake_status(status: int, url: str, inside: str) -> Iterator[Finding]:
    """Report a failed handshake. `status` is the HTTP status of the response, and `inside` the URL of the node itself."""
    if status != 101:
        advice = _ADVICE_BY_STATUS.get(status, "forward requests to {inside}").format(inside=inside)
        yield Finding(f"gateway.url ({url}) answers {status} to clients instead of opening a WebSocket: {advice}")


async def _handshake_status(url: SplitResult, address: tuple[str, int], tunnel: socket.socket | None) -> int:
    """Return the HTTP status of a WebSocket handshake. Raises OSError, and ValueError if the response is not HTTP."""
    is_tls = url.scheme == "wss"
    host, port = address if tunnel is None else (None, None)
    reader, writer = await asyncio.open_connection(
        host, port, sock=tunnel, ssl=is_tls or None, server_hostname=url.hostname if is_tls else None
    )
    try:
        key = base64.b64encode(secrets.token_bytes(16)).decode()
        writer.write(
            f"GET {url.path or '/'} HTTP/1.1\r\nHost: {url.netloc}\r\nUpgrade: websocket\r\nConnection: Upgrade\r\n"
            f"Sec-WebSocket-Key: {key}\r\nSec-WebSocket-Version: 13\r\n\r\n".encode()
        )
        status_line = (await reader.readline()).split()
        if len(status_line) < 2 or not status_line[0].startswith(b"HTTP/"):
            raise ValueError("the server does not speak HTTP")
        return int(status_line[1])
    finally:
        writer.close()
