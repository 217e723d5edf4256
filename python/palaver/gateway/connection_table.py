"""Open connections of the gateway and their shared state: settings, counters, handler, timer wheel, and batched writes."""

import asyncio
import logging
import math
import time
from collections import deque
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from itertools import count
from typing import Any, Protocol

from palaver.base.ticks import TICK_SECONDS, seconds_until_tick
from palaver.gateway.counters import GatewayCounters
from palaver.gateway.keepalive import CHECKS_PER_PING
from palaver.gateway.message_handler import Message, MessageHandler
from palaver.gateway.page_source import PageSource
from palaver.gateway.refusal import HttpRefusal, RefusalLog
from palaver.native import HalfOpenCounts, Outboxes, SocketPoller
from palaver.protocol.close_codes import CloseCode
from palaver.protocol.codec import KEEPALIVE_FRAMES
from palaver.settings import GatewaySettings
from palaver.settings.addresses import limit_key
from palaver.signaling.message import RateLimiter
from palaver.signaling.ports import Connection

log = logging.getLogger("palaver.gateway")

_next_connection_id = count(1).__next__
"""Source of connection ids for the whole process, because several gateways may share one message handler."""

READ_BYTES = 16 * 1024
"""Maximum number of bytes read from a client at once, so that others get their turn. Large enough for a browser's SDP."""
WRITE_BYTES = 128 * 1024
"""Approximate maximum size of one write, in bytes. Bounds the data in the transport's buffer, which cannot be shed."""
HEAD_BYTES_PER_TURN = 256 * 1024
"""Size of the request heads that are parsed in one turn of the event loop, in bytes: about 15 ms of work. Further heads wait."""
MIN_HEAD_BYTES = 2048
"""Size that a smaller request head counts as, in bytes, because every request has a fixed cost."""
MAX_TICK_SECONDS = 0.25
"""Upper limit of the interval that the shortest timeout allows between two checks of the deadlines, in seconds."""
EMPTY_TICKS = 4
"""Number of such intervals for which a table without connections sleeps. Sockets in their TLS handshake still have deadlines."""
MIN_TICK_SECONDS = 0.02
"""Shortest interval of the tick with default settings, which a gateway with very many connections has, in seconds."""
CONNECTIONS_PER_TICK = 3000
"""Number of connections above which the gateway ticks more often, in proportion, to keep each tick short."""
MIN_DEFERRING_CONNECTIONS = 64
"""Number of connections from which routine requests wait for the tick. With fewer, a tick would hardly find two requests."""
ROUTINE_SLICE_SECONDS = 0.001
"""Time after which routine requests yield to the other work of the event loop, in seconds."""
QUIET_SECONDS = 2.2
"""Time without a message after which a client gets a keepalive notification, in seconds. The notification is at most one tick
late, and so saves the heartbeat that clients send after 2.5 s: a wake-up, a read and a write of its own."""

DRAIN_NOTICE_SECONDS = 60.0
"""Time that load balancers need to notice a drain, in seconds. Those of AWS check twice, 30 s apart."""

RefusalReporter = Callable[[str, str, str], None]
"""Callback (address, reason, message) for each refused client whose problem an operator or developer can fix."""

TurnEntrance = Callable[[asyncio.Transport, str, bytes, bool], None]
"""Function (transport, peer address, received bytes, whether the peer is a proxy) that takes over the connection of a TURN
client. Raises OSError."""


class TimerEntry(Protocol):
    wheel_slot: int
    """Slot of the wheel that contains the object, or -1. Only the wheel may change it."""

    def handle_deadline(self, now: float) -> float | None:
        """Handle an expired deadline and return the next one, or None."""
        ...


