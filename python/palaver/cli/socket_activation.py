"""Socket activation: listening sockets from a service manager, in which clients wait during a restart of the node.

Implements the protocol of sd_listen_fds(3): descriptors from 3 on, with their number in LISTEN_FDS.
"""

from __future__ import annotations

import os
import socket
from collections.abc import Iterable, MutableMapping, Sequence
from typing import Final

from msgspec.structs import replace

from palaver.errors import StartError
from palaver.settings import Settings

FIRST_DESCRIPTOR: Final = 3


def inherited_sockets(environ: MutableMapping[str, str]) -> list[socket.socket]:
    """Return the listening sockets that systemd has passed, and remove LISTEN_* from `environ`. Raises StartError."""
    count, process = environ.pop("LISTEN_FDS", ""), environ.pop("LISTEN_PID", "")
    environ.pop("LISTEN_FDNAMES", None)
    if process != str(os.getpid()) or not count.isdecimal():
        return []
    return open_sockets(range(FIRST_DESCRIPTOR, FIRST_DESCRIPTOR + int(count)))


def open_sockets(descriptors: Iterable[int]) -> list[socket.socket]:
    """Wrap inherited file descriptors in socket objects. Raises StartError if one is not a listening TCP socket."""
    sockets = []
    for descriptor in descriptors:
        try:
            inherited = socket.socket(fileno=descriptor)
            listens = inherited.family in (socket.AF_INET, socket.AF_INET6)
            listens = listens and bool(inherited.getsockopt(socket.SOL_SOCKET, socket.SO_ACCEPTCONN))
        except OSError:
            listens = False
        if not listens:
            raise StartError(
                f"the inherited file descriptor {descriptor} is not a listening TCP socket: check ListenStream= and "
                "Accept= in the unit of the socket"
            )
        inherited.set_inheritable(False)
        sockets.append(inherited)
    return sockets


def with_socket_address(sockets: Sequence[socket.socket], settings: Settings) -> Settings:
    """Return the settings with gateway.host set to the address of the first inherited socket, if there is one."""
    if not sockets:
        return settings
    return replace(settings, gateway=replace(settings.gateway, host=sockets[0].getsockname()[0]))
