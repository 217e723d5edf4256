"""Comparison of the gateway with other servers: CPU time of the server per message, with all features of Palaver enabled.

    make bench-gateway                                   # some minutes; writes docs/internals/benchmarks.md
    make bench-gateway ARGS="--dry"                      # only prints it
    make bench-gateway ARGS="--only relay --rivals Go"   # one workload, and servers with this text in their names

Servers run on core 0 and the native load generator on core 1. The module `pairs` describes how ratios are measured.
"""

from __future__ import annotations

import argparse
import json
import os
from collections.abc import Iterator
from contextlib import ExitStack, closing
from functools import partial
from statistics import median
from typing import NamedTuple

from gateway_alone import TableRow, idle_rate, measure_alone, measure_among_idle
from gateway_rivals import RIVALS, install_rivals, serve
from gateway_wires import rival_plan
from loaded_node import LoadedNode, print_progress
from msgspec.structs import replace
from page import BENCHMARKS, describe_origin, machine, table, verdict, write_section
from pairs import (
    FULL,
    LOAD_CORE,
    MAX_FOREIGN_SHARE,
    MIN_QUIET_PAIRS,
    TIMING,
    Effort,
    MeasuredServer,
    NoMessages,
    Outcome,
    Pair,
    measure,
)
from program import Skipped, reason_of

from palaver.bench.load_test import LoadTestRun
from palaver.bench.plan import PhaseDurations, Plan
from palaver.bench.plot import Bar, bar_chart
from palaver.bench.scenario import load_preset, with_options
from palaver.bench.server_process import ServerProcess

PLOTS = BENCHMARKS.with_suffix("")
RATIOS_FILE = PLOTS / "gateway.json"
"""File with the ratios and the machine of the run whose table is in the page. The next run shows these ratios beside its own."""
HEAD = ["work", "rival", "ours", "theirs", "ratio", "quartiles", "another run", "pairs", "bar", "goal", ""]
AGREEMENT_TOLERANCE = 0.15
PALAVER = "palaver"
ALONE = "alone"


class Workload(NamedTuple):
    """Workload: a preset of `palaver bench` and its size, which is the same for all servers."""

    preset: str
    size: int
    option: str
    """Name of the preset's option that sets the size."""
    unit: str = "message"
    seconds: float = TIMING.measure
    """Duration of a burst, in seconds."""

    def plan(self, node: LoadedNode) -> Plan:
        """Return the plan of the load generator for a palaver node, in rounds."""
        scenario = load_preset(self.preset)
        changes = {self.option: self.size}
        return node.plan(with_options(scenario, self.preset, **changes), self.timing)

    @property
    def timing(self) -> PhaseDurations:
        return replace(TIMING, measure=self.seconds)


RELAY = Workload("relay", 64, "pairs")
TRICKLE = Workload("trickle", 64, "pairs", unit="candidate")
JOIN = Workload("joins", 32, "clients", unit="client let in")
FANOUT = Workload("fanout", 1000, "room_size", unit="delivery", seconds=0.35)  # about fifty complete fan-outs


class Row(NamedTuple):
    work: Workload
    rival: str
    at_most: tuple[float, float] | None = None
    """Bar and goal of the ratio between palaver's CPU time per message and that of the other server."""
    at_least: tuple[float, float] | None = None
    """Bar and goal of the ratio between palaver's messages per CPU second and those of the other server."""

    @property
    def name(self) -> str:
        return f"{self.work.preset} beside {self.rival}"

    def figure(self, ratio: float) -> float:
        """Convert the ratio of CPU times into the ratio that the table shows."""
        return ratio if self.at_most else 1 / ratio


ROWS = (
    Row(RELAY, "C epoll relay", at_most=(2.6, 1.8)),
    Row(RELAY, "gorilla (Go)"),
    Row(RELAY, "PeerJS server", at_least=(1.5, 2.3)),
    Row(TRICKLE, "C epoll relay", at_least=(0.8, 1.2)),
    Row(FANOUT, "C epoll relay"),
)
IDLE_ROW = ROWS[0]
"""Row whose maximum rates determine the message rate of the measurement among idle sessions."""

Outcomes = dict[Row, Outcome]


