"""Cluster member for programs without asyncio: an `AsyncCluster` on a thread, which follows its process's forks and exit."""

import asyncio
import atexit
import inspect
import logging
import os
import selectors
import sys
import threading
from collections.abc import Callable, Coroutine, Iterable, Iterator, Mapping, Sequence
from concurrent.futures import Future
from contextlib import suppress
from functools import cache
from queue import SimpleQueue
from typing import Any, Final, Self, Unpack

from palaver.core._native import ClusterDriver, KeyManager
from palaver.core.async_cluster import AsyncCluster, ClusterOptions, Payload, run_call
from palaver.core.errors import ArgumentError, CapacityError, RequestError, StoppedError
from palaver.core.events import Event, Member, Stopped
from palaver.core.shards import BlockingShards, Shares
from palaver.core.shared_map import SharedMap
from palaver.core.subscription import Subscription

log = logging.getLogger(__name__)

EventCallback = Callable[[Event], object]
RequestCallback = Callable[[str, bytes], Payload]
"""Function that takes the id of the asking member and the payload of its request, and returns the reply."""

REQUEST_THREADS: Final = 8
"""Number of threads that call `on_request`. Further requests wait until their timeout."""
MAX_PENDING_EVENTS: Final = 64
"""Number of events that wait for the thread of `on_event`. All further ones stay unread, so that their senders slow down."""
EXIT_SECONDS: Final = 5.0
"""Time that a member has for leaving when its process exits."""


