"""Small file system of a test's own, which can really be full. Mounting it needs root."""

from __future__ import annotations

import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from itertools import repeat
from pathlib import Path

import pytest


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
