"""Files of the meeting page and the console, their security headers, and the gateway's URL behind a proxy.

`make client` writes all files in `static/` from the sources in `clients/`.
"""

import gzip
import hashlib
import re
from collections.abc import Iterable, Mapping
from functools import cache
from importlib.resources import files
from urllib.parse import urlsplit

from msgspec import Struct

from palaver.gateway.public_url import requested_origin

_HTML = "text/html; charset=utf-8"
_TYPES = {"css": "text/css; charset=utf-8", "js": "text/javascript; charset=utf-8", "svg": "image/svg+xml"}
"""Media types by file suffix. Fixed here, because the system's table may be wrong and browsers reject such modules."""


def _files_named(*prefixes: str) -> dict[str, tuple[str, str]]:
    """Return the style sheets, scripts and images in `static/` whose names have one of these prefixes."""
    names = sorted(file.name for file in (files("palaver.http") / "static").iterdir())
    known = ((name, _TYPES.get(name.rpartition(".")[2])) for name in names if name.startswith(prefixes))
    return {f"/{name}": (name, media_type) for name, media_type in known if media_type is not None}


_SHARED = ("colours", "icon", "isolated", "starting")
PAGE_FILES = {"/": ("index.html", _HTML), **_files_named("demo", "palaver", *_SHARED)}
"""Files of the meeting page: name in `static/` and media type, by path."""

SCRIPT_FILES = {path: file for path, file in PAGE_FILES.items() if path.startswith("/palaver")}
"""Files of the client library, which pages of any origin may load."""

CONSOLE_FILES = {"/console": ("console.html", _HTML), **_files_named("console", *_SHARED)}
"""Files of the operator's console, in the same format as PAGE_FILES."""

_HOST = re.compile(r"([A-Za-z0-9.-]+|\[[0-9A-Fa-f:.]+\])(?::[0-9]{1,5})?\Z")
_HOST_SOURCE = re.compile(r"[A-Za-z0-9.-]+(?::[0-9]{1,5})?\Z")
"""Hosts that a Content-Security-Policy can contain (CSP 3 § 2.3.1). IPv6 addresses are not allowed."""
_ASSET_URL = re.compile(rb'((?:src|href)=")([\w-]+\.(?:css|js))(?=")')
"""Pattern of the `src` and `href` attributes that load a script or style sheet in an HTML page."""


class StaticFile(Struct, frozen=True):
    body: bytes
    content_type: str
    etag: str
    """Hash of the body, in quotes."""

    @property
    def version(self) -> str:
        """Content hash that pages append to this file's URL, so that browsers can cache the file forever."""
        return self.etag.strip('"')


def load_page(path: str) -> StaticFile:
    """Load the static file for a URL path. In HTML, the URLs of scripts and style sheets get their content hash as a query."""
    name, content_type = (PAGE_FILES | CONSOLE_FILES)[path]
    body = (files("palaver.http") / "static" / name).read_bytes()
    if content_type == _HTML:
        body = _ASSET_URL.sub(lambda match: b"%b%b?%b" % (*match.groups(), _version_of(match[2].decode())), body)
    return StaticFile(body, content_type, _quoted_digest(body))


@cache
def with_preload(page: StaticFile, module: str) -> StaticFile:
    """Return the page with a preload link for a module, which would otherwise load only after the script that imports it."""
    body = page.body.replace(b"</head>", b'  <link rel="modulepreload" href="%b">\n</head>' % module.encode())
    return StaticFile(body, page.content_type, _quoted_digest(body))


def _version_of(name: str) -> bytes:
    return load_page(f"/{name}").version.encode()


@cache
def compress(body: bytes) -> bytes:
    return gzip.compress(body, mtime=0)


def translation_for(accept_language: str) -> str | None:
    """Return the script with the meeting page's texts for an Accept-Language header, or None for the built-in English."""
    for item in accept_language.lower().split(","):
        language = item.partition(";")[0].strip().partition("-")[0]
        if language == "en":
            return None
        if f"/demo-words-{language}.js" in PAGE_FILES:
            return f"demo-words-{language}.js"
    return None


