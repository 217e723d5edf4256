"""Calculation of the video table in docs/load-testing.md from its measured figures, so that no figure is stored twice."""

import re
from math import ceil
from pathlib import Path

PAGE = Path(__file__).with_name("load-testing.md")
PEOPLE_WITH_VIDEO = 1_000
VIDEO_HEAD = ["received video", "cores busy", "cores to plan", "memory", "incoming", "outgoing"]
PLANNED_LOAD = 0.6


def figures(label: str) -> list[float]:
    """Return the numbers of the first row whose label starts with `label`."""
    cells = next(line for line in PAGE.read_text().splitlines() if line.startswith(f"| {label}")).split("|")
    return [float(number.replace(",", "")) for number in re.findall(r"[\d.,]*\d", cells[2])]


def rounded(number: float) -> str:
    """Format a number with two significant digits, since the measurements are no more precise."""
    exact = float(f"{number:.2g}")
    return f"{exact:,.0f}" if exact >= 10 else f"{exact:g}"


def video_table() -> str:
    lines = [VIDEO_HEAD]
    for layer in ("360p", "720p"):
        measured = figures(f"person in a video call of four, {layer}")
        percent, memory, *megabits = (PEOPLE_WITH_VIDEO * figure for figure in measured)
        cores = [rounded(percent / 100), str(ceil(percent / 100 / PLANNED_LOAD))]
        rates = [f"{rounded(rate / 1000)} Gbit/s" for rate in megabits]
        lines.append([f"three tiles of {layer}", *cores, f"{rounded(memory / 1024)} GiB", *rates])
    return markdown(lines)


def markdown(lines: list[list[str]]) -> str:
    head, *rows = (f"| {' | '.join(cells)} |" for cells in lines)
    return "\n".join([head, "|" + "---|" * len(lines[0]), *rows])
