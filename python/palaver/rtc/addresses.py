"""Choice of the local addresses on which a peer connection gathers candidates.

Neither aiortc nor aioice has an option for this: aioice uses all addresses from `get_host_addresses`. This module replaces that
function by one that reads a context variable first. Other peer connections in the same process are not affected.
"""

import contextlib
import inspect
import ipaddress
from collections.abc import Callable, Iterator, Sequence
from contextvars import ContextVar
from importlib.metadata import version
from typing import Any

from aioice import ice

from palaver.errors import StartError

PATCHED_FUNCTION = "get_host_addresses"


def original_function(module: Any) -> Callable[[bool, bool], list[str]]:
    """Return aioice's unpatched `get_host_addresses`. Raise StartError if the installed version has changed it."""
    function = getattr(module, PATCHED_FUNCTION, None)
    gather = inspect.unwrap(getattr(getattr(module, "Connection", None), "gather_candidates", lambda: None))
    if (
        function is None
        or list(inspect.signature(function).parameters) != ["use_ipv4", "use_ipv6"]
        or PATCHED_FUNCTION not in gather.__code__.co_names
    ):
        raise StartError(
            f"aioice {version('aioice')} does not let palaver choose the addresses of media: install a version that palaver "
            "names among its dependencies, or serve without media (media.embedded = false)"
        )
    found: Callable[[bool, bool], list[str]] = function
    return found


_gathering_addresses: ContextVar[tuple[str, ...]] = ContextVar("palaver_ice_addresses", default=())
_original_host_addresses = original_function(ice)


def _host_addresses(use_ipv4: bool, use_ipv6: bool) -> list[str]:
    chosen = _gathering_addresses.get()
    if not chosen:
        return _original_host_addresses(use_ipv4, use_ipv6)
    allowed = {version for version, use in ((4, use_ipv4), (6, use_ipv6)) if use}
    found: list[str] = []
    for address in chosen:
        parsed = ipaddress.ip_address(address)
        if parsed.is_unspecified:  # all interfaces; :: includes IPv4, as for listening sockets
            found += _original_host_addresses(use_ipv4, use_ipv6 and parsed.version == 6)
        elif parsed.version in allowed:
            found.append(address)
    return list(dict.fromkeys(found))


ice.get_host_addresses = _host_addresses


def addresses_with_loopback() -> tuple[str, ...]:
    """Return all addresses of this host with loopback first, to connect to a node on the same machine even without a network."""
    return "127.0.0.1", *_original_host_addresses(True, True)


@contextlib.contextmanager
def gather_on(addresses: Sequence[str]) -> Iterator[None]:
    """Gather candidates on these IP addresses only, in this context and in tasks started inside. May include loopback."""
    token = _gathering_addresses.set(tuple(addresses))
    try:
        yield
    finally:
        _gathering_addresses.reset(token)
