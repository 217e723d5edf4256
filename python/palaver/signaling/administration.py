"""Administration of rooms and participants, shared by moderators' requests and the admin API."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable, Iterator
from datetime import UTC, datetime
from functools import partial
from typing import TYPE_CHECKING, Final, Literal

from msgspec import Struct
from msgspec.structs import asdict, replace

from palaver.protocol import events
from palaver.protocol.close_codes import CloseCode
from palaver.protocol.errors import ProtocolError
from palaver.protocol.joins import JoinGrants
from palaver.protocol.methods.conversation import (
    SendMessage,
    SendMessageResult,
    UpdatePeer,
    UpdatePeerResult,
    UpdateRoom,
)
from palaver.protocol.methods.invitation import CreateInvitation, Invitation
from palaver.protocol.methods.media_control import Mute, MuteResult, MuteTarget
from palaver.protocol.methods.room_admin import (
    KickUser,
    KickUserResult,
    LockRoom,
    SetRole,
    SetRoleResult,
    VersionResult,
)
from palaver.protocol.types import Source
from palaver.protocol.webhooks import EventName, WebhookActor, WebhookInvitation, WebhookRuling
from palaver.rooms import observer
from palaver.rooms.observer import EXTERNAL_ACTOR, ObservedEvent, RemovalCause
from palaver.rooms.participant import Participant, Producer
from palaver.rooms.rights import RANK, SOURCES, JoinDecision, sources_of
from palaver.rooms.room import Room, RoomLock, new_lock
from palaver.rooms.session_manager import SessionManager
from palaver.settings import LiveSettings
from palaver.signaling.admission import changed_attributes, check_data, check_retention, require_moderator
from palaver.signaling.bans import OPERATOR_RANK, BanRecord, BanStore
from palaver.signaling.invitations import Invitations
from palaver.signaling.message import Message

if TYPE_CHECKING:
    from palaver.signaling.prepared_rooms import PreparedRooms


class Principal(Struct, frozen=True):
    """Moderator or operator on whose behalf a change is made."""

    identity: str
    peer: str
    """Peer id, from which the `by` of events is derived. The id of a hidden participant is not shown to others."""
    rank: int
    """Rank of the role. Principals act on participants of lower rank."""
    room: str = ""
    """Room that the principal's token is bound to; empty: any room."""
    rank_elsewhere: int | None = None
    """Rank of the token's role, which applies outside the room. A role assigned in a room is valid
    only there. None: same as `rank`."""

    def rank_in(self, room: str) -> int:
        """Return the rank for rulings in the principal's own room, or (empty) in all rooms."""
        return self.rank if room or self.rank_elsewhere is None else self.rank_elsewhere


OPERATOR: Final = Principal(observer.OPERATOR, observer.OPERATOR, OPERATOR_RANK)
NOT_BELOW: Final = "you can only remove participants with a lower role than your own"


def participant_as_principal(participant: Participant) -> Principal:
    rank = participant.rank
    elsewhere = min(rank, _rank_by_token(participant))
    return Principal(participant.identity, participant.peer, rank, participant.grants.room, elsewhere)


def caller_as_moderator(message: Message) -> tuple[Room, Principal]:
    """Return the caller's room and the caller as principal.

    Raise ProtocolError wrong_state, or forbidden if the caller is no moderator.
    """
    room, participant = message.room_and_participant
    require_moderator(participant.role)
    return room, participant_as_principal(participant)


