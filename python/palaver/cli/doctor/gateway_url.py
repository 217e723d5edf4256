"""Check whether clients reach the running node at gateway.url, through proxies if there are any."""

import asyncio
import socket
import ssl
from collections.abc import Iterable, Iterator
from http.client import HTTPConnection, HTTPException
from pathlib import Path
from typing import Final
from urllib.parse import urlsplit

from palaver.base.net.outgoing import create_trust, open_tunnel, port_of, proxy_for, through
from palaver.base.tasks import resolve_host, run_in_daemon_thread
from palaver.cli.doctor.certificate_trust import explain_error
from palaver.cli.doctor.check_target import CheckTarget
from palaver.cli.doctor.finding import Finding, judge_probe
from palaver.gateway.handshake_advice import FORWARD_UPGRADE_HEADERS
from palaver.settings.tls import CERTIFICATE_FILE as SELF_SIGNED_FILE

MAX_BODY_BYTES: Final = 64 * 1024
"""Size of the start of a response that is read, in bytes."""
_UPGRADE: Final = {
    "Upgrade": "websocket",
    "Connection": "Upgrade",
    "Sec-WebSocket-Version": "13",
    "Sec-WebSocket-Key": "dGhlIHNhbXBsZSBub25jZQ==",
}
_ADVICE_BY_STATUS: Final = {
    404: "configure the proxy to forward this path unchanged, and set gateway.path to the same path",
    426: FORWARD_UPGRADE_HEADERS,
    502: "the proxy does not reach the node: forward requests to {inside}",
    503: "the proxy does not reach the node at {inside}, or the node is full or drains: check /readyz",
    504: "the proxy does not reach the node: forward requests to {inside}",
    505: FORWARD_UPGRADE_HEADERS,
}


async def check(target: CheckTarget) -> Iterable[Finding]:
    """Try a WebSocket handshake at gateway.url. If the node cannot accept one, only resolve the host name."""
    url = target.settings.gateway.url
    if not url:
        return []
    parts = urlsplit(url)
    proxy, address = None, ""
    try:
        proxy = proxy_for(url)
        async with asyncio.timeout(target.timeout):
            # Behind a proxy, this machine may be unable to resolve outside names.
            address = "" if proxy else (await resolve_host(parts.hostname or "", 0))[0]
            running = target.running
            if running is None or running.lacks_certificate or running.has_issue("overload", "joining", "displaced"):
                return []
            status, _ = await run_in_daemon_thread(request_url, url, _UPGRADE, target.timeout, verifies=True)
    except ssl.SSLCertVerificationError as error:
        if Path(target.settings.http.tls_certificate).name == SELF_SIGNED_FILE:
            return []  # certificate of `palaver dev --lan`, which users accept in their browsers
        what, host = f"the certificate that clients see at gateway.url ({url})", parts.hostname or ""
        file = "the proxy's or the gateway's certificate file"
        return [Finding(explain_error(error.verify_code, error.verify_message, what=what, file=file, host=host))]
    except (OSError, ValueError) as error:  # includes TimeoutError
        reason = getattr(error, "strerror", None) or str(error) or "nothing comes back"
        cure = "check its name, its port and the firewall, or correct the setting"
        message = f"gateway.url ({url}) is unreachable: {reason}{through(proxy)}; {cure}"
        return [judge_probe(message, address, error)]
    return check_handshake_status(status, url, running.report.gateway)


def check_handshake_status(status: int, url: str, inside: str) -> Iterator[Finding]:
    """Report a failed handshake. `status` is the HTTP status of the response, and `inside` the URL of the node itself."""
    if status != 101:
        advice = _ADVICE_BY_STATUS.get(status, "forward requests to {inside}").format(inside=inside)
        yield Finding(f"gateway.url ({url}) answers {status} to clients instead of opening a WebSocket: {advice}")


def request_url(url: str, headers: dict[str, str], seconds: float, *, verifies: bool = False) -> tuple[int, bytes]:
    """Request a URL as a browser does, and return the status and the start of the body. Raises OSError, ValueError.

    Only the check of gateway.url needs to verify the certificate, because no request carries a secret.
    """
    parts, proxy = urlsplit(url), proxy_for(url)
    server = (parts.hostname or "", port_of(parts))
    connection = HTTPConnection(*server)
    try:
        connection.sock = open_tunnel(proxy, *server, seconds) if proxy else socket.create_connection(server, seconds)
        if parts.scheme in ("https", "wss"):
            context = create_trust()
            if not verifies:
                context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
            connection.sock = context.wrap_socket(connection.sock, server_hostname=server[0])
        connection.sock.settimeout(seconds)
        connection.request("GET", parts.path, headers={"Host": parts.netloc, **headers})
        with connection.getresponse() as response:
            return response.status, response.read(MAX_BODY_BYTES)
    except HTTPException:
        raise ValueError("the server does not speak HTTP") from None
    finally:
        connection.close()
