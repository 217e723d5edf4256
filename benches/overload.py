"""Benchmark of nodes at and beyond their capacity, with default settings, TLS and the browser client.

    make bench-overload                                           # all runs; prints the tables
    make bench-overload ARGS="loss:freeze,sfu rush:2"             # two runs
    make bench-overload ARGS="--write"                            # and puts the rows into docs/benchmarks/
    make bench-overload ARGS="--earlier ../old/.venv/bin/python"  # measures the nodes and clients of another release

A run is a case, optionally with a colon and variants that are separated by commas.

| case | what happens | variants |
|---|---|---|
| loss | one of three nodes fails at 60 % load | kill, freeze or restart; old-client or livekit; nats, workers, sfu |
| rush | calls arrive at multiples of a node's capacity | 0.5, 1, 2, 4; old-client or livekit |
| media | running calls need twice the CPU time that their media thread gets | |
| stall | the event loop or the disk of one of two nodes stalls for 5 s | loop, fsync |

A CPU quota makes the nodes small, which needs root, or a delegated cgroup of version 2. The people need Node.js. `--write`
replaces only the rows that were measured, and leaves out rows with nodes or clients of an earlier release. A table names the
commit of its latest row, so measure all rows of a table at one commit.

If a run fails, or the generator or the machine was its limit, its row is not written, and the exit status is 1.
"""

from __future__ import annotations

import argparse
import re
import shutil
import signal
import sys
from collections.abc import Callable, Collection, Iterator, Sequence
from pathlib import Path
from typing import Final, NamedTuple

sys.path.append(str(Path(__file__).parents[1] / "tests"))

import overload_loss
import overload_media
import overload_rush
from cpu_quota import MIN_CORES
from loaded_node import print_progress
from overload_lab import CLIENTS, Installation, Result, Setup
from page import BAR_MISSED, ROOT, Check, Section, describe_origin, find_page, has_missed_bar, options, terminal_table
from program import Skipped

from palaver.bench.load_test import raise_file_limit
from palaver.bench.plot import Axis, PlotSeries, line_plot, zero_axis

CHART: Final = "overload.svg"


class Case(NamedTuple):
    measure: Callable[[Setup, Sequence[str]], Iterator[Result]]
    variants: Collection[str]
    head: Sequence[str]
    exclusive: Sequence[Collection[str]] = ()
    """Groups of variants of which a run can have only one."""


CASES: Final = {
    "loss": Case(overload_loss.measure, overload_loss.VARIANTS, overload_loss.HEAD, overload_loss.EXCLUSIVE),
    "rush": Case(overload_rush.measure, overload_rush.VARIANTS, overload_rush.HEAD, [CLIENTS]),
    "media": Case(overload_media.measure_full_thread, (), overload_media.MEDIA_HEAD),
    "stall": Case(overload_media.measure_stall, overload_media.STALL_VARIANTS, overload_media.STALL_HEAD),
}
ALL_RUNS: Final = (*(f"loss:{variant}" for variant in overload_loss.VARIANTS), "rush", "media", "stall")
EARLIER_RUNS: Final = tuple(CASES)
"""Runs that are the default for an earlier release."""
QUICK_RUNS: Final = (
    *("loss:freeze,old-client,nats", "loss:workers", "loss:restart,sfu", "loss:livekit"),
    *("rush:1,2", "media", "stall"),
)
"""Runs that are the default with `--quick`, which use the code of every variant once."""


class Run(NamedTuple):
    case: str
    variants: Sequence[str]

    def __str__(self) -> str:
        return f"{self.case}:{','.join(self.variants)}".rstrip(":")


def parse_run(text: str) -> Run:
    case, _, rest = text.partition(":")
    if case not in CASES:
        raise argparse.ArgumentTypeError(f"{case!r} is not a case: choose from {', '.join(CASES)}")
    variants = rest.split(",") if rest else []
    for variant in variants:
        if variant not in CASES[case].variants:
            known = ", ".join(CASES[case].variants) or "none"
            raise argparse.ArgumentTypeError(f"{variant!r} is not a variant of {case}, which has {known}")
    for group in CASES[case].exclusive:
        if len(conflicting := [variant for variant in variants if variant in group]) > 1:
            raise argparse.ArgumentTypeError(f"{' and '.join(conflicting)} exclude each other")
    return Run(case, variants)


def merged_rows(page: str, name: str, head: Sequence[str], measured: Result) -> list[Result]:
    """Return the rows of a section of the page, with the measured row in place of its predecessor."""
    section = page.partition(f"<!-- {name} -->")[2].partition(f"<!-- /{name} -->")[0]
    lines = [[cell.strip() for cell in line.split("|")[1:-1]] for line in re.findall(r"^\| .*", section, re.MULTILINE)]
    rows = {}
    for cells in lines[1:]:
        by_column = dict(zip(lines[0], cells, strict=True))  # the page omits empty columns
        rows[cells[0]] = Result([by_column.get(column, "") for column in head], Check())
    rows[measured.cells[0]] = measured
    return list(rows.values())


