"""Figures of compare_servers: the measurements of each server, and the rows that follow from them."""

from collections.abc import Callable, Iterator, Mapping, Sequence
from statistics import median
from typing import NamedTuple

from benches.common.page import Row, check_bars
from benches.common.ratio import Ratio

PALAVER, EARLIER = "Palaver", "earlier release"
"""Names of the servers that are nodes."""


class Figure(NamedTuple):
    """Cost with its measurements. Values at the same position were measured in the same round."""

    what: str
    form: str
    """Format of a value with its unit, such as "{:.1f} µs"."""
    values: Mapping[str, Sequence[float]]
    """Measurements by the name of the server."""
    bars: tuple[float, float] | None = None
    """Bar and goal of the ratio to the rival."""
    earlier_bars: tuple[float, float] | None = None
    """Bar and goal of the ratio to release 0.4.0."""
    summary: Callable[[Sequence[float]], float] = median
    is_published: bool = True

    def text(self, server: str) -> str:
        return self.form.format(self.summary(self.values[server]))

    def ratio(self, other: str) -> Ratio | None:
        """Return the ratio to another server, if there is one. Extreme values are compared without their rounds."""
        ours, theirs = self.values[PALAVER], self.values[other]
        if self.summary is not median:
            return Ratio([self.summary(ours)], [self.summary(theirs)])
        if min(*ours, *theirs) <= 0:  # a few sessions may need no additional memory
            return None
        return Ratio(ours, theirs)

    def rows(self) -> Iterator[Row]:
        """Yield a row for each other server. The manual describes only this release, so it omits the earlier one."""
        others = [server for server in self.values if server != PALAVER]
        if not others or (others == [EARLIER] and self.is_published):
            yield Row(self.what, self.text(PALAVER), is_published=self.is_published)
        for other in others:
            is_published = self.is_published and other != EARLIER
            row = Row(self.what, self.text(PALAVER), f"{other}: {self.text(other)}", is_published=is_published)
            if ratio := self.ratio(other):
                bars = self.earlier_bars if other == EARLIER else self.bars
                row = row._replace(ratio=str(ratio), check=check_bars(ratio.value, bars))
            yield row
