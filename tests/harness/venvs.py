"""Virtual environments for large Python packages whose dependencies conflict with those of the tests."""

from __future__ import annotations

import fcntl
import hashlib
import os
import subprocess
import sys
from functools import cache
from pathlib import Path

CACHE = Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache") / "palaver-tests"


@cache
def python_with(*requirements: str) -> Path:
    """Return a Python interpreter with these packages. The first use installs them, like `harness.npm.installed`."""
    home = CACHE / hashlib.sha256(repr((sys.version, requirements)).encode()).hexdigest()[:16]
    python, marker = home / "bin/python", home / "requirements.txt"
    CACHE.mkdir(parents=True, exist_ok=True)
    with home.with_suffix(".lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)  # tests run in several processes
        if not (marker.exists() and python.exists()):
            subprocess.run([sys.executable, "-m", "venv", "--clear", home], check=True)
            subprocess.run([python, "-m", "pip", "install", "--quiet", *requirements], check=True)
            marker.write_text("\n".join(requirements))  # last, so that an interrupted installation is repeated
    return python
