"""Cluster member for programs on asyncio. Needs only the standard library and the native core."""

import asyncio
import errno
import itertools
import logging
import os
import socket
import threading
from collections.abc import AsyncIterator, Awaitable, Callable, Iterable, Mapping, Sequence
from concurrent.futures import Future
from contextlib import suppress
from functools import partial
from pathlib import Path
from time import monotonic
from typing import Any, Final, Self, TypedDict, Unpack

from palaver.base.net.host_and_port import split_address
from palaver.base.storage.private_file import lock_directory
from palaver.base.tasks import TaskSet
from palaver.base.time_slice import TimeSlice
from palaver.core._native import (
    BroadcastRun,
    ClusterDriver,
    KeyManager,
    MapReplica,
    NodeMetadata,
    TopicReader,
    sign_ticket,
)
from palaver.core.credentials import IDENTITY_FILE, NO_EXPIRY, derive_authority, load_or_create_keys
from palaver.core.errors import ArgumentError, CapacityError, RequestError, StoppedError
from palaver.core.event_log import MESSAGES, EventLog, EventReader
from palaver.core.events import (
    DeliveryStalled,
    Event,
    Flushed,
    IdentityConflict,
    Member,
    ReplyReceived,
    RequestFailed,
    RequestReceived,
    Stopped,
    Subscribed,
    Writable,
)
from palaver.core.followers import MAP, Followers
from palaver.core.join_status import JoinStatus, is_ip_address, restate_for_secret
from palaver.core.program import identify_program
from palaver.core.shards import AsyncShards, Shares
from palaver.core.shared_map import SharedMap
from palaver.core.subscription import Subscription
from palaver.core.types import EngineSetting
from palaver.errors import SettingsError

log = logging.getLogger(__name__)

Payload = bytes | bytearray | memoryview
RequestHandler = Callable[[str, bytes], Awaitable[Payload]]
"""Coroutine function that takes the id of the asking member and the payload of its request, and returns the reply."""

DEFAULT_CLUSTER: Final = "palaver"
"""Name of the cluster if the program gives none, as in `ClusterDriver`."""
MAX_SEEDS: Final = 64
"""Number of seeds that the driver contacts."""
MAX_PAYLOAD_BYTES: Final = 64 << 10
"""Maximum size of a payload. The driver checks it for messages to other members."""
NO_TIMEOUT: Final = 365 * 86_400.0
"""Seconds that the driver, which takes only finite times, gets for a timeout of None."""
DEPARTURE_SECONDS: Final = 1.0
"""Time that `leave` has for the departure if request handlers have used up its timeout."""
HIDDEN_OWNERS_SECONDS: Final = 0.5
"""Interval at which `shards` looks for owners while none is alive. An unreachable member becomes hidden without an event."""
LEAVING: Final = "the member is leaving"
"""Text of a refusal that the asking member reports as `unreachable`, because another member should get the request."""
INCOMPLETE_DEPARTURE: Final = (
    "a cluster member has left before all of its messages were acknowledged and its requests answered"
)
"""Warning for a departure whose result no caller sees."""
STALLED_DELIVERY: Final = (
    "messages %s the living member %s do not arrive: open both members' ports for UDP and TCP, and check the MTU"
)
SECOND_READER: Final = (
    "`anext(cluster)` would miss events beside another reader: keep `events = aiter(cluster)`, and call `anext(events)`"
)
MAX_HANDLERS: Final = 1024
"""Maximum number of requests that are being answered at once. Further ones are refused."""
_ADMISSION_OPTIONS: Final = ("authorities", "allowed_keys", "administrators", "ticket")
_UNAVAILABLE: Final = (errno.EADDRINUSE, errno.EADDRNOTAVAIL)
"""Errors for an address that another process has, or that belongs to another machine."""


class ClusterOptions(TypedDict, total=False):
    """Options that `AsyncCluster` and `BlockingCluster` pass to `ClusterDriver`."""

    cluster: str
    metadata: NodeMetadata | None
    state_dir: str | os.PathLike[str] | None
    authorities: Sequence[bytes] | None
    allowed_keys: Sequence[bytes] | None
    administrators: Sequence[bytes] | None
    ticket: bytes | None
    settings: dict[EngineSetting, float] | None
    queue: int
    blocked_after: float
    leave_after: float | None
    takes_links: bool
    wait_for_readers: bool
    program: str | None


