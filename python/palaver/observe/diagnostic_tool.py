"""Diagnosis of the gossip with other members: late heartbeats, suspicions, and members with little communication."""

import time
from dataclasses import dataclass
from typing import Final

from palaver.core.metrics_tracker import MetricsTracker
from palaver.core.node_views import NodeMetrics

LATE_INTERVALS: Final = 3.0
"""Silence after which a member counts as late, in multiples of its average heartbeat interval. Corresponds to φ ≈ 1.3 in a
phi-accrual failure detector (Hayashibara 2004)."""
MIN_PROBE_ROUNDS: Final = 2.0
"""Number of probe rounds over all members that must pass without a heartbeat before a member counts as late. The burst of
messages at startup shortens the measured intervals.
"""
PROBE_SECONDS: Final = 1.0
"""Interval between two probes of the gossip engine (`probe_interval`), in seconds. A node probes its members in turn."""
QUIET_SHARE: Final = 0.1
"""Fraction of the average number of gossip exchanges below which a member is reported."""


@dataclass(frozen=True)
class DiagnosticReport:
    """Verdict and findings about one aspect of the cluster's health: gossip activity, failures or heartbeats."""

    subject: str
    healthy: bool
    findings: tuple[str, ...]
    """Findings, one sentence each. The first one is a summary."""

    def __str__(self) -> str:
        return "\n".join((f"{self.subject}:", *(f"  {finding}" for finding in self.findings)))


class DiagnosticTool:
    """Analysis of a MetricsTracker's counters that reports quiet, suspected and late cluster members."""

    def __init__(self, metrics: MetricsTracker) -> None:
        if not isinstance(metrics, MetricsTracker):
            raise TypeError(f"expected a MetricsTracker, such as node.metrics, not {type(metrics).__name__}")
        self.metrics = metrics

    def report_gossip_activity(self) -> DiagnosticReport:
        """Report the gossip exchanges with each member, and members with very few."""
        counts = self.metrics.gossip_counts
        if not counts:
            return DiagnosticReport("gossip activity", False, ("no gossip exchange with other members yet",))
        total = self.metrics.get_summary().gossips
        mean = sum(counts.values()) / len(counts)
        quiet = sorted(node for node, count in counts.items() if count < mean * QUIET_SHARE)
        findings = [f"{total} exchanges with {_members(len(counts))}, {mean:.1f} on average"]
        findings += [f"{node} only had {counts[node]}" for node in quiet]
        return DiagnosticReport("gossip activity", not quiet, tuple(findings))

    def report_failures(self) -> DiagnosticReport:
        """Report the cluster members that were suspected of having failed, the most frequently suspected first."""
        counts = self.metrics.failure_suspicions
        if not counts:
            return DiagnosticReport("failures", True, ("no member was suspected",))
        worst = sorted(counts.items(), key=lambda item: (-item[1], item[0]))
        findings = [f"{sum(counts.values())} suspicions of {_members(len(counts))}"]
        findings += [f"{node} was suspected {_times(count)}" for node, count in worst]
        return DiagnosticReport("failures", False, tuple(findings))

    def report_heartbeat_health(self, now: float | None = None) -> DiagnosticReport:
        """Report members whose heartbeat is later than usual.

        `now` is by the tracker's clock. The default is the node's time for the `metrics` of a ProductionNode, and otherwise
        `time.monotonic()`.
        """
        if now is None:
            now = self.metrics.now if isinstance(self.metrics, NodeMetrics) else time.monotonic()
        heartbeats = self.metrics.heartbeats
        if not heartbeats:
            return DiagnosticReport("heartbeats", False, ("nobody was heard",))
        min_silence = MIN_PROBE_ROUNDS * PROBE_SECONDS * len(heartbeats)
        late = [
            (now - stats.last, node)
            for node, stats in heartbeats.items()
            if stats.interval and now - stats.last > max(LATE_INTERVALS * stats.interval, min_silence)
        ]
        findings = [f"{len(heartbeats) - len(late)} of {_members(len(heartbeats))} send heartbeats on time"]
        findings += [
            f"no heartbeat from {node} for {silence:.1f} s; the usual interval is {heartbeats[node].interval:.1f} s"
            for silence, node in sorted(late, reverse=True)
        ]
        return DiagnosticReport("heartbeats", not late, tuple(findings))


def _members(count: int) -> str:
    return f"{count} member{'s' if count != 1 else ''}"


def _times(count: int) -> str:
    return "once" if count == 1 else f"{count} times"
