"""Virtual environments for large Python packages whose dependencies conflict with those of the tests."""

import fcntl
import subprocess
import sys
from functools import cache
from pathlib import Path

from harness.networks.namespaces import machine_network

LOCKS = Path(__file__).parents[2] / "locks"
ENVIRONMENTS = Path(__file__).parents[3] / "target/venvs"


@cache
def python_with(name: str) -> Path:
    """Return a Python interpreter with the packages of `tests/locks/NAME.txt`. Install the packages if necessary."""
    home, lock_file = ENVIRONMENTS / name, LOCKS / f"{name}.txt"
    python, marker = home / "bin/python", home / "installed-lock.txt"
    with lock_file.open() as lock, machine_network():
        fcntl.flock(lock, fcntl.LOCK_EX)  # tests run in several processes
        locked = lock.read()
        if not (python.exists() and marker.exists() and marker.read_text() == locked):
            subprocess.run([sys.executable, "-m", "venv", "--clear", "--without-pip", home], check=True)
            pip = [sys.executable, "-m", "pip", "--python", python]
            subprocess.run(
                [*pip, "install", "--quiet", "--no-deps", "--no-compile", "--requirement", lock_file], check=True
            )
            marker.write_text(locked)  # last, so that an interrupted installation is repeated
    return python
