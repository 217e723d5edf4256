"""Memory that this process uses, as a fraction of the machine's memory or of the limits of its cgroups."""

from __future__ import annotations

import os
from contextlib import suppress
from pathlib import Path
from typing import Final

from palaver.observe.cpu_usage import PROC, find_cgroups, read_stat

GROWTH: Final = 0.01
"""Increase of the used fraction that shows that the process has no freed memory left to reuse."""


class MemoryGauge:
    """Estimate of the memory that a node's clients occupy. Without /proc and cgroups, the estimate is 0.

    The allocators keep most of what departed clients have freed. The measured fraction is therefore scaled down by the part of
    the clients that have left since memory last grew, or else an empty node would stay full.
    """

    def __init__(self, proc: Path = PROC) -> None:
        self._proc = proc
        self._cgroups: list[tuple[Path, bool]] = []
        with suppress(OSError, ValueError):
            self._cgroups = [*find_cgroups(proc, "memory")]
        self._peak_fraction = 0.0
        self._peak_occupants = 0

    def read(self, occupants: int) -> float:
        """Return the occupied fraction of the scarcest memory limit. `occupants` counts the sessions and media connections."""
        fraction = max([self._machine_fraction(), *(_cgroup_fraction(*cgroup) for cgroup in self._cgroups)])
        if abs(fraction - self._peak_fraction) >= GROWTH:
            is_growing, self._peak_fraction = fraction > self._peak_fraction, fraction
            if is_growing:
                self._peak_occupants = occupants
        if occupants >= self._peak_occupants:
            return fraction
        return fraction * occupants / self._peak_occupants

    def _machine_fraction(self) -> float:
        """Return this process's part of the machine's memory. That of other programs is no reason to refuse clients."""
        try:
            _, resident, shared, *_ = map(int, (self._proc / "self/statm").read_text().split())
        except (OSError, ValueError):
            return 0.0
        return (resident - shared) / os.sysconf("SC_PHYS_PAGES")


def _cgroup_fraction(directory: Path, is_v2: bool) -> float:
    """Return the used fraction of a cgroup's limit, without the page cache, which the kernel reclaims. 0 without a limit."""
    limit_file, usage_file, prefix = (
        ("memory.max", "memory.current", "") if is_v2 else ("memory.limit_in_bytes", "memory.usage_in_bytes", "total_")
    )
    try:
        limit = int((directory / limit_file).read_text())
        if limit >= 1 << 62:  # cgroup v1 writes "no limit" as a huge number, v2 as "max"
            return 0.0
        stat = read_stat(directory / "memory.stat")
        cached = stat[f"{prefix}active_file"] + stat[f"{prefix}inactive_file"] + stat.get("slab_reclaimable", 0)
        return (int((directory / usage_file).read_text()) - cached) / limit
    except (OSError, ValueError, KeyError, ZeroDivisionError):
        return 0.0
