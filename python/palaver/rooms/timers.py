"""Timers of a node's sessions and rooms, and the throttle for frequent updates."""

import heapq
from collections.abc import Callable, Iterator
from typing import Final


class Timer:
    """Callback at a certain time. `cancel` may be called at any time, even after the callback has run."""

    __slots__ = ("_call", "_timers", "room", "when")

    def __init__(self, when: float, call: Callable[[], object], timers: TimerQueue, room: str | None) -> None:
        self.when = when
        self.room = room
        """Room whose share of a turn the callback uses, or None."""
        self._call: Callable[[], object] | None = call
        self._timers = timers

    def cancel(self) -> None:
        if self._call is not None:
            self._call = None
            self._timers.cancelled += 1

    @property
    def is_pending(self) -> bool:
        return self._call is not None

    def fire(self) -> None:
        call, self._call = self._call, None
        if call is not None:
            call()


class TimerQueue:
    """Heap of timers that the caller advances. Compacted when most timers are cancelled, so that they do not accumulate."""

    def __init__(self) -> None:
        self.cancelled = 0
        self._heap: list[tuple[float, int, Timer]] = []
        self._count = 0
        self._has_haste = False

    def __len__(self) -> int:
        return len(self._heap)

    def call_at(self, when: float, call: Callable[[], object], room: str | None = None) -> Timer:
        """Schedule a callback. A timer with a `room` runs after the work that already waits for that room."""
        timer = Timer(when, call, self, room)
        self._count += 1
        heapq.heappush(self._heap, (when, self._count, timer))
        if self.cancelled > 64 and self.cancelled > len(self._heap) // 2:
            self.compact()
        return timer

    def request_haste(self) -> None:
        """Ask the caller to advance the queue more often for a while, because clients wait for a series of timers."""
        self._has_haste = True

    def take_haste(self) -> bool:
        has_haste, self._has_haste = self._has_haste, False
        return has_haste

    def compact(self) -> None:
        """Remove the cancelled timers."""
        self._heap = [entry for entry in self._heap if entry[2].is_pending]
        heapq.heapify(self._heap)
        self.cancelled = 0

    def next_deadline(self) -> float | None:
        return self._heap[0][0] if self._heap else None

    def has_due(self, now: float) -> bool:
        """Return whether a timer is due. Drop the cancelled timers before the first such one."""
        heap = self._heap
        while heap and heap[0][0] <= now:
            if heap[0][2].is_pending:
                return True
            heapq.heappop(heap)
            self.cancelled = max(0, self.cancelled - 1)
        return False

    def pop_due(self, now: float) -> Iterator[Timer]:
        """Remove and yield the timers that are due, by time and then in order of creation. The caller must fire them."""
        while self.has_due(now):
            yield heapq.heappop(self._heap)[2]


UPDATES_PER_SECOND: Final = 10
UPDATES_AT_ONCE: Final = 100
"""Maximum burst of `participant_updated` webhook events per room."""


class RoomUpdateTokenBucket:
    """Token bucket for the `participant_updated` webhook events of one room, with the participants whose events are delayed."""

    def __init__(self) -> None:
        self.pending: dict[str, None] = {}
        """Ids of the peers whose `participant_updated` event is delayed, oldest first."""
        self.is_scheduled = False
        """Whether a timer is pending that will report the delayed changes."""
        self._full_at = 0.0
        """Time when the bucket will be full again."""

    @property
    def next_time(self) -> float:
        """Earliest time at which the token bucket admits the next event."""
        return self._full_at - (UPDATES_AT_ONCE - 1) / UPDATES_PER_SECOND - 1e-6  # tolerance for rounding errors

    def admit(self, now: float) -> bool:
        """Return whether an event may be sent now, and count it if so."""
        if now < self.next_time:
            return False
        self._full_at = max(self._full_at, now) + 1 / UPDATES_PER_SECOND
        return True
