"""Reports of benchmarks: a table in the terminal, a section of the manual, and an exit status.

The manual gets each figure with its baseline and their ratio, and the commit and machine of the measurement. Bars and goals
guard against regressions, so they appear only with `--check-bars`, in the terminal and in the exit status.
"""

import argparse
import os
import platform
import re
import resource
import subprocess
import sys
import time
from collections.abc import Collection, Sequence
from contextlib import suppress
from datetime import UTC, datetime
from functools import cache
from importlib import import_module
from pathlib import Path
from typing import Final, NamedTuple, Protocol

import palaver

ROOT = Path(__file__).parents[2]
BENCHMARK_PAGES: Final = (
    ROOT / "docs/benchmarks.md",
    *sorted(ROOT.glob("docs/benchmarks/*.md")),
    ROOT / "docs/load-testing.md",
)
HEAD: Final = ("", "Palaver", "baseline", "ratio")
BAR_MISSED: Final = 3
"""Exit status of a benchmark that ran to its end with `--check-bars` and missed a bar."""
MISSED: Final = "missed"
NO_TABLE: Final = "the manual has no table of this benchmark, which only prints its figures"


@cache
def commit(name: str = "HEAD") -> str:
    command = ["git", "rev-parse", "--short", name]
    return subprocess.run(command, cwd=ROOT, capture_output=True, text=True, check=True).stdout.strip()


def source() -> str:
    """Return the commit that is measured, or the release if this is an unpacked archive."""
    return f"commit {commit()}" if (ROOT / ".git").exists() else f"release {palaver.__version__}"


def machine() -> str:
    """Return the processor and the number of cores of this machine.

    Virtual machines often hide the full name of their processor, so the text also has its model number.
    """
    lines = (line.partition(":") for line in Path("/proc/cpuinfo").read_text().splitlines())
    about = {name.strip(): value.strip() for name, _, value in lines}
    name = re.sub(r"\(R\)|\(TM\)| Processor| CPU", "", about.get("model name", platform.machine())).replace("@", "at")
    model = f" (model {about['model']})" if "model" in about else ""
    return f"{name}{model}, {os.cpu_count()} cores"


def has_debug_build() -> bool:
    """Return whether an installed native library is a debug build."""
    for library in ("palaver.core._native", "palaver.media._engine"):
        with suppress(ImportError):  # an installation may lack the media engine
            import_module(library)
    from palaver.base.version import debug_build_warning  # here, because another release's Python imports this module

    return debug_build_warning() is not None


def other_processes_share(began: float, busy: float) -> float:
    """Return the share of this machine's processors that other processes have used since `began`."""
    own = sum(
        used.ru_utime + used.ru_stime
        for used in map(resource.getrusage, (resource.RUSAGE_SELF, resource.RUSAGE_CHILDREN))
    )
    share = (busy_seconds() - busy - own) / (time.monotonic() - began) / (os.cpu_count() or 1)
    return max(0.0, share)


def busy_seconds() -> float:
    """Return how long all processors have been busy so far, time that the host took included (proc_stat(5))."""
    user, nice, system, _, _, interrupts, soft, stolen = map(int, Path("/proc/stat").read_text().split()[1:9])
    return (user + nice + system + interrupts + soft + stolen) / os.sysconf("SC_CLK_TCK")


def describe_origin(target: str) -> str:
    """Describe the origin of figures: target, date, commit and machine."""
    date = f"{datetime.now(UTC):%Y-%m-%d}"
    return f"`make {target}`, {date}, {source()}, {machine()}."


class Check(NamedTuple):
    """Comparison of a figure with its bar, which it must reach, and with its goal, which is stricter."""

    bar: str = ""
    goal: str = ""
    verdict: str = ""


def check_bars(figure: float, bars: tuple[float, float] | None) -> Check:
    """Compare a figure with a bar and a goal, if it has any. If the goal is above the bar, greater figures are better."""
    if bars is None:
        return Check()
    bar, goal = bars
    sign, side = ("≥", -1) if goal > bar else ("≤", 1)
    verdict = "goal met" if side * figure <= side * goal else "met" if side * figure <= side * bar else MISSED
    return Check(f"{sign} {bar:g}", f"{sign} {goal:g}", verdict)


def check_condition(bar: str, is_met: bool) -> Check:
    """Return the check of a bar that has no goal."""
    return Check(bar, "", "met" if is_met else MISSED)


class TableRow(Protocol):
    """Row of a report, with any columns. `Row` has the usual ones."""

    @property
    def cells(self) -> Sequence[str]: ...
    @property
    def check(self) -> Check: ...
    @property
    def is_published(self) -> bool: ...


class Row(NamedTuple):
    """Figure of Palaver with an optional baseline. A figure with several baselines has one row for each."""

    what: str
    figure: str
    baseline: str = ""
    """Name and figure of the baseline, such as "pion: 32.2 µs"."""
    ratio: str = ""
    """Palaver's figure divided by that of the baseline."""
    check: Check = Check()
    is_published: bool = True
    """Whether the manual shows the row. The terminal shows all rows."""

    @property
    def cells(self) -> Sequence[str]:
        return self.what, self.figure, self.baseline, self.ratio


def row_with_verdict(what: str, figure: float, form: str, bar: float, goal: float, more: str = "") -> Row:
    """Return the row of a figure without a baseline. `more` follows the formatted figure."""
    return Row(what, format(figure, form) + more, check=check_bars(figure, (bar, goal)))