class BlockingCluster:
    """Member of a cluster with blocking methods and callbacks, which any thread may use.

    In each process, the first use of a method or property starts a member of its own, and waits for the join. The member leaves
    with `leave`, at the end of a `with` block, or when the process exits. No signal handler is installed.

    Methods behave as those of `AsyncCluster`. docs/core.md has the guarantees.
    """

    def __init__(
        self,
        bind: str | Sequence[str] = "127.0.0.1:0",
        *,
        seeds: Sequence[str | tuple[str, int]] = (),
        name: str = "",
        tags: Mapping[str, str] | None = None,
        on_event: EventCallback | None = None,
        on_request: RequestCallback | None = None,
        keys: KeyManager | None = None,
        secret: str | bytes | None = None,
        advertise: str | None = None,
        join_timeout: float | None = 5.0,
        **options: Unpack[ClusterOptions],
    ) -> None:
        """Create a member that has no thread or socket yet. Arguments and errors are those of `AsyncCluster`.

        One thread calls `on_event` with each event in order; without the callback, events are discarded. Several other threads
        call `on_request`. `blocked_after` and `leave_after` watch the callbacks. Raise TypeError if one is not a plain function.
        """
        for argument, callback in (("on_event", on_event), ("on_request", on_request)):
            is_async = any(map(inspect.iscoroutinefunction, (callback, type(callback).__call__)))
            if callback is not None and (is_async or not callable(callback)):
                raise TypeError(f"`{argument}` must be a plain function; coroutine functions need an AsyncCluster")
        if (on_event, on_request) == (None, None) and (options.get("blocked_after") or options.get("leave_after")):
            raise ArgumentError("`blocked_after` and `leave_after` watch callbacks: give `on_event` or `on_request`")
        self._on_event = on_event
        self._on_request = on_request
        self._cluster = AsyncCluster(
            bind,
            seeds=seeds,
            name=name,
            tags=tags,
            on_request=None if on_request is None else self._answer,
            keys=keys,
            secret=secret,
            advertise=advertise,
            join_timeout=join_timeout,
            **options,
        )
        self._thread: _MemberThread | None = None

    # --- life cycle ---

    def start(self) -> None:
        """Start the member of this process unless it runs, also after `leave`, and wait for the join.

        Raise what entering an `AsyncCluster` raises, and StoppedError if the member has stopped by itself.
        """
        thread = self._current_thread()
        if thread is not None and thread.departure is not None and not thread.is_calling_back():
            thread.join()
            with _process.lock:
                if self._thread is thread:
                    self._thread = None
        self._started_thread().check_running()

    def leave(self, timeout: float | None = 5.0) -> bool:
        """Leave as `AsyncCluster.leave` does, and let `on_event` finish within the same time. Never start a member.

        In a callback, only begin to leave and return False, because the departure waits for the callback.
        """
        with _process.lock:  # another thread may be starting the member
            thread = self._current_thread()
        return thread is None or thread.leave(timeout)

    def __enter__(self) -> Self:
        try:
            self.start()
        except BaseException:
            self.leave()  # an interrupted start would continue in the background
            raise
        return self

    def __exit__(self, *_: object) -> None:
        if not self.leave() and (thread := self._current_thread()):
            thread.cluster._log_incomplete_departure(log)

    def _current_thread(self) -> _MemberThread | None:
        """Return the thread of the latest start in this process, unless that start has failed."""
        thread = self._thread
        return thread if thread is not None and thread.process is _process and not thread.has_failed else None

    def _started_thread(self) -> _MemberThread:
        """Return the member's thread after the join. Start the member if this process has none."""
        if (thread := self._thread) is not None and thread.has_entered and thread.process is _process:
            return thread  # the lock of the future `entered` costs more than most calls
        if (thread := self._current_thread()) is None:
            with _process.lock:
                if (thread := self._current_thread()) is None:
                    _process.prepare_start()
                    thread = self._thread = _MemberThread(self._cluster, self._on_event, self._on_request is not None)
                    thread.start()
        thread.entered.result()
        return thread

    async def _answer(self, origin: str, payload: bytes) -> Payload:
        assert self._thread is not None and self._on_request is not None
        return await asyncio.wrap_future(await self._thread.request_threads.submit(self._on_request, origin, payload))

    # --- members ---

    def _started_cluster(self) -> AsyncCluster:
        """Return the started member, for those of its methods that only call the thread-safe driver."""
        return self._started_thread().cluster

    @property
    def driver(self) -> ClusterDriver:
        """Driver of the member, for everything that this class lacks. Only this class may drain the driver."""
        return self._started_cluster().driver

    @property
    def node_id(self) -> str:
        return self._started_cluster().node_id

    @property
    def address(self) -> str:
        """`IP:PORT` that other members can use as a seed."""
        return self._started_cluster().address

    @property
    def has_joined(self) -> bool:
        """Whether the member has joined, or is among its seeds and has founded the cluster with no seed out of its reach."""
        return self._started_cluster().has_joined

    def members(self) -> list[Member]:
        """Return all known members with any status, including this one, sorted by id."""
        return self._started_cluster().members()

    def peers(self, *, tags: Mapping[str, str] | None = None) -> list[Member]:
        """Return the other members that are alive and have all of `tags`, sorted by id."""
        return self._started_thread().cluster._driver._peers(tags)

    def set_tags(self, tags: Mapping[str, str]) -> None:
        """Replace the tags of this member. Raise ArgumentError if they exceed 16 KiB."""
        self._started_cluster().set_tags(tags)

    def shards[Key: str | bytes](
        self, keys: Iterable[Key], *, tags: Mapping[str, str] | None = None
    ) -> Iterator[tuple[frozenset[Key], frozenset[Key]]]:
        """Iterate over the keys that this member gains and loses, as with `AsyncCluster.shards`. This is no lock."""
        shares, started = Shares(keys), cache(self._started_thread)  # the first wait chooses the start of the member

        def wait() -> None:
            started().call(self._cluster._wait_for_shares(shares, tags))

        def check_left() -> None:
            if started().departure is None:
                self._cluster._check_running()

        return BlockingShards(shares, wait, check_left)

    def shared_map(self, timeout: float | None = 10.0, *, accept_partial: bool = False) -> SharedMap:
        """Return the cluster's map. The first call of each start waits for a copy, and can raise TimeoutError."""
        thread = self._started_thread()
        thread.check_running()
        if thread.shared_map is None:
            thread.shared_map = thread.call(thread.cluster.shared_map(timeout, accept_partial=accept_partial))
        return thread.shared_map

    def subscribe(self, topic: str) -> Subscription:
        """Return an iterator over the broadcasts with this topic that arrive from now on. Each subscription gets all of them."""
        return self._started_cluster().subscribe(topic)

    # --- sending ---

    def broadcast(self, payload: Payload, *, urgent: bool = False, topic: str | None = None) -> None:
        """Send up to 64 KiB to all other members, or to their subscribers of `topic`, and wait for room first if necessary."""
        thread = self._started_thread()
        if isinstance(payload, bytes):
            try:  # a change of threads costs far more than a small broadcast, and so does `suppress`
                return thread.cluster._driver.broadcast(payload, urgent=urgent, topic=topic)
            except CapacityError, StoppedError:
                pass
        return thread.call(thread.cluster.broadcast(payload, urgent=urgent, topic=topic))

    def send(self, node_id: str, payload: Payload) -> None:
        """Send up to 64 KiB to one member, which may be this one, and wait for room first if necessary."""
        thread = self._started_thread()
        if isinstance(payload, bytes) and node_id != thread.cluster._node_id:
            with suppress(CapacityError, StoppedError):  # the detour through the event loop would triple the time
                return thread.cluster._driver.send(node_id, payload)
        return thread.call(thread.cluster.send(node_id, payload))

    def request(self, node_id: str, payload: Payload, *, timeout: float | None = 5.0) -> bytes:
        """Return the reply of a member's `on_request` to up to 64 KiB. Raise TimeoutError or RequestError."""
        return self._started_thread().call(self._cluster.request(node_id, payload, timeout=timeout))

    def request_all(
        self, payload: Payload, *, tags: Mapping[str, str] | None = None, timeout: float | None = 5.0
    ) -> dict[str, bytes | RequestError | TimeoutError]:
        """Send a request to all members that have all of `tags`, including this one. Return replies and errors by member id."""
        return self._started_thread().call(self._cluster.request_all(payload, tags=tags, timeout=timeout))

    def flush(self, timeout: float | None = 5.0) -> list[str]:
        """Wait until all messages and map writes so far are acknowledged. Return the ids of the members that are late."""
        return self._started_thread().call(self._cluster.flush(timeout))


