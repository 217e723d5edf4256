"""Thread that names a disk that hangs, and ends a process whose main thread cannot go on without that disk."""

import logging
import os
import threading
import time
from typing import Final

from palaver.base.storage.disk_access import (
    GIVE_UP_SECONDS,
    HANG_SECONDS,
    DiskAccess,
    DiskTimeoutError,
    running_accesses,
)
from palaver.cli.output import EXIT_FAILED, print_error

log = logging.getLogger(__name__)

CHECK_SECONDS: Final = HANG_SECONDS / 8


def start_disk_watchdog() -> None:
    """Watch the disks until the process ends. Only for a process that runs nothing but a command."""
    threading.Thread(target=_watch, name="disk watchdog", daemon=True).start()


def _watch() -> None:
    waited: dict[DiskAccess, float] = {}
    reported: set[str] = set()
    while True:
        time.sleep(CHECK_SECONDS)
        # The clock would also count the time for which the process was suspended.
        waited = {access: waited.get(access, -CHECK_SECONDS) + CHECK_SECONDS for access in running_accesses().values()}
        hanging = {os.fspath(access.path) for access, seconds in waited.items() if seconds >= HANG_SECONDS}
        for path in hanging - reported:
            _report(DiskTimeoutError(path, HANG_SECONDS))
        reported = hanging
        for access, seconds in waited.items():
            if access.thread is threading.main_thread() and seconds >= GIVE_UP_SECONDS:
                try:
                    _report(DiskTimeoutError(access.path, GIVE_UP_SECONDS))
                finally:
                    os._exit(EXIT_FAILED)


def _report(error: DiskTimeoutError) -> None:
    if logging.getLogger().handlers:  # the log of a node has its own format
        log.error("%s", error)
    else:
        print_error(f"palaver: {error}")
