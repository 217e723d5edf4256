"""Replacement of files and creation of directories that survive a crash or a power failure."""

import os
import threading
from pathlib import Path

from palaver.base.storage.disk_access import accesses_disk


@accesses_disk
def write_atomically(path: Path, data: bytes) -> None:
    """Replace a file by way of a temporary one with mode 0600, with fsync of the file and of its directory. Raise OSError."""
    temporary = path.with_name(f".{path.name}.{threading.get_native_id()}")
    descriptor = os.open(temporary, os.O_WRONLY | os.O_CREAT | os.O_TRUNC | os.O_CLOEXEC, 0o600)
    try:
        with os.fdopen(descriptor, "wb") as file:
            file.write(data)
            file.flush()
            os.fsync(file.fileno())
        temporary.replace(path)
    except OSError:
        temporary.unlink(missing_ok=True)
        raise
    sync_directory(path.parent)


@accesses_disk
def create_directory(path: Path) -> None:
    """Create a directory and its missing parents with mode 0700, so that they survive a power failure. Raise OSError."""
    for directory in reversed([folder for folder in (path, *path.parents) if not folder.is_dir()]):
        directory.mkdir(mode=0o700, exist_ok=True)
        sync_directory(directory.parent)


def sync_directory(path: Path) -> None:
    directory = os.open(path, os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC)
    try:
        os.fsync(directory)
    finally:
        os.close(directory)
