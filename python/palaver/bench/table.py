"""Results of a load test as a text table."""

from __future__ import annotations

from collections.abc import Iterator
from typing import TYPE_CHECKING, Final

from palaver.bench.results import LatencyDistribution, LoadTestResults, ServerUsage, StageResults

if TYPE_CHECKING:
    from rich.console import Console
    from rich.table import Table

HEADINGS: Final = ("count", "per s", "mean", "p50", "p90", "p99", "p99.9", "max")
OPTIONAL_COLUMNS: Final = ("p99.9", "mean", "p90", "max", "p50")
"""Columns to omit on a narrow terminal, in this order."""
MIN_NAME_WIDTH: Final = 14
"""Minimum width of the name column, in characters. Longer names are wrapped."""
PIPE_WIDTH: Final = 1_000
"""Width of output that does not go to a terminal, in characters."""


def show(figures: LoadTestResults, console: Console) -> None:
    """Print the results: a row for each stage, then further observations."""
    whole = not console.is_terminal
    if whole:
        console.width = PIPE_WIDTH  # no line breaks inside rows and sentences, for other programs
    console.print(_table(figures, console))
    facts = f"times in ms; {figures.sessions:,} sessions; measured {figures.seconds:.1f} s"
    console.print(facts, highlight=False, soft_wrap=whole)
    for line in _observations(figures):
        console.print(line, highlight=False, soft_wrap=whole)
    for note in figures.notes:
        console.print(f"[yellow]note[/yellow]: {note}", highlight=False, soft_wrap=whole)


def _table(figures: LoadTestResults, console: Console) -> Table:
    """Return the table. On a narrow terminal, names are wrapped first, then columns are omitted. Numbers are never cut."""
    from rich.table import Table

    title, free = f"{figures.scenario}: {figures.url}", console.options.update(max_width=PIPE_WIDTH)
    for spared in range(len(OPTIONAL_COLUMNS) + 1):
        headings = [each for each in HEADINGS if each not in OPTIONAL_COLUMNS[:spared]]
        table = Table(title=title, title_justify="left", box=None, pad_edge=False, padding=(0, 2, 0, 0))
        table.add_column(min_width=MIN_NAME_WIDTH)
        for heading in headings:
            table.add_column(heading, justify="right", no_wrap=True)
        for name, count, rate, latency in _rows(figures):
            cells = dict(
                zip(HEADINGS, (f"{count:,}", _number(rate) if rate else "", *_latency_cells(latency)), strict=True)
            )
            table.add_row(name, *(cells[heading] for heading in headings))
        if console.measure(table, options=free).minimum <= console.width:
            break
    return table


def _rows(figures: LoadTestResults) -> Iterator[tuple[str, int, float, LatencyDistribution | None]]:
    if figures.entering:
        yield "getting in", figures.sessions, 0.0, figures.entering
    if figures.pauses:
        yield "coming back", figures.pauses.count, 0.0, figures.pauses
    for stage in figures.stages:
        if stage.latency or stage.sent:
            yield stage.name, stage.arrived, stage.per_second, stage.latency
        if stage.reply_latency:
            yield "  replies", stage.replies, 0.0, stage.reply_latency
        if stage.lateness:
            yield "  sent late by", stage.lateness.count, 0.0, stage.lateness


def _latency_cells(latency: LatencyDistribution | None) -> list[str]:
    if latency is None:
        return [""] * 6
    times = (latency.mean, latency.p50, latency.p90, latency.p99, latency.p999, latency.max)
    return list(map(_number, times))


def _number(value: float) -> str:
    """Return the number with at least three significant digits."""
    return f"{value:.3g}" if value < 100 else f"{value:,.0f}"


def _observations(figures: LoadTestResults) -> Iterator[str]:
    if figures.server is None:
        yield (
            "server: CPU and memory are unknown, because the process is on another machine or belongs to another user"
        )
    else:
        yield "server: " + "; ".join(_server_observations(figures.server, figures.stages))
    if figures.redirects:
        yield f"redirects (4001): {sum(figures.redirects.values()):,}, of which " + ", ".join(
            f"{count:,} to {url}" for url, count in figures.redirects.items()
        )
    if figures.load_cpu_share is not None:
        waited = figures.load_waited_share or 0.0
        yield (f"load generator: {figures.load_cpu_share:.0%} of a core, {waited:.0%} of the time waiting for one")


def _server_observations(server: ServerUsage, stages: list[StageResults]) -> Iterator[str]:
    yield f"process{'es' if len(server.pids) > 1 else ''} {', '.join(map(str, server.pids))}"
    if server.cpu_share is not None:
        yield f"{server.cpu_share:.0%} of a core"
    if server.cpu_micros_per_message is not None and len(stages) == 1:
        yield f"{server.cpu_micros_per_message:.2f} µs CPU per message"
    yield f"memory {_mib(server.memory_before)} before, {_mib(server.memory_after)} after, {_mib(server.memory_peak)} at most"
    if server.memory_per_session is not None:
        yield f"{server.memory_per_session / 1024:.1f} KiB per session"


def _mib(size: int) -> str:
    return f"{size / 2**20:.1f} MiB"
