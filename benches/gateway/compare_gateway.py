"""Comparison of the gateway with a relay in C, and of TLS with plain connections: CPU time per message, and memory per session.

    make bench-gateway                                           # some minutes; prints the table
    make bench-gateway ARGS="--only relay --rivals epoll"        # one workload, and baselines with this text in their names
    make bench-gateway ARGS="--only tls"                         # the cost of TLS, in about three minutes
    make bench-gateway ARGS="--earlier OTHER/.venv/bin/python"   # also compares the relay with that of another checkout

Servers run on core 0 and the native load generator on core 1. The module `pairs` describes how ratios are measured.
"""

import argparse
import os
import sys
from collections.abc import Callable, Iterator, Mapping
from contextlib import ExitStack, closing
from functools import partial
from pathlib import Path
from typing import NamedTuple

from msgspec.structs import replace

from benches.common.loaded_node import LoadedNode, print_progress
from benches.common.page import Row, check_bars, options, print_results
from benches.common.pairs import (
    FULL,
    LOAD_CORE,
    MIN_QUIET_PAIRS,
    QUICK,
    TIMING,
    Effort,
    MeasuredServer,
    NoMessages,
    Outcome,
    Pair,
    measure_rounds,
)
from benches.gateway.gateway_memory import measure_plain_memory, measure_tls_memory
from benches.gateway.gateway_rivals import C_RELAY, RIVALS, build_c_relay, rival_plan, serve
from benches.program import Skipped, WorkMissing, reason_of
from palaver.cli.bench.load_test import LoadTestRun
from palaver.cli.bench.plan import PhaseDurations, Plan
from palaver.cli.bench.plan_builder import JOIN_TOKENS
from palaver.cli.bench.scenario import load_preset, with_options
from palaver.cli.bench.server_process import ServerProcess

MEMORY, TLS = "memory", "tls"
PLAIN, SECURE, EARLIER = "Palaver without TLS", "Palaver with TLS", "Palaver of the other checkout"
"""Names of the servers that are nodes."""
SHORT = Effort(starts=3, pairs=5, warm_up=1)
"""Effort of `--only tls`."""


class Workload(NamedTuple):
    """Workload: a preset of `palaver bench` and its size, which is the same for all servers."""

    preset: str
    size: int
    option: str
    """Name of the preset's option that sets the size."""
    what: str
    """Label of the workload in the table."""
    seconds: float = TIMING.measure
    """Duration of a burst, in seconds."""

    def plan(self, node: LoadedNode, join_tokens: int = JOIN_TOKENS) -> Plan:
        """Return the plan of the load generator for a palaver node, in rounds."""
        scenario = load_preset(self.preset)
        changes = {self.option: self.size}
        return node.plan(with_options(scenario, self.preset, **changes), self.timing, join_tokens)

    @property
    def timing(self) -> PhaseDurations:
        return replace(TIMING, measure=self.seconds)


RELAY = Workload("relay", 64, "pairs", "CPU per relayed offer")
TRICKLE = Workload("trickle", 64, "pairs", "CPU per relayed candidate")
JOIN = Workload("joins", 32, "clients", "CPU per join")
FANOUT = Workload("fanout", 1000, "room_size", "CPU per receiver of a fan-out to 1,000", seconds=0.35)
"""A burst has about fifty complete fan-outs."""
SMALL_FANOUT = Workload("fanout", 100, "room_size", "CPU per receiver of a fan-out to 100")
FAST_METHODS = {"relay": "sdpOffer", "trickle": "iceCandidate"}
"""Method that must take the native fast path, by preset."""


class Comparison(NamedTuple):
    work: Workload
    rival: str
    at_most: tuple[float, float] | None = None
    """Bar and goal of the ratio between palaver's CPU time per message and that of the other server."""
    tls: bool = False
    """Whether palaver terminates TLS, with a full handshake for every connection."""

    @property
    def node(self) -> str:
        return SECURE if self.tls else PLAIN

    @property
    def name(self) -> str:
        return f"{self.work.preset}{' with TLS' * self.tls} beside {self.rival}"

    @property
    def label(self) -> str:
        return self.work.what + ", with TLS" * self.tls


