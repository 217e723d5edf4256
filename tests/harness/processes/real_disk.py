"""File systems of a test's own, which are really full or hang. Mounting them needs root."""

import ctypes
import os
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from itertools import repeat
from pathlib import Path

import pytest

MNT_DETACH = 2


@dataclass(frozen=True, slots=True)
class RealDisk:
    path: Path

    def fill(self) -> None:
        with (self.path / "filler").open("ab", buffering=0) as file, pytest.raises(OSError, match="No space left"):
            file.writelines(repeat(bytes(1 << 20)))

    def free(self) -> None:
        (self.path / "filler").unlink()


@contextmanager
def real_disk(path: Path, megabytes: int = 16) -> Iterator[RealDisk]:
    """Mount an empty tmpfs at a directory, or skip the test."""
    path.mkdir(parents=True, exist_ok=True)
    mount = ["mount", "-t", "tmpfs", "-o", f"size={megabytes}m,mode=700", "disk", str(path)]
    if subprocess.run(mount, capture_output=True, check=False).returncode:
        pytest.skip("needs to mount a file system")
    try:
        yield RealDisk(path)
    finally:
        subprocess.run(["umount", "--lazy", path], check=True)


@contextmanager
def lost_mount(path: Path) -> Iterator[None]:
    """Cover a directory with a FUSE file system that never answers, or skip the test. Files that are open keep working."""
    path.mkdir(parents=True, exist_ok=True)
    libc = ctypes.CDLL(None)  # mount(8) would look at the directory, and hang
    if not os.access("/dev/fuse", os.W_OK):
        pytest.skip("needs FUSE")
    with open("/dev/fuse", "r+b", buffering=0) as device:
        options = f"fd={device.fileno()},rootmode=40000,user_id={os.getuid()},group_id={os.getgid()}"
        if libc.mount(b"lost", bytes(path), b"fuse", 0, options.encode()):
            pytest.skip("needs to mount a file system")
        try:
            yield
        finally:
            libc.umount2(bytes(path), MNT_DETACH)
