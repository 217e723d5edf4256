"""Moves of participants to other rooms.

A move is a new join: the client gets the event `youMoved` with a token for the destination, leaves its room, and joins there.
"""

import math
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass
from functools import partial
from typing import Final

from msgspec.structs import replace

from palaver.auth.anonymous import AnonymousAccess
from palaver.auth.token_expiry_manager import claims_to_renew
from palaver.auth.token_verifier import TokenVerifier
from palaver.auth.tokens import NO_RENEWAL_LIMIT, signing_key
from palaver.protocol import events
from palaver.protocol.close_codes import CloseCode
from palaver.protocol.errors import ProtocolError
from palaver.protocol.methods.room_admin import KickUser
from palaver.protocol.types import LIVEKIT_KIND, MAX_TOKEN_BYTES, CallKind, Source
from palaver.records.session_ends import SessionEnds
from palaver.rooms.participant import Participant
from palaver.rooms.reserved import check_not_reserved
from palaver.rooms.rights import OWN_NAME, RANK, Claims, is_moderator
from palaver.rooms.room import Room
from palaver.rooms.rules.kinds import mute_values
from palaver.rooms.session import SignalingSession
from palaver.settings import LiveSettings
from palaver.signaling.administration import MOVED, OPERATOR, ModerationService, Principal
from palaver.signaling.stream_router import StreamRouter

FOLLOW_SECONDS: Final = 10
"""Time after which a moved participant is removed from its previous room, in seconds."""
WAIT_SECONDS: Final = 60.0
"""Time for which a room that a move has opened waits for the participant, in seconds."""
CANNOT_SIGN: Final = (
    "this node cannot sign a token for the participant: the application must supply one for the destination"
)