ROWS = (
    Comparison(RELAY, C_RELAY, at_most=(2.6, 1.8)),
    Comparison(TRICKLE, C_RELAY, at_most=(1.25, 0.83)),
    Comparison(FANOUT, C_RELAY),
    Comparison(RELAY, PLAIN, at_most=(1.5, 1.2), tls=True),
    Comparison(SMALL_FANOUT, PLAIN, at_most=(1.6, 1.2), tls=True),
    Comparison(JOIN, PLAIN, tls=True),
)
EARLIER_ROW = Comparison(RELAY, EARLIER)

Outcomes = dict[Comparison, Outcome]
Connector = Callable[[Workload], MeasuredServer]
"""Function that connects the clients of a workload to a running server."""


def measure_rows(rows: list[Comparison], skipped: Skipped, effort: Effort, earlier: Path | None = None) -> Outcomes:
    """Measure all pairs of the rows over several starts of the servers.

    Rivals that do not start are skipped. Raise WorkMissing if work does not arrive at a running server.
    """
    found: dict[Comparison, list[Pair]] = {}
    for life in range(effort.starts):
        print_progress(f"life {life + 1} of {effort.starts}")
        wanted = [row for row in rows if row.rival not in skipped]
        for row, pairs in measure_life(wanted, skipped, effort, earlier).items():
            found.setdefault(row, []).extend(pairs)
    if missing := [row.name for row in rows if row not in found and row.rival not in skipped]:
        raise WorkMissing(f"nothing arrived in any round of {', '.join(missing)}")
    return {row: Outcome(pairs) for row, pairs in found.items()}


def measure_life(
    rows: list[Comparison], skipped: Skipped, effort: Effort, earlier: Path | None = None
) -> dict[Comparison, list[Pair]]:
    """Start all servers, and measure the pairs of the rows. Rivals that do not start are skipped. Raise WorkMissing.

    `earlier` is the Python of the checkout for the baseline EARLIER.
    """
    found: dict[Comparison, list[Pair]] = {}
    with ExitStack() as stack:
        nodes = {name: LoadedNode(stack, tls=name == SECURE) for name in {PLAIN, *(row.node for row in rows)}}
        servers: dict[str, Connector] = {name: partial(node_side, node, effort) for name, node in nodes.items()}
        if earlier is not None:
            servers[EARLIER] = partial(node_side, LoadedNode(stack, program=earlier.with_name("palaver")), effort)
        for name in dict.fromkeys(row.rival for row in rows if row.rival in RIVALS):
            try:
                servers[name] = start_rival(name, stack)
            except OSError as error:
                skipped[name] = f"does not start: {reason_of(error)}"
        wanted = [row for row in rows if row.rival not in skipped]
        for work in dict.fromkeys(row.work for row in wanted):
            try:
                for row, pair in measure_workload(work, [row for row in wanted if row.work == work], servers, effort):
                    print_pair(row, pair)
                    found.setdefault(row, []).append(pair)
            except NoMessages as error:  # may succeed after the next start
                print_progress(f"{work.preset}: {error}")
        for name, node in nodes.items():
            presets = {row.work.preset for row in found if name in (row.node, row.rival)}
            node.require_tuned_paths(*(method for preset, method in FAST_METHODS.items() if preset in presets))
    return found


def measure_workload(
    work: Workload, rows: list[Comparison], servers: Mapping[str, Connector], effort: Effort
) -> Iterator[tuple[Comparison, Pair]]:
    """Yield the pairs of all rows of one workload. The rows share their bursts, so each server has the same figure in all."""
    with ExitStack() as stack:
        connected = {}
        for name in dict.fromkeys(name for row in rows for name in (row.rival, row.node)):
            try:
                connected[name] = stack.enter_context(closing(servers[name](work)))
            except OSError as error:
                raise WorkMissing(f"{name}: {error}") from error
        for bursts in measure_rounds(connected, effort):
            for row in rows:
                yield row, Pair(bursts[row.node], bursts[row.rival])


