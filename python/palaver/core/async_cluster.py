"""Cluster member for programs on asyncio. Needs only the standard library and the native core."""

from __future__ import annotations

import asyncio
import logging
from collections import deque
from collections.abc import Awaitable, Callable, Mapping, Sequence
from contextlib import suppress
from functools import partial
from typing import Any, Final, Self, TypeVar

from palaver.core._native import ClusterDriver, KeyManager
from palaver.core.errors import ArgumentError, CapacityError, RequestError, StoppedError
from palaver.core.events import (
    BroadcastReceived,
    BroadcastsLost,
    Event,
    Joined,
    Member,
    MessageReceived,
    ReplyReceived,
    RequestFailed,
    RequestReceived,
    Stopped,
    Writable,
)

log = logging.getLogger(__name__)
T = TypeVar("T")

RequestHandler = Callable[[str, bytes], Awaitable[bytes]]
"""Coroutine function that takes the id of the asking member and the payload of its request, and returns the reply."""

MAX_HANDLERS: Final = 1024
"""Maximum number of requests that are being answered at once. Further ones are refused."""
MAX_OTHER_EVENTS: Final = 4096
"""Maximum number of unread events other than messages. The oldest are dropped first."""
SENDS_PER_TURN: Final = 256
"""Number of messages after which a task that sends without a pause lets other tasks run."""
_MESSAGES: Final = (BroadcastReceived, BroadcastsLost, MessageReceived)
"""Events that keep their room in the driver's queue until the program has read them."""


