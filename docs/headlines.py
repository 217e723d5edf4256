"""Figures of the README, copied from the tables that the benchmarks write.

A sentence whose rows are missing is left out, because `make bench-page` replaces the tables one by one.
"""

from __future__ import annotations

import re
import textwrap
from collections.abc import Iterator
from pathlib import Path
from typing import Final, NamedTuple

DOCS: Final = Path(__file__).parent
RATE, CPU = "rate", "CPU time"


class Quantity(NamedTuple):
    """Rows of a table that compare Palaver with a rival. Their last column is Palaver's figure divided by the rival's."""

    title: str
    section: str
    label: str
    """Regular expression that the labels of the rows contain."""
    rival: str
    unit: str
    """Noun for the figures. More is better only for `RATE`."""

    def ratios(self) -> list[str]:
        """Return the ratios as the table has rounded them."""
        head, *rows = table_of(self.section) or [[]]
        return [
            row[-1].split()[0]
            for row in rows
            if re.search(self.label, row[0]) and self.rival in head[2] + row[2] and row[-1]
        ]

    def describe_loss(self) -> str:
        """Return the title with Palaver's worst ratio, or "" if Palaver is behind in no row."""
        ratios, is_rate = self.ratios(), self.unit == RATE
        worst = (min if is_rate else max)(ratios, key=float, default="1")
        if float(worst) >= 1 if is_rate else float(worst) <= 1:
            return ""
        limit = ("down to " if is_rate else "up to ") * (len(ratios) > 1)
        return f"{self.title} ({limit}{worst} times {self.rival}'s {self.unit})"


SET_UP: Final = Quantity("set-ups", "servers", "CPU per person to set up", "LiveKit", CPU)
PACKET: Final = Quantity("packets", "servers", "CPU per packet", "LiveKit", CPU)
BROADCAST: Final = Quantity("broadcasts", "broadcasts", "CPU per delivery of 1 KiB", "Zenoh", CPU)
QUANTITIES: Final = (
    Quantity("messages per second", "rates", "messages", "Centrifugo", RATE),
    Quantity("joins per second", "rates", "joins", "Centrifugo", RATE),
    Quantity("messages at any delay", "machines", "at any delay", "Centrifugo", RATE),
    Quantity("sessions", "machines", "memory", "Centrifugo", "memory"),
    Quantity("rooms of 50", "servers", "rooms of 50", "Centrifugo", CPU),
    SET_UP,
    PACKET,
    Quantity("connecting to a call", "servers", "time to connect|time until all tracks", "LiveKit", "time"),
    Quantity("signaling of a call", "servers", "signaling that each receives", "LiveKit", "bytes"),
    *(
        BROADCAST._replace(title=f"broadcasts of {size}", label=f"CPU per delivery of {size}")
        for size in ("100 B", "1 KiB", "64 KiB")
    ),
    Quantity("methods inside a web server", "web", "call", "python-socketio", CPU),
    Quantity("changes of a shared map", "shared-map", "bytes per change", "chitchat", "bytes"),
    Quantity("declaring a crashed node dead", "serf", "dead", "Serf", "time"),
    Quantity("traffic among 20 idle nodes", "serf", "bytes sent", "Serf", "bytes"),
    Quantity("the work of an idle node", "serf", "CPU per node, whole", "Serf", CPU),
    Quantity("the size of an idle node", "serf", "memory", "Serf", "memory"),
)
"""Comparisons in which the README names every loss, besides those in its table."""


def text_of(section: str) -> str:
    """Return the text between the marks of a section."""
    pages = (DOCS / "benchmarks.md", *DOCS.glob("benchmarks/*.md"))
    manual = "".join(page.read_text("utf-8") for page in pages)
    return manual.split(f"<!-- {section} -->\n")[1].partition(f"<!-- /{section} -->")[0]


