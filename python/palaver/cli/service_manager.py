"""Notifications to systemd or another service manager: readiness, status and watchdog.

Implements the protocol of sd_notify(3): datagrams with lines NAME=value to the socket NOTIFY_SOCKET.
"""

from __future__ import annotations

import asyncio
import os
import socket
import time
from collections.abc import Callable, Iterator, MutableMapping
from contextlib import contextmanager, suppress
from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from palaver.node import SignalingNode

STATUS_SECONDS: Final = 10.0
"""Maximum interval between notifications to the service manager, in seconds. A watchdog can require a shorter one."""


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
    why_not = node.why_not_ready()
    return f"{why_not}; {counts}" if why_not else counts
