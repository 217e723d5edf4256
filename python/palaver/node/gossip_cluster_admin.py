"""State of the cluster for the admin API and for Prometheus."""

from __future__ import annotations

import logging
import time
from collections.abc import Iterable
from typing import Final, Literal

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
from palaver.core import CoreError, Status
from palaver.core import events as cluster_events
from palaver.errors import SettingsError
from palaver.node.membership import Membership
from palaver.observe import DiagnosticTool, Metric, counters, gauges
from palaver.protocol.errors import ProtocolError

log = logging.getLogger(__name__)

STATUSES: tuple[Status, ...] = ("alive", "suspect", "unreachable", "dead", "left", "banned")
COUNTER_HELP: Final = {
    "cpu_seconds": "CPU time of the native gossip thread, in seconds.",
    "heartbeats": "Heartbeats received from members, counted at most once a second for each.",
    "suspicions": "Number of times that a member was suspected to have failed.",
    "received": "Datagrams and TCP messages received.",
    "refused": "Received messages that were rejected without any effect.",
    "throttled": "Messages rejected unread, because their source had sent too many invalid signatures.",
    "bad_signatures": "Invalid signatures received.",
    "received_bytes": "Bytes of datagrams received.",
    "sent": "Datagrams sent.",
    "sent_bytes": "Bytes of datagrams sent.",
    "unsent": "Datagrams that could not be sent because the buffer was full or there was no route.",
    "streams": "Messages sent over TCP.",
    "stream_bytes": "Bytes of messages sent over TCP.",
    "streams_received": "Complete messages received over TCP.",
    "streams_failed": "TCP messages that failed: refused, timed out, or too many at once.",
    "connections_dropped": "TCP connections closed before a message was complete, or to make room for others.",
    "probes": "Probes begun.",
    "probes_failed": "Probes without an answer, direct or indirect.",
    "accusations": "Members that this node has reported as failed, in signed accusations.",
    "refutations": "Accusations against this node that it has refuted.",
    "syncs": "Synchronizations started because the views of two members differed.",
    "records": "Member records that changed the view of this node.",
    "broadcasts_lost": "Broadcasts lost because the application read too slowly.",
    "log_bytes_lost": "Bytes of the membership log lost because the disk was too slow or failed.",
}


class GossipClusterAdmin:
    """Implementation of palaver.admin.ClusterAdmin for a ClusterMember."""

    def __init__(self, member: ClusterMember) -> None:
        self._member = member
        self._diagnostics = DiagnosticTool(member.tracker)

    def view(self) -> ClusterView:
        member, keeper = self._member, self._member.keeper
        reachability = self.reachability()
        return ClusterView(
            node_id=member.node_id,
            name=member.name,
            cluster=keeper.cluster,
            address=member.address if member.is_member else "",
            public_key=keeper.keys.public_key.hex(),
            state=self._state(),
            incarnation=member.driver.incarnation if member.is_member else 0,
            members=reachability.members,
            suspected=reachability.suspected,
            unreachable=reachability.unreachable,
            dead=reachability.dead,
            partition_suspected=reachability.partition_suspected,
            admission=keeper.kind,
            ticket_ends=None if keeper.credentials is None else keeper.credentials.not_after,
            seeds=list(member.bootstrap.entries),
            root=member.driver.root().hex() if member.is_member else "",
        )

    def members(self) -> list[MemberView]:
        now = time.monotonic()
        return [member_view(member, self._member.node_id, now) for member in self._member.members()]

    def reachability(self) -> ReachabilityView:
        reachability = self._member.reachability()
        if reachability is None:
            return ReachabilityView(0, [], [], [], False, "none", [self._explain_absence()])
        return ReachabilityView(
            members=reachability.members,
            suspected=list(reachability.suspected),
            unreachable=list(reachability.unreachable),
            dead=list(reachability.dead),
            partition_suspected=reachability.partition_suspected,
            seeds=reachability.seeds,  # type: ignore[arg-type]  # always one of the schema's four literals
            findings=list(_findings(reachability)),
        )

    def diagnostics(self) -> DiagnosticsView:
        tool = self._diagnostics
        reports = (
            tool.report_gossip_activity(),
            tool.report_failures(),
            tool.report_heartbeat_health(time.monotonic()),
        )
        views = [DiagnosticReportView(report.subject, report.healthy, list(report.findings)) for report in reports]
        return DiagnosticsView(views, dict(self._member.driver.counters()))

    def events(self, after: int, limit: int) -> ClusterEventPage:
        entries = self._member.journal.after(after, limit)
        return ClusterEventPage(
            [ClusterEvent(entry.number, entry.time, entry.kind, dict(entry.facts)) for entry in entries]
        )

    def take_notice(self, notice: bytes) -> None:
        self._require_membership()
        apply_notice(self._member, notice)

    def ban(self, ban: bytes) -> None:
        self._require_membership()
        try:
            self._member.driver.ban(ban)
        except CoreError as error:
            raise ProtocolError("invalid_params", str(error)) from None

    async def leave(self) -> LeaveView:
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
        member = self._member.member(node_id)
        return ForceLeaveView(node_id, "dead" if member is None else member.status)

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


