"""Text forms of a host with its port. The package palaver-core contains this module, so it needs no dependencies."""

import ipaddress
import re
from typing import Final

ANY_ADDRESS: Final = ("0.0.0.0", "::")  # noqa: S104 - only compared with, never bound
DEFAULT_PORT: Final = 7882
"""Default port for gossip, also for seeds that are given without a port."""
_SEED = re.compile(r"(?:\[(?P<six>[0-9A-Fa-f:.]+)\]|(?P<host>[^\s:\[\]/]+))(?::(?P<port>[0-9]{1,5}))?")


def parse_seed(entry: str) -> tuple[str, int]:
    """Parse `host`, `host:port` or `[IPv6]:port`. Raises ValueError with the violated rule."""
    match = _SEED.fullmatch(entry)
    if match is None:
        raise ValueError(f"a seed is host:port or [IPv6]:port, not {entry!r}")
    port = int(match["port"] or DEFAULT_PORT)
    if not 1 <= port <= 65535:
        raise ValueError(f"the port of a seed is from 1 to 65535, not {port}")
    if match["six"] is not None:
        ipaddress.IPv6Address(match["six"])
    return match["six"] or match["host"], port


def url_host(host: str) -> str:
    """Return the host as part of a URL, with brackets around an IPv6 address (RFC 3986 § 3.2.2)."""
    return f"[{host}]" if ":" in host else host
