"""URLs at which clients reach a TURN server, and addresses at which that server reaches media engines and other TURN servers."""

import ipaddress
from collections.abc import Sequence
from typing import Final
from urllib.parse import urlsplit

from palaver.base.net.host_and_port import split_address
from palaver.settings import Settings
from palaver.settings.addresses import can_bind, url_host

Address = tuple[str, int]

CLIENT_HOST: Final = "{host}"
"""Placeholder in a URL for the host that the client has connected to."""


def udp_urls(settings: Settings, port: int, public: Sequence[str], *, is_one_machine: bool) -> tuple[str, ...]:
    """Return the URLs of the UDP port, which serve for STUN as well. `public` are the machine's public IP addresses, if known.

    The gateway's name may belong to a proxy or to several machines, so the public addresses are preferred in these cases.
    """
    host, public_port = split_address(settings.turn.advertise)
    if host:
        hosts = [host]
    elif public and not (is_one_machine and settings.serves_turn_over_tls):
        # A client uses only the URL of its network's IP version, so the second one adds no allocation.
        hosts = [*{":" in address: address for address in reversed(public)}.values()]
        hosts.sort(key=lambda address: ":" in address)
    else:
        hosts = [urlsplit(settings.gateway.url).hostname or CLIENT_HOST]
    return tuple(f"turn:{url_host(host)}:{public_port or port}?transport=udp" for host in hosts)


def tls_urls(settings: Settings, gateway_port: int) -> tuple[str, ...]:
    """Return the URL of the gateway's port, or none if the gateway has no TLS or is behind an HTTP proxy."""
    if not settings.serves_turn_over_tls:
        return ()
    url = urlsplit(settings.gateway.url)
    host, port = (url_host(url.hostname), url.port or 443) if url.hostname else (CLIENT_HOST, gateway_port)
    return (f"turns:{host}:{port}?transport=tcp",)


def route_to_local_engine(addresses: Sequence[Address]) -> dict[Address, Address]:
    """Return the address to send to for each address of an engine on this host. The bound addresses must come last.

    The engine reports the source of a packet to the client, and Firefox rejects a loopback address there.
    """
    bound = [(host, port) for host, port in reversed(addresses) if port == addresses[-1][1] and can_bind(host)]
    bound.sort(key=lambda address: ipaddress.ip_address(address[0]).is_loopback)
    return {
        announced: next((own for own in bound if _has_same_version(own, announced)), announced)
        for announced in addresses
    }


def route_to_remote(addresses: Sequence[Address], gossip_host: str) -> dict[Address, Address]:
    """Return the address to send to for each address of another host's engine or TURN server.

    The host at which that node gossips is known to be reachable, whereas a NAT may not pass packets to its own public address.
    """
    internal = [address for address in reversed(addresses) if address[0] == gossip_host]
    return {
        announced: next((own for own in internal if _has_same_version(own, announced)), announced)
        for announced in addresses
    }


def _has_same_version(first: Address, second: Address) -> bool:
    return (":" in first[0]) == (":" in second[0])
