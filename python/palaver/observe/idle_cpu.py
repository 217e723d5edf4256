"""Measurement of the idle CPU time of this process, for programs that import it from `palaver.observe`.

Nodes use `LoadMeter` instead, because a process that is starved or throttled also uses little CPU time.
"""

import time
from typing import Final

MEASURED_SECONDS: Final = 2.0
RESOLUTION: Final = 100
"""Step to which the idle fraction is rounded, in thousandths. Smaller changes are not worth announcing to other nodes."""


class IdleCpuMeter:
    """Meter of how much of one CPU core this process leaves unused. Starts at the first read of `share`, after the startup."""

    def __init__(self) -> None:
        self._share = 1000
        self._since: float | None = None
        self._used = 0.0

    @property
    def share(self) -> int:
        """Unused part of one core during the last measuring period, in thousandths, at least 1."""
        now = time.monotonic()
        if self._since is None:
            self._since, self._used = now, time.process_time()
        elif now - self._since >= MEASURED_SECONDS:
            used = time.process_time()
            busy = (used - self._used) / (now - self._since)
            self._since, self._used = now, used
            self._share = max(1, round((1 - busy) * 1000 / RESOLUTION) * RESOLUTION)
        return self._share
