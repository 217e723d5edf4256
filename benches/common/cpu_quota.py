"""CPU quotas for threads and processes, by the cpu controller of cgroup v1 or v2 (Linux, sched-bwc.rst and cgroup-v2.rst)."""

import os
import time
from contextlib import suppress
from itertools import count
from pathlib import Path
from typing import Final, NamedTuple, Self

PERIOD_MICROSECONDS: Final = 20_000
"""Period of a quota. A short period makes a thread slow, whereas the usual 100 ms would make it stall."""
MIN_CORES: Final = 1_000 / PERIOD_MICROSECONDS
"""Smallest quota: the kernel grants at least 1 ms in each period."""
NEEDS: Final = (
    "a CPU quota needs root, or with cgroup v2 a delegated cgroup:"
    " systemd-run --user --scope -p Delegate=cpu make bench-…"
)

_numbers = count()


class ThreadTimes(NamedTuple):
    """Total times of a thread, in seconds."""

    running: float
    waiting: float
    """Time in which the thread had work but no processor, which includes the pauses that its quota imposes."""


def thread_times(thread: int) -> ThreadTimes:
    """Return the times of a thread. Raise OSError if the thread has ended."""
    running, waiting, _ = Path(f"/proc/{thread}/task/{thread}/schedstat").read_text().split()
    return ThreadTimes(int(running) / 1e9, int(waiting) / 1e9)


def own_cgroup() -> tuple[Path, bool]:
    """Return the directory of this process's cgroup for the cpu controller, and whether the cgroup is of version 2."""
    entries = (line.split(":", 2) for line in Path("/proc/self/cgroup").read_text().splitlines())
    paths = {controller: path.lstrip("/") for _, controllers, path in entries for controller in controllers.split(",")}
    if "cpu" in paths:
        return Path("/sys/fs/cgroup/cpu", paths["cpu"]), False
    return Path("/sys/fs/cgroup", paths.get("", "")), True


class CpuQuota:
    """Cgroup that limits one thread of a child process, or the whole process, to a share of a core. Use as a context manager.

    The thread has priority over the load generator, so that the generator takes nothing from the quota.
    """

    def __init__(self, thread: int, cores: float, *, is_whole_process: bool = False) -> None:
        """Limit the thread, or all threads of its process together.

        Raise OSError, which says what is needed, if this process may not create cgroups.
        """
        self.thread = thread
        self.cores = cores
        self._parent, self._is_v2 = own_cgroup()
        self._group = self._parent / f"palaver-bench-{os.getpid()}-{next(_numbers)}"
        self._members = "cgroup.threads" if self._is_v2 else "tasks"
        try:
            self._group.mkdir()
            if self._is_v2:
                self._write("cgroup.type", "threaded")
                (self._parent / "cgroup.subtree_control").write_text("+cpu")
                self._write("cpu.weight", 800)
            else:
                self._write("cpu.cfs_period_us", PERIOD_MICROSECONDS)
                self._write("cpu.shares", 8192)
            self.enforce(True)
            self._write("cgroup.procs" if is_whole_process else self._members, thread)
        except OSError as error:
            with suppress(OSError):
                self._group.rmdir()
            raise OSError(f"{NEEDS} ({error})") from error

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.enforce(False)
        for _attempt in range(100):  # a thread that is exiting can be neither moved nor removed
            for thread in (self._group / self._members).read_text().split():
                with suppress(ProcessLookupError):
                    (self._parent / self._members).write_text(thread)
            with suppress(OSError):
                self._group.rmdir()
                return
            time.sleep(0.02)

    def enforce(self, is_enforced: bool) -> None:
        """Apply the quota, or let the thread run at full speed."""
        microseconds = round(self.cores * PERIOD_MICROSECONDS)
        if self._is_v2:
            self._write("cpu.max", f"{microseconds if is_enforced else 'max'} {PERIOD_MICROSECONDS}")
        else:
            self._write("cpu.cfs_quota_us", microseconds if is_enforced else -1)

    def _write(self, name: str, value: object) -> None:
        (self._group / name).write_text(str(value))
