"""Headline figures of the README and of docs/benchmarks.md, copied from the tables that the benchmarks write."""

from __future__ import annotations

import re
from collections.abc import Iterator
from html import escape
from math import ceil, floor, log2
from pathlib import Path
from typing import Final, NamedTuple

DOCS: Final = Path(__file__).parent
CHART: Final = DOCS / "benchmarks.svg"


class Headline(NamedTuple):
    """Title of a headline figure, and the name of the section and the label of the row that contain the figure."""

    title: str
    section: str
    label: str


class Measurement(NamedTuple):
    """Cells of one row. `baseline` and `ratio` are empty for a figure without a baseline."""

    figure: str
    baseline: str
    ratio: str


PACKET = Headline("CPU to forward a packet to one of 10 receivers", "media", "CPU per packet, 10 receivers")
BROADCAST = Headline("CPU to deliver a broadcast of 1 KiB", "broadcasts", "CPU per delivery of 1 KiB")
KILLED = Headline("pause after a kill", "rooms", "owner and home killed: pause of requests, p99")
FROZEN = Headline("pause after a freeze", "rooms", "owner frozen: pause of requests, p99")
LEAVE = Headline("CPU of a leave from a room of four, with TLS", "servers", "CPU per leave, rooms of 4")
CONNECT = Headline("time until a client is connected", "servers", "eight people: typical time to connect")
WORKER_JOINS = Headline("joins at four workers", "machines", "joins per second, four workers")
WORKER_MESSAGES = Headline("messages at four workers", "machines", "messages per second, four workers")
MEDIA_BACK = Headline("time until calls are back", "overload-loss", "killed, with SFU connections")
COMPARED: Final = (
    Headline("CPU of a join in a room of four, with TLS", "servers", "CPU per join, rooms of 4"),
    Headline("CPU of a message to a room of four, with TLS", "servers", "CPU per message, rooms of 4"),
    LEAVE,
    Headline("CPU to set up one LiveKit client in a call of four", "servers", "CPU per person to set up calls of four"),
    Headline("CPU to forward a packet in calls of four", "servers", "CPU per packet in calls of four"),
    PACKET,
    Headline("memory per session in rooms of four", "servers", "memory per session, rooms of 4"),
    BROADCAST,
    Headline("time to check an Ed25519 signature of an unknown key", "core-python", "one signature check, unknown key"),
)
"""Figures of the table of costs: work that a deployed node does. All are costs, so that a lower ratio is always better."""


def section_of(headline: Headline) -> tuple[str, str]:
    """Return the link from docs/ to the chapter that contains the section of a headline, and the text of the section."""
    mark = f"<!-- {headline.section} -->\n"
    (page,) = (page for page in DOCS.glob("benchmarks/*.md") if mark in page.read_text("utf-8"))
    before, rest = page.read_text("utf-8").split(mark)
    heading = before.rpartition("\n## ")[2].partition("\n")[0]
    anchor = heading.lower().replace(" ", "-")
    return f"benchmarks/{page.name}#{anchor}", rest.partition(f"<!-- /{headline.section} -->")[0]


def measurements(headline: Headline) -> Iterator[Measurement]:
    """Generate the row of a headline for each baseline, and nothing if the benchmark has skipped the figure."""
    label = figure = ""
    for line in section_of(headline)[1].splitlines():
        if line.startswith("| "):
            cells = [*(cell.strip() for cell in line.split("|")[1:-1]), "", ""]
            label, figure = cells[0] or label, cells[1] or figure  # an empty cell repeats the one above
            if label == headline.label:
                yield Measurement(figure, cells[2], cells[3].partition(" ")[0])


def table() -> str:
    """Return the table of costs in docs/benchmarks.md."""
    lines = ["|  | Palaver | baseline | ratio |", "|---|---|---|---|"]
    for headline in COMPARED:
        title, above = f"[{headline.title}]({section_of(headline)[0]})", ""
        for figure, baseline, ratio in measurements(headline):
            lines.append(f"| {title} | {'' if figure == above else figure} | {baseline} | {ratio} |")
            title, above = "", figure
    return "\n".join(lines)


