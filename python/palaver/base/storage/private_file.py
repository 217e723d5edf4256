"""Files with secrets, which are written atomically and durably, and are only accessible for their owner."""

import fcntl
import logging
import os
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Final

from palaver.base.forks import parent_only
from palaver.base.storage.disk_access import DiskAccess, accesses_disk
from palaver.base.storage.file_owner import explain_file_error
from palaver.base.storage.files import write_atomically
from palaver.base.storage.presence import exists
from palaver.base.storage.unreadable import set_aside_if_damaged
from palaver.errors import SettingsError

_log = logging.getLogger("palaver.private_file")  # operators may filter on this name

MAX_BYTES: Final = 1 << 20
"""Default size limit of a file with secrets, in bytes. Keys and credentials need a few hundred."""


@accesses_disk
def write_private(
    path: Path, data: bytes, bound: int = MAX_BYTES, *, decode: Callable[[bytes], object] | None = None
) -> None:
    """Replace a file atomically, with mode 0600, and create its directory with mode 0700 if necessary.

    Writes to a temporary file, then uses fsync, rename, and fsync of the directory. Raises SettingsError and changes nothing if
    this fails or if the data is larger than `bound`. An existing file for which `decode` raises ValueError is set aside first.
    """
    _check_size(path, data, bound)
    try:
        path.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
        if decode is not None:
            set_aside_if_damaged(path, decode)
        write_atomically(path, data)
    except OSError as error:
        raise SettingsError(f"{path}: cannot be written: {explain_file_error(path, error)}") from error


@accesses_disk
def read_private(path: Path, bound: int = MAX_BYTES) -> bytes | None:
    """Return the content of a secret file, or None if it is missing. Raises SettingsError if unreadable or world-accessible.

    Permissions of the group are removed, because Kubernetes sets them on volumes (fsGroup). If that fails, a warning is logged.
    """
    try:
        with path.open("rb") as file:
            mode = os.fstat(file.fileno()).st_mode
            if exposed := why_exposed(path, mode):
                raise SettingsError(exposed)
            if mode & 0o070:
                _remove_group_access(path, file.fileno(), mode & 0o700)
            data = file.read(bound + 1)
    except FileNotFoundError:
        return None
    except OSError as error:
        raise SettingsError(f"{path}: cannot be read: {explain_file_error(path, error)}") from error
    _check_size(path, data, bound)
    return data


@accesses_disk
def is_stored(path: Path) -> bool:
    """Return whether a file exists. Raise SettingsError if its directory cannot be read."""
    try:
        return exists(path)
    except OSError as error:
        raise SettingsError(f"{path}: cannot be read: {explain_file_error(path, error)}") from error


@contextmanager
def lock_directory(directory: Path) -> Iterator[None]:
    """Hold an exclusive lock on the directory. Raises SettingsError if the directory does not exist."""
    try:
        with DiskAccess(directory):
            descriptor = os.open(directory, os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC)
    except OSError as error:
        raise SettingsError(f"{directory}: cannot be opened: {error.strerror or error}") from error
    try:
        with suppress(OSError):  # the file system may not support locks
            fcntl.flock(parent_only(descriptor), fcntl.LOCK_EX)
        yield
    finally:
        os.close(descriptor)


def why_exposed(path: Path, mode: int) -> str:
    """Return an error message if users other than the owner and its group can access a secret, or an empty string."""
    if mode & 0o007:
        return f"{path}: the file contains a secret, but other users can read it; run chmod 600 {path}"
    return ""


def _remove_group_access(path: Path, descriptor: int, mode: int) -> None:
    try:
        os.fchmod(descriptor, mode)
    except OSError as error:
        _log.warning(
            "%s: the file contains a secret, but its group can read it, and the permissions cannot be changed: %s",
            path,
            error.strerror or error,
        )


def _check_size(path: Path, data: bytes, bound: int) -> None:
    if len(data) > bound:
        raise SettingsError(f"{path}: is larger than {bound} bytes")
