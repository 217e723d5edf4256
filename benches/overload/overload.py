"""Benchmark of nodes at and beyond their capacity, with default settings, TLS and the browser client.

    make bench-overload                                           # the runs of the manual; prints the tables
    make bench-overload ARGS="loss:freeze,sfu rush:2"             # two runs
    make bench-overload ARGS="--write"                            # and puts its tables into docs/benchmarks/
    make bench-overload ARGS="--earlier ../old/.venv/bin/python"  # measures the nodes and clients of another release

A run is a case, optionally with a colon and variants that are separated by commas.

| case | what happens | variants |
|---|---|---|
| loss | one of three nodes fails at 60 % load | kill, freeze or restart; old-client or livekit; nats, workers, sfu |
| rush | calls arrive at multiples of a node's capacity | 0.5, 1, 2, 4; old-client or livekit |
| media | running calls need twice the CPU time that their media thread gets | |
| stall | the event loop or the disk of one of two nodes stalls for 5 s | loop, fsync |

A CPU quota makes the nodes small, which needs root, or a delegated cgroup of version 2. The people need Node.js.

A row is in doubt if the generator or the machine was its limit, and a note below its table says so. `--write` writes a table
only if all of its runs have succeeded, with the current release.
"""

import argparse
import shutil
import signal
import sys
from collections.abc import Callable, Collection, Iterator, Sequence
from itertools import chain
from pathlib import Path
from typing import Final, NamedTuple

from benches.common.cpu_quota import MIN_CORES
from benches.common.loaded_node import print_progress
from benches.common.page import (
    BAR_MISSED,
    ROOT,
    Section,
    describe_origin,
    find_page,
    has_missed_bar,
    options,
    terminal_table,
    update_derived_pages,
)
from benches.overload import overload_loss, overload_media, overload_rush
from benches.overload.overload_lab import CLIENTS, Installation, Result, Setup
from benches.program import Skipped
from palaver.cli.bench.load_test import raise_file_limit
from palaver.cli.bench.plot import Axis, PlotSeries, line_plot, zero_axis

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
PUBLISHED_RUNS: Final = {"loss": ("loss:kill", "loss:freeze", "loss:livekit", "loss:sfu"), "rush": ("rush",)}
"""Runs of the manual's tables by case, which are the default."""
EARLIER_RUNS: Final = tuple(CASES)
"""Runs that are the default for an earlier release."""
QUICK_RUNS: Final = ("loss:freeze,nats", "loss:workers", "loss:livekit")
"""Runs that are the default with `--quick`. test_overload_benchmark.py has `loss:sfu` and the other cases."""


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


def rush_chart(rows: Sequence[Result]) -> str:
    """Return the chart of served against offered load."""
    measured = [(float(row.cells[0]), float(row.cells[2])) for row in rows if row.cells[0] in overload_rush.BARS]
    lines = {
        "Palaver": [(0, 0), *measured],
        "ideal": [(0, 0), (1, 1), (4, 1)],
    }  # Palaver has the first colour in all charts
    x = Axis(overload_rush.HEAD[0], range(5))
    y = zero_axis(overload_rush.HEAD[2], [served for points in lines.values() for _, served in points])
    series = [PlotSeries(name, sorted(points)) for name, points in lines.items()]
    return line_plot("Calls that a node sets up in a rush", x, y, series)


def describe_doubts(rows: Sequence[Result]) -> list[str]:
    return [f"The row *{row.cells[0]}* is in doubt: {'; '.join(row.doubts)}." for row in rows if row.doubts]


def write(case: str, rows: Sequence[Result], page: Path | None = None) -> None:
    """Replace the table of a case, and the chart of the rush."""
    name, notes = f"overload-{case}", describe_doubts(rows)
    page = page or find_page(name)
    if case == "rush":
        notes.append(f"![calls that are set up against offered calls]({CHART})")
    Section(name, describe_origin("bench-overload"), rows, "\n\n".join(notes), CASES[case].head, page).write()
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
    if chosen.write and (chosen.quick or chosen.set or chosen.cores or chosen.people or chosen.earlier):
        parser.error(
            "the manual describes the defaults, so --write excludes --quick, --set, --cores, --people and --earlier"
        )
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
    default_runs = QUICK_RUNS if chosen.quick else EARLIER_RUNS if chosen.earlier else chain(*PUBLISHED_RUNS.values())
    runs = chosen.runs or [*map(parse_run, default_runs)]
    for run in runs:
        print_progress(str(run))
        with skipped.unless_possible(str(run)):
            for row in CASES[run.case].measure(setup, run.variants):
                results.setdefault(run.case, []).append(row)
                print_progress("  " + " | ".join([*row.cells, *row.doubts]))
    if chosen.earlier:
        print(f"Release {installation.version}:\n")
    for case, rows in results.items():
        text = terminal_table(rows, CASES[case].head, has_bars=chosen.check_bars)
        print(text, *([] if chosen.quick else describe_doubts(rows)), "", sep="\n")
        succeeded = tuple(str(run) for run in runs if run.case == case and str(run) not in skipped)
        if chosen.write and succeeded == PUBLISHED_RUNS.get(case):
            write(case, rows)
            update_derived_pages()
        elif chosen.write:
            needed = " ".join(PUBLISHED_RUNS.get(case, ()))
            reason = f"its table needs the runs {needed}" if needed else "the manual has no table of it"
            print(f"The case {case} is not written, because {reason}.", file=sys.stderr)
    if skipped:
        print(skipped)
        return 1
    return BAR_MISSED if chosen.check_bars and any(map(has_missed_bar, results.values())) else 0


if __name__ == "__main__":
    sys.exit(main())
