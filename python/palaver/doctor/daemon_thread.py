"""Name resolution in a daemon thread, so that an unresponsive name server cannot delay the end of the program."""

from __future__ import annotations

import socket

from palaver.tasks import run_in_daemon_thread


async def resolve_host(host: str, port: int, kind: int = socket.SOCK_STREAM) -> tuple[str, int]:
    """Return the first address of a host name. Raises OSError."""
    addresses = await run_in_daemon_thread(socket.getaddrinfo, host, port, type=kind)
    address = addresses[0][4]
    return str(address[0]), int(address[1])