def rush_chart(rows: Sequence[Result]) -> str:
    """Return the chart of served against offered load."""
    measured = [(float(row.cells[0]), float(row.cells[2])) for row in rows if row.cells[0] in overload_rush.BARS]
    lines = {"ideal": [(0, 0), (1, 1), (4, 1)], "Palaver": [(0, 0), *measured]}
    x = Axis(overload_rush.HEAD[0], range(5))
    y = zero_axis(overload_rush.HEAD[2], [served for points in lines.values() for _, served in points])
    series = [PlotSeries(name, sorted(points)) for name, points in lines.items()]
    return line_plot("Calls that a node sets up in a rush", x, y, series)


def mark_release(result: Result, run: Run, earlier_version: str | None) -> Result:
    """Return the row of a run, marked if its clients or its nodes (`earlier_version`) are of an earlier release."""
    if earlier_version is None:
        return result._replace(has_earlier_release="old-client" in run.variants)
    label, *figures = result.cells
    return result._replace(cells=(f"{label}; release {earlier_version}", *figures), has_earlier_release=True)


def write(case: str, row: Result, page: Path | None = None) -> None:
    """Put a row into the section of its case, unless the row is in doubt or of an earlier release."""
    if not row.is_published:
        return
    name, head = f"overload-{case}", CASES[case].head
    page = page or find_page(name)
    rows = merged_rows(page.read_text(), name, head, row)
    notes = f"![calls that are set up against offered calls]({CHART})" if case == "rush" else ""
    Section(name, describe_origin("bench-overload"), rows, notes, head, page).write()
    if case == "rush":
        page.with_name(CHART).write_text(rush_chart(rows))


def parse_arguments() -> argparse.Namespace:
    parser = options(__doc__ or "")
    parser.add_argument("runs", nargs="*", type=parse_run, metavar="CASE[:VARIANTS]", help="default: all")
    parser.add_argument("--earlier", metavar="PYTHON", help="measure the installation of this Python instead")
    parser.add_argument("--people", type=int, help="people at each node in `loss`; default: as many as make 60 %% load")
    parser.add_argument("--cores", type=float, help="CPU quota of each event loop or media thread, except in `stall`")
    parser.add_argument("--set", action="append", default=[], metavar="NAME=VALUE", help="setting of the nodes")
    parser.add_argument("--callers", type=Path, default=ROOT / "target/release/palaver-callers", help="media clients")
    chosen = parser.parse_args()
    if chosen.write and (chosen.quick or chosen.set or chosen.cores):
        parser.error("the manual describes the defaults, so --write excludes --quick, --set and --cores")
    if chosen.cores is not None and chosen.cores < MIN_CORES:
        parser.error(f"the kernel grants no quota below --cores {MIN_CORES:g}")
    if shutil.which("node") is None:
        parser.error("the people need Node.js")
    return chosen


def main() -> int:
    chosen = parse_arguments()
    signal.signal(signal.SIGTERM, signal.default_int_handler)  # ends the nodes and removes their cgroups
    raise_file_limit(17_000)
    installation = Installation.of(chosen.earlier or sys.executable)
    setup = Setup(installation, chosen.callers.resolve(), chosen.quick, chosen.cores, chosen.people, chosen.set)
    results: dict[str, list[Result]] = {}
    skipped = Skipped()
    default_runs = QUICK_RUNS if chosen.quick else EARLIER_RUNS if chosen.earlier else ALL_RUNS
    for run in chosen.runs or map(parse_run, default_runs):
        print_progress(str(run))
        with skipped.unless_possible(str(run)):
            for result in CASES[run.case].measure(setup, run.variants):
                row = mark_release(result, run, installation.version if chosen.earlier else None)
                results.setdefault(run.case, []).append(row)
                print_progress("  " + " | ".join([*row.cells, *row.doubts]))
                if chosen.write:
                    write(run.case, row)
    for case, rows in results.items():
        print(f"{terminal_table(rows, CASES[case].head)}\n")
        for row in rows:
            if row.doubts and not chosen.quick:
                print(f"Not valid, and not for the manual: {row.cells[0]} ({'; '.join(row.doubts)}).\n")
    if skipped:
        print(skipped)
    has_doubts = not chosen.quick and any(row.doubts for rows in results.values() for row in rows)
    if skipped or has_doubts:
        return 1
    return BAR_MISSED if chosen.check_bars and any(map(has_missed_bar, results.values())) else 0


if __name__ == "__main__":
    sys.exit(main())
