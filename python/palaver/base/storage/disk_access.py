"""List of this process's unfinished accesses to disks, so that a disk that hangs can be named.

| caller | uses | while the disk hangs |
|---|---|---|
| a command, or a node's constructor | `DiskAccess`, `accesses_disk` | blocks, until `cli.disk_watchdog` exits |
| a task that needs the outcome | `on_disk`, or `DiskThreads` for an order | waits, except at a node's start and stop |
| a request or check that only reads | `read_disk` | gets DiskTimeoutError |
| a callback of the event loop | `PolledFile` | gets the previous result |

Never use `asyncio.to_thread` for a file: a hanging disk would take the threads that resolve names, and prevent the exit.
"""

import errno
import os
import threading
import time
from collections.abc import Callable
from functools import wraps
from typing import Any, Final, cast

type AnyPath = str | os.PathLike[str]

HANG_SECONDS: Final = 10.0
"""Duration of one access from which its disk counts as failed, in seconds. Clients give up a request after this time."""
GIVE_UP_SECONDS: Final = 60.0
"""Duration of one access at which a start or a command fails, in seconds. Creating a database takes over ten syncs."""

_running: Final[dict[DiskAccess, None]] = {}
os.register_at_fork(after_in_child=_running.clear)


class DiskTimeoutError(OSError):
    """End of the wait for a disk. The access itself cannot be interrupted, and may still take effect."""

    def __init__(self, path: AnyPath, seconds: float) -> None:
        super().__init__(errno.ETIMEDOUT, f"the disk has not answered for {seconds:g} s", os.fspath(path))

    def __str__(self) -> str:
        return f"{self.filename}: {self.strerror}"


class DiskAccess:
    """Context manager for a block that waits for nothing but the disk of a path. Blocks may be nested."""

    def __init__(self, path: AnyPath) -> None:
        self.path = path
        self.thread = threading.current_thread()
        self.began_at = time.monotonic()

    def __enter__(self) -> None:
        _running[self] = None

    def __exit__(self, *_: object) -> None:
        _running.pop(self, None)


def accesses_disk[F: Callable[..., Any]](function: F) -> F:
    """Make each call of a function a DiskAccess. The function's first parameter must be the path."""
    parameter = function.__code__.co_varnames[0]

    @wraps(function)
    def call(*arguments: Any, **keywords: Any) -> Any:
        with DiskAccess(arguments[0] if arguments else keywords.get(parameter, "")):
            return function(*arguments, **keywords)

    return cast("F", call)


def running_accesses() -> dict[threading.Thread, DiskAccess]:
    """Return the innermost access of each thread."""
    return {access.thread: access for access in _running.copy()}