class AsyncCluster:
    """Member of a cluster, as an asynchronous context manager and an iterator over its events.

    Entering starts the member and joins the cluster. The end of the block flushes and leaves. A program that receives messages
    must iterate: senders slow down to the speed at which it reads, and give up on it after five seconds without progress.

    Use an instance in one event loop only. docs/core.md has the guarantees.
    """

    def __init__(
        self,
        bind: str = "127.0.0.1:0",
        *,
        seeds: Sequence[str] = (),
        name: str = "",
        tags: Mapping[str, str] | None = None,
        on_request: RequestHandler | None = None,
        keys: KeyManager | None = None,
        advertise: str | None = None,
        join_timeout: float = 5.0,
        **options: Any,
    ) -> None:
        """Create a member that has not started. Raise ArgumentError.

        `bind`, `advertise` and `seeds` are those of `ClusterDriver.start`, and `options` those of `ClusterDriver`. Without
        `keys`, the member gets a new identity. Entering waits at most `join_timeout` seconds for a seed, and the member then
        continues to try in the background.
        """
        options.setdefault("takes_links", False)
        self.driver = ClusterDriver(keys or KeyManager(), name=name, tags=dict(tags or {}), **options)
        """Driver of the member, for everything that this class lacks. Only this class may drain the driver."""
        self.has_joined = False
        """Whether a seed has answered."""
        self._start = partial(self.driver.start, bind, advertise=advertise, seeds=seeds)
        self._join_timeout = join_timeout if seeds else 0.0
        self._on_request = on_request
        self._events: deque[Event] = deque()
        self._other_events = 0
        self._has_news = asyncio.Event()
        self._is_writable = asyncio.Event()
        self._has_started = False
        self._has_stopped = False
        self._sends = 0
        self._replies: dict[int, asyncio.Future[bytes]] = {}
        self._handlers: set[asyncio.Task[None]] = set()

    async def __aenter__(self) -> Self:
        """Start the member, and wait for the join. Raise what `ClusterDriver.start` raises."""
        self._start()
        self._has_started = True
        asyncio.get_running_loop().add_reader(self.driver.fd, self._drain)
        try:
            with suppress(TimeoutError):
                async with asyncio.timeout(self._join_timeout):
                    while not (self.has_joined or self._has_stopped):
                        await self._wait_for_news()
        except BaseException:
            self._close()
            raise
        return self

    async def __aexit__(self, *_: object) -> None:
        if not await self.leave():
            log.warning("a cluster member has left before all of its messages were acknowledged")

    async def leave(self, timeout: float = 5.0) -> bool:  # noqa: ASYNC109 - a timeout is no error here
        """Flush, leave the cluster and stop. Return False if a member has not acknowledged a message in time."""
        self._check_started()
        try:
            return await asyncio.to_thread(self.driver.leave, timeout)
        finally:
            self._close()
            if cancelled := self._handlers - {asyncio.current_task()}:
                await asyncio.wait(cancelled, timeout=timeout)

    def _check_started(self) -> None:
        if not self._has_started:
            raise StoppedError("the member has not been started: enter it with `async with`")

    def _close(self) -> None:
        asyncio.get_running_loop().remove_reader(self.driver.fd)
        self.driver.close()
        self._drain()

    # --- members ---

    @property
    def node_id(self) -> str:
        return self.driver.node_id

    @property
    def address(self) -> str:
        """`IP:PORT` that other members can use as a seed."""
        return self.driver.advertised

    def members(self) -> list[Member]:
        """Return all known members with any status, including this one, sorted by id."""
        return self.driver.members()

    def peers(self, *, tags: Mapping[str, str] | None = None) -> list[Member]:
        """Return the other members that are alive and have all of `tags`, sorted by id."""
        others = (member for member in self.members() if member.node_id != self.node_id and member.status == "alive")
        return [member for member in others if (tags or {}).items() <= member.tags.items()]

    def set_tags(self, tags: Mapping[str, str]) -> None:
        """Replace the tags of this member. Raise ArgumentError if they exceed 16 KiB."""
        self.driver.set_tags(dict(tags))

    # --- sending ---

    async def broadcast(self, payload: bytes, *, urgent: bool = False) -> None:
        """Send up to 64 KiB to all members, and wait for room first if necessary. A cancelled call has sent nothing."""
        await self._with_room(self.driver.broadcast, payload, urgent=urgent)

    async def send(self, node_id: str, payload: bytes) -> None:
        """Send up to 64 KiB to one member, and wait for room first if necessary. Raise ArgumentError for an unknown member."""
        await self._with_room(self.driver.send, node_id, payload)

    async def request(self, node_id: str, payload: bytes, *, timeout: float = 5.0) -> bytes:  # noqa: ASYNC109
        """Return the reply of a member's `on_request` to up to 64 KiB.

        Raise TimeoutError, or RequestError if the member is lost, restarts, or refuses the request. The member may then have
        received the request, but never gets it twice.
        """
        async with asyncio.timeout(timeout):
            id = await self._with_room(self.driver.request, node_id, payload, timeout=timeout)
            reply: asyncio.Future[bytes] = asyncio.get_running_loop().create_future()
            self._replies[id] = reply
            try:
                return await reply
            finally:
                del self._replies[id]

    async def flush(self, timeout: float = 5.0) -> list[str]:  # noqa: ASYNC109 - a timeout is no error here
        """Wait until all messages so far are acknowledged. Return the ids of the members that have not done so in time."""
        return await asyncio.to_thread(self.driver.flush, timeout)

    async def _with_room(self, send: Callable[..., T], *arguments: Any, **options: Any) -> T:
        self._sends += 1
        if self._sends % SENDS_PER_TURN == 0:
            await asyncio.sleep(0)
        while True:
            try:
                return send(*arguments, **options)
            except CapacityError:
                self._is_writable.clear()
            await self._is_writable.wait()

    # --- receiving ---

    def __aiter__(self) -> Self:
        return self

    async def __anext__(self) -> Event:
        """Return the next event. The last one is `Stopped`. Requests, replies and `Writable` are handled by this class."""
        while not self._events:
            if self._has_stopped:
                raise StopAsyncIteration
            self._check_started()
            await self._wait_for_news()
        event = self._events.popleft()
        if isinstance(event, _MESSAGES):
            self.driver.release()
        else:
            self._other_events -= 1
        return event

    async def _wait_for_news(self) -> None:
        self._has_news.clear()
        await self._has_news.wait()

    def _drain(self) -> None:
        for event in self.driver.drain(hold=True):
            if isinstance(event, _MESSAGES):
                self._events.append(event)
            else:
                self._handle(event)
        self._has_news.set()

    def _handle(self, event: Event) -> None:
        match event:
            case Writable():
                self._is_writable.set()
                return
            case RequestReceived():
                self._answer(event)
                return
            case ReplyReceived() | RequestFailed():
                self._resolve(event)
                return
            case Joined():
                self.has_joined = True
            case Stopped():
                self._stop(event)
        if self._other_events < MAX_OTHER_EVENTS:
            self._other_events += 1
        else:
            del self._events[next(at for at, queued in enumerate(self._events) if not isinstance(queued, _MESSAGES))]
        self._events.append(event)

    def _stop(self, event: Stopped) -> None:
        self._has_stopped = True
        self._is_writable.set()
        for task in self._handlers:
            task.cancel()
        for reply in self._replies.values():
            if not reply.done():
                reply.set_exception(StoppedError(f"this member has stopped: {event.why}"))

    def _resolve(self, event: ReplyReceived | RequestFailed) -> None:
        reply = self._replies.get(event.request_id)
        if reply is None or reply.done():
            return
        if isinstance(event, ReplyReceived):
            reply.set_result(event.payload)
        elif event.why == "timeout":
            reply.set_exception(TimeoutError(f"member {event.node_id} has not replied in time"))
        else:
            reply.set_exception(RequestError(event.why, event.text))

    def _answer(self, request: RequestReceived) -> None:
        if self._on_request is not None and len(self._handlers) < MAX_HANDLERS:
            task = asyncio.create_task(self._run_handler(self._on_request, request), name="request of a cluster member")
            self._handlers.add(task)
            task.add_done_callback(self._handlers.discard)
            return
        reason = "the member has no on_request" if self._on_request is None else "the member has too many requests"
        with suppress(ArgumentError, CapacityError, StoppedError):  # the request then ends at its timeout
            self.driver.refuse(request.origin, request.request_id, reason)

    async def _run_handler(self, handler: RequestHandler, request: RequestReceived) -> None:
        origin, id = request.origin, request.request_id
        reply = None
        try:
            reply = await handler(origin, request.payload)
            await self._with_room(self.driver.reply, origin, id, reply)
        except Exception as error:
            is_handler_fault = reply is None
            # Both errors mean that this member or the one that has asked is gone.
            with suppress(ArgumentError, StoppedError):
                text = f"{type(error).__name__}: {error}"[:1000].encode(errors="replace").decode()
                await self._with_room(self.driver.refuse, origin, id, text)
                is_handler_fault = True  # the refusal was accepted, so the reply itself was invalid
            if is_handler_fault:
                log.exception("on_request has failed")
