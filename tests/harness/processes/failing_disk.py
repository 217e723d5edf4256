"""File system with injected faults for a separate process, through a preloaded library (`failing_disk.c`)."""

import os
import shutil
import subprocess
import sys
from dataclasses import dataclass
from pathlib import Path

from harness.suite.waiting import TIMEOUT_SECONDS

SOURCE = Path(__file__).with_name("failing_disk.c")


@dataclass(frozen=True, slots=True)
class FailingDisk:
    """Injects faults into calls on files below `files`. A call fails while `switches` contains a file of its name."""

    files: Path
    switches: Path
    library: Path

    @classmethod
    def make(cls, library: Path, files: Path, switches: Path) -> FailingDisk:
        """Create missing directories. `switches`/held contains the data that would survive a power failure."""
        files.mkdir(parents=True, exist_ok=True)
        (switches / "held").mkdir(parents=True, exist_ok=True)
        return cls(files, switches, library)

    @property
    def environ(self) -> dict[str, str]:
        """Environment variables that the process needs."""
        return {
            "LD_PRELOAD": str(self.library),
            "FAILING_DISK": str(self.switches),
            "FAILING_DISK_BELOW": str(self.files),
        }

    def start_failing(self, *calls: str) -> None:
        """Let these calls fail from now on. `failing_disk.c` lists them."""
        for call in calls:
            (self.switches / call).touch()

    def stop_failing(self, *calls: str) -> None:
        for call in calls:
            (self.switches / call).unlink()

    def run(self, script: str) -> list[str]:
        """Run a Python script with both directories as arguments, and return its output lines. Raises AssertionError on
        failure."""
        command = [sys.executable, "-c", script, str(self.files), str(self.switches)]
        environ = {**os.environ, **self.environ}
        done = subprocess.run(
            command, env=environ, capture_output=True, text=True, check=False, timeout=4 * TIMEOUT_SECONDS
        )
        assert done.returncode == 0, done.stderr
        return done.stdout.splitlines()


def build_failing_disk(directory: Path) -> Path | None:
    """Compile the library. Return None without a C compiler."""
    if shutil.which("cc") is None:
        return None
    library = directory / "failing_disk.so"
    flags = ("-shared", "-fPIC", "-O1", "-Wall", "-Werror")
    subprocess.run(["cc", *flags, "-o", library, SOURCE, "-ldl"], check=True)
    return library
