"""CPU time of the calling thread, of this process and of its cgroups.

Only Linux has /proc and cgroups. Without them, the functions here return what the CPU clocks of the process show.
"""

import os
import time
from collections.abc import Iterator
from pathlib import Path, PurePosixPath
from typing import Final, NamedTuple

PROC: Final = Path("/proc")


def thread_runnable_seconds(proc: Path = PROC) -> float:
    """Return the total time in which the calling thread has run or has waited for a processor, in seconds."""
    try:
        waited_nanos = int((proc / "thread-self/schedstat").read_text().split()[1])
    except OSError, ValueError, IndexError:
        waited_nanos = 0
    return time.thread_time() + waited_nanos / 1e9


def usable_cores() -> int:
    return os.process_cpu_count() or 1


def available_cores(proc: Path = PROC) -> float:
    """Return the number of cores that this process may use, or its smallest CPU quota if that is less."""
    return min([usable_cores(), *(usage.cores for usage in CpuQuotas(proc).read().values())])


class QuotaUsage(NamedTuple):
    """CPU quota of one cgroup, and its totals since the cgroup was created."""

    cores: float
    cpu_seconds: float
    throttled_seconds: float
    """Total length of the scheduling periods in which the quota was used up."""

    def share_since(self, before: QuotaUsage, seconds: float) -> float:
        """Return the greater of two fractions in the last `seconds`: of the quota that was used, and of throttled periods."""
        used = (self.cpu_seconds - before.cpu_seconds) / self.cores
        return max(used, self.throttled_seconds - before.throttled_seconds) / seconds


class CpuQuotas:
    """Reader of the CPU quotas that apply to this process: those of its cgroup and of all ancestors, in cgroup v1 or v2."""

    def __init__(self, proc: Path = PROC) -> None:
        try:
            self._cgroups = [*find_cgroups(proc, "cpu")]
        except OSError, ValueError:
            self._cgroups = []

    def read(self) -> dict[Path, QuotaUsage]:
        """Return the usage of each cgroup that has a quota now. Quotas can change while the process runs."""
        usages = {}
        for directory, is_v2 in self._cgroups:
            try:
                usage = _read_v2(directory) if is_v2 else _read_v1(directory)
            except OSError, ValueError, KeyError:  # the CPU controller is not enabled for this cgroup
                continue
            if usage is not None:
                usages[directory] = usage
        return usages


def find_cgroups(proc: Path, controller: str) -> Iterator[tuple[Path, bool]]:
    """Yield the directories of the process's cgroup and of its visible ancestors, each with whether it belongs to cgroup v2."""
    paths: dict[str, PurePosixPath] = {}
    for line in (proc / "self/cgroup").read_text().splitlines():
        _, controllers, path = line.split(":", 2)
        paths |= dict.fromkeys(controllers.split(","), PurePosixPath(path))
    is_v2 = controller not in paths
    own = paths.get("" if is_v2 else controller)
    for line in (proc / "self/mountinfo").read_text().splitlines():  # proc_pid_mountinfo(5)
        mount, _, source = line.partition(" - ")
        root, mount_point = mount.split()[3:5]
        kind, _, options = source.partition(" ")
        matches = kind == "cgroup2" if is_v2 else kind == "cgroup" and controller in options.split()[-1].split(",")
        if matches and own is not None and own.is_relative_to(root):
            below = own.relative_to(root)
            yield from ((Path(mount_point, cgroup), is_v2) for cgroup in (below, *below.parents))
            return


def _read_v2(directory: Path) -> QuotaUsage | None:
    quota, period = (directory / "cpu.max").read_text().split()
    if quota == "max":
        return None
    stat = read_stat(directory / "cpu.stat")
    return QuotaUsage(int(quota) / int(period), stat["usage_usec"] / 1e6, stat["nr_throttled"] * int(period) / 1e6)


def _read_v1(directory: Path) -> QuotaUsage | None:
    quota = int((directory / "cpu.cfs_quota_us").read_text())
    if quota <= 0:
        return None
    period = int((directory / "cpu.cfs_period_us").read_text())
    try:
        cpu_seconds = int((directory / "cpuacct.usage").read_text()) / 1e9
    except FileNotFoundError:  # cpuacct is mounted elsewhere, where the process may be in a different cgroup
        cpu_seconds = time.process_time()
    return QuotaUsage(quota / period, cpu_seconds, read_stat(directory / "cpu.stat")["nr_throttled"] * period / 1e6)


def read_stat(file: Path) -> dict[str, int]:
    """Return the values in a statistics file of a cgroup, by name."""
    return {name: int(value) for name, value in map(str.split, file.read_text().splitlines())}