class Administration:
    """Changes to rooms and participants.

    Rulings and invitations are written to disk before they take effect, so that an acknowledged change survives a
    restart. `wall()` returns seconds since the Unix epoch.
    """

    def __init__(
        self,
        sessions: SessionManager,
        rulings: BanStore,
        wall: Callable[[], float],
        invitations: Invitations,
        prepared: Callable[[], PreparedRooms],
    ) -> None:
        self.invitations = invitations
        self._prepared = prepared
        self._sessions = sessions
        self._rulings = rulings
        self.wall = wall

    @property
    def prepared(self) -> PreparedRooms:
        """Rooms that the operator has prepared."""
        return self._prepared()

    def find_room(self, id: str) -> Room:
        """Return an open room. Raise ProtocolError not_found."""
        room = self._sessions.rooms.get(id)
        if room is None:
            is_prepared = self.prepared.get(id) is not None
            rule = "the room has not been opened yet: change its prepared settings with PATCH /v1/rooms/{room}"
            raise ProtocolError("not_found", rule if is_prepared else "there is no such room")
        return room

    def set_lock(
        self, room: Room, lock: RoomLock | None, actor: Principal, if_version: int | None = None
    ) -> VersionResult:
        """Lock a room, or unlock it (None). Participants stay. Raise ProtocolError conflict if `if_version` is outdated."""
        _check_version(room, if_version)
        has_changed = room.set_lock(lock, by=actor.peer)
        return VersionResult(room.version, has_changed)

    def admit(self, room: Room, identity: str, actor: Principal) -> bool:
        """Admit somebody from the waiting room, whether a lock or an invitation keeps them there.

        Return False if neither does. Raise ProtocolError invitation_over or unavailable.
        """
        invitation = self.invitations.admit(room.id, identity, actor.rank)
        if invitation is not None:
            self._observe_invitation("guest_admitted", invitation, actor, identity)
        lock = room.lock
        if lock is None or identity in lock.admit:
            return invitation is not None
        wider = new_lock(LockRoom(lock.mode, lock.message, [identity], keep_admitted=True), lock)
        return self.set_lock(room, wider, actor).changed

    def update_room(self, room: Room, params: UpdateRoom, actor: Principal) -> VersionResult:
        """Change the attributes and maximum size of a room. Participants stay. Raise ProtocolError conflict or too_large."""
        _check_version(room, params.if_version)
        attributes = changed_attributes(room.attributes, params.attributes)
        max_peers = room.max_peers if params.max_peers is None else params.max_peers or None
        if (attributes, max_peers) == (room.attributes, room.max_peers):
            return VersionResult(room.version, False)
        room.update_settings(attributes, max_peers, actor.peer)
        return VersionResult(room.version, True)

    def update_peer(self, room: Room, target: Participant, params: UpdatePeer, actor: Principal) -> UpdatePeerResult:
        """Change the name and attributes of a participant. Raise ProtocolError forbidden or too_large."""
        if target.peer != actor.peer and target.rank > actor.rank:
            raise ProtocolError(
                "forbidden", "you cannot rename participants with a higher role than your own", need="role"
            )
        name = target.name if params.name is None else params.name
        attributes = changed_attributes(target.attributes, params.attributes)
        if (name, attributes) != (target.name, target.attributes):
            room.update_participant(target, name, attributes, actor.peer)
            self._sessions.updates.report(room, target, actor.peer)
        return UpdatePeerResult(room.version, name, attributes)

    def set_grants(self, room: Room, target: Participant, grants: JoinGrants) -> None:
        """Change grants of a participant until the application issues a newer token. None keeps a grant unchanged."""
        session = target.session
        token = session.token_claims
        assert token is not None, "who has a seat has shown a token"
        decision = session.decision or JoinDecision(self.wall(), token)
        changes = {name: value for name, value in asdict(grants).items() if value is not None}
        decision = replace(decision, made_at=self.wall(), grants=replace(decision.grants or JoinGrants(), **changes))
        session.decision, session.claims = decision, decision.claims
        room.set_grants(target, decision.claims.grants)
        event = events.YouRole(target.role, target.effective_grants, OPERATOR.peer)
        room.notify(event, to=target.peer)

    def send_message(
        self, room: Room, params: SendMessage, to: frozenset[str] | None, actor: Principal
    ) -> SendMessageResult:
        """Send a message to the peers in `to`, or to all participants. Raise ProtocolError invalid_params or too_large."""
        check_retention(params, is_for_all=to is None)
        check_data(params.data)
        kind = events.LossyMessage if params.lossy else events.Message
        id, at = self._sessions.new_id("m"), int(self.wall() * 1000)
        event = kind(actor.peer, actor.identity, params.topic, params.data, id, at)
        if to is None or to:
            room.messages.send(event, to)
        if params.keep:
            room.messages.retain(event, self._sessions.limits)
        return SendMessageResult(id, at)

    def set_role(self, room: Room, params: SetRole, actor: Principal) -> SetRoleResult:
        """Assign a role.

        If it is lower than the role in the participant's token, it also applies when the participant joins again. Raise
        ProtocolError not_found, forbidden or conflict.
        """
        target = room.participants.get(params.peer)
        if target is None:
            raise ProtocolError("not_found", "there is no such participant", path="$.peer")
        if RANK[params.role] > actor.rank:
            raise ProtocolError("forbidden", "you cannot assign a role above your own", need="role")
        may_change = target.peer == actor.peer or target.rank < actor.rank
        if not may_change and target.role != params.role:
            raise ProtocolError(
                "forbidden", "you can only change the role of participants below your own role", need="role"
            )
        others = (participant for participant in room.participants.values() if participant is not target)
        if target.role == "owner" != params.role and all(participant.role != "owner" for participant in others):
            raise ProtocolError("conflict", "the last owner of a room cannot lose this role", path="$.role")
        if may_change:  # otherwise the participant already has this role: a repeated request
            room.set_role(target, params.role, by=actor.peer)
            if target.session.claims is not None:
                room.role_revocations.record(target.session.claims, params.role, self.wall())
        return SetRoleResult(target.role, target.effective_grants, room.version)

    def kick(self, room: Room, params: KickUser, actor: Principal) -> KickUserResult:
        """Remove a participant. `ban` prevents another join, `revokeBefore` revokes older tokens.

        A kick alone affects this room only. A ban or revocation also removes the identity from other rooms in its scope, and the
        actor must then have a higher rank than the target in all of them.

        Raise ProtocolError invalid_params, not_found, forbidden, limit, or unavailable if the ruling cannot be written.
        """
        if (params.peer is None) == (params.identity is None):
            raise ProtocolError("invalid_params", "specify either a peer or an identity", path="$.peer")
        target = room.participants.get(params.peer or room.peer_of.get(params.identity or "", ""))
        if target is None and (params.peer is not None or not (params.ban or params.revoke_before)):
            path = "$.identity" if params.peer is None else "$.peer"
            raise ProtocolError("not_found", "there is no such participant", path=path)
        if not _may_remove(target, actor, room.id):
            rule = "only an owner can ban or revoke somebody who is not in the room" if target is None else NOT_BELOW
            raise ProtocolError("forbidden", rule, need="role")
        self.catch_up()
        reaches_all = not actor.room and _may_remove(target, actor, "")
        if params.ban is not None and params.ban.scope == "all" and not reaches_all:
            if actor.room:
                raise ProtocolError("forbidden", "a token for one room can only ban from that room", need="room")
            rule = "outside of this room, the role in your token applies, which is too low"
            raise ProtocolError("forbidden", rule, need="role")
        identity = target.identity if target is not None else params.identity
        assert identity is not None, "one of the two was named"
        rulings = []
        if params.ban is not None:
            where = room.id if params.ban.scope == "room" else ""
            rulings.append(self._ban(identity, where, params.ban.ttl_s, "", actor))
        if params.revoke_before is not None:
            where = "" if reaches_all else room.id
            rulings.append(self._revocation(identity, where, params.revoke_before, actor))
        for elsewhere, stay in self._participations(identity):
            if any(_covers(ruling, elsewhere, stay) and stay.rank >= ruling.rank for ruling in rulings):
                raise ProtocolError("forbidden", NOT_BELOW, need="role")
        held = self._apply_rulings(rulings, actor, room)
        ban_id = next((ruling.id for ruling in held if ruling.kind == "ban"), None)
        ended = 0
        if target is not None:
            self._remove_participant(room, target, actor, params.reason, ban_id)
            ended = 1
        ended += self._remove_identity(identity, rulings, actor, params.reason, ban_id)
        has_converged = not rulings or not self._rulings.has_others()
        return KickUserResult(ended > 0, has_converged, ban_id)

    def ban(
        self, identity: str, room: str, ttl_seconds: int | None, reason: str, actor: Principal
    ) -> tuple[BanRecord, int]:
        """Ban an identity from a room, or from all rooms if `room` is empty, and remove it from the rooms in scope.

        Return the ban in force, which may be an older and longer one, and the number of removed participants. Raise ProtocolError
        limit, or unavailable if the ban cannot be written.
        """
        self.catch_up()
        rulings = [self._ban(identity, room, ttl_seconds, reason, actor)]
        (ban,) = self._apply_rulings(rulings, actor, self._sessions.rooms.get(room))
        return ban, self._remove_identity(identity, rulings, actor, reason, ban.id)

    def catch_up(self) -> None:
        """Apply rulings that other workers of this node have made, and remove the participants in their scope.

        Participants of the same or a higher rank than the ruling's author stay, but cannot join again.
        """
        self._enforce(self._rulings.catch_up())

    def apply_replicated(self, rulings: Iterable[BanRecord], then: float) -> None:
        """Apply rulings from another cluster node and remove the participants in their scope.

        `then` is the sender's clock at the time of sending. A ban keeps its remaining duration even if the clocks
        differ.
        """
        # Rulings of this node's workers must be read first, because they may be among those received.
        self.catch_up()
        now = self.wall()
        self._enforce(self._rulings.apply_replicated([ruling.shift_clock(now - then) for ruling in rulings], now))

    def _enforce(self, news: list[BanRecord]) -> None:
        for ruling in news:
            if not ruling.has_expired(self.wall()):
                is_operator = ruling.rank == OPERATOR_RANK
                actor = OPERATOR if is_operator else Principal(ruling.by, EXTERNAL_ACTOR, ruling.rank)
                ban_id = ruling.id if ruling.kind == "ban" else None
                self._remove_identity(ruling.identity, [ruling], actor, ruling.reason, ban_id)

    def _remove_identity(
        self, identity: str, rulings: list[BanRecord], actor: Principal, reason: str, ban_id: str | None
    ) -> int:
        """Remove an identity from all rooms in the scope of the rulings where its rank is lower than the author's.

        Return how many participants were removed.
        """
        covered = [
            (room, stay)
            for room, stay in self._participations(identity)
            if any(_covers(ruling, room, stay) and stay.rank < ruling.rank for ruling in rulings)
        ]
        for room, stay in covered:
            self._remove_participant(room, stay, actor, reason, ban_id)
        return len(covered)

    def _participations(self, identity: str) -> list[tuple[Room, Participant]]:
        """Return the rooms that an identity is in, with its participants."""
        stays = ((session.room, session.participant) for session in self._sessions.index.sessions_of(identity))
        return [(room, seat) for room, seat in stays if room is not None and seat is not None]

    def bans(self) -> list[BanRecord]:
        """Return the bans in force, oldest first."""
        self.catch_up()
        return self._rulings.bans(self.wall())

    def bans_after(self, id: str) -> Iterator[BanRecord]:
        """Yield the bans with ids greater than `id`, sorted by id, for pagination."""
        self.catch_up()
        return self._rulings.bans_after(id, self.wall())

    def lift_ban(self, id: str, actor: Principal = OPERATOR) -> None:
        """Lift a ban. Raise ProtocolError not_found or unavailable."""
        self.catch_up()
        ban = self._rulings.get(id)
        if ban is None or ban.kind != "ban" or ban.lifted or ban.has_expired(self.wall()):
            raise ProtocolError("not_found", "there is no such ban")
        self._rulings.lift(id)
        self._observe("ban_lifted", ban, actor, self._sessions.rooms.get(ban.room))

    def invite(self, room: str, request: CreateInvitation, actor: Principal) -> Invitation:
        """Create an invitation, also for a room that is not open yet. Raise what `Invitations.create` raises."""
        known = self.invitations.find_repeated(room, request, actor.identity, actor.rank)
        if known is not None:
            return known
        invitation = self.invitations.create(room, request, actor.identity, actor.rank)
        self._observe_invitation("invitation_created", invitation, actor)
        return invitation

    def revoke_invitation(self, room: str, id: str, actor: Principal) -> bool:
        """Revoke an invitation. Return False if it had already ended. Raise what `Invitations.revoke` raises."""
        ended = self.invitations.revoke(room, id, actor.rank)
        if ended is not None:
            self._observe_invitation("invitation_revoked", ended, actor)
        return ended is not None

    def close_room(self, room: Room, actor: Principal, reason: str = "") -> int:
        """Remove all participants and close the room. Return how many there were."""
        cause = RemovalCause(_actor_in(room, actor), reason)
        return self._sessions.close_room(room, reason or "the room is closed", by=actor.peer, cause=cause)

    def _apply_rulings(self, rulings: list[BanRecord], actor: Principal, room: Room | None) -> list[BanRecord]:
        """Apply all rulings or none. Report new and extended ones to observers, as events of the room if it is open."""
        known = [self._rulings.find(ruling, ruling.made_at) for ruling in rulings]
        held = self._rulings.add(rulings) if rulings else []
        for before, ruling in zip(known, held, strict=True):
            if ruling != before:
                event: EventName = "participant_banned" if ruling.kind == "ban" else "tokens_revoked"
                self._observe(event, ruling, actor, room)
        return held

    def _observe(self, event: EventName, ruling: BanRecord, actor: Principal, room: Room | None) -> None:
        what = WebhookRuling(ruling.id, ruling.identity, ruling.room, ruling.until, ruling.before, ruling.reason)
        by = _actor_in(room, actor)
        if room is None:
            self._sessions.observe(ObservedEvent(event, ruling.room, 0, by=by, details=what, is_independent=True))
        else:
            target = room.participants.get(room.peer_of.get(ruling.identity, ""))
            room.observe(event, target, by=by, details=what)

    def _observe_invitation(self, event: EventName, invitation: Invitation, actor: Principal, guest: str = "") -> None:
        what = WebhookInvitation(
            invitation.id, invitation.role, invitation.until, invitation.uses, invitation.knock, invitation.name, guest
        )
        room = self._sessions.rooms.get(invitation.room)
        by = _actor_in(room, actor)
        if room is None:
            self._sessions.observe(ObservedEvent(event, invitation.room, 0, by=by, details=what, is_independent=True))
        else:
            room.observe(event, by=by, details=what)

    def _ban(self, identity: str, room: str, ttl: int | None, reason: str, actor: Principal) -> BanRecord:
        now = self.wall()
        until = None if ttl is None else now + ttl
        id, rank = self._sessions.new_id("b"), actor.rank_in(room)
        return BanRecord(id, "ban", identity, now, actor.identity, room, until, reason=reason, rank=rank)

    def _revocation(self, identity: str, room: str, before: float, actor: Principal) -> BanRecord:
        now = self.wall()
        id, rank = self._sessions.new_id("b"), actor.rank_in(room)
        return BanRecord(id, "revoke", identity, now, actor.identity, room, before=min(before, now), rank=rank)

    def _remove_participant(
        self, room: Room, target: Participant, actor: Principal, reason: str, ban_id: str | None
    ) -> None:
        sink = target.session.sink
        who = _actor_in(room, actor)
        by = who.sid or EXTERNAL_ACTOR
        room.notify(events.YouKicked(room.dispatcher.visible_actor(by), reason, ban_id), to=target.peer)
        self._sessions.end(target.session, "kicked", by=by, cause=RemovalCause(who, reason))
        if sink is not None:
            sink.close(CloseCode.KICKED if ban_id is None else CloseCode.BANNED, reason or "kicked")


