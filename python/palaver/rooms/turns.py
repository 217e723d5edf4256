"""Limits on the part of each turn of the event loop that one room, and all rooms together, may use."""

import math
from collections import deque
from collections.abc import Callable, Iterable, Iterator
from typing import Final

SHARE_SECONDS: Final = 0.025
"""Time after which a room begins no further step in the same turn of the event loop, in seconds. Each turn ends with a
write to every socket that has events, so a shorter share multiplies the writes of a busy room."""
BUDGET_SECONDS: Final = 0.075
"""Time after which no room begins further urgent work in the same turn, in seconds. A heartbeat that crosses a link takes three
turns, and must return well within the 1.5 s after which clients and members suspect the node."""
BACKGROUND_SECONDS: Final = 0.025
"""Time of each turn for the background work of all rooms together, in seconds. Separate from BUDGET_SECONDS, so that neither
kind of work can starve the other."""
CARRY_OVER_SECONDS: Final = 0.001
"""Time below which the work of a turn also counts for the next turn, in seconds. A lightly loaded node thereby saves the callback
that resets the budget after most requests."""
ITEMS_PER_STEP: Final = 50
"""Number of participants that a bulk operation handles in one step. An operation on a smaller room is never interrupted."""

NO_ROOM: Final = ""
"""Name of the share of all clients that have not asked for a room yet."""

Steps = Iterator[None]
"""Work that yields wherever it may be interrupted until a later turn."""


def in_steps[T](items: Iterable[T], handle: Callable[[T], object]) -> Steps:
    """Call `handle` for each item, and yield after every ITEMS_PER_STEP items."""
    for number, item in enumerate(items, 1):
        handle(item)
        if not number % ITEMS_PER_STEP:
            yield


