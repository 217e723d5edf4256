"""Results of a load test as a text table."""

from collections.abc import Iterator
from typing import Final

from rich.console import Console
from rich.markup import escape
from rich.table import Table

from palaver.cli.bench.ramp import RampResults, RampStep
from palaver.cli.bench.results import LatencyDistribution, LoadTestResults, ServerUsage, StageResults

HEADINGS: Final = ("count", "per s", "mean", "p50", "p90", "p99", "p99.9", "max")
OPTIONAL_COLUMNS: Final = ("p99.9", "mean", "p90", "max", "p50")
"""Columns to omit on a narrow terminal, in this order."""
MIN_NAME_WIDTH: Final = 14
"""Minimum width of the name column, in characters. Longer names are wrapped."""
PIPE_WIDTH: Final = 1_000
"""Line width for output to a pipe or file, in characters. Large enough that no row wraps."""
RAMP_ENDINGS: Final = {
    "node": "the node did not keep up with a higher rate",
    "limits": "the settings of the node allow no higher rate",
    "load generator": "the load generator was busy or had to wait for a core at a higher rate",
    None: "the ramp ended before the node had reached its limit",
}
"""Explanation of each value of `RampResults.limited_by`."""


def show(results: LoadTestResults, console: Console) -> None:
    """Print the results: a row for each stage, then further observations."""
    is_pipe = not console.is_terminal
    if is_pipe:
        console.width = PIPE_WIDTH  # no line breaks inside rows and sentences, for other programs
    console.print(_table(results, console))
    summary = f"times in ms; {results.sessions:,} sessions; measured {results.seconds:.1f} s"
    console.print(summary, highlight=False, soft_wrap=is_pipe)
    for line in _observations(results):
        console.print(escape(line), highlight=False, soft_wrap=is_pipe)
    for note in results.notes:
        console.print(f"[yellow]note[/yellow]: {escape(note)}", highlight=False, soft_wrap=is_pipe)


def show_ramp(ramp: RampResults, console: Console) -> None:
    """Print the results of the fastest step that has passed, and the capacity."""
    if ramp.results is not None:
        show(ramp.results, console)
    for note in ramp.notes:
        if ramp.results is None or note not in ramp.results.notes:
            console.print(f"[yellow]note[/yellow]: in the failed step, {escape(note)}", highlight=False, soft_wrap=True)
    if ramp.capacity is not None:
        bound = "" if ramp.limited_by in ("node", "limits") else "at least "
        capacity = f"capacity: {bound}{ramp.capacity:,.0f} per second with a p99 of at most {ramp.max_latency_ms:g} ms"
        console.print(f"{capacity}; {RAMP_ENDINGS[ramp.limited_by]}", highlight=False, soft_wrap=True)


def describe_step(step: RampStep) -> str:
    """Return the line that reports one step of a ramp."""
    latency = "" if step.p99 is None else f"p99 {_number(step.p99)} ms, "
    cpu = "" if step.cpu_share is None else f"node at {step.cpu_share:.0%} of a core, "
    return f"{step.rate:>9,.0f} per second: {latency}{cpu}{f'failed: {step.failure}' if step.failure else 'passed'}"


def _table(results: LoadTestResults, console: Console) -> Table:
    """Return the table. On a narrow terminal, names are wrapped first, then columns are omitted. Numbers are never cut."""
    title, unlimited = escape(f"{results.scenario}: {results.url}"), console.options.update(max_width=PIPE_WIDTH)
    for omitted in range(len(OPTIONAL_COLUMNS) + 1):
        headings = [heading for heading in HEADINGS if heading not in OPTIONAL_COLUMNS[:omitted]]
        table = Table(title=title, title_justify="left", box=None, pad_edge=False, padding=(0, 2, 0, 0))
        table.add_column(min_width=MIN_NAME_WIDTH)
        for heading in headings:
            table.add_column(heading, justify="right", no_wrap=True)
        for name, count, rate, latency in _rows(results):
            texts = (f"{count:,}", _number(rate) if rate else "", *_latency_cells(latency))
            cells = dict(zip(HEADINGS, texts, strict=True))
            table.add_row(escape(name), *(cells[heading] for heading in headings))
        if console.measure(table, options=unlimited).minimum <= console.width:
            break
    return table


def _rows(results: LoadTestResults) -> Iterator[tuple[str, int, float, LatencyDistribution | None]]:
    if results.entering:
        yield "getting in", results.entering.count, 0.0, results.entering
    if results.pauses:
        yield "coming back", results.pauses.count, 0.0, results.pauses
    for stage in results.stages:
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
    """Format a number with at least three significant digits."""
    return f"{value:.3g}" if value < 100 else f"{value:,.0f}"


def _observations(results: LoadTestResults) -> Iterator[str]:
    if results.server is None:
        yield "server: CPU and memory are unknown"
    else:
        yield "server: " + "; ".join(_server_observations(results.server, results.stages))
        if results.server.cpu_micros_per_join is not None:
            size = results.server.bytes_per_join
            received = "" if size is None else f", and {size / 1024:.1f} KiB to all clients"
            yield f"getting in: {results.server.cpu_micros_per_join:,.0f} µs of the server's CPU per join{received}"
    if results.redirects:
        targets = ", ".join(f"{count:,} to {url}" for url, count in results.redirects.items())
        yield f"redirects (4001): {sum(results.redirects.values()):,}, of which {targets}"
    if results.load_cpu_share is not None:
        waited = results.load_waited_share or 0.0
        yield f"load generator: {results.load_cpu_share:.0%} of a core, {waited:.0%} of the time waiting for one"


def _server_observations(server: ServerUsage, stages: list[StageResults]) -> Iterator[str]:
    yield f"process{'es' if len(server.pids) > 1 else ''} {', '.join(map(str, server.pids))}"
    if server.cpu_share is not None:
        yield f"{server.cpu_share:.0%} of a core"
    if server.cpu_micros_per_person_second is not None:
        yield f"{server.cpu_micros_per_person_second:.1f} µs CPU per person and second"
    elif server.cpu_micros_per_message is not None and len(stages) == 1:
        yield f"{server.cpu_micros_per_message:.2f} µs CPU per message"
    yield f"memory {_mib(server.memory_before)} before, {_mib(server.memory_after)} after, {_mib(server.memory_peak)} at most"
    if server.memory_per_session is not None and server.memory_per_session >= 0:
        yield f"{server.memory_per_session / 1024:.1f} KiB per session"


def _mib(size: int) -> str:
    return f"{size / 2**20:.1f} MiB"