class _MemberThread(threading.Thread):
    """Thread whose event loop runs one start of an `AsyncCluster`. The loop runs no callback, so callbacks may block on it."""

    def __init__(self, cluster: AsyncCluster, on_event: EventCallback | None, has_on_request: bool) -> None:
        super().__init__(name="palaver-member", daemon=True)  # Python joins other threads before it runs `atexit`
        self.cluster = cluster
        self.process = _process
        self.entered: Future[None] = Future()
        """Outcome of entering the cluster."""
        self.has_entered = False
        self.has_failed = False
        self.shared_map: SharedMap | None = None
        self.departure: Future[bool] | None = None
        """Outcome of the first call of `leave`."""
        self._on_event = on_event
        self._event_threads = _CallbackThreads("palaver-events", 0 if on_event is None else 1, MAX_PENDING_EVENTS)
        self.request_threads = _CallbackThreads("palaver-requests", REQUEST_THREADS * has_on_request, REQUEST_THREADS)
        cluster._is_hung = lambda: self._event_threads.is_stalled() or self.request_threads.is_stalled()
        # A forked child shares an epoll instance with its parent, and would unregister the parent's descriptors.
        self._loop = asyncio.SelectorEventLoop(selectors.PollSelector())
        self._lock = threading.RLock()  # reentrant for a signal handler that calls `leave`
        self._stop_reason: str | None = None

    # --- in the program's threads ---

    def start(self) -> None:
        self.process.threads.add(self)
        try:
            super().start()
        except RuntimeError as error:  # the system has no more threads, or the interpreter is shutting down
            self._fail(error)
            raise

    def _fail(self, error: Exception) -> None:
        self.has_failed = True
        self.process.threads.discard(self)
        self.entered.set_exception(error)

    def is_calling_back(self) -> bool:
        """Return whether the calling thread runs a callback of this member."""
        return threading.current_thread() in (*self._event_threads.threads, *self.request_threads.threads)

    def check_running(self) -> None:
        if self._stop_reason is not None:
            raise StoppedError(f"this member has stopped: {self._stop_reason}")

    def call[T](self, coroutine: Coroutine[Any, Any, T]) -> T:
        """Run a coroutine in the loop and return its result. Cancel the coroutine if a signal handler raises an exception."""
        result = None
        try:
            result = self._submit(coroutine)
            return result.result()
        except BaseException:
            if result is not None:
                result.cancel()
            else:  # the signal may have come after the coroutine was scheduled
                with suppress(RuntimeError):  # the loop is closed
                    self._loop.call_soon_threadsafe(_cancel_task_of, coroutine)
            raise

    def _submit[T](self, coroutine: Coroutine[Any, Any, T]) -> Future[T]:
        with self._lock:
            if self._stop_reason is not None:
                coroutine.close()
            self.check_running()
            return asyncio.run_coroutine_threadsafe(coroutine, self._loop)

    def leave(self, timeout: float | None) -> bool:
        if timeout is not None and not timeout >= 0:
            raise ArgumentError(f"a timeout is at least 0 seconds, not {timeout}")
        with self._lock:
            if self.departure is None:
                try:
                    self.departure, timeout = self._submit(self._leave(timeout)), None  # `_leave` keeps the timeout
                except StoppedError:
                    self.departure = Future()
                    self.departure.set_result(False)
        if self.is_calling_back():
            return False
        self.join(timeout)
        return not self.is_alive() and self.departure.result()

    # --- in this thread ---

    def run(self) -> None:
        if asyncio._get_running_loop() is not None:  # gevent runs all threads in one, which has room for one loop
            self._fail(StoppedError("a BlockingCluster needs a thread of the system: use a ClusterDriver with gevent"))
            self._loop.close()
            return
        self._serving = self._loop.create_task(self._serve())
        try:
            self._loop.run_until_complete(self._run())
        finally:
            self._loop.close()
            self.process.threads.discard(self)

    async def _run(self) -> None:
        await asyncio.wait([self._serving])
        self._refuse_calls("its start has failed" if self.has_failed else "it has left")
        await asyncio.sleep(0)  # calls that were submitted before become tasks
        while calls := asyncio.all_tasks() - {asyncio.current_task()}:
            await asyncio.wait(calls)
        self._event_threads.stop()
        self.request_threads.stop()

    def _refuse_calls(self, reason: str) -> None:
        with self._lock:
            self._stop_reason = self._stop_reason or reason

    async def _serve(self) -> None:
        """Enter the cluster, and pass its events to `on_event` until the member has stopped."""
        try:
            self._event_threads.start()
            self.request_threads.start()
            await self.cluster.__aenter__()
        except asyncio.CancelledError:
            self.entered.set_exception(StoppedError("this member has left before it had started"))
            raise
        except Exception as error:
            self._fail(error)
            return
        self.has_entered = True
        self.entered.set_result(None)
        try:
            async for event in self.cluster:
                if isinstance(event, Stopped):
                    self._refuse_calls(event.why)
                if self._on_event is not None:
                    await self._event_threads.submit(_call_on_event, self._on_event, event)
            await self._event_threads.wait_until_idle()
        finally:
            if self.departure is None:
                await self.cluster.leave(0)  # releases a member that has stopped by itself

    async def _leave(self, seconds: float | None) -> bool:
        began = self._loop.time()
        try:
            is_complete = await self.cluster.leave(seconds)
            await asyncio.wait([self._serving], timeout=seconds and max(began + seconds - self._loop.time(), 0))
        except StoppedError:  # the start still resolves a host name, so no other member knows this one
            return True
        finally:
            is_serving = self._serving.cancel()
        if is_serving and self._on_event is not None:
            log.warning("a cluster member has left before `on_event` had handled all events")
            is_complete = self.cluster._has_lost_only_map = False
        return is_complete


