"""Listening sockets, and error messages for ports that are in use or not permitted.

Sockets at the address :: also accept IPv4 connections.
"""

import asyncio
import errno
import os
import socket
from collections.abc import Sequence
from contextlib import ExitStack
from typing import Any, Final

from palaver.base.forks import parent_only
from palaver.errors import StartError

BACKLOG: Final = 128
"""Default number of connections that wait in the kernel."""

PORT_FLAGS: Final = {"gateway": "--port", "http": "--http-port", "cluster": "--gossip-port"}
"""Command-line option that sets the port of each group of settings, for the advice in "port is taken" errors."""

LOW_PORT_ADVICE: Final = (
    "grant CAP_NET_BIND_SERVICE, which has no effect on the host's ports from within a user namespace "
    "(systemd: install the drop-in deploy/systemd/low-ports.conf)"
)
"""Advice for a port below 1024. The shipped service runs in a user namespace, so the capability alone does not help."""

ANY_IPV4: Final = "0.0.0.0"  # noqa: S104 - the media and TURN ports are public

Address = tuple[Any, ...]


def listens_everywhere(listener: socket.socket) -> bool:
    return listener.getsockname()[0] in (ANY_IPV4, "::")


async def listen(host: str, port: int, *, backlog: int = BACKLOG, shared: bool = False) -> list[socket.socket]:
    """Listen at every address of the host. Raises OSError and closes all sockets if one of them fails.

    `shared`: other processes of this user can use the port, and the kernel distributes connections (SO_REUSEPORT, socket(7)).
    """
    loop = asyncio.get_running_loop()
    addresses = await loop.getaddrinfo(host, port, type=socket.SOCK_STREAM, flags=socket.AI_PASSIVE)
    opened: list[socket.socket] = []
    try:
        for family, address in dict.fromkeys((entry[0], entry[4]) for entry in addresses):
            opened.append(open_listener(family, address, backlog=backlog, shared=shared))
    except BaseException:
        for listener in opened:
            listener.close()
        raise
    return opened


def open_listener(family: int, address: Address, *, backlog: int = BACKLOG, shared: bool = False) -> socket.socket:
    """Listen at one address. Raises OSError."""
    dual_stack = is_dual_stack(family, address)
    return socket.create_server(address, family=family, backlog=backlog, reuse_port=shared, dualstack_ipv6=dual_stack)


def reserve_port(stack: ExitStack, group: str, host: str, port: int) -> int:
    """Bind a TCP port without listening, so that it stays free for restarting workers. Return the port; 0 picks one.

    `group` is the group of settings that an error message names. Raises StartError if another program uses the port.
    """
    placeholders = [parent_only(placeholder) for placeholder in bind_shared_port(stack, group, host, port, 1)]
    bound_port: int = placeholders[0].getsockname()[1]
    return bound_port


def bind_shared_port(stack: ExitStack, group: str, host: str, port: int, count: int) -> list[socket.socket]:
    """Return `count` sockets for each address of `host`, which share a port and do not listen yet. Raises StartError."""
    placeholders = []
    try:
        addresses = socket.getaddrinfo(host, port, type=socket.SOCK_STREAM, flags=socket.AI_PASSIVE)
        for family, address in dict.fromkeys((entry[0], entry[4]) for entry in addresses):
            # First bind without SO_REUSEPORT. Otherwise, the workers of another palaver could share the port.
            open_listener(family, (address[0], port, *address[2:])).close()
            for _ in range(count):
                placeholders.append(placeholder := stack.enter_context(socket.socket(family, socket.SOCK_STREAM)))
                placeholder.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEPORT, 1)
                if family == socket.AF_INET6:
                    placeholder.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_V6ONLY, not is_dual_stack(family, address))
                # SO_REUSEADDR passes over a previous node's connections in TIME_WAIT. Left on, it would admit other programs.
                placeholder.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
                placeholder.bind((address[0], port, *address[2:]))
                placeholder.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 0)
                port = placeholder.getsockname()[1]
    except OSError as error:
        raise StartError(explain_bind_error(group, host, port, error)) from error
    return placeholders


def is_dual_stack(family: int, address: Address) -> bool:
    """Return whether a socket at this address accepts both IPv6 and IPv4."""
    return family == socket.AF_INET6 and address[0] == "::" and socket.has_dualstack_ipv6()


def open_datagram_sockets(hosts: Sequence[str], port: int) -> list[socket.socket]:
    """Bind UDP sockets at one port of these IP addresses, by default of all. Port 0 picks a free one. Raises OSError."""
    if not hosts or "::" in hosts:
        hosts = ["::" if socket.has_dualstack_ipv6() else ANY_IPV4]
    elif ANY_IPV4 in hosts:
        hosts = [ANY_IPV4, *(host for host in hosts if ":" in host)]
    opened: list[socket.socket] = []
    try:
        for host in dict.fromkeys(hosts):
            udp = socket.socket(socket.AF_INET6 if ":" in host else socket.AF_INET, socket.SOCK_DGRAM)
            opened.append(parent_only(udp))
            if host == "::":
                udp.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_V6ONLY, 0)
            udp.bind((host, port))
            port = udp.getsockname()[1]
    except BaseException:
        for udp in opened:
            udp.close()
        raise
    return opened


def explain_datagram_error(port: int, error: OSError) -> str:
    """Return an error message with advice for a turn.port that cannot be bound."""
    where = f"cannot open UDP port {port} for STUN and TURN"
    if error.errno == errno.EADDRINUSE:
        holders = "a proxy with HTTP/3" if port == 443 else "coturn or another node"
        return f"{where}: the port is taken; stop the program that has it, such as {holders}, or set another turn.port"
    if error.errno in (errno.EACCES, errno.EPERM):
        return f"{where}: not permitted; choose a turn.port above 1023, or {LOW_PORT_ADVICE}"
    return f"{where}: {error.strerror or error}; media.addresses must be addresses of this machine"


def explain_bind_error(group: str, host: str, port: int, error: OSError, holder: str = "") -> str:
    """Return an error message with advice for a port that cannot be bound.

    `group` is the group of the settings `host` and `port`. `holder` is the program that uses the port, if known.
    """
    where = f"cannot listen on {host}:{port}"
    is_https = group == "gateway" and port == 443  # ACME and guests behind strict firewalls need exactly this port
    if error.errno == errno.EADDRINUSE:
        by, owner = (f" by {holder}", "it") if holder else ("", "the program that has it")
        if is_https:
            return (
                f"{where}: the port is taken{by}; stop {owner} (`ss -ltnp sport = 443` shows it), or run the node behind "
                "that web server, without --domain and at another gateway.port (docs/tls-and-proxies.md)"
            )
        return f"{where}: the port is taken{by}; stop {owner}, or set another {group}.port ({PORT_FLAGS[group]})"
    if error.errno in (errno.EACCES, errno.EPERM):
        if is_https:
            return f"{where}: not permitted; run the node as the service of docs/one-server.md, or {LOW_PORT_ADVICE}"
        return f"{where}: not permitted; choose a {group}.port above 1023, or {LOW_PORT_ADVICE}"
    # The messages of asyncio's errors would repeat the address.
    reason = os.strerror(error.errno) if error.errno and error.errno > 0 else error.strerror or error
    return f"{where}: {reason}; set {group}.host to an address of this machine"
