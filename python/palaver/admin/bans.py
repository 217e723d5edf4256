"""Admin operations for bans."""

import asyncio
from collections.abc import Sequence
from typing import Final

from palaver.admin.cluster_client import ClusterAdminClient
from palaver.admin.operation import Operation, OperationCall
from palaver.admin.requests import AdminRequest, decode_response
from palaver.admin.schemas import BanBody, BanPage, BanResult, LiftBanResult, NodeRef, PageQuery
from palaver.admin.views import ban_view, first_page
from palaver.base.tasks import cancel_and_wait
from palaver.protocol.text import check_name
from palaver.records.write_queue import Deferred, completed, then
from palaver.signaling.administration import OPERATOR, ModerationService

COUNT_SECONDS: Final = 0.1
"""Maximum delay of a ban while the other nodes count the sessions that it will end there, in seconds."""


class BansApi:
    def __init__(self, administration: ModerationService, nodes: ClusterAdminClient | None = None) -> None:
        self._administration = administration
        self._nodes = nodes
        self.count_operation = Operation(
            "GET", "", "countSessions", "Count the sessions of an identity in this node's rooms.", self._count, int
        )
        self.operations = (
            Operation("GET", "/v1/bans", "listBans", "List the active bans.", self.list, BanPage, PageQuery),
            Operation("POST", "/v1/bans", "ban", "Ban an identity from one room or all, and end its sessions there.",
                      self.ban, BanResult, body=BanBody, body_required=True, status=201),
            Operation("DELETE", "/v1/bans/{ban}", "liftBan", "Lift a ban.", self.lift, LiftBanResult),
        )  # fmt: skip

    def list(self, call: OperationCall) -> BanPage:
        in_order = self._administration.bans_after(call.query.cursor)
        bans, cursor = first_page(in_order, lambda ban: ban.id, call.query.limit)
        return BanPage([ban_view(ban) for ban in bans], cursor)

    def ban(self, call: OperationCall) -> Deferred[BanResult]:
        body: BanBody = call.body
        check_name(body.identity, "$.identity", is_wide=call.wide_names)
        if body.room is not None:
            check_name(body.room, "$.room", is_wide=call.wide_names)
        if self._nodes is not None and (others := self._nodes.other_nodes()):
            return self._ban_in_cluster(body, self._nodes, others)
        return self._ban_here(body)

    async def _ban_in_cluster(self, body: BanBody, nodes: ClusterAdminClient, others: Sequence[NodeRef]) -> BanResult:
        """Ban, and add the sessions at other nodes to the result. They are counted first, because the ban ends them."""
        request = AdminRequest("countSessions", {"identity": body.identity, "scope": body.room or ""}, {}).encode()
        counting = asyncio.gather(*(nodes.ask_node(node.id, request) for node in others))
        try:
            await asyncio.wait([counting], timeout=COUNT_SECONDS)
            result = await completed(self._ban_here(body))
            return BanResult(
                result.ban, result.ended + sum(decode_response(reply, int) or 0 for reply in await counting)
            )
        finally:
            await cancel_and_wait(counting)

    def _count(self, call: OperationCall) -> int:
        scope = call.path["scope"]
        sessions = self._administration.sessions.index.sessions_covered_by(call.path["identity"])
        return sum(session.room is not None and scope in ("", session.room_id) for session in sessions)

    def _ban_here(self, body: BanBody) -> Deferred[BanResult]:
        banned = self._administration.ban(body.identity, body.room or "", body.ttl_s, body.reason, OPERATOR)
        return then(banned, lambda result: BanResult(ban_view(result[0]), result[1]))

    def lift(self, call: OperationCall) -> Deferred[LiftBanResult]:
        return then(self._administration.lift_ban(call.path["ban"]), lambda _: LiftBanResult(call.path["ban"]))