def node_side(node: LoadedNode, effort: Effort, work: Workload) -> MeasuredServer:
    return side(work.plan(node, effort.join_tokens), node.pid)


def start_rival(name: str, stack: ExitStack) -> Connector:
    """Start a relay, and return the function that connects the clients of a workload. Raise OSError if the start fails."""
    server, port = serve(name, stack)
    return lambda work: side(rival_plan(port, work.preset, work.size, work.timing), server.pid)


def side(plan: Plan, pid: int) -> MeasuredServer:
    return MeasuredServer(LoadTestRun(plan, ServerProcess(pid)), pid)


def print_pair(row: Comparison, pair: Pair) -> None:
    ours, theirs = pair
    print_progress(
        f"{row.name}: {ours.cost:.2f} and {theirs.cost:.2f} µs, {pair.ratio:.3f}"
        f" (load {ours.load:.0%} and {theirs.load:.0%} of its core; others {ours.foreign:.0%} and {theirs.foreign:.0%})"
    )


def table_row(row: Comparison, outcome: Outcome) -> Row:
    check = check_bars(outcome.ratio.value, row.at_most)
    ratio = str(outcome.ratio) + (", noisy" if outcome.noisy else "")
    figures = f"{outcome.ours:.1f} µs", f"{row.rival}: {outcome.theirs:.1f} µs"
    return Row(row.label, *figures, ratio, check)


def parse_options() -> argparse.Namespace:
    parser = options("Compare the gateway with a relay in C, and TLS with plain connections.", has_table=False)
    works = sorted({row.work.preset for row in ROWS} | {MEMORY, TLS})
    parser.add_argument(
        "--only", choices=works, help="measure one workload, the cost of TLS, or the memory of sessions"
    )
    parser.add_argument(
        "--rivals", help="measure only baselines with this text in their names; separate several texts with |"
    )
    parser.add_argument("--earlier", type=Path, help="Python of another checkout, whose relay without TLS is compared")
    return parser.parse_args()


def compare(
    only: str | None, rivals: str | None, earlier: Path | None, effort: Effort, *, is_quick: bool
) -> tuple[list[Row], str]:
    """Run the comparison, and return its rows and notes."""
    parts = rivals.lower().split("|") if rivals else [""]
    rows = [row for row in ROWS if (row.rival == PLAIN if only == TLS else only in (None, row.work.preset))]
    rows = [EARLIER_ROW] * bool(earlier) + [row for row in rows if any(part in row.rival.lower() for part in parts)]
    skipped = Skipped()
    if any(row.rival == C_RELAY for row in rows):
        with skipped.unless_possible(C_RELAY):
            build_c_relay()
    wanted = [row for row in rows if row.rival not in skipped]
    found = measure_rows(wanted, skipped, effort, earlier) if wanted else {}
    lines = [table_row(row, found[row]) for row in rows if row in found]
    if only in (None, TLS) and not rivals:
        lines += measure_tls_memory(is_quick=is_quick)
    if only in (None, MEMORY) and not rivals:
        lines += measure_plain_memory(is_quick=is_quick)
    notes = str(skipped)
    if any(outcome.noisy for outcome in found.values()):
        notes += f"\n\nA ratio is noisy if other processes left fewer than {MIN_QUIET_PAIRS} of its measurements undisturbed."
    return lines, notes.strip()


def main() -> int:
    chosen = parse_options()
    os.sched_setaffinity(0, {LOAD_CORE})
    effort = QUICK if chosen.quick else SHORT if chosen.only == TLS else FULL
    rows, notes = compare(chosen.only, chosen.rivals, chosen.earlier, effort, is_quick=chosen.quick)
    return print_results(rows, chosen, notes=notes)


if __name__ == "__main__":
    sys.exit(main())
