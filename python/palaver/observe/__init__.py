"""Metrics, logs and traces of a node."""

from palaver.observe.diagnostic_tool import DiagnosticReport as DiagnosticReport
from palaver.observe.diagnostic_tool import DiagnosticTool as DiagnosticTool
from palaver.observe.histogram import Histogram as Histogram
from palaver.observe.idle_cpu import IdleCpuMeter as IdleCpuMeter
from palaver.observe.loop_lag import LoopLag as LoopLag
from palaver.observe.metric import Metric as Metric
from palaver.observe.metric import MetricSource as MetricSource
from palaver.observe.metric import counters as counters
from palaver.observe.metric import gauges as gauges
from palaver.observe.metrics_exporter import MetricsExporter as MetricsExporter
from palaver.observe.metrics_tracker import GossipSummary as GossipSummary
from palaver.observe.metrics_tracker import MetricsTracker as MetricsTracker
from palaver.observe.opentelemetry import BackgroundSpanExporter as BackgroundSpanExporter
