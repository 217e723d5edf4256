"""Threads on which an event loop uses disks. `disk_access` says which function suits which caller."""

import asyncio
import os
import threading
import time
from collections.abc import Callable
from concurrent.futures import Future, InvalidStateError, wait
from contextlib import suppress
from functools import partial
from typing import Any, Final
from weakref import WeakValueDictionary

from palaver.base.storage.disk_access import HANG_SECONDS, AnyPath, DiskAccess, DiskTimeoutError, running_accesses

THREADS_PER_PATH: Final = 8
"""Maximum number of threads that `on_disk` and `read_disk` use for one path."""
POLL_WAIT_SECONDS: Final = 0.25
"""Time for which a PolledFile blocks when its disk begins to hang, in seconds. Members notice a stall after about a second."""
RECENT_SECONDS: Final = 0.1
"""Time for which `PolledFile.recent` reuses a result, in seconds. A poll costs about as much as a TLS handshake."""

unfinished_calls: Final[dict[DiskCall[Any], None]] = {}
"""Queued and running calls of all DiskThreads. Iterate over a copy."""
_threads_by_path: Final[WeakValueDictionary[str, DiskThreads]] = WeakValueDictionary()
os.register_at_fork(after_in_child=unfinished_calls.clear)
os.register_at_fork(after_in_child=_threads_by_path.clear)


class DiskCall[T](Future[T]):
    """Future of a blocking function. Cancelling it removes a queued call, and only drops the result of a running one."""

    def __init__(self, path: AnyPath, function: Callable[[], T]) -> None:
        super().__init__()
        self.path = path
        self.thread: threading.Thread | None = None
        self._function = function

    def run(self) -> None:
        self.thread = threading.current_thread()
        try:
            with DiskAccess(self.path):
                settle = partial(self.set_result, self._function())
        except BaseException as error:
            settle = partial(self.set_exception, error)
        unfinished_calls.pop(self, None)
        with suppress(InvalidStateError):  # nobody waits any more
            settle()

    def abandon(self, error: OSError) -> None:
        """Raise an error in the caller. The function still runs in its turn, so a file is closed once the disk answers."""
        with suppress(InvalidStateError):
            self.set_exception(error)


class DiskThreads:
    """Daemon threads for the calls on one path, which begin in order. With `stays`, idle threads remain until `close`."""

    def __init__(self, path: AnyPath, limit: int = 1, *, stays: bool = False) -> None:
        self._path, self._limit, self._stays = path, limit, stays
        self._queue: dict[DiskCall[Any], None] = {}
        self._changed = threading.Condition()
        self._count = 0

    def submit[*Arguments, T](self, function: Callable[[*Arguments], T], *arguments: *Arguments) -> DiskCall[T]:
        call = DiskCall(self._path, lambda: function(*arguments))
        call.add_done_callback(self._drop_if_cancelled)
        with self._changed:
            if self._count < self._limit:
                threading.Thread(target=self._work, name="disk", daemon=True).start()
                self._count += 1
            self._queue[call] = unfinished_calls[call] = None
            self._changed.notify()
        return call

    def run[*Arguments, T](self, function: Callable[[*Arguments], T], *arguments: *Arguments) -> asyncio.Future[T]:
        return asyncio.wrap_future(self.submit(function, *arguments))

    async def read[*Arguments, T](self, function: Callable[[*Arguments], T], *arguments: *Arguments) -> T:
        """Return the result of a function that changes nothing. Raise DiskTimeoutError after HANG_SECONDS."""
        result = asyncio.wrap_future(call := self.submit(function, *arguments))
        try:
            await asyncio.wait({result}, timeout=HANG_SECONDS)
            if call.done():
                return await result
            # A queued call waits behind a running one, whose innermost access names the file.
            threads = [call.thread, *(other.thread for other in unfinished_calls.copy() if other.path == self._path)]
            accesses = running_accesses()
            paths = (accesses[thread].path for thread in threads if thread in accesses)
            raise DiskTimeoutError(next(paths, self._path), HANG_SECONDS)
        finally:
            result.cancel()

    def close(self) -> None:
        """Let the threads end after the queued calls."""
        with self._changed:
            self._stays = False
            self._changed.notify_all()

    def _drop_if_cancelled(self, call: Any) -> None:
        with self._changed:
            if call.cancelled() and call in self._queue:
                del self._queue[call], unfinished_calls[call]

    def _work(self) -> None:
        while True:
            with self._changed:
                self._changed.wait_for(lambda: self._queue or not self._stays)
                if not self._queue:
                    self._count -= 1
                    return
                del self._queue[call := next(iter(self._queue))]
            call.run()
            del call  # an idle thread must not keep the arguments and the result


def _threads_for(path: AnyPath) -> DiskThreads:
    return _threads_by_path.setdefault(os.fspath(path), DiskThreads(path, THREADS_PER_PATH))


def on_disk[*Arguments, T](
    path: AnyPath, function: Callable[[*Arguments], T], *arguments: *Arguments
) -> asyncio.Future[T]:
    """Start a function that uses the disk of a path. The future has no timeout, because a late write would overtake the next."""
    return _threads_for(path).run(function, *arguments)


async def read_disk[*Arguments, T](path: AnyPath, function: Callable[[*Arguments], T], *arguments: *Arguments) -> T:
    """Return the result of a function that reads from the disk of a path. Raise DiskTimeoutError after HANG_SECONDS."""
    return await _threads_for(path).read(function, *arguments)


class PolledFile[T]:
    """Small fact about a file, such as its modification time, for code that runs on the event loop and cannot await."""

    def __init__(self, path: AnyPath, read: Callable[[], T], default: T) -> None:
        self._thread, self._read, self._value = DiskThreads(path), read, default
        self._late: Future[T] | None = None
        self._next_poll_at = 0.0

    def recent(self) -> T:
        """Poll at most once in RECENT_SECONDS, for callers that run for each connection or request."""
        if (now := time.monotonic()) < self._next_poll_at:
            return self._value
        self._next_poll_at = now + RECENT_SECONDS
        return self.poll()

    def poll(self) -> T:
        """Return the result of `read`. Return an earlier result, or the default, while the disk is slow."""
        call = self._late or self._thread.submit(self._read)
        self._late = None if wait([call], 0 if self._late else POLL_WAIT_SECONDS).done else call
        if self._late is None:
            with suppress(DiskTimeoutError):
                self._value = call.result()
        return self._value
