"""Cooperation with systemd or another service manager: notifications and socket activation.

Notifications about readiness, status and watchdog follow sd_notify(3): datagrams with lines NAME=value to the socket
NOTIFY_SOCKET. Socket activation follows sd_listen_fds(3): the service manager passes listening sockets, in which clients wait
during a restart of the node, as descriptors from 3 on, with their number in LISTEN_FDS.
"""

import asyncio
import os
import socket
import sys
import time
from collections.abc import Callable, Iterable, Iterator, MutableMapping, Sequence
from contextlib import contextmanager, suppress
from typing import TYPE_CHECKING, Final

from msgspec.structs import replace

from palaver.base.net.listening import listens_everywhere
from palaver.errors import StartError

if TYPE_CHECKING:
    from palaver.node import SignalingNode
    from palaver.settings import Settings

STATUS_SECONDS: Final = 10.0
"""Maximum interval between notifications to the service manager, in seconds. A watchdog can require a shorter one."""
FIRST_DESCRIPTOR: Final = 3


class SystemdNotifier:
    """Sender of sd_notify messages. Does nothing if the process has no NOTIFY_SOCKET.

    Call `ready` after the start and `stopping` at the beginning of the shutdown. `send_heartbeat` must run on the event
    loop until the end.
    """

    def __init__(self, environ: MutableMapping[str, str]) -> None:
        """Read systemd's NOTIFY_SOCKET and WATCHDOG_* variables, and remove them so that child processes do not inherit them."""
        self._address = environ.pop("NOTIFY_SOCKET", "")
        microseconds, process = environ.pop("WATCHDOG_USEC", ""), environ.pop("WATCHDOG_PID", "")
        is_watched = microseconds.isdecimal() and process in ("", str(os.getpid()))
        half = int(microseconds) / 2e6 if is_watched else 0.0  # "0" means that the watchdog is disabled
        self._interval = min(STATUS_SECONDS, half or STATUS_SECONDS)
        self._stop_variables: dict[str, object] = {}
        self._is_ready = False

    def ready(self) -> None:
        self._is_ready = True
        self._notify(READY=1)

    @contextmanager
    def reloading(self) -> Iterator[None]:
        """Report RELOADING to the service manager when the context begins, and READY when it ends."""
        self._notify(RELOADING=1, MONOTONIC_USEC=time.monotonic_ns() // 1_000)
        try:
            yield
        finally:
            if self._is_ready:  # otherwise the node is still starting
                self.ready()

    def stopping(self) -> None:
        """Report the shutdown. Each heartbeat now extends the timeout, so a drain can take longer than TimeoutStopSec."""
        self._stop_variables = {"EXTEND_TIMEOUT_USEC": int(2e6 * self._interval)}
        self._notify(STOPPING=1, **self._stop_variables)

    async def send_heartbeat(self, status: Callable[[], str]) -> None:
        """Send the watchdog keepalive and a status line periodically, forever. A stalled event loop thus trips the watchdog."""
        while True:
            self._notify(WATCHDOG=1, STATUS=status(), **self._stop_variables)
            await asyncio.sleep(self._interval)

    def _notify(self, **variables: object) -> None:
        if not self._address:
            return
        text = "\n".join(f"{name}={value}" for name, value in variables.items())
        address = "\0" + self._address[1:] if self._address.startswith("@") else self._address
        with suppress(OSError), socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as sender:
            sender.setblocking(False)  # a hanging service manager must not block the node
            sender.sendto(text.encode(), address)


def status_line(node: SignalingNode) -> str:
    """Return the line that `systemctl status` shows: numbers of clients and rooms, and why the node is not ready."""
    counts = f"clients: {len(node.gateway.table.sockets)}, rooms: {len(node.plane.sessions.rooms)}"
    reason = node.why_not_ready()
    return f"{reason}; {counts}" if reason else counts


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


def with_socket_address(sockets: Sequence[socket.socket], settings: Settings, *, has_host: bool) -> Settings:
    """Return the settings with gateway.host set to the address of the first inherited socket, if there is one.

    If the operator `has_host` set and a socket listens at all addresses, the setting stays, and limits that socket.
    """
    if not sockets or (has_host and any(map(listens_everywhere, sockets))):
        return settings
    return replace(settings, gateway=replace(settings.gateway, host=sockets[0].getsockname()[0]))


def warn_of_unused_host(sockets: Sequence[socket.socket], host: str | None) -> None:
    """Print a warning if the operator has set gateway.host to a `host` at which none of the inherited sockets listens."""
    if host is None or any(map(listens_everywhere, sockets)):
        return
    addresses = [listener.getsockname()[0] for listener in sockets]
    with suppress(OSError):
        if any(entry[4][0] in addresses for entry in socket.getaddrinfo(host, 0)):
            return
    sys.stderr.write(
        f"palaver: gateway.host ({host}) has no effect, because the service manager listens at {addresses[0]} for this "
        "node: change ListenStream in palaver.socket\n"
    )


def warn_of_unused_port(sockets: Sequence[socket.socket], port: int) -> None:
    """Print a warning if the operator has set gateway.port to a `port` that none of the inherited sockets has."""
    ports = [listener.getsockname()[1] for listener in sockets]
    if port and port not in ports:
        sys.stderr.write(
            f"palaver: gateway.port ({port}) has no effect, because the service manager listens at port {ports[0]} for this "
            "node: change ListenStream in palaver.socket\n"
        )
