"""Rules for handshakes: allowed origins and trusted proxies. Built once from the settings, without I/O."""

import re
from collections.abc import Iterable, Sequence
from functools import lru_cache
from ipaddress import IPv4Network, IPv6Network, ip_address, ip_network
from typing import Final

from palaver.auth.anonymous import AnonymousHandshake
from palaver.errors import SettingsError
from palaver.settings.addresses import ORIGIN_RULE, AllowedOrigins, is_origin_entry, normalize_origin

_ADDRESS_WITH_PORT: Final = re.compile(r"\[([^\]]+)\](?::[0-9]{1,5})?|([0-9.]+):[0-9]{1,5}")
_LOOPBACK: Final = ("localhost", "127.0.0.1", "[::1]")


@lru_cache(maxsize=4096)
def normal_address(address: str) -> str | None:
    """Return an IP address in canonical form, or None if it is invalid. IPv4-mapped addresses become IPv4 addresses."""
    try:
        parsed = ip_address(address.partition("%")[0])
    except ValueError:
        return None
    return str(getattr(parsed, "ipv4_mapped", None) or parsed)


class HandshakePolicy:
    """Precomputed handshake rules from the settings. Raises SettingsError for an invalid origin or network."""

    def __init__(
        self,
        path: str,
        origins: Iterable[str] = (),
        trusted_proxies: Iterable[str] = (),
        token_in_query: bool = False,
        page_ports: Iterable[int] = (),
        *,
        is_local: bool = False,
        anonymous_origins: Sequence[str] = (),
    ) -> None:
        """Validate and compile the rules. `page_ports` are the ports at which this node serves its own web pages."""
        self.path = path
        self.is_local = is_local
        """Whether the rules are those of the listener for the node's own processes."""
        self.token_in_query = token_in_query
        self._page_ports = frozenset(page_ports)
        origins = tuple(origins)
        for origin in origins:
            if not is_origin_entry(origin):
                raise SettingsError(f"gateway.origins: {origin!r} is not {ORIGIN_RULE}")
        self.origins = AllowedOrigins(origins)
        self.anonymous_origins = AllowedOrigins(anonymous_origins) if anonymous_origins else None
        self.proxies: list[IPv4Network | IPv6Network] = []
        for proxy in trusted_proxies:
            try:
                self.proxies.append(ip_network(proxy, strict=False))
            except ValueError:
                raise SettingsError(f"gateway.trusted_proxies: {proxy!r} is not an address or network") from None

    def origin_allowed(self, origins: Sequence[str], hosts: Iterable[str] = ()) -> bool:
        """Return whether the Origin headers of a request are allowed.

        Requests without Origin do not come from a browser and are allowed. More than one is refused. A single one must be in the
        settings or belong to this node's own page. `hosts` are the values of Host and X-Forwarded-Host. They can be trusted here,
        because no page can set them, and other clients could simply omit Origin.
        """
        if not origins:
            return True
        if len(origins) > 1:
            return False
        return origins[0] in self.origins or any(self._is_own_page(origins[0], host) for host in hosts)

    def anonymous_handshake(self, origins: Sequence[str], *, allows_tokens: bool) -> AnonymousHandshake | None:
        """Return the record of a request that `anonymous.origins` allows, or None. `allows_tokens` is `origin_allowed`."""
        if self.anonymous_origins is None or not self.anonymous_origins.admits_request(origins):
            return None
        return AnonymousHandshake(tuple(origins), allows_tokens)

    def _is_own_page(self, origin: str, host: str) -> bool:
        """Return whether an Origin is the host of the request itself, or one of this node's own HTTP ports on that host.

        The scheme may differ, because a proxy that terminates TLS need not report it.
        """
        scheme = origin.partition("://")[0].lower()
        page, requested = normalize_origin(origin), normalize_origin(f"{scheme}://{host}")
        if page is None or requested is None or scheme not in ("http", "https"):
            return False
        (page_name, port), (name, _) = _name_and_port(page), _name_and_port(requested)
        same_machine = page_name == name or (page_name in _LOOPBACK and name in _LOOPBACK)
        return page == requested or (same_machine and int(port) in self._page_ports)

    def is_proxy(self, address: str) -> bool:
        if not self.proxies or not address:
            return False
        parsed = ip_address(address)
        return any(parsed in network for network in self.proxies)

    def client_address(self, peer: str, forwarded_for: Sequence[str]) -> str:
        """Return the client's address by following X-Forwarded-For from its end while the hops are trusted proxies.

        Some proxies write an address as in a URL, with a port or in brackets. The header is parsed in
        rust/signaling/src/upgrade.rs, or in `answer_request_slow_path` for unusual requests.
        """
        client = peer
        hops = list(forwarded_for)
        while hops and self.is_proxy(client):
            entry = hops.pop()
            as_in_url = _ADDRESS_WITH_PORT.fullmatch(entry)
            hop = normal_address(entry if as_in_url is None else as_in_url[1] or as_in_url[2])
            if hop is None:
                break
            client = hop
        return client


def _name_and_port(origin: str) -> tuple[str, str]:
    name, _, port = origin.partition("://")[2].rpartition(":")
    return name, port
