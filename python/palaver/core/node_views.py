"""Attributes `membership` and `metrics` of a ProductionNode: dicts that also work as a MembershipTable and a MetricsTracker.

The native core calls the functions of this module by name. The classes keep the constructor of dict, because functions such as
`dataclasses.asdict` call it to copy a dict.
"""

from collections.abc import Callable
from functools import wraps
from operator import itemgetter
from typing import Any, NoReturn, cast

from palaver.core._native import Beat, MembershipTable, Merged, NodeRecord, NodeTable, ProductionNode
from palaver.core.errors import ArgumentError
from palaver.core.metrics_tracker import MetricsTracker as MetricsTracker
from palaver.core.parts import NodeParts, TableWriter, encode_changes, table_of_store  # noqa: F401 - called by name
from palaver.core.types import Members, Row


class SignedMembers(dict[str, Row]):
    """Members with the signed records that a ProductionNode needs to accept them. `pickle` and `copy.copy` keep the records."""

    _proof: tuple[str, bytes]
    """Cluster name and encoded records."""


class _MembersCopy(dict[str, Row]):
    """Result of a table's `members`. A copy or pickle is a plain dict."""

    __slots__ = ()

    def __reduce__(self) -> tuple[Any, ...]:
        return dict, (dict(self),)


def _changing(method: Callable[..., Any]) -> Any:
    @wraps(method)
    def call(self: _MembersCopy, /, *arguments: Any, **items: Any) -> Any:
        self.__class__ = _MembersCopy
        return method(self, *arguments, **items)

    return call


class UnchangedMembers(_MembersCopy):
    """Result of `members` until the program changes it. The table reuses such a dict once the program no longer refers to it."""

    __slots__ = ()
    __setitem__ = _changing(dict.__setitem__)
    __delitem__ = _changing(dict.__delitem__)
    __ior__ = _changing(dict.__ior__)
    clear = _changing(dict.clear)
    pop = _changing(dict.pop)
    popitem = _changing(dict.popitem)
    setdefault = _changing(dict.setdefault)
    update = _changing(dict.update)


def _after_sorting[Method: Callable[..., Any]](method: Method, *, writes: bool = False) -> Method:
    """Wrap a method of dict whose result depends on the order of the rows. `writes`: the method can store a value."""

    @wraps(method)
    def call(self: NodeMembership, /, *arguments: Any) -> Any:
        if not self._is_sorted:
            rows = sorted(dict.items(self), key=itemgetter(0))
            dict.clear(self)
            dict.update(self, rows)
            self._is_sorted = True
        if writes:
            self._version = None
        return method(self, *arguments)

    return cast("Method", call)


class NodeMembership(dict[str, Row]):
    """A ProductionNode's view of the cluster, with the methods of a MembershipTable.

    The items of the dict are a copy, from the time when the attribute was read or from this object's latest change. Assigning or
    deleting an item changes only this copy. The methods and properties of a table always work on the node. A copy or pickle is a
    plain dict.

    Code in C, such as a JSON encoder, reads the items directly, so they cannot be fetched on demand. Instead, the node reuses an
    object that the program no longer refers to, and replaces only the rows that have changed.
    """

    __slots__ = ("_is_sorted", "_size", "_table", "_version")
    _table: NodeTable

    def __init__(self, /, *arguments: Any, **items: Row) -> None:
        super().__init__(*arguments, **items)
        self._version: tuple[int, int] | None = None
        """Version of the node's rows that the items are a copy of. None after the program has assigned an item."""
        self._size = 0
        """Number of rows in that version. A smaller dict shows that the program has deleted an item."""
        self._is_sorted = True
        """Whether the rows are in ascending order of id. New members are appended, and sorted in when the order matters."""

    __iter__ = _after_sorting(dict.__iter__)
    __reversed__ = _after_sorting(dict.__reversed__)
    __repr__ = _after_sorting(dict.__repr__)
    keys = _after_sorting(dict.keys)
    values = _after_sorting(dict.values)
    items = _after_sorting(dict.items)
    popitem = _after_sorting(dict.popitem)
    __setitem__ = _after_sorting(dict.__setitem__, writes=True)
    __ior__ = _after_sorting(dict.__ior__, writes=True)
    setdefault = _after_sorting(dict.setdefault, writes=True)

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

    def merge(self, incoming: Any = ..., *, incoming_table: Any = ..., now: float | None = None) -> Members:
        """Merge another view into the node's, and return the changed members. Heartbeat times are not merged.

        A new member, a new incarnation, a departure and a ban need signed records, which the `membership` of another node and its
        `snapshot` contain. A failure without a certificate becomes the node's own verdict until the member answers a probe, and
        the node refutes its own failure. Raise ArgumentError with the cause for a row that can have no effect; then no row is
        merged. Raise SignatureError for a forged record, and StoppedError after the node has stopped. `incoming_table` is
        another name for `incoming`.
        """
        view = incoming_table if incoming is ... else incoming
        if (incoming is ...) == (incoming_table is ...):
            raise TypeError("pass either incoming or incoming_table; nothing was changed")
        if not isinstance(view, dict | MembershipTable):
            return self.merge_bytes(encode_changes(view), now=now).changed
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
        """Make the items a copy of the node's current rows."""
        version, self._version = self._version, None  # an interrupted refresh leaves a copy without a version
        version, rows, removed = self._table._rows_since(version if len(self) == self._size else None)
        if removed is None:
            self.clear()
            self._is_sorted = True
        for node_id in removed or ():
            self.pop(node_id, None)
        size = len(self)
        super().update(rows)
        if 0 < size < len(self):
            self._is_sorted = False
        self._version, self._size = version, len(self)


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
    membership = NodeMembership()
    membership._table = table
    return reuse_membership(membership)


async def run_node(node: ProductionNode, parts: NodeParts | None) -> None:
    if parts is None or parts.transport is None:
        raise ArgumentError("this node has no transport: create it with ProductionNode(transport=...)")
    await parts.run(node)


def reuse_membership(membership: NodeMembership) -> NodeMembership:
    membership._refresh()
    return membership


def node_metrics(node: ProductionNode, counters: dict[str, int], tracker: MetricsTracker) -> NodeMetrics:
    metrics = NodeMetrics(counters)
    metrics._node = node
    metrics.__dict__ = tracker.__dict__  # shared, so that every NodeMetrics of a node is the same tracker
    return metrics