class TimerWheel:
    """Timer wheel. An entry expires at the first `advance` after its deadline: never early, and at most one tick late.

    The owner must call `advance(now)` about every `tick` seconds. Setting and discarding a deadline takes O(1). Deadlines beyond
    one revolution are checked once in each revolution.
    """

    def __init__(self, tick: float, now: float, slots: int = 512) -> None:
        if tick <= 0 or slots < 2:
            raise ValueError(f"a wheel needs tick > 0 and at least 2 slots, not tick={tick}, slots={slots}")
        self.tick = tick
        self._slots: list[dict[TimerEntry, float]] = [{} for _ in range(slots)]
        self._position = self._tick_of(now)

    def __len__(self) -> int:
        return sum(map(len, self._slots))

    def set(self, entry: TimerEntry, deadline: float) -> None:
        """Add an entry, or change its deadline."""
        slots = self._slots
        if entry.wheel_slot >= 0:
            slots[entry.wheel_slot].pop(entry, None)
        position = int(deadline / self.tick) + 1
        if position <= self._position:
            position = self._position + 1
        slot = entry.wheel_slot = position % len(slots)
        slots[slot][entry] = deadline

    def discard(self, entry: TimerEntry) -> None:
        if entry.wheel_slot >= 0:
            self._slots[entry.wheel_slot].pop(entry, None)
            entry.wheel_slot = -1

    def advance(self, now: float) -> None:
        """Call `handle_deadline` for every entry with an expired deadline, and set the next deadline that it returns."""
        target = self._tick_of(now)
        steps = min(target - self._position, len(self._slots))
        first = target - steps + 1
        for position in range(first, first + steps):
            self._position = position
            slot = self._slots[position % len(self._slots)]
            for entry, deadline in list(slot.items()):
                if deadline > now or slot.get(entry) != deadline:
                    continue  # a later deadline, or changed by `handle_deadline` of a previous entry
                self.discard(entry)
                next_deadline = entry.handle_deadline(now)
                if next_deadline is not None:
                    self.set(entry, next_deadline)

    def _tick_of(self, moment: float) -> int:
        return int(moment / self.tick)


class Socket(TimerEntry, Connection, Protocol):
    """Client connection as the ConnectionTable needs it: a WebSocket, or an in-process client of another protocol."""

    @property
    def queued_bytes(self) -> int: ...

    def flush(self) -> None: ...

    def write(self, piece: bytes) -> None: ...

    def abort(self) -> None: ...


class DeferredInputReceiver(Protocol):
    def feed_deferred(self, data: bytes) -> None: ...


class HttpRequestHandler(Protocol):
    """Handler for other protocols at the gateway's port, such as WHIP or LiveKit's."""

    def serves(self, head: bytes) -> bool:
        """Return whether this handler is responsible for an HTTP request, given its request line and headers."""

    def room_hint(self, start: bytes) -> str | None:
        """Return the room that the first bytes of a request for a WebSocket name, or None. The name is not authenticated."""

    def handle_request(
        self, transport: asyncio.Transport, peer: str, head: bytes, rest: bytes, release: Callable[[], None]
    ) -> HttpRefusal | None:
        """Take over a connection and answer its HTTP request, or leave the connection alone and return a refusal.

        `head` has no final blank line, and `rest` is what followed that line. Call `release` to cancel the gateway's deadline.
        """


type LogIn = Callable[[Any, bytes, bool, Mapping[str, Any]], None]
"""Function that may give a new WebSocketConnection a `bearer` by the cookies in the head of its request."""


