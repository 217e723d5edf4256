"""Benchmark of the first `make run` in a fresh clone: its duration, and the message rate of the node that it starts.

    make bench-start                                  # some minutes; prints the table
    make bench-start ARGS="HEAD 596ca38 --starts 3"   # commits by turns

The clone has no compiled files. Packages and crates come from the caches of pip and cargo, or from their registries.
"""

import json
import os
import resource
import signal
import subprocess
import sys
import time
import tomllib
from collections.abc import Sequence
from contextlib import ExitStack
from pathlib import Path
from statistics import median
from tempfile import TemporaryDirectory
from typing import NamedTuple

from msgspec.structs import replace

from benches.common.loaded_node import CONFIG, print_progress
from benches.common.page import ROOT, Row, commit, options, print_results
from benches.common.pairs import TIMING, MeasuredServer
from benches.common.server import SERVER_CORE
from benches.gateway.compare_gateway import RELAY
from palaver.cli.bench.command import token_maker
from palaver.cli.bench.load_test import LoadTestRun, raise_file_limit
from palaver.cli.bench.plan_builder import build_plan
from palaver.cli.bench.scenario import load_preset, with_options
from palaver.cli.bench.server_process import find_listener
from palaver.cli.bench.target import parse_target

BURSTS = 12
FLAGS = "--json --port 0 --http-port 0 --gossip-port 0"


class StartedNode:
    """Node with limits too high to be reached, and clients that relay messages through this node. Both end with the stack."""

    def __init__(self, stack: ExitStack, command: Sequence[str | Path], folder: Path) -> None:
        state = stack.enter_context(TemporaryDirectory(prefix="palaver-"))
        limits = tomllib.loads(CONFIG.read_text())
        environment = {
            f"PALAVER_{group}__{name}".upper(): str(value)
            for group in ("gateway", "limits")
            for name, value in limits[group].items()
        }
        own = {name: value for name, value in os.environ.items() if name != "PYTHONPATH"}
        self._process = subprocess.Popen(
            command,
            cwd=folder,
            env={**own, **environment, "PALAVER_STATE_DIR": state},
            stdout=subprocess.PIPE,
            text=True,
        )
        assert self._process.stdout is not None, "it is a pipe"
        welcome = next((line for line in self._process.stdout if line.startswith("{")), None)
        if welcome is None:
            sys.exit(f"{command} ended with {self._process.wait()}")
        target = parse_target(json.loads(welcome)["gateway"])
        node = find_listener(target.port)
        assert node is not None, "it listens on this machine"
        self.process = node
        stack.callback(self._stop)
        os.sched_setaffinity(node.pids[0], {SERVER_CORE})
        scenario = with_options(load_preset("relay"), "relay", pairs=RELAY.size)
        plan = build_plan(scenario, target, token_maker(None, None, Path(state)), "b")
        self.clients = MeasuredServer(LoadTestRun(replace(plan, timing=TIMING), node), *node.pids)
        stack.callback(self.clients.close)

    def _stop(self) -> None:
        os.kill(self.process.pids[0], signal.SIGTERM)
        self._process.wait()


class StartResult(NamedTuple):
    seconds: float
    cpu: float
    relay: float
    """Median processor time that the node needs to relay a message, in microseconds."""


def measure_first_start(of: str, bursts: int) -> StartResult:
    before = children_cpu()
    with ExitStack() as stack:
        clone = stack.enter_context(TemporaryDirectory(prefix="palaver-clone-"))
        subprocess.run(["git", "clone", "--quiet", ROOT, clone], check=True)
        subprocess.run(["git", "checkout", "--quiet", of], cwd=clone, check=True)
        began = time.monotonic()
        node = StartedNode(stack, ["make", "run", f"ARGS={FLAGS}"], Path(clone))
        seconds = time.monotonic() - began
        node.clients.burst()
        relay = median(node.clients.burst()[0].cost for _ in range(bursts))
        used = node.process.cpu_seconds() or 0.0
    return StartResult(seconds, children_cpu() - before - used, relay)


def children_cpu() -> float:
    """Return the processor time of all child processes that have ended, in seconds."""
    used = resource.getrusage(resource.RUSAGE_CHILDREN)
    return used.ru_utime + used.ru_stime


def row(name: str, starts: list[StartResult]) -> Row:
    seconds, cpu, relay = map(median, zip(*starts, strict=True))
    return Row(name, f"{seconds:.0f} s ({cpu:.0f} s of CPU); its node needs {relay:.0f} µs of CPU for a relay")


def main() -> int:
    parser = options("Measure the first make run in a fresh clone, and the speed of its node.", has_table=False)
    parser.add_argument(
        "commits", nargs="*", default=["HEAD"], help="commits of this repository to measure; the default is HEAD"
    )
    parser.add_argument("--starts", type=int, default=1, help="number of clones of each commit")
    chosen = parser.parse_args()
    raise_file_limit(5000)
    starts: dict[str, list[StartResult]] = {name: [] for name in map(commit, chosen.commits)}
    for _ in range(chosen.starts):
        for name, found in starts.items():
            found.append(measure_first_start(name, 1 if chosen.quick else BURSTS))
            print_progress(" | ".join(row(name, found[-1:]).cells))
    is_head = chosen.commits == ["HEAD"]
    rows = [row("first `make run`" if is_head else name, found) for name, found in starts.items()]
    return print_results(rows, chosen)


if __name__ == "__main__":
    sys.exit(main())
