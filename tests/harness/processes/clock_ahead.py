"""Processes whose wall clock is ahead or jumps, for tests of aged deployments and wrong clocks.

A preloaded library shifts the clock of Python, Rust, OpenSSL and nginx. The machine's clock, the monotonic clock and the times of
files stay as they are. Go programs, such as Caddy and pebble, read the clock without the C library, and are not affected.

Debian 12's libfaketime is no alternative: if it leaves the monotonic clock alone, Python's `time.sleep` fails with EINVAL
(libfaketime's issue 426), and a node sleeps while it orders a certificate.
"""

import struct
import subprocess
import time
from pathlib import Path

DAY = 86_400
TWO_YEARS = 731 * DAY
TOLERANCE_SECONDS = 600


def build_clock_library(folder: Path, seconds: int = TWO_YEARS) -> Path:
    """Return a new library in `folder` that puts the wall clock ahead. A container needs it mounted, and named in LD_PRELOAD."""
    return _compile(folder / f"clock_ahead_{seconds}.so", f"-DSHIFT_SECONDS={seconds}L")


def _compile(library: Path, definition: str) -> Path:
    source = Path(__file__).with_name("shifted_clock.c")
    flags = ("-shared", "-fPIC", "-Wall", "-Werror", definition)
    subprocess.run(["cc", *flags, "-o", library, source, "-ldl"], check=True)
    library.chmod(0o755)  # services and containers run as other users
    return library


def clock_environment(folder: Path, seconds: int = TWO_YEARS) -> dict[str, str]:
    """Return the environment variables that put the wall clock of a process and its children ahead."""
    return {"LD_PRELOAD": str(build_clock_library(folder, seconds))}


class MovableClock:
    """Wall clock of the processes that are started with `environment`. It is right until the first `shift`."""

    def __init__(self, folder: Path) -> None:
        self._file = folder / "clock_shift"
        self._file.write_bytes(struct.pack("l", 0))
        self.environment = {"LD_PRELOAD": str(_compile(folder / "movable_clock.so", f'-DSHIFT_FILE="{self._file}"'))}

    def shift(self, seconds: int) -> None:
        with self._file.open("r+b") as file:  # the processes have mapped the file, so it must not be truncated
            file.write(struct.pack("l", seconds))


def assert_is_ahead(unix_time: float, seconds: int = TWO_YEARS) -> None:
    """Assert that a time that a node has just reported is `seconds` ahead. The loader only warns of a missing library."""
    lead = unix_time - time.time()
    assert abs(lead - seconds) < TOLERANCE_SECONDS, f"the clock is {lead / DAY:.1f} days ahead, not {seconds / DAY:.1f}"
