"""Counters of gossip, heartbeats and suspicions for each member of the cluster."""

import time
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Final, overload

MAX_NODES: Final = 65_536
"""Maximum number of tracked members, which bounds the memory. Equal to `max_members` of the gossip engine."""
SMOOTHING: Final = 1 / 8
"""Weight of the latest interval in the average, as for round-trip times in TCP (RFC 6298 § 2)."""


@dataclass(slots=True)
class HeartbeatStats:
    """Count and intervals of the heartbeats received from one cluster member."""

    last: float
    """Arrival time of the member's latest heartbeat on this node's monotonic clock, in seconds."""
    count: int = 1
    interval: float = 0.0
    """Smoothed interval between heartbeats in seconds, or 0.0 before the second one."""
    longest: float = 0.0
    """Longest interval between two heartbeats, in seconds."""


@dataclass(frozen=True)
class GossipSummary:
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


class MetricsTracker:
    """Counters of gossip, heartbeats and suspicions by member.

    Call `forget` for members that have left permanently. Members beyond `max_nodes` are not tracked.
    """

    def __init__(self, max_nodes: int = MAX_NODES) -> None:
        self._max = max_nodes
        self._gossip: dict[str, int] = {}
        self._counted_twice: dict[str, int] = {}
        """Number of exchanges that are also in the count of their sender, by the receiver's node id."""
        self._heartbeats: dict[str, HeartbeatStats] = {}
        self._suspicions: dict[str, int] = {}
        self._untracked = 0

    @property
    def gossip_counts(self) -> Mapping[str, int]:
        """Number of gossip exchanges by node id. A running node samples them, and counts at most one per second."""
        return self._gossip

    @property
    def heartbeat_times(self) -> Mapping[str, float]:
        """Time of the last heartbeat by node id, on the monotonic clock in seconds."""
        return {node: stats.last for node, stats in self._heartbeats.items()}

    @property
    def heartbeats(self) -> Mapping[str, HeartbeatStats]:
        """Heartbeat statistics by node id."""
        return self._heartbeats

    @property
    def failure_suspicions(self) -> Mapping[str, int]:
        """Number of times that each cluster member was suspected of having failed, by node id."""
        return self._suspicions

    @overload
    def record_gossip(self, sender_id: str, receiver_id: str) -> None: ...
    @overload
    def record_gossip(self, node_id: str, count: int = 1) -> None: ...
    def record_gossip(  # type: ignore[misc]
        self,
        node_id: str | None = None,
        count: int | str = 1,
        *,
        sender_id: str | None = None,
        receiver_id: str | None = None,
    ) -> None:
        """Record one exchange from `sender_id` to `receiver_id`, or `count` exchanges of the local node with `node_id`.

        An exchange counts for both of its nodes in `gossip_counts`, and once in the summary.
        """
        if isinstance(count, str) and receiver_id is None:
            receiver_id = count
            count = 1
        if node_id is None:
            node_id, sender_id = sender_id, None
        if node_id is None or sender_id is not None or isinstance(count, str):
            raise TypeError("record_gossip takes sender_id and receiver_id, or node_id and count")
        is_counted = self._has_room_for(self._gossip, node_id)
        if is_counted:
            self._gossip[node_id] = self._gossip.get(node_id, 0) + count
        if receiver_id is not None and receiver_id != node_id and self._has_room_for(self._gossip, receiver_id):
            self._gossip[receiver_id] = self._gossip.get(receiver_id, 0) + count
            if is_counted:
                self._counted_twice[receiver_id] = self._counted_twice.get(receiver_id, 0) + count

    def record_heartbeat(self, node_id: str, now: float | None = None) -> None:
        """Record a heartbeat at `now`, by default `time.monotonic()`. Has no effect unless `now` is after the last one."""
        now = time.monotonic() if now is None else now
        stats = self._heartbeats.get(node_id)
        if stats is None:
            if self._has_room_for(self._heartbeats, node_id):
                self._heartbeats[node_id] = HeartbeatStats(now)
            return
        elapsed = now - stats.last
        if elapsed <= 0:
            return
        stats.interval += (elapsed - stats.interval) * (SMOOTHING if stats.interval else 1)
        stats.longest = max(stats.longest, elapsed)
        stats.last = now
        stats.count += 1

    def record_suspicion(self, node_id: str) -> None:
        if self._has_room_for(self._suspicions, node_id):
            self._suspicions[node_id] = self._suspicions.get(node_id, 0) + 1

    def forget(self, node_id: str) -> None:
        for counts in (self._gossip, self._counted_twice, self._heartbeats, self._suspicions):
            counts.pop(node_id, None)

    def get_summary(self) -> GossipSummary:
        """Return the totals over all members."""
        worst = sorted(self._suspicions.items(), key=lambda item: (-item[1], item[0]))[:5]
        return GossipSummary(
            gossips=sum(self._gossip.values()) - sum(self._counted_twice.values()),
            heartbeats=sum(stats.count for stats in self._heartbeats.values()),
            suspicions=sum(self._suspicions.values()),
            nodes=len(self._gossip.keys() | self._heartbeats.keys() | self._suspicions.keys()),
            most_suspected=tuple(node for node, _ in worst),
            untracked=self._untracked,
        )

    def _has_room_for(self, counts: Mapping[str, object], node_id: str) -> bool:
        if node_id in counts or len(counts) < self._max:
            return True
        self._untracked += 1
        return False
