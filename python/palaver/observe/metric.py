"""Representation of a metric and its samples, independent of prometheus_client.

Frequently executed code only increments plain integers. Sources convert them to metrics when a scraper asks, because an increment
in prometheus_client takes 1.4 µs, too much for each frame.
"""

import re
from collections.abc import Callable, Iterable, Mapping
from typing import Literal

from msgspec import Struct

from palaver.observe.histogram import Histogram

PER_USER_LABELS = frozenset(
    {"id", "room", "peer", "session", "identity", "producer", "consumer", "transport", "address"}
)
"""Labels whose number of values grows with the number of users. They are forbidden, because each value creates a time series."""

_NAME = re.compile(r"[a-z][a-z0-9_]*\Z")
_CAMEL_CASE_BOUNDARY = re.compile(r"(?<=[a-z0-9])(?=[A-Z])")


class Metric(Struct, frozen=True):
    """Metric in base units (seconds, bytes). The name ends with the unit and lacks the prefix `palaver_`.

    The name of a counter has no suffix `_total`, which the exporter adds. `samples` maps tuples of label values to a number or a
    Histogram. The key of a metric without labels is `()`.
    """

    name: str
    kind: Literal["counter", "gauge", "histogram"]
    help: str
    samples: Mapping[tuple[str, ...], float | Histogram]
    labels: tuple[str, ...] = ()

    def __post_init__(self) -> None:
        for word in (self.name, *self.labels):
            if not _NAME.match(word):
                raise ValueError(f"{word!r} is no metric or label name: lower case letters, digits and _ only")
        if self.kind == "counter" and self.name.endswith("_total"):
            raise ValueError(f"{self.name!r}: write a counter's name without _total")
        if per_user := PER_USER_LABELS.intersection(self.labels):
            raise ValueError(f"{self.name!r} has a label per user: {', '.join(sorted(per_user))}")
        if any(isinstance(sample, Histogram) != (self.kind == "histogram") for sample in self.samples.values()):
            raise ValueError(f"{self.name!r}: histograms, and only they, have samples that are histograms")
        if any(len(key) != len(self.labels) for key in self.samples):
            raise ValueError(f"{self.name!r} has a sample that does not fit its labels {self.labels}")


MetricSource = Callable[[], Iterable[Metric]]
"""Function that returns current metrics. Called for each scrape on the event loop's thread, so it must not block."""
Value = float | tuple[float, str]
"""Input of `counters` and `gauges` for one metric: a number, or a pair of a number and the metric's help text."""


def counters(subsystem: str, values: Mapping[str, Value]) -> list[Metric]:
    """Create counters from a dict: `framesIn` of subsystem `gateway` becomes `gateway_frames_in`."""
    return _unlabelled("counter", subsystem, values)


def gauges(subsystem: str, values: Mapping[str, Value]) -> list[Metric]:
    """Create gauges from a dict, with names as in `counters`."""
    return _unlabelled("gauge", subsystem, values)


def _unlabelled(kind: Literal["counter", "gauge"], subsystem: str, values: Mapping[str, Value]) -> list[Metric]:
    metrics = []
    # Iterate over a copy, because the owner can add a key while another thread exports metrics.
    for key, value in dict(values).items():
        words = _CAMEL_CASE_BOUNDARY.sub("_", key).lower()
        number, help = value if isinstance(value, tuple) else (value, "")
        help = help or f"{words.replace('_', ' ').capitalize()} of the {subsystem}."
        metrics.append(Metric(f"{subsystem}_{words.removesuffix('_total')}", kind, help, {(): number}))
    return metrics
