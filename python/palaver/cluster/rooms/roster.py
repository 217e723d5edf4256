"""Members that this node has links with, and the conditions under which this node may own rooms."""

import math
from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass
from functools import partial
from typing import Final
from zlib import crc32

from msgspec.structs import replace

from palaver.cluster.links.port import HEARTBEAT_SECONDS, SILENCE_SECONDS, CallLater, Links, NodeIncarnation
from palaver.cluster.rooms import wire
from palaver.protocol.methods.session import MAX_NODES
from palaver.rooms.event_ids import SLOTS

REPLACED_LINK_SECONDS: Final = 0.05
"""Age up to which a closed link suggests no exit, in seconds. A member closes a new link that crosses an indirect one."""
RELINK_SECONDS: Final = 0.3
"""Time within which the next link is expected after the end of a link younger than REPLACED_LINK_SECONDS, in seconds."""
NEW_MEMBER_SECONDS: Final = 10.0
"""Time after its link began in which a member is told of lost nodes, in seconds. A loss is noticed only at the link timeout."""
SETTLE_TIMEOUT_SECONDS: Final = 5.0
"""Maximum time that a node waits for answers of all members after a start or a stall, in seconds. The node owns no rooms
meanwhile, because a member may already own them."""
STALL_SECONDS: Final = SILENCE_SECONDS - HEARTBEAT_SECONDS
"""Length of a process stall after which other members may have closed their links and taken over this node's rooms, in
seconds. The value follows the shortest possible `cluster.link_timeout_seconds`, because that of other members may differ."""
RESUMING_SECONDS: Final = 30.0
"""Time after the loss or drain of a member in which waiting connections are taken for resumes, in seconds."""
DRAIN_SECONDS: Final = 30.0
"""Time for which a draining node is assumed to disconnect clients, in seconds. Nodes do not announce their deadlines."""
LOST_URL_SECONDS: Final = 3600.0
"""Time for which clients may get the URL of a lost node for their failover, in seconds. Another machine may get the address."""
PROBE_NUMBER: Final = 0
"""Reserved `ReplicationAckRequest.number` for requests that only check whether a member answers."""
DEFAULT_REGION: Final = "local"
"""Default of `node.region`. It is announced as no region, as by release 0.8."""
LOAD_FIGURES: Final = ("load", "scarcest_resource", "media_capacity", "delays_resumes", "is_media_overloaded")
"""Fields of a node's status that change often, and do not decide about the owners and successors of rooms."""
PLACEMENT_FIGURES: Final = ("is_full", "spare_sessions", "max_spare_sessions", "is_busy_with_media")
"""Fields of a node's status that only decide where rooms go in the future."""
UNANNOUNCED: Final = wire.NodeStatus(0)
"""Placeholder for the status of a linked member that has not sent one yet."""

MembershipCallback = Callable[[frozenset[NodeIncarnation], dict[str, int], bool], None]
"""Callback for a membership change. Arguments: the linked members, the weights of the nodes that may own rooms, and whether
this node may own rooms yet (`NodeRoster.is_settled`)."""


