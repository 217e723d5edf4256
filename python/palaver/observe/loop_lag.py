"""Moving average of the event loop's lag. Reads no clock: a periodic timer reports its intervals."""

import math
from typing import Final

AVERAGED_SECONDS: Final = 1.0
"""Time constant of the average, in seconds. The effect of a stall falls to about one third in this time."""


class LoopLag:
    """Event loop lag as a time-weighted moving average, so that one long stall counts as much as all the ticks it delayed."""

    def __init__(self, tick_seconds: float) -> None:
        self.seconds = 0.0
        """Average lag of the event loop, in seconds."""
        self.longest = 0.0
        """Longest stall since the start, in seconds."""
        self._tick = tick_seconds

    @property
    def share(self) -> float:
        """Fraction of time in which the loop is late, from 0 to 1."""
        return self.seconds / (self._tick + self.seconds)

    def record_tick(self, elapsed: float, planned: float | None = None) -> float:
        """Record that a timer of `planned` seconds, by default `tick_seconds`, has fired after `elapsed`. Return the average."""
        late = max(0.0, elapsed - (self._tick if planned is None else planned))
        weight = 1 - math.exp(-elapsed / AVERAGED_SECONDS)
        self.seconds += weight * (late - self.seconds)
        self.longest = max(self.longest, late)
        return self.seconds