def _actor_in(room: Room | None, actor: Principal) -> WebhookActor:
    """Return the actor as shown in a room's webhook events."""
    is_known = actor is OPERATOR or (room is not None and actor.peer in room.participants)
    return WebhookActor(actor.identity, actor.peer if is_known else "")


def _check_version(room: Room, expected: int | None) -> None:
    if expected is not None and expected != room.version:
        raise ProtocolError("conflict", "the room has changed meanwhile", version=room.version)


def _rank_by_token(participant: Participant) -> int:
    """Return the rank of the role in the participant's token, which applies outside the room."""
    claims = participant.session.claims
    assert claims is not None, "who has a seat has shown a token"
    return RANK[claims.role]


def _may_remove(target: Participant | None, actor: Principal, room: str) -> bool:
    """Return whether the actor may remove somebody from a room, or (empty) from all.

    The role of an absent target (None) is unknown, so only owners may ban absent identities.
    """
    rank = actor.rank_in(room)
    if target is None:
        return rank >= RANK["owner"]
    return rank >= RANK["moderator"] and rank > (target.rank if room else _rank_by_token(target))


def _covers(ruling: BanRecord, room: Room, stay: Participant) -> bool:
    """Return whether a ruling removes a participant with its identity from a room."""
    claims = stay.session.claims
    return ruling.bans_from(room.id) or (claims is not None and ruling.revokes(claims, room.id))


