"""Memory that this process and its children use, as a fraction of the machine's memory or of the limits of its cgroups."""

from __future__ import annotations

import os
from contextlib import suppress
from itertools import starmap
from pathlib import Path
from typing import Final, NamedTuple

from palaver.net.cpu_usage import PROC, find_cgroups, read_stat

_PAGE_BYTES: Final = os.sysconf("SC_PAGE_SIZE")
GROWTH: Final = 0.01
"""Growth of the process, as a fraction of its limit, that halves the number of clients for which it seems to have memory."""


class MemoryUsage(NamedTuple):
    """Use of one memory limit, in bytes."""

    used: int
    limit: int
    reusable: float = 0
    """Part of `used` that this process keeps for later clients."""


class MemoryGauge:
    """Estimate of the memory that is not available to new clients. Without /proc and cgroups, the estimate is 0.

    The allocators keep most of what departed clients have freed. That part of the process's growth counts as available, or else
    an empty node would stay full.
    """

    def __init__(self, proc: Path = PROC) -> None:
        self._proc = proc
        self._cgroups: list[tuple[Path, bool]] = []
        with suppress(OSError, ValueError):
            self._cgroups = [*find_cgroups(proc, "memory")]
        self._initial_bytes = self._previous_bytes = self._process_bytes()
        self._places = 0.0
        """Number of occupants for which the process has memory without growing."""
        self.usages: list[MemoryUsage] = []
        """Use of each limit at the latest reading."""

    def read(self, occupants: int, child_bytes: int = 0) -> float:
        """Return the occupied fraction of the scarcest memory limit. `occupants` counts the sessions and media connections."""
        own = self._process_bytes()
        # On a machine without limits, the memory of other programs is no reason to refuse clients.
        usages = [
            (own + child_bytes, os.sysconf("SC_PHYS_PAGES") * _PAGE_BYTES),
            *filter(None, starmap(_cgroup_usage, self._cgroups)),
        ]
        growth = (own - self._previous_bytes) / min(limit for _, limit in usages)
        self._previous_bytes = own
        self._places = max(occupants, self._places / 2 ** (max(growth, 0) / GROWTH))
        vacant = 1 - occupants / self._places if occupants else 1
        reusable = max(own - self._initial_bytes, 0) * vacant
        self.usages = [MemoryUsage(used, limit, reusable) for used, limit in usages]
        return max(max(used - reusable, 0) / limit for used, limit in usages)

    def _process_bytes(self) -> int:
        return private_bytes(self._proc / "self")


def private_bytes(process: Path) -> int:
    """Return the resident memory that no file backs, of the process with this folder in /proc. Return 0 without the folder."""
    try:
        _, resident, shared, *_ = map(int, (process / "statm").read_text().split())
    except (OSError, ValueError):
        return 0
    return (resident - shared) * _PAGE_BYTES


def available_bytes(proc: Path = PROC) -> float:
    """Return the memory that the machine has for new processes, or infinity if that is unknown."""
    try:
        return 1024 * int((proc / "meminfo").read_text().partition("MemAvailable:")[2].split()[0])
    except (OSError, ValueError, IndexError):
        return float("inf")


def _cgroup_usage(directory: Path, is_v2: bool) -> tuple[int, int] | None:
    """Return a cgroup's usage and limit in bytes, or None without a limit. The page cache does not count."""
    limit_file, usage_file, prefix = (
        ("memory.max", "memory.current", "") if is_v2 else ("memory.limit_in_bytes", "memory.usage_in_bytes", "total_")
    )
    try:
        limit = int((directory / limit_file).read_text())
        if not 0 < limit < 1 << 62:  # cgroup v1 writes "no limit" as a huge number, v2 as "max"
            return None
        stat = read_stat(directory / "memory.stat")
        cached = stat[f"{prefix}active_file"] + stat[f"{prefix}inactive_file"] + stat.get("slab_reclaimable", 0)
        return int((directory / usage_file).read_text()) - cached, limit
    except (OSError, ValueError, KeyError):
        return None
