"""IP addresses of this machine at which clients and other nodes can reach the native engine."""

import ipaddress
from collections.abc import Iterable, Sequence
from typing import Final

from palaver.settings.addresses import ANY_ADDRESS, LOOPBACK, can_bind, host_addresses

WILDCARDS: Final[dict[int, str]] = {ipaddress.ip_address(address).version: address for address in ANY_ADDRESS}


def media_addresses(chosen: Sequence[str] = ()) -> list[str]:
    """Return the chosen addresses, or by default all addresses of this host except loopback.

    0.0.0.0 stands for all IPv4 addresses, :: for all addresses. On a machine without a network, the result is loopback.
    """
    found: list[str] = []
    for text in chosen or ("::",):
        address = ipaddress.ip_address(text)
        if address.is_unspecified:
            found += (own for own in host_addresses() if address.version == 6 or ":" not in own if can_bind(own))
        else:
            found.append(text)
    return list(dict.fromkeys(found)) or [LOOPBACK]


def engine_addresses(chosen: Sequence[str], advertised: Sequence[str]) -> list[str]:
    """Return the local addresses for the engine, given media.addresses and media.advertise.

    With advertised addresses, a wildcard is omitted together with the addresses that it covers. The engine then binds the
    wildcard address, which also serves addresses that the host gets later, such as a floating IP.
    """
    if not advertised:
        return media_addresses(chosen)
    addresses = [ipaddress.ip_address(text) for text in chosen]
    wildcard_version = max((address.version for address in addresses if address.is_unspecified), default=0)
    return list(dict.fromkeys(str(address) for address in addresses if address.version > wildcard_version))


def bound_addresses(chosen: Sequence[str], advertised: Sequence[str]) -> list[str]:
    """Return the addresses that the engine binds: `engine_addresses`, and a wildcard for each other advertised IP version."""
    local = [str(ipaddress.ip_address(text)) for text in engine_addresses(chosen, advertised)]
    missing = {*map(_version, advertised)} - {*map(_version, local)}
    return local + [WILDCARDS[version] for version in sorted(missing)]


def announced_hosts(bound: Sequence[str], advertised: Sequence[str]) -> list[str]:
    """Return the addresses of the ICE candidates. Advertised addresses replace the bound ones of the same IP version."""
    found: list[str] = []
    for local in bound:
        for addresses in (advertised, media_addresses([local])):
            if usable := [str(ipaddress.ip_address(text)) for text in addresses if _version(text) == _version(local)]:
                found += usable
                break
    return list(dict.fromkeys(found))


def unserved_addresses(bound: Sequence[str], chosen: Sequence[str], advertised: Sequence[str]) -> list[str]:
    """Return the advertised addresses at which the engine would only listen after a restart."""
    versions, restarted = {*map(_version, bound)}, bound_addresses(chosen, advertised)

    def is_unserved(address: str) -> bool:
        wildcard = WILDCARDS[_version(address)]
        needs_wildcard = address not in bound and address in host_addresses()
        return _version(address) not in versions or (needs_wildcard and wildcard in restarted and wildcard not in bound)

    return [address for address in advertised if is_unserved(str(ipaddress.ip_address(address)))]


def _version(address: str) -> int:
    return ipaddress.ip_address(address).version


def pipe_addresses(addresses: Iterable[tuple[ipaddress.IPv4Address | ipaddress.IPv6Address, int]]) -> tuple[str, ...]:
    """Return the engine's addresses as `host:port`, with the host's addresses of the same IP version in place of a wildcard."""
    found: dict[str, None] = {}
    for address, port in addresses:
        for host in map(ipaddress.ip_address, media_addresses([str(address)])):
            if host.version == address.version:
                found[f"[{host}]:{port}" if host.version == 6 else f"{host}:{port}"] = None
    return tuple(found)
