"""Order of events for one receiver, with backoff after failures. `now` is in seconds of the monotonic clock.

Only one event per room is in progress at a time, and the next one follows when it has arrived, expired or stepped aside.
Events of a room therefore arrive in order, and rooms do not delay each other.

An error can mean that the receiver refuses one event, or that it is out of order. To tell these apart, a sender may report it
with `refused`, and the queue then probes with the room's later events:

| the receiver | conclusion | effect |
|---|---|---|
| refuses them, too | an outage | all events stay |
| accepts one, and then still refuses an earlier one | a refusal | the earlier event steps aside |
| accepts one, and then an earlier one | the outage has just ended | the probe is repeated at its place in the order |

The events that have stepped aside form a second queue of their room, which holds nothing back. Each of its rounds tries all
of them, oldest first, until they have arrived or expired.
"""

import heapq
from bisect import bisect_right
from collections import deque
from collections.abc import Callable, Iterator
from typing import Final, Literal

from msgspec import Struct, field

MIN_BACKOFF_SECONDS: Final = 0.5
MAX_BACKOFF_SECONDS: Final = 60.0
"""Maximum backoff, in seconds. Short enough to recover soon after an outage without overloading the receiver."""
MAX_ASIDE_BACKOFF_SECONDS: Final = 3_600.0
"""Maximum backoff for events that have stepped aside, in seconds. Some receivers refuse every event of one type, and each
of these events then costs about 45 requests in a day."""
FRESH_SECONDS: Final = 1.0
"""Time for which the result of a room's last round answers the question of another node, in seconds."""
REPEATED_EVENTS: Final = 4
"""Number of a room's oldest events that each round of probes repeats. Later ones are probes only once, which bounds the
load on a receiver that refuses everything."""


RoomState = Literal["clear", "trying", "blocked"]
"""Answer to a node with a later event of a room: it may send the event, must ask again soon, or must back off."""


class _Event(Struct, gc=False):
    number: int
    created: float
    refusals: int = 0
    accepted_before: int | None = None
    """Number of events that the receiver had accepted at this event's last failure."""


class _RoomQueue(Struct):
    order_key: str
    is_aside: bool = False
    events: deque[_Event] = field(default_factory=deque)
    position: int = 0
    """Index of the event that is in progress or next. Above 0, the event is a probe, unless it has stepped aside."""
    failures: int = 0
    failed_at: float = 0.0
    retry_at: float | None = None
    needs_probe: bool = False
    """Whether the receiver has refused all events, so that a new one ends the backoff."""
    last_refused: int = 0
    """Highest number that the receiver has refused since it last accepted an event."""
    accepted_probe: int | None = None

    @property
    def key(self) -> tuple[str, bool]:
        return self.order_key, self.is_aside

    def advance(self) -> None:
        """Move `position` to the next probe, or beyond the last event."""
        self.position += 1
        if self.position == REPEATED_EVENTS and not self.is_aside:
            self.position = bisect_right(self.events, self.last_refused, key=lambda event: event.number)

    def drop_until(self, number: int, keeps_current: bool) -> None:
        current = self.events[self.position] if keeps_current else None
        while self.events and self.events[0].number <= number:
            self.events.popleft()
            self.position = max(0, self.position - 1)
        if current is not None and current.number <= number:
            self.events.appendleft(current)


