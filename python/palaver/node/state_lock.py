"""Lock that reserves a state directory for one node.

The kernel releases the lock when the process ends for any reason.
"""

import asyncio
import contextlib
import fcntl
import logging
import os
import socket
from pathlib import Path
from typing import Final

from palaver.base.forks import parent_only
from palaver.base.storage.disk_access import DiskAccess
from palaver.base.storage.disk_threads import PolledFile
from palaver.base.storage.file_owner import explain_file_error
from palaver.errors import StartError

log = logging.getLogger(__name__)

LOCK_FILE: Final = "node.lock"
STOPPING_SUFFIX: Final = ", ending"
MAX_WAIT_SECONDS: Final = 60.0
"""Time to wait for a stopping node that still holds the lock, in seconds. Longer than a usual drain."""
POLL_SECONDS: Final = 0.05


class StateDirectoryInUse(StartError):
    """Error for a state directory that another node is using."""

    def __init__(self, directory: Path, holder: str) -> None:
        who = f"another node ({holder})" if holder else "another node"
        super().__init__(
            f"{directory}: {who} already uses this state directory; stop that node, or choose another directory "
            "(--state-dir, node.state_dir)"
        )
        self.holder = holder


class StateLock:
    """Lock of a state directory. Get it with `StateLock.of`, call `acquire` or `wait_and_acquire`, and finally `release`.

    The lock is also released when the process ends. Commands that only read files, or replace whole files, need no lock.
    """

    _by_directory: Final[dict[Path, StateLock]] = {}

    def __init__(self, directory: Path) -> None:
        self._directory = directory
        self._file: int | None = None
        self._node: object = None
        self.file = directory / LOCK_FILE
        self._is_deleted = PolledFile(self.file, self._has_no_name, False)
        with DiskAccess(directory):
            self._has_served = os.path.exists(self.file)
            """Whether a node may have run with this directory before."""

    @classmethod
    def of(cls, directory: Path) -> StateLock:
        return cls._by_directory.get(key := directory.absolute()) or cls._by_directory.setdefault(key, cls(directory))

    @property
    def is_held(self) -> bool:
        return self._file is not None

    @property
    def is_deleted(self) -> bool:
        """Whether the lock file, and probably its directory, has been deleted while the lock is held."""
        return self._is_deleted.recent()

    def _has_no_name(self) -> bool:
        with contextlib.suppress(OSError):
            return (file := self._file) is not None and os.fstat(file).st_nlink == 0
        return False

    def check_unreserved(self, node: object = None) -> None:
        """Raise StateDirectoryInUse if a node of this process other than `node` uses the directory."""
        if self._node not in (None, node):
            raise StateDirectoryInUse(self._directory, _describe_own_process())

    def acquire(self, *, shared: bool = False) -> None:
        """Take the lock, and create the directory if necessary. Has no effect if this process already holds the lock.

        If the file system does not support locks, this is only logged. Raises StateDirectoryInUse if another process holds
        the lock, and StartError if the directory is not writable. The workers of a web server hold the lock `shared`.
        """
        if self._file is None:
            with DiskAccess(self.file):
                self._open(shared)

    def acquire_to_serve(self) -> bool:
        """Take the lock for a new node, like `acquire`. Return whether a node may have run with this directory before."""
        self.acquire()
        has_served, self._has_served = self._has_served, True
        return has_served

    def _open(self, shared: bool) -> None:
        directory = self._directory
        try:
            directory.mkdir(mode=0o700, parents=True, exist_ok=True)
            file = os.open(self.file, os.O_RDWR | os.O_CREAT | os.O_CLOEXEC, 0o600)
        except (OSError, ValueError) as error:  # ValueError: a null character in the name
            raise StartError(explain_unusable(directory, error)) from error
        try:
            fcntl.flock(parent_only(file), (fcntl.LOCK_SH if shared else fcntl.LOCK_EX) | fcntl.LOCK_NB)
        except BlockingIOError, PermissionError:  # PermissionError: locked on an SMB share
            holder = _read(file)
            os.close(file)
            raise StateDirectoryInUse(directory, holder) from None
        except OSError as error:
            log.warning(
                "%s cannot be locked (%s): make sure that no other node uses this directory", directory, error.strerror
            )
        _write(file, _describe_own_process())
        self._file = file

    async def wait_and_acquire(self) -> None:
        """Take the lock, but first wait for a node that is currently stopping."""
        now = asyncio.get_running_loop().time
        deadline = now() + MAX_WAIT_SECONDS
        is_logged = False
        while True:
            try:
                return self.acquire()
            except StateDirectoryInUse as in_use:
                if not in_use.holder.endswith(STOPPING_SUFFIX) or now() >= deadline:
                    raise
                if not is_logged:
                    log.warning("%s: waiting for another node to stop: %s", self._directory, in_use.holder)
                    is_logged = True
            await asyncio.sleep(POLL_SECONDS)

    def reserve_for(self, node: object) -> None:
        """Reserve the directory for one node of this process. Raises StateDirectoryInUse if another node uses it."""
        self.check_unreserved(node)
        self.acquire()
        self._node = node

    def mark_stopping(self, node: object) -> None:
        """Note in the lock file that the node is stopping, so that a new process waits for the lock instead of failing."""
        if self._file is not None and self._node in (None, node):
            _write(self._file, _describe_own_process() + STOPPING_SUFFIX)

    def release(self, node: object) -> None:
        """Release the lock, unless another node of this process uses the directory. Further calls have no effect."""
        if self._file is not None and self._node in (None, node):
            _write(self._file, "")
            os.close(self._file)
            self._file = self._node = None


os.register_at_fork(after_in_child=StateLock._by_directory.clear)


def can_lock(directory: Path) -> bool:
    """Lock the directory, and return False if a node is using it."""
    try:
        StateLock.of(directory).acquire()
    except StateDirectoryInUse:
        return False
    return True


def explain_unusable(directory: Path, error: Exception) -> str:
    """Return the error message for a directory that is not writable."""
    advice = "set node.state_dir to a writable directory, or use --state-dir"
    if os.path.exists(directory / "cluster"):
        advice = f"free or repair that disk; or copy the directory, which has the node's key, and {advice}"
    return f"{directory}: the state directory cannot be used: {explain_file_error(directory, error)}; {advice}"


def _describe_own_process() -> str:
    return f"process {os.getpid()} on {socket.gethostname()}"


def _read(file: int) -> str:
    with contextlib.suppress(OSError):  # a locked file on an SMB share cannot be read
        return os.pread(file, 256, 0).decode("utf-8", "replace").strip()
    return ""


def _write(file: int, text: str) -> None:
    # If the disk is full, only the error message of the next node lacks details.
    with contextlib.suppress(OSError):
        os.ftruncate(file, 0)
        os.pwrite(file, text.encode(), 0)
