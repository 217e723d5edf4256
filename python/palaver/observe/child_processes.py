"""Priority and resource usage of the processes that nodes start beside themselves: recorders, mixers and uploaders.

Without Linux's /proc, such processes only get their nice value, and their usage is 0.
"""

import os
import time
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Final, NamedTuple, Protocol

from palaver.base.net.cpu_usage import PROC
from palaver.observe.memory_usage import private_bytes

BACKGROUND_NICENESS: Final = 5
"""Nice value with which a background process starts."""
BULK_NICENESS: Final = 10
"""Nice value of a process that works through whole recordings."""
OOM_STEP: Final = 500
"""Distance from the node's `oom_score_adj` to a recorder's, and from there to that of a background process. 500 counts as
half of the memory (proc_pid_oom_score_adj(5))."""
MAX_OOM_SCORE: Final = 1000


class Process(Protocol):
    @property
    def pid(self) -> int: ...
    @property
    def returncode(self) -> int | None: ...


class ChildUsage(NamedTuple):
    """Total CPU times of all child processes so far, in seconds, and the memory of the running ones."""

    live_seconds: float = 0.0
    background_seconds: float = 0.0
    memory_bytes: int = 0


@dataclass
class _Child:
    process: Process
    is_background: bool
    cpu_seconds: float = 0.0
    needs_group_nice: bool = False
    """Whether the next reading must repeat the change of the autogroup's nice value."""


class ChildProcesses:
    """Register of child processes. The register is explicit, because a node may share its process with an application."""

    def __init__(self) -> None:
        self._children: dict[int, _Child] = {}
        self._seconds = {False: 0.0, True: 0.0}
        """CPU time so far, by whether the processes work in the background."""

    def add(self, process: Process, *, is_background: bool) -> None:
        """Count a process that has just started, and let the kernel kill it before the node.

        A background process does work that can wait and be repeated. It gets a low priority, and is killed first.
        """
        self.read()  # forgets the processes that have ended
        self._children[process.pid] = _Child(process, is_background)
        with suppress(OSError):
            score = int((PROC / "self/oom_score_adj").read_text()) + OOM_STEP * (2 if is_background else 1)
            Path(PROC, str(process.pid), "oom_score_adj").write_text(str(min(score, MAX_OOM_SCORE)))
        if is_background:
            with suppress(OSError):
                os.setpriority(os.PRIO_PROCESS, process.pid, max(BACKGROUND_NICENESS, os.nice(0)))
            _renice_group(self._children[process.pid])

    def read(self) -> ChildUsage:
        """Return the usage. The CPU time between the last reading of a process and its end is not counted."""
        memory = 0
        for pid, child in [*self._children.items()]:
            seconds = _cpu_seconds(pid) if child.process.returncode is None else None
            if seconds is None:
                self._children.pop(pid, None)
                continue
            self._seconds[child.is_background] += seconds - child.cpu_seconds
            child.cpu_seconds = seconds
            if child.needs_group_nice:
                _renice_group(child)
            memory += private_bytes(Path(PROC, str(pid)))
        return ChildUsage(self._seconds[False], self._seconds[True], memory)


CHILDREN: Final = ChildProcesses()
"""Children of this process. Like the process's own CPU time, they count for all nodes that run in the process."""


def lower_priority() -> None:
    """Give this process the nice value BULK_NICENESS, unless its priority is lower already."""
    os.nice(max(0, BULK_NICENESS - os.nice(0)))


def _renice_group(child: _Child) -> None:
    """Give the autogroup of a background process that has its own session the nice value BACKGROUND_NICENESS.

    Outside of a CPU cgroup, Linux divides the processor among sessions first, whatever the nice values of their processes
    (sched(7)). The group yields to every other session of the machine, so BULK_NICENESS would starve a mixer on a busy one.
    """
    pid, child.needs_group_nice = child.process.pid, False
    try:
        if os.getsid(pid) == pid:
            Path(PROC, str(pid), "autogroup").write_text(str(BACKGROUND_NICENESS))
    except OSError as error:  # Linux allows one unprivileged change in 100 ms
        child.needs_group_nice = isinstance(error, BlockingIOError)


def _cpu_seconds(pid: int) -> float | None:
    try:
        return time.clock_gettime(~pid << 3 | 2)  # Linux's result of clock_getcpuclockid(3), which Python lacks
    except OSError:
        return None
