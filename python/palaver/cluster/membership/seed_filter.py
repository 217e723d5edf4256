"""Removal of a node's own addresses from its seeds."""

from collections.abc import Iterable

from palaver.base.net.outgoing import is_loopback
from palaver.cluster.membership.bootstrap import Address
from palaver.settings.addresses import ANY_ADDRESS, host_addresses
from palaver.settings.cluster_rules import parse_advertised


def other_nodes(seeds: Iterable[Address], bound: str, advertised: str) -> list[Address]:
    """Return the seeds that do not lead to the node itself. `bound` and `advertised` are the node's addresses as host:port."""
    own = {address for text in (bound, advertised) if (address := parse_advertised(text)) is not None}
    bound_host, bound_port = parse_advertised(bound) or ("", None)

    def is_own(host: str, port: int) -> bool:
        if (host, port) in own:
            return True
        is_served = bound_host == "::" or (bound_host in ANY_ADDRESS and ":" not in host)
        return is_served and port == bound_port and (is_loopback(host) or host in host_addresses())

    return [seed for seed in seeds if not is_own(*seed)]
