"""Stall of a node process's event loop, while its gossip and media threads keep running. Works with every release.

stall = LoopStall(directory)
with serving_process(directory, **stall.environ) as node, stall.of(node.process.pid):
    ...  # the event loop is blocked until the end of the block

For a slow disk, see the switch `busy` of `FailingDisk`.
"""

import fcntl
import os
import signal
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from harness.suite.waiting import poll_until

SITE_CUSTOMIZE = """
import fcntl, os, signal

def block(*_):
    with open(os.path.join(os.path.dirname(__file__), str(os.getpid())), "a") as lock:
        print("blocked", file=lock, flush=True)
        fcntl.flock(lock, fcntl.LOCK_SH)

signal.signal(signal.SIGURG, block)
"""
"""Module that Python imports at its start. A signal handler runs on the main thread, which has the event loop. Workers
use SIGUSR1 and SIGUSR2 themselves."""


class LoopStall:
    def __init__(self, directory: Path) -> None:
        self._directory = directory / "loop-stall"
        self._directory.mkdir(parents=True, exist_ok=True)
        (self._directory / "sitecustomize.py").write_text(SITE_CUSTOMIZE)
        self.environ = {"PYTHONPATH": str(self._directory)}
        """Environment variables that the process needs. Its workers inherit them."""

    @contextmanager
    def of(self, pid: int) -> Iterator[None]:
        """Block the event loop of a process or a worker during the block."""
        path = self._directory / str(pid)
        with path.open("w") as lock:
            fcntl.flock(lock, fcntl.LOCK_EX)
            os.kill(pid, signal.SIGURG)
            poll_until(path.read_text)
            yield