def accepts_gzip(accept_encoding: str) -> bool:
    """Return whether an Accept-Encoding header allows gzip (RFC 9110 § 12.5.3)."""
    for item in accept_encoding.lower().split(","):
        coding, _, weight = item.partition(";")
        if coding.strip() in ("gzip", "*"):
            return not re.fullmatch(r"\s*q\s*=\s*0(\.0*)?\s*", weight)
    return False


def etag_with(file: StaticFile, headers: Mapping[str, str]) -> str:
    """Return an ETag for the file with these headers (RFC 9110 § 8.8.3).

    The headers are hashed, too, because the Content-Security-Policy can change with the host and the settings.
    """
    return _quoted_digest("\n".join([file.etag, *map(": ".join, headers.items())]).encode())


def _quoted_digest(data: bytes) -> str:
    return f'"{hashlib.sha256(data).hexdigest()[:32]}"'


def requested_host(authority: str) -> str | None:
    """Return the host of a Host header (RFC 9110 § 7.2), or None if it is invalid. IPv6 addresses keep their brackets."""
    match = _HOST.match(authority)
    return match[1] if match is not None else None


def gateway_url_for(
    gateway: str,
    headers: Mapping[str, str],
    is_secure: bool = False,
    forwards_websockets: bool = False,
    public_url: str = "",
) -> str:
    """Return the gateway's URL for a page that was requested with these headers. `is_secure`: the request used TLS.

    A page loaded by https:// cannot open a ws:// URL. The result then points to the page's own host, where a proxy or the side
    port forwards WebSockets. If the side port does (`forwards_websockets`), the page's host also replaces an IPv6 address,
    which a Content-Security-Policy cannot contain. `public_url` (gateway.url) is for pages from its own host and port: the
    gateway would refuse the origin of others.
    """
    secure, host = requested_origin(headers, is_secure)
    if host and host.lower() == urlsplit(public_url).netloc.lower():
        gateway = public_url
    url = urlsplit(gateway)
    is_blocked = (secure and url.scheme == "ws") or (forwards_websockets and url.netloc.startswith("["))
    if is_blocked and _HOST.match(host):
        return f"{'wss' if secure else 'ws'}://{host}{url.path}"
    return gateway


def security_headers(gateways: Iterable[str], frames: Iterable[str] = (), in_cluster: bool = False) -> dict[str, str]:
    """Return security headers that forbid inline code and all external resources, except WebSockets to the `gateways`.

    The page may also send HTTP requests to them, to find out why a WebSocket failed. Pages from the origins in `frames` may
    embed the page.

    With `in_cluster`, the page may open a WebSocket to any address. A policy cannot change after the page has loaded, and the
    call may have to move to a node that joins later.

    Gateways without a plain ws:// or wss:// URL are omitted, because they could weaken the policy. Gateways with an IPv6
    address are omitted, because browsers do not support them as a source.
    """
    connect = "'self' ws: wss:" if in_cluster else "'self'"
    ancestors = " ".join(frames) or "'none'"
    for gateway in gateways:
        url = urlsplit(gateway)
        if url.scheme in ("ws", "wss") and _HOST_SOURCE.match(url.netloc):
            connect += f" {url.scheme}://{url.netloc} {url.scheme.replace('ws', 'http')}://{url.netloc}"
    return {
        "Content-Security-Policy": "; ".join(
            (
                "default-src 'none'",
                "script-src 'self'",
                "style-src 'self'",
                "img-src 'self'",
                f"connect-src {connect}",
                "base-uri 'none'",
                "form-action 'self'",
                f"frame-ancestors {ancestors}",
                "require-trusted-types-for 'script'",
            )
        ),
        "Cross-Origin-Opener-Policy": "same-origin",
        "Permissions-Policy": "camera=(self), microphone=(self), display-capture=(self), geolocation=()",
    }


def console_security_headers() -> dict[str, str]:
    """Return the security headers of the console, which connects only to its own node and uses no camera."""
    return security_headers(()) | {"Permissions-Policy": "camera=(), microphone=(), display-capture=(), geolocation=()"}