def measure_rows(rows: list[Row], skipped: Skipped, effort: Effort = FULL) -> Outcomes:
    """Measure all pairs of the rows over several starts of the servers. Servers that do not start or work are skipped."""
    found: dict[Row, list[Pair]] = {}
    for life in range(effort.starts):
        print_progress(f"life {life + 1} of {effort.starts}")
        wanted = [row for row in rows if row.rival not in skipped]
        for row, pairs in measure_life(wanted, skipped, effort).items():
            found.setdefault(row, []).extend(pairs)
    return {row: Outcome(pairs) for row, pairs in found.items()}


def measure_life(rows: list[Row], skipped: Skipped, effort: Effort) -> dict[Row, list[Pair]]:
    """Start all servers, and measure the pairs of the rows. Servers that do not start or work are skipped."""
    found: dict[Row, list[Pair]] = {}
    with ExitStack() as stack:
        node = LoadedNode(stack)
        servers = {}
        for name in dict.fromkeys(row.rival for row in rows):
            try:
                servers[name] = serve(RIVALS[name], stack)
            except OSError as error:
                skipped[name] = f"does not start: {reason_of(error)}"
        for work in dict.fromkeys(row.work for row in rows):
            ours = side(work.plan(node), node.pid)
            for row in rows:
                if row.work == work and row.rival in servers:
                    server, port = servers[row.rival]
                    wire = RIVALS[row.rival].wire
                    plan = rival_plan(wire, port, work.preset, work.size, work.timing)
                    try:
                        with closing(side(plan, server.pid)) as theirs:
                            found[row] = measure(ours, theirs, partial(print_pair, row), effort)
                    except NoMessages as error:  # may succeed after the next start
                        print_progress(f"{row.name}: {error}")
                    except OSError as error:
                        skipped[row.rival] = f"does not work: {reason_of(error)}"
            ours.close()
    return found


def side(plan: Plan, pid: int) -> MeasuredServer:
    return MeasuredServer(LoadTestRun(plan, ServerProcess(pid)), pid)


def print_pair(row: Row, pair: Pair) -> None:
    ours, theirs = pair
    print_progress(
        f"{row.work.preset}, {row.rival}: {ours.cost:.2f} and {theirs.cost:.2f} µs, {pair.ratio:.3f}"
        f" (load {ours.load:.0%} and {theirs.load:.0%} of its core; others {ours.foreign:.0%} and {theirs.foreign:.0%})"
    )


def verdicts(rows: list[Row], found: Outcomes, before: dict[str, float]) -> Iterator[list[str]]:
    """Return the rows of the table, with the ratios of the run that the page shows."""
    for row in rows:
        outcome = found.get(row)
        if outcome is None:
            yield [row.work.preset, f"{row.rival}: skipped", *[""] * 9]
            continue
        ratio, (low, high) = row.figure(outcome.ratio), sorted(map(row.figure, outcome.spread))
        counted = f"{len(outcome.counted)} of {len(outcome.pairs)}{', **noisy**' if outcome.noisy else ''}"
        yield [
            row.work.preset,
            row.rival,
            f"{outcome.ours:.1f} µs",
            f"{outcome.theirs:.1f} µs",
            f"{ratio:.2f}× its {'CPU' if row.at_most else 'messages'}",
            f"{low:.2f} to {high:.2f}",
            f"{before[row.name]:.2f}" if row.name in before else "",
            counted,
            *verdict(ratio, row.at_most or row.at_least),
        ]


def agreement(ratios: dict[str, float], before: dict[str, float]) -> str:
    """Describe how many ratios agree with those of the previous run."""
    both = ratios.keys() & before.keys()
    apart = {name: max(ratios[name], before[name]) / min(ratios[name], before[name]) - 1 for name in both}
    if not both:
        return ""
    far = [f"{name} ({apart[name]:.0%})" for name in ratios if apart.get(name, 0) > AGREEMENT_TOLERANCE]
    said = f"\n{len(both) - len(far)} of {len(both)} ratios agree with those of the other run within {AGREEMENT_TOLERANCE:.0%}"
    return f"{said}; not so {', '.join(far)}.\n" if far else f"{said}.\n"


