"""Chart of the messages that servers deliver against the messages that their clients offer."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Final, NamedTuple

from matplotlib import rc_context
from matplotlib.figure import Figure

COLOURS: Final = ("#0072b2", "#d55e00")
PROMPT_MS: Final = 100
"""Greatest p99 of the delays at which a server counts as keeping up, as for `palaver bench --ramp`."""


class LoadPoint(NamedTuple):
    offered: float
    """Messages a second that the clients have written, without waiting for replies."""
    served: float
    """Messages a second that have reached their rooms in the same time."""
    p99_ms: float


Curve = Mapping[str, Sequence[LoadPoint]]
"""Points by the name of the server, from the lowest load to the highest."""


def draw_curve(curve: Curve, file: Path) -> None:
    chart = Figure(figsize=(7.5, 3.8), layout="constrained")
    axes = chart.subplots()
    highest = max(point.offered for points in curve.values() for point in points)
    axes.plot([0, highest], [0, highest], color="#999999", linestyle=":", label="everything served")
    for colour, (name, points) in zip(COLOURS, curve.items(), strict=False):
        offered, served, delays = zip(*points, strict=True)
        axes.plot(offered, served, color=colour, label=name)
        fills = [colour if delay <= PROMPT_MS else "white" for delay in delays]
        axes.scatter(offered, served, facecolors=fills, edgecolors=colour, zorder=3)
    axes.scatter([], [], facecolors="white", edgecolors="black", label=f"p99 of the delay above {PROMPT_MS} ms")
    axes.set(xlabel="offered, messages a second", ylabel="served, messages a second", xlim=0, ylim=0)
    axes.set_title("Messages to rooms of four, with TLS, on one core")
    for axis in (axes.xaxis, axes.yaxis):
        axis.set_major_formatter("{x:,.0f}")
    axes.grid(color="#eeeeee")
    axes.legend(loc="upper left")
    with rc_context({"svg.fonttype": "none", "svg.hashsalt": "palaver"}):
        chart.savefig(file, metadata={"Date": None, "Creator": None})
