"""Scheme and host under which outsiders reach a node, which may be behind a proxy."""

from __future__ import annotations

from collections.abc import Mapping
from urllib.parse import urlsplit

from palaver.gateway.handshake import host_name
from palaver.net.outgoing import port_of
from palaver.settings import Settings


def requested_origin(headers: Mapping[str, str], is_secure: bool) -> tuple[bool, str]:
    """Return whether a client has used TLS, and the host[:port] that it has asked for, which is empty if invalid.

    `is_secure` says whether the last hop used TLS. Anybody can send the headers of proxies, so use the result only in the
    response to the same request.
    """
    scheme = headers.get("X-Forwarded-Proto", "").split(",")[0].strip().lower()
    host = headers.get("X-Forwarded-Host", headers.get("Host", "")).split(",")[0].strip()
    return is_secure or scheme == "https", host if host_name(host) else ""


def door_url(settings: Settings, headers: Mapping[str, str], path: str) -> str:
    """Return the public URL of a door's path: at the host of gateway.url, or else where the request was sent."""
    url = urlsplit(settings.gateway.url)
    # With `palaver dev --lan`, gateway.url names the side port, which forwards only WebSockets.
    if url.netloc and port_of(url) != settings.http.port:
        is_secure, host = url.scheme == "wss", url.netloc
    else:
        is_secure, host = requested_origin(headers, settings.has_gateway_tls)
    return f"{'https' if is_secure else 'http'}://{host or headers.get('Host', '')}{path}"
