"""Choice of a node's gossip address if cluster.host is "auto" or a network, so that all replicas can share their settings."""

import ipaddress
import socket
import time
from collections.abc import Collection, Sequence
from contextlib import suppress
from functools import lru_cache
from threading import Thread
from typing import Final

from palaver.settings.addresses import host_addresses, lan_address, source_address
from palaver.settings.cluster_rules import parse_seed
from palaver.settings.groups import ClusterSettings
from palaver.settings.workers import is_auto

MAX_LOOKUP_SECONDS: Final = 2.0
"""Time that the choice waits for the addresses of seeds, in seconds. Without a name server, a lookup takes ten seconds."""
MAX_LOOKUPS: Final = 16
"""Maximum number of seeds that are looked up. Each takes a thread."""


def find_host(cluster: ClusterSettings) -> str:
    """Return the address of this machine that cluster.host selects. Raise ValueError if there is none.

    Blocks for a DNS lookup if several addresses qualify.
    """
    own = host_addresses()
    network = None if is_auto(cluster.host) else ipaddress.ip_network(cluster.host)
    candidates = tuple(address for address in own if network is None or ipaddress.ip_address(address) in network)
    if not candidates:
        raise ValueError(
            f"cluster.host is {cluster.host}, but this machine has only {', '.join(own) or 'loopback'}: connect it to the "
            "network of the other nodes, or correct cluster.host"
        )
    return candidates[0] if len(candidates) == 1 else _choose_by_seeds(candidates, cluster.seeds)


def choose_address(candidates: Sequence[str], seeds: Collection[str], sources: Collection[str], default: str) -> str:
    """Return a candidate that is a seed, or else one of the `sources` of the routes to other seeds, or else the `default`.

    IPv4 goes before IPv6, because all nodes must choose the same family.
    """

    def rank(address: str) -> tuple[object, ...]:
        return address not in seeds, ":" in address, address not in sources, address != default, address

    return min([address for address in candidates if address in seeds or address in sources] or candidates, key=rank)


@lru_cache(maxsize=8)  # a reload must get the address of the start, although the DNS records have changed
def _choose_by_seeds(candidates: tuple[str, ...], entries: tuple[str, ...]) -> str:
    seeds = _resolve(entries)
    sources = {source_address(seed) for seed in seeds.difference(candidates)}
    return choose_address(candidates, seeds, sources, lan_address())


def _resolve(entries: Sequence[str]) -> set[str]:
    """Return the IP addresses of seeds. Skips files, and names without a timely answer, which the membership reports."""
    addresses: list[str] = []

    def look_up(entry: str) -> None:
        with suppress(OSError, ValueError):
            results = socket.getaddrinfo(*parse_seed(entry), type=socket.SOCK_DGRAM)
            addresses.extend([str(address[0]) for *_, address in results])

    threads = [Thread(target=look_up, args=(entry,), name="seeds", daemon=True) for entry in entries[:MAX_LOOKUPS]]
    deadline = time.monotonic() + MAX_LOOKUP_SECONDS
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join(max(0.0, deadline - time.monotonic()))
    return set(addresses)
