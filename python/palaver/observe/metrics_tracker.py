"""Counters for each member of the cluster. `palaver.core` defines them, because a ProductionNode has them, too."""

from palaver.core.metrics_tracker import MAX_NODES as MAX_NODES
from palaver.core.metrics_tracker import SMOOTHING as SMOOTHING
from palaver.core.metrics_tracker import GossipSummary as GossipSummary
from palaver.core.metrics_tracker import HeartbeatStats as HeartbeatStats
from palaver.core.metrics_tracker import MetricsTracker as MetricsTracker
