"""State of a cluster over NATS, for the admin API and Prometheus. Less is known about such a cluster than with gossip."""

from __future__ import annotations

import time
from typing import NoReturn

from palaver.admin.cluster_schemas import (
    ClusterEventPage,
    ClusterView,
    DiagnosticsView,
    ForceLeaveView,
    LeaveView,
    MemberView,
    ReachabilityView,
)
from palaver.node.gossip_cluster_admin import apply_notice, member_view
from palaver.node.membership import Membership
from palaver.observe import Metric, gauges
from palaver.protocol.errors import ProtocolError


class NatsClusterAdmin:
    """Implementation of palaver.admin.ClusterAdmin for a membership over NATS."""

    def __init__(self, member: Membership) -> None:
        self._member = member

    def view(self) -> ClusterView:
        member, keeper = self._member, self._member.keeper
        own = member.member(member.node_id)
        return ClusterView(
            node_id=member.node_id,
            name=member.name,
            cluster=keeper.cluster,
            address=member.address,
            public_key=keeper.keys.public_key.hex(),
            state="banned" if member.is_banned else "member" if member.why_alone() is None else "alone",
            incarnation=0 if own is None else own.incarnation,
            members=len(member.members()),
            suspected=[],
            unreachable=self._unreachable(),
            dead=[],
            partition_suspected=False,
            admission=keeper.kind,
            ticket_ends=None if keeper.credentials is None else keeper.credentials.not_after,
            seeds=[],
            root="",
        )

    def members(self) -> list[MemberView]:
        now = time.monotonic()
        return [member_view(known, self._member.node_id, now) for known in self._member.members()]

    def _unreachable(self) -> list[str]:
        return [known.node_id for known in self._member.members() if known.status == "unreachable"]

    def reachability(self) -> ReachabilityView:
        members, unreachable, why = self._member.members(), self._unreachable(), self._member.why_alone()
        findings = [f"unreachable: {len(unreachable)}"] if unreachable else []
        findings += [f"this node is {why}"] if why else []
        return ReachabilityView(
            members=len(members),
            suspected=[],
            unreachable=unreachable,
            dead=[],
            partition_suspected=False,
            seeds="joined" if why is None else "silent",
            findings=findings or [f"all {len(members)} members can be reached"],
        )

    def diagnostics(self) -> DiagnosticsView:
        return DiagnosticsView([], {})

    def events(self, after: int, limit: int) -> ClusterEventPage:
        return ClusterEventPage([])

    def take_notice(self, notice: bytes) -> None:
        apply_notice(self._member, notice)

    ban = take_notice

    async def leave(self) -> LeaveView:
        _raise_unsupported()

    async def force_leave(self, node_id: str) -> ForceLeaveView:
        _raise_unsupported()


def _raise_unsupported() -> NoReturn:
    message = "this command needs gossip, but the nodes communicate over NATS (cluster.nats): stop the node instead"
    raise ProtocolError("wrong_state", message)


def nats_metrics(member: Membership) -> list[Metric]:
    """Return the metrics that exist for both gossip and NATS, under the same names."""
    statuses = [known.status for known in member.members()]
    levels = {
        "size": (len(statuses), "Number of active members, alive or unreachable, including this node."),
        "alone": (float(member.why_alone() is not None), "Whether NATS cannot be reached."),
    }
    counts: dict[tuple[str, ...], float] = {(status,): statuses.count(status) for status in ("alive", "unreachable")}
    return [
        *gauges("cluster", levels),
        Metric("cluster_members", "gauge", "Number of members by status.", counts, ("status",)),
    ]
