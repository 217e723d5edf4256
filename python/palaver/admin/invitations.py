"""Admin operations for invitations. The room need not be open."""

from palaver.admin.operation import Operation, OperationCall
from palaver.admin.schemas import InvitationBody
from palaver.protocol.methods.invitation import Invitation, InvitationList, RevokeInvitationResult
from palaver.records.write_queue import Deferred, then
from palaver.signaling.administration import OPERATOR, ModerationService


class InvitationsApi:
    """Admin operations for invitations. The operator has the permissions of a moderator, and outranks all participants."""

    def __init__(self, administration: ModerationService) -> None:
        self._administration = administration
        self.operations = (
            Operation("GET", "/v1/rooms/{room}/invitations", "listInvitations", "List the invitations of a room.",
                      self.list_invitations, InvitationList),
            Operation("POST", "/v1/rooms/{room}/invitations", "createInvitation",
                      "Create an invitation link for guests of a room.",
                      self.create, Invitation, body=InvitationBody, status=201),
            Operation("DELETE", "/v1/rooms/{room}/invitations/{invitation}", "revokeInvitation",
                      "Revoke an invitation. Its guests stay, without its role.", self.revoke, RevokeInvitationResult),
        )  # fmt: skip

    def list_invitations(self, call: OperationCall) -> InvitationList:
        return InvitationList(self._administration.invitations.of_room(call.path["room"], OPERATOR.rank))

    def create(self, call: OperationCall) -> Deferred[Invitation]:
        return self._administration.invite(call.new_room, call.body, OPERATOR)

    def revoke(self, call: OperationCall) -> Deferred[RevokeInvitationResult]:
        room, id = call.path["room"], call.path["invitation"]
        return then(self._administration.revoke_invitation(room, id, OPERATOR), RevokeInvitationResult)
