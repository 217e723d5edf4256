"""Limit on the part of each turn of the event loop that one room may use."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Iterable, Iterator
from typing import Final, TypeVar

SHARE_SECONDS: Final = 0.025
"""Time after which a room begins no further step in the same turn of the event loop, in seconds. Each turn ends with a
write to every socket that has events, so a shorter share multiplies the writes of a busy room."""
ITEMS_PER_STEP: Final = 50
"""Number of participants that a bulk operation handles in one step. An operation on a smaller room is never interrupted."""

NO_ROOM: Final = ""
"""Name of the share of all clients that have not asked for a room yet."""

Steps = Iterator[None]
"""Work that yields wherever it may be interrupted until a later turn."""

T = TypeVar("T")


def in_steps(items: Iterable[T], handle: Callable[[T], object]) -> Steps:
    """Call `handle` for each item, and yield after every ITEMS_PER_STEP items."""
    for number, item in enumerate(items, 1):
        handle(item)
        if not number % ITEMS_PER_STEP:
            yield


class TurnScheduler:
    """Scheduler that gives each room SHARE_SECONDS of a turn of the event loop. Further work of the room waits, in order.

    Other rooms and the heartbeats of links run in between, so that a busy room neither delays them nor makes the node seem dead.
    The name None stands for the timers that belong to no room.

    A *bulk operation* restores, merges or closes a room, or resynchronizes its media. The operation precedes all work that waits
    for the room. Code that does not wait in the room's queue must call `after_operation` or `finish_operation` before it relies
    on the room's state.

    `clock` measures work, in seconds, and `soon` schedules a call for the next turn. With the defaults, no work ever waits. While
    `may_run` returns False, waiting work stays queued; the caller must call `wake` afterwards.
    """

    def __init__(
        self,
        clock: Callable[[], float] = lambda: 0.0,
        soon: Callable[[Callable[[], object]], object] = lambda call: None,
        may_run: Callable[[], bool] = lambda: True,
    ) -> None:
        self.clock = clock
        self.queues: dict[str | None, deque[Steps]] = {}
        """Waiting work by room. A room has a queue, which may be empty, as long as new work for the room must wait."""
        self.operations: dict[str, _BulkOperation] = {}
        """Unfinished bulk operations by room."""
        self._soon = soon
        self._may_run = may_run
        self._spent: dict[str | None, float] = {}
        """Time that each room has used in this turn, in seconds."""
        self._is_scheduled = False

    def charge(self, room: str | None, began: float) -> None:
        """Count the time since the reading `began` of `clock` against a room's share of this turn."""
        seconds = self.clock() - began
        if seconds:
            spent = self._spent[room] = self._spent.get(room, 0.0) + seconds
            if spent >= SHARE_SECONDS:
                self.queues.setdefault(room, deque())
            if not self._is_scheduled:
                self._schedule()

    def call(self, room: str | None, work: Callable[[], object]) -> None:
        """Call `work` now if the room has time left in this turn, and otherwise after the room's waiting work."""
        if room in self.queues:
            self.defer(room, in_steps([work], lambda work: work()))
        else:
            began = self.clock()
            work()
            self.charge(room, began)

    def run(self, room: str | None, steps: Steps) -> None:
        """Run steps as far as the room has time left in this turn, and the rest in later turns."""
        if room in self.queues:
            self.defer(room, steps)
        else:
            self._start(room, steps)

    def defer(self, room: str | None, steps: Steps) -> None:
        """Run steps in later turns, after the room's waiting work."""
        self.queues.setdefault(room, deque()).append(steps)
        self.wake()

    def wake(self) -> None:
        """Continue the waiting work in the next turn."""
        if self.queues and not self._is_scheduled:
            self._schedule()

    # --- bulk operations ---

    def begin_operation(self, room: str, steps: Steps) -> None:
        """Start a bulk operation. The first step runs at once, even if the room has used up its share."""
        self.finish_operation(room)
        operation = self.operations[room] = _BulkOperation(steps, lambda: self.operations.pop(room, None))
        self._start(room, operation)

    def after_operation(self, room: str, callback: Callable[[], object]) -> None:
        """Call `callback` when the room's bulk operation has ended, or now if there is none."""
        if room in self.operations:
            self.operations[room].callbacks.append(callback)
        else:
            callback()

    def finish_operation(self, room: str) -> None:
        """Run the rest of a room's bulk operation without interruption, for a rare caller that cannot wait."""
        while (operation := self.operations.get(room)) is not None and not operation.is_running:
            next(operation, None)

    # --- turns ---

    def _start(self, room: str | None, steps: Steps) -> None:
        if not self._advance(room, steps):
            self.queues.setdefault(room, deque()).appendleft(steps)
            self.wake()

    def _advance(self, room: str | None, steps: Steps) -> bool:
        """Run at least one step, and more until the room's share is used up. Return whether the steps have ended."""
        spent, began = self._spent.get(room, 0.0), self.clock()
        try:
            return all(spent + self.clock() - began < SHARE_SECONDS for _ in steps)
        finally:
            self.charge(room, began)

    def _schedule(self) -> None:
        self._is_scheduled = True
        self._soon(self._begin_turn)

    def _begin_turn(self) -> None:
        self._spent.clear()
        if not self.queues or not self._may_run():
            self._is_scheduled = False
            return
        try:
            for room in [*self.queues]:
                self._drain(room)
        finally:
            # Scheduled last, so that the writes which this work has scheduled precede the next share.
            self._schedule()

    def _drain(self, room: str | None) -> None:
        queue = self.queues[room]
        while self._spent.get(room, 0.0) < SHARE_SECONDS:
            if not queue:
                del self.queues[room]
                return
            steps = queue.popleft()
            if not self._advance(room, steps):
                queue.appendleft(steps)
                return


class _BulkOperation:
    """Steps of a bulk operation, and the callbacks that wait for its end. The operation also ends if a step raises."""

    def __init__(self, steps: Steps, on_end: Callable[[], object]) -> None:
        self._steps = steps
        self.callbacks = [on_end]
        self.is_running = False
        """Whether a step is on the call stack."""

    def __iter__(self) -> Steps:
        return self

    def __next__(self) -> None:
        self.is_running = True
        try:
            next(self._steps)
        except BaseException:  # includes StopIteration
            callbacks, self.callbacks = self.callbacks, []
            for callback in callbacks:
                callback()
            raise
        finally:
            self.is_running = False