def table_of(section: str) -> list[list[str]]:
    """Return the cells of a section's table, with its head first. An empty label repeats the one above it."""
    rows: list[list[str]] = []
    for line in text_of(section).splitlines():
        if line.startswith("| "):
            label, *cells = (cell.strip() for cell in line.split("|")[1:-1])
            rows.append([label or (rows[-1][0] if rows else ""), *cells, *[""] * (3 - len(cells))])
    return rows


def row_of(section: str, label: str) -> dict[str, str]:
    """Return the cells of the first row whose label starts with `label`, by the heads of their columns. It may be empty."""
    head, *rows = table_of(section)
    return next((dict(zip(head, row, strict=True)) for row in rows if row[0].startswith(label)), {})


def readme_figures() -> str:
    """Return the costs of `make bench` without their ranges, the rates of one core, and their chart."""
    if not table_of("costs"):
        return text_of("costs").strip()
    origin, costs, *warnings = text_of("costs").strip().split("\n\n")
    processor = origin.split(", ")[3].partition(" (")[0]
    messages, joins = (row_of("rates", f"{operation}, one core") for operation in ("messages", "joins"))
    rate_notes = text_of("rates").strip().split("\n\n")[2]
    summary = (
        f"The times include all processes, which share one core ({processor}). On that core, one node"
        f" [serves](docs/benchmarks.md#rates) {messages['Palaver']} messages or {joins['Palaver']} joins a second,"
        f" and Centrifugo {messages['Centrifugo']} or {joins['Centrifugo']}. {rate_notes}"
    )
    chart = "![delay against served rate](docs/load.svg)"
    return "\n\n".join([re.sub(r" \([\d.]+ to [\d.]+\)", "", costs), *warnings, fill(summary), chart])


def readme_comparisons() -> str:
    """Return a list with the costs of calls and broadcasts, the pauses after failures, and the losses."""
    items = [fill(f"- {item}", indent="  ") for item in (*_costs(), *_failures())]
    losses = [f"    - {loss}" for quantity in QUANTITIES if (loss := quantity.describe_loss())]
    heading = "- **Palaver loses** where the table's ratio is above 1" + (", and in:" if losses else ".")
    return "\n".join([*items, heading, *losses])


def fill(text: str, indent: str = "") -> str:
    return textwrap.fill(text, 140, subsequent_indent=indent, break_long_words=False, break_on_hyphens=False)


def _costs() -> Iterator[str]:
    for set_up, packet in zip(SET_UP.ratios(), PACKET.ratios(), strict=False):
        yield (
            f"**[Video calls](docs/benchmarks/servers.md)** need {set_up} times LiveKit's CPU time to set up,"
            f" and {packet} times per packet."
        )
    for ratio in BROADCAST.ratios():
        yield f"**[Broadcasts](docs/benchmarks/core.md)** of 1 KiB to four processes need {ratio} times Zenoh's CPU time."


def _failures() -> Iterator[str]:
    pauses = [row_of("networks", label).get("Palaver", "") for label in ("Production cluster", "… if the pages")]
    if all(pauses):
        usual, with_proxy = (pause.split()[0] for pause in pauses)
        yield (
            "**[Failures](docs/benchmarks/networks.md#failures-during-a-call)**: when the production cluster loses the machine"
            f" with a call's room, sockets and media, the sound in Chromium pauses for {usual} s, or for {with_proxy} s if the"
            " pages also used that machine's proxy."
        )
    ours, livekit = (
        row_of("overload-loss", f"killed, {kind}") for kind in ("with SFU connections", "LiveKit's clients")
    )
    if ours and livekit:
        yield (
            "**[Calls recover](docs/benchmarks/failures.md#the-loss-of-a-busy-node)**:"
            f" after one of three nodes at {ours['load']} load is killed, {ours['people']} people need"
            f" {ours['everybody back']} to negotiate all tracks. With LiveKit's client, {livekit['people']} people at"
            f" {livekit['load']} load need {livekit['everybody back']}. Each event loop has a tenth of a core, and no media"
            " packets flow."
        )