def _cancel_task_of(coroutine: Coroutine[Any, Any, Any]) -> None:
    for task in asyncio.all_tasks():
        if task.get_coro() is coroutine:
            task.cancel()


def _call_on_event(on_event: EventCallback, event: Event) -> None:
    try:
        on_event(event)
    except BaseException:
        log.exception("on_event has failed")


class _CallbackThreads:
    """Daemon threads that call functions for an event loop, with a limit on the unfinished calls.

    A `ThreadPoolExecutor` would refuse calls as soon as the main thread has ended, and a stalled call would prevent the exit.
    """

    def __init__(self, name: str, count: int, max_calls: int) -> None:
        self.threads = [threading.Thread(target=self._work, name=name, daemon=True) for _ in range(count)]
        self._max_calls = max_calls
        self._room = asyncio.Semaphore(max_calls)
        self._calls: SimpleQueue[tuple[Future[Any], Callable[..., Any], tuple[Any, ...]] | None] = SimpleQueue()
        self._running: set[Future[Any]] = set()
        self._last_checked: set[Future[Any]] = set()

    def is_stalled(self) -> bool:
        """Return whether all threads are still in the calls that they were in at the previous check."""
        previous, self._last_checked = self._last_checked, self._running.copy()
        return previous == self._last_checked and len(previous) == len(self.threads) > 0

    def start(self) -> None:
        self._loop = asyncio.get_running_loop()
        for thread in self.threads:
            thread.start()

    def stop(self) -> None:
        """Let the threads end after the calls that they have got."""
        for _ in self.threads:
            self._calls.put(None)

    async def submit[T](self, function: Callable[..., T], *arguments: Any) -> Future[T]:
        """Wait for room, and queue a call."""
        await self._room.acquire()
        result: Future[T] = Future()
        self._calls.put((result, function, arguments))
        return result

    async def wait_until_idle(self) -> None:
        """Wait for all calls, and leave no room for further ones."""
        for _ in range(self._max_calls):
            await self._room.acquire()

    def _work(self) -> None:
        for result, function, arguments in iter(self._calls.get, None):
            self._running.add(result)
            run_call(result, function, arguments)
            self._running.remove(result)
            with suppress(RuntimeError):  # the loop has closed
                self._loop.call_soon_threadsafe(self._room.release)


