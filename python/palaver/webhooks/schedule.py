"""Order of events for one receiver, with backoff after failures. `now` is in seconds of the monotonic clock.

Only one event per room is in progress at a time, and the next one follows when it has arrived or expired. Events of a room
therefore arrive in order, and rooms do not delay each other.
"""

from __future__ import annotations

import heapq
from collections import deque
from collections.abc import Callable
from typing import Final

MIN_BACKOFF_SECONDS: Final = 0.5
MAX_BACKOFF_SECONDS: Final = 60.0
"""Maximum backoff, in seconds. Short enough to recover soon after an outage without overloading the receiver."""


class DeliveryQueue:
    """Queue of events for one receiver.

    After `take_next`, the caller must call `delivered`, `failed` or `put_back` for the event. `random()` returns a random
    number from 0 to 1. An event that fails `deadline` seconds after its creation or later expires.
    """

    def __init__(self, deadline: float, random: Callable[[], float]) -> None:
        self._deadline = deadline
        self._random = random
        self._rooms: dict[str, deque[tuple[int, float]]] = {}
        """Number and creation time of the queued events by room incarnation, oldest first."""
        self._ready: deque[str] = deque()
        self._retries: list[tuple[float, str]] = []
        self._failures: dict[str, int] = {}
        self._in_progress: dict[int, str] = {}
        self._length = 0

    def __len__(self) -> int:
        return self._length

    def oldest(self) -> float | None:
        """Return the creation time of the oldest queued event, or None."""
        return min((queue[0][1] for queue in self._rooms.values() if queue), default=None)

    def add(self, number: int, incarnation: str, created: float) -> None:
        """Queue an event. Numbers must be ascending. `created` is in seconds since the Unix epoch."""
        self._length += 1
        queue = self._rooms.get(incarnation)
        if queue is None:
            queue = self._rooms[incarnation] = deque()
            self._ready.append(incarnation)
        queue.append((number, created))

    def take_next(self, now: float) -> int | None:
        """Return the number of the next event to send, or None if none is due."""
        while self._retries and self._retries[0][0] <= now:
            self._ready.append(heapq.heappop(self._retries)[1])
        while self._ready:
            incarnation = self._ready.popleft()
            queue = self._rooms[incarnation]
            if queue:
                number = queue[0][0]
                self._in_progress[number] = incarnation
                return number
            self._drop(incarnation)  # all events of this room were dropped by `drop_until`
        return None

    def next_due(self) -> float | None:
        """Return the time of the next retry, or None if there is none."""
        return self._retries[0][0] if self._retries else None

    def delivered(self, number: int) -> None:
        """Remove an event that has arrived or must not be sent any more."""
        incarnation = self._in_progress.pop(number)
        queue = self._rooms[incarnation]
        queue.popleft()
        self._length -= 1
        self._failures.pop(incarnation, None)
        if queue:
            self._ready.append(incarnation)
        else:
            self._drop(incarnation)

    def failed(self, number: int, now: float, wall: float) -> bool:
        """Schedule a retry of a failed event. Return True if the event has expired instead."""
        incarnation = self._in_progress[number]
        if wall - self._rooms[incarnation][0][1] >= self._deadline:
            self.delivered(number)
            return True
        del self._in_progress[number]
        failures = self._failures[incarnation] = self._failures.get(incarnation, 0) + 1
        heapq.heappush(self._retries, (now + backoff(failures, self._random()), incarnation))
        return False

    def put_back(self, number: int) -> None:
        """Return an event to the front of the queue, as if it had not been taken."""
        self._ready.appendleft(self._in_progress.pop(number))

    def drop_until(self, number: int) -> int:
        """Drop the events up to the given number, except those being sent. Return how many were dropped."""
        before, in_progress = self._length, set(self._in_progress.values())
        for incarnation, queue in self._rooms.items():
            head = queue.popleft() if incarnation in in_progress else None
            while queue and queue[0][0] <= number:
                queue.popleft()
                self._length -= 1
            if head is not None:
                queue.appendleft(head)
        return before - self._length

    def _drop(self, incarnation: str) -> None:
        del self._rooms[incarnation]
        self._failures.pop(incarnation, None)


def backoff(failures: int, random: float) -> float:
    """Return the delay before the next attempt, in seconds.

    The delay doubles with each failure, and half of it is random, so that rooms do not retry simultaneously.
    """
    limit = min(MAX_BACKOFF_SECONDS, MIN_BACKOFF_SECONDS * 2.0 ** min(failures - 1, 30))
    return limit * (0.5 + random / 2)
