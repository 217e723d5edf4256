"""Scheduler with virtual time, which advances only on request, and a processor on which work takes such time."""

import heapq
from collections import deque
from collections.abc import Callable
from functools import partial
from itertools import count, cycle


class VirtualTime:
    def __init__(self, now: float = 0.0) -> None:
        self.now = now
        self._calls: list[tuple[float, int, Callable[[], None]]] = []
        self._order = count()

    def later(self, seconds: float, call: Callable[[], None]) -> None:
        heapq.heappush(self._calls, (self.now + seconds, next(self._order), call))

    def step(self) -> bool:
        """Run the next call. Return whether there was one."""
        if not self._calls:
            return False
        when, _, call = heapq.heappop(self._calls)
        self.now = max(self.now, when)  # a test may have advanced the time
        call()
        return True

    def run(self, seconds: float) -> None:
        """Run all calls of the next `seconds`."""
        end = self.now + seconds
        while self._calls and self._calls[0][0] <= end:
            self.step()
        self.now = end


class Processor:
    """Event loop on one core, where each call delays all others by the time that it spends.

    As in libuv, two phases alternate: the timers and input that have arrived, and the calls that these have scheduled.
    """

    def __init__(self, clock: VirtualTime) -> None:
        self.slowdown = 0.0
        """Factor by which work takes longer than on a real core. With 0, work takes no time."""
        self._clock = clock
        self._input: list[Callable[[], object]] = []
        self._scheduled: list[Callable[[], object]] = []
        self._phases = cycle((self._input, self._scheduled))
        self._current: deque[Callable[[], object]] = deque()
        """Remaining calls of the current phase."""
        self._busy_until = clock.now
        self._is_awake = self._is_suspended = False

    @property
    def now(self) -> float:
        """Time at this processor, which includes what the current call has spent."""
        return max(self._clock.now, self._busy_until)

    def spend(self, seconds: float) -> None:
        self._busy_until = self.now + seconds * self.slowdown

    def handle_input(self, call: Callable[[], object]) -> None:
        self._input.append(call)
        self._wake()

    def later(self, seconds: float, call: Callable[[], object]) -> None:
        if seconds:
            self._clock.later(self.now - self._clock.now + seconds, partial(self.handle_input, call))
        else:
            self._scheduled.append(call)
            self._wake()

    def suspend(self) -> None:
        self._is_suspended = True

    def resume(self) -> None:
        self._is_suspended = False
        self._wake()

    def _wake(self) -> None:
        if not self._is_awake:
            self._is_awake = True
            self._clock.later(self.now - self._clock.now, self._work)

    def _work(self) -> None:
        if self._is_suspended:
            self._is_awake = False
            return
        self._busy_until = began = self._clock.now
        while self._busy_until == began and (self._current or self._input or self._scheduled):
            if self._current:
                self._current.popleft()()
            else:
                phase = next(self._phases)
                self._current += phase
                phase.clear()
        self._is_awake = False
        if self._busy_until > began:
            self._wake()
