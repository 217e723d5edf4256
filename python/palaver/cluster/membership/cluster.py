"""Cluster of nodes in one process, for tests, teaching and embedding.

The nodes run only in calls of `gossip_round`. Real nodes run in the background instead (palaver.cluster.membership.member).
"""

from __future__ import annotations  # `inspect.signature` would evaluate the names that only mypy imports

import time
from collections.abc import Iterable, Mapping
from typing import TYPE_CHECKING, Any, Final

from palaver.core import ArgumentError, FanoutStrategy, GossipStrategy, Node, ProductionNode

if TYPE_CHECKING:
    from palaver.cluster.membership.bootstrap import BootstrapConfig

MAX_REPLY_HOPS: Final = 16
"""Maximum number of packets in a chain of replies. An indirect probe needs six, a sync three."""

MAX_CLOCK_JUMP_SECONDS: Final = 7.5 * 3_600
"""Maximum time by which `now` of a gossip round may be ahead of a new node's clock, in seconds. Beyond this, the other nodes
would reject the new node's signed record as too old (EngineConfig::record_age)."""

LATEST: Final = 0.0
"""Value of `now` that leaves the clock of a ProductionNode unchanged, because earlier times count as its latest."""


class Cluster:
    """In-process cluster whose nodes gossip in explicit rounds, with a strategy that selects the partners of each node.

    A GossipStrategy prefers each node's own zone. The strategy's `place` applies to nodes without a zone. A program's own
    strategy has `select_peer(node_list)` or `select_peers(node_list, k)`. New nodes contact the seeds of `bootstrap`.
    """

    def __init__(
        self,
        strategy: Any = None,
        *,
        nodes: Iterable[ProductionNode | Node] = (),
        fanout: int = 1,
        bootstrap: BootstrapConfig | None = None,
    ) -> None:
        """Create a cluster of `nodes`, in which each gossips with `fanout` others per round. Raises ArgumentError below 1."""
        if strategy is None or (type(strategy) in (list, tuple, set) and not strategy):  # as in `Cluster([])`
            strategy = GossipStrategy()
        can_select = any(hasattr(strategy, method) for method in ("select_peer", "select_peers"))
        if isinstance(strategy, type) or not (can_select or isinstance(strategy, FanoutStrategy)):
            raise TypeError("a strategy is an object with select_peer; for nodes, write Cluster(nodes=...)")
        if fanout < 1:
            raise ArgumentError(f"the fanout is 1 or more, not {fanout}")
        self.strategy = strategy
        self.fanout = fanout
        self.bootstrap = bootstrap
        self._skipped = self._seconds_to_skip = 0.0
        """Time by which the rounds are ahead of the system's clock, and by which they may still advance after a crash."""
        self._nodes: dict[str, ProductionNode] = {}
        self._new_nodes: dict[str, ProductionNode] = {}
        """Nodes that have not taken part in a round yet."""
        self._previous_now: float | None = None
        """`now` of the previous round, in seconds."""
        for node in nodes:
            self.add_node(node)

    @property
    def nodes(self) -> Mapping[str, ProductionNode]:
        """Nodes by id, in the order in which they were added. Names are no keys, because several nodes may have the same."""
        return self._nodes

    def add_node(self, node: ProductionNode | Node) -> ProductionNode:
        """Add a node, which the others discover in the next rounds, and return it. Raises ArgumentError if its id is in use.

        A `Node` is only a record and has no key. For a Node that is alive, the cluster starts a ProductionNode with the record's
        metadata, and with the record's id as its name. Like any node that starts, this one chooses its own incarnation.
        """
        if not isinstance(node, Node):
            raise ArgumentError(f"a cluster holds nodes, such as ProductionNode(name), not {node!r}")
        node = node if isinstance(node, ProductionNode) else self._start_node(node)
        if node.node_id in self._nodes:
            raise ArgumentError(f"the cluster has a node {node.node_id} already")
        if self.bootstrap is not None:
            node.join(self.bootstrap.get_seed_nodes(), now=LATEST)
        self._nodes[node.node_id] = node
        self._new_nodes[node.node_id] = node
        return node

    def remove_node(self, node: str | ProductionNode | Node) -> ProductionNode:
        """Remove a node, given itself, its id or its name, without announcing it, as in a crash. Return the node.

        To let it leave gracefully, first call its `update_status("left")` and run a round. Raises ArgumentError if it is unknown.
        """
        node_id = node.node_id if isinstance(node, Node) else node
        if (found := find_node(self, node_id)) is None:
            raise ArgumentError(f"the cluster has no node {node_id}")
        if found.status == "alive":
            self._seconds_to_skip = 120.0  # enough for a thousand nodes to declare it dead
        self._new_nodes.pop(found.node_id, None)
        return self._nodes.pop(found.node_id)

    def gossip_round(self, *, now: float | None = None) -> int:
        """Let every node send a heartbeat and gossip with `fanout` others. Return the number of exchanges that changed a view.

        All resulting probes, replies and updates are delivered before the call returns. `now` is a monotonic time in seconds that
        all nodes share. By default it is the system's clock, but with `bootstrap`, and for two minutes after a crash, each round
        adds a gossip interval. A node whose clock is ahead of `now` advances by the time between the rounds. A node that has left
        only announces this. Raises ArgumentError if clocks differ so much that nodes ignore each other.
        """
        if now is None and (self.bootstrap is not None or self._seconds_to_skip > 0):
            interval = 0.2 if self.bootstrap is None else self.bootstrap.get_gossip_interval()
            self._skipped, self._seconds_to_skip = self._skipped + interval, self._seconds_to_skip - interval
        now = time.monotonic() + self._skipped if now is None else now
        if len(self._nodes) > 1:
            self._check_clocks(now)
        self._advance_clocks(now)
        members = [node for node in self._nodes.values() if node.status == "alive"]
        changed = 0
        others = members[1:]
        for index, node in enumerate(members):
            if index:
                others[index - 1] = members[index - 1]  # now all members except `node`, without a new list for each
            for other in self._select_partners(node, others):
                changed += node.gossip_to(other, now=now)
                _check_acquainted(node, other)
        self._deliver_packets(now)
        return changed

    def print_all_memberships(self) -> None:
        for node in self._nodes.values():
            print(f"{node.name or 'a node'} ({node.node_id}), {node.status}, sees")
            node.print_membership()

    def _start_node(self, record: Node) -> ProductionNode:
        if record.status != "alive":
            raise ArgumentError(f"only a node that is alive can be added, and {record.node_id} is {record.status}")
        if find_node(self, record.node_id) is not None:
            raise ArgumentError(f"the cluster has a node {record.node_id} already")
        now = max((node.last_heartbeat for node in self._nodes.values()), default=None)  # the cluster's clock
        return ProductionNode(record.node_id, metadata=record.metadata, now=now, unix_time=time.time() + self._skipped)

    def _advance_clocks(self, now: float) -> None:
        """Run the timers of all nodes. A node whose clock is ahead of `now` advances by the time since the previous round."""
        elapsed = 0.0 if self._previous_now is None else max(0.0, now - self._previous_now)
        for node in self._nodes.values():
            clock = node.last_heartbeat
            node.heartbeat(now=clock + elapsed if clock > now else now)
        if now != LATEST:
            self._previous_now = now

    def _check_clocks(self, now: float) -> None:
        for node in self._new_nodes.values():
            node_time = node.last_heartbeat
            if node.status == "alive" and now - node_time > MAX_CLOCK_JUMP_SECONDS and len(node.members()) == 1:
                raise ArgumentError(
                    f"now is {now:.0f}, and the clock of {node.name or node.node_id} is at {node_time:.0f}: create nodes "
                    "with `now` of the same clock, or omit `now` both there and here"
                )
        self._new_nodes.clear()

    def _select_partners(self, node: ProductionNode, others: list[ProductionNode]) -> list[ProductionNode]:
        strategy: Any = self.strategy
        if isinstance(strategy, FanoutStrategy):
            return strategy.select_targets(others, self.fanout)
        if type(strategy) is not GossipStrategy:
            others = others.copy()  # a program's strategy may change the list
            if _has_own(strategy, "select_peers"):
                peers = strategy.select_peers(others.copy(), self.fanout) or ()
                return [_check_partner(peer, others) for peer in peers]
            if _has_own(strategy, "select_peer") or not isinstance(strategy, GossipStrategy):
                partners: list[ProductionNode] = []
                while others and len(partners) < self.fanout and (peer := strategy.select_peer(others.copy())):
                    partners.append(others.pop(others.index(_check_partner(peer, others))))
                return partners
        return GossipStrategy.select_peers(
            strategy, others, self.fanout, place=node.metadata if node.metadata.zone else None
        )

    def _deliver_packets(self, now: float) -> None:
        """Deliver the packets between the nodes until no more are sent. Packets to nodes that were removed are lost."""
        nodes_by_address = {node.address: node for node in self._nodes.values()}
        for _ in range(MAX_REPLY_HOPS):
            packets = [
                (node.address, packet) for node in nodes_by_address.values() for packet in node.send_gossip(now=now)
            ]
            if not packets:
                return
            for sender, (address, payload, stream) in packets:
                if (receiver := nodes_by_address.get(address)) is not None:
                    receiver.receive_gossip(payload, sender, stream=stream, now=now)