class TurnScheduler:
    """Scheduler that gives a room SHARE_SECONDS of a turn of the event loop, and all rooms BUDGET_SECONDS.

    Further work of a room waits in its queue, in order, and the waiting rooms take turns. Heartbeats of clients and links run in
    between, so that busy rooms do not make the node seem dead. The name None stands for the timers that belong to no room.

    A *sparse* room is one whose only waiting work is a single message of a participant. Sparse rooms go first for SHARE_SECONDS
    of each turn, so that they do not wait for a whole round of busy rooms (as in FQ-CoDel, RFC 8290 § 4.2).

    *Background work* is work that no client waits for, such as the aftermath of a lost node. It has BACKGROUND_SECONDS per turn.
    Once urgent work is queued for a room, the room's earlier background work is urgent, too.

    A *bulk operation* restores, merges or closes a room, resynchronizes its media, or mutes everybody. The operation precedes all
    work that waits for the room. Code that does not wait in the room's queue must call `after_operation` or `finish_operation`
    before it relies on the room's state.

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
        self.sparse_rooms: dict[str | None, None] = {}
        """Sparse rooms, oldest first. The caller adds a room, and removes the room when a further message arrives."""
        self.is_budget_spent = False
        """Whether the urgent work of all rooms must wait for the next turn."""
        self.is_paused = False
        self.served_room: str | None = None
        """Room whose waiting work is running now."""
        self.delay_seconds = 0.0
        """Longest wait of a room that the latest turn has skipped for lack of budget, in seconds."""
        self._soon = soon
        self._may_run = may_run
        self._urgent: dict[str | None, float] = {}
        """Rooms whose queues are urgent, in the order of their turns, with the times since which they wait."""
        self._background: dict[str | None, None] = {}
        """All other rooms with a queue, oldest first."""
        self._spent: dict[str | None, float] = {}
        """Time that each room has used in this turn, in seconds."""
        self._urgent_seconds = self._background_seconds = 0.0
        self._now = 0.0
        """Latest reading of `clock`."""
        self._share_ends_at = 0.0
        """Reading of `clock` at which the running steps have used up their room's share."""
        self._is_scheduled = False

    @property
    def background_rooms(self) -> int:
        """Number of rooms whose background work waits."""
        return len(self._background)

    def must_wait(self, room: str | None, *, is_urgent: bool = True) -> bool:
        """Return whether new work for a room has to wait for a later turn."""
        is_spent = self.is_budget_spent if is_urgent else self._background_seconds >= BACKGROUND_SECONDS
        return is_spent or room in self.queues

    def is_share_spent(self) -> bool:
        """Return whether the waiting work that is running now must yield, because its room has used up its share."""
        return self.clock() >= self._share_ends_at

    def charge(self, room: str | None, began: float, is_urgent: bool = True) -> None:
        """Count the time since the reading `began` of `clock` against a room's share and the budget of this turn."""
        self._now = self.clock()
        if seconds := self._now - began:
            spent = self._spent[room] = self._spent.get(room, 0.0) + seconds
            if is_urgent:
                self._urgent_seconds += seconds
                self.is_budget_spent = self._urgent_seconds >= BUDGET_SECONDS
            else:
                self._background_seconds += seconds
            if spent >= SHARE_SECONDS:
                self._queue_of(room, is_urgent)
            if not self._is_scheduled and self._urgent_seconds + self._background_seconds >= CARRY_OVER_SECONDS:
                self._schedule()

    def call(self, room: str | None, work: Callable[[], object], *, is_urgent: bool = True) -> None:
        """Call `work` now if there is time left in this turn, and otherwise after the room's waiting work."""
        if self.must_wait(room, is_urgent=is_urgent):
            self.defer(room, in_steps([work], lambda work: work()), is_urgent=is_urgent)
        else:
            began = self.clock()
            work()
            self.charge(room, began, is_urgent)

    def run(self, room: str | None, steps: Steps) -> None:
        """Run steps as far as there is time left in this turn, and the rest in later turns."""
        if self.must_wait(room):
            self.defer(room, steps)
        else:
            self._start(room, steps, is_urgent=True)

    def defer(self, room: str | None, steps: Steps, *, is_urgent: bool = True) -> None:
        """Run steps in later turns, after the room's waiting work."""
        self._queue_of(room, is_urgent).append(steps)
        self.wake()

    def prioritize(self, room: str | None) -> None:
        """Make the waiting work of a room urgent, because somebody now waits for it."""
        if room in self._background:
            del self._background[room]
            self._urgent[room] = self._now

    def wake(self) -> None:
        """Continue the waiting work in the next turn."""
        if self.queues and not self._is_scheduled:
            self._schedule()

    def pause(self) -> None:
        """Make all new and waiting work wait until `resume`."""
        self.is_paused = self.is_budget_spent = True
        self._urgent_seconds = self._background_seconds = math.inf

    def resume(self) -> None:
        """End a pause with the next turn."""
        self.is_paused = False
        if not self._is_scheduled:
            self._schedule()

    # --- bulk operations ---

    def begin_operation(self, room: str, steps: Steps, *, is_urgent: bool = True) -> None:
        """Start a bulk operation. The first step of an urgent one runs at once, even if the room has used up its share."""
        self.finish_operation(room)
        operation = self.operations[room] = _BulkOperation(steps, lambda: self.operations.pop(room, None))
        if is_urgent or self._background_seconds < BACKGROUND_SECONDS:
            self._start(room, operation, is_urgent=is_urgent)
        else:
            self._queue_of(room, is_urgent).appendleft(operation)
            self.wake()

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

    def _queue_of(self, room: str | None, is_urgent: bool) -> deque[Steps]:
        if room not in self.queues:
            self.queues[room], self._background[room] = deque(), None
        if is_urgent:
            self.prioritize(room)
        return self.queues[room]

    def _start(self, room: str | None, steps: Steps, *, is_urgent: bool) -> None:
        if not self._advance(room, steps, is_urgent):
            self._queue_of(room, is_urgent).appendleft(steps)
            self.wake()

    def _advance(self, room: str | None, steps: Steps, is_urgent: bool) -> bool:
        """Run at least one step, and more until the room's share is used up. Return whether the steps have ended."""
        began, outer_ends_at = self.clock(), self._share_ends_at  # a step may start a bulk operation
        self._share_ends_at = began + SHARE_SECONDS - self._spent.get(room, 0.0)
        try:
            return all(not self.is_share_spent() for _ in steps)
        finally:
            self._share_ends_at = outer_ends_at
            self.charge(room, began, is_urgent)

    def _schedule(self) -> None:
        self._is_scheduled = True
        self._soon(self._begin_turn)

    def _begin_turn(self) -> None:
        if self.is_paused:
            self._is_scheduled = False
            return
        self._spent.clear()
        self._urgent_seconds = self._background_seconds = self.delay_seconds = 0.0
        self.is_budget_spent = False
        if not self.queues or not self._may_run():
            self._is_scheduled = False
            return
        try:
            while self.sparse_rooms and self._urgent_seconds < SHARE_SECONDS:
                self._drain(next(iter(self.sparse_rooms)), is_urgent=True)
            for room, since in [*self._urgent.items()]:
                if self.is_budget_spent:
                    self.delay_seconds = self._now - since
                    break
                self._drain(room, is_urgent=True)
                if self._urgent.pop(room, None) is not None:
                    self._urgent[room] = self._now
            for room in [*self._background]:
                if self._background_seconds >= BACKGROUND_SECONDS:
                    break
                self._drain(room, is_urgent=False)
        finally:
            self.served_room = None
            # Scheduled last, so that the writes which this work has scheduled precede the next share.
            self._schedule()

    def _drain(self, room: str | None, *, is_urgent: bool) -> None:
        queue, self.served_room = self.queues[room], room
        self.sparse_rooms.pop(room, None)
        while self._spent.get(room, 0.0) < SHARE_SECONDS:
            if not queue:
                del self.queues[room]
                self._urgent.pop(room, None)
                self._background.pop(room, None)
                return
            steps = queue.popleft()
            if not self._advance(room, steps, is_urgent):
                has_begun_operation = bool(queue) and room is not None and queue[0] is self.operations.get(room)
                queue.insert(int(has_begun_operation), steps)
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
