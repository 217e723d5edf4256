"""Opening handshake: parses an HTTP request of bounded size and returns an upgrade or a refusal (RFC 6455 § 4.2, RFC 9112)."""

import re
from binascii import a2b_base64, b2a_base64
from functools import lru_cache
from hashlib import sha1
from http import HTTPStatus
from typing import Final, NamedTuple
from urllib.parse import parse_qs

from palaver.auth.anonymous import AnonymousHandshake
from palaver.gateway.handshake_advice import FORWARD_UPGRADE_HEADERS, OLD_WEBSOCKET_VERSION, PROXY_PROTOCOL
from palaver.gateway.policy import HandshakePolicy
from palaver.gateway.refusal import HttpRefusal, quote_untrusted
from palaver.native import upgrade_request
from palaver.protocol.close_codes import RESET_SUBPROTOCOL

STUN_COOKIE: Final = b"\x21\x12\xa4\x42"
STUN_PREFIX_BYTES: Final = 8
"""Number of bytes of a STUN message up to the end of its cookie."""
MAX_HEAD_BYTES = 16 * 1024
"""Maximum size of request line and headers, in bytes. Most servers allow 8 KiB; here the headers can also contain a token
(`bearer.<jwt>`), beside cookies and the headers of proxies."""
MAX_HEADERS = 100

SUBPROTOCOL = "palaver.v1"
_PLAIN_OFFERS = frozenset({SUBPROTOCOL, f"{SUBPROTOCOL}, {RESET_SUBPROTOCOL}"})
"""Common values of Sec-WebSocket-Protocol, which need no parsing."""
BEARER_PREFIX = "bearer."

_UPGRADE_HEADERS = (("Upgrade", "websocket"), ("Connection", "Upgrade"))
_ACCEPT_GUID = b"258EAFA5-E914-47DA-95CA-C5AB0DC85B11"

_HEALTH_PROBE = re.compile(rb"(GET|HEAD) / HTTP/1\.[01](?:\r\n|\Z)")
_WEBSOCKET = re.compile(rb"\r\n(?:upgrade:(?![ \t]*h2c?\b)|sec-websocket-[a-z]+:)", re.IGNORECASE)

_TOKEN = re.compile(r"[!#$%&'*+\-.^_`|~0-9A-Za-z]+")
_TARGET = re.compile(r"/[!-\"$-~]*")
_FIELD = re.compile(r"\r\n([!#$%&'*+\-.^_`|~0-9A-Za-z]+):([\t -~\x80-\xff]*)(?=\r\n|\Z)")
"""Pattern of an HTTP header line. Values may contain non-ASCII bytes (RFC 9110 § 5.5), as cookies and geolocation headers do."""
_HOST = re.compile(r"(\[[0-9A-Fa-f:.]+\]|[A-Za-z0-9._~!$&'()*+,;=%-]+)(:[0-9]*)?")


CONNECTION_ALLOWED: Final = HttpRefusal(HTTPStatus.UPGRADE_REQUIRED, "this is a WebSocket", _UPGRADE_HEADERS)
"""Response (426) to a plain GET from an allowed origin, with which a web page finds out why its WebSocket failed."""


class Request(NamedTuple):
    """Well-formed HTTP/1.1 GET request without a body. Header names are in lower case; repeated headers keep their order."""

    target: str
    headers: dict[str, list[str]]

    def all(self, name: str) -> list[str]:
        return self.headers.get(name, [])

    def tokens(self, name: str) -> list[str]:
        """Return the elements of a comma-separated list, from all headers with this name (RFC 9110 § 5.6.1)."""
        return [part for value in self.all(name) for part in split_list(value)]


class UpgradeOptions(NamedTuple):
    """Values from a valid WebSocket upgrade request: Sec-WebSocket-Key, host, query, subprotocols and X-Forwarded-For."""

    key: str
    host: str
    query: str
    protocols: list[str]
    forwarded_for: list[str]
    anonymous: AnonymousHandshake | None = None


class HealthProbe(NamedTuple):
    """Health check of a load balancer: `GET /` or `HEAD /` without WebSocket headers."""

    wants_body: bool


class AcceptedUpgrade(NamedTuple):
    """Accepted WebSocket upgrade request, with the client's token and address."""

    key: str
    subprotocol: str | None
    bearer: str | None
    address: str
    host: str
    may_reset: bool = False
    """Whether the client has offered RESET_SUBPROTOCOL."""
    anonymous: AnonymousHandshake | None = None

    def response(self) -> bytes:
        return upgrade_response(self.key, self.subprotocol)