class RecordingController:
    def __init__(
        self,
        administration: Administration,
        settings: LiveSettings,
        wall: Callable[[], float],
        sessions: SessionManager,
        why_not: Callable[[], str],
    ) -> None:
        """`why_not` returns why the node cannot record now, or an empty string."""
        self._administration = administration
        self._settings = settings
        self._wall = wall
        self._sessions = sessions
        self._unavailable_reason = why_not

    def start(self, room: Room) -> bool:
        """Start to record a room. Return False if it is recorded already. Raise ProtocolError conflict or unavailable."""
        if not self._settings.recording.folder:
            raise ProtocolError(
                "unavailable", "recording is disabled on this node: recording.folder is not set", retry="never"
            )
        if room.call == "p2p":
            raise ProtocolError(
                "conflict", "a peer-to-peer call cannot be recorded, because its media do not pass through the node"
            )
        if room.recording.requested_id or room.recorders:
            return False
        if why := self._unavailable_reason():
            raise ProtocolError("unavailable", f"the node cannot record right now: {why}", retry="never")
        begins = datetime.fromtimestamp(self._wall(), UTC)
        name = re.sub(r"[^\w.@-]+", "_", room.id)[:60]
        id = f"{begins:%Y-%m-%d-%H%M%S}-{name}-{self._sessions.new_id('')[-6:]}"
        self._sessions.index.record(room, id)
        return True

    def stop(self, room: Room, actor: Principal) -> bool:
        """Remove all recorders from the room, which finalizes their files. Return False if nobody records the room."""
        has_changed = bool(room.recording.requested_id or room.recorders)
        room.recording.request("")
        for peer in sorted(room.recorders):
            self._administration.kick(room, KickUser(peer, reason="stopped"), actor)
        return has_changed


