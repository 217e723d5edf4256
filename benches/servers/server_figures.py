"""Figures of compare_servers: the measurements of each server, and the rows that follow from them."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Sequence
from statistics import geometric_mean, median
from typing import NamedTuple

from benches.common.page import Row, check_bars, format_ratio
from benches.common.pairs import quartiles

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

    def ratios(self, other: str) -> list[float]:
        """Return Palaver's value divided by that of another server, for each round. Extreme values have only one ratio."""
        ours, theirs = self.values[PALAVER], self.values[other]
        if self.summary is not median:
            return [self.summary(ours) / self.summary(theirs)]
        if min(*ours, *theirs) <= 0:  # a few sessions may need no additional memory
            return []
        return [own / their for own, their in zip(ours, theirs, strict=True)]

    def rows(self) -> Iterator[Row]:
        """Yield a row for each other server. The manual describes only this release, so it omits the earlier one."""
        others = [server for server in self.values if server != PALAVER]
        if not others or (others == [EARLIER] and self.is_published):
            yield Row(self.what, self.text(PALAVER), is_published=self.is_published)
        for other in others:
            is_published = self.is_published and other != EARLIER
            row = Row(self.what, self.text(PALAVER), f"{other}: {self.text(other)}", is_published=is_published)
            if ratios := self.ratios(other):
                ratio, bars = geometric_mean(ratios), self.earlier_bars if other == EARLIER else self.bars
                spread = quartiles(ratios) if len(ratios) > 1 else None
                row = row._replace(ratio=format_ratio(ratio, spread), check=check_bars(ratio, bars))
            yield row
