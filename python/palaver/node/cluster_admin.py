"""Implementations of `palaver.admin.ClusterAdmin`, for a membership by gossip and for one over NATS."""

import logging
import time
from collections.abc import Callable, Iterable, Mapping
from typing import Any, Literal, NoReturn

from palaver.admin.cluster_schemas import (
    ClusterEvent,
    ClusterEventPage,
    ClusterView,
    DiagnosticReportView,
    DiagnosticsView,
    ForceLeaveView,
    LeaveView,
    MemberView,
    ReachabilityView,
)
from palaver.cluster import ClusterMember, NoticeError
from palaver.cluster.rooms.voting.majority import Majority
from palaver.cluster.rooms.wire import NodeStatus
from palaver.core import CoreError
from palaver.core import events as cluster_events
from palaver.errors import SettingsError
from palaver.node.cluster_rooms import hand_over_vote
from palaver.node.gossip_membership import GossipMembership
from palaver.node.membership import Membership
from palaver.observe import DiagnosticTool
from palaver.protocol.errors import ProtocolError

log = logging.getLogger(__name__)

StatusSource = Callable[[], Mapping[str, NodeStatus]]
"""Function that returns the statuses of this node and of the linked members, by node id."""
MajoritySource = Callable[[], Majority | None]
"""Function that returns this node's part in the majority, or None before the node has links."""


class GossipClusterAdmin:
    def __init__(
        self, member: GossipMembership, statuses: StatusSource = dict, majority: MajoritySource = lambda: None
    ) -> None:
        self._member = member
        self._majority = majority
        self._statuses = statuses
        self._diagnostics = DiagnosticTool(member.tracker)

    def view(self) -> ClusterView:
        member = self._member
        return _cluster_view(
            member,
            self.reachability(),
            self._majority(),
            state=self._state(),
            address=member.address if member.is_member else "",
            incarnation=member.driver.incarnation if member.is_member else 0,
            seeds=list(member.bootstrap.entries),
            root=member.driver.root().hex() if member.is_member else "",
        )

    def members(self) -> list[MemberView]:
        return _member_views(self._member, self._statuses(), self._majority())

    def reachability(self) -> ReachabilityView:
        reachability = self._member.reachability()
        if reachability is None:
            return ReachabilityView(0, [], [], [], False, "none", [self._explain_absence()])
        hidden = [member.node_id for member in self._member.members() if member.hidden]
        return ReachabilityView(
            members=reachability.members,
            suspected=list(reachability.suspected),
            unreachable=list(reachability.unreachable),
            dead=list(reachability.dead),
            partition_suspected=reachability.partition_suspected,
            seeds=reachability.seeds,  # type: ignore[arg-type]  # always one of the schema's four literals
            findings=list(_findings(reachability, hidden, self._member.node_id)),
            hidden=hidden,
        )

    def diagnostics(self) -> DiagnosticsView:
        tool = self._diagnostics
        reports = (
            tool.report_gossip_activity(),
            tool.report_failures(),
            tool.report_heartbeat_health(time.monotonic()),
        )
        views = [DiagnosticReportView(report.subject, report.healthy, list(report.findings)) for report in reports]
        return DiagnosticsView(views, self._member.counters())

    def events(self, after: int, limit: int) -> ClusterEventPage:
        entries = self._member.journal.after(after, limit)
        return ClusterEventPage(
            [ClusterEvent(entry.number, entry.time, entry.kind, dict(entry.facts)) for entry in entries]
        )

    async def take_notice(self, notice: bytes) -> None:
        self._require_membership()
        await _apply_notice(self._member, notice)

    async def ban(self, ban: bytes) -> None:
        self._require_membership()
        try:
            self._member.driver.ban(ban)
        except CoreError as error:
            raise ProtocolError("invalid_params", str(error)) from None

    async def leave(self) -> LeaveView:
        if (majority := self._majority()) is not None:
            await hand_over_vote(majority)
        try:
            return LeaveView(await self._member.leave())
        except CoreError as error:
            raise ProtocolError("unavailable", str(error)) from None

    async def force_leave(self, node_id: str) -> ForceLeaveView:
        self._require_membership()
        if node_id == self._member.node_id:
            raise ProtocolError(
                "invalid_params", "this is the node itself, which has to leave the cluster instead", path="$.node"
            )
        try:
            self._member.manager.leave(node_id)
        except CoreError as error:
            raise ProtocolError("invalid_params", str(error)) from None
        return _dismiss_member(self._member, self._majority(), node_id)

    def dismiss_voter(self, name: str) -> bool:
        return (majority := self._majority()) is not None and majority.dismiss(name)

    def _require_membership(self) -> None:
        if not self._member.is_member:
            raise ProtocolError("wrong_state", self._explain_absence())

    def _explain_absence(self) -> str:
        return f"this node {'is banned from' if self._member.is_banned else 'has left'} the cluster"

    def _state(self) -> Literal["member", "alone", "left", "banned"]:
        if self._member.is_banned:
            return "banned"
        if not self._member.is_member:
            return "left"
        return "member" if self._member.why_alone() is None else "alone"


