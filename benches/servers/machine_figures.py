"""Tables of `make bench`: the measurements of each deployment, their ratios, and the doubts about them."""

from collections.abc import Iterator, Mapping, Sequence
from math import inf
from statistics import median
from typing import Final, NamedTuple

from benches.common.page import Check, Row, check_bars
from benches.common.ratio import Ratio
from benches.servers.load_curve import BOUNDS_MS, Curve, highest_within

NODE, WORKERS, CLUSTER = "one node", "four workers", "three nodes"
RANDOM_CLUSTER: Final = "three random nodes"
FOUR_SEPARATE, THREE_SEPARATE = "four separate nodes", "three separate nodes"
TWO_WORKERS, CENTRIFUGO_2 = "two workers", "Centrifugo beside two workers"
DEFAULT_PINGS: Final = "Centrifugo with default pings"
SCALING_ONLY: Final = frozenset({FOUR_SEPARATE, THREE_SEPARATE, RANDOM_CLUSTER, DEFAULT_PINGS})
"""Deployments that only `make bench-machines` starts."""
CENTRIFUGO_1, CENTRIFUGO_4 = "Centrifugo beside one node", "Centrifugo beside four workers"
CENTRIFUGO_CLUSTER: Final = "three Centrifugos with Redis"
EARLIER_SUFFIX: Final = ", earlier release"
"""End of the name of a deployment of another checkout."""
RIVALS: Final = {
    "one core": (NODE, CENTRIFUGO_1),
    "four cores": (WORKERS, CENTRIFUGO_4),
    "three nodes": (CLUSTER, CENTRIFUGO_CLUSTER),
}
"""Deployments of Palaver and Centrifugo, by their common title in the table of rates."""
COST_RIVALS: Final = (*RIVALS.values(), (TWO_WORKERS, CENTRIFUGO_2))
SHORT_NAMES: Final = {
    **dict.fromkeys((FOUR_SEPARATE, THREE_SEPARATE), "separate nodes"),
    **dict.fromkeys((CENTRIFUGO_1, CENTRIFUGO_4, CENTRIFUGO_CLUSTER), "Centrifugo"),
}
"""Names of baselines in a row whose label has the size."""
CALL, MESSAGE, JOIN, LEAVE = "set-up of a call", "message", "join", "leave"
STAY, WHOLE_CALL = "second of a person in a call", "whole call of ten minutes"
WHOLE_CALL_SECONDS: Final = 600
COSTS_HEAD: Final = ("CPU time", "Palaver", "Centrifugo", "ratio")
RATES_HEAD: Final = ("per second", "Palaver", "Centrifugo", "ratio")

Bars = tuple[float, float] | None
"""Bar and goal of a ratio."""
SCALING: Final[Mapping[tuple[str, str], Mapping[str, Bars]]] = {
    (WORKERS, FOUR_SEPARATE): {"messages": (0.85, 0.95), "joins": (0.7, 0.9)},
    (CLUSTER, THREE_SEPARATE): {"messages": (0.75, 0.85), "joins": (0.7, 0.85)},
    (RANDOM_CLUSTER, THREE_SEPARATE): {"messages": None, "joins": None},
}
"""Deployments that are compared with separate nodes, with the bars of each rate."""
COST_BARS: Final = {(JOIN, WORKERS): (1.0, 0.6), (LEAVE, WORKERS): (2.0, 0.6), (WHOLE_CALL, TWO_WORKERS): (0.55, 0.33)}
"""Bar and goal of a cost divided by Centrifugo's, by operation and deployment."""
CALL_BARS: Final = (2.5, 3.5)
EARLIER_BARS: Final = (1.05, 1)
"""Bar and goal of a cost divided by that of another checkout. Paired rounds of the same checkout differ by some percent."""

DOUBTFUL: Final = "‡"
MAX_CLIENT_LOAD: Final = 0.9
"""Share of their cores from which the clients may limit a rate."""
MAX_FOREIGN_CORES: Final = 0.25
"""Number of cores that other processes may use during a turn."""
NO_RATE: Final = "none"
"""Cell of a deployment whose delay was above the bound at every load."""


def find_doubts(client_load: float, foreign_load: float) -> str:
    """Return what may have limited a rate besides the deployment, or "" if nothing has."""
    doubts = {"the clients": client_load > MAX_CLIENT_LOAD, "other processes": foreign_load > MAX_FOREIGN_CORES}
    return " and ".join(doubt for doubt, applies in doubts.items() if applies)


def three_digits(values: Sequence[float]) -> float:
    return float(f"{median(values):.3g}")


class Series(NamedTuple):
    """Measurements of one quantity at several deployments. Values at the same position are from the same round."""

    what: str
    form: str
    """Format of a value with its unit, such as "{:.1f} µs"."""
    values: Mapping[str, Sequence[float]]
    """Measurements by the name of the deployment. They are empty if no load was within the bound of the delay."""
    doubts: Mapping[str, str] = {}
    """Other possible limits of the values, by the name of the deployment."""

    def text(self, name: str) -> str:
        if not self.values[name]:
            return NO_RATE
        return self.form.format(three_digits(self.values[name])) + f" {DOUBTFUL}" * bool(self.doubts.get(name))

    def ratio(self, ours: str, baseline: str, bars: Bars = None) -> tuple[str, Check]:
        """Return the ratio of the two figures with the range of the rounds' ratios, and its check."""
        own, other = self.values[ours], self.values[baseline]
        if not own or min(other, default=0) <= 0:  # a few sessions may need no additional memory
            return "", Check()
        ratio = Ratio(own, other)
        return str(ratio), check_bars(ratio.value, bars)

    def beside_rival(self, title: str, ours: str, rival: str, bars: Bars = None) -> Iterator[Row]:
        """Yield the row of a measured deployment, for a table with a column for its rival."""
        if ours in self.values:
            beside = (self.text(rival), *self.ratio(ours, rival, bars)) if rival in self.values else ()
            yield Row(f"{self.what}, {title}", self.text(ours), *beside)

    def compare(self, ours: str, baseline: str, bars: Bars = None, *, is_published: bool = True) -> Iterator[Row]:
        """Yield the row of a deployment and its baseline, if both were measured."""
        if ours in self.values and baseline in self.values:
            name = SHORT_NAMES.get(baseline, baseline)
            cells = f"{self.what}, {ours}", self.text(ours), f"{name}: {self.text(baseline)}"
            yield Row(*cells, *self.ratio(ours, baseline, bars), is_published)

    def compare_with_earlier(self, bars: Bars = None) -> Iterator[Row]:
        for name in self.values:
            yield from self.compare(name, name + EARLIER_SUFFIX, bars, is_published=False)