class AsyncCluster:
    """Member of a cluster, as an asynchronous context manager and an iterator over its events.

    Entering starts the member and joins the cluster. The end of the block flushes and leaves. A program that receives messages
    must iterate: senders slow down to the speed at which it reads, and give up on it after five seconds without progress.

    Each start belongs to one event loop. An instance can be entered again after its block, and in a forked child.
    docs/core.md has the guarantees.
    """

    def __init__(
        self,
        bind: str | Sequence[str] = "127.0.0.1:0",
        *,
        seeds: Sequence[str | tuple[str, int]] = (),
        name: str = "",
        tags: Mapping[str, str] | None = None,
        on_request: RequestHandler | None = None,
        keys: KeyManager | None = None,
        secret: str | bytes | None = None,
        advertise: str | None = None,
        join_timeout: float | None = 5.0,
        **options: Unpack[ClusterOptions],
    ) -> None:
        """Create a member that has not started. Raise ArgumentError, or OSError if the key in `state_dir` cannot be used.

        `bind`, `advertise` and `seeds` are those of `ClusterDriver.start`, and may have host names. Of several addresses to
        bind, the member takes the first that is free on this machine. `options` are those of `ClusterDriver`, but the
        event loop is watched only with `blocked_after` or `leave_after`, and the default of `leave_after` is None.

        Without `keys`, the member has the key in its `state_dir`, or else a new one at each start. `secret` admits exactly the
        members that have the same one. Entering waits at most `join_timeout` seconds for a seed, and the member then continues
        to try in the background.
        """
        self._binds = [bind] if isinstance(bind, str) else list(bind)
        if not self._binds or (len(self._binds) > 1 and advertise is not None):
            raise ArgumentError("`bind` needs at least one address, and exactly one if there is `advertise`")
        if join_timeout is not None and not join_timeout >= 0:
            raise ArgumentError(f"`join_timeout` is at least 0 seconds, not {join_timeout}")
        if on_request is not None and not callable(on_request):
            raise TypeError(f"`on_request` must be a coroutine function, not {type(on_request).__name__}")
        self._keys = keys or _stored_keys(options.get("state_dir"))
        if secret is not None and (given := [name for name in _ADMISSION_OPTIONS if options.get(name) is not None]):
            raise ArgumentError(f"`secret` decides who may join, and cannot be combined with `{given[0]}`")
        self._authority = None if secret is None else derive_authority(secret)
        self._options: dict[str, Any] = {"takes_links": False, "leave_after": None, **options}
        self._options |= {"name": name, "tags": dict(tags or {})}
        self._stall_limits = [limit for limit in (options.get("blocked_after"), options.get("leave_after")) if limit]
        self._is_hung: Callable[[], bool] = lambda: False  # a BlockingCluster also watches its callbacks
        self._advertise = advertise
        self._seeds = seeds
        self._admits_any_program = secret is None and all(
            options.get(option) is None for option in ("cluster", "authorities", "allowed_keys", "program")
        )
        if self._admits_any_program:
            self._options["program"] = identify_program()  # a later start may have another caller
        self._join_timeout = join_timeout
        self._on_request = on_request
        self._prepare_start()

    def _prepare_start(self) -> None:
        """Create the driver and all other state of the next start in this process."""
        keys, options = self._keys or KeyManager(), self._options
        if self._authority is not None:
            ticket = sign_ticket(self._authority, options.get("cluster", DEFAULT_CLUSTER), keys.public_key, NO_EXPIRY)
            options = options | {"authorities": [self._authority.public_key], "ticket": ticket}
        self._driver = ClusterDriver(keys, subscribe=True, **options)
        self._node_id = self._driver.node_id
        self._pid = os.getpid()
        self.has_joined = False
        """Whether the member has joined, or is among its seeds and has founded the cluster with no seed out of its reach."""
        self._join = JoinStatus(self._seeds)
        self._view_changed = asyncio.Event()
        self._is_writable = asyncio.Event()
        self._events = EventLog(self._driver, self._is_writable.set)
        self._is_subscribed = False
        self._has_conflict = False
        self._is_leaving = False
        self._has_ended = False
        self._stop_reason: str | None = None
        self._slice = TimeSlice()
        self._own_request_ids = itertools.count(-1, -1)  # the driver's ids are not negative
        self._replies: dict[int, asyncio.Future[bytes]] = {}
        self._flushes: dict[int, asyncio.Future[Flushed]] = {}
        self._handlers = TaskSet()
        self._map: SharedMap | None = None
        self._has_lost_only_map = False

    async def __aenter__(self) -> Self:
        """Start the member, and wait until it has joined and all members send to it. Raise what `ClusterDriver.start` raises."""
        if self._has_ended or self._pid != os.getpid():
            self._prepare_start()
        await self._start()
        self._followers = Followers()
        self._events.has_started = True
        self._loop = asyncio.get_running_loop()
        self._loop.add_reader(self._driver.fd, self._drain)
        if self._stall_limits:
            self._send_heartbeats(self._driver, min(3.0, *self._stall_limits) / 10)
        try:
            with suppress(TimeoutError):
                async with asyncio.timeout(self._join_timeout):
                    while not (self._is_subscribed or self._stop_reason):
                        await self._events.wait_for_news()
        except BaseException:
            self._close()
            self._has_ended = True
            raise
        return self

    def _send_heartbeats(self, driver: ClusterDriver, interval: float) -> None:
        if driver is self._driver and not self._stop_reason:
            if not self._is_hung():
                driver.beat()
            self._loop.call_later(interval, self._send_heartbeats, driver, interval)

    async def _start(self) -> None:
        """Start the driver at the first address that is free on this machine."""
        advertise = self._advertise and await _resolve_address(self._advertise)
        for bind in self._binds:
            try:
                self._driver.start(await _resolve_address(bind), advertise=advertise, seeds=self._seeds)
            except OSError as error:
                is_unavailable = isinstance(error, socket.gaierror) or error.errno in _UNAVAILABLE
                if len(self._binds) == 1 or not is_unavailable:
                    raise
                continue
            if len(self._seeds) > MAX_SEEDS:
                log.warning("a cluster member contacts only the first %d of its %d seeds", MAX_SEEDS, len(self._seeds))
            if self._admits_any_program and not bind.endswith(":0"):
                log.warning(
                    "the cluster member at %s has neither `cluster` nor `secret`: any program that names this port as a seed "
                    "joins its cluster",
                    self.address,
                )
            return
        raise OSError(errno.EADDRINUSE, f"none of these addresses is free on this machine: {', '.join(self._binds)}")

    async def __aexit__(self, *_: object) -> None:
        if not await self.leave():
            self._log_incomplete_departure(log)

    def _log_incomplete_departure(self, logger: logging.Logger) -> None:
        if self._has_lost_only_map:  # every shutdown of a whole cluster ends in this way
            logger.info("the last holder of the shared map has left, so the map's entries are lost")
        else:
            logger.warning(INCOMPLETE_DEPARTURE + ("" if self._map is None else ", or its shared map was handed over"))

    async def leave(self, timeout: float | None = 5.0) -> bool:  # noqa: ASYNC109 - a timeout is no error here
        """Refuse new requests, finish the open ones, flush, leave the cluster and stop.

        Return False if a request handler had to be cancelled, or a member has not acknowledged a message in time. A holder of a
        shared map with entries also returns False unless another holder has the whole map, or none was ever known.
        """
        self._events.check_started()
        self._is_leaving = True
        self._view_changed.set()
        loop, timeout = asyncio.get_running_loop(), _finite(timeout)
        deadline = loop.time() + timeout
        try:
            has_answered = await self._wait_for_handlers(timeout)
            remaining = max(deadline - loop.time(), min(timeout, DEPARTURE_SECONDS))
            has_delivered = await _call_in_thread(self._driver.leave, remaining)
            self._has_lost_only_map = has_answered and self._map is not None and self._map._replica.was_last_copy
            return has_answered and has_delivered and not self._has_conflict
        finally:
            self._close()
            self._has_ended = True
            await self._wait_for_handlers(timeout)

    async def _wait_for_handlers(self, seconds: float) -> bool:
        """Wait for the open requests, except one that has called `leave`. Return whether all have ended."""
        handlers = self._handlers - {asyncio.current_task()}
        return not handlers or not (await asyncio.wait(handlers, timeout=seconds))[1]

    def _check_running(self) -> None:
        self._events.check_started()
        if self._stop_reason:
            raise StoppedError(f"this member has stopped: {self._stop_reason}")

    def _close(self) -> None:
        asyncio.get_running_loop().remove_reader(self._driver.fd)
        self._driver.close()
        self._drain()

    # --- members ---

    @property
    def driver(self) -> ClusterDriver:
        """Driver of the member, for everything that this class lacks. Only this class may drain the driver."""
        if not self._events.has_started and self._pid != os.getpid():
            self._prepare_start()  # the children of one parent must not share a key
        return self._driver

    @property
    def node_id(self) -> str:
        return self.driver.node_id

    @property
    def address(self) -> str:
        """`IP:PORT` that other members can use as a seed."""
        return self._driver.advertised

    def members(self) -> list[Member]:
        """Return all known members with any status, including this one, sorted by id."""
        return self._driver.members()

    def peers(self, *, tags: Mapping[str, str] | None = None) -> list[Member]:
        """Return the other members that are alive and have all of `tags`, sorted by id.

        Their `last_heartbeat` and `rtt` can be 0.1 seconds older than those of `members`.
        """
        return self._driver._peers(tags)

    def set_tags(self, tags: Mapping[str, str]) -> None:
        """Replace the tags of this member. Raise ArgumentError if they exceed 16 KiB."""
        self._driver.set_tags(dict(tags))
        self._loop.call_soon_threadsafe(self._view_changed.set)  # a member gets no `ViewChanged` for its own tags

    def shards[Key: str | bytes](
        self, keys: Iterable[Key], *, tags: Mapping[str, str] | None = None
    ) -> AsyncIterator[tuple[frozenset[Key], frozenset[Key]]]:
        """Iterate over the keys that this member gains and loses, among the living members with all of `tags`. This is no lock.

        A member owns no keys before its join, while it is hidden, and from its departure on. Raise StoppedError if it has stopped
        without `leave`.
        """
        shares = Shares(keys)
        return AsyncShards(shares, partial(self._wait_for_shares, shares, tags))

    async def _wait_for_shares(self, shares: Shares[Any], tags: Mapping[str, str] | None) -> None:
        """Return when the due keys differ from the owned ones, or the member is leaving."""
        while True:
            await self._slice.share()
            owners, recheck = list[str](), None
            if (self.has_joined or not self._seeds) and not self._is_leaving:
                with suppress(StoppedError):
                    if not (owners := self._driver._select_ids(tags, "alive")) and tags:
                        owners, recheck = self._hidden_owners(tags), HIDDEN_OWNERS_SECONDS
            shares.divide(self._driver, owners)
            if shares.due != shares.owned or self._is_leaving:
                return
            self._check_running()
            self._view_changed.clear()
            with suppress(TimeoutError):
                async with asyncio.timeout(recheck):
                    await self._view_changed.wait()

    def _hidden_owners(self, tags: Mapping[str, str]) -> list[str]:
        """Return the ids of the members with `tags` if all are hidden in a working cluster, so that their keys have owners."""
        known = map(self._driver.member, self._driver._select_ids(tags, "unreachable"))
        members = [member for member in known if member and member.status == "unreachable"]
        is_hidden = all(member.hidden for member in members)
        return [member.node_id for member in members] if is_hidden and self.peers() else []

    async def shared_map(self, timeout: float | None = 10.0, *, accept_partial: bool = False) -> SharedMap:  # noqa: ASYNC109 - the error names the cause
        """Return the cluster's map. The first call of each start makes this member replicate the map, and waits for a copy.

        Raise TimeoutError if the copy has not arrived in time. The member keeps trying, so a later call can succeed.
        If all holders were lost during the copy, each call raises TimeoutError until one of them returns. With
        `accept_partial`, the member then continues with the entries that have arrived.
        """
        await self._slice.share()
        self._check_running()
        if self._map is None:
            self._map = SharedMap(MapReplica(self._driver), self._followers)
        shared, replica = self._map, self._map._replica
        try:
            async with asyncio.timeout(timeout):
                while not (has_lost_source := replica.has_lost_source) and not replica.is_loaded:
                    await self._events.wait_for_news()
                    self._check_running()
        except TimeoutError:
            cause = "a member has not answered, or is still sending" if self.has_joined else self._join.explain()
            raise TimeoutError(f"the shared map has not been loaded: {cause}") from None
        if has_lost_source:
            if not accept_partial:
                raise TimeoutError(
                    "the shared map is incomplete: all its holders have stopped or become unreachable during the copy; "
                    "wait for one to return, or continue with a part by calling `shared_map(accept_partial=True)`"
                )
            replica.finish_loading()
        return shared

    # --- sending ---

    async def broadcast(self, payload: Payload, *, urgent: bool = False, topic: str | None = None) -> None:
        """Send up to 64 KiB to all other members, and wait for room first if necessary. A cancelled call has sent nothing.

        With a `topic` of up to 255 bytes, only the subscribers of that topic get the broadcast.
        """
        if monotonic() < self._slice.ends_at:
            try:  # `_with_room` costs more than a small broadcast, and keyword arguments add to that cost
                if topic is None and urgent is False and type(payload) is bytes:
                    self._driver.broadcast(payload)
                else:
                    self._driver.broadcast(_as_bytes(payload), urgent=urgent, topic=topic)
            except CapacityError, StoppedError:
                pass
            else:
                return
        await self._with_room(self._driver.broadcast, _as_bytes(payload), urgent=urgent, topic=topic)

    async def send(self, node_id: str, payload: Payload) -> None:
        """Send up to 64 KiB to one member, which may be this one, and wait for room first if necessary.

        Raise ArgumentError for an unknown member.
        """
        if node_id == self._node_id:
            await self._with_room(self._queue_own_message, _own_payload(payload))
        else:
            await self._with_room(self._driver.send, node_id, _as_bytes(payload))

    async def request(self, node_id: str, payload: Payload, *, timeout: float | None = 5.0) -> bytes:  # noqa: ASYNC109
        """Return the reply of a member's `on_request` to up to 64 KiB. The member may be this one.

        Raise TimeoutError, or RequestError if the member is lost, restarts, or refuses the request. The member may then have
        received the request, but never gets it twice.
        """
        async with asyncio.timeout(timeout):
            if is_own := node_id == self._node_id:
                self._check_running()
                id, payload = next(self._own_request_ids), _own_payload(payload)
            else:
                id = await self._with_room(self._driver.request, node_id, _as_bytes(payload), timeout=_finite(timeout))
            self._replies[id] = asyncio.get_running_loop().create_future()
            handler = self._answer(RequestReceived(node_id, id, bytes(payload))) if is_own else None
            try:
                return await self._replies[id]
            finally:
                del self._replies[id]
                if handler is not None:
                    handler.cancel()

    async def request_all(
        self,
        payload: Payload,
        *,
        tags: Mapping[str, str] | None = None,
        timeout: float | None = 5.0,  # noqa: ASYNC109
    ) -> dict[str, bytes | RequestError | TimeoutError]:
        """Send a request to all members that have all of `tags`, including this one, and return the results by member id.

        A result is the reply, or the error that `request` would raise. Members that are dead or have left are not asked.
        """
        payload = _own_payload(payload)
        await self._slice.share()

        async def ask(node_id: str) -> bytes | RequestError | TimeoutError:
            try:
                return await self.request(node_id, payload, timeout=timeout)
            except (RequestError, TimeoutError) as error:
                return error
            except ArgumentError as error:  # the member has gone meanwhile, or its release has no requests
                return RequestError("unreachable", str(error))

        ids = self._driver._select_ids(tags, "unreachable")
        return dict(zip(ids, await asyncio.gather(*map(ask, ids)), strict=True))

    async def flush(self, timeout: float | None = 5.0) -> list[str]:  # noqa: ASYNC109 - a timeout is no error here
        """Wait until all messages and map writes so far are acknowledged. Return the ids of the members that are late.

        Unreachable members are not waited for. Raise TimeoutError if broadcasts have been sent and the member has not joined.
        """
        self._check_running()
        id = self._driver.begin_flush(_finite(timeout))
        self._flushes[id] = asyncio.get_running_loop().create_future()
        try:
            flushed = await self._flushes[id]
        finally:
            del self._flushes[id]
        if flushed.awaits_join:
            raise TimeoutError(f"the broadcasts have not reached the cluster: {self._join.explain()}")
        return list(flushed.unconfirmed)

    async def _with_room[T](self, send: Callable[..., T], *arguments: Any, **options: Any) -> T:
        if monotonic() >= self._slice.ends_at:
            await self._slice.share()
        while True:
            try:
                return send(*arguments, **options)
            except CapacityError:
                self._is_writable.clear()
            except StoppedError:
                self._check_running()  # raises an error with the reason
                raise
            await self._is_writable.wait()

    def _queue_own_message(self, payload: bytes) -> None:
        self._check_running()
        self._events.add_own_message(payload)

    # --- receiving ---

    def subscribe(self, topic: str) -> Subscription:
        """Return an iterator over the broadcasts with this topic that arrive from now on. Each subscription gets all of them."""
        self._check_running()
        if not isinstance(topic, str):
            raise TypeError(f"a topic must be a str, not {type(topic).__name__}")
        return Subscription(self._followers, TopicReader(self._driver, topic))

    def __aiter__(self) -> AsyncIterator[Event]:
        """Return a new reader, which gets every event up to `Stopped`, except requests, replies, flushes and `Writable`."""
        return EventReader(self._events, self._slice, awaits_others=True)

    async def __anext__(self) -> Event:
        """Return the next event. Raise RuntimeError if there is another reader, which would take the events between two calls."""
        if self._events.backlogs:
            await asyncio.sleep(0)  # that reader may have been cancelled
            if self._events.backlogs:
                raise RuntimeError(SECOND_READER)
        return await anext(EventReader(self._events, self._slice, awaits_others=False))

    def _drain(self) -> None:
        self._events.has_news.set()  # first, so that a waiting reader gets earlier broadcasts before new request handlers run
        for event in self._driver._drain_runs():
            if type(event) is BroadcastRun:
                self._events.unread.extend([event] * len(event))
            elif isinstance(event, MESSAGES):
                self._events.unread.append(event)
            else:
                self._handle(event)
        self._followers.wake([MAP, *self._driver._take_woken_readers()])
        if self._map is not None:
            self._map._check_size()
        if self._has_conflict and not self._stop_reason:
            # The other members ignore this process. A departure would also remove the process that they accept.
            log.error("the cluster member %s stops, because another process uses its key", self._node_id)
            self._close()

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
            case Flushed():
                if (flush := self._flushes.get(event.flush_id)) and not flush.done():
                    flush.set_result(event)
                return
            case Subscribed():
                self._is_subscribed = True
            case DeliveryStalled():
                log.warning(STALLED_DELIVERY, "from" if event.is_incoming else "to", event.node_id)
            case IdentityConflict():
                self._has_conflict = True
            case Stopped():
                if self._has_conflict:
                    event = Stopped(0, "another process uses its key")
                elif event.why == "blocked":
                    log.error("the cluster member %s has left: its program hung beyond `leave_after`", self._node_id)
                self._stop(event)
        self._view_changed.set()
        if self._authority is not None:
            event = restate_for_secret(event)
        self._join.record(event)
        self.has_joined = self._join.has_joined
        self._events.add_other(event)

    def _stop(self, event: Stopped) -> None:
        self._stop_reason = event.why
        self._events.has_ended = True
        self._followers.stop(None if self._is_leaving else event.why)
        self._is_writable.set()
        for task in self._handlers:
            task.cancel()
        futures: list[asyncio.Future[Any]] = [*self._replies.values(), *self._flushes.values()]
        for future in futures:
            if not future.done():
                future.set_exception(StoppedError(f"this member has stopped: {event.why}"))

    def _resolve(self, event: ReplyReceived | RequestFailed) -> None:
        reply = self._replies.get(event.request_id)
        if reply is None or reply.done():
            return
        if isinstance(event, ReplyReceived):
            reply.set_result(event.payload)
        elif event.why == "timeout":
            reply.set_exception(TimeoutError(f"member {event.node_id} has not replied in time"))
        else:
            reply.set_exception(RequestError("unreachable" if event.text == LEAVING else event.why, event.text))

    # --- answering ---

    def _answer(self, request: RequestReceived) -> asyncio.Task[None] | None:
        """Return the task that answers a request, or refuse the request and return None."""
        if self._on_request is None:
            reason = "the member has no on_request"
        elif self._is_leaving:
            reason = LEAVING
        elif len(self._handlers) >= MAX_HANDLERS:
            reason = "the member has too many requests"
        else:
            return self._handlers.start(self._run_handler(self._on_request, request), "request of a cluster member")
        with suppress(ArgumentError, CapacityError, StoppedError):  # the request then ends at its timeout
            self._refuse(request, reason)
        return None

    async def _run_handler(self, handler: RequestHandler, request: RequestReceived) -> None:
        reply, expiry = None, asyncio.timeout_at(request.deadline)
        try:
            async with expiry:
                reply = await handler(request.origin, request.payload)
                await self._with_room(self._reply, request, _as_bytes(reply))
        except Exception as error:
            if expiry.expired() and isinstance(error, TimeoutError):
                return  # the member that has asked no longer waits
            is_handler_fault = reply is None
            # Both errors mean that this member or the one that has asked is gone.
            with suppress(ArgumentError, StoppedError):
                text = f"{type(error).__name__}: {error}"[:1000].encode(errors="replace").decode()
                await self._with_room(self._refuse, request, text)
                is_handler_fault = True  # the refusal was accepted, so the reply itself was invalid
            if is_handler_fault:
                log.exception("on_request has failed")

    def _reply(self, request: RequestReceived, payload: bytes) -> None:
        if request.origin == self._node_id:
            self._resolve(ReplyReceived(request.origin, request.request_id, _own_payload(payload)))
        else:
            self._driver.reply(request.origin, request.request_id, payload)

    def _refuse(self, request: RequestReceived, text: str) -> None:
        if request.origin == self._node_id:
            self._resolve(RequestFailed(request.origin, request.request_id, "refused", text))
        else:
            self._driver.refuse(request.origin, request.request_id, text)