def upgrade_response(key: str, subprotocol: str | None = None) -> bytes:
    """Return the response that accepts a request with this Sec-WebSocket-Key."""
    accept = b2a_base64(sha1(key.encode() + _ACCEPT_GUID).digest(), newline=False)
    protocol = f"Sec-WebSocket-Protocol: {subprotocol}\r\n".encode() if subprotocol else b""
    return (
        b"HTTP/1.1 101 Switching Protocols\r\nUpgrade: websocket\r\nConnection: Upgrade\r\n"
        b"Sec-WebSocket-Accept: %b\r\n%b\r\n" % (accept, protocol)
    )


def _bad_request(reason: str, advice: str = "") -> HttpRefusal:
    advice = advice or f"the request of a client is not a WebSocket handshake: {reason}"
    return HttpRefusal(HTTPStatus.BAD_REQUEST, reason, advice=advice)


def cannot_be_http(head: bytes | bytearray) -> bool:
    """Return whether the first byte rules out an HTTP request, as in a TLS handshake. Such a client gets no HTTP response."""
    return not head[:1].isalpha()


def may_be_stun(head: bytes | bytearray) -> bool:
    """Return whether the first bytes agree with a STUN request, as far as they have arrived (RFC 8489 § 5)."""
    return head[:1] == b"\0" and STUN_COOKIE.startswith(head[4:STUN_PREFIX_BYTES])


def is_websocket_request(head: bytes) -> bool:
    """Return whether a request has a header of a WebSocket handshake. A proxy may have dropped the others."""
    return _WEBSOCKET.search(head) is not None


def head_too_large(reason: str) -> HttpRefusal:
    """Return the refusal for a request head that exceeds the limits."""
    return HttpRefusal(
        HTTPStatus.REQUEST_HEADER_FIELDS_TOO_LARGE,
        reason,
        advice=f"the head of a request has more than {MAX_HEAD_BYTES} bytes or {MAX_HEADERS} headers: check the cookies of "
        "the site, and the headers that proxies add",
    )


def parse_request(head: bytes) -> Request | HttpRefusal:  # noqa: PLR0912
    """Parse a request head, without its final blank line."""
    text = head.decode("latin-1")  # Only header values may contain non-ASCII characters.
    request_line = text.partition("\r\n")[0]
    count = text.count("\r\n")
    if count > MAX_HEADERS:
        return head_too_large(f"more than {MAX_HEADERS} headers")
    match request_line.split(" "):
        case [method, target, version] if _TOKEN.fullmatch(method):
            pass
        case ["PROXY", *_]:
            return _bad_request("malformed request line", PROXY_PROTOCOL)
        case _:
            return _bad_request("malformed request line")
    if version != "HTTP/1.1":
        if re.fullmatch(r"HTTP/[0-9]\.[0-9]", version):
            advice = f"a request used {version}: configure the proxy to use HTTP/1.1 (nginx: proxy_http_version 1.1)"
            return HttpRefusal(HTTPStatus.HTTP_VERSION_NOT_SUPPORTED, "this needs HTTP/1.1", advice=advice)
        return _bad_request("malformed request line")
    if method != "GET" and re.match(r"/wh[ie]p(/|$)", target):
        advice = "an encoder or player tried to connect, but doors.whip is off"
        return HttpRefusal(HTTPStatus.NOT_FOUND, "this node has no WHIP and WHEP: doors.whip is off", advice=advice)
    if method != "GET":
        advice = (
            f"the gateway received a {quote_untrusted(method)} request, but only serves WebSockets and pages; use the side "
            "port for other requests"
        )
        is_for_api = target.startswith(("/v1", "/twirp"))  # scanners send such requests to every website
        return HttpRefusal(HTTPStatus.METHOD_NOT_ALLOWED, "only GET", (("Allow", "GET"),), advice if is_for_api else "")
    if not _TARGET.fullmatch(target):
        return _bad_request("the request target must be a path")
    fields = _FIELD.findall(text, len(request_line))
    if len(fields) != count:
        return _bad_request("malformed header")
    headers: dict[str, list[str]] = {}
    for name, value in fields:
        headers.setdefault(name.lower(), []).append(value.strip(" \t"))
    request = Request(target, headers)
    if request.all("transfer-encoding") or request.all("content-length") not in ([], ["0"]):
        return _bad_request("the request must not have a body")
    match request.all("host"):
        case [host] if host_name(host) is not None:
            return request
        case _:
            return _bad_request("the request must have exactly one Host header")


