"""Histogram of durations, fast enough for the processing of messages."""

from itertools import accumulate
from typing import Final

from palaver import native

REQUEST_SECONDS: Final = (25e-6, 50e-6, 100e-6, 250e-6, 1e-3, 5e-3, 25e-3, 0.1, 0.5, 2.5)
"""Bucket limits for requests, in seconds: from relayed candidates (some µs) to answers of a media node (some 100 ms)."""
JOIN_SECONDS: Final = (0.005, 0.025, 0.1, 0.25, 0.5, 1.0, 2.5, 5.0, 10.0, 30.0)
"""Bucket limits for the time from opening a socket to joining a room, in seconds. A join takes a few round trips."""


class Histogram(native.Histogram):
    """Native histogram with fixed buckets, extended by the cumulative counts that Prometheus needs."""

    __slots__ = ()

    def cumulative(self) -> list[tuple[str, float]]:
        """Return pairs of an upper limit and the number of values up to this limit, as required by Prometheus."""
        bounds = (*map(repr, self.bounds), "+Inf")
        return [(bound, float(total)) for bound, total in zip(bounds, accumulate(self.counts), strict=True)]
