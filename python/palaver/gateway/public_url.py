"""Scheme, host and path prefix under which outsiders reach a node, which may be behind a proxy."""

import re
from collections.abc import Mapping
from urllib.parse import urlsplit

from palaver.base.net.outgoing import port_of
from palaver.gateway.handshake import host_name
from palaver.settings import GatewaySettings, Settings
from palaver.settings.page_url import public_base_url


def requested_origin(headers: Mapping[str, str], is_secure: bool) -> tuple[bool, str]:
    """Return whether a client has used TLS, and the host[:port] that it has asked for, which is empty if invalid.

    `is_secure` says whether the last hop used TLS. Anybody can send the headers of proxies, so use the result only in the
    response to the same request.
    """
    scheme = headers.get("X-Forwarded-Proto", "").split(",")[0].strip().lower()
    host = headers.get("X-Forwarded-Host", headers.get("Host", "")).split(",")[0].strip()
    return is_secure or scheme == "https", host if host_name(host) else ""


def page_headers(headers: Mapping[str, str], public_url: str, *, is_from_page: bool) -> Mapping[str, str]:
    """Return the headers from which `requested_origin` gets the address of the meeting page. `public_url` is gateway.url.

    Proxies drop the scheme, the port or the whole host. A request that the page itself makes has all three in its Referer.
    """
    public, host = urlsplit(public_url), requested_origin(headers, False)[1].lower()
    page = re.match(r"(https?)://([^/]+)/", headers.get("Referer", ""))
    if page and is_from_page and host != public.netloc.lower():
        return {"X-Forwarded-Proto": page[1], "Host": page[2]}
    if host == public.hostname:  # nginx's $host has no port
        return {"X-Forwarded-Proto": public.scheme.replace("ws", "http"), "Host": public.netloc}
    return headers


def door_url(settings: Settings, headers: Mapping[str, str], path: str) -> str:
    """Return the public URL of a door's path: below the public base URL, or else where the request was sent."""
    base = public_base_url(settings.gateway)
    # With `palaver dev --lan`, gateway.url names the side port, which forwards only WebSockets.
    if base and port_of(urlsplit(base)) != settings.http.port:
        return base + path
    is_secure, host = requested_origin(headers, settings.has_gateway_tls)
    return f"{'https' if is_secure else 'http'}://{host or headers.get('Host', '')}{path}"


def location_of(path: str, gateway: GatewaySettings, headers: Mapping[str, str], requested_path: str) -> str:
    """Return the header Location for a path of the gateway, in the response to a request for `requested_path`.

    A request for another host than the public one may or may not have passed the proxy with the prefix. Only a relative path is
    right in both cases. Other requests get an absolute path, which simple clients also understand.
    """
    base = urlsplit(public_base_url(gateway))
    if not base.path or requested_origin(headers, False)[1].lower() in (base.netloc.lower(), base.hostname):
        return base.path + path
    return "../" * (requested_path.count("/") - 1) + path.lstrip("/")
