"""Queue of the changes that must be on disk before they take effect, such as bans. The event loop never waits for the disk."""

import logging
from collections import deque
from collections.abc import Callable, Coroutine, Generator
from functools import partial, wraps
from typing import Any, Concatenate, Final, Protocol, cast

from palaver.protocol.errors import ProtocolError

log = logging.getLogger(__name__)


MAX_WAITING: Final = 1000
"""Maximum number of requests that wait for the disk. An ordinary disk stores as many changes in a few seconds."""
RETRY_MS: Final = 1000
"""Retry delay for a request that finds the queue full, in ms."""

type Write = Callable[[], object]
"""Function that blocks until data is on disk. It runs on another thread, so it must not touch the state of signaling."""
type Change[T] = Generator[Write, None, T]
"""Generator that checks a request, yields its writes, and applies it. A `yield` raises the exception of a failed write."""
type Deferred[T] = T | Coroutine[Any, Any, T]
"""Result, or a coroutine that returns the result after waiting for the disk."""


class ResultFuture(Protocol):
    def done(self) -> bool: ...
    def set_result(self, result: Any, /) -> object: ...
    def set_exception(self, error: BaseException, /) -> object: ...
    def __await__(self) -> Generator[Any, None, Any]: ...


class DiskWriter(Protocol):
    """Executor of writes outside of the event loop."""

    def start(self, write: Write, done: Callable[[BaseException | None], None]) -> None:
        """Begin a write, and later call `done` on the event loop with the write's exception or None."""

    def new_future(self) -> ResultFuture: ...


class WriteQueue:
    """Executor of changes, one at a time, so that no other local change comes between the checks of a change and its effect.

    A change that writes nothing never waits. A change that wants to write while the disk is busy is discarded, and starts again
    in its turn. So a change must alter nothing before its first `yield`. After a `yield`, rooms and participants may be gone.

    Without a `writer`, writes run at once, which suits a storage in memory.
    """

    def __init__(self, writer: DiskWriter | None = None, why_not_durable: str = "") -> None:
        self.writer = writer
        self.why_not_durable = why_not_durable
        """Reason for refusing local changes, if the storage would lose them at a restart."""
        self._waiting: deque[tuple[Callable[[], Change[Any]], ResultFuture | None]] = deque()
        self._is_busy = False
        self._writing: ResultFuture | None = None
        """Future of the request whose write has begun last."""

    def run[T](self, begin: Callable[[], Change[T]]) -> Deferred[T]:
        """Run the change that `begin` returns. Raise what the change raises, or ProtocolError unavailable if the queue is full.

        If the caller is cancelled, a change that has begun to write still takes effect, and a waiting change is dropped.
        """
        change, was_busy = begin(), self._is_busy
        self._is_busy = True
        try:
            write = next(change)
            while self.writer is None:
                write = _resume(change, _attempt(write))
        except StopIteration as end:
            self._release(was_busy)
            return cast("T", end.value)
        except BaseException:
            self._release(was_busy)
            raise
        if was_busy:
            change.close()
            if len(self._waiting) >= MAX_WAITING:
                raise ProtocolError("unavailable", "too many changes wait for the disk of this node", after_ms=RETRY_MS)
        future = self.writer.new_future()
        if was_busy:
            self._waiting.append((begin, future))
        else:
            self._writing = future
            self.writer.start(write, partial(self._on_written, change, future))
        return _result_of(future)

    def run_in_background(self, begin: Callable[[], Change[None]]) -> None:
        """Queue a change for which nobody waits. The caller must bound the number of such changes."""
        self._waiting.append((begin, None))
        self._release(self._is_busy)

    def run_next(self, begin: Callable[[], Change[None]]) -> None:
        """Queue a change ahead of the waiting ones. The caller must not have another such change in the queue."""
        self._waiting.appendleft((begin, None))
        self._release(self._is_busy)

    def refuse_requests(self, reason: str) -> None:
        """Answer all requests that wait for the disk with ProtocolError unavailable. Changes in the background stay queued."""
        if self._writing is not None and not self._writing.done():
            message = f"{reason}, and this change may still take effect"
            self._writing.set_exception(ProtocolError("unavailable", message, after_ms=RETRY_MS))
        for _ in range(len(self._waiting)):
            begin, future = self._waiting.popleft()
            if future is None or begin is _no_change:
                self._waiting.append((begin, future))
            elif not future.done():
                future.set_exception(ProtocolError("unavailable", reason, after_ms=RETRY_MS))

    async def flush(self) -> None:
        """Wait until no change is left."""
        while self._is_busy and self.writer is not None:
            future = self.writer.new_future()
            self._waiting.append((_no_change, future))
            await future

    def _release(self, stays_busy: bool) -> None:
        """Start the waiting changes until one of them writes, unless another change still has the turn."""
        if stays_busy:
            return
        self._is_busy = True
        while self._waiting:
            begin, future = self._waiting.popleft()
            if (future is None or not future.done()) and self._advance(begin(), future, None):
                return
        self._is_busy = False

    def _on_written(self, change: Change[Any], future: ResultFuture | None, error: BaseException | None) -> None:
        self._release(self._advance(change, future, error))

    def _advance(self, change: Change[Any], future: ResultFuture | None, error: BaseException | None) -> bool:
        """Continue a change, and return whether it waits for a write. Otherwise, pass its outcome to `future`."""
        try:
            write = _resume(change, error)
            while self.writer is None:
                write = _resume(change, _attempt(write))
        except StopIteration as end:
            if future is not None and not future.done():
                future.set_result(end.value)
        except Exception as failure:
            if future is not None and not future.done():
                future.set_exception(failure)
            elif not isinstance(failure, ProtocolError):
                log.exception("a change could not be stored")
        else:
            self._writing = future
            self.writer.start(write, partial(self._on_written, change, future))
            return True
        return False


def _resume(change: Change[Any], error: BaseException | None) -> Write:
    return next(change) if error is None else change.throw(error)


def _attempt(write: Write) -> Exception | None:
    try:
        write()
    except Exception as error:
        return error
    return None


def _no_change() -> Change[None]:
    yield from ()


async def _result_of(future: ResultFuture) -> Any:
    return await future


class HasWriteQueue(Protocol):
    @property
    def writes(self) -> WriteQueue: ...


def durable[S: HasWriteQueue, **P, T](
    method: Callable[Concatenate[S, P], Change[T]],
) -> Callable[Concatenate[S, P], Deferred[T]]:
    """Make each call of a method run its change in the queue `self.writes`."""

    @wraps(method)
    def run(self: S, /, *arguments: P.args, **keywords: P.kwargs) -> Deferred[T]:
        return self.writes.run(lambda: method(self, *arguments, **keywords))

    return run


async def completed[T](deferred: Deferred[T]) -> T:
    """Return a result that may have to wait for the disk."""
    return cast("T", await deferred if isinstance(deferred, Coroutine) else deferred)


def then[T, U](deferred: Deferred[T], convert: Callable[[T], U]) -> Deferred[U]:
    """Apply a function to a result that may have to wait for the disk."""

    async def convert_later() -> U:
        return convert(await completed(deferred))

    return convert_later() if isinstance(deferred, Coroutine) else convert(deferred)
