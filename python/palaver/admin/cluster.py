"""Admin operations for the cluster."""

import base64
from typing import Protocol

from palaver.admin.cluster_schemas import (
    ClusterEventPage,
    ClusterView,
    CredentialsBody,
    CredentialsUpdateResult,
    DiagnosticsView,
    ForceLeaveView,
    LeaveView,
    MemberPage,
    MemberView,
    ReachabilityView,
    RttView,
)
from palaver.admin.event_schemas import EventQuery
from palaver.admin.operation import Operation, OperationCall
from palaver.admin.schemas import EmptyBody, PageQuery
from palaver.admin.views import page
from palaver.protocol.errors import ProtocolError


class ClusterAdmin(Protocol):
    """Membership operations that the admin API needs, implemented in `palaver.node`. All methods can raise ProtocolError."""

    def view(self) -> ClusterView: ...
    def members(self) -> list[MemberView]: ...
    def reachability(self) -> ReachabilityView: ...
    def diagnostics(self) -> DiagnosticsView: ...
    def events(self, after: int, limit: int) -> ClusterEventPage: ...
    async def take_notice(self, notice: bytes) -> None: ...
    async def ban(self, ban: bytes) -> None: ...
    async def leave(self) -> LeaveView: ...
    async def force_leave(self, node_id: str) -> ForceLeaveView: ...
    def dismiss_voter(self, name: str) -> bool:
        """Give up a missing voter, and return whether that voter no longer counts."""


class ClusterApi:
    """Admin operations below /v1/cluster. Only registered on a node that is in a cluster."""

    def __init__(self, cluster: ClusterAdmin) -> None:
        self._cluster = cluster
        self.operations = (
            Operation("GET", "/v1/cluster", "getCluster", "Get the state of this node in the cluster.",
                      lambda call: self._cluster.view(), ClusterView),
            Operation("GET", "/v1/cluster/members", "listMembers", "List all cluster members as this node sees them.",
                      self.list_members, MemberPage, PageQuery),
            Operation("GET", "/v1/cluster/members/{node}", "getMember", "Get a cluster member by id or name.",
                      self.get_member, MemberView),
            Operation("GET", "/v1/cluster/members/{node}/rtt", "getRtt", "Get the round-trip time to a cluster member.",
                      self.get_rtt, RttView),
            Operation("GET", "/v1/cluster/reachability", "getReachability", "Check which cluster members are reachable.",
                      lambda call: self._cluster.reachability(), ReachabilityView),
            Operation("GET", "/v1/cluster/diagnostics", "getDiagnostics", "Diagnose gossip, failure detection and heartbeats.",
                      lambda call: self._cluster.diagnostics(), DiagnosticsView),
            Operation("GET", "/v1/cluster/events", "listClusterEvents", "List recent cluster events.",
                      self.list_events, ClusterEventPage, EventQuery),
            Operation("POST", "/v1/cluster/leave", "leaveCluster",
                      "Leave the cluster. Clients of this node stay connected.",
                      self.leave, LeaveView, body=EmptyBody),
            Operation("POST", "/v1/cluster/members/{node}/force-leave", "forceLeave",
                      "Declare an unreachable member dead at once. Without a majority, also remove a missing voter.",
                      self.force_leave, ForceLeaveView, body=EmptyBody),
            Operation("POST", "/v1/cluster/credentials", "putCredentials",
                      "Publish key notices or a ban, signed by an authority, to the cluster.",
                      self.put_credentials, CredentialsUpdateResult, body=CredentialsBody, body_required=True),
        )  # fmt: skip

    def list_members(self, call: OperationCall) -> MemberPage:
        members, cursor = page(self._cluster.members(), lambda member: member.node_id, call.query)
        return MemberPage(members, cursor)

    def get_member(self, call: OperationCall) -> MemberView:
        return self._find_member(call.path["node"])

    def get_rtt(self, call: OperationCall) -> RttView:
        member = self._find_member(call.path["node"])
        return RttView(member.node_id, member.name, member.rtt_ms)

    def list_events(self, call: OperationCall) -> ClusterEventPage:
        return self._cluster.events(call.query.after, call.query.limit)

    async def leave(self, call: OperationCall) -> LeaveView:
        return await self._cluster.leave()

    async def force_leave(self, call: OperationCall) -> ForceLeaveView:
        name = call.path["node"]
        if not self._cluster.dismiss_voter(name):
            return await self._cluster.force_leave(self._find_member(name).node_id)
        # Gossip may have forgotten the voter, and a rebuilt machine may have taken its name.
        namesakes = [member for member in self._cluster.members() if member.name == name and not member.self]
        missing = [member for member in namesakes if member.status != "alive"]
        result = ForceLeaveView("", "dead")
        for member in _without_predecessors(missing):
            result = await self._cluster.force_leave(member.node_id)
        return ForceLeaveView(result.node_id, result.status, lost_vote=True)

    async def put_credentials(self, call: OperationCall) -> CredentialsUpdateResult:
        body: CredentialsBody = call.body
        notices = [_decode_base64(notice, f"$.notices[{index}]") for index, notice in enumerate(body.notices)]
        ban = None if body.ban is None else _decode_base64(body.ban, "$.ban")
        accepted, last_error = 0, None
        for notice in notices:
            try:
                await self._cluster.take_notice(notice)
                accepted += 1
            except ProtocolError as error:  # all notices say the same, each signed by another key; one suffices
                last_error = error
        if last_error is not None and not accepted:
            raise last_error
        if ban is not None:
            await self._cluster.ban(ban)
        return CredentialsUpdateResult(accepted + (ban is not None))

    def _find_member(self, id_or_name: str) -> MemberView:
        """Return the member with this id or unique name. Raises ProtocolError not_found or invalid_params."""
        members = self._cluster.members()
        by_id = [member for member in members if member.node_id == id_or_name]
        matches = by_id or _without_predecessors([member for member in members if member.name == id_or_name])
        if len(matches) > 1:
            raise ProtocolError("invalid_params", f"{len(matches)} members have this name: use an id", path="$.node")
        if not matches:
            raise ProtocolError("not_found", "there is no such member")
        return matches[0]


def _without_predecessors(namesakes: list[MemberView]) -> list[MemberView]:
    """Return the members of one name that are still in the cluster, or all if none is. A rebuilt machine often keeps its name."""
    return [member for member in namesakes if member.status not in ("dead", "left", "banned")] or namesakes


def _decode_base64(text: str, path: str) -> bytes:
    try:
        return base64.b64decode(text, validate=True)
    except ValueError:
        raise ProtocolError("invalid_params", "the value is not valid base64", path=path) from None
