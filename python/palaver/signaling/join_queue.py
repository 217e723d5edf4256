"""Queue of the joins that a busy node cannot admit yet, and the pace at which it admits them."""

import math
from collections import Counter, OrderedDict
from functools import partial
from typing import Final, Literal

from msgspec import Struct

from palaver.protocol.errors import NodeBusyError
from palaver.protocol.methods.session import KEEP_WAITING_SECONDS
from palaver.rooms.session import SignalingSession
from palaver.signaling.message import Message, Resume, Wait, ask_again

JoinKind = Literal["open_room", "new_room"]

HOLD_SECONDS: Final = 4.0
"""Maximum wait of a join without `keepWaiting`, in seconds. Some LiveKit SDKs give up a join after 5 s."""
MAX_KEPT_BYTES: Final = 8 << 10
"""Size of the largest join for which `keepWaiting` applies, in bytes. Bounds the memory of a full queue."""
MAX_WAITING: Final = 10_000
"""Maximum number of waiting joins: a minute of arrivals at twice a core's capacity. Further ones are refused at once."""
MAX_REQUESTS_BEHIND_JOIN: Final = 32
"""Maximum number of one client's requests that wait with its join, which is the size of a batch."""
MAX_BYTES_BEHIND_JOIN: Final = 64 << 10
"""Maximum total size of one client's requests that wait with its join, in bytes. Exceeds two offers of a browser."""
FAIR_SECONDS: Final = 2.0
"""Wait of the oldest join up to which new rooms are admitted in order of arrival, in seconds. Beyond that the newest go first:
in a lasting overload, the oldest are about to give up, and the work for their calls would be wasted."""
MIN_RETRY_SECONDS: Final = 1.0
MAX_RETRY_SECONDS: Final = 10.0
REMEMBERED_SECONDS: Final = 3 * MAX_RETRY_SECONDS
"""Time after a refusal in which further joins of the same new room count as repeated, in seconds."""

MIN_JOINS_PER_SECOND: Final = 5.0
"""Lowest pace of admissions while the node is not overloaded."""
AVERAGED_SECONDS: Final = 3.0
"""Time constant of the average rate of admissions, in seconds. Covers the setup of a call."""
DOUBLING_SECONDS: Final = 1.0
"""Time in which the pace of admissions doubles while joins wait and the event loop has time to spare, in seconds."""
SATURATED_DOUBLING_SECONDS: Final = 4.0
"""Replacement of DOUBLING_SECONDS for a fully used event loop. A client's offers follow its join by up to a second, so a faster
increase would admit too many before their work shows."""
BURST_SECONDS: Final = 0.25
"""Time of unused pace that joins can use up at once, in seconds."""
CALM_SECONDS: Final = 5.0
"""Time without overload and waiting joins after which admissions are no longer paced, in seconds."""


class _WaitingJoin(Struct):
    room: str
    kind: JoinKind
    since: float
    session: SignalingSession
    resume: Resume


