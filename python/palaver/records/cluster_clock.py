"""The time by which a node of a cluster dates and expires records, rules and messages, also while its system clock is wrong."""

import math
from collections.abc import Callable, Collection
from typing import Final, NamedTuple

from palaver.protocol.errors import ProtocolError

MAX_CLOCK_SKEW_SECONDS: Final = 10.0
"""Greatest difference between two clocks that agree, in seconds. With NTP, clocks differ by milliseconds."""
ALONE_SECONDS: Final = 600.0
"""Time without other machines after which a node trusts its system clock, in seconds. A suspend looks like a jump, too."""
CHECK_SECONDS: Final = 1.0
"""Change of the system clock after which it is compared with the monotonic clock again, in seconds."""


class ClockStep(NamedTuple):
    """Change of a node's time to that of most machines."""

    seconds: float
    is_correction: bool
    """Whether the time before was wrong: no majority had confirmed that time, or the step undoes the previous one."""


class ClusterClock:
    """System clock without the jumps that most machines have not made. The caller must call `compare` regularly.

    | situation | time |
    |---|---|
    | most linked machines, including this one, agree with the system clock | the system clock |
    | they have never done so, but agree with each other | their time |
    | no other machine has been linked within ALONE_SECONDS | the system clock |
    | otherwise | the time so far, continued by the monotonic clock |

    Once the system clock has been confirmed, other machines alone cannot move the time, and so cannot make records expire.
    """

    def __init__(self, system: Callable[[], float], monotonic: Callable[[], float]) -> None:
        self._system, self._monotonic = system, monotonic
        self.tolerance = MAX_CLOCK_SKEW_SECONDS
        self.error = 0.0
        """Time by which the system clock was ahead of the latest result of `now`, in seconds."""
        self.jumps = 0
        """Number of jumps of the system clock."""
        self._base = system() - monotonic()
        self._checked_at = self._check_at = self._alone_at = -math.inf
        self._is_confirmed = False
        self._last_step = 0.0
        self._lag = 0.0
        """Time by which all other machines are ahead of a time that no majority has confirmed, in seconds."""

    def now(self) -> float:
        """Return the seconds since the Unix epoch."""
        system = self._system()
        if not self._checked_at <= system < self._check_at:
            self._check_for_jump(system)
        return system - self.error

    def _check_for_jump(self, system: float) -> None:
        self._checked_at, self._check_at = system, system + CHECK_SECONDS
        monotonic = self._monotonic()
        before, self._base = self._base, system - monotonic
        if not self._agree(before, self._base):
            self.jumps += 1
            self.error += self._base - before
        if monotonic >= self._alone_at or self._agree(self.error, 0.0):
            self.error = 0.0

    def compare(self, others: Collection[float]) -> ClockStep | None:
        """Choose the time, and return its change, if any. `others` has each machine's system time minus this monotonic time."""
        self._check_for_jump(self._system())
        self._lag = 0.0
        if not others:
            return None
        self._alone_at = self._monotonic() + ALONE_SECONDS
        bases, before, was_confirmed = sorted([self._base, *others]), self.error, self._is_confirmed
        median = bases[len(bases) // 2]
        if self._has_majority(self._base, bases):
            self.error, self._is_confirmed = 0.0, True
        elif not was_confirmed and self._has_majority(median, bases) and not self._agree(median, self._base - before):
            self.error = self._base - median
        if not self._is_confirmed:
            self._lag = min(others) - (self._base - self.error)
        if self._agree(before, self.error):
            return None
        previous, self._last_step = self._last_step, before - self.error
        return ClockStep(self._last_step, not was_confirmed or self._agree(self._last_step, -previous))

    def check_lifetime(self, seconds: float) -> None:
        """Raise ProtocolError unavailable if a record with this lifetime would have expired at all other machines already."""
        if self._lag > max(seconds, self.tolerance):
            reason = f"the clock of this node is {self._lag:.0f} s behind those of other nodes: synchronize the clocks"
            raise ProtocolError("unavailable", reason)

    def _has_majority(self, base: float, bases: list[float]) -> bool:
        return 2 * sum(self._agree(base, other) for other in bases) > len(bases)

    def _agree(self, one: float, other: float) -> bool:
        return abs(one - other) <= self.tolerance
