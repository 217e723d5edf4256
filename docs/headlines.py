"""Figures of the README and the manual's summary of wins and losses, copied from the tables that the benchmarks write.

A row or sentence whose figures are missing is left out, because `make bench-page` replaces the tables one by one.
"""

import re
import textwrap
from collections.abc import Iterable
from pathlib import Path
from typing import Final, NamedTuple

DOCS: Final = Path(__file__).parent
VERDICTS: Final = ("better", "level", "worse")
FOOTNOTE_MARK: Final = "‡"


class Comparison(NamedTuple):
    """Figures of one row, as its table has rounded them. The ratio is Palaver's figure divided by the rival's."""

    ours: str
    theirs: str
    ratio: str
    verdict: str


class Quantity(NamedTuple):
    """Rows of a table that compare Palaver with a rival."""

    title: str
    section: str
    label: str
    """Regular expression that the labels of the rows contain."""
    rival: str
    is_rate: bool = False
    """Whether a higher figure is better."""

    def comparisons(self) -> list[Comparison]:
        head, *rows = table_of(self.section) or [[]]
        return [
            Comparison(row[1], row[2].rpartition(": ")[2], row[-1].split()[0], self._verdict(row[-1]))
            for row in rows
            if re.search(self.label, row[0]) and self.rival in head[2] + row[2] and row[-1]
        ]

    def link(self, folder: Path) -> str:
        """Return the title as a link from a page in `folder` to the heading above the table."""
        page = page_of(self.section)
        heading = re.findall(r"^#+ (.+)", page.read_text("utf-8").partition(f"<!-- {self.section} -->")[0], re.M)[-1]
        return f"[{self.title}]({page.relative_to(folder)}#{heading.lower().replace(' ', '-')})"

    def _verdict(self, cell: str) -> str:
        """Judge a ratio with its optional range, such as "1.1 (0.96 to 1.2)"."""
        ratios = [float(number.replace(",", "")) for number in re.findall(r"\d[\d,.]*", cell)]
        if min(ratios) <= 1 <= max(ratios):
            return "level"
        return "better" if (ratios[0] > 1) == self.is_rate else "worse"


PACKET: Final = Quantity("CPU per forwarded media packet", "servers", "CPU per packet", "LiveKit")
MESSAGES: Final = Quantity("messages a second", "rates", "messages", "Centrifugo", is_rate=True)
CALL: Final = Quantity("CPU for the signaling of a ten-minute call", "costs", "whole call", "Centrifugo")
RARE_PINGS: Final = Quantity("… if Centrifugo pings only every 25 s", "machines", "whole call", "Centrifugo")
BROADCASTS: Final = tuple(
    Quantity(f"CPU per broadcast of {size} and reader", "broadcasts", f"CPU per delivery of {size}", "Zenoh")
    for size in ("100 B", "1 KiB", "64 KiB")
)
DEATH: Final = Quantity("time to declare a crashed node dead", "serf", "dead", "Serf")
IDLE_TRAFFIC: Final = Quantity("traffic of an idle node among 20", "serf", "bytes sent", "Serf")

NODE_HEADLINES: Final = (
    PACKET,
    MESSAGES._replace(title="messages a second, 99 % within 100 ms", label="messages, one core"),
    Quantity("memory per connected person", "machines", "memory per session, one node", "Centrifugo"),
    CALL,
    RARE_PINGS,
    Quantity("CPU when a person leaves", "costs", "leave, one node", "Centrifugo"),
)
CORE_HEADLINES: Final = (
    Quantity("CPU per change of a busy shared map", "shared-map", "ten writers: CPU", "chitchat"),
    *BROADCASTS[:2],
    DEATH,
    IDLE_TRAFFIC,
)
QUANTITIES: Final = (
    CALL,
    RARE_PINGS,
    Quantity("CPU per second in a call", "costs", "second of a person", "Centrifugo"),
    RARE_PINGS._replace(label="second of a person"),
    *(Quantity(f"CPU per {work}", "costs", work, "Centrifugo") for work in ("set-up", "message", "join", "leave")),
    MESSAGES,
    Quantity("… at any delay", "machines", "at any delay", "Centrifugo", is_rate=True),
    Quantity("joins a second", "rates", "joins", "Centrifugo", is_rate=True),
    Quantity("memory per session", "machines", "memory", "Centrifugo"),
    Quantity("CPU in rooms of 50", "servers", "rooms of 50", "Centrifugo"),
    Quantity("CPU to set up a video call", "servers", "CPU per person to set up", "LiveKit"),
    PACKET,
    Quantity("time to connect and get all tracks", "servers", "time to connect|time until all tracks", "LiveKit"),
    Quantity("bytes of a call's signaling", "servers", "signaling that each receives", "LiveKit"),
    Quantity("CPU per method inside a web server", "web", "call", "python-socketio"),
    Quantity("CPU per pair of PeerJS", "doors", "per pair, PeerJS", "peerjs-server"),
    Quantity("CPU per pair of y-webrtc", "doors", "per pair, y-webrtc", "y-webrtc's server"),
    Quantity("CPU per pair by Palaver's own protocol", "doors", "own protocol", "peerjs-server"),
    *(
        Quantity(f"{cost} of a staying client of {library}", "doors", f"{cost} per .*staying client, {library}", rival)
        for library, rival in (("PeerJS", "peerjs-server"), ("y-webrtc", "y-webrtc's server"))
        for cost in ("CPU", "memory")
    ),
    *BROADCASTS,
    Quantity("CPU per change of a shared map", "shared-map", "CPU per change", "chitchat"),
    Quantity("bytes per change of a shared map", "shared-map", "bytes per change", "chitchat"),
    Quantity("time until a shared map converges", "shared-map", "time to converge", "chitchat"),
    Quantity("time to find a crashed node unreachable", "serf", "unreachable", "Serf"),
    DEATH,
    IDLE_TRAFFIC,
    Quantity("CPU of an idle node", "serf", "CPU per node, whole", "Serf"),
    Quantity("memory of an idle node", "serf", "memory", "Serf"),
)
"""Rows of the manual's summary."""