def table(head: Sequence[str], rows: Sequence[Sequence[str]]) -> str:
    """Return a table in Markdown without a final line break."""
    first, *others = ("| " + " | ".join(cells) + " |" for cells in [head, *rows])
    return "\n".join([first, "|" + "---|" * len(head), *others])


def _without_empty_columns(head: Sequence[str], rows: Sequence[Sequence[str]]) -> str:
    used = [column for column in range(len(head)) if column < 2 or any(row[column] for row in rows)]
    return table([head[column] for column in used], [[row[column] for column in used] for row in rows])


def terminal_table(rows: Sequence[TableRow], head: Sequence[str] = HEAD, *, has_bars: bool = False) -> str:
    """Return all rows. `has_bars` adds their bars, goals and verdicts."""
    if not has_bars:
        return _without_empty_columns(head, [row.cells for row in rows])
    return _without_empty_columns([*head, *Check._fields], [[*row.cells, *row.check] for row in rows])


def published_table(rows: Sequence[TableRow], head: Sequence[str] = HEAD) -> str:
    """Return the rows for the manual. A label that repeats the one above it is left out, and so is its repeated figure."""
    lines: list[list[str]] = []
    above: Sequence[str] = ("", "")
    for row in rows:
        if row.is_published:
            cells = list(row.cells)
            if cells[0] == above[0]:
                cells[:2] = "", "" if cells[1] == above[1] else cells[1]
            lines.append(cells)
            above = row.cells
    return _without_empty_columns(head, lines)


def has_missed_bar(rows: Sequence[TableRow]) -> bool:
    return any(row.check.verdict == MISSED for row in rows)


def find_page(section: str) -> Path:
    """Return the page of benchmarks that has the marks of a section. Raise ValueError if no page has them."""
    for page in BENCHMARK_PAGES:
        if f"<!-- {section} -->\n" in page.read_text():
            return page
    raise ValueError(f"no page of benchmarks has the mark <!-- {section} -->")


class Section(NamedTuple):
    """Results of a benchmark, which a page of the manual has between the marks `<!-- name -->` and `<!-- /name -->`."""

    name: str
    origin: str
    """Command, date, commit and machine of the measurement."""
    rows: Sequence[TableRow]
    notes: str = ""
    """Markdown that follows the table."""
    head: Sequence[str] = HEAD
    page: Path | None = None
    """Page with the marks, unless it is one of `BENCHMARK_PAGES`."""

    def write(self) -> None:
        """Replace the text between the marks. Raise ValueError if the page lacks them, and exit for a debug build."""
        if has_debug_build():
            sys.exit("The manual is unchanged, because these figures are of a debug build. Use `make bench-…`.")
        begin, end = f"<!-- {self.name} -->\n", f"\n<!-- /{self.name} -->"
        page = self.page or find_page(self.name)
        before, rest = page.read_text().split(begin)
        _, after = f"\n{rest}".split(end)
        text = f"{self.origin}\n\n{published_table(self.rows, self.head)}\n\n{self.notes}".strip()
        page.write_text(f"{before}{begin}{text}{end}{after}")


def options(about: str, *, has_table: bool = True) -> argparse.ArgumentParser:
    """Return the parser of the options that `report` needs. A benchmark without a table in the manual uses `print_results`."""
    parser = argparse.ArgumentParser(description=about, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument(
        "--write", action="store_true", help="write the figures to the manual" if has_table else NO_TABLE
    )
    parser.add_argument(
        "--check-bars",
        action="store_true",
        help=f"show the limits against regressions, and exit with {BAR_MISSED} if a figure misses one",
    )
    parser.add_argument("--quick", action="store_true", help="check that everything runs, with almost no measurements")
    return parser


def add_part_options(parser: argparse.ArgumentParser, parts: Collection[str], published: Sequence[str]) -> None:
    """Add `--only` and `--all`, which set the list `parts`. Its default is `published`, the parts that the manual shows."""
    group = parser.add_mutually_exclusive_group()
    about = f"measure these parts instead of the manual's ({', '.join(published)})"
    group.add_argument("--only", dest="parts", nargs="+", choices=parts, default=[*published], help=about)
    group.add_argument("--all", dest="parts", action="store_const", const=[*parts], help="measure all parts")


def print_results(
    rows: Sequence[TableRow], chosen: argparse.Namespace, head: Sequence[str] = HEAD, notes: str = ""
) -> int:
    """Print the results of a benchmark that has no table in the manual, and return the exit status."""
    print(f"{terminal_table(rows, head, has_bars=chosen.check_bars)}\n\n{notes}".strip(), flush=True)
    if chosen.write:
        print(f"--write has changed nothing: {NO_TABLE}.", file=sys.stderr)
    return BAR_MISSED if chosen.check_bars and has_missed_bar(rows) else 0


def report(section: Section, chosen: argparse.Namespace, *, is_complete: bool = True) -> int:
    """Print the results, write them to the manual if `--write` is set and the run is complete, and return the exit status.

    The figures of a run with `--quick` mean little, so they are never written.
    """
    text = terminal_table(section.rows, section.head, has_bars=chosen.check_bars)
    print(f"{text}\n\n{section.notes}".strip(), flush=True)
    if chosen.write and is_complete and not chosen.quick:
        section.write()
        update_derived_pages()
    elif chosen.write:
        print("The manual is unchanged, because --write needs a complete run of the manual's parts.", file=sys.stderr)
    return BAR_MISSED if chosen.check_bars and has_missed_bar(section.rows) else 0


def update_derived_pages() -> None:
    """Update the headline figures and the table of capacity, which are computed from the sections."""
    subprocess.run([sys.executable, ROOT / "docs" / "generate.py"], check=True)
