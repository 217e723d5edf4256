"""Checks for addresses in settings: hosts and ports, origins of pages, and URLs of STUN and TURN servers."""

import ipaddress
import re
import socket
from collections.abc import Callable, Iterable, Sequence
from contextlib import suppress
from functools import lru_cache
from typing import Final, NamedTuple
from urllib.parse import urlsplit

from palaver.base.net.host_and_port import ANY_ADDRESS as ANY_ADDRESS
from palaver.base.net.host_and_port import split_address
from palaver.base.net.host_and_port import url_host as url_host
from palaver.errors import StartError


class InvalidSetting(NamedTuple):
    """Validation error with the paths of the settings involved. The first path is the setting to change."""

    paths: tuple[str, ...]
    message: str
    missing: str = ""
    """Path of the required setting whose absence causes the error, or empty. The message then says where else it can be set."""


def invalid_value(path: str, rule: str, value: str, *, index: int | None = None, hint: str = "") -> InvalidSetting:
    """Return the error for a value that violates a rule. `index` is the position of the value if the setting is a list."""
    paths = (path,) if index is None else (f"{path}.{index}", path)
    return InvalidSetting(paths, f"{path} must be {rule}, not {without_userinfo(value)!r}{hint}")


# --- addresses of this machine ---

LOOPBACK: Final = "127.0.0.1"
LOCAL_HOSTS: Final = (LOOPBACK, "localhost", "::1")
_UNASSIGNED_ADDRESSES: Final = ("192.0.2.1", "2001:db8::1")
"""Addresses that are never assigned (RFC 5737, RFC 3849), to look up the route to the internet."""
_TRANSLATED_IPV4: Final = ipaddress.IPv6Network("64:ff9b::/96")
"""Prefix under which a translator in front of an IPv6-only server presents IPv4 clients (RFC 6052 § 2.1, RFC 7755)."""
PRIVATE_NETWORKS: Final = tuple(
    map(
        ipaddress.ip_network,
        (
            *("10.0.0.0/8", "100.64.0.0/10", "127.0.0.0/8", "169.254.0.0/16", "172.16.0.0/12", "192.168.0.0/16"),
            *("::1/128", "fc00::/7", "fe80::/10"),
        ),
    )
)
"""Networks whose addresses are not reachable from outside (RFC 1918, RFC 6598, RFC 4193 and others)."""


def is_private(address: str) -> bool:
    parsed = ipaddress.ip_address(address)
    return any(parsed in network for network in PRIVATE_NETWORKS)


def is_address(text: str, parse: Callable[[str], object] = ipaddress.ip_address) -> bool:
    """Return whether `parse`, by default a parser of IP addresses, accepts the text without a ValueError."""
    try:
        parse(text)
    except ValueError:
        return False
    return True


def local_address(address: tuple[str, int]) -> str:
    """Return host:port for clients on this machine. An address for all interfaces is replaced by loopback."""
    return f"{local_host(address[0])}:{address[1]}"


def local_host(host: str) -> str:
    """Return the host of `local_address`, with brackets around an IPv6 address."""
    return url_host(LOOPBACK if host in ANY_ADDRESS else host)


@lru_cache(maxsize=4096)
def limit_key(address: str, ipv6_prefix: int) -> str:
    """Return the key under which limits per address count a client: its IPv4 address, or its IPv6 prefix of this length.

    IPv4 clients count by their IPv4 address also if that is embedded in an IPv6 address, because they would all share one
    prefix. Text that is no IP address is its own key.
    """
    if ":" not in address:
        return address
    try:
        parsed = ipaddress.IPv6Address(address.partition("%")[0])
    except ValueError:
        return address
    if parsed.ipv4_mapped is not None or parsed in _TRANSLATED_IPV4:
        return str(ipaddress.IPv4Address(parsed.packed[-4:]))
    return str(ipaddress.IPv6Network((parsed, ipv6_prefix), strict=False))


def host_addresses() -> tuple[str, ...]:
    """Return the addresses of this machine's network interfaces, without loopback and link-local ones."""
    import ifaddr  # aioice uses the same library

    found = []
    for adapter in ifaddr.get_adapters():
        for entry in adapter.ips:
            text = entry.ip if isinstance(entry.ip, str) else entry.ip[0]
            address = ipaddress.ip_address(text)
            if not (address.is_loopback or address.is_link_local or address.is_unspecified):
                found.append(text)
    return tuple(dict.fromkeys(found))


def can_bind(address: str) -> bool:
    """Return whether a socket can be bound to the address.

    A new IPv6 address cannot be bound until the system has checked that it is unique (RFC 4862 § 5.4).
    """
    with socket.socket(socket.AF_INET6 if ":" in address else socket.AF_INET, socket.SOCK_DGRAM) as unused:
        try:
            unused.bind((address, 0))
        except OSError:
            return False
    return True


