"""Queues of a gateway without a handler: messages of each connection, and connections that wait for `accept`."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from typing import Generic, TypeVar

MAX_INBOX_MESSAGES = 64
"""Number of queued messages at which reading from a connection stops. Data that was already read may exceed the limit."""
MAX_PENDING_CONNECTIONS = 1024
"""Maximum number of connections that wait for `accept`. Further ones are closed with code 1013 (try again later)."""

T = TypeVar("T")


class ClosableQueue(Generic[T]):
    """Asynchronous queue that can be closed. After `close`, `get` returns the remaining items and then None."""

    def __init__(self) -> None:
        self._items: asyncio.Queue[T | None] = asyncio.Queue()

    def __len__(self) -> int:
        return self._items.qsize()

    def put(self, item: T) -> None:
        self._items.put_nowait(item)

    def close(self) -> None:
        self._items.put_nowait(None)

    async def get(self) -> T | None:
        item = await self._items.get()
        if item is None:
            self.close()  # for other tasks that wait in `get`
        return item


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
