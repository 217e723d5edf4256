"""On-demand builds of the native parts that `make run` skips to save minutes: load generator, simulator and media engine.

These builds only run in a source tree. A wheel contains all parts.
"""

from __future__ import annotations

import logging
import os
import shutil
import subprocess
import sys
import threading
from pathlib import Path
from typing import TYPE_CHECKING, Final

import palaver
from palaver.cli.output import print_error

if TYPE_CHECKING:
    from palaver.settings import MediaSettings

log = logging.getLogger(__name__)

INSTALL: Final = Path(palaver.__file__).parents[2] / "tools/install.py"


def is_core_complete() -> bool:
    """Return whether the native core was built with the load generator and the simulator."""
    from palaver.core import CoreError, simulation_scenarios

    try:
        simulation_scenarios()
    except CoreError:
        return False
    return True


def ensure_complete_core() -> None:
    """Build the load generator and the simulator if the native core lacks them, and then restart this process.

    Does nothing outside of a source tree, where the core raises an explanatory error on first use.
    """
    if is_core_complete() or not INSTALL.exists():
        return
    print_error(
        "palaver: this command needs the load client and the simulator, which are now built once; this takes about two "
        "minutes"
    )
    built = subprocess.run([sys.executable, INSTALL, sys.prefix, "--core", "quick"], stdout=sys.stderr)
    if built.returncode:
        sys.exit(built.returncode)
    os.execv(sys.executable, [sys.executable, "-m", "palaver", *sys.argv[1:]])


def can_be_built(media: MediaSettings) -> bool:
    """Return whether the settings prefer the native media engine, the engine is missing, and this source tree can build it."""
    if not media.embedded or media.engine != "auto" or not INSTALL.exists() or shutil.which("cargo") is None:
        return False
    try:
        import palaver.media._engine  # noqa: F401 - checks only whether the module exists
    except ImportError:
        return sys.prefix != sys.base_prefix  # only install into a virtual environment
    return False


def build_in_background() -> None:
    """Start a low-priority build of the native media engine. The build stops with this process, and resumes on the next call."""
    build = subprocess.Popen(
        [sys.executable, INSTALL, sys.prefix, "--core", "engine", "--behind"],
        stdin=subprocess.PIPE,  # the end of this pipe tells the build that this process has ended
        stdout=subprocess.DEVNULL,
        stderr=subprocess.DEVNULL,
    )
    threading.Thread(target=_log_build_result, args=(build,), name="media engine", daemon=True).start()


def _log_build_result(build: subprocess.Popen[bytes]) -> None:
    if build.wait() == 0:
        log.warning("the native media engine is built: the next start uses it")
    else:
        log.warning("the native media engine cannot be built: see %s", Path(sys.prefix) / "engine.log")
