"""Text forms of a host with its port. The package palaver-core contains this module, so it needs no dependencies."""

import re
from contextlib import suppress
from typing import Final
from urllib.parse import urlsplit

ANY_ADDRESS: Final = ("0.0.0.0", "::")  # noqa: S104 - only compared with, never bound
DEFAULT_PORT: Final = 7882
"""Default port for gossip, also for seeds that are given without a port."""


def split_address(text: str, default_port: int = 0) -> tuple[str, int]:
    """Parse `host`, `host:port`, `:port`, `[IPv6]:port` or a bare IPv6 address. Raises ValueError.

    The host is in lower case, and has no brackets. An IPv6 address keeps its zone.
    """
    authority = f"[{text}]" if text.count(":") > 1 and not text.startswith("[") else text
    parts = urlsplit(f"//{authority}")
    if parts.netloc != authority or re.search(
        r"[@\s]|:$|^\[[vV]", authority
    ):  # only a URL allows these (RFC 3986 § 3.2)
        raise ValueError(f"{text!r} is not host:port")
    return parts.hostname or "", default_port if parts.port is None else parts.port


def parse_seed(entry: str) -> tuple[str, int]:
    """Parse `host`, `host:port` or `[IPv6]:port`. Raises ValueError with the violated rule."""
    with suppress(ValueError):
        host, port = split_address(entry, DEFAULT_PORT)
        # Without brackets, a port would be read as the end of an IPv6 address. Gossip addresses have no zone.
        if host and port and (":" in host) == entry.startswith("[") and "%" not in host:
            return host, port
    raise ValueError(f"a seed is host:port or [IPv6]:port, with a port from 1 to 65535, not {entry!r}")


def url_host(host: str) -> str:
    """Return the host as part of a URL, with brackets around an IPv6 address (RFC 3986 § 3.2.2)."""
    return f"[{host}]" if ":" in host else host
