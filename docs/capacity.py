"""Calculation of the tables in docs/load-testing.md from measured figures on other pages, so that no figure is stored twice."""

from __future__ import annotations

import re
from math import ceil
from pathlib import Path

DOCS = Path(__file__).parent
PEOPLE = (1_000, 100_000)
AT_ONE_PROCESS = 15_000
"""Participants per process, the number for which the preset `people-15k` measures the cost."""
STAY_SECONDS = 1800
HEAD = ["people", "processes", "joins a second", "at most", "cores busy", "memory", "source"]
VIDEO_HEAD = ["received video", "cores busy", "cores to plan", "memory", "incoming", "outgoing"]
PLANNED_LOAD = 0.6


def figure(page: str, row: str, column: int, index: int = 0) -> float:
    """Return the number at `index` in a cell of the first row that starts with `row`. Column 1 follows the label."""
    text = (DOCS / page).read_text()
    cells = next(line for line in text.splitlines() if line.startswith(f"| {row}")).split("|")
    return float(re.findall(r"[\d.,]*\d", cells[column + 1])[index].replace(",", ""))


def row(people: int) -> tuple[float, ...]:
    """Return the number of processes, joins per second, maximum joins per second, cores, and memory in GiB."""
    processes = ceil(people / AT_ONE_PROCESS)
    measured, share = ("1,000 people at one node", people / 1000)
    join = figure("benchmarks/signaling.md", "CPU per join, with TLS", 1) / 1e6
    if processes > 1:
        measured, share = ("15,000 people at a cluster", people / AT_ONE_PROCESS)
        join *= figure("benchmarks/failures.md", "replicated join", 3)
    cores = share * figure("benchmarks/signaling.md", measured, 1)
    memory = people * figure("benchmarks/signaling.md", measured, 1, index=1) / 1024**2
    memory += processes * figure("benchmarks/core.md", "memory per node, whole process", 1) / 1024
    return processes, people / STAY_SECONDS, processes / join, cores, memory


def rounded(number: float) -> str:
    """Format a number with two significant digits, since the measurements are no more precise."""
    exact = float(f"{number:.2g}")
    return f"{exact:,.0f}" if exact >= 10 else f"{exact:g}"


def table() -> str:
    lines = [HEAD, ["---"] * len(HEAD)]
    for people in PEOPLE:
        processes, joins, most, cores, memory = row(people)
        source = "calculated from `people-1k`" if people == PEOPLE[0] else "extrapolated from `people-15k`"
        sizes = [rounded(joins), rounded(most), rounded(cores), f"{rounded(memory)} GiB"]
        lines.append([f"{people:,}", f"{processes:,.0f}", *sizes, source])
    return markdown(lines)


def video_table() -> str:
    lines, people = [VIDEO_HEAD, ["---"] * len(VIDEO_HEAD)], PEOPLE[0]
    empty = figure("benchmarks/media.md", "memory of a node without calls", 1)
    for layer in ("360p", "720p"):
        measured = f"person in a video call of four, {layer}"
        percent, memory, *megabits = (people * figure("benchmarks/media.md", measured, 1, index) for index in range(4))
        cores = [rounded(percent / 100), str(ceil(percent / 100 / PLANNED_LOAD))]
        rates = [f"{rounded(rate / 1000)} Gbit/s" for rate in megabits]
        lines.append([f"three tiles of {layer}", *cores, f"{rounded((empty + memory) / 1024)} GiB", *rates])
    return markdown(lines)


def markdown(lines: list[list[str]]) -> str:
    return "\n".join(f"| {' | '.join(cells)} |" for cells in lines)