def _stored_keys(state_dir: str | os.PathLike[str] | None) -> KeyManager | None:
    """Return the key pair of a state directory, which is created on first use, or None if there is no directory."""
    if not state_dir:
        return None
    directory = Path(state_dir)
    directory.mkdir(mode=0o700, parents=True, exist_ok=True)
    try:
        with lock_directory(directory):  # a second process must not replace the key that the first has just created
            return load_or_create_keys(directory / IDENTITY_FILE)
    except SettingsError as error:
        raise OSError(str(error)) from None


async def _call_in_thread[T](function: Callable[..., T], *arguments: Any) -> T:
    """Call a blocking function in a thread of its own, or in this thread once the interpreter is shutting down."""
    result: Future[T] = Future()
    try:  # after Ctrl-C, the thread of an executor would delay the exit until the function has returned
        threading.Thread(target=run_call, args=(result, function, arguments), name="palaver", daemon=True).start()
    except RuntimeError:
        return function(*arguments)
    return await asyncio.wrap_future(result)


def run_call[T](result: Future[T], function: Callable[..., T], arguments: tuple[Any, ...]) -> None:
    """Call a function and put its outcome into `result`, unless `result` has been cancelled."""
    if result.set_running_or_notify_cancel():
        try:
            result.set_result(function(*arguments))
        except BaseException as error:
            # An asyncio future refuses StopIteration, and SystemExit would end the event loop.
            is_ordinary = isinstance(error, Exception) and not isinstance(error, StopIteration)
            result.set_exception(error if is_ordinary else RuntimeError(repr(error)))