def readme_figures() -> str:
    """Return the rates of `make bench` without their spreads, and sentences on the machine, pauses, losses and cores."""
    section = (DOCS / "benchmarks.md").read_text("utf-8").split("<!-- rates -->\n")[1]
    origin, rates, *_ = section.split("\n\n")
    rates = re.sub(r" \([\d.]+ to [\d.]+\)", "", rates)
    processor = re.sub(r"\(R\)|\(TM\)| Processor| \(family.*", "", origin.split(", ")[3]).replace("@", "at")
    killed, frozen = (next(measurements(pause)).figure.partition(" (")[0] for pause in (KILLED, FROZEN))
    leave, connect = (next(measurements(loss)).ratio for loss in (LEAVE, CONNECT))
    joins, messages = (
        next(row.ratio for row in measurements(rate) if row.baseline.startswith("Centrifugo"))
        for rate in (WORKER_JOINS, WORKER_MESSAGES)
    )
    cores = "four real cores" if "Real cores" in section_of(WORKER_JOINS)[1] else "four imitated cores"
    (back,) = re.findall(rf"^\| {MEDIA_BACK.label} \|.* ([\d.]+ s) \|$", section_of(MEDIA_BACK)[1], re.MULTILINE)
    lines = (
        f"The machine is a virtual {processor} with two cores: one for a single server without replicas, and one for its",
        "clients ([method](docs/benchmarks.md#rates)).",
        f"In [benchmarks of failures](docs/benchmarks/failures.md), the requests of 1,000 sessions pause for {killed} (p99)",
        f"after a kill and {frozen} after a freeze, and a loaded cluster needs {back} until every call has its media back.",
        f"[Palaver loses](docs/{section_of(LEAVE)[0]}) when a client leaves ({leave} times Centrifugo's CPU time),",
        f"and in the median time to connect ({connect} times LiveKit's). On [{cores}](docs/{section_of(WORKER_JOINS)[0]}),",
        f"four workers with replicas serve {joins} times the joins and {messages} times the messages of Centrifugo.",
    )
    footnote = "† Calculated from the server's CPU time, because the clients could not fill its core."
    return "\n\n".join([rates, footnote, "\n".join(lines)])


def chart() -> str:
    """Return the ratios of `table` as bars on a logarithmic axis, in SVG."""
    groups = [(each.title, rows) for each in COMPARED if (rows := [row for row in measurements(each) if row.ratio])]
    exponents = [log2(float(row.ratio)) for _, rows in groups for row in rows]
    low, high = floor(min(0, *exponents)), ceil(max(0, *exponents))
    width, left, right, top, step = 840, 370, 780, 60, 20
    bottom = top + step * (len(groups) + len(exponents)) + 8

    def x(ratio: float) -> float:
        return round(left + (log2(ratio) - low) / (high - low) * (right - left), 1)

    parts = [
        f'<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 {width} {bottom + 30}" font-family="sans-serif" font-size="12">',
        f'<rect width="{width}" height="{bottom + 30}" fill="#fff"/>',
        '<text x="16" y="26" font-size="15">Cost of Palaver ÷ cost of the baseline (logarithmic)</text>',
        f'<text x="{x(1) - 8:g}" y="{top - 8}" text-anchor="end" fill="#0072b2">Palaver needs less</text>',
        f'<text x="{x(1) + 8:g}" y="{top - 8}" fill="#d55e00">Palaver needs more</text>',
    ]
    for exponent in range(low, high + 1):
        at, tick = x(2**exponent), f"1/{2**-exponent}" if exponent < 0 else 2**exponent
        parts.append(f'<path d="M{at} {top}V{bottom}" stroke="{"#ddd" if exponent else "#000"}"/>')
        parts.append(f'<text x="{at}" y="{bottom + 16}" text-anchor="middle">{tick}</text>')
    y = top
    for title, rows in groups:
        y += step
        parts.append(f'<text x="16" y="{y}" font-weight="bold">{escape(title)}</text>')
        for row in rows:
            y += step
            ratio = float(row.ratio)
            colour = "#0072b2" if ratio < 1 else "#d55e00"
            parts.append(f'<text x="28" y="{y}">{escape(row.figure)} against {escape(row.baseline)}</text>')
            parts.append(f'<path d="M{x(1)} {y - 4}H{x(ratio)}" stroke="{colour}" stroke-width="14"/>')
            parts.append(f'<text x="{x(max(1, ratio)) + 6:g}" y="{y}">{row.ratio}</text>')
    return "\n".join([*parts, "</svg>", ""])