def answer_request(head: bytes, peer: str, policy: HandshakePolicy) -> AcceptedUpgrade | HealthProbe | HttpRefusal:
    """Return the accepted upgrade, or the reason to refuse the request. `head` has no final blank line.

    `peer` is the IP address of the socket's peer. The native core parses the common form of requests
    (rust/signaling/src/upgrade.rs); `answer_request_slow_path` handles all others.
    """
    parsed = upgrade_request(head)
    if parsed is not None:
        target, host, key, origin, protocols, forwarded_for = parsed
        path, _, query = target.partition("?")
        name = host_name(host)
        is_allowed, anonymous = origin is None or policy.origin_allowed([origin], [host]), None
        if policy.anonymous_origins is not None:
            anonymous = policy.anonymous_handshake(() if origin is None else (origin,), allows_tokens=is_allowed)
            if anonymous and not is_allowed:  # only the slow path knows the node's own page by X-Forwarded-Host
                is_allowed = b"x-forwarded-host" not in head.lower()
        if path == policy.path and name is not None and is_allowed:
            if protocols in _PLAIN_OFFERS and forwarded_for is None and not policy.token_in_query:
                return AcceptedUpgrade(key, SUBPROTOCOL, None, peer, name, protocols != SUBPROTOCOL, anonymous)
            name = _forwarded_name(head, name) if forwarded_for is not None else name
            options = UpgradeOptions(key, name, query, split_list(protocols), split_list(forwarded_for), anonymous)
            return _accept_upgrade(options, peer, policy)
    return answer_request_slow_path(head, peer, policy)


def client_address(head: bytes, peer: str, policy: HandshakePolicy) -> str:
    """Return the address of the client that sent a request, according to X-Forwarded-For from trusted proxies."""
    request = parse_request(head) if policy.is_proxy(peer) else None
    return policy.client_address(peer, request.tokens("x-forwarded-for")) if isinstance(request, Request) else peer


def answer_request_slow_path(
    head: bytes, peer: str, policy: HandshakePolicy
) -> AcceptedUpgrade | HealthProbe | HttpRefusal:
    """Parse any request head in Python, and return the accepted upgrade, a health check, or a refusal.

    A web page sends a request without `Upgrade` to ask whether it may connect, and gets 403 or CONNECTION_ALLOWED. Since browsers
    send no Origin header with same-origin requests, the page passes its origin in the query: ?origin=….
    """
    if policy.path != "/" and (probe := _HEALTH_PROBE.match(head)) and not is_websocket_request(head):
        return HealthProbe(probe[1] == b"GET")  # some health checks have no Host header, or use HTTP/1.0
    request = parse_request(head)
    if isinstance(request, HttpRefusal):
        return request
    path, _, query = request.target.partition("?")
    keys = request.all("sec-websocket-key")
    if path != policy.path:
        advice = f"a client requested the path {quote_untrusted(path)}, but gateway.path is {policy.path}"
        advice += ", and y-webrtc's path is /y-webrtc" if path == "/" and keys else ""
        return HttpRefusal(HTTPStatus.NOT_FOUND, "not found", advice=advice)
    origins = request.all("origin") or ([] if keys else parse_qs(query).get("origin", []))
    refusal = origin_refusal(request, origins, policy)
    anonymous = policy.anonymous_handshake(origins, allows_tokens=refusal is None)
    if (refusal := (None if anonymous else refusal) or upgrade_refusal(request, origins)) is not None:
        return refusal
    host = host_name(request.all("host")[0])
    assert host is not None, "parse_request has validated the Host header"
    offered, forwarded_for = request.tokens("sec-websocket-protocol"), request.tokens("x-forwarded-for")
    host = _forwarded_name(head, host) if request.all("x-forwarded-for") else host
    return _accept_upgrade(UpgradeOptions(keys[0], host, query, offered, forwarded_for, anonymous), peer, policy)


