"""Readiness of the sockets whose TLS handshake a worker does without a transport. Needs Linux, like workers."""

from __future__ import annotations

import asyncio
import select
from collections.abc import Callable


class HandshakePoller:
    """Set of sockets behind one reader of the event loop. A reader for each socket would take six system calls instead of two."""

    def __init__(self, loop: asyncio.AbstractEventLoop) -> None:
        self._loop = loop
        self._epoll = select.epoll()
        self._callbacks: dict[int, Callable[[], None]] = {}
        loop.add_reader(self._epoll.fileno(), self._poll)

    def add(self, descriptor: int, on_readable: Callable[[], None]) -> None:
        self._epoll.register(descriptor, select.EPOLLIN)
        self._callbacks[descriptor] = on_readable

    def discard(self, descriptor: int) -> bool:
        """Stop watching a socket, which must still be open. Return whether it was watched."""
        if self._callbacks.pop(descriptor, None) is None:
            return False
        self._epoll.unregister(descriptor)
        return True

    def close(self) -> None:
        self._callbacks.clear()
        self._loop.remove_reader(self._epoll.fileno())
        self._epoll.close()

    def _poll(self) -> None:
        for descriptor, _ in self._epoll.poll(0):
            if (on_readable := self._callbacks.get(descriptor)) is not None:
                on_readable()
