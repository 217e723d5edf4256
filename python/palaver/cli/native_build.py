"""On-demand builds of the native parts that `make run` skips to save minutes: load generator, simulator, consensus, media engine.

These builds only run in a source tree. A wheel contains all parts.
"""

import json
import os
import shutil
import subprocess
import sys
import time
from pathlib import Path
from typing import TYPE_CHECKING, Final, NamedTuple

import palaver
from palaver.base.net.platform import is_running
from palaver.cli.output import print_error

if TYPE_CHECKING:
    from palaver.node.engine_switch import BuildStatus
    from palaver.settings import ClusterSettings, MediaSettings

INSTALL: Final = Path(palaver.__file__).parents[2] / "tools/install.py"
ENGINE: Final = Path(palaver.__file__).parent / "media/_engine.abi3.so"

USUAL_BUILD_SECONDS: Final = 300.0
"""Assumed duration of the engine's build until its speed has been measured, in seconds."""
USUAL_WEIGHT: Final = 0.02
"""Share of the work after which the measured speed counts as much as USUAL_BUILD_SECONDS. The first parts vary too much."""
LAST_PARTS: Final = (0.25, 0.05, 0.03, 0.27)
"""Approximate shares of the work of the last parts, which are much larger than the others: str0m, its dependents and LTO."""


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
    if not is_core_complete():
        _build_and_restart("this command needs the load client and the simulator, which are now built once")


def ensure_consensus(cluster: ClusterSettings) -> None:
    """Build the full core if a cluster extends beyond this machine and the core cannot vote, and then restart this process.

    Does nothing outside of a source tree, where the start of the node raises an explanatory error.
    """
    from palaver.native import HAS_CONSENSUS

    if not HAS_CONSENSUS:
        from palaver.node.voter import needs_consensus  # a supervisor of workers otherwise never imports the node

        if needs_consensus(cluster):
            if cluster.expected_machines > 1:
                kind = "with cluster.expected_machines"
            else:
                kind = "over NATS" if cluster.nats else "beyond loopback"
            _build_and_restart(f"a cluster {kind} needs the full native core, which is now built once")


def _build_and_restart(reason: str) -> None:
    if not INSTALL.exists():
        return
    print_error(f"palaver: {reason}; this takes some minutes")
    command: list[str | Path] = [sys.executable, INSTALL, sys.prefix, "--attached", "--core", "whole"]
    # The end of the pipe tells the build that this process has ended.
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=sys.stderr) as build:
        if build.wait():
            sys.exit(build.returncode)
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


class BuildProgress(NamedTuple):
    """Content of the file in which tools/install.py reports on a build of the media engine. Parts are cargo's units of work."""

    pid: int
    total: int = 0
    """Number of parts, or 0 before cargo has shown any progress."""
    done: int = 0
    reused: int = 0
    """Number of parts that were done at `began`, mostly by an earlier build."""
    began: float = 0.0
    """Unix time at which cargo first showed its progress, in seconds."""
    updated: float = 0.0
    """Unix time at which `done` last changed, in seconds."""
    failure: str = ""

    def share_of_work(self, parts: int) -> float:
        """Return the share of the whole build that the first `parts` parts take, from 0 to 1."""
        early_parts = max(self.total - len(LAST_PARTS), 1)
        late_share = sum(LAST_PARTS[: max(parts - early_parts, 0)])
        return (1 - sum(LAST_PARTS)) * min(parts / early_parts, 1) + late_share

    def seconds_left(self, now: float) -> float:
        """Estimate the time until the build ends, from its speed so far. `now` is Unix time in seconds."""
        if not self.total:
            return USUAL_BUILD_SECONDS
        share = self.share_of_work(self.done)
        measured_share = share - self.share_of_work(self.reused)
        whole_seconds = (self.updated - self.began + USUAL_WEIGHT * USUAL_BUILD_SECONDS) / (
            measured_share + USUAL_WEIGHT
        )
        # The estimate counts down during a part, but rises again if the part takes much longer than expected.
        current_part_seconds = max(now - self.updated, 0.0)
        return max((1 - share) * whole_seconds - current_part_seconds, current_part_seconds / 4)


class BackgroundEngineBuild:
    """Low-priority build of the native media engine, which stops with this process and resumes at the next start.

    The nodes of one source tree share a build: each starts a process, and these take turns. The status therefore describes
    whichever build is running, including one by `make engine`.
    """

    def __init__(self) -> None:
        self._process: subprocess.Popen[bytes] | None = None

    def start(self) -> None:
        self._process = subprocess.Popen(
            [sys.executable, INSTALL, sys.prefix, "--core", "engine", "--behind"],
            stdin=subprocess.PIPE,  # the end of this pipe tells the build that this process has ended
            stdout=subprocess.DEVNULL,
            stderr=subprocess.DEVNULL,
        )

    def status(self) -> BuildStatus | None:
        """Return the state of the build, or None once the engine exists."""
        from palaver.node.engine_switch import BuildStatus

        # A build writes its result before it ends, so the result must be checked last.
        has_ended = self._process is not None and self._process.poll() is not None
        progress = _read_progress()
        is_building = progress is not None and not progress.failure and is_running(progress.pid)
        if ENGINE.exists():
            return None
        if progress is not None and is_building:
            return BuildStatus(progress.seconds_left(time.time()), int(100 * progress.share_of_work(progress.done)))
        if not has_ended:
            return BuildStatus(USUAL_BUILD_SECONDS)
        progress = _read_progress()
        return BuildStatus(failure=(progress and progress.failure) or "the build was interrupted")


def _read_progress() -> BuildProgress | None:
    try:
        return BuildProgress(**json.loads((Path(sys.prefix) / "engine.json").read_bytes()))
    except OSError, ValueError, TypeError:
        return None