def _forwarded_name(head: bytes, default: str) -> str:
    """Return the host that the client has asked a proxy for. That host only becomes part of the URLs for this client."""
    found = re.search(rb"\r\n(?i:x-forwarded-host):[ \t]*([!-+\--~]+)", head)
    return (host_name(found[1].decode()) if found else None) or default


def origin_refusal(request: Request, origins: list[str], policy: HandshakePolicy) -> HttpRefusal | None:
    """Return the refusal for a request from a page whose origin is not allowed, or None."""
    if policy.origin_allowed(origins, [*request.all("host"), *request.tokens("x-forwarded-host")]):
        return None
    if origins == ["null"]:
        remedy = (
            "it is a local file or a sandboxed frame, so serve it from a web server, such as one on localhost (with null in "
            "gateway.origins, every web site could connect)"
        )
    else:
        remedy = (
            "add its origin to gateway.origins (for this node's own page, this is only needed if a proxy does not forward "
            "the Host header), or to anonymous.origins if it has no tokens"
        )
    advice = f"a page from {quote_untrusted(', '.join(origins))} may not connect: {remedy}"
    return HttpRefusal(HTTPStatus.FORBIDDEN, "origin not allowed", advice=advice)


def upgrade_refusal(request: Request, origins: list[str]) -> HttpRefusal | None:
    """Return the refusal for a request that is not a valid WebSocket upgrade (RFC 6455 § 4.2.1), or None."""
    keys = request.all("sec-websocket-key")
    if "websocket" not in map(str.lower, request.tokens("upgrade")):
        if origins and not keys:
            return CONNECTION_ALLOWED
        # A client other than a browser is checking that the node exists, or a proxy has dropped the Upgrade header.
        return HttpRefusal(*CONNECTION_ALLOWED[:3], FORWARD_UPGRADE_HEADERS if keys else "")
    if "upgrade" not in map(str.lower, request.tokens("connection")):
        return _bad_request("Connection: Upgrade is missing", FORWARD_UPGRADE_HEADERS)
    if request.all("sec-websocket-version") != ["13"]:
        return HttpRefusal(
            HTTPStatus.UPGRADE_REQUIRED,
            "only version 13 is supported",
            (("Sec-WebSocket-Version", "13"), *_UPGRADE_HEADERS),
            OLD_WEBSOCKET_VERSION,
        )
    if len(keys) != 1 or not _is_valid_key(keys[0]):
        return _bad_request("the request must have one Sec-WebSocket-Key of 16 bytes")
    return None


def _accept_upgrade(options: UpgradeOptions, peer: str, policy: HandshakePolicy) -> AcceptedUpgrade | HttpRefusal:
    protocols, bearers = options.protocols, []
    if protocols:
        if not all(map(_TOKEN.fullmatch, protocols)):
            return _bad_request("malformed Sec-WebSocket-Protocol")
        bearers = [entry.removeprefix(BEARER_PREFIX) for entry in protocols if entry.startswith(BEARER_PREFIX)]
        protocols = [entry for entry in protocols if not entry.startswith(BEARER_PREFIX)]
    if policy.token_in_query and not bearers:
        bearers = parse_qs(options.query).get("token", [])
    if len(bearers) > 1:
        return _bad_request("more than one token")
    if protocols and SUBPROTOCOL not in protocols:
        return _bad_request(f"only the subprotocol {SUBPROTOCOL} is supported")
    return AcceptedUpgrade(
        key=options.key,
        subprotocol=SUBPROTOCOL if protocols else None,
        bearer=bearers[0] if bearers else None,
        address=policy.client_address(peer, options.forwarded_for),
        host=options.host,
        may_reset=RESET_SUBPROTOCOL in protocols,
        anonymous=options.anonymous,
    )


def split_list(value: str | None) -> list[str]:
    """Return the elements of a comma-separated list (RFC 9110 § 5.6.1)."""
    return [part.strip() for part in value.split(",") if part.strip()] if value else []


@lru_cache(maxsize=256)
def host_name(host: str) -> str | None:
    """Return the host of a Host header without its port, or None if the header is invalid. Cached, because few values occur."""
    match = _HOST.fullmatch(host)
    return None if match is None else match[1]


def _is_valid_key(key: str) -> bool:
    """Return whether a key consists of 16 bytes in base64 (RFC 6455 § 4.1)."""
    try:
        return len(key) == 24 and len(a2b_base64(key, strict_mode=True)) == 16
    except ValueError:
        return False