def _has_own(strategy: object, method: str) -> bool:
    return hasattr(strategy, method) and getattr(type(strategy), method, None) is not getattr(GossipStrategy, method)


def _check_partner(peer: ProductionNode, candidates: list[ProductionNode]) -> ProductionNode:
    if peer not in candidates:
        raise ArgumentError(f"a strategy must select nodes of its node_list, not {peer!r}")
    return peer


def _check_acquainted(node: ProductionNode, other: ProductionNode) -> None:
    """Raise ArgumentError if two nodes on different clocks have exchanged their views and still ignore each other."""
    if abs(node.last_heartbeat - other.last_heartbeat) <= MAX_CLOCK_JUMP_SECONDS:
        return
    if node.member(other.node_id) is None or other.member(node.node_id) is None:
        clocks = " and ".join(f"{one.name or one.node_id} at {one.last_heartbeat:.0f}" for one in (node, other))
        raise ArgumentError(
            f"two nodes do not accept each other, and their clocks differ ({clocks}): pass `now` of the same clock to "
            "every call of a node, or to none"
        )


def find_node(cluster: Cluster, id_or_name: str) -> ProductionNode | None:
    """Return the node with this id or name, or None. Raise ArgumentError if several nodes have the name."""
    if id_or_name in cluster.nodes:
        return cluster.nodes[id_or_name]
    named = [node for node in cluster.nodes.values() if id_or_name and node.name == id_or_name]
    if len(named) > 1:
        raise ArgumentError(f"{len(named)} nodes have the name {id_or_name}: pass a node id")
    return named[0] if named else None
