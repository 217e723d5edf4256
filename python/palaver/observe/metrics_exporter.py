"""Export of all metrics as Prometheus text or JSON."""

import json
import logging
import math
from collections.abc import Iterable, Iterator, Mapping
from functools import partial
from typing import Literal

from prometheus_client import CollectorRegistry, ProcessCollector
from prometheus_client.core import CounterMetricFamily, GaugeMetricFamily, HistogramMetricFamily
from prometheus_client.core import Metric as Family
from prometheus_client.exposition import CONTENT_TYPE_PLAIN_0_0_4, generate_latest
from prometheus_client.registry import Collector

from palaver.core.metrics_tracker import MetricsTracker
from palaver.core.node_views import NodeMetrics
from palaver.observe.histogram import Histogram
from palaver.observe.metric import Metric, MetricSource, counters

_log = logging.getLogger(__name__)


class MetricsExporter:
    """Exporter that collects the metrics of all sources for each call of `export`, and stores none.

    If a source raises an exception, its metrics are missing from this export and `palaver_source_up{source="…"}` is 0. Memory,
    CPU time and file descriptors of the process are included under the usual Prometheus names (`process_…`).
    """

    content_type = CONTENT_TYPE_PLAIN_0_0_4

    def __init__(self, sources: Mapping[str, MetricSource] | MetricsTracker) -> None:
        """Create an exporter for sources by name, or for a tracker, such as the `metrics` of a ProductionNode."""
        if not isinstance(sources, MetricsTracker | Iterable):
            raise TypeError(f"expected a MetricsTracker, such as node.metrics, not {type(sources).__name__}")
        self._sources: dict[str, MetricSource] = (
            {"gossip": partial(_gossip_metrics, sources)} if isinstance(sources, MetricsTracker) else dict(sources)
        )
        self._registry = CollectorRegistry()
        self._registry.register(_SourceCollector(self._sources))
        ProcessCollector(registry=self._registry)

    def add(self, name: str, source: MetricSource) -> None:
        """Register a function whose metrics every export includes. Replaces an earlier source with the same name."""
        self._sources[name] = source

    def export(self, format: Literal["prometheus", "json"] = "prometheus") -> bytes:
        """Return all metrics in the Prometheus text format 0.0.4, or as JSON. Raises ValueError for another format.

        In JSON, a metric is ``name: {kind, help, samples: [{name, labels, value}]}``, with null for infinite or undefined values.
        """
        if format == "prometheus":
            return generate_latest(self._registry)
        if format != "json":
            raise ValueError(f"metrics are exported as prometheus or json, not {format!r}")
        return json.dumps({family.name: _as_json(family) for family in self._registry.collect()}).encode()


def _gossip_metrics(tracker: MetricsTracker) -> list[Metric]:
    """Return the totals of a tracker, and the engine's counters if the tracker is that of a ProductionNode."""
    summary = tracker.get_summary()
    totals = {"exchanges": summary.gossips, "heartbeats": summary.heartbeats, "suspicions": summary.suspicions}
    if isinstance(tracker, NodeMetrics):
        totals |= tracker.counters
    return counters("gossip", totals)


def _as_json(family: Family) -> dict[str, object]:
    samples = [
        {"name": sample.name, "labels": sample.labels, "value": sample.value if math.isfinite(sample.value) else None}
        for sample in family.samples
    ]
    return {"kind": family.type, "help": family.documentation, "samples": samples}


class _SourceCollector(Collector):
    """Collector for prometheus_client that calls every metric source on each scrape."""

    def __init__(self, sources: Mapping[str, MetricSource]) -> None:
        self._by_name = sources

    def describe(self) -> Iterable[Family]:
        return ()  # registration must not call sources, which may not be running yet

    def collect(self) -> Iterator[Family]:
        up = GaugeMetricFamily(
            "palaver_source_up", "Whether the metrics of this source could be collected.", labels=["source"]
        )
        seen: set[str] = set()
        for name, source in list(self._by_name.items()):
            try:
                metrics = list(source())
            except Exception:  # the other sources must still be exported
                _log.exception("metrics source failed", extra={"source": name})
                up.add_metric([name], 0)
                continue
            up.add_metric([name], 1)
            for metric in metrics:
                # Prometheus rejects the whole page if a name occurs twice, so only the first metric is exported.
                if metric.name not in seen:
                    seen.add(metric.name)
                    yield _family(metric)
        yield up


def _family(metric: Metric) -> Family:
    if metric.kind == "histogram":
        histogram = HistogramMetricFamily(f"palaver_{metric.name}", metric.help, labels=metric.labels)
        for values, sample in metric.samples.items():
            assert isinstance(sample, Histogram), "Metric validates the types of its samples"
            histogram.add_metric(values, sample.cumulative(), sample.sum)
        return histogram
    kind = CounterMetricFamily if metric.kind == "counter" else GaugeMetricFamily
    family = kind(f"palaver_{metric.name}", metric.help, labels=metric.labels)
    for values, number in metric.samples.items():
        assert not isinstance(number, Histogram), "Metric validates the types of its samples"
        family.add_metric(values, number)
    return family