class _HostProcess:
    """Registry of the members that one process has started, which leave when the process exits."""

    def __init__(self, parent: _HostProcess | None = None) -> None:
        self.lock = threading.RLock()
        """Lock for starting a member."""
        self.threads: set[_MemberThread] = set()
        self._parent = parent  # collecting the parent's tasks would run their `finally` blocks in this process
        self._has_exit_hooks = False
        self.is_exiting = False

    def prepare_start(self) -> None:
        """Make sure that a member which starts now will leave. Raise StoppedError if the members have already left."""
        if self.is_exiting:
            raise StoppedError("no member can start, because the process is exiting")
        if not self._has_exit_hooks:
            self._has_exit_hooks = True
            _add_worker_exit_hooks()


def _add_worker_exit_hooks() -> None:
    """Arrange to leave in the children of multiprocessing and Celery, which end with `os._exit` and skip `atexit`."""
    if (util := sys.modules.get("multiprocessing.util")) and sys.modules["multiprocessing"].parent_process():
        util.Finalize(None, _leave_at_exit, exitpriority=0)
    if signals := sys.modules.get("celery.signals"):
        signals.worker_process_shutdown.connect(_leave_at_exit)


def _leave_at_exit(**_: object) -> None:
    with _process.lock:
        _process.is_exiting = True
    for thread in list(_process.threads):
        if not thread.leave(EXIT_SECONDS):
            thread.cluster._log_incomplete_departure(log)


def _forget_parent() -> None:
    global _process
    _process = _HostProcess(_process)


_process = _HostProcess()
os.register_at_fork(after_in_child=_forget_parent)
atexit.register(_leave_at_exit)  # at the import, so that the program's own exit handlers run earlier and can still send