def _findings(reachability: cluster_events.Reachability) -> Iterable[str]:
    if reachability.members == 1:
        yield "this node is alone"
        if reachability.seeds in ("asking", "silent"):
            yield "no seed has answered; the node keeps trying"
        return
    if not (reachability.unreachable or reachability.dead or reachability.suspected):
        yield f"all {reachability.members} members can be reached"
    for status, ids in (("out of reach", reachability.unreachable), ("dead", reachability.dead)):
        if ids:
            yield f"{len(ids)} {'member is' if len(ids) == 1 else 'members are'} {status}"
    if reachability.suspected:
        yield f"only this node gets no answers from {len(reachability.suspected)}: check the network between them"
    if reachability.partition_suspected:
        yield "a partition is suspected: no member is declared dead until the partition ends"


def apply_notice(member: Membership, notice: bytes) -> None:
    """Apply a signed update of the cluster's authority, such as new keys, for the admin API. Raises ProtocolError."""
    try:
        member.take_notice(notice)
    except (NoticeError, CoreError) as error:
        raise ProtocolError("invalid_params", str(error)) from None
    except SettingsError as error:
        log.error("a notice cannot be stored: %s", error)
        raise ProtocolError("unavailable", "the node cannot store the notice") from None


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
    )


def cluster_metrics(member: ClusterMember) -> list[Metric]:
    members, reachability, summary = member.members(), member.reachability(), member.tracker.get_summary()
    by_status: dict[tuple[str, ...], float] = dict.fromkeys([(status,) for status in STATUSES], 0)
    for known in members:
        by_status[known.status,] += 1
    numbers = dict(member.driver.counters())
    is_alone = member.why_alone() is not None and not member.is_banned
    levels = {
        "size": (
            reachability.members if reachability else 0,
            "Number of active members, alive or unreachable, including this node.",
        ),
        "suspected": (
            sum(known.suspected for known in members),
            "Number of members that only this node gets no answers from.",
        ),
        "is_member": (float(member.is_member), "Whether this node is a member of its cluster."),
        "alone": (
            float(is_alone),
            "Whether the node expects other members, from seeds or earlier runs, but none has answered.",
        ),
        "is_banned": (float(member.is_banned), "Whether an authority has banned this node from its cluster."),
        "partition_suspected": (
            float(reachability.partition_suspected if reachability else False),
            "Whether so many members are unreachable at once that a partition is likely.",
        ),
        "connections": (numbers.pop("connections", 0.0), "Open TCP connections to other members."),
    }
    numbers |= {"heartbeats": summary.heartbeats, "suspicions": summary.suspicions}
    return [
        *gauges("cluster", levels),
        *counters("cluster", {name: (number, COUNTER_HELP.get(name, "")) for name, number in numbers.items()}),
        Metric("cluster_members", "gauge", "Number of members by status.", by_status, ("status",)),
    ]
