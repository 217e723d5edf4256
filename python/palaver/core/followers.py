"""Iterators over native queues, for `async for` in any event loop and for `for` in other threads."""

import asyncio
import threading
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager, suppress
from functools import partial
from queue import SimpleQueue
from time import monotonic
from typing import Final, Self

from palaver.base.time_slice import TimeSlice
from palaver.core.errors import StoppedError

MAP: Final = 0
"""Key under which the iterators of the shared map wait. The ids of topic readers begin at 1."""


class Followers:
    """Waiting iterators of one start of a member. Only the member's event loop may create this object and call `stop`."""

    def __init__(self) -> None:
        self.loop_thread = threading.current_thread()
        self.has_stopped = False
        self.failure: str | None = None
        self._wakers: dict[int, set[Callable[[], object]]] = {}
        self._lock = threading.RLock()  # reentrant for a signal handler

    def wake(self, keys: Iterable[int]) -> None:
        for key in keys:
            for wake in tuple(self._wakers.get(key, ())):
                with suppress(RuntimeError):  # the iterator's event loop has closed
                    wake()

    def stop(self, failure: str | None) -> None:
        """End the iterators. `failure` is the reason if the program has not called `leave`."""
        self.failure = failure
        self.has_stopped = True
        self.wake(list(self._wakers))

    @contextmanager
    def waking(self, key: int, wake: Callable[[], object]) -> Iterator[None]:
        with self._lock:
            self._wakers.setdefault(key, set()).add(wake)
        try:
            yield
        finally:
            with self._lock:
                self._wakers[key].remove(wake)
                if not self._wakers[key]:
                    del self._wakers[key]


class Follower[Item]:
    """Iterator that ends when the member stops, with StoppedError unless the program has called `leave`.

    A cancelled wait loses no item.
    """

    def __init__(self, followers: Followers, key: int, take: Callable[[], Item | None]) -> None:
        self._followers = followers
        self._key = key
        self._take = take
        self._is_closed = False
        self._slice = TimeSlice()

    def __iter__(self) -> Self:
        return self

    def __aiter__(self) -> Self:
        return self

    def __next__(self) -> Item:
        if item := self._take() or self._poll(StopIteration):
            return item
        if threading.current_thread() is self._followers.loop_thread:
            raise TypeError("`for` would block the event loop of the AsyncCluster: use `async for`")
        notices: SimpleQueue[None] = SimpleQueue()  # holds no lock, so a signal handler may call `leave`
        with self._followers.waking(self._key, partial(notices.put, None)):
            while not (item := self._poll(StopIteration)):
                notices.get()
        return item

    async def __anext__(self) -> Item:
        if monotonic() >= self._slice.ends_at:
            await self._slice.share()
        if item := self._take() or self._poll(StopAsyncIteration):
            return item
        has_notice = asyncio.Event()
        wake = partial(asyncio.get_running_loop().call_soon_threadsafe, has_notice.set)
        with self._followers.waking(self._key, wake):
            while not (item := self._poll(StopAsyncIteration)):
                await has_notice.wait()
                has_notice.clear()
        return item

    def _poll(self, end: type[Exception]) -> Item | None:
        """Return the next item, or None if there is none yet. Raise `end` or StoppedError if none can follow."""
        if self._is_closed:
            raise end
        has_stopped = self._followers.has_stopped  # read first, because a last item can arrive just before the stop
        item = self._take()
        if item is None and has_stopped:
            failure = self._followers.failure
            raise StoppedError(f"this member has stopped: {failure}") if failure else end
        return item