OWNER_ENABLED_SOURCES: Final = frozenset({"microphone", "camera"})
"""Sources that only their owner can enable. After a moderator's unmute they stay paused, and the owner is asked to unmute."""


class _MuteScope(Struct, frozen=True):
    """Participant whom a mute or unmute request affects."""

    owner: Participant
    producers: list[Producer]
    sources: tuple[Source, ...] = ()
    """Sources whose mute is remembered for this participant; empty if the room remembers a mute for everybody."""


def mute(message: Message, params: Mute) -> MuteResult:
    """Mute the caller's own producers or, as a moderator, those of others, which also applies to their later producers."""
    return mute_as(*_room_and_principal(message, params), params.target)


def unmute(message: Message, params: Mute) -> MuteResult:
    """Unmute producers. Microphones and cameras of others stay paused; their owners are asked to unmute."""
    return unmute_as(*_room_and_principal(message, params), params.target)


def _room_and_principal(message: Message, params: Mute) -> tuple[Room, Principal]:
    room, participant = message.room_and_participant
    actor = participant_as_principal(participant)
    if isinstance(params.target, MuteTarget) and params.target.all_except is not None and _is_moderator(actor):
        message.work = len(room.participants) + len(room.media.producers)
    return room, actor


def mute_as(room: Room, actor: Principal, target: Literal["self"] | MuteTarget, is_lasting: bool = True) -> MuteResult:
    """Mute for an actor who need not be in the room. Raise ProtocolError invalid_params, not_found or forbidden.

    Participants can unmute themselves unless the mute `is_lasting`.
    """
    affected = 0
    pause = partial(room.media.set_paused, by=actor.peer)
    room.mark_changed(actor.peer)  # The mute must be replicated even if it affects no producer yet.
    with room.muting(by=actor.peer):
        for scope in _targets(room, actor, target, muting=True, is_lasting=is_lasting):
            owner = scope.owner
            if owner.peer == actor.peer:
                hit = [producer for producer in scope.producers if pause(producer, self_bit=True)]
            else:
                news: list[Source] = []
                if is_lasting:
                    news = [source for source in scope.sources if room.mutes.mute(owner.identity, source)]
                    open_ones = [producer for producer in scope.producers if not producer.paused_by_moderator]
                    hit = [producer for producer in open_ones if pause(producer, moderator_bit=True)]
                else:
                    open_ones = hit = [producer for producer in scope.producers if pause(producer, self_bit=True)]
                if news or open_ones:
                    event = events.YouMuted(
                        room.dispatcher.visible_actor(actor.peer), [producer.id for producer in open_ones]
                    )
                    room.notify(event, to=owner.peer)
            affected += len(hit)
            _notify(room, actor, owner, hit, events.MediaMuted)
    return MuteResult(affected, 0)