def page_of(section: str) -> Path:
    """Return the page that has the marks of a section."""
    pages = (DOCS / "benchmarks.md", *DOCS.glob("benchmarks/*.md"))
    (page,) = (page for page in pages if f"<!-- {section} -->\n" in page.read_text("utf-8"))
    return page


def text_of(section: str) -> str:
    """Return the text between the marks of a section."""
    return page_of(section).read_text("utf-8").split(f"<!-- {section} -->\n")[1].partition(f"<!-- /{section} -->")[0]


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
    head, *rows = table_of(section) or [[]]
    return next((dict(zip(head, row, strict=True)) for row in rows if row[0].startswith(label)), {})


def readme_node() -> str:
    """Return the node's table, the warnings of `make bench`, and the pause after the loss of a machine."""
    paragraphs = [headline_table("the node", NODE_HEADLINES), *text_of("costs").strip().split("\n\n")[2:]]
    pauses = [row_of("networks", label).get("Palaver", "") for label in ("Production cluster", "… if the pages")]
    if all(pauses):
        usual, with_proxy = (pause.split()[0] for pause in pauses)
        paragraphs.append(
            fill(
                "When a cluster loses a call's machine, the sound [pauses](docs/benchmarks/networks.md#failures-during-a-call)"
                f" for {usual} s, or for {with_proxy} s if the browsers had also connected through that machine."
            )
        )
    return "\n\n".join(paragraphs)


def readme_core() -> str:
    """Return the core's table, and its rate of broadcasts."""
    paragraphs = [headline_table("the gossip core", CORE_HEADLINES)]
    if rate := row_of("broadcasts", "… messages of 100 B a second").get("Palaver"):
        rounded = round(int(rate.split()[0].replace(",", "")), -3)
        paragraphs.append(
            f"One process broadcasts {rounded:,} messages of 100 B a second to four readers on the same machine."
        )
    return "\n\n".join(paragraphs)


def summary() -> str:
    """Return a table with the ratios of all quantities, sorted into columns by their verdicts."""
    rows = []
    for quantity in QUANTITIES:
        if comparisons := quantity.comparisons():
            ratios = (", ".join(row.ratio for row in comparisons if row.verdict == verdict) for verdict in VERDICTS)
            rows.append([quantity.link(DOCS), quantity.rival, *ratios])
    return _table(["quantity", "beside", *VERDICTS], rows)


def fill(text: str) -> str:
    return textwrap.fill(text, 140, break_long_words=False, break_on_hyphens=False)


def headline_table(subject: str, quantities: Iterable[Quantity]) -> str:
    """Return a table of the README, followed by the footnotes of its figures."""
    rows, footnotes = [], []
    for quantity in quantities:
        for *figures, ratio, verdict in quantity.comparisons():
            ours, theirs = _in_readable_unit(figures)
            result = verdict if verdict == "level" else f"{verdict} ({ratio} ×)"
            rows.append([quantity.link(DOCS.parent), ours, f"{quantity.rival}: {theirs}", result])
            if FOOTNOTE_MARK in ours + theirs:
                footnotes += re.findall(f"^{FOOTNOTE_MARK} .*", text_of(quantity.section), re.MULTILINE)
    return "\n\n".join([_table([subject, "Palaver", "beside", "Palaver is"], rows), *dict.fromkeys(footnotes)])


def _in_readable_unit(figures: list[str]) -> list[str]:
    """Return the figures of one row in the same unit: milliseconds if one has 10,000 µs or more."""
    if not any(re.search(r"\d\d,\d{3} µs", figure) for figure in figures):
        return figures
    return [
        re.sub(r"([\d,]+) µs", lambda time: f"{int(time[1].replace(',', '')) / 1000:g} ms", figure)
        for figure in figures
    ]


def _table(head: list[str], rows: list[list[str]]) -> str:
    first, *lines = (f"| {' | '.join(cells)} |" for cells in (head, *rows))
    return "\n".join([first, "|---" * len(head) + "|", *lines])
