"""Figures of compare_machines: the measurements of each deployment, their paired ratios, and the doubts about them."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping, Sequence
from statistics import median
from typing import Final, NamedTuple

from page import Row, check_bars, format_ratio
from pairs import quartiles
from rival_servers import Step

DOUBTFUL: Final = "‡"
MAX_CLIENT_LOAD: Final = 0.9
"""Share of their cores from which the clients may limit a rate."""
MIN_SERVER_LOAD: Final = 0.85
"""Share of its cores from which a process counts as saturated. A step includes the start and the end of the load."""
MAX_FOREIGN_CORES: Final = 0.25
"""Number of cores that other processes may use during a turn, a little less than the quotas leave of the servers' core."""
EARLIER_SUFFIX: Final = ", earlier release"
"""End of the name of a deployment of another checkout."""


class Series(NamedTuple):
    """Measurements of one quantity at several deployments. Values at the same position are from the same round."""

    what: str
    form: str
    """Format of a value with its unit, such as "{:.1f} µs"."""
    values: Mapping[str, Sequence[float]]
    """Measurements by the name of the deployment."""
    doubts: Mapping[str, str] = {}
    """Reasons why values may show a limit of the benchmark, by the name of the deployment."""

    def text(self, name: str) -> str:
        return self.form.format(median(self.values[name])) + f" {DOUBTFUL}" * bool(self.doubts.get(name))

    def compare(self, ours: str, baseline: str, bars: tuple[float, float] | None = None) -> Iterator[Row]:
        """Yield the row with the median of the rounds' ratios, if both deployments were measured."""
        if ours not in self.values or baseline not in self.values:
            return
        is_published = not baseline.endswith(EARLIER_SUFFIX)
        row = Row(
            f"{self.what}, {ours}", self.text(ours), f"{baseline}: {self.text(baseline)}", is_published=is_published
        )
        if min(self.values[baseline]) > 0:  # a few sessions may need no additional memory
            ratios = [own / other for own, other in zip(self.values[ours], self.values[baseline], strict=True)]
            spread = quartiles(ratios) if len(ratios) > 1 else None
            row = row._replace(ratio=format_ratio(median(ratios), spread), check=check_bars(median(ratios), bars))
        yield row

    def compare_with_earlier(self, bars: tuple[float, float] | None = None) -> Iterator[Row]:
        for name in self.values:
            yield from self.compare(name, name + EARLIER_SUFFIX, bars)

    def describe_doubts(self, names: Collection[str]) -> Iterator[str]:
        """Yield a note for each of these deployments whose figure is marked."""
        for name, doubt in self.doubts.items():
            if doubt and name in names:
                yield f"{DOUBTFUL} {self.what.capitalize()}, {name}: {doubt}."


def find_doubts(steps: Sequence[Step], capacities: Sequence[float]) -> str:
    """Return why a deployment may not have been saturated in a typical step, or "" if it was.

    `capacities` has the number of real cores that each of the first processes may use.
    """
    clients = median(step.client_load for step in steps)
    foreign = median(step.foreign_load for step in steps)
    busiest = median(
        max(load / cores for load, cores in zip(step.server_loads, capacities, strict=False)) for step in steps
    )
    doubts = {
        f"the clients used {100 * clients:.0f} % of their cores": clients > MAX_CLIENT_LOAD,
        f"the busiest process used only {100 * busiest:.0f} % of its cores": busiest < MIN_SERVER_LOAD,
        f"other processes used {100 * foreign:.0f} % of a core": foreign > MAX_FOREIGN_CORES,
    }
    return "; ".join(doubt for doubt, applies in doubts.items() if applies)
