"""SVG plots of a cluster simulation: how many members the nodes see, and how fast a rumour spreads."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any, Final

from palaver.bench.plot import HEIGHT, WIDTH, PlotSeries, line_plot, zero_axis

MAX_POINTS: Final = 100
"""Maximum number of points per curve. More would not be visible."""


def simulation_plot(figures: dict[str, Any]) -> str:
    """Return an SVG document that plots how many members the nodes see over time and, if measured, how fast gossip spreads."""
    samples = thin_out(figures["samples"])
    spread = thin_out(figures["spread"])
    name = f"{figures['title']}: {figures['nodes']} nodes, seed {figures['seed']}, rules of {figures['rules']}"
    sizes = [
        PlotSeries(label, [(sample[0], sample[column]) for sample in samples])
        for label, column in (("running", 1), ("fewest seen", 3), ("seen on average", 4), ("most seen", 5))
    ]
    plots = [
        line_plot(
            f"members over time, {name}",
            zero_axis("seconds", [sample[0] for sample in samples]),
            zero_axis("members", [value for line in sizes for _, value in line.points]),
            sizes,
        )
    ]
    if spread:
        shares = [PlotSeries("nodes that know", [(at, share * 100) for at, share in spread])]
        seconds = zero_axis("seconds since it began", [at for at, _ in spread])
        plots.append(line_plot("spread of the news", seconds, zero_axis("percent", [100.0]), shares))
    return stack_plots(plots)


def thin_out(points: Sequence[Any]) -> list[Any]:
    """Return about MAX_POINTS evenly spaced points of a curve, including the last one."""
    step = max(1, -(-len(points) // MAX_POINTS))
    return [*points[::step], *points[-1:]]


def stack_plots(plots: Sequence[str]) -> str:
    """Return one SVG document that contains several plots of equal size below each other."""
    height = HEIGHT * len(plots)
    head = f'<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 {WIDTH} {height}">'
    placed = [
        document.replace("<svg ", f'<svg y="{HEIGHT * row}" width="{WIDTH}" height="{HEIGHT}" ', 1)
        for row, document in enumerate(plots)
    ]
    return "\n".join([head, *placed, "</svg>", ""])