def _findings(reachability: cluster_events.Reachability, hidden: list[str], own_id: str) -> Iterable[str]:
    if own_id in hidden:
        yield "the other members list this node as unreachable: they get no answers, or wait until it is stable"
    if reachability.members == 1:
        yield "this node is alone"
        if reachability.seeds in ("asking", "silent"):
            yield "no seed has answered; the node keeps trying"
        return
    if not (reachability.unreachable or reachability.dead or reachability.suspected or hidden):
        yield f"all {reachability.members} members can be reached"
    by_status = {
        "out of reach": {*reachability.unreachable} - {*hidden},
        "back after a failure, but hidden until stable": {*hidden} - {own_id},
        "dead": {*reachability.dead},
    }
    for status, ids in by_status.items():
        if ids:
            yield f"{len(ids)} {'member is' if len(ids) == 1 else 'members are'} {status}"
    if reachability.suspected:
        yield f"only this node gets no answers from {len(reachability.suspected)}: check the network between them"
    if reachability.partition_suspected:
        yield "a partition is suspected: no member is declared dead until the partition ends"


class NatsClusterAdmin:
    """Admin of a cluster over NATS, which has no suspicions, diagnostics or event journal."""

    def __init__(
        self, member: Membership, statuses: StatusSource = dict, majority: MajoritySource = lambda: None
    ) -> None:
        self._member = member
        self._majority = majority
        self._statuses = statuses

    def view(self) -> ClusterView:
        member = self._member
        own = member.member(member.node_id)
        return _cluster_view(
            member,
            self.reachability(),
            self._majority(),
            state="banned" if member.is_banned else "member" if member.why_alone() is None else "alone",
            address=member.address,
            incarnation=0 if own is None else own.incarnation,
            seeds=[],
            root="",
        )

    def members(self) -> list[MemberView]:
        return _member_views(self._member, self._statuses(), self._majority())

    def reachability(self) -> ReachabilityView:
        members, why_alone = self._member.members(), self._member.why_alone()
        unreachable = [member.node_id for member in members if member.status == "unreachable"]
        findings = [f"unreachable: {len(unreachable)}"] if unreachable else []
        findings += [f"this node is {why_alone}"] if why_alone else []
        return ReachabilityView(
            members=len(members),
            suspected=[],
            unreachable=unreachable,
            dead=[],
            partition_suspected=False,
            seeds="joined" if why_alone is None else "silent",
            findings=findings or [f"all {len(members)} members can be reached"],
        )

    def diagnostics(self) -> DiagnosticsView:
        return DiagnosticsView([], {})

    def events(self, after: int, limit: int) -> ClusterEventPage:
        return ClusterEventPage([])

    async def take_notice(self, notice: bytes) -> None:
        await _apply_notice(self._member, notice)

    async def ban(self, ban: bytes) -> None:
        await _apply_notice(self._member, ban)

    async def leave(self) -> LeaveView:
        _raise_unsupported()

    async def force_leave(self, node_id: str) -> ForceLeaveView:
        result = _dismiss_member(self._member, self._majority(), node_id)
        return result if result.lost_vote else _raise_unsupported()

    def dismiss_voter(self, name: str) -> bool:
        return (majority := self._majority()) is not None and majority.dismiss(name)


