"""Detection of other workers of the same web server that embed a node."""

from __future__ import annotations

import errno
import socket
import sys
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Final

from palaver.net.platform import IS_LINUX


class _Claim:
    """Abstract Unix socket (unix(7)) that only one child of a process can bind. All nodes of this process share the claim."""

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._socket: socket.socket | None = None
        self._holders = 0

    def acquire(self, parent: int) -> bool:
        with self._lock:
            if self._socket is None:
                self._socket = socket.socket(socket.AF_UNIX)
                try:
                    self._socket.bind(f"\0palaver-embedded-{parent}")
                except OSError as error:
                    if error.errno == errno.EADDRINUSE:  # any other error, as in a sandbox, says nothing about workers
                        self._socket.close()
                        self._socket = None
                        return False
            self._holders += 1
            return True

    def release(self) -> None:
        with self._lock:
            self._holders -= 1
            if not self._holders and self._socket is not None:
                self._socket.close()
                self._socket = None


_claim: Final = _Claim()


@contextmanager
def sole_worker() -> Iterator[bool]:
    """Yield whether no sibling of this process is inside this block. Siblings are the workers that `multiprocessing` starts.

    The kernel ends the claim of a killed process. Without Linux, and in any other process, the result is always True.
    """
    multiprocessing = sys.modules.get("multiprocessing")
    parent = multiprocessing.parent_process() if multiprocessing is not None and IS_LINUX else None
    if parent is None:
        yield True
    elif not _claim.acquire(parent.pid):
        yield False
    else:
        try:
            yield True
        finally:
            _claim.release()
