"""IP addresses of this machine at which clients can reach the native engine."""

from __future__ import annotations

import ipaddress
from collections.abc import Sequence

from palaver.settings.addresses import LOOPBACK, can_bind, host_addresses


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
