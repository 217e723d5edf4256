"""Ratios of all benchmarks: the median of Palaver's rounds divided by that of the baseline's, with two significant digits.

Readers can check such a ratio against the two columns of its table, and it never lies outside the range of the rounds' ratios.
"""

import math
from collections.abc import Sequence
from statistics import median
from typing import NamedTuple


def format_ratio(ratio: float) -> str:
    """Format a ratio with two significant digits, and without an exponent."""
    rounded = float(f"{ratio:.2g}")
    decimals = max(0, 1 - math.floor(math.log10(abs(rounded)))) if rounded else 0
    return f"{rounded:.{decimals}f}"


class Ratio(NamedTuple):
    """Comparison of two series of measurements. Values at the same position are from the same round."""

    ours: Sequence[float]
    baseline: Sequence[float]

    @property
    def value(self) -> float:
        return median(self.ours) / median(self.baseline)

    @property
    def rounds(self) -> list[float]:
        """Ratio of each round."""
        return [own / other for own, other in zip(self.ours, self.baseline, strict=True)]

    @property
    def range_text(self) -> str:
        return f"{format_ratio(min(self.rounds))} to {format_ratio(max(self.rounds))}"

    def __str__(self) -> str:
        """Return the cell of a table, with the range in brackets if there are several rounds."""
        return format_ratio(self.value) + (f" ({self.range_text})" if len(self.ours) > 1 else "")
