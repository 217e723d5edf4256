"""Renewal and expiry of the tokens of sessions."""

from collections.abc import Callable
from dataclasses import dataclass
from functools import partial
from typing import Final

import msgspec
from msgspec.structs import replace

from palaver.auth.token_verifier import KEY_WITHDRAWN, TokenVerifier
from palaver.auth.tokens import NO_RENEWAL_LIMIT, signing_key
from palaver.protocol import events
from palaver.protocol.close_codes import CloseCode
from palaver.protocol.errors import ProtocolError
from palaver.rooms.entry import decide_renewal
from palaver.rooms.observer import EXTERNAL_ACTOR
from palaver.rooms.participant import Participant
from palaver.rooms.rights import RANK, Claims, RoleAssignment, is_moderator, withdrawals_of
from palaver.rooms.room import Room
from palaver.rooms.session import SignalingSession
from palaver.rooms.session_manager import SessionManager
from palaver.rooms.turns import in_steps
from palaver.settings import LiveSettings

RENEWAL_SECONDS: Final = 1.0
"""Minimum time between renewals of a token, in seconds."""
NEW_TOKEN_SECONDS: Final = 10.0
"""Time in which the holder of a withdrawn key's token must send a new one, in seconds: that of a client's token function.
`auth.leeway_seconds` adds to it."""


def claims_to_renew(token: Claims, room: Room | None) -> Claims:
    """Return the claims for a participant's renewed token: those of `token`, with the grants that were changed in its room.

    A token for any room only loses grants, because additional ones would apply in other rooms, too.
    """
    overrides = None if room is None else room.role_revocations.overrides_of(token)
    if overrides is None or overrides.grants is None:
        return token
    if not token.grants.room:
        overrides = replace(overrides, grants=withdrawals_of(overrides.grants, token.grants))
    return overrides.claims