@dataclass(eq=False, repr=False, kw_only=True)
class ParticipantMoves:
    """Rules for moving a participant. The two rooms may have different owners, so a move has three steps.

    The owner of the participant's room calls `authorize`, the owner of the destination `expect` and `carry_mutes`, and the
    first node `begin`.
    """

    administration: ModerationService
    ends: SessionEnds
    verifier: TokenVerifier
    anonymous: AnonymousAccess
    streams: StreamRouter
    settings: LiveSettings
    wall: Callable[[], float]
    check_bans: Callable[[Claims, str], None]
    check_entry: Callable[[Claims, str], None]
    """Function (claims, room) that raises the ProtocolError with which the state of a room would refuse a join."""
    check_approval: Callable[[SignalingSession, Claims, str], Awaitable[None]]
    """Function (session, claims, room) that raises the ProtocolError with which the application would refuse a join."""

    def authorize(
        self, room: Room, target: Participant, destination: str, token: str | None, actor: Principal
    ) -> tuple[str | None, Claims]:
        """Return the token with which a participant joins the destination, and the token's claims. Change nothing.

        `token` is the application's token for the destination, if any. The returned token is None if the participant's own one
        is valid there. Raise ProtocolError invalid_params, forbidden, wrong_state or too_large.
        """
        check_not_reserved(room.id)
        check_not_reserved(destination)
        if destination == room.id:
            raise ProtocolError("invalid_params", "the participant is in this room already", path="$.room")
        if target.rank >= actor.rank:
            raise ProtocolError("forbidden", "you can only move participants below your own role", need="role")
        if room.is_owned(target.identity) or target.grants.recorder:
            raise ProtocolError("wrong_state", "agents and recorders belong to their room, and cannot be moved")
        if target.attributes.get(LIVEKIT_KIND) == "ingress":
            raise ProtocolError("wrong_state", "an encoder cannot follow a move: change the room of its ingress")
        if token is not None:
            return token, self._claims_of_supplied(token, target, destination)
        own = target.session.token_claims
        assert own is not None, "every participant has a token"
        if own.is_anonymous:
            return None, self.anonymous.claims_in(own, destination)
        token = self._sign(_claims_at(destination, claims_to_renew(own, room), target))
        if token is None:
            if not own.grants.admits(destination) or self.verifier.is_key_withdrawn(own):
                raise ProtocolError("wrong_state", CANNOT_SIGN)
            return None, own
        if len(token) > MAX_TOKEN_BYTES:
            raise ProtocolError("too_large", "the attributes of the participant do not fit into a token")
        return token, self.verifier.verify(token)

    def _claims_of_supplied(self, token: str, target: Participant, destination: str) -> Claims:
        try:
            claims = self.verifier.verify(token)
        except ProtocolError as error:  # `token_invalid` would refer to the caller's own credentials
            raise ProtocolError("invalid_params", str(error), path="$.token") from None
        if claims.identity != target.identity or not claims.grants.admits(destination):
            rule = "the token must have the participant's identity, and allow joining the destination"
            raise ProtocolError("invalid_params", rule, path="$.token")
        return claims

    def _sign(self, claims: Claims) -> str | None:
        """Return a token with these claims, or None if only the issuer of the participant's token could sign it."""
        if claims.invitation:  # a guest has no token, and the invitation is only for one room
            try:
                key_id, _ = signing_key(self.settings.auth)
            except LookupError:
                return None
            now = self.wall()
            expires_at = now + self.settings.auth.max_ttl_seconds
            claims = replace(claims, issued_at=now, expires_at=expires_at, decided_end=NO_RENEWAL_LIMIT)
            claims = self.verifier.with_key(claims, key_id)
        return self.verifier.reissue(claims, is_in_room=False)

    def expect(self, destination: str, claims: Claims, call: CallKind) -> Room:
        """Return the destination of a move, and open it with this kind of call if necessary.

        Raise the ProtocolError with which a join would be refused now, such as banned, room_full or room_locked.
        """
        sessions = self.administration.sessions
        self.administration.catch_up()
        room = sessions.find_room(destination)
        self.check_bans(claims, destination)
        self.check_entry(claims, destination)
        return room or sessions.open_room(destination, self.streams.kind_of_call(call), None, WAIT_SECONDS)

    @staticmethod
    def carry_mutes(destination: Room, identity: str, sources: Sequence[Source], author: str) -> None:
        """Mute a participant at the destination of a move, before it joins there. `author` is the identity that moves it."""
        if sources:
            destination.decide(mute_values(destination.mutes, identity, sources, is_muted=True), author, OPERATOR.peer)

    def begin(self, room: Room, target: Participant, event: events.YouMoved) -> None:
        """Tell a participant to move, and remove the participant if it is still in the room after FOLLOW_SECONDS."""
        room.notify(event, to=target.peer)
        self.ends.record(target.session, CloseCode.KICKED, MOVED, event)
        target.session.expect_move(math.ceil(self.wall()) + FOLLOW_SECONDS)
        self.schedule(target.session)

    def schedule(self, session: SignalingSession) -> None:
        """Set the timer that removes a moved participant. Must be called for each session that this node takes over."""
        if session.moves_by:
            sessions = self.administration.sessions
            when = sessions.now() + min(session.moves_by - self.wall(), FOLLOW_SECONDS + 1)
            sessions.timers.call_at(when, partial(self._remove, session), session.room_id)

    def _remove(self, session: SignalingSession) -> None:
        if session.room is not None and session.participant is not None:
            self.administration.kick(session.room, KickUser(session.participant.peer, reason=MOVED), OPERATOR)


def _claims_at(destination: str, claims: Claims, participant: Participant) -> Claims:
    """Return a participant's claims for another room. A demotion applies there, too, but a promotion does not."""
    role = min(claims.role, participant.role, key=RANK.__getitem__)
    room = destination if claims.grants.room else ""
    grants = replace(claims.grants, room=room, room_admin=claims.grants.room_admin and is_moderator(role))
    name, attributes, held = participant.name, participant.attributes, participant.session.claims or claims
    keys = (OWN_NAME, *attributes) if name else attributes
    chosen = tuple(key for key in keys if not held.is_signed(key)) if claims.has_default_metadata_grant else ()
    return replace(claims, role=role, grants=grants, name=name, attributes=attributes, chosen=chosen, room_config=None)