def unmute_as(room: Room, actor: Principal, target: Literal["self"] | MuteTarget) -> MuteResult:
    """Unmute for an actor who need not be in the room. Raise ProtocolError invalid_params, not_found or forbidden."""
    affected = asked = 0
    room.mark_changed(actor.peer)
    with room.muting(by=actor.peer):
        for scope in _targets(room, actor, target, muting=False):
            owner = scope.owner
            own = owner.peer == actor.peer
            if _is_moderator(actor):
                for source in scope.sources:
                    room.mutes.unmute(owner.identity, source)
            opened = [producer for producer in scope.producers if _lift(room, actor, producer, own)]
            affected += len(opened)
            _notify(room, actor, owner, opened, events.MediaUnmuted)
            waiting = [producer.id for producer in scope.producers if producer.paused_by_self]
            if waiting and not own:
                room.notify(
                    events.YouUnmuteRequested(room.dispatcher.visible_actor(actor.peer), waiting), to=owner.peer
                )
                asked += 1
    return MuteResult(affected, asked)


def _lift(room: Room, actor: Principal, producer: Producer, own: bool) -> bool:
    """Clear the pause flags of a producer that the actor may clear. Return whether this has resumed the producer."""
    moderates = _is_moderator(actor)
    if not (own and producer.paused_by_self) and not (moderates and producer.paused_by_moderator):
        return False
    closed = not own and (producer.paused_by_self or producer.source in OWNER_ENABLED_SOURCES)
    return room.media.set_paused(producer, by=actor.peer, self_bit=closed, moderator_bit=False if moderates else None)