def section(rows: list[Row], found: Outcomes, alone: list[TableRow], skipped: Skipped) -> str:
    kept = json.loads(RATIOS_FILE.read_text()) if RATIOS_FILE.is_file() else {"machine": "", "ratios": {}}
    before = kept["ratios"]
    said = [
        f"{describe_origin('bench-gateway')} Pairs in which other processes used over "
        f"{MAX_FOREIGN_SHARE:.0%} of a core are left out.\n\n"
    ]
    if rows:
        said.append(table(HEAD, list(verdicts(rows, found, before))) + "\n")
        if kept["machine"] == machine():
            said.append(agreement(ratios_of(found), before))
        elif before:
            said.append(f"\nThe other run is of another machine: {kept['machine']}.\n")
        if any(outcome.noisy for outcome in found.values()):
            said.append(
                f"\n**noisy**: fewer than {MIN_QUIET_PAIRS} pairs were quiet, so all are counted. "
                "Run it again on a quiet machine.\n"
            )
        said.append("\n")
    if alone:
        lines = [
            [
                one.what,
                "none" if one.figure is None else f"{one.figure:.1f} {one.unit}",
                one.note,
                *verdict(float("inf") if one.figure is None else one.figure, one.at_most),
            ]
            for one in alone
        ]
        said.append(table(["by itself", "ours", "", "bar", "goal", ""], lines) + "\n")
    said.append(f"\n{skipped}\n")
    return "".join(said)


def ratios_of(found: Outcomes) -> dict[str, float]:
    return {row.name: round(row.figure(outcome.ratio), 3) for row, outcome in found.items()}


def store_results(found: Outcomes) -> str:
    """Write the ratios and a plot for each workload, and return the Markdown that embeds the plots."""
    PLOTS.mkdir(exist_ok=True)
    RATIOS_FILE.write_text(json.dumps({"machine": machine(), "ratios": ratios_of(found)}, indent=1) + "\n")
    shown = []
    for work in dict.fromkeys(row.work for row in found):
        outcomes = {row.rival: outcome for row, outcome in found.items() if row.work == work}
        costs = [Bar(rival, outcome.theirs) for rival, outcome in outcomes.items()]
        costs.append(Bar(PALAVER, median(outcome.ours for outcome in outcomes.values())))
        costs.sort(key=lambda bar: bar.value)
        title = f"{work.preset}: server CPU per {work.unit}"
        plot = PLOTS / f"gateway-{work.preset}.svg"
        plot.write_text(bar_chart(title, "µs", costs, PALAVER), "utf-8")
        shown.append(f"![{work.preset}]({plot.relative_to(BENCHMARKS.parent)})\n")
    return "".join(shown)


def options() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description="Compare the gateway with other servers.")
    works = sorted({row.work.preset for row in ROWS} | {ALONE})
    parser.add_argument(
        "--only", choices=works, help="measure one workload, or only the figures without another server"
    )
    parser.add_argument(
        "--rivals", help="measure only servers with this text in their names; separate several texts with |"
    )
    parser.add_argument("--dry", action="store_true", help="only print the table, as for a part of it")
    chosen = parser.parse_args()
    chosen.write = not (chosen.dry or chosen.only or chosen.rivals)
    return chosen


def compare(only: str | None, rivals: str | None, keeps: bool) -> str:
    """Run the comparison, and return the section of the page."""
    parts = rivals.lower().split("|") if rivals else [""]
    rows = [row for row in ROWS if only in (None, row.work.preset) and any(part in row.rival.lower() for part in parts)]
    missing = install_rivals({RIVALS[row.rival].needs for row in (*rows, IDLE_ROW)})
    skipped = Skipped({rival.name: missing[rival.needs] for rival in RIVALS.values() if rival.needs in missing})
    wanted = [row for row in rows if row.rival not in skipped]
    found = measure_rows(wanted, skipped) if wanted else {}
    alone: list[TableRow] = []
    if only in (None, ALONE) and not rivals:
        alone = list(measure_alone())
        if IDLE_ROW.rival not in skipped:
            flat_out = found.get(IDLE_ROW) or measure_rows([IDLE_ROW], skipped).get(IDLE_ROW)
            if flat_out is not None:
                ours = median(pair.ours.rate for pair in flat_out.counted)
                theirs = median(pair.theirs.rate for pair in flat_out.counted)
                alone.append(measure_among_idle(idle_rate(ours, theirs)))
    text = section(rows, found, alone, skipped)
    return f"{text}\n{store_results(found)}" if keeps else text


def main() -> None:
    chosen = options()
    os.sched_setaffinity(0, {LOAD_CORE})
    text = compare(chosen.only, chosen.rivals, chosen.write)
    print(text)
    if chosen.write:
        write_section("gateway", text.rstrip())


if __name__ == "__main__":
    main()
