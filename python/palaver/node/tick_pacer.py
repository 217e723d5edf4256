"""Pace of a node's timers, which is slower the less the node has to do."""

import asyncio
import math
import time
from typing import Final

from palaver.base.ticks import TICK_SECONDS, seconds_until_tick

IDLE_TICK_SECONDS: Final = 0.25
"""Interval of the tick of a node without clients, in seconds. A longer gap between two checks would pass for a stall."""
HURRIED_TICK_SECONDS: Final = 0.05
"""Interval of the tick while work waits for it, as under overload or after a change of the members, in seconds."""
HURRY_SECONDS: Final = 1.0
"""Default time for which the tick stays short after its last cause, in seconds."""
SETTLING_SECONDS: Final = 10.0
"""Time for which the tick stays short after the start and after a change of a link, in seconds. Elections need many ticks."""


class TickPacer:
    """Timer of one task, which ticks with the process's other periodic work."""

    def __init__(self) -> None:
        self._hurried_until = -math.inf
        self.ticked_at = self._due_at = time.monotonic()
        self._tick: asyncio.Future[None] | None = None
        self._timer: asyncio.TimerHandle | None = None

    @property
    def is_hurried(self) -> bool:
        return time.monotonic() < self._hurried_until

    def hurry(self, seconds: float = HURRY_SECONDS) -> None:
        """Use the shortest interval for some time, also for the current wait."""
        now = time.monotonic()
        self._hurried_until = max(self._hurried_until, now + seconds)
        if self._timer is not None and self._due_at > now + HURRIED_TICK_SECONDS:
            self._timer.cancel()
            self._schedule(HURRIED_TICK_SECONDS)

    async def wait(self, *, is_idle: bool) -> tuple[float, float]:
        """Wait for the next tick. Return the time since the previous one, and how much of it was planned, in seconds."""
        self._tick = asyncio.get_running_loop().create_future()
        self._schedule(HURRIED_TICK_SECONDS if self.is_hurried else IDLE_TICK_SECONDS if is_idle else TICK_SECONDS)
        try:
            await self._tick
        finally:
            if self._timer is not None:
                self._timer.cancel()
            self._timer = None
        before, self.ticked_at = self.ticked_at, time.monotonic()
        return self.ticked_at - before, self._due_at - before

    def _schedule(self, interval: float) -> None:
        delay = seconds_until_tick(interval)
        self._due_at = time.monotonic() + delay
        self._timer = asyncio.get_running_loop().call_later(delay, self._wake)

    def _wake(self) -> None:
        if self._tick is not None and not self._tick.done():
            self._tick.set_result(None)
