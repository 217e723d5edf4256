"""Totals of a MetricsTracker. This is the only module of the core that needs msgspec, so it is imported on first use."""

from __future__ import annotations

from msgspec import Struct


class GossipSummary(Struct, frozen=True, rename="camel"):
    """Totals of a MetricsTracker over all members."""

    gossips: int
    heartbeats: int
    suspicions: int
    nodes: int
    """Number of tracked members."""
    most_suspected: tuple[str, ...]
    """Up to five members, most frequently suspected first."""
    untracked: int
    """Number of observations that were dropped because `max_nodes` members were already tracked."""
