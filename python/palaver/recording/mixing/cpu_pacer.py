"""Pacing of a mixer below the CPU quota that it shares with its node.

A low priority does not help under a quota: once a cgroup has used up a period, the kernel stops all its threads, including those
that forward media.
"""

import math
import time
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Final

from palaver.base.net.cpu_usage import QuotaUsage, usable_cores

TARGET_SHARE: Final = 0.7
"""Part of a quota up to which mixers fill it. The rest is a reserve for bursts."""
SPARE_SHARE: Final = 0.5
"""Part of the spare CPU time that one mixer takes. Two mixers that each took all of it would overshoot together."""
MIN_SHARE: Final = 0.05
"""Part of a quota that a mixer takes even from a busy node, so that every mix ends."""
MEASURE_SECONDS: Final = 1.0
"""Interval at which the quotas and their use by other processes are read, in seconds."""
BURST_SECONDS: Final = 0.002
"""CPU time that a mixer may use without a pause, in seconds. The usual period of a quota is 0.1 s."""


class CpuPacer:
    """Limiter of this process's CPU use. Call `pace` after each small piece of work. Never sleeps without a quota."""

    def __init__(
        self,
        read_quotas: Callable[[], Mapping[Path, QuotaUsage]],
        clock: Callable[[], float] = time.monotonic,
        cpu_clock: Callable[[], float] = time.process_time,
        sleep: Callable[[float], None] = time.sleep,
    ) -> None:
        self._read_quotas, self._clock, self._cpu_clock, self._sleep = read_quotas, clock, cpu_clock, sleep
        self._quotas = read_quotas()
        self._measured_at = self._paced_at = clock()
        self._measured_cpu = self._paced_cpu = cpu_clock()
        self._cores = min((_allowance(quota.cores, 0) for quota in self._quotas.values()), default=math.inf)
        """Number of cores that this process may use."""
        self.threads = max(1, int(self._cores)) if self._cores < usable_cores() else 0
        """Number of threads for the video encoder; 0: the encoder chooses."""

    def pace(self) -> None:
        """Sleep until the CPU time since the previous pause fits the allowance."""
        cpu = self._cpu_clock()
        if cpu - self._paced_cpu < BURST_SECONDS:
            return
        if (pause := self._paced_at + (cpu - self._paced_cpu) / self._cores - self._clock()) > 0:
            self._sleep(pause)
        self._paced_at, self._paced_cpu = self._clock(), cpu
        if self._paced_at - self._measured_at >= MEASURE_SECONDS:
            self._measure(self._paced_at, cpu)

    def _measure(self, now: float, cpu: float) -> None:
        quotas, self._cores = self._read_quotas(), math.inf
        for cgroup, quota in quotas.items():
            total = quota.cpu_seconds - self._quotas.get(cgroup, quota).cpu_seconds
            others = max(0, total - (cpu - self._measured_cpu)) / (now - self._measured_at)
            self._cores = min(self._cores, _allowance(quota.cores, others))
        self._quotas, self._measured_at, self._measured_cpu = quotas, now, cpu


def _allowance(quota: float, others: float) -> float:
    """Return the cores that a mixer may use, given the cores of a quota and the cores that other processes use."""
    return max(MIN_SHARE * quota, SPARE_SHARE * (TARGET_SHARE * quota - others))
