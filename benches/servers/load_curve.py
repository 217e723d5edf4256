"""Curves of delay against served rate, the highest rate of a curve within a bound of the delay, and their chart."""

from collections.abc import Mapping, Sequence
from pathlib import Path
from statistics import median
from typing import Final, NamedTuple

from matplotlib import rc_context
from matplotlib.axes import Axes
from matplotlib.figure import Figure
from matplotlib.ticker import LogLocator, MaxNLocator, NullFormatter

BOUNDS_MS: Final = {"messages": 100, "joins": 500}
"""Delay that the p99 of a published rate stays below, by operation. That of messages is the one of `palaver bench --ramp`."""
COLOURS: Final = {"Palaver": "#d55e00", "Centrifugo": "#555555"}


class LoadPoint(NamedTuple):
    """Measurements of one deployment at one load, with a value for each round."""

    rates: Sequence[float]
    """Operations a second."""
    delays_ms: Sequence[float]
    """The p99 of the delays as the clients have measured it."""
    doubt: str = ""
    """Reason why the rates may show a limit of the benchmark."""

    @property
    def rate(self) -> float:
        """Median of the rates with three significant digits, which the table and the chart show."""
        return float(f"{median(self.rates):.3g}")

    @property
    def delay_ms(self) -> float:
        return median(self.delays_ms)


Curve = Sequence[LoadPoint]
"""Points of one deployment, from the lowest load to the highest."""


def highest_within(curve: Curve, bound_ms: float) -> LoadPoint | None:
    """Return the point with the highest rate among those whose delay is below the bound, or None if there are none."""
    return max((point for point in curve if point.delay_ms < bound_ms), key=lambda point: point.rate, default=None)


def draw_curves(panels: Mapping[str, Mapping[str, Mapping[str, Curve]]], file: Path) -> None:
    """Draw a row for each deployment and a column for each operation. `panels` has curves by deployment, operation and server."""
    chart = Figure(figsize=(9, 0.6 + 2.8 * len(panels)), layout="constrained")
    grid = chart.subplots(len(panels), len(BOUNDS_MS), sharey="col", squeeze=False)
    for row, (deployment, curves) in zip(grid, panels.items(), strict=True):
        for axes, (operation, bound_ms) in zip(row, BOUNDS_MS.items(), strict=True):
            _draw_panel(axes, curves[operation], bound_ms)
            axes.set(title=f"{operation}, {deployment}", xlabel="served per second")
        row[0].set_ylabel("p99 of the delay, ms")
    first = grid[0][0]
    first.plot([], [], "o", color="black", markerfacecolor="none", markersize=11, label="published rate")
    chart.legend(*first.get_legend_handles_labels(), loc="outside upper center", ncols=4, frameon=False)
    with rc_context({"svg.fonttype": "none", "svg.hashsalt": "palaver"}):
        chart.savefig(file, metadata={"Date": None} if file.suffix == ".svg" else None)


def _draw_panel(axes: Axes, curves: Mapping[str, Curve], bound_ms: float) -> None:
    for server, curve in curves.items():
        colour = COLOURS[server]
        rates, delays = [point.rate for point in curve], [point.delay_ms for point in curve]
        axes.plot(rates, delays, "o-", color=colour, markersize=4, label=server)
        if best := highest_within(curve, bound_ms):
            axes.plot(best.rate, best.delay_ms, "o", color=colour, markerfacecolor="none", markersize=11)
    axes.axhline(bound_ms, color="black", linestyle="--", linewidth=1, label="bound of the delay")
    axes.set(yscale="log", xlim=(0, 1.12 * max(point.rate for curve in curves.values() for point in curve)))
    axes.margins(y=0.08)
    axes.xaxis.set_major_locator(MaxNLocator(4))
    axes.yaxis.set_major_locator(LogLocator(subs=(1, 2, 5)))
    axes.yaxis.set_minor_formatter(NullFormatter())
    for axis in (axes.xaxis, axes.yaxis):
        axis.set_major_formatter("{x:,.0f}")
    axes.grid(color="#eeeeee")