@dataclass(eq=False, repr=False, kw_only=True)
class NodeRoster:
    """List of the members that this node has links with. Decides when this node may own rooms.

    After a start or a stall, other members may own any room. So the node owns none until it has a link with every member that
    gossip reports, and an answer from each. A new node must also have joined.
    """

    links: Links
    later: CallLater
    clock: Callable[[], float]
    on_change: MembershipCallback
    is_in_sync: Callable[[], bool]
    """Function that returns whether this node has all bans and other records of the linked members."""
    try_to_join: Callable[[], bool] = lambda: True
    """Function that returns whether this node belongs to its cluster, now that the linked members have answered."""
    features: frozenset[str] = wire.FEATURES
    client_url: str
    name: str

    def __post_init__(self) -> None:
        self._statuses: dict[NodeIncarnation, wire.NodeStatus] = {}
        self._own_status = wire.NodeStatus(
            1, self.client_url, name=self.name, features=self.features, id_slot=self._free_slot()
        )
        self.refused: set[str] = set()
        """Ids of the nodes whose latest process this node has refused because of its release.

        Nothing waits for these nodes, but they belong to the size of the cluster."""
        self._expected: frozenset[str] | None = None
        self._cluster_size = 0
        self.is_settled = False
        """Whether this node may own rooms, because all members have answered since its start or last stall, or the wait has
        timed out."""
        self.client_urls: tuple[str, ...] = ()
        """WebSocket URLs at which nodes accept clients, including this one's."""
        self.failover_urls: tuple[str, ...] = ()
        """WebSocket URLs at which clients can resume if their node fails. Empty if this node has no links and no `cut_off_urls`.

        A single URL counts, because a client may be connected to a node that is not listed, such as a starting or draining one.
        """
        self.cut_off_urls: tuple[str, ...] = ()
        """Part of `failover_urls` that leads to lost or stopped nodes. Empty while more nodes are reachable than lost. Otherwise
        this node may be the one that is cut off, or the next to stop, and its clients may still reach the others."""
        self._offered_urls: dict[NodeIncarnation, str] = {}
        """WebSocket URLs of the linked members that accept clients, or did so before a drain."""
        self._lost_urls: dict[str, float] = {}
        """Times of the losses, by the WebSocket URL of the lost node, oldest first."""
        self.spans_regions = False
        """Whether this node and its linked members are in more than one region."""
        self.lost_at: dict[str, float] = {}
        """Times at which links ended, by node id, for unreachable nodes that may still own rooms."""
        self.returning: dict[str, float] = {}
        """Former entries of `lost_at` whose nodes have a new link, but have not sent their status and their rooms yet. These
        nodes count as lost again if that link ends."""
        self._linked_at: dict[NodeIncarnation, float] = {}
        self._relink_deadlines: dict[str, float] = {}
        """Times until which a new link is expected, by node id."""
        self.closed_at: dict[str, float] = {}
        """Times at which links were closed without a drain, by node id. A killed process looks the same as a failed proxy."""
        self.disconnects_until = -math.inf
        """Latest time at which a lost or draining node drops its clients. In the future if a drain has just begun."""
        self._unconfirmed: set[NodeIncarnation] = set()
        """Members that have not answered a probe since this node started or stalled. This node waits for them before it owns
        rooms."""
        self._is_starting, self._is_overdue = True, False
        self._timeout_number = 0
        """Number of the current timer that limits the wait for all members' answers after a start or stall. Older timers do
        nothing."""
        self._eligible: dict[str, wire.NodeStatus] | None = None
        """Cached value of `eligible`; None after a change."""
        self._app_rule = "auto"
        self._on_app_required: Callable[[], object] = lambda: None
        self._update_client_urls()
        self._start_timeout()

    def _start_timeout(self) -> None:
        self._timeout_number = number = self._timeout_number + 1
        self._is_overdue = False
        self.later(SETTLE_TIMEOUT_SECONDS, lambda: self._time_out(number))

    def _time_out(self, number: int) -> None:
        if number == self._timeout_number:
            self._is_overdue = True
            self.settle_if_complete()

    def recover(self) -> bool:
        """Stop acting as an owner after a stall, until all members have answered a probe.

        Return False if this node has no links.
        """
        if not self._statuses:
            return False
        self.is_settled = False
        self._start_timeout()
        self.probe_all()
        self.report_change()
        return True

    def probe_all(self) -> None:
        """Ask all members for an answer, which proves that they have handled this node's earlier messages."""
        for member in self._statuses:
            self._probe(member)

    @property
    def has_pending_probes(self) -> bool:
        return bool(self._unconfirmed)

    def _probe(self, member: NodeIncarnation) -> None:
        self._unconfirmed.add(member)
        self.links.send(member, wire.encode(wire.ReplicationAckRequest(PROBE_NUMBER)))

    def probe_answered(self, member: NodeIncarnation) -> None:
        self._unconfirmed.discard(member)
        self.settle_if_complete()

    @property
    def members(self) -> frozenset[NodeIncarnation]:
        return frozenset(self._statuses)

    @property
    def statuses(self) -> dict[str, wire.NodeStatus]:
        """Latest statuses of the linked members and of this node, by node id."""
        others = {member.node: status for member, status in self._statuses.items()}
        return others | {self.links.me.node: self._own_status}

    @property
    def own_status(self) -> wire.NodeStatus:
        return self._own_status

    @property
    def eligible(self) -> Mapping[str, wire.NodeStatus]:
        """Statuses of the nodes that may own rooms, by node id. The same object is returned until more than a load changes."""
        if self._eligible is None:
            self._eligible = {member.node: status for member, status in self._statuses.items() if status.weight}
            if self.is_settled and self._own_status.weight:
                self._eligible[self.links.me.node] = self._own_status
        return self._eligible

    def name_of(self, member: NodeIncarnation) -> str:
        """Return the name that a linked member has announced, or an empty string."""
        return self._statuses.get(member, UNANNOUNCED).name

    def region_of(self, member: NodeIncarnation) -> str:
        """Return the region of a linked member, and this node's region for any other."""
        return self._statuses.get(member, self._own_status).region

    def distant_urls(self, home: NodeIncarnation) -> list[str]:
        """Return the WebSocket URLs that lead only to nodes outside the region of a client's `home`."""
        region, statuses = self.region_of(home), self.eligible.values()
        distant = [status.client_url for status in statuses if status.region != region]
        near = {status.client_url for status in statuses if status.region == region} if distant else ()
        return [url for url in distant if url not in near]

    def has_status(self, member: NodeIncarnation) -> bool:
        """Return whether a member is linked and has announced its status, which a member does only once it is settled."""
        return self._statuses.get(member, UNANNOUNCED) is not UNANNOUNCED

    def has_feature(self, member: NodeIncarnation, feature: str) -> bool:
        return feature in self._statuses.get(member, UNANNOUNCED).features

    def has_member_without(self, feature: str) -> bool:
        """Return whether a linked member has announced features other than this one."""
        return any(status.features and feature not in status.features for status in self._statuses.values())

    @property
    def has_refused_member(self) -> bool:
        """Whether a node that this one has refused is still alive."""
        return bool(self.refused) and not self.refused.isdisjoint(self._expected or ())

    @property
    def reaches_all(self) -> bool:
        """Whether this node has its answers, and a link with every member that gossip reports as alive or unreachable."""
        return self.has_answers and self._expected is not None and len(self._statuses) >= self._cluster_size

    def is_complete(self, living: set[str]) -> bool:
        """Return whether this node has links with exactly these other nodes, and has their statuses and records."""
        announced = {member.node for member, status in self._statuses.items() if status is not UNANNOUNCED}
        has_all = announced == living and len(announced) == len(self._statuses)
        return has_all and self.is_settled and self.is_in_sync()

    @property
    def missing(self) -> frozenset[str]:
        """Ids of nodes that are alive according to gossip and not refused, but have no link with this node."""
        if self._expected is None:
            return frozenset()
        return self._expected.difference(self.refused, (member.node for member in self._statuses))

    @property
    def is_minority(self) -> bool:
        """Whether this node reaches fewer than half of the cluster's nodes, itself included.

        Dead and departed nodes do not count. `Majority` uses this rule while the cluster has no log.
        """
        return 2 * (1 + len(self._statuses)) < 1 + self._cluster_size

    def expect(self, nodes: Iterable[str], unreachable: int = 0) -> None:
        """Set the other nodes that are alive according to gossip, and the number of unreachable ones.

        Must not be called before gossip has found the cluster.
        """
        self._expected = frozenset(nodes)
        self._cluster_size = len(self._expected) + unreachable
        self.settle_if_complete()
        self.report_change()

    def set_status(self, **fields: object) -> None:
        """Change fields of this node's `wire.NodeStatus`, and announce the status if it has changed."""
        before, self._own_status = self._own_status, replace(self._own_status, **fields)
        if self.lacks_app:
            self._own_status = replace(self._own_status, weight=0)
        if self._own_status == before:
            return
        if self.is_settled:
            self._announce_status()
        self._status_changed(before, self._own_status)

    def set_spare_sessions(self, spare: int, *, is_exact: bool) -> None:
        """Announce how many more sessions this node can accept: exactly, or as a range that lasts for many joins."""
        if is_exact or not self._own_status.spare_sessions <= spare <= self._own_status.max_spare_sessions:
            margin = 0 if is_exact else spare // 4
            self.set_status(spare_sessions=spare - margin, max_spare_sessions=spare + margin)

    def set_location(self, region: str, zone: str) -> None:
        """Announce this node's `node.region` and `cluster.zone`."""
        self.set_status(region="" if region == DEFAULT_REGION else region, zone=zone)

    def set_app(
        self, app: tuple[str, ...], rule: str, *, was_required: bool, on_required: Callable[[], object]
    ) -> None:
        """Announce this node's App. `rule` is `cluster.app`, and `was_required` the `requires_app` of an earlier process.

        `on_required` is called once this node learns that its cluster has an application.
        """
        self._app_rule, self._on_app_required = rule, on_required
        self.set_status(app=app)
        if app or was_required or rule != "auto":
            self._require_app()

    def _require_app(self) -> None:
        if self._app_rule != "none" and not self._own_status.requires_app:
            self.set_status(requires_app=True)
            self._on_app_required()

    @property
    def lacks_app(self) -> bool:
        """Whether this node must own no rooms, because it would admit participants without asking the cluster's application."""
        status = self._own_status
        return status.requires_app and not (status.app and self._app_rule in ("auto", status.app[0]))

    def announce_new_engine(self, **fields: object) -> None:
        """Tell the other nodes that this node has replaced its media engine. `fields` of the status describe the new one."""
        self.set_status(engine_generation=self._own_status.engine_generation + 1, **fields)

    def linked(self, member: NodeIncarnation) -> None:
        self._statuses[member] = UNANNOUNCED
        self._linked_at[member] = self.clock()
        if (lost_at := self.lost_at.pop(member.node, None)) is not None:
            self.returning[member.node] = lost_at
        self.closed_at.pop(member.node, None)
        self._relink_deadlines.pop(member.node, None)
        self.refused.discard(member.node)
        if self.is_settled:
            self._send_status_with_losses(member)
        else:  # The member sends the list of its rooms before its answer.
            self._probe(member)
            if self._is_overdue and len(self._statuses) == 1:  # a new node has found its cluster late
                self._start_timeout()
        self.report_change()

    def expects_resumes(self) -> bool:
        """Return whether new connections are likely to be the clients of a member that was lost or drains."""
        return self.clock() < self.disconnects_until + RESUMING_SECONDS

    def unlinked(self, member: NodeIncarnation, has_ended: bool) -> None:
        self.disconnects_until = max(self.disconnects_until, self.clock())
        is_young = self.clock() <= self._linked_at[member] + REPLACED_LINK_SECONDS
        if is_young and member.node not in self.refused:
            self._relink_deadlines[member.node] = self.clock() + RELINK_SECONDS
        is_closed = has_ended and not is_young
        status = self._statuses.pop(member)
        if url := self._offered_urls.pop(member, ""):
            self._lost_urls[url] = now = self.clock()
            self.later(LOST_URL_SECONDS, partial(self._forget_lost_url, url, now))
        if status.weight or member.node in self.returning:
            (self.closed_at if is_closed else self.lost_at)[member.node] = self.clock()
        self.returning.pop(member.node, None)
        new_since = max(self._linked_at.pop(member), self.clock() - NEW_MEMBER_SECONDS)
        if self.is_settled and not has_ended:
            for newcomer in [other for other, linked_at in self._linked_at.items() if linked_at > new_since]:
                self._send_status_with_losses(newcomer)
        self._unconfirmed.discard(member)
        self.report_change()

    def _forget_lost_url(self, url: str, lost_at: float) -> None:
        if self._lost_urls.get(url) == lost_at:
            del self._lost_urls[url]
            self._update_client_urls()

    def expects_relink(self) -> bool:
        """Return whether a member is probably only missing because its new link is being replaced by another."""
        if self._relink_deadlines and max(self._relink_deadlines.values()) <= self.clock():
            self._relink_deadlines.clear()
        return bool(self._relink_deadlines)

    def _send_status_with_losses(self, member: NodeIncarnation) -> None:
        """Tell a member that may have started during a partition about the other side, where clients may have their sessions."""
        ages = {node: self.clock() - lost_at for node, lost_at in [*self.lost_at.items()][-SLOTS:]}
        self.links.send(member, wire.encode(replace(self._own_status, lost_nodes=ages)))

    def update_status(self, member: NodeIncarnation, status: wire.NodeStatus) -> None:
        self.returning.pop(member.node, None)
        if status.lost_nodes:
            for node in status.lost_nodes.keys() - self.statuses.keys():
                self.lost_at[node] = max(self.lost_at.get(node, -math.inf), self.clock() - status.lost_nodes[node])
            status = replace(status, lost_nodes={})
        if status.requires_app:
            self._require_app()
        if status.weight:
            self._offered_urls[member] = status.client_url
        before, self._statuses[member] = self._statuses[member], status
        self._status_changed(before, status)
        if status.id_slot == self._own_status.id_slot and (not self.is_settled or self.links.me > member):
            self.set_status(id_slot=self._free_slot())

    def _free_slot(self) -> int:
        """Return a slot that no member has, if there is one. The search starts at a hash, so that strangers rarely collide."""
        taken, start = {status.id_slot for status in self._statuses.values()}, crc32(wire.encode(self.links.me))
        return min(range(SLOTS), key=lambda slot: (slot in taken, (slot - start) % SLOTS))

    def _status_changed(self, before: wire.NodeStatus, after: wire.NodeStatus) -> None:
        """Apply a changed status. Figures of load change often, so they must cause no walk over the rooms."""
        if before.weight and not after.weight:
            self.disconnects_until = self.clock() + DRAIN_SECONDS
        figures = {name: getattr(after, name) for name in LOAD_FIGURES}
        before = replace(before, **figures)
        if before != after:
            self._eligible = None
        if replace(before, **{name: getattr(after, name) for name in PLACEMENT_FIGURES}) != after:
            self.report_change()

    @property
    def has_answers(self) -> bool:
        """Whether the wait for the members after a start or stall is over. A new process always needs their records."""
        if self.is_settled or (self._is_overdue and not self._is_starting):
            return True
        is_complete = self._expected is not None and not self.missing and not self._unconfirmed
        return (is_complete or self._is_overdue) and self.is_in_sync()

    def settle_if_complete(self) -> None:
        """Allow this node to own rooms after a start or stall, once it has its answers. Must be called several times a second."""
        if not self.is_settled and self.has_answers and self.try_to_join():
            self.is_settled, self._is_starting = True, False
            self._announce_status()
            self.report_change()

    def _announce_status(self) -> None:
        status = wire.encode(self._own_status)
        for member in self._statuses:
            self.links.send(member, status)

    def _update_client_urls(self) -> None:
        statuses = (*self._statuses.values(), self._own_status)
        self.spans_regions = len({status.region for status in statuses}) > 1
        self.client_urls = tuple(
            dict.fromkeys(status.client_url for status in statuses if status.weight and status.client_url)
        )
        for status in statuses:
            self._lost_urls.pop(status.client_url, None)
        lost = tuple(reversed(self._lost_urls)) if len(self._lost_urls) >= len(self.client_urls) else ()
        self.cut_off_urls = lost[: max(0, MAX_NODES - len(self.client_urls))]  # never in place of a reachable node
        self.failover_urls = self.client_urls + self.cut_off_urls if self._statuses or lost else ()

    def report_change(self) -> None:
        self._update_client_urls()
        self._eligible = None
        weights = {node: status.weight for node, status in self.eligible.items()}
        self.on_change(self.members, weights, self.is_settled)