def source_address(destination: str) -> str:
    """Return this machine's address on the route to an IP address, or "" without a route. Sends no packet."""
    family = socket.AF_INET6 if ":" in destination else socket.AF_INET
    with suppress(OSError), socket.socket(family, socket.SOCK_DGRAM) as unused:
        unused.connect((destination, 9))
        return str(unused.getsockname()[0])
    return ""


def lan_address() -> str:
    """Return the address under which other machines on the local network reach this one.

    Prefers the source address of the default route. Raises StartError without a network.
    """
    own = host_addresses()
    for outside in _UNASSIGNED_ADDRESSES:
        if (address := source_address(outside)) in own:
            return address
    if not own:
        raise StartError("this machine has no network connection: connect it to the same network as the phone")
    return own[0]


# --- origins of pages ---

_PAGES_WITHOUT_ADDRESS: Final = ("null", "file://")
"""Origin headers of sandboxed or local pages. Electron and Android's web views send "file://"."""

ORIGIN_RULE: Final = "scheme://host[:port] without a path, or '*'"

_HOST = r"[^/\\?#@\s:]+|\[[0-9a-f:.]+\]"
_ORIGIN = re.compile(rf"([a-z][a-z0-9+.-]*)://({_HOST})(?::([0-9]{{1,5}}))?")
_ORIGIN_ENTRY = re.compile(rf"([a-z][a-z0-9+.-]*)://({_HOST})(?::([0-9]{{1,5}}|\*))?")
_MAX_ORIGIN_LENGTH: Final = 300
"""Maximum length of an origin, in characters. A domain name has up to 253 (RFC 1035 § 2.3.4)."""
_DEFAULT_PORTS: Final = {"http": 80, "https": 443, "ws": 80, "wss": 443}


def normalize_origin(origin: str) -> str | None:
    """Return scheme://host:port in lower case with an explicit port, or None for an invalid origin."""
    match = _ORIGIN.fullmatch(origin.lower())
    return None if match is None else _format_origin(*match.groups())


def is_origin_entry(text: str) -> bool:
    """Return whether the text is a valid entry of gateway.origins: scheme://host[:port], "*", "null" or "file://"."""
    return text in ("*", *_PAGES_WITHOUT_ADDRESS) or _ORIGIN_ENTRY.fullmatch(text.lower()) is not None


class AllowedOrigins:
    """Set of allowed origins with wildcards, for tests such as `origin in allowed`."""

    def __init__(self, entries: Iterable[str]) -> None:
        self._allows_all = False
        self._exact: set[str] = set()
        self._patterns: list[re.Pattern[str]] = []
        for entry in entries:
            match = _ORIGIN_ENTRY.fullmatch(entry.lower())
            if match is None:
                self._allows_all |= entry == "*"
                self._exact.add(entry)
            elif "*" in entry:
                self._patterns.append(_wildcard_pattern(match[1], _browser_encoding(match[2]), match[3]))
            else:
                self._exact.add(_format_origin(match[1], _browser_encoding(match[2]), match[3]))

    @property
    def exact_entries(self) -> list[str]:
        """Entries without a wildcard, in normalized form."""
        return sorted(self._exact)

    def has_exactly(self, origin: str) -> bool:
        """Return whether an entry without a wildcard names the origin. "null" never counts, because any page can send it."""
        return normalize_origin(origin) in self._exact

    def admits_request(self, origins: Sequence[str]) -> bool:
        """Return whether a request's Origin headers are one allowed origin, or none while the set has any entry."""
        if not origins:
            return bool(self._exact or self._patterns)
        return len(origins) == 1 and origins[0] in self

    def __contains__(self, origin: str) -> bool:
        if self._allows_all or origin in self._exact:
            return True
        if len(origin) > _MAX_ORIGIN_LENGTH:
            return False
        normal = normalize_origin(origin)
        return normal is not None and (
            normal in self._exact or any(pattern.fullmatch(normal) for pattern in self._patterns)
        )


def _format_origin(scheme: str, host: str, port: str | None) -> str:
    return f"{scheme}://{host}{_port_suffix(scheme, port)}"


def _port_suffix(scheme: str, port: str | None) -> str:
    number = int(port) if port else _DEFAULT_PORTS.get(scheme)
    return "" if number is None else f":{number}"


def _wildcard_pattern(scheme: str, host: str, port: str | None) -> re.Pattern[str]:
    """Return a pattern for the normalized origins that an entry allows.

    A leading *. matches all subdomains, as in a Content-Security-Policy. Elsewhere, * matches a part of one label.
    """
    hosts = re.escape(host).replace(r"\*", r"[^.:\[\]]*")
    if host == "*":
        hosts = _HOST
    elif host.startswith("*."):
        hosts = hosts.replace(r"[^.:\[\]]*", r"[^:\[\]]+", 1)
    ports = "(?::[0-9]+)?" if port == "*" else _port_suffix(scheme, port)
    return re.compile(f"{re.escape(scheme)}://(?:{hosts}){ports}")