class Results:
    """Measurements of one run, each by the name of the deployment. The tables and the chart are views of them."""

    def __init__(self) -> None:
        self.cpu_micros: dict[str, dict[str, list[float]]] = {
            operation: {} for operation in (WHOLE_CALL, STAY, CALL, MESSAGE, JOIN, LEAVE)
        }
        """CPU time of all processes in each round, by operation."""
        self.curves: dict[str, dict[str, Curve]] = {"messages": {}, "joins": {}}
        """Curves by operation."""
        self.memory: dict[str, list[float]] = {}
        """Memory per session, in KiB."""
        self.idle_millis: dict[str, list[float]] = {}
        """CPU time of all processes for a second without clients."""
        self.set_ups: dict[str, list[float]] = {}
        """Set-ups of a person in a call, per second."""
        self.set_up_millis: dict[str, list[float]] = {}

    def costs_table(self) -> list[Row]:
        """Return the rows of docs/benchmarks.md."""
        return [
            row
            for series in self._costs("{}")
            for ours, rival in COST_RIVALS
            for row in series.beside_rival(ours, ours, rival, COST_BARS.get((series.what, ours)))
        ]

    def rates_table(self) -> tuple[list[Row], str]:
        """Return the rates beside Centrifugo's, and the note on their marks."""
        shown = [self._rates(operation, operation, bound_ms) for operation, bound_ms in BOUNDS_MS.items()]
        rows = [row for series in shown for title, pair in RIVALS.items() for row in series.beside_rival(title, *pair)]
        return rows, describe_doubts(rows, shown)

    def machines_table(self) -> tuple[list[Row], str]:
        """Return the further rows, and the note on their marks."""
        costs = self._costs("CPU per {}")
        bounded = {name: self._rates(f"{name} per second", name, bound_ms) for name, bound_ms in BOUNDS_MS.items()}
        pairs = (*SCALING, (TWO_WORKERS, DEFAULT_PINGS))
        rows = [row for series in costs for pair in pairs for row in series.compare(*pair)]
        for pair, operations in SCALING.items():
            rows += [row for operation, bars in operations.items() for row in bounded[operation].compare(*pair, bars)]
        unbounded = self._rates("messages per second at any delay", "messages", inf)
        memory = Series("memory per session", "{:.1f} KiB", self.memory)
        rows += [row for series in (unbounded, memory) for pair in RIVALS.values() for row in series.compare(*pair)]
        set_ups = Series("set-ups of a person in a video call per second", "{:,.0f}", self.set_ups)
        set_up_cost = Series("CPU of all threads per set-up", "{:.1f} ms", self.set_up_millis)
        rows += [*set_ups.compare(WORKERS, NODE, CALL_BARS), *set_up_cost.compare(WORKERS, NODE)]
        for series in (*bounded.values(), set_ups, set_up_cost):
            rows += series.compare_with_earlier()
        idle = Series("CPU per second without clients", "{:.1f} ms", self.idle_millis)
        rows += idle.beside_rival(TWO_WORKERS, TWO_WORKERS, "")
        for series in (*costs, memory, idle):
            rows += series.compare_with_earlier(EARLIER_BARS)
        return rows, describe_doubts(rows, [*bounded.values(), unbounded])

    def panels(self) -> dict[str, dict[str, dict[str, Curve]]]:
        """Return the curves behind `rates_table`, by title, operation and server."""
        return {
            title: {
                operation: {
                    server: self.curves[operation][name]
                    for server, name in zip(RATES_HEAD[1:3], names, strict=True)
                    if name in self.curves[operation]
                }
                for operation in BOUNDS_MS
            }
            for title, names in RIVALS.items()
            if names[0] in self.curves["joins"]
        }

    def _rates(self, what: str, operation: str, bound_ms: float) -> Series:
        """Return the highest rate of each deployment below a bound of the delay."""
        points = {name: highest_within(curve, bound_ms) for name, curve in self.curves[operation].items()}
        rates = {name: point.rates if point else () for name, point in points.items()}
        return Series(what, "{:,.0f}", rates, {name: point.doubt for name, point in points.items() if point})

    def _costs(self, label: str) -> list[Series]:
        """Return the CPU time of each operation. `label` is a format of the operation's name."""
        return [Series(label.format(operation), "{:,.0f} µs", micros) for operation, micros in self.cpu_micros.items()]


def describe_doubts(rows: Sequence[Row], series: Sequence[Series]) -> str:
    """Return the note that explains the marks in the rows, or "" if they have none."""
    if not any(DOUBTFUL in cell for row in rows for cell in row.cells):
        return ""
    causes = {cause for each in series for doubt in each.doubts.values() if doubt for cause in doubt.split(" and ")}
    return f"{DOUBTFUL} Possibly limited by {' or '.join(sorted(causes, reverse=True))}."
