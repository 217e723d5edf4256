"""Pytest plugin that makes rare races frequent (`--delays SEED`), by short delays of connections and threads.

pytest starts again with the library of `delays.c` preloaded, which then acts in all Python processes of the run: tests, nodes,
workers and commands. The seed chooses the delays. The kernel still schedules the threads, so a run does not repeat exactly.
"""

import ctypes
import hashlib
import os
import shutil
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

SOURCE = Path(__file__).with_suffix(".c")
FOLDER = Path(__file__).parents[3] / "target/delays"
SEED_VARIABLE = "TEST_DELAYS_SEED"


def build_library() -> Path:
    library = FOLDER / f"{hashlib.sha256(SOURCE.read_bytes()).hexdigest()[:16]}.so"
    if not library.exists():
        FOLDER.mkdir(parents=True, exist_ok=True)
        output = library.with_suffix(f".{os.getpid()}")  # another run may build or load the library at the same time
        subprocess.run(["cc", "-O2", "-Wall", "-Werror", "-shared", "-fPIC", "-o", output, SOURCE, "-ldl"], check=True)
        output.replace(library)
    return library


@contextmanager
def without_delays() -> Iterator[None]:
    """Add no delays to this process during a block that counts the turns of its event loop, or runs in virtual time."""
    set_active = getattr(ctypes.CDLL(None), "set_delays_active", lambda _: None)
    was_active = set_active(False)
    try:
        yield
    finally:
        set_active(was_active)


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--delays", type=int, metavar="SEED", help="delay connections and threads, to provoke races")


@pytest.hookimpl(tryfirst=True)
def pytest_cmdline_main(config: pytest.Config) -> None:
    seed = config.getoption("delays")
    if seed is None or os.environ.get(SEED_VARIABLE) == str(seed):
        return
    if sys.platform != "linux" or shutil.which("cc") is None:
        raise pytest.UsageError("--delays needs Linux and a C compiler")
    preloaded = f"{build_library()} {os.environ.get('LD_PRELOAD', '')}".strip()
    if capture := config.pluginmanager.getplugin("capturemanager"):
        capture.stop_global_capturing()  # restores the standard streams
    command = [sys.executable, *sys.orig_argv[1:]]
    os.execve(sys.executable, command, os.environ | {"LD_PRELOAD": preloaded, SEED_VARIABLE: str(seed)})


def pytest_terminal_summary(terminalreporter: pytest.TerminalReporter, config: pytest.Config) -> None:
    if (seed := config.getoption("delays")) is not None:
        terminalreporter.line(f"connections and threads were delayed: --delays {seed}")