def _browser_encoding(host: str) -> str:
    """Return the host in the encoding that browsers send: bücher.example becomes xn--bcher-kva.example."""
    if host.isascii():
        return host
    import idna  # imported here, because this takes some milliseconds and is rarely needed

    stem = "*." if host.startswith("*.") else ""
    try:
        return stem + idna.encode(host.removeprefix(stem), uts46=True).decode()
    except idna.IDNAError:
        return host


# --- URLs with secrets ---


def redacted_url(url: str) -> str:
    """Return the URL without user name, password and query values, which can be secrets. Empty for an invalid URL."""
    try:
        parts = urlsplit(url)
        parts.port  # noqa: B018 - invalid if a password has an unencoded / ? or #
    except ValueError:
        return ""
    host = parts.netloc.rpartition("@")[2]
    fields = (field.partition("=") for field in parts.query.split("&") if field)
    query = "&".join(f"{name}=…" if equals else "…" for name, equals, _ in fields)
    return parts._replace(netloc=host, query=query, fragment="").geturl()


def without_userinfo(text: str) -> str:
    """Return text that may be an invalid URL, with … in place of all that could be a user name and password."""
    return re.sub(r"(?s)(?<=//).*@", "…@", text)


def redacted_source(source: str) -> str:
    """Return an entry of auth.jwks for messages: a URL without its secrets, or a file name unchanged."""
    return redacted_url(source) if source.startswith(("http://", "https://")) else source


# --- STUN and TURN URLs ---

ICE_URL_RULE: Final = "stun:host[:port] or turn:host[:port][?transport=udp or tcp] (over TLS stuns: and turns:)"

BLOCKED_PORTS: Final = frozenset((
    1, 7, 9, 11, 13, 15, 17, 19, 20, 21, 22, 23, 25, 37, 42, 43, 69, 77, 79, 87, 95, 101, 102, 103, 104,
    109, 110, 111, 113, 115, 117, 119, 123, 135, 137, 139, 143, 161, 179, 389, 427, 465, 512, 513, 514,
    515, 526, 530, 531, 532, 540, 548, 554, 556, 563, 587, 601, 636, 989, 990, 993, 995, 1719, 1720, 1723,
    2049, 3659, 4045, 4190, 5060, 5061, 6000, 6566, 6665, 6666, 6667, 6668, 6669, 6679, 6697, 10080,
))  # fmt: skip
"""The "bad ports" of the Fetch standard. Firefox refuses to create an RTCPeerConnection if an ICE server uses one of them."""

_HOST_AND_PORT = r"(?:\[[0-9a-f:.]+\]|[^\s:/?#@\[\]\"'\\<>]+)(?::(?P<{}>[0-9]{{1,5}}))?"
_ICE_URL = re.compile(
    rf"stuns?:{_HOST_AND_PORT.format('stun')}|turns?:{_HOST_AND_PORT.format('turn')}(?:\?(?-i:transport)=(?:udp|tcp))?",
    re.IGNORECASE,
)
_COMMON_MISTAKES: Final = (
    (r"^(\w+):\s*/+", r"\1:"),
    (r"^(\w+:)[^@]*@", r"\1"),
    (r"/+(?=\?|$)", ""),
    (r"^(stuns?:[^?]*)\?.*", r"\1"),
)
"""Common mistakes in STUN and TURN URLs, as pairs of a pattern and its replacement."""


def is_ice_url(text: str) -> bool:
    """Return whether the text is a STUN or TURN URL that browsers accept (ICE_URL_RULE)."""
    match = _ICE_URL.fullmatch(text)
    return match is not None and 0 < _port_of(match) < 65_536


def is_turn_address(text: str) -> bool:
    """Return whether the text is valid for turn.advertise: empty, or an address or host name, or a port, or both."""
    try:
        host, port = split_address(text, default_port=3478)
    except ValueError:
        return False
    return port > 0 and re.fullmatch(r"[a-z0-9._:-]*", host) is not None  # a zone means nothing to clients


def is_blocked_by_firefox(url: str) -> bool:
    """Return whether the port of this URL makes every call fail in Firefox."""
    match = _ICE_URL.fullmatch(url)
    return match is not None and _port_of(match) in BLOCKED_PORTS


def _port_of(match: re.Match[str]) -> int:
    return int(match["stun"] or match["turn"] or 3478)


def suggest_ice_url(text: str, scheme: str) -> str | None:
    """Return a corrected form of an invalid STUN or TURN URL, or None. `scheme` is added if the text has none."""
    text = text.strip()
    if not re.match(r"(stun|turn)s?:", text, re.IGNORECASE):
        text = f"{scheme}:{text.rpartition('://')[2]}"
    for mistake, correction in _COMMON_MISTAKES:
        text = re.sub(mistake, correction, text, flags=re.IGNORECASE)
    return text if is_ice_url(text) else None
