"""WaitMonitor: records how long the threads of a process and of its descendants wait for a processor. Needs Linux.

A child process runs `main`, which samples /proc/PID/task/TID/schedstat. A thread of pytest would compete with the clients of a
test for the GIL.
"""

import json
import os
import select
import subprocess
import sys
import time
from collections import deque
from collections.abc import Iterable
from contextlib import suppress
from typing import NamedTuple

SAMPLE_SECONDS = 0.5
STARVED_SHARE = 0.75
"""Share of the time between two samples that a thread must have waited for the wait to count as continuing."""
MIN_WAIT_SECONDS = 0.02
"""Shortest wait between two samples that is recorded, in seconds."""
MAX_SAMPLES = 100_000
FORK_SERVER = "fork-server"
"""Process name of the servers that fork nodes. Their imports delay no timer of a test."""


class Sample(NamedTuple):
    """Time that one thread waited between two readings of its counter. `began` and `ended` are monotonic times."""

    process: str
    thread: int
    began: float
    ended: float
    seconds: float


def longest_waits(samples: Iterable[Sample]) -> dict[str, float]:
    """Return the longest wait of any thread by process, in seconds, from samples in the order of their times.

    Waits add up only while a thread hardly runs. Short waits that are spread over a long test delay no timer.
    """
    longest: dict[str, float] = {}
    ongoing: dict[int, tuple[float, float]] = {}  # time of the last sample and seconds so far, by thread
    for sample in samples:
        until, earlier = ongoing.pop(sample.thread, (None, 0.0))
        seconds = sample.seconds + (earlier if until == sample.began else 0.0)
        if sample.seconds >= STARVED_SHARE * (sample.ended - sample.began):
            ongoing[sample.thread] = sample.ended, seconds
        longest[sample.process] = max(longest.get(sample.process, 0.0), seconds)
    return longest


class WaitMonitor:
    """Client of the sampling program. Call `close` at the end."""

    def __init__(self) -> None:
        command, pipe = [sys.executable, "-I", "-S", __file__], subprocess.PIPE
        self._process = subprocess.Popen(command, stdin=pipe, stdout=pipe, text=True, process_group=0)
        self.waits_since(time.monotonic())  # a sampler that starts late would miss the waits of the first test

    def waits_since(self, began: float) -> dict[str, float]:
        """Return `longest_waits` since a monotonic time."""
        assert self._process.stdin and self._process.stdout
        print(began, file=self._process.stdin, flush=True)
        waits: dict[str, float] = json.loads(self._process.stdout.readline())
        return waits

    def close(self) -> None:
        self._process.kill()
        self._process.communicate()


def _read(path: str) -> bytes:
    descriptor = os.open(path, os.O_RDONLY)
    try:
        return os.read(descriptor, 1024)
    finally:
        os.close(descriptor)


class Sampler:
    def __init__(self, root: int) -> None:
        self.samples: deque[Sample] = deque(maxlen=MAX_SAMPLES)
        self._root = root
        self._is_descendant: dict[int, bool] = {root: True, os.getpid(): False}
        self._waited_ns: dict[int, int] = {}
        self._sampled_at = time.monotonic()
        self.sample()
        self.samples.clear()  # the first reading has the waits since the start of each thread

    def sample(self) -> None:
        began, self._sampled_at = self._sampled_at, time.monotonic()
        before, self._waited_ns = self._waited_ns, {}
        pids = [int(name) for name in os.listdir("/proc") if name.isdecimal()]
        self._is_descendant = {pid: self._descends(pid) for pid in pids}
        for pid in filter(self._is_descendant.get, pids):
            with suppress(OSError):  # the process has ended
                for thread in map(int, os.listdir(f"/proc/{pid}/task")):
                    self._sample_thread(pid, thread, before.get(thread, 0), began)

    def _sample_thread(self, pid: int, thread: int, before_ns: int, began: float) -> None:
        with suppress(OSError):  # the thread has ended
            waited_ns = self._waited_ns[thread] = int(_read(f"/proc/{pid}/task/{thread}/schedstat").split()[1])
            seconds = (waited_ns - before_ns) / 1e9
            # A thread that has lowered its priority, such as the mixer of recordings, is meant to wait.
            if seconds >= MIN_WAIT_SECONDS and _priority(thread) <= _priority(self._root):
                name = "pytest" if pid == self._root else _read(f"/proc/{pid}/comm").decode(errors="replace").strip()
                if name != FORK_SERVER:
                    self.samples.append(Sample(f"{name} (pid {pid})", thread, began, self._sampled_at, seconds))

    def _descends(self, pid: int) -> bool:
        if pid in self._is_descendant:  # also true for a process whose parent has ended since
            return self._is_descendant[pid]
        try:
            return pid > 1 and self._descends(int(_read(f"/proc/{pid}/stat").rpartition(b")")[2].split()[1]))
        except OSError:
            return False


def _priority(thread: int) -> tuple[bool, int]:
    """Return a value that is greater for a thread with a lower priority."""
    return os.sched_getscheduler(thread) == os.SCHED_IDLE, os.getpriority(os.PRIO_PROCESS, thread)


def main() -> None:
    """Sample until stdin closes, and answer each line that has a monotonic time with the waits since then."""
    sampler, requests = Sampler(os.getppid()), select.poll()
    requests.register(sys.stdin, select.POLLIN)
    while True:
        has_request = requests.poll(SAMPLE_SECONDS * 1000)
        sampler.sample()
        if has_request:
            if not (line := sys.stdin.readline()):
                return
            samples = (sample for sample in sampler.samples if sample.ended > float(line))
            print(json.dumps(longest_waits(samples)), flush=True)


if __name__ == "__main__":
    main()
