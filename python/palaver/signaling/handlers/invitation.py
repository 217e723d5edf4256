"""Invitations for guests, and admission from the waiting room."""

from collections.abc import Mapping

from palaver.protocol.methods.invitation import (
    Admit,
    AdmitResult,
    CreateInvitation,
    Invitation,
    InvitationList,
    ListInvitations,
    RevokeInvitation,
    RevokeInvitationResult,
)
from palaver.records.write_queue import Deferred, then
from palaver.signaling.administration import ModerationService, caller_as_moderator
from palaver.signaling.message import HandlerMethod, Message


class InvitationHandler:
    def __init__(self, administration: ModerationService) -> None:
        self._administration = administration
        self._invitations = administration.invitations

    @property
    def routes(self) -> Mapping[str, HandlerMethod]:
        return {
            "createInvitation": self.create,
            "listInvitations": self.list_all,
            "revokeInvitation": self.revoke,
            "admit": self.admit,
        }

    def create(self, message: Message, params: CreateInvitation) -> Deferred[Invitation]:
        room, actor = caller_as_moderator(message)
        message.work = self._invitations.count(room.id)
        return self._administration.invite(room.id, params, actor)

    def list_all(self, message: Message, params: ListInvitations) -> InvitationList:
        room, actor = caller_as_moderator(message)
        invitations = self._invitations.of_room(room.id, actor.rank)
        message.work = len(invitations)
        return InvitationList(invitations)

    def revoke(self, message: Message, params: RevokeInvitation) -> Deferred[RevokeInvitationResult]:
        room, actor = caller_as_moderator(message)
        return then(self._administration.revoke_invitation(room.id, params.id, actor), RevokeInvitationResult)

    def admit(self, message: Message, params: Admit) -> Deferred[AdmitResult]:
        room, actor = caller_as_moderator(message)
        return then(self._administration.admit(room, params.identity, actor), AdmitResult)
