"""Attributes `membership` and `metrics` of a ProductionNode: dicts that also work as a MembershipTable and a MetricsTracker.

The native core calls the functions of this module by name. The classes keep the constructor of dict, because functions such as
`dataclasses.asdict` call it to copy a dict.
"""

from __future__ import annotations

from typing import Any, NoReturn

from palaver.core._native import Beat, MembershipTable, Merged, NodeRecord, NodeTable, ProductionNode
from palaver.core.errors import ArgumentError
from palaver.core.metrics_tracker import MetricsTracker as MetricsTracker
from palaver.core.types import Members, Row


class SignedMembers(dict[str, Row]):
    """Members with the signed records that a ProductionNode needs to accept them. `pickle` and `copy.copy` keep the records."""

    _proof: tuple[str, bytes]
    """Cluster name and encoded records."""


class NodeMembership(dict[str, Row]):
    """A ProductionNode's view of the cluster, with the methods of a MembershipTable.

    The items of the dict are a copy, from the time when the attribute was read or from this object's latest change. Assigning or
    deleting an item changes only this copy. The methods and properties of a table always work on the node. A copy or pickle is a
    plain dict.
    """

    __slots__ = ("_table",)
    _table: NodeTable

    @property
    def self_node_id(self) -> str:
        return self._table.self_node_id

    @property
    def members(self) -> Members:
        """Current members as the node sees them, including its own verdicts."""
        return self._table.members

    @property
    def root(self) -> bytes:
        return self._table.root

    @property
    def buckets(self) -> bytes:
        return self._table.buckets

    def snapshot(self) -> Members:
        """Return the members with their signed records, for another node or table. The node's own verdicts are left out."""
        return self._table.snapshot()

    def snapshot_bytes(self) -> bytes:
        """Return `snapshot` as encoded records, for `merge_bytes` of another node or table."""
        return self._table.snapshot_bytes()

    def difference(self, buckets: bytes) -> bytes:
        """Return the part of `snapshot_bytes` that is in the hash buckets that differ from a peer's `buckets`."""
        return self._table.difference(buckets)

    def record(self, node_id: str | bytes) -> NodeRecord | None:
        return self._table.record(node_id)

    def beat(self, node_id: str | bytes) -> Beat | None:
        return self._table.beat(node_id)

    def merge(
        self,
        incoming: Members | MembershipTable | None = None,
        *,
        incoming_table: Members | MembershipTable | None = None,
        now: float | None = None,
    ) -> Members:
        """Merge another view into the node's, and return the changed members. Heartbeat times are not merged.

        A new member, a new incarnation, a departure and a ban need signed records, which the `membership` of another node and its
        `snapshot` contain. A failure without a certificate becomes the node's own verdict until the member answers a probe, and
        the node refutes its own failure. Raise ArgumentError with the cause for a row that can have no effect; then no row is
        merged. Raise SignatureError for a forged record, and StoppedError after the node has stopped. `incoming_table` is
        another name for `incoming`.
        """
        view = incoming_table if incoming is None else incoming
        if view is None or (incoming is not None and incoming_table is not None):
            raise TypeError("pass either incoming or incoming_table; nothing was changed")
        changed = self._table.merge(view, now=now)
        self._refresh()
        return changed

    def merge_bytes(self, data: bytes, *, now: float | None = None) -> Merged:
        """Merge encoded records by the rules of `merge`. Raise DecodeError for malformed bytes."""
        merged = self._table.merge_bytes(data, now=now)
        self._refresh()
        return merged

    def update(self, node_id: str | bytes | Members, *arguments: Any, **options: Any) -> bool:  # type: ignore[override]
        """Set a member's status by the rules of `merge`, and return whether the status was new.

        The arguments are those of `MembershipTable.update`, except `last_heartbeat`. The status "left" for the node itself makes
        it leave the cluster. A dict in place of `node_id` is merged.
        """
        if isinstance(node_id, dict):
            return bool(self.merge(node_id, *arguments, **options))
        is_new = self._table.update(node_id, *arguments, **options)
        self._refresh()
        return is_new

    def expire(self, age: float = 86400.0, *, now: float | None = None) -> NoReturn:
        """Raise ArgumentError, because a node removes departed members itself."""
        raise ArgumentError(
            "a node removes a departed member itself, when the member's record is older than the setting record_age; "
            "nothing was changed"
        )

    def __reduce__(self) -> tuple[object, ...]:
        return dict, (dict(self),)

    def _refresh(self) -> None:
        self.clear()
        super().update(self._table.members)


class NodeMetrics(dict[str, int], MetricsTracker):
    """A ProductionNode's MetricsTracker, and a dict with the counters of its engine.

    The items of the dict are a copy from the time when the attribute was read. The tracker is always current, and belongs to the
    thread that runs the node. A copy or pickle is a plain dict.
    """

    __slots__ = ("_node",)
    _node: ProductionNode

    @property
    def counters(self) -> dict[str, int]:
        """Current counters of the engine."""
        return dict(self._node.metrics)

    @property
    def now(self) -> float:
        """Current time on the node's clock, to which the heartbeat times refer, in seconds."""
        return self._node.last_heartbeat

    def __reduce__(self) -> tuple[object, ...]:
        return dict, (dict(self),)


def signed_members(members: Members, cluster: str, records: bytes) -> SignedMembers:
    signed = SignedMembers(members)
    signed._proof = cluster, records
    return signed


def node_membership(table: NodeTable) -> NodeMembership:
    membership = NodeMembership(table.members)
    membership._table = table
    return membership


def node_metrics(node: ProductionNode, counters: dict[str, int], tracker: MetricsTracker) -> NodeMetrics:
    metrics = NodeMetrics(counters)
    metrics._node = node
    metrics.__dict__ = tracker.__dict__  # shared, so that every NodeMetrics of a node is the same tracker
    return metrics