async def _resolve_address(address: str) -> str:
    """Return `IP:PORT` for `HOST:PORT`, with IPv4 if the host has both families. Leave all else for the driver to check."""
    try:
        host, port = split_address(address, default_port=-1)
    except ValueError:
        return address
    if is_ip_address(host) or not host or port < 0:
        return address
    found = await _call_in_thread(socket.getaddrinfo, host, None, socket.AF_UNSPEC, socket.SOCK_DGRAM)
    family, *_, (ip, *_) = min(found, key=lambda entry: entry[0] != socket.AF_INET)
    return f"{ip}:{port}" if family == socket.AF_INET else f"[{ip}]:{port}"


def _finite(timeout: float | None) -> float:
    return NO_TIMEOUT if timeout is None else timeout


def _as_bytes(payload: Payload) -> bytes:
    """Copy a buffer, which its owner may change while the call waits for room."""
    return bytes(payload) if isinstance(payload, (bytearray, memoryview)) else payload


def _own_payload(payload: Payload) -> bytes:
    """Return a payload for this member itself, after the checks that the driver makes for other receivers."""
    payload = _as_bytes(payload)
    if not isinstance(payload, bytes):
        raise TypeError(f"a payload must be bytes, not {type(payload).__name__}")
    if len(payload) > MAX_PAYLOAD_BYTES:
        raise ArgumentError(f"a payload has at most {MAX_PAYLOAD_BYTES} bytes, not {len(payload)}; nothing was sent")
    return payload
