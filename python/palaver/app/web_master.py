"""Evidence that a web server is replacing this worker. ASGI does not tell a reload from a stop.

| evidence | a stopping worker with the last copies of rooms |
|---|---|
| gunicorn's master has closed its listeners | ends at once |
| a newer worker is starting | waits for that worker |
| one of several workers ends, and the master is known to go on | waits for a replacement |
| none, as without /proc | ends at once |
"""

import os
import re
import time
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path
from typing import Any, Final

START_SECONDS: Final = 20.0
"""Age up to which a worker counts as starting, in seconds, measured when this worker begins to stop."""
RESPAWN_SECONDS: Final = 7.0
"""Time in which a running master starts the replacement of a worker, in seconds. uvicorn may first wait 5 s for
the ended worker's health check. A stop of the master ends this wait at once."""


class WebMaster:
    """Parent process of this worker. `server` is gunicorn's Worker or uvicorn's Server in this process, if there is one."""

    def __init__(self, server: Any) -> None:
        self.pid, self._server = os.getppid(), server
        self._respawns_by: float | None = None
        self._stopping_since: float | None = None
        """Time at which this worker first looked for a starting one, in seconds since the boot."""
        self._listeners = {
            descriptor: target
            for descriptor in (listener.fileno() for listener in getattr(server, "sockets", ()))
            if (target := _open_file(self.pid, descriptor)) and target == _open_file(os.getpid(), descriptor)
        }
        """Listeners of gunicorn's master. Empty with --reuse-port, or if the master belongs to another user."""

    def is_replacing_workers(self) -> bool:
        """Return whether a new worker is on its way. Only a stopping worker may ask."""
        if any(_open_file(self.pid, descriptor) != target for descriptor, target in self._listeners.items()):
            return False
        siblings = [*self._other_workers()]
        if self._keeps_several_workers():
            if siblings or self._respawns_by is None:
                self._respawns_by = time.monotonic() + RESPAWN_SECONDS
            return time.monotonic() < self._respawns_by
        return any(map(self._is_starting, siblings))

    def is_in_upgrade(self) -> bool:
        """Return whether two masters of gunicorn serve this site, as after SIGUSR2. The new one is a child of the old one."""
        with suppress(OSError):
            marker = b"\0GUNICORN_PID=%d\0" % self.pid
            return "GUNICORN_PID" in os.environ or any(marker in _environment(pid) for pid in self._children())
        return False

    def send_heartbeat(self) -> None:
        """Keep gunicorn from killing this worker, whose own heartbeats end when it begins to stop."""
        if notify := getattr(self._server, "notify", None):
            notify()

    def _is_starting(self, ticks: int) -> bool:
        self._stopping_since = self._stopping_since or time.clock_gettime(time.CLOCK_BOOTTIME)
        age = self._stopping_since - ticks / os.sysconf("SC_CLK_TCK")
        return ticks > start_ticks(os.getpid()) and age < START_SECONDS

    def _keeps_several_workers(self) -> bool:
        # Without a signal, uvicorn's worker ends by itself, after --limit-max-requests.
        goes_on = bool(self._listeners) or getattr(self._server, "_captured_signals", None) == []
        config = getattr(self._server, "cfg", None) or getattr(self._server, "config", None)
        return goes_on and getattr(config, "workers", 1) > 1

    def _other_workers(self) -> Iterator[int]:
        """Yield the start times of the master's other children that run the command of this worker or of the master."""
        with suppress(OSError):
            commands = {_command(os.getpid()), _command(self.pid)}
            for pid in self._children():
                with suppress(OSError):
                    if pid != os.getpid() and _command(pid) in commands:
                        yield start_ticks(pid)

    def _children(self) -> list[int]:
        return [*map(int, Path(f"/proc/{self.pid}/task/{self.pid}/children").read_text().split())]


def start_ticks(pid: int) -> int:
    """Return the start time of a process, in clock ticks since the boot (proc_pid_stat(5)). Raise OSError."""
    return int(Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[19])


def _command(pid: int) -> bytes:
    """Return a command line without its numbers, in which spawned workers differ. A zombie has none."""
    return re.sub(rb"[\d\0]", b"", Path(f"/proc/{pid}/cmdline").read_bytes())


def _environment(pid: int) -> bytes:
    with suppress(OSError):
        return b"\0" + Path(f"/proc/{pid}/environ").read_bytes()
    return b""


def _open_file(pid: int, descriptor: int) -> str:
    with suppress(OSError):
        return os.readlink(f"/proc/{pid}/fd/{descriptor}")
    return ""