def _notify(
    room: Room,
    actor: Principal,
    owner: Participant,
    producers: list[Producer],
    kind: type[events.MediaMuted] | type[events.MediaUnmuted],
) -> None:
    """Notify the other participants, but of each producer only those who may see it."""
    audiences: dict[frozenset[str] | None, list[str]] = {}
    for producer in producers:
        audiences.setdefault(room.media.viewers_of(producer), []).append(producer.id)
    for audience, ids in audiences.items():
        if audience is None or audience - {actor.peer, owner.peer}:
            room.notify(kind(owner.peer, ids, room.dispatcher.visible_actor(actor.peer)), to=audience, but=actor.peer)


def _targets(
    room: Room, actor: Principal, target: str | MuteTarget, muting: bool, is_lasting: bool = True
) -> list[_MuteScope]:
    """Return the participants and producers that a request affects.

    A lasting mute of everybody is also stored in the room, for later participants.
    """
    if isinstance(target, str):
        own = room.participants[actor.peer]
        return [_MuteScope(own, list(own.producers.values()), SOURCES)]
    named = [target.peer is not None, target.producer is not None, target.all_except is not None]
    if sum(named) != 1:
        raise ProtocolError(
            "invalid_params", "specify exactly one target: peer, producer or allExcept", path="$.target"
        )
    if target.producer is not None:
        producer = _find(room, actor, target.producer)
        if producer is None:
            raise ProtocolError("not_found", "there is no such producer", path="$.target.producer")
        _check(actor, producer.peer)
        return [_MuteScope(room.participants[producer.peer], [producer], (producer.source,))]
    if target.peer is not None:
        owner = room.participants.get(target.peer)
        if owner is None:
            raise ProtocolError("not_found", "there is no such peer", path="$.target.peer")
        _check(actor, owner.peer)
        return [_MuteScope(owner, _of_source(owner, target.source), sources_of(target.source))]
    _check(actor, None)
    peers = {*(target.all_except or ())}
    excepted = {participant.identity for participant in room.participants.values() if participant.peer in peers} | peers
    if actor.peer in room.participants:
        excepted.add(actor.identity)
    if is_lasting:
        (room.mutes.mute_all if muting else room.mutes.unmute_all)(target.source, excepted)
    return [
        _MuteScope(owner, _of_source(owner, target.source))
        for owner in room.participants.values()
        if owner.identity not in excepted
    ]


def _of_source(owner: Participant, source: Source | None) -> list[Producer]:
    return [producer for producer in owner.producers.values() if source in (None, producer.source)]


def _find(room: Room, actor: Principal, id: str) -> Producer | None:
    """Return the producer with this id as the actor sees it."""
    participant = room.participants.get(actor.peer)
    return room.media.producers.find_any(id) if participant is None else room.media.find_moderated(participant, id)


def _check(actor: Principal, owner: str | None) -> None:
    """Raise ProtocolError forbidden unless the actor is a moderator or the target's owner.

    `owner` is None for a request that affects everybody.
    """
    if owner != actor.peer and not _is_moderator(actor):
        raise ProtocolError("forbidden", need="roomAdmin")


def _is_moderator(actor: Principal) -> bool:
    return actor.rank >= RANK["moderator"]