@dataclass(eq=False, repr=False, kw_only=True)
class TokenExpiryManager:
    """Token expiry for all sessions.

    Renews a token at half of its lifetime if its holder may stay, and stops the connection and the media when it expires.
    A token expires early when its key is withdrawn.
    `check_bans(claims, room)` raises ProtocolError if a participant may not stay.
    """

    verifier: TokenVerifier
    sessions: SessionManager
    settings: LiveSettings
    clock: Callable[[], float]
    wall: Callable[[], float]
    check_bans: Callable[[Claims, str | None], None]
    set_media_blocked: Callable[[SignalingSession, bool], None] = lambda session, is_blocked: None

    def apply_claims(self, session: SignalingSession, claims: Claims) -> None:
        """Apply the claims of a new token to a session, keep the application's overrides, and schedule the renewal."""
        if session.room is not None and session.participant is not None:
            self._apply_in_room(session.room, session.participant, claims)
        else:
            session.decision = session.decision and session.decision.with_token(claims)
            session.claims = session.decision.claims if session.decision else claims
        self.set_media_blocked(session, False)
        session.renews_at = self.clock() + max(RENEWAL_SECONDS, self._remaining_seconds(claims) / 2)
        self.schedule(session)

    def _apply_in_room(self, room: Room, participant: Participant, token: Claims) -> None:
        """Give a participant the grants and the role that follow from a new token."""
        session, before = participant.session, participant.effective_grants
        previous = session.token_claims or token
        if token.seen_at and previous.seen_at and token.original_expiry == previous.original_expiry:  # a renewal
            token = replace(token, seen_at=min(token.seen_at, previous.seen_at))
        if previous.has_default_metadata_grant and not previous.grants.can_update_own_metadata:
            token = token.without_default_metadata_grant()  # LiveKit's clients keep their default
        role, session.decision = decide_renewal(token, room.rules, participant, self.wall())
        claims = session.claims = session.decision.claims if session.decision else token
        room.set_grants(participant, claims.grants)
        if room.set_role(participant, role, EXTERNAL_ACTOR, lists=is_moderator(role)):
            room.return_to_audience(participant)
        elif (grants := participant.effective_grants) != before and not session.awaits_join_reply:
            room.notify(events.YouRole(role, grants, participant.peer), to=participant.peer)
        demotions, identity = room.role_revocations, token.identity
        room.end_restrictions(token, claims.role)
        cutoff, token_roles = demotions.role_cutoff(identity), demotions.token_roles.get(identity, ())
        if token.role != previous.role:
            # A merge must not repeat an earlier `setRole` for this session. A demotion stays for the older tokens.
            kept = role if cutoff is None else demotions.roles[identity][0]
            assigned = RoleAssignment.of(kept, "", cutoff, token_roles)
            room.decide({("role", identity, ""): assigned}, identity, by=None)
            room.rules.record_join(participant, claims, self.wall)
        elif cutoff and RANK[demoted := demotions.role_of(previous)] < RANK[demotions.role_of(token)]:
            # The client joins with this token after a restart, so the demotion must cover the token.
            assigned = RoleAssignment.of(demoted, participant.peer, cutoff.extended_to(token), token_roles)
            room.decide({("role", identity, ""): assigned}, identity, by=None)

    def send_changed_token(self, session: SignalingSession) -> None:
        """Send `youToken` with a token that has the participant's changed grants and the same expiry.

        Send nothing if this node cannot sign: `youToken` without a token makes clients fetch one that ends added grants.
        """
        claims, room, participant = session.token_claims, session.room, session.participant
        assert claims is not None and room is not None and participant is not None, "the session is in a room"
        renewed = self.verifier.reissue(claims_to_renew(claims, room), is_in_room=False)
        if renewed is not None:
            room.notify(events.YouToken(int(claims.expires_at), renewed), to=participant.peer)

    def take_over(self, session: SignalingSession) -> None:
        """Set the token's timer for a session that comes from another node.

        Release 0.8 records only the id of a token's key, so its sessions are bound to the key that has this id now.
        """
        if (token := session.token_claims) is not None and token.key_id and not token.key_digest:
            token = self.verifier.with_key(token, token.key_id)
            session.decision = session.decision and replace(session.decision, token=token)
            session.claims = session.decision.claims if session.decision else token
            session.mark_changed()
        self.schedule(session)

    def schedule(self, session: SignalingSession) -> None:
        """Set the timer for renewing the session's token or, if that has happened, for its expiry."""
        if session.claims is not None and self.verifier.is_key_withdrawn(session.claims):
            session.renews_at = self.clock()
        if session.renews_at is None:
            self._schedule_expiry(session)
        else:
            timer = self.sessions.timers.call_at(session.renews_at, partial(self._renew_or_end, session))
            session.set_token_timers([timer])

    def check_keys(self) -> None:
        """Renew the tokens of withdrawn keys now, or ask their holders for new ones. Must be called after a change of keys."""

        def check(session: SignalingSession) -> None:
            # A session that has ended since the list was made has no timers.
            if session.token_timers and session.claims is not None and self.verifier.is_key_withdrawn(session.claims):
                self.schedule(session)

        self.sessions.turns.run(None, in_steps(self.sessions.index.list_authenticated(), check))

    def _expiry_of(self, session: SignalingSession, claims: Claims) -> float:
        """Return when a session's token stops counting, in seconds since the Unix epoch: early if its key is withdrawn.

        A rotation removes a key after the application's last token has expired, when long calls still hold renewals. Renewals
        may run out. A leaked secret can sign such claims, too, so they last at most as long as their holder has been in the room.
        """
        if not self.verifier.is_key_withdrawn(claims):
            return claims.expires_at
        now, seconds, participant = self.wall(), NEW_TOKEN_SECONDS, session.participant
        is_from_node = not now < claims.original_expiry < NO_RENEWAL_LIMIT
        if is_from_node and participant is not None and self.verifier.is_key_retired(claims):
            seconds = max(seconds, now - participant.joined_at / 1000)
        return min(claims.expires_at, now + seconds)

    def _schedule_expiry(self, session: SignalingSession) -> None:
        if session.claims is not None:
            seconds = self._expiry_of(session, session.claims) + self.settings.auth.leeway_seconds - self.wall()
            end = self.clock() + max(0.0, seconds)
            session.set_token_timers([self.sessions.timers.call_at(end, partial(self._expire, session))])

    def _remaining_seconds(self, claims: Claims) -> float:
        return max(0.0, claims.expires_at - self.wall())

    def _renew_or_end(self, session: SignalingSession) -> None:
        """Send `youToken` with a renewed token (protocol § 4), or end the session after a ban or revocation."""
        claims, room, participant = session.token_claims, session.room, session.participant
        session.clear_renewal()
        self._schedule_expiry(session)
        if claims is None or room is None or participant is None:
            return
        try:
            self.check_bans(claims, room.id)
        except ProtocolError as error:
            code = CloseCode.BANNED if error.reason == "banned" else CloseCode.BAD_TOKEN
            self.sessions.kick(session, code, str(error))
            return
        if claims.private is not msgspec.UNSET:  # only a new handshake shows whether the client is still logged in
            if session.sink is not None:
                session.sink.close(CloseCode.TOKEN_EXPIRED, "the login must be checked again")
            return
        renewal = self._replace_retired_key(claims_to_renew(claims, room), room)
        renewed = self.verifier.reissue(renewal) if self.verifier.can_renew(claims) else None
        if renewed is not None:
            claims = self.verifier.verify(renewed)
            self.apply_claims(session, claims)
        room.notify(events.YouToken(int(self._expiry_of(session, claims)), renewed), to=participant.peer)

    def _replace_retired_key(self, claims: Claims, room: Room) -> Claims:
        """Return the claims with a current secret in place of a retired one, if the node has dispatched their holder.

        No claim proves that the node has issued the token. The room's state decides, and the new token is only good for the
        recording or job in this room. The holder of a replaced secret gets none, because a stranger can pose as either program.
        """
        if not (self.verifier.is_key_retired(claims) and room.has_dispatched(claims)):
            return claims
        try:
            key_id, _ = signing_key(self.settings.auth)
        except LookupError:
            return claims
        grants = replace(
            claims.grants, room=room.id, room_admin=False, room_list=False, room_create=False, chaos=False, diag=False
        )
        return self.verifier.with_key(replace(claims, grants=grants, role="participant"), key_id)

    def _expire(self, session: SignalingSession) -> None:
        """Close a session's connection and block its media. Within the grace period, the client can resume with a new token."""
        if session.sink is not None:
            is_withdrawn = session.claims is not None and self.verifier.is_key_withdrawn(session.claims)
            session.sink.close(CloseCode.TOKEN_EXPIRED, KEY_WITHDRAWN if is_withdrawn else "the token has expired")
        self.set_media_blocked(session, True)