@dataclass(kw_only=True, eq=False, repr=False)
class ConnectionTable:
    """Shared state of all connections of a gateway. Bound to one event loop from `start` to `stop`."""

    settings: GatewaySettings
    handler: MessageHandler
    deliver: Callable[[Connection, list[Message]], None]
    clock: Callable[[], float]
    close_seconds: float
    linger_seconds: float
    is_ready: Callable[[], bool] | None = None
    report_refusal: RefusalReporter = lambda address, reason, message: None
    may_read: Callable[[], bool] | None = None
    may_write: Callable[[], bool] | None = None
    why_unavailable: Callable[[], str | None] = lambda: None
    """Function that returns why the node serves no request at any entrance, or None."""
    sends_keepalives: Callable[[], bool] = lambda: False
    """Function that returns whether quiet clients get keepalive notifications, which belong to the signaling protocol."""
    log_in: LogIn = lambda client, head, is_secure, scope: None
    may_defer_routine: bool = False
    """Whether the handler speaks the node's protocols, whose routine requests may wait for the tick."""

    def __post_init__(self) -> None:
        settings, clock = self.settings, self.clock
        self.outboxes: Outboxes[Socket] = Outboxes(self._flush_soon, settings.outbox_shed_bytes, WRITE_BYTES)
        self.deferred_data: dict[DeferredInputReceiver, bytes] = {}
        """Client data that is buffered while the node recovers from a stall (`may_read`), by reader. These sockets are paused."""
        self.half_open_counts = HalfOpenCounts(
            settings.ipv6_prefix, settings.max_half_open, settings.max_half_open_per_address
        )
        """Numbers of the sockets in `half_open` and in the gateway's SocketIntake."""
        self.counters = GatewayCounters(self.outboxes, self.half_open_counts)
        self.refusal_log = RefusalLog(clock)
        self.limit_log = RefusalLog(clock)
        """Log of authenticated clients that exceed a size or rate limit. Unlike refusals, these raise no health issue."""
        self.sockets: set[Socket] = set()
        self.half_open: set[TimerEntry] = set()
        self.poller: SocketPoller | None = None
        """Poller for the transports of a gateway that serves."""
        self.on_tick: Callable[[float], None] | None = None
        """Function that gets the time at each tick, for deadlines that are not in the wheel."""
        self.door: HttpRequestHandler | None = None
        self.pages: PageSource | None = None
        self.turn: TurnEntrance | None = None
        self.followers: list[ConnectionTable] = []
        """Other tables that get the same settings at a reload."""
        self.closing = False
        self.draining = False
        self.is_write_blocked = False
        """Whether queued frames wait because `may_write` has returned False."""
        self.loop: asyncio.AbstractEventLoop
        self.keepalive_seconds = settings.ping_ms / 1000 / CHECKS_PER_PING
        """Interval between two keepalive checks of a connection, in seconds."""
        self._tick_seconds = min(
            MAX_TICK_SECONDS, max(0.005, min(self.keepalive_seconds, settings.handshake_seconds) / 8)
        )
        self.wheel = TimerWheel(min(self._tick_seconds, MIN_TICK_SECONDS), clock())
        self.next_id = _next_connection_id
        self.scratch = memoryview(bytearray(64 * 1024))
        """Shared buffer for incoming data that is processed or discarded immediately."""
        self.read_buffer = self.scratch[:READ_BYTES]
        """First READ_BYTES of the shared buffer, into which all client sockets read."""
        self._ipv6_prefix = settings.ipv6_prefix
        self._per_address: dict[str, int] = {}
        """Number of connections by `limit_key` of their address."""
        self._draining_since = 0.0
        self._connected_before_drain: frozenset[str] = frozenset()
        """Addresses of the clients that were connected when the drain began."""
        self._head_bytes = 0
        """Size of the request heads that were parsed in this turn of the event loop."""
        self._waiting_heads: deque[tuple[int, Callable[[], None]]] = deque()
        self._timer: asyncio.TimerHandle | None = None
        self._due_at = 0.0
        self._is_asleep = self._is_flush_postponed = False
        self._next_slice: asyncio.Handle | None = None
        self._empty = asyncio.Event()
        self._tracebacks = RateLimiter(rate=1.0, burst=10.0)

    def start(self) -> None:
        self.loop = asyncio.get_running_loop()
        self._schedule_tick()

    def reconfigure(self, settings: GatewaySettings) -> None:
        self.settings = settings
        self.refusal_log.reset()
        self.limit_log.reset()
        self.outboxes.long_bytes = settings.outbox_shed_bytes
        self.half_open_counts.max_total = settings.max_half_open
        self.half_open_counts.max_per_address = settings.max_half_open_per_address
        for table in self.followers:
            table.reconfigure(settings)

    def stop(self) -> None:
        for handle in self._timer, self._next_slice:
            if handle is not None:
                handle.cancel()
        self._timer = self._next_slice = None
        if self._is_flush_postponed:
            self._flush_soon()

    def tick(self, due_at: float = math.inf) -> None:
        """Handle routine requests and expired deadlines, and send keepalives. Called by the timer, and by tests."""
        if self.poller is not None and self._next_slice is None:
            is_punctual = (
                time.monotonic() - due_at < TICK_SECONDS
            )  # long turns batch by themselves, and leave no time to wait
            has_many = len(self.sockets) >= MIN_DEFERRING_CONNECTIONS
            self.poller.defers_routine = self.may_defer_routine and has_many and is_punctual
            self._deliver_routine(self.poller, due_at, self.outboxes.messages_out)
        now = self.clock()
        self.outboxes.send_keepalives(now, QUIET_SECONDS, KEEPALIVE_FRAMES if self.sends_keepalives() else None)
        self.wheel.advance(now)
        if self.on_tick is not None:
            self.on_tick(now)

    def _deliver_routine(self, poller: SocketPoller, due_at: float, messages_out: int) -> None:
        """Handle a slice of the routine requests. On a busy event loop, the slice is as long as its wait, so that it keeps up.

        All slices share one replication and one write, unless other work has queued a message since the count `messages_out`.
        """
        self._next_slice, seconds = None, max(ROUTINE_SLICE_SECONDS, time.monotonic() - due_at)
        if self.outboxes.messages_out != messages_out:
            self.flush()
        if not poller.deliver_routine(seconds):
            count = self.outboxes.messages_out
            self._next_slice = self.loop.call_soon(self._deliver_routine, poller, time.monotonic(), count)
        elif self._is_flush_postponed:
            self._flush_soon()

    def _on_timer(self) -> None:
        due_at = self._due_at
        self._schedule_tick()
        self.tick(due_at)

    def _schedule_tick(self) -> None:
        self._is_asleep = not (self.sockets or self.half_open)
        ticks = max(1, math.ceil(len(self.sockets) / CONNECTIONS_PER_TICK))
        interval = min(max(TICK_SECONDS / ticks, self.wheel.tick), self._tick_seconds)
        delay = seconds_until_tick(EMPTY_TICKS * self._tick_seconds if self._is_asleep else interval)
        self._timer, self._due_at = self.loop.call_later(delay, self._on_timer), time.monotonic() + delay

    def _wake(self) -> None:
        if self._is_asleep and self._timer is not None:
            self._timer.cancel()
            self._schedule_tick()

    def _flush_soon(self) -> None:
        """Schedule `flush` at the end of this loop turn, after all received data was processed."""
        self.loop.call_soon(self.flush, True)

    def read_deferred(self) -> None:
        """Process the client data that was buffered while the node recovered from a stall, and resume reading the sockets."""
        deferred, self.deferred_data = self.deferred_data, {}
        for reader, data in deferred.items():
            reader.feed_deferred(data)

    def flush(self, may_postpone: bool = False) -> None:
        """Write the queued frames. With `may_postpone`, leave that to the slices of routine requests while these run."""
        self._is_flush_postponed = may_postpone and self._next_slice is not None
        if self._is_flush_postponed:
            return
        self.is_write_blocked = self.may_write is not None and not self.may_write()
        if self.is_write_blocked:
            return
        # One native call writes directly to all sockets. Writing through each transport would take 1 µs per socket.
        for socket, rest in self.outboxes.flush():
            try:
                if rest:
                    socket.write(rest)
                else:
                    socket.flush()
            except Exception:  # abort only this connection, so that the others still get their data
                self.log_exception("writing failed; connection %d is torn down", socket.id)
                socket.abort()

    def admit_half_open(self, entry: TimerEntry, address: str, is_proxy: bool) -> bool:
        """Register a socket before its handshake. Return False if there are too many. Proxies have no limit per address."""
        is_admitted = self.half_open_counts.admit(address, is_proxy)
        if is_admitted:
            self.add_half_open(entry, self.clock() + self.settings.handshake_seconds)
        return is_admitted

    def add_half_open(self, entry: TimerEntry, deadline: float) -> None:
        """Register a socket that `half_open_counts` has admitted."""
        self.half_open.add(entry)
        self.wheel.set(entry, deadline)
        self._wake()

    def has_spare_half_open(self, address: str | None = None) -> bool:
        """Return whether at most half of the allowed half-open sockets are in use, in total and, if given, for an address."""
        counts = self.half_open_counts
        from_address = 0 if address is None else counts.count(address)
        return 2 * counts.total <= counts.max_total and 2 * from_address <= counts.max_per_address

    def admit_head(self, size: int) -> bool:
        """Return whether a request head of `size` bytes may be parsed in this turn of the event loop, and count it if so."""
        if self._head_bytes >= HEAD_BYTES_PER_TURN:
            return False
        if not self._head_bytes:
            self.loop.call_soon(self._answer_waiting_heads)
        self._head_bytes += max(size, MIN_HEAD_BYTES)
        return True

    def defer_head(self, size: int, answer: Callable[[], None]) -> None:
        """Call `answer` in a later turn, for a request head that `admit_head` has refused."""
        self._waiting_heads.append((size, answer))

    def _answer_waiting_heads(self) -> None:
        self._head_bytes, waiting = 0, self._waiting_heads
        while waiting and self.admit_head(waiting[0][0]):
            waiting.popleft()[1]()

    def release_half_open(self, entry: TimerEntry, address: str) -> None:
        if entry in self.half_open:
            self.half_open_counts.release(address)
            self.discard_half_open(entry)

    def discard_half_open(self, entry: TimerEntry) -> None:
        """Remove an entry of `half_open` that does not count against the limit of its address."""
        self.half_open.discard(entry)
        self.notify_if_empty()

    def notify_if_empty(self) -> None:
        """Wake `wait_until_empty` if the last socket may have been closed."""
        if not (self.sockets or self.half_open):
            self._empty.set()

    def queued_bytes(self) -> int:
        """Return the number of bytes that wait to be written to all clients. Iterates over every connection."""
        return sum(socket.queued_bytes for socket in self.sockets)

    def is_full(self) -> bool:
        return len(self.sockets) >= self.settings.max_connections

    def is_full_for(self, address: str) -> bool:
        return (
            self._per_address.get(limit_key(address, self._ipv6_prefix), 0) >= self.settings.max_connections_per_address
        )

    def set_draining(self, is_draining: bool) -> None:
        """Refuse new clients from now on, or accept them again."""
        if is_draining and not self.draining:
            self._draining_since = self.clock()
            self._connected_before_drain = frozenset(self._per_address)
        self.draining = is_draining

    def is_drain_ignored(self, address: str) -> bool:
        """Return whether a new client from `address` indicates that the load balancer still sends traffic to this draining node.

        Addresses that were connected when the drain began are excluded, because their clients only try to reconnect.
        """
        is_overdue = self.clock() - self._draining_since >= DRAIN_NOTICE_SECONDS
        return is_overdue and limit_key(address, self._ipv6_prefix) not in self._connected_before_drain

    def add(self, socket: Socket, first_deadline: float) -> None:
        self.sockets.add(socket)
        key = limit_key(socket.address, self._ipv6_prefix)
        self._per_address[key] = self._per_address.get(key, 0) + 1
        self.counters.connections_open += 1
        self.counters.connections_total += 1
        self.wheel.set(socket, first_deadline)
        self._wake()

    def replace(self, old: Socket, new: Socket, first_deadline: float) -> None:
        """Replace a connection by its successor on the same socket."""
        self.sockets.remove(old)
        self.wheel.discard(old)
        self.sockets.add(new)
        self.wheel.set(new, first_deadline)

    def remove(self, socket: Socket) -> None:
        """Remove a closed connection. Further calls have no effect."""
        if socket in self.sockets:
            self.sockets.discard(socket)
            self.counters.connections_open -= 1
            _decrement(self._per_address, limit_key(socket.address, self._ipv6_prefix))
            self.wheel.discard(socket)
            self.notify_if_empty()

    async def wait_until_empty(self, seconds: float) -> bool:
        """Wait at most `seconds` until all sockets are closed, and return whether they are."""
        try:
            async with asyncio.timeout(seconds):
                while self.sockets or self.half_open or self.half_open_counts.total:
                    self._empty.clear()
                    await self._empty.wait()
        except TimeoutError:
            return False
        return True

    def abort_half_open(self) -> None:
        for half_open in list(self.half_open):
            half_open.handle_deadline(self.clock())

    def abort_all(self) -> None:
        for socket in list(self.sockets):
            socket.abort()
        self.abort_half_open()

    def report_start(self, socket: Connection) -> None:
        try:
            self.handler.connected(socket)
        except Exception:
            self.handler_failed(socket)

    def report_end(self, socket: Connection, code: int) -> None:
        try:
            self.handler.disconnected(socket, code)
        except Exception:
            self.handler_failed(socket)

    def handler_failed(self, socket: Connection) -> None:
        """Log an exception of the message handler and close the connection with code 1011."""
        self.counters.handler_errors += 1
        self.log_exception("the message handler failed; connection %d is closed with 1011", socket.id)
        socket.close(CloseCode.INTERNAL_ERROR, "internal error")

    def log_exception(self, message: str, *arguments: object, extra: Mapping[str, object] | None = None) -> None:
        """Log the exception that is being handled. Rate-limited, so that a client cannot fill the log."""
        if self._tracebacks.admit(self.clock()) == 0:
            log.exception(message, *arguments, extra=extra)


def _decrement(counts: dict[str, int], key: str) -> None:
    if counts[key] > 1:
        counts[key] -= 1
    else:
        del counts[key]
