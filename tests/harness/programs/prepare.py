"""Installation of the packages and programs that slow tests use, so that no test waits for a download or a compiler.

    PYTHONPATH=tests python -m harness.programs.prepare packages  # npm projects and LiveKit's Agents SDK
    PYTHONPATH=tests python -m harness.programs.prepare programs  # Go programs, the last release and the benchmarks' rivals

A test that runs without this step installs what it needs itself.
"""

import shutil
import sys
from pathlib import Path

from harness.programs.go import GO, TLS_TUNNEL, go_program
from harness.programs.npm import installed
from harness.programs.venvs import python_with
from harness.releases.earlier_release import LAST_RELEASE, earlier_python, missing_history

HARNESS = Path(__file__).parents[1]


def install_packages() -> None:
    python_with("livekit-agents")
    if shutil.which("npm"):
        for lock_file in HARNESS.glob("*/package-lock.json"):
            installed("", lock_file.parent)


def build_programs() -> None:
    if GO is not None:
        for module in (HARNESS / "deployment/helm", HARNESS / "livekit/go", TLS_TUNNEL):
            go_program(module)
    if not missing_history():
        earlier_python(LAST_RELEASE)
    python_with("broadcast-rivals")
    python_with("socketio")


if __name__ == "__main__":
    {"packages": install_packages, "programs": build_programs}[sys.argv[1]]()
