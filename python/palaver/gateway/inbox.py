"""Queues of a gateway without a handler: messages of each connection, and connections that wait for `accept`."""

import asyncio
from collections import deque
from collections.abc import Callable

MAX_INBOX_MESSAGES = 64
"""Number of queued messages at which reading from a connection stops. Data that was already read may exceed the limit."""
MAX_PENDING_CONNECTIONS = 1024
"""Maximum number of connections that wait for `accept`. Further ones are closed with code 1013 (try again later)."""


class ClosableQueue[T]:
    """Asynchronous queue that can be closed. After `close`, `get` returns the remaining items and then None."""

    # Not an asyncio.Queue, which would add 2.5 KiB to each connection that has an inbox.
    def __init__(self) -> None:
        self._items: deque[T] = deque()
        self._getters: list[asyncio.Future[None]] = []
        self._is_closed = False

    def __len__(self) -> int:
        return len(self._items)

    def put(self, item: T) -> None:
        self._items.append(item)
        self._wake_getters()

    def close(self) -> None:
        self._is_closed = True
        self._wake_getters()

    async def get(self) -> T | None:
        while not self._items:
            if self._is_closed:
                return None
            getter = asyncio.get_running_loop().create_future()
            self._getters.append(getter)
            try:
                await getter
            finally:
                self._getters.remove(getter)
        return self._items.popleft()

    def _wake_getters(self) -> None:
        for getter in self._getters:
            if not getter.done():
                getter.set_result(None)


class Inbox(ClosableQueue[bytes]):
    """Message queue of a connection. Calls `pause` when it is full, and `resume` when it is half empty."""

    def __init__(self, pause: Callable[[], None], resume: Callable[[], None]) -> None:
        super().__init__()
        self._pause = pause
        self._resume = resume

    def put(self, item: bytes) -> None:
        super().put(item)
        if len(self) >= MAX_INBOX_MESSAGES:
            self._pause()

    async def get(self) -> bytes | None:
        item = await super().get()
        if len(self) <= MAX_INBOX_MESSAGES // 2:
            self._resume()
        return item
