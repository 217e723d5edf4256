"""SVG plots without a library: lines over logarithmic or linear axes, in colours that also differ in brightness."""

import math
from collections.abc import Callable, Sequence
from typing import Final, NamedTuple
from xml.sax.saxutils import escape

from palaver.cli.bench.results import LoadTestResults

WIDTH, HEIGHT = 760, 400
LEFT, RIGHT, TOP, BOTTOM = 80, 190, 46, 52
COLOURS: Final = ("#0072b2", "#d55e00", "#009e73", "#cc79a7", "#56b4e9", "#e69f00", "#000000", "#999999")
"""Okabe-Ito palette, whose colours colour-blind people can distinguish."""


class PlotSeries(NamedTuple):
    name: str
    points: Sequence[tuple[float, float]]


class Axis(NamedTuple):
    label: str
    ticks: Sequence[float]
    """Tick values in ascending order."""
    place: Callable[[float], float] = lambda value: value
    """Scale of the axis, such as a logarithm: maps a value to a linear position. The outermost ticks are the ends of the axis."""
    text: Callable[[float], str] = lambda value: f"{value:g}"


def log_axis(label: str, values: Sequence[float]) -> Axis:
    """Return a logarithmic axis for positive values."""
    low, high = math.floor(math.log10(min(values))), math.ceil(math.log10(max(values)))
    ticks = [10.0**power for power in range(low, max(high, low + 1) + 1)]
    return Axis(label, ticks, math.log10)


def zero_axis(label: str, values: Sequence[float]) -> Axis:
    """Return a linear axis from 0 with round numbers."""
    top = max([*values, 1e-9])
    step = 10.0 ** math.floor(math.log10(top))
    step = next(step * factor for factor in (0.1, 0.2, 0.25, 0.5, 1, 2) if top / (step * factor) <= 6)
    return Axis(label, [step * index for index in range(math.ceil(top / step - 1e-9) + 1)])


def line_plot(title: str, x: Axis, y: Axis, lines: Sequence[PlotSeries]) -> str:
    """Return a line plot as an SVG document."""
    to_x = _scale(x, LEFT, WIDTH - RIGHT)
    to_y = _scale(y, HEIGHT - BOTTOM, TOP)
    parts = _svg_header(title, HEIGHT, LEFT)
    for tick in x.ticks:
        at = f"{to_x(tick):.1f}"
        parts.append(f'<path d="M{at} {TOP}V{HEIGHT - BOTTOM}" stroke="#ddd"/>')
        parts.append(f'<text x="{at}" y="{HEIGHT - BOTTOM + 18}" text-anchor="middle">{escape(x.text(tick))}</text>')
    for tick in y.ticks:
        at = f"{to_y(tick):.1f}"
        parts.append(f'<path d="M{LEFT} {at}H{WIDTH - RIGHT}" stroke="#ddd"/>')
        parts.append(f'<text x="{LEFT - 8}" y="{at}" dy="4" text-anchor="end">{escape(y.text(tick))}</text>')
    middle = (LEFT + WIDTH - RIGHT) / 2
    parts.append(f'<text x="{middle}" y="{HEIGHT - 12}" text-anchor="middle">{escape(x.label)}</text>')
    parts.append(
        f'<text transform="translate(18 {(TOP + HEIGHT - BOTTOM) / 2}) rotate(-90)" text-anchor="middle">{escape(y.label)}</text>'
    )
    for index, line in enumerate(lines):
        colour = COLOURS[index % len(COLOURS)]
        coordinates = [(to_x(point[0]), to_y(point[1])) for point in line.points]
        path = " ".join(f"{a:.1f},{b:.1f}" for a, b in coordinates)
        parts.append(f'<polyline points="{path}" fill="none" stroke="{colour}" stroke-width="2"/>')
        parts += [f'<circle cx="{a:.1f}" cy="{b:.1f}" r="3" fill="{colour}"/>' for a, b in coordinates]
        row = TOP + 8 + index * 20
        parts.append(f'<path d="M{WIDTH - RIGHT + 14} {row}h22" stroke="{colour}" stroke-width="3"/>')
        parts.append(f'<text x="{WIDTH - RIGHT + 42}" y="{row}" dy="4">{escape(line.name)}</text>')
    return "\n".join([*parts, "</svg>", ""])


def _scale(axis: Axis, begin: float, end: float) -> Callable[[float], float]:
    low, high = axis.place(axis.ticks[0]), axis.place(axis.ticks[-1])
    return lambda value: begin + (axis.place(value) - low) / ((high - low) or 1.0) * (end - begin)


def stack_plots(plots: Sequence[str]) -> str:
    """Return one SVG document that contains several plots of equal size below each other."""
    height = HEIGHT * len(plots)
    head = f'<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 {WIDTH} {height}">'
    placed = [
        document.replace("<svg ", f'<svg y="{HEIGHT * row}" width="{WIDTH}" height="{HEIGHT}" ', 1)
        for row, document in enumerate(plots)
    ]
    return "\n".join([head, *placed, "</svg>", ""])


def _svg_header(title: str, height: int, left: int) -> list[str]:
    return [
        f'<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 {WIDTH} {height}" font-family="sans-serif" font-size="12">',
        f'<rect width="{WIDTH}" height="{height}" fill="#fff"/>',
        f'<text x="{left}" y="24" font-size="15">{escape(title)}</text>',
    ]


_NINES: Final = (0.0, 50.0, 90.0, 99.0, 99.9, 99.99)


def latency_plot(results: LoadTestResults) -> str:
    """Return a plot of latency by percentile, with a logarithmic scale as in HdrHistogram plots."""
    named = [(stage.name, stage.latency) for stage in results.stages]
    named.append(("getting in", results.entering))
    lines = [
        PlotSeries(name, [(min(percentile, _NINES[-1]), max(time, 1e-4)) for percentile, time in latency.curve])
        for name, latency in named
        if latency is not None
    ]
    times = [time for line in lines for _, time in line.points] or [1.0]
    x = Axis("percentile", _NINES, lambda percentile: -math.log10(1 - percentile / 100))
    return line_plot(f"{results.scenario}: {results.url}", x, log_axis("milliseconds", times), lines)