class JoinQueue:
    """Joins that wait on their open sockets: those of open rooms first, then those that would open a room.

    A join is cheap, but the offers that follow it are not. After an overload, joins are therefore admitted at the rate that the
    node has recently managed, and this pace grows until the queue is empty or the node is overloaded again.

    The caller must call `update` about twenty times a second.
    """

    def __init__(self) -> None:
        self.held: Counter[JoinKind] = Counter()
        """Number of joins that had to wait, for metrics."""
        self.refused: Counter[JoinKind] = Counter()
        """Number of joins that were refused because they had waited too long, or the queue was full."""
        self._waiting: OrderedDict[Message, _WaitingJoin] = OrderedDict()
        """All waiting joins, oldest first."""
        self._impatient: OrderedDict[Message, None] = OrderedDict()
        """Joins that may wait only for HOLD_SECONDS, oldest first."""
        self._order: dict[JoinKind, OrderedDict[Message, None]] = {
            "open_room": OrderedDict(),
            "new_room": OrderedDict(),
        }
        self._by_new_room: dict[str, dict[Message, None]] = {}
        self._refused_rooms: OrderedDict[str, float] = OrderedDict()
        """Time of the latest refusal by new room, oldest first, for at most MAX_WAITING rooms. Kept by room, because many
        clients repeat a join on another connection."""
        self._blocked: frozenset[JoinKind] = frozenset()
        self._pace = math.inf
        """Joins per second that may be admitted."""
        self._credit = math.inf
        """Number of joins that may be admitted now. Joins of open rooms may overdraw it by one second of the pace."""
        self._admitted = 0
        """Number of joins admitted since the last `update`."""
        self._average_rate = 0.0
        self._updated_at = self._needed_at = -math.inf

    def __len__(self) -> int:
        return len(self._waiting)

    @property
    def is_limiting(self) -> bool:
        """Whether joins are blocked or paced, so that a burst of them would mostly be added to this queue."""
        return self._pace < math.inf

    def admit(self, message: Message, room: str, kind: JoinKind) -> Wait | None:
        """Count a join as admitted, or return its wait in this queue."""
        if not message.is_admitted and (self._order[kind] or not self._may_admit(kind)):
            return Wait(partial(self._add, message, room, kind), NodeBusyError(self._retry_ms(message)))
        self._admitted += 1
        self._credit -= 1
        if kind == "new_room":
            self._refused_rooms.pop(room, None)
            for companion in self._by_new_room.pop(room, ()):
                del self._order[kind][companion]
                self._order["open_room"][companion] = None
                self._waiting[companion].kind = "open_room"
        return None

    def _add(self, message: Message, room: str, kind: JoinKind, resume: Resume) -> None:
        join = _WaitingJoin(room, kind, message.now, message.session, resume)
        if len(self._waiting) >= MAX_WAITING:
            self._refuse(message, join, message.now)
            return
        message.session.is_joining, message.caller.behind_join = True, {}
        self.held[kind] += 1
        self._waiting[message] = join
        self._order[kind][message] = None
        if not message.params.keep_waiting or message.size > MAX_KEPT_BYTES:
            self._impatient[message] = None
        if kind == "new_room":
            self._by_new_room.setdefault(room, {})[message] = None
            # If repeated joins counted as the newest, they would displace newcomers, who would be refused and return in turn.
            if room in self._refused_rooms:
                self._order[kind].move_to_end(message, last=False)

    def discard(self, message: Message) -> None:
        """Forget a request of a client that has gone, with the requests behind it, if the request is a waiting join."""
        if message in self._waiting:
            self._remove(message)
            message.caller.pending, message.caller.behind_join = {}, None  # the garbage collector skips messages

    def update(self, now: float, blocked: frozenset[JoinKind], *, is_saturated: bool) -> None:
        """Adapt the pace of admissions. Joins of the `blocked` kinds wait until the next call.

        `is_saturated`: the event loop has had no time to spare since the previous call.
        """
        seconds, self._updated_at = min(now - self._updated_at, AVERAGED_SECONDS), now
        self._average_rate = (
            self._average_rate * math.exp(-seconds / AVERAGED_SECONDS) + self._admitted / AVERAGED_SECONDS
        )
        self._admitted, self._blocked = 0, blocked
        while self._refused_rooms and now - next(iter(self._refused_rooms.values())) > REMEMBERED_SECONDS:
            self._refused_rooms.popitem(last=False)
        if blocked or self._waiting:
            self._needed_at = now
        if blocked:
            self._pace = max(MIN_JOINS_PER_SECOND, self._average_rate)
        elif now - self._needed_at >= CALM_SECONDS:
            self._pace = self._credit = math.inf
            return
        elif self._waiting and self._credit < 1:
            self._pace *= 2 ** (seconds / (SATURATED_DOUBLING_SECONDS if is_saturated else DOUBLING_SECONDS))
        self._credit = min(self._credit + self._pace * seconds, 1 + (0.0 if blocked else self._pace * BURST_SECONDS))

    def finish_next(self, now: float) -> bool:
        """Admit or refuse one waiting join whose time has come. Return False if there is none."""
        if not self._waiting:
            return False
        oldest = next(iter(self._waiting))
        waited = now - self._waiting[oldest].since
        for kind, order in self._order.items():
            if order and self._may_admit(kind):
                message = next(reversed(order) if kind == "new_room" and waited > FAIR_SECONDS else iter(order))
                message.is_admitted = True
                _finish(message, self._remove(message), None)
                return True
        if waited < KEEP_WAITING_SECONDS:
            oldest = next(iter(self._impatient), oldest)
            if oldest not in self._impatient or now - self._waiting[oldest].since < HOLD_SECONDS:
                return False
        self._refuse(oldest, self._remove(oldest), now)
        return True

    def _may_admit(self, kind: JoinKind) -> bool:
        if kind in self._blocked:
            return False
        return self._credit > -self._pace if kind == "open_room" else self._credit >= 1

    def _refuse(self, message: Message, join: _WaitingJoin, now: float) -> None:
        self.refused[join.kind] += 1
        if join.kind == "new_room":
            self._refused_rooms[join.room] = now
            self._refused_rooms.move_to_end(join.room)
            if len(self._refused_rooms) > MAX_WAITING:
                self._refused_rooms.popitem(last=False)
        _finish(message, join, NodeBusyError(self._retry_ms(message)))

    def _remove(self, message: Message) -> _WaitingJoin:
        join = self._waiting.pop(message)
        del self._order[join.kind][message]
        self._impatient.pop(message, None)
        if join.kind == "new_room":
            del self._by_new_room[join.room][message]
            if not self._by_new_room[join.room]:
                del self._by_new_room[join.room]
        return join

    def _retry_ms(self, message: Message) -> int:
        """Return a retry delay that grows with the queue. The golden ratio spreads the delays of different connections."""
        seconds = min(MIN_RETRY_SECONDS + 4 * len(self._waiting) / self._pace, MAX_RETRY_SECONDS)
        return int(1000 * seconds * (0.7 + message.caller.connection.id * 0.618034 % 1 * 0.3))


def wait_behind_join(waiting: dict[Message, Resume], message: Message, after_ms: int) -> Wait | NodeBusyError:
    """Return the outcome of a request that would have found its client in the room if the join had been admitted at once."""
    size = message.size + sum(earlier.size for earlier in waiting)
    is_full = len(waiting) >= MAX_REQUESTS_BEHIND_JOIN or size > MAX_BYTES_BEHIND_JOIN
    return NodeBusyError(after_ms) if is_full else Wait(partial(waiting.setdefault, message))


def _finish(message: Message, join: _WaitingJoin, refusal: NodeBusyError | None) -> None:
    """Resume a join, and then the requests behind it, which share a transient failure of the join."""
    followers, message.caller.behind_join, join.session.is_joining = message.caller.behind_join or {}, None, False
    join.resume(None if refusal is None else lambda: refusal)
    for resume in followers.values():
        resume((lambda: refusal or ask_again()) if message.error_reason == "unavailable" else None)
