"""Processes whose wall clock is ahead, for tests of what happens to a deployment with age.

A preloaded library shifts the clock of Python, Rust, OpenSSL and nginx. The machine's clock, the monotonic clock and the times of
files stay as they are. Go programs, such as Caddy and pebble, read the clock without the C library, and are not affected.

Debian 12's libfaketime is no alternative: if it leaves the monotonic clock alone, `time.sleep` of Python 3.11 fails with EINVAL
(libfaketime's issue 426), and a node sleeps while it orders a certificate.
"""

from __future__ import annotations

import subprocess
import time
from pathlib import Path

DAY = 86_400
TWO_YEARS = 731 * DAY
TOLERANCE_SECONDS = 600


def build_clock_library(folder: Path, seconds: int = TWO_YEARS) -> Path:
    """Return a new library in `folder` that puts the wall clock ahead. A container needs it mounted, and named in LD_PRELOAD."""
    source, library = Path(__file__).with_name("shifted_clock.c"), folder / f"clock_ahead_{seconds}.so"
    flags = ("-shared", "-fPIC", "-Wall", "-Werror", f"-DSHIFT_SECONDS={seconds}L")
    subprocess.run(["cc", *flags, "-o", library, source, "-ldl"], check=True)
    library.chmod(0o755)  # services and containers run as other users
    return library


def clock_environment(folder: Path, seconds: int = TWO_YEARS) -> dict[str, str]:
    """Return the environment variables that put the wall clock of a process and its children ahead."""
    return {"LD_PRELOAD": str(build_clock_library(folder, seconds))}


def assert_is_ahead(unix_time: float, seconds: int = TWO_YEARS) -> None:
    """Assert that a time that a node has just reported is `seconds` ahead. The loader only warns of a missing library."""
    lead = unix_time - time.time()
    assert abs(lead - seconds) < TOLERANCE_SECONDS, f"the clock is {lead / DAY:.1f} days ahead, not {seconds / DAY:.1f}"
