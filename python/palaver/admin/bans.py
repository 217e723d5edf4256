"""Admin operations for bans."""

from __future__ import annotations

from palaver.admin.operation import Operation, OperationCall
from palaver.admin.schemas import BanBody, BanPage, BanResult, LiftBanResult, PageQuery
from palaver.admin.views import ban_view, first_page
from palaver.protocol.text import check_name
from palaver.records.write_queue import Deferred, then
from palaver.signaling.administration import OPERATOR, ModerationService


class BansApi:
    def __init__(self, administration: ModerationService) -> None:
        self._administration = administration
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
        banned = self._administration.ban(body.identity, body.room or "", body.ttl_s, body.reason, OPERATOR)
        return then(banned, lambda result: BanResult(ban_view(result[0]), result[1]))

    def lift(self, call: OperationCall) -> Deferred[LiftBanResult]:
        return then(self._administration.lift_ban(call.path["ban"]), lambda _: LiftBanResult(call.path["ban"]))
