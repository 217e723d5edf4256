"""Order of events for one receiver, with backoff after failures. `now` is in seconds of the monotonic clock.

Only one event per room is in progress at a time, and the next one follows when it has arrived or expired. Events of a room
therefore arrive in order, and rooms do not delay each other.

An error status can mean that the receiver refuses one event, or that it is out of order. To tell these apart, a sender may
report it with `refused`, and the queue then probes with the room's later events:

| the receiver | conclusion | effect |
|---|---|---|
| refuses them, too | an outage | all events stay |
| accepts one, and then still refuses an earlier one | a refusal | the earlier event is discarded |
| accepts one, and then an earlier one | the outage has just ended | the probe is repeated at its place in the order |
"""

from __future__ import annotations

import heapq
from bisect import bisect_right
from collections import deque
from collections.abc import Callable
from typing import Final

from msgspec import Struct, field

MIN_BACKOFF_SECONDS: Final = 0.5
MAX_BACKOFF_SECONDS: Final = 60.0
"""Maximum backoff, in seconds. Short enough to recover soon after an outage without overloading the receiver."""
REPEATED_EVENTS: Final = 4
"""Number of a room's oldest events that each round of probes repeats. Later ones are probes only once, which bounds the
load on a receiver that refuses everything."""


class _Event(Struct, gc=False):
    number: int
    created: float
    refusals: int = 0


class _RoomQueue(Struct):
    order_key: str
    events: deque[_Event] = field(default_factory=deque)
    position: int = 0
    """Index of the event that is in progress or next. Above 0, the event is a probe."""
    failures: int = 0
    retry_at: float | None = None
    needs_probe: bool = False
    """Whether the receiver has refused all events, so that a new one ends the backoff."""
    last_refused: int = 0
    """Highest number that the receiver has refused since it last accepted an event."""
    accepted_probe: int | None = None

    def advance(self) -> None:
        """Move `position` to the next probe, or beyond the last event."""
        self.position += 1
        if self.position == REPEATED_EVENTS:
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

    After `take_next`, the caller must call `accepted`, `delivered`, `refused`, `failed` or `put_back` for the event.
    `random()` returns a random number from 0 to 1. An event that fails `deadline` seconds after its creation or later expires.
    """

    def __init__(self, deadline: float, random: Callable[[], float]) -> None:
        self._deadline = deadline
        self._random = random
        self._rooms: dict[str, _RoomQueue] = {}
        self._ready: deque[_RoomQueue] = deque()
        self._retries: list[tuple[float, str]] = []
        self._in_progress: dict[int, _RoomQueue] = {}
        self._length = 0

    def __len__(self) -> int:
        return self._length

    def oldest(self) -> float | None:
        """Return the creation time of the oldest queued event, or None."""
        return min((room.events[0].created for room in self._rooms.values() if room.events), default=None)

    def add(self, number: int, order_key: str, created: float) -> None:
        """Queue an event behind those with the same `order_key`, whose numbers must be lower. `created` is a Unix time."""
        self._length += 1
        room = self._rooms.get(order_key)
        if room is None:
            room = self._rooms[order_key] = _RoomQueue(order_key)
            self._ready.append(room)
        elif room.needs_probe:
            self._end_backoff(room)
        room.events.append(_Event(number, created))

    def take_next(self, now: float) -> int | None:
        """Return the number of the next event to send, or None if none is due."""
        while self._retries and self._retries[0][0] <= now:
            due, order_key = heapq.heappop(self._retries)
            if (room := self._rooms.get(order_key)) is not None and room.retry_at == due:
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
                del self._rooms[room.order_key]
        return None

    def next_due(self) -> float | None:
        """Return the time of the next retry, or None if there is none."""
        return self._retries[0][0] if self._retries else None

    def has_arrived(self, number: int) -> bool:
        """Return whether an event in progress was accepted as a probe, and must not be sent again."""
        return self._in_progress[number].accepted_probe == number

    def accepted(self, number: int) -> bool:
        """Note that the receiver has accepted an event. Return False for a probe, which stays queued until its turn."""
        room = self._in_progress[number]
        room.last_refused = 0
        if room.position:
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
        if not room.position:
            room.failures = 0
        if room.events:
            self._ready.append(room)
        else:
            del self._rooms[room.order_key]

    def refused(self, number: int, now: float, wall: float, attempts: int) -> bool:
        """Note that the receiver has refused an event, and return True if the event is discarded.

        After `attempts` refusals of a room's oldest event, probes follow. No event is discarded early with fewer refusals.
        """
        room = self._in_progress[number]
        event = room.events[room.position]
        event.refusals += 1
        room.last_refused = max(room.last_refused, number)
        is_overtaken = room.accepted_probe is not None and room.accepted_probe > number
        if wall - event.created >= self._deadline or (is_overtaken and event.refusals >= attempts):
            self.delivered(number)
            return True
        del self._in_progress[number]
        if is_overtaken:  # without a backoff, during which an outage could begin
            self._ready.appendleft(room)
        elif room.position or event.refusals >= attempts:
            room.advance()
            self._ready.appendleft(room)  # at once, so that an outage rarely ends just before a probe
        else:
            self._begin_backoff(room, now)
        return False

    def failed(self, number: int, now: float, wall: float) -> bool:
        """Schedule a retry of a failed event. Return True if the event has expired instead."""
        room = self._in_progress[number]
        room.accepted_probe = None
        if wall - room.events[room.position].created >= self._deadline:
            self.delivered(number)
            return True
        del self._in_progress[number]
        self._begin_backoff(room, now)
        return False

    def put_back(self, number: int) -> None:
        """Return an event to the front of the queue, as if it had not been taken."""
        self._ready.appendleft(self._in_progress.pop(number))

    def drop_until(self, number: int) -> int:
        """Drop the events up to the given number, except those being sent. Return how many were dropped."""
        before, in_progress = self._length, {room.order_key for room in self._in_progress.values()}
        for room in self._rooms.values():
            room.drop_until(number, keeps_current=room.order_key in in_progress)
        self._length = sum(len(room.events) for room in self._rooms.values())
        return before - self._length

    def _begin_backoff(self, room: _RoomQueue, now: float) -> None:
        room.position = 0
        room.failures += 1
        room.retry_at = now + backoff(room.failures, self._random())
        heapq.heappush(self._retries, (room.retry_at, room.order_key))

    def _end_backoff(self, room: _RoomQueue) -> None:
        room.retry_at, room.needs_probe = None, False
        self._ready.append(room)


def backoff(failures: int, random: float) -> float:
    """Return the delay before the next attempt, in seconds.

    The delay doubles with each failure, and half of it is random, so that rooms do not retry simultaneously.
    """
    limit = min(MAX_BACKOFF_SECONDS, MIN_BACKOFF_SECONDS * 2.0 ** min(failures - 1, 30))
    return limit * (0.5 + random / 2)