class DeliveryQueue:
    """Queue of events for one receiver.

    After `take_next`, the caller must call `accepted`, `delivered`, `refused`, `failed`, `postpone` or `put_back` for the
    event. `random()` returns a random number from 0 to 1. An event that fails `deadline` seconds after its creation or later
    expires.
    """

    def __init__(self, deadline: float, random: Callable[[], float]) -> None:
        self._deadline = deadline
        self._random = random
        self._rooms: dict[tuple[str, bool], _RoomQueue] = {}
        self._ready: deque[_RoomQueue] = deque()
        self._retries: list[tuple[float, tuple[str, bool]]] = []
        self._in_progress: dict[int, _RoomQueue] = {}
        self._length = 0
        self._accepted = 0
        self.aside_count = 0
        """Number of queued events that have stepped aside."""

    def __len__(self) -> int:
        return self._length

    def oldest(self) -> float | None:
        """Return the creation time of the oldest queued event that has not stepped aside, or None."""
        return min((room.events[0].created for room in self._ordered_rooms()), default=None)

    def overdue(self, before: float) -> list[str]:
        """Return the order keys with an event that was created before a Unix time, and has not stepped aside."""
        return [room.order_key for room in self._ordered_rooms() if room.events[0].created < before]

    def _ordered_rooms(self) -> Iterator[_RoomQueue]:
        return (room for room in self._rooms.values() if room.events and not room.is_aside)

    def state_for_later_event(self, order_key: str, created: float, now: float) -> RoomState:
        """Return whether another queue's event, with the Unix time `created`, has to wait for events of this queue.

        The other event is a probe for this queue, so it may be sent only just after the receiver has refused all events here.
        A room whose last round is older than FRESH_SECONDS therefore starts another one.
        """
        room = self._rooms.get((order_key, False))
        if room is None or not room.events or room.events[0].created >= created:
            return "clear"
        if room.retry_at is None:
            return "trying"
        if now - room.failed_at < FRESH_SECONDS:
            return "clear" if room.needs_probe else "blocked"
        self._end_backoff(room)
        return "trying"

    def add(self, number: int, order_key: str, created: float) -> None:
        """Queue an event behind those with the same `order_key`, whose numbers must be lower. `created` is a Unix time."""
        self._length += 1
        room = self._rooms.get((order_key, False))
        if room is None:
            room = self._rooms[order_key, False] = _RoomQueue(order_key)
            self._ready.append(room)
        elif room.needs_probe:
            self._end_backoff(room)
        room.events.append(_Event(number, created))

    def take_next(self, now: float) -> int | None:
        """Return the number of the next event to send, or None if none is due."""
        while self._retries and self._retries[0][0] <= now:
            due, key = heapq.heappop(self._retries)
            if (room := self._rooms.get(key)) is not None and room.retry_at == due:
                self._end_backoff(room)
        while self._ready:
            room = self._ready.popleft()
            if room.position < len(room.events):
                number = room.events[room.position].number
                self._in_progress[number] = room
                return number
            if room.events:
                self._begin_backoff(room, now)
                room.needs_probe = True
            else:  # all events of this room were dropped by `drop_until`
                del self._rooms[room.key]
        return None

    def next_due(self) -> float | None:
        """Return the time of the next retry, or None if there is none."""
        return self._retries[0][0] if self._retries else None

    def has_arrived(self, number: int) -> bool:
        """Return whether an event in progress was accepted as a probe, and must not be sent again."""
        return self._in_progress[number].accepted_probe == number

    def first_in_order(self, number: int) -> tuple[str, float] | None:
        """Return the order key and creation time of an event in progress, or None if it is a probe or has stepped aside."""
        room = self._in_progress[number]
        return None if room.position or room.is_aside else (room.order_key, room.events[0].created)

    def fails_alone(self, number: int) -> bool:
        """Return whether the receiver has accepted another event since the last failure of an event in progress."""
        room = self._in_progress[number]
        return room.events[room.position].accepted_before not in (None, self._accepted)

    def accepted(self, number: int) -> bool:
        """Note that the receiver has accepted an event. Return False for a probe, which stays queued until its turn."""
        room = self._in_progress[number]
        room.last_refused = 0
        self._accepted += 1
        if room.position and not room.is_aside:
            room.accepted_probe, room.position = number, 0
            self.put_back(number)
            return False
        room.accepted_probe = None
        self.delivered(number)
        return True

    def delivered(self, number: int) -> None:
        """Remove an event that must not be sent any more, without a conclusion about the receiver."""
        room = self._in_progress.pop(number)
        del room.events[room.position]
        self._length -= 1
        self.aside_count -= room.is_aside
        if not (room.position or room.is_aside):
            room.failures = 0
        if room.events:
            self._ready.append(room)
        else:
            del self._rooms[room.key]

    def refused(self, number: int, now: float, wall: float, attempts: int) -> bool:
        """Note that the receiver has refused an event. Return True if the event has expired.

        After `attempts` refusals of a room's oldest event, probes follow. No event steps aside with fewer refusals.
        """
        room = self._in_progress[number]
        event = room.events[room.position]
        if room.is_aside or wall - event.created >= self._deadline:
            return self.failed(number, now, wall)
        event.refusals += 1
        event.accepted_before = self._accepted
        room.last_refused = max(room.last_refused, number)
        is_overtaken = room.accepted_probe is not None and room.accepted_probe > number
        if is_overtaken and event.refusals >= attempts:
            self.delivered(number)
            self._step_aside(event, room.order_key, now)
        elif is_overtaken:  # without a backoff, during which an outage could begin
            self.put_back(number)
        elif room.position or event.refusals >= attempts:
            room.advance()
            self.put_back(number)  # at once, so that an outage rarely ends just before a probe
        else:
            self._begin_backoff(self._in_progress.pop(number), now)
        return False

    def failed(self, number: int, now: float, wall: float) -> bool:
        """Schedule a retry of a failed event. Return True if the event has expired instead."""
        room = self._in_progress[number]
        event = room.events[room.position]
        if wall - event.created >= self._deadline:
            self.delivered(number)
            return True
        event.accepted_before = self._accepted
        room.accepted_probe = None
        del self._in_progress[number]
        if room.is_aside:
            room.advance()
            self._ready.append(room)
        else:
            self._begin_backoff(room, now)
        return False

    def postpone(self, number: int, now: float, seconds: float | None) -> None:
        """Take an event again after some time, because it could not be attempted. None: after its room's next backoff."""
        room = self._in_progress.pop(number)
        if seconds is None:
            self._begin_backoff(room, now)
        else:
            self._retry_at(room, now + seconds)

    def put_back(self, number: int) -> None:
        """Return an event to the front of the queue, as if it had not been taken."""
        self._ready.appendleft(self._in_progress.pop(number))

    def drop_until(self, number: int) -> int:
        """Drop the events up to the given number, except those being sent. Return how many were dropped."""
        before, in_progress = self._length, {room.key for room in self._in_progress.values()}
        for key, room in self._rooms.items():
            room.drop_until(number, keeps_current=key in in_progress)
        self._length = sum(len(room.events) for room in self._rooms.values())
        self.aside_count = sum(len(room.events) for room in self._rooms.values() if room.is_aside)
        return before - self._length

    def _step_aside(self, event: _Event, order_key: str, now: float) -> None:
        room = self._rooms.get((order_key, True))
        if room is None:
            room = self._rooms[order_key, True] = _RoomQueue(order_key, is_aside=True)
            self._begin_backoff(room, now)
        room.events.append(event)
        self._length += 1
        self.aside_count += 1

    def _begin_backoff(self, room: _RoomQueue, now: float) -> None:
        room.position, room.failed_at = 0, now
        room.failures += 1
        limit = MAX_ASIDE_BACKOFF_SECONDS if room.is_aside else MAX_BACKOFF_SECONDS
        self._retry_at(room, now + backoff(room.failures, self._random(), limit))

    def _retry_at(self, room: _RoomQueue, due: float) -> None:
        room.retry_at = due
        heapq.heappush(self._retries, (due, room.key))

    def _end_backoff(self, room: _RoomQueue) -> None:
        room.retry_at, room.needs_probe = None, False
        self._ready.append(room)


def backoff(failures: int, random: float, max_seconds: float = MAX_BACKOFF_SECONDS) -> float:
    """Return the delay before the next attempt, in seconds.

    The delay doubles with each failure, and half of it is random, so that rooms do not retry simultaneously.
    """
    limit = min(max_seconds, MIN_BACKOFF_SECONDS * 2.0 ** min(failures - 1, 30))
    return limit * (0.5 + random / 2)