def _dismiss_member(membership: Membership, majority: Majority | None, node_id: str) -> ForceLeaveView:
    """Give up the vote of a member's machine if it is missing, and return the member's status."""
    if (member := membership.member(node_id)) is None:
        return ForceLeaveView(node_id, "dead")
    machine = member.name.removesuffix("-1")  # only the first worker votes
    lost_vote = majority is not None and (majority.dismiss(member.name) or majority.dismiss(machine))
    return ForceLeaveView(node_id, member.status, lost_vote)


def _raise_unsupported() -> NoReturn:
    message = "this command needs gossip, but the nodes communicate over NATS (cluster.nats): stop the node instead"
    message += "; force-leave only removes a missing voter that no spare machine replaces"
    raise ProtocolError("wrong_state", message)


def _cluster_view(
    membership: Membership, reachability: ReachabilityView, majority: Majority | None, **specific: Any
) -> ClusterView:
    """Return the view of the cluster. `specific` has the fields that gossip and NATS determine differently."""
    keeper = membership.keeper
    return ClusterView(
        node_id=membership.node_id,
        name=membership.name,
        cluster=keeper.cluster,
        public_key=keeper.keys.public_key.hex(),
        members=reachability.members,
        suspected=reachability.suspected,
        unreachable=reachability.unreachable,
        hidden=reachability.hidden,
        dead=reachability.dead,
        partition_suspected=reachability.partition_suspected,
        admission=keeper.kind,
        ticket_ends=None if keeper.credentials is None else keeper.credentials.not_after,
        **({} if majority is None else _voting_fields(majority)),
        **specific,
    )


def _voting_fields(majority: Majority) -> dict[str, Any]:
    consensus = majority.consensus
    return {
        "voters": majority.voter_names,
        "missing_voters": majority.missing_names,
        "leader": consensus.voters.get(consensus.leader_id, ""),
        "cluster_id": "" if consensus.cluster is None else f"{consensus.cluster.number:014x}",
    }


async def _apply_notice(member: Membership, notice: bytes) -> None:
    """Apply a signed update of the cluster's authority, such as new keys, for the admin API. Raises ProtocolError."""
    try:
        await member.accept_notice(notice)
    except (NoticeError, CoreError) as error:
        raise ProtocolError("invalid_params", str(error)) from None
    except SettingsError as error:
        log.error("a notice cannot be stored: %s", error)
        raise ProtocolError("unavailable", "the node cannot store the notice") from None


def _member_views(
    membership: Membership, statuses: Mapping[str, NodeStatus], majority: Majority | None
) -> list[MemberView]:
    now = time.monotonic()
    views = [member_view(member, membership.node_id, now) for member in membership.members()]
    roles = {} if majority is None else majority.consensus.roles()
    for view in views:
        view.vote = roles.get(view.node_id, "")
        status = statuses.get(view.node_id)
        if status is not None and status.scarcest_resource:
            view.scarcest_resource, view.full = status.scarcest_resource, status.is_full
            if not isinstance(membership, ClusterMember):  # only gossip spreads these fields
                view.region, view.zone, view.load = status.region, status.zone, 10 * status.load
    return views


def member_view(member: cluster_events.Member, own_id: str, now: float) -> MemberView:
    last_heartbeat = member.last_heartbeat
    return MemberView(
        node_id=member.node_id,
        name=member.name,
        status=member.status,
        suspected=member.suspected,
        incarnation=member.incarnation,
        address=member.address,
        region=member.region,
        zone=member.zone,
        load=member.load,
        sessions=member.sessions,
        draining=member.draining,
        heard_s=None if not last_heartbeat or member.node_id == own_id else round(max(0.0, now - last_heartbeat), 3),
        rtt_ms=None if member.rtt is None else round(member.rtt * 1e3, 3),
        self=member.node_id == own_id,
        hidden=member.hidden,
    )
