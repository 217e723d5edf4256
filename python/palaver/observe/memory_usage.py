"""Memory that a node's workers and their children use, as a fraction of the machine's memory or of the limits of its cgroups."""

import os
from contextlib import suppress
from itertools import starmap
from pathlib import Path
from typing import Final, NamedTuple

from palaver.base.net.cpu_usage import PROC, find_cgroups, read_stat

_PAGE_BYTES: Final = os.sysconf("SC_PAGE_SIZE")
GROWTH: Final = 0.01
"""Growth of the process, as a fraction of its limit, that halves the number of clients for which it seems to have memory."""
MIN_AVAILABLE_BYTES: Final = 100 << 20
"""Available memory of the machine below which the gauge reads SCARCE, whichever programs use the rest, in bytes."""
SCARCE: Final = 0.9
"""Reading at which new rooms wait, while the existing ones still admit participants."""


class MemoryUsage(NamedTuple):
    """Use of one memory limit, in bytes."""

    used: int
    limit: int
    reusable: float = 0
    """Part of `used` that the node keeps for later clients."""


class MemoryGauge:
    """Estimate of the memory that is not available to new clients. Without /proc and cgroups, the estimate is 0.

    The allocators keep some of what departed clients have freed. That part of the process's growth counts as available, or else
    an empty node would stay full.
    """

    def __init__(self, proc: Path = PROC, workers: int = 1) -> None:
        """Each of the other `workers` is assumed to have as much memory in child processes as this one."""
        self._proc, self._workers = proc, workers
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
        machine = os.sysconf("SC_PHYS_PAGES") * _PAGE_BYTES
        workers = (self._workers > 1 and self._bytes_of_workers()) or [own]
        node = sum(workers) + self._workers * child_bytes
        usages = [(node, machine), *filter(None, starmap(_cgroup_usage, self._cgroups))]
        growth = (own - self._previous_bytes) / min(limit for _, limit in usages)
        if self._initial_bytes < own < self._previous_bytes:  # returned memory has no places
            self._places *= (own - self._initial_bytes) / (self._previous_bytes - self._initial_bytes)
        self._previous_bytes = own
        self._places = max(occupants, self._places / 2 ** (max(growth, 0) / GROWTH))
        vacant = 1 - occupants / self._places if occupants else 1
        # What another worker has beyond this one's size, such as the media engine, may be in use.
        reusable = sum(max(min(size, own) - self._initial_bytes, 0) for size in workers) * vacant
        self.usages = [MemoryUsage(used, limit, reusable) for used, limit in usages]
        is_scarce = available_bytes(self._proc) + reusable < min(MIN_AVAILABLE_BYTES, machine / 10)
        return max(SCARCE if is_scarce else 0.0, *((used - reusable) / limit for used, limit in usages))

    def _bytes_of_workers(self) -> list[int]:
        """Return the memory of each child of the supervisor, or nothing if /proc does not list them."""
        children = self._proc / f"{os.getppid()}/task/{os.getppid()}/children"
        with suppress(OSError):
            return [private_bytes(self._proc / pid) for pid in children.read_text().split()]
        return []

    def _process_bytes(self) -> int:
        return private_bytes(self._proc / "self")


def private_bytes(process: Path) -> int:
    """Return the resident memory that no file backs, of the process with this folder in /proc. Return 0 without the folder."""
    try:
        _, resident, shared, *_ = map(int, (process / "statm").read_text().split())
    except OSError, ValueError:
        return 0
    return (resident - shared) * _PAGE_BYTES


def available_bytes(proc: Path = PROC) -> float:
    """Return the memory that the machine has for new processes, or infinity if that is unknown."""
    try:
        return 1024 * int((proc / "meminfo").read_text().partition("MemAvailable:")[2].split()[0])
    except OSError, ValueError, IndexError:
        return float("inf")


def _cgroup_usage(directory: Path, is_v2: bool) -> tuple[int, int] | None:
    """Return a cgroup's usage and limit in bytes, or None without a limit. The page cache does not count."""
    limit_files = ("memory.max", "memory.high") if is_v2 else ("memory.limit_in_bytes",)
    usage_file, prefix = ("memory.current", "") if is_v2 else ("memory.usage_in_bytes", "total_")
    try:
        # cgroup v1 writes "no limit" as a huge number, v2 as "max". Above memory.high, Linux stalls the processes.
        limit = min(int((directory / name).read_text().replace("max", "0")) or 1 << 62 for name in limit_files)
        if limit >= 1 << 62:
            return None
        stat = read_stat(directory / "memory.stat")
        cached = stat[f"{prefix}active_file"] + stat[f"{prefix}inactive_file"] + stat.get("slab_reclaimable", 0)
        return int((directory / usage_file).read_text()) - cached, limit
    except OSError, ValueError, KeyError:
        return None
