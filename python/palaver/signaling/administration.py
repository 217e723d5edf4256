"""Administration of rooms and participants, shared by moderators' requests and the admin API."""

from collections import Counter
from collections.abc import Callable, Generator, Iterable, Iterator
from dataclasses import dataclass, field
from functools import partial
from itertools import product
from typing import TYPE_CHECKING, Final, Literal, TypeGuard

from msgspec import Struct
from msgspec.structs import replace

from palaver.protocol import events
from palaver.protocol.close_codes import CloseCode
from palaver.protocol.errors import ProtocolError
from palaver.protocol.joins import JoinGrants
from palaver.protocol.methods.conversation import (
    DeleteMessages,
    SendMessage,
    SendMessageResult,
    UpdatePeer,
    UpdatePeerResult,
    UpdateRoom,
)
from palaver.protocol.methods.invitation import CreateInvitation, Invitation
from palaver.protocol.methods.media_control import MuteResult, MuteTarget
from palaver.protocol.methods.room_admin import (
    KickUser,
    KickUserResult,
    LockRoom,
    RoomVersionResult,
    SetRole,
    SetRoleResult,
)
from palaver.protocol.types import Role, Source
from palaver.protocol.webhooks import EventName, WebhookActor, WebhookBanOrRevocation, WebhookInvitation
from palaver.records.bans import OPERATOR_RANK, BanRecord, BanStore
from palaver.records.invitations import ROLE_AFTER_REVOCATION, Invitations, invitation_of
from palaver.records.session_ends import SessionEnds
from palaver.records.write_queue import Change, Deferred, WriteQueue, durable
from palaver.rooms import observer
from palaver.rooms.observer import EXTERNAL_ACTOR, RemovalCause, RoomChangeEvent
from palaver.rooms.participant import Participant
from palaver.rooms.reserved import REGISTRY, check_not_reserved
from palaver.rooms.rights import (
    OWNER_ENABLED_SOURCES,
    RANK,
    SOURCES,
    GrantChange,
    RoleAssignment,
    TokenCutoff,
    check_kind_unchanged,
    given_grants,
    sources_of,
)
from palaver.rooms.room import Room
from palaver.rooms.rule_values import LOCK, RoomLock, Values, new_lock, setting_values
from palaver.rooms.rules.kinds import deletion_values, mute_values, room_mute_values
from palaver.rooms.session import SignalingSession
from palaver.rooms.session_manager import SessionManager
from palaver.rooms.tracks import Producer
from palaver.rooms.turns import ITEMS_PER_STEP, Steps, TurnScheduler, in_steps
from palaver.signaling.admission import changed_attributes, check_data, check_retention, require_moderator
from palaver.signaling.feature import SignalingFeature
from palaver.signaling.message import Message

if TYPE_CHECKING:
    from palaver.signaling.prepared_rooms import PreparedRooms


class Principal(Struct, frozen=True):
    """Moderator or operator on whose behalf a change is made."""

    identity: str
    peer: str
    """Peer id of the moderator, or "operator". Appears as `by` in events, unless the moderator is hidden."""
    rank: int
    """Rank of the principal's role. A principal may only act on participants of lower rank."""
    room: str = ""
    """Room that the principal's token is bound to; empty: any room."""
    rank_elsewhere: int | None = None
    """Role rank for bans from all rooms, which a promotion within one room does not raise. None: same as `rank`."""

    def rank_in(self, room: str) -> int:
        """Return the principal's rank for a ban from its own room, or for a ban from all rooms if `room` is empty."""
        return self.rank if room or self.rank_elsewhere is None else self.rank_elsewhere

    @property
    def is_moderator(self) -> bool:
        return self.rank >= RANK["moderator"]


MOVED: Final = "moved"
"""Reason of the kick that removes a moved participant from the previous room."""
MAX_RECORDED_ENDS: Final = 100
"""Maximum number of sessions whose end one ban or revocation records. Further viewers of a token meet only the ban itself."""
OPERATOR: Final = Principal(observer.OPERATOR, observer.OPERATOR, OPERATOR_RANK)
RANK_TOO_LOW: Final = "you can only remove participants with a lower role than your own"


def participant_as_principal(participant: Participant) -> Principal:
    rank_elsewhere = min(participant.rank, _rank_by_token(participant))
    return Principal(participant.identity, participant.peer, participant.rank, participant.grants.room, rank_elsewhere)


def caller_as_moderator(message: Message) -> tuple[Room, Principal]:
    """Return the room of a request's sender, and the sender as the principal of an administrative action.

    Raise ProtocolError wrong_state, or forbidden if the caller is no moderator.
    """
    room, participant = message.room_and_participant
    require_moderator(participant.role)
    return room, participant_as_principal(participant)


def check_not_moved(room: Room | None) -> None:
    """Raise ProtocolError unavailable if another node has taken the room over while a change waited for the disk."""
    if room is not None and room.has_moved:
        reason = "the change is stored, but the room has moved to another node meanwhile: repeat the request"
        raise ProtocolError("unavailable", reason, after_ms=0)


@dataclass(eq=False, repr=False)
class ModerationService:
    """Operations of moderators and operators: locks, roles, kicks, bans, invitations.

    Bans and invitations are written to disk before they take effect, so that an acknowledged change survives a restart. These
    operations return a coroutine if they have to wait for the disk. `wall()` returns seconds since the Unix epoch.
    """

    sessions: SessionManager
    ban_store: BanStore
    wall: Callable[[], float]
    invitations: Invitations
    ends: SessionEnds
    prepared: PreparedRooms = field(init=False)
    """Prepared rooms, which the caller must assign before the first use. PreparedRooms needs this service, too."""
    send_token: Callable[[SignalingSession], None] = field(init=False, default=lambda session: None)
    """Function that sends a participant a token with its changed grants, if this node can sign one."""
    features: list[SignalingFeature] = field(init=False, default_factory=list)
    enforced_bans: int = field(init=False, default=0)
    """Number of bans and revocations that have taken effect, for the clients that are in no room."""
    _rooms_to_check: dict[str, bool] = field(init=False, default_factory=dict)
    """Rooms whose invitations have changed since `_follow_invitations`, each with whether guests lose a role."""
    _ban_scopes: set[str] = field(init=False, default_factory=set)
    """Rooms of the bans and revocations since `_follow_bans`. The empty name stands for all rooms."""

    def __post_init__(self) -> None:
        self.invitations.on_role_ended(self._check_invitations_soon)

    @property
    def writes(self) -> WriteQueue:
        return self.ban_store.writes

    def find_room(self, id: str, advice: str = "") -> Room:
        """Return an open room. Raise ProtocolError not_found, which includes `advice` if the room is only prepared."""
        room = self.sessions.find_room(id)
        if room is not None:
            return room
        if self.prepared.get(id) is None:
            raise ProtocolError("not_found", "there is no such room")
        raise ProtocolError("not_found", f"the room has not been opened yet: {advice or 'nobody is in it'}")

    def set_lock(
        self, room: Room, lock: RoomLock | None, actor: Principal, if_version: int | None = None
    ) -> RoomVersionResult:
        """Lock a room, or unlock it (None). Participants stay. Raise ProtocolError conflict if `if_version` is outdated."""
        _check_may_change(room, actor)
        _check_version(room, if_version)
        has_changed = lock != room.lock
        readmitted: Values = {("removal", *key): False for key in room.rules.removed if lock and key[0] in lock.admit}
        room.decide({LOCK: lock, **readmitted}, actor.identity, actor.peer)
        return RoomVersionResult(room.version, has_changed)

    @durable
    def admit(self, room: Room, identity: str, actor: Principal) -> Change[bool]:
        """Admit a person from the waiting room, where they wait because of a room lock or an invitation that needs approval.

        Return False if neither kept the person out. Raise ProtocolError invitation_over or unavailable.
        """
        invitation = yield from self.invitations.admit(room.id, identity, actor.rank)
        if invitation is not None:
            self._observe_invitation("guest_admitted", invitation, actor, identity)
        lock = room.lock
        if lock is None and (identity, "invitation") in room.rules.removed:
            check_not_moved(room)
            room.decide({("removal", identity, "invitation"): False}, actor.identity, by=None)
            return True
        if lock is None or identity in lock.admit:
            return invitation is not None
        check_not_moved(room)
        if self.sessions.find_room(room.id) is not room:
            return invitation is not None
        lock_with_exception = new_lock(LockRoom(lock.mode, lock.message, [identity], keep_admitted=True), lock)
        return self.set_lock(room, lock_with_exception, _as_seen_in(room, actor)).changed

    def update_room(self, room: Room, params: UpdateRoom, actor: Principal) -> RoomVersionResult:
        """Change a room's attributes, size limits and chat mode. Participants stay. Raise ProtocolError conflict or too_large."""
        _check_may_change(room, actor)
        _check_version(room, params.if_version)
        changed_attributes(room.attributes, params.attributes)  # checks the limits
        version = room.version
        room.decide(setting_values(params.attributes, params), actor.identity, actor.peer)
        return RoomVersionResult(room.version, room.version != version)

    def update_peer(self, room: Room, target: Participant, params: UpdatePeer, actor: Principal) -> UpdatePeerResult:
        """Change the name and attributes of a participant. Raise ProtocolError forbidden, too_large or limit."""
        if target.peer != actor.peer and target.rank > actor.rank:
            raise ProtocolError(
                "forbidden", "you cannot rename participants with a higher role than your own", need="role"
            )
        if actor.rank < OPERATOR_RANK:
            check_kind_unchanged(target.attributes, params.attributes)
        name = target.name if params.name is None else params.name
        attributes = changed_attributes(target.attributes, params.attributes)
        if (name, attributes) != (target.name, target.attributes):
            if target.peer == actor.peer and not target.hidden:
                self.sessions.capacity.check_listing(room, target)
            elif actor.peer not in room.participants and not target.hidden and self.sessions.capacity.can_list(room):
                room.list_participant(target)  # applications raise a viewer's hand through their server
        values: Values = {} if params.name is None else {("participant_name", target.identity, ""): name}
        values |= {("participant_attribute", target.identity, key): value for key, value in params.attributes.items()}
        room.decide(values, actor.identity, actor.peer, target)
        return UpdatePeerResult(room.version, name, attributes)

    def set_grants(self, room: Room, target: Participant, grants: JoinGrants, actor: Principal = OPERATOR) -> None:
        """Change grants of a participant until the application's tokens end the change. None keeps a grant unchanged.

        The change also applies if the participant joins again: the room remembers it, and the client gets a renewed token.
        """
        session = target.session
        token = session.token_claims
        assert token is not None, "every participant has a token"
        demotions = room.role_revocations
        cutoff = TokenCutoff.of_change(token, self.wall()).after(demotions.grant_cutoff(token.identity))
        changes = (demotions.grants_replaced_by(token) | given_grants(grants)).items()
        values = {
            ("grant", token.identity, name): GrantChange(value, *cutoff, demotions.origin_of(token, name))
            for name, value in changes
        }
        room.decide(values, actor.identity, by=None)
        by, could_publish = room.dispatcher.visible_actor(actor.peer), target.may_publish_media
        room.override_grants(target, grants, cutoff, by)
        if not could_publish and target.may_publish_media and self.sessions.capacity.can_list(room, by_moderator=True):
            room.list_participant(target)
        room.notify(events.YouRole(target.role, target.effective_grants, by), to=target.peer)
        self.send_token(session)

    def send_message(
        self, room: Room, params: SendMessage, to: frozenset[str] | None, actor: Principal
    ) -> SendMessageResult:
        """Send a message to the peers in `to`, or to all participants. Raise ProtocolError invalid_params or too_large."""
        check_retention(params, is_for_all=to is None)
        check_data(params.data)
        kind = events.LossyMessage if params.lossy else events.Message
        id, at = self.sessions.new_id("m"), int(self.wall() * 1000)
        event = kind(actor.peer, actor.identity, params.topic, params.data, id, at)
        seq = room.messages.send(event, to) if to is None or to else 0
        if params.keep:
            room.messages.retain(event, seq, self.sessions.settings.limits)
        return SendMessageResult(id, at)

    def delete_messages(self, room: Room, params: DeleteMessages, actor: Principal) -> None:
        """Delete messages. Raise ProtocolError forbidden if their sender is in the room with a higher role than the actor."""
        sender = room.find_participant(params.identity)
        if sender is not None and sender.rank > actor.rank:
            raise ProtocolError("forbidden", "you cannot delete messages of a higher role than your own", need="role")
        self._delete_messages(room, params, actor)

    def _delete_messages(self, room: Room, params: DeleteMessages, actor: Principal) -> None:
        # A previous owner of the room, whose clock may be ahead, has set the time of some messages.
        until = max([int(self.wall() * 1000), *(message.at for message in room.messages.retained.messages.values())])
        deletion = events.Deletion(params.identity, until, params.id or "")
        room.decide(deletion_values([deletion]), actor.identity, actor.peer)

    def set_role(self, room: Room, params: SetRole, actor: Principal) -> SetRoleResult:
        """Assign a role to a participant. In a large room, an observer goes back to the audience.

        The role also applies when the participant joins again: a demotion while the room is open, a promotion for a few minutes.
        Raise ProtocolError not_found, forbidden, conflict or limit.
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
        others = (participant for participant in room.dispatcher.outside_audience() if participant is not target)
        if target.role == "owner" != params.role and all(participant.role != "owner" for participant in others):
            raise ProtocolError("conflict", "the last owner of a room cannot lose this role", path="$.role")
        if RANK[params.role] > target.rank:
            self.sessions.capacity.check_listing(room, target, by_moderator=True)
        if may_change:  # otherwise the participant already has this role: a repeated request
            self._assign_role(room, target, params.role, actor.identity, actor.peer)
        return SetRoleResult(target.role, target.effective_grants, room.version)

    def _assign_role(self, room: Room, target: Participant, role: Role, author: str, by: str) -> None:
        token, claims, demotions = target.session.token_claims, target.session.claims, room.role_revocations
        assert token is not None and claims is not None, "every participant has a token"
        cutoff = TokenCutoff.of_change(token, self.wall()).after(demotions.role_cutoff(target.identity))
        token_roles = token.role, claims.role, *demotions.token_roles.get(target.identity, ())
        assigned = RoleAssignment.of(role, target.peer, cutoff if RANK[role] < RANK[claims.role] else None, token_roles)
        room.decide({("role", target.identity, ""): assigned}, author, by)

    def kick(self, room: Room, params: KickUser, actor: Principal) -> Deferred[KickUserResult]:
        """Run `kick_as_change`. A kick without a ban or revocation never waits."""
        return self.writes.run(partial(self.kick_as_change, room, params, actor))

    def kick_as_change(self, room: Room, params: KickUser, actor: Principal) -> Change[KickUserResult]:  # noqa: PLR0912
        """Remove a participant. `ban` prevents another join, `revokeBefore` revokes older tokens.

        A kick alone affects this room only. A ban or revocation also removes the identity from other rooms in its scope, and the
        actor must then have a higher rank than the target in all of them.

        Raise ProtocolError invalid_params, not_found, forbidden, limit, or unavailable if the ban cannot be stored.
        """
        _check_may_change(room, actor)
        if (params.peer is None) == (params.identity is None):
            raise ProtocolError("invalid_params", "specify either a peer or an identity", path="$.peer")
        if seatless := _find_seatless(room, params, actor):
            params = replace(params, peer=None, identity=seatless)
            if seatless not in room.peer_of and not (params.ban or params.revoke_before):
                return self._kick_seatless(room, seatless, params, actor)
        target = room.participants.get(params.peer or room.peer_of.get(params.identity or "", ""))
        if target is None and (params.peer is not None or not (params.ban or params.revoke_before)):
            path = "$.identity" if params.peer is None else "$.peer"
            raise ProtocolError("not_found", "there is no such participant", path=path)
        if not _may_remove(target, actor, room.id):
            rule = "only an owner can ban or revoke somebody who is not in the room" if target is None else RANK_TOO_LOW
            raise ProtocolError("forbidden", rule, need="role")
        self.catch_up()
        may_ban_everywhere = not actor.room and _may_remove(target, actor, "")
        if params.ban is not None and params.ban.scope == "all" and not may_ban_everywhere:
            if actor.room:
                raise ProtocolError("forbidden", "a token for one room can only ban from that room", need="room")
            rule = "outside of this room, the role in your token applies, which is too low"
            raise ProtocolError("forbidden", rule, need="role")
        identity = target.identity if target is not None else params.identity
        assert identity is not None, "the request has a peer or an identity"
        records = []
        if params.ban is not None:
            where = room.id if params.ban.scope == "room" else ""
            records.append(self._new_ban(identity, where, params.ban.ttl_s, "", actor))
        if params.revoke_before is not None:
            where = "" if may_ban_everywhere else room.id
            records.append(self._new_revocation(identity, where, params.revoke_before, actor))
        for session in self.sessions.index.sessions_covered_by(identity):
            if session.room is not None and any(
                _excludes(record, session) and _rank_of(session) >= record.rank for record in records
            ):
                raise ProtocolError("forbidden", RANK_TOO_LOW, need="role")
        in_force = yield from self._store_records(records, actor, room.id)
        ban_id = next((record.id for record in in_force if record.kind == "ban"), None)
        if not records or self.sessions.find_room(room.id) is room:
            if params.delete_messages:
                self._delete_messages(room, DeleteMessages(identity), _as_seen_in(room, actor))
            if target is not None and target.session.room is room:
                room.decide({("kick", target.peer, ""): True}, actor.identity, by=None)
                self._end_sessions([target.session], actor, params.reason, ban_id)
        removed_elsewhere = self._remove_identity(identity, records, actor, params.reason, ban_id)
        removed_elsewhere += self._enforce_in_features(in_force)
        if params.delete_messages or params.ban is None:  # the room's new owner only enforces the records
            check_not_moved(room)
        has_converged = not records or not self.ban_store.has_others()
        return KickUserResult(target is not None or removed_elsewhere > 0, has_converged, ban_id)

    def _kick_seatless(self, room: Room, identity: str, params: KickUser, actor: Principal) -> KickUserResult:
        """Remove a peer who has no session. The connected peers learn of the kick by their next `keepPeers`."""
        self.ends.record_seatless(room.id, identity, CloseCode.KICKED, params.reason or "kicked", actor.rank)
        self._end_admission(room, identity, actor)
        if params.delete_messages:
            self._delete_messages(room, DeleteMessages(identity), actor)
        return KickUserResult(True, True)

    @durable
    def ban(
        self, identity: str, room: str, ttl_seconds: int | None, reason: str, actor: Principal
    ) -> Change[tuple[BanRecord, int]]:
        """Ban an identity from a room, or from all rooms if `room` is empty, and remove it from the rooms in scope.

        Return the ban in force, which may be an older and longer one, and the number of ended sessions. Raise ProtocolError
        limit, or unavailable if the ban cannot be written.
        """
        self.catch_up()
        records = [self._new_ban(identity, room, ttl_seconds, reason, actor)]
        (ban,) = yield from self._store_records(records, actor, room)
        ended = self._remove_identity(identity, records, actor, reason, ban.id)
        return ban, ended + self._enforce_in_features([ban])

    def catch_up(self) -> None:
        """Load the bans and revocations that the node's other worker processes have stored, and remove the affected participants.

        So do the bans that hold again after a correction of the clock. Participants of the same or a higher rank than the ban's
        author stay, but cannot join again.
        """
        self._enforce(self.ban_store.catch_up() + self.ban_store.take_restored(self.wall()))

    def apply_replicated(self, records: Iterable[BanRecord], sent_at: float, write_by: float | None = None) -> None:
        """Apply bans and revocations from another node of the cluster, and remove the affected participants.

        `sent_at` is the sender's clock at the time of sending. A ban keeps its remaining duration even if the clocks
        differ.
        """
        # Bans of this node's workers must be read first, because they may be among those received.
        self.catch_up()
        now = self.wall()
        shifted = [record.shift_clock(now - sent_at) for record in records]
        self._enforce(self.ban_store.apply_replicated(shifted, now, write_by))

    def enforce_in(self, id: str) -> None:
        """Apply the bans and revocations in force to a room that this node has taken over, in case its owner missed some."""
        room, now = self.sessions.rooms.get(id), self.wall()
        if room is None:
            return
        identities = [*room.peer_of, *(name for feature in self.features for name in feature.other_identities(room))]
        records = {record.id: record for identity in identities for record in self.ban_store.covering(identity, now)}
        self._enforce([*records.values()])

    def _enforce(self, records: list[BanRecord]) -> None:
        records = [record for record in records if not record.has_expired(self.wall())]
        for record in records:
            self._remove_identity(record.identity, [record], _author_of(record), record.reason, _ban_id_of(record))
        self._enforce_in_features(records)

    def _enforce_in_features(self, records: list[BanRecord]) -> int:
        self.enforced_bans += len(records)
        return sum(feature.enforce_bans(records) for feature in self.features)

    def replace_banned(self, session: SignalingSession, record: BanRecord) -> None:
        """End a session because of a ban or revocation, and let the node dispatch another participant in its place."""
        self._end_sessions([session], _author_of(record), record.reason, _ban_id_of(record), is_replaceable=True)

    def _remove_identity(
        self, identity: str, records: list[BanRecord], actor: Principal, reason: str, ban_id: str | None
    ) -> int:
        """End the sessions of an identity and its viewers that these bans cover, if their rank is below that of the ban's author.

        Return how many sessions have ended.
        """
        covered = [
            session
            for session in self.sessions.index.sessions_covered_by(identity)
            if any(_excludes(record, session) and _rank_of(session) < record.rank for record in records)
        ]
        self._end_sessions(covered, actor, reason, ban_id)
        for record in records:
            self._end_standings(identity, record.room, actor)
            self._approve_other_guests(record)
            if not self._ban_scopes:
                self.sessions.timers.call_at(self.sessions.now(), self._follow_bans)
            self._ban_scopes.add(record.room)
        for record, listener in product(records, self.sessions.ban_listeners):
            listener(identity, record.room)
        return len(covered)

    def _approve_other_guests(self, record: BanRecord) -> None:
        """Let those guests of a banned guest's invitation reload without knocking who were in the room before the ban."""
        id = invitation_of(record.identity) if record.kind == "ban" else None
        room = self.sessions.rooms.get(self.invitations.room_of(id)) if id else None
        if id and room is not None and record.bans_from(room.id):
            present = room.participants.values()
            earlier = (guest.identity for guest in present if guest.joined_at <= record.made_at * 1000)
            self.invitations.approve_present(id, earlier)

    def _follow_bans(self) -> None:
        """End the roles from the invitations of excluded creators, and let their earlier guests reload without knocking."""
        scopes, self._ban_scopes = self._ban_scopes, set()

        def follow(room: Room) -> None:
            for id, guests in _guests_by_invitation(room).items():
                if (exclusion := self.invitations.find_revocation(id)) is not None:
                    earlier = (guest.identity for guest in guests if guest.joined_at <= exclusion.at * 1000)
                    self.invitations.approve_present(id, earlier)
            self.end_revoked_roles(room)

        self._visit_rooms([*self.sessions.index.with_guests] if "" in scopes else sorted(scopes), follow)

    def _visit_rooms(self, names: list[str], visit: Callable[[Room], None]) -> None:
        """Call `visit` for each of these rooms that is open, over several turns of the event loop if necessary."""

        def step(name: str) -> None:
            if (room := self.sessions.rooms.get(name)) is not None:
                visit(room)
                self.sessions.deliver_all()

        self.sessions.turns.run(None, in_steps(names, step))

    def _end_standings(self, identity: str, scope: str, actor: Principal) -> None:
        """End the promotions and admissions of an identity in the rooms where it is absent. An empty `scope` is all rooms."""
        rooms = [self.sessions.rooms.get(scope)] if scope else self.sessions.index.with_standings.values()
        for room in rooms:
            if room is not None and identity not in room.peer_of:
                if identity in room.standings.by_identity or identity in room.returning:
                    room.withdraw_standing(identity, self.wall())
                    self.prepared.rule_store.update_members(room)
                self._end_admission(room, identity, actor)

    def _end_admission(self, room: Room, identity: str, actor: Principal) -> None:
        """Make a removed identity knock again. Only the operator changes a registry of agent workers."""
        values: Values = {}
        if room.lock and identity in room.lock.admit and (actor is OPERATOR or not room.id.startswith(REGISTRY)):
            values["removal", identity, "lock"] = True
        if self.invitations.is_approved(room.id, identity):
            values["removal", identity, "invitation"] = True
        room.decide(values, actor.identity, _as_seen_in(room, actor).peer)

    def bans_after(self, id: str) -> Iterator[BanRecord]:
        """Yield the bans with ids greater than `id`, sorted by id, for pagination."""
        self.catch_up()
        return self.ban_store.bans_after(id, self.wall())

    def find_ban(self, id: str) -> BanRecord | None:
        """Return a ban that is in force, or None."""
        self.catch_up()
        ban = self.ban_store.get(id)
        return None if ban is None or ban.kind != "ban" or ban.lifted or ban.has_expired(self.wall()) else ban

    @durable
    def lift_ban(self, id: str, actor: Principal = OPERATOR) -> Change[None]:
        """Lift a ban. Raise ProtocolError not_found or unavailable."""
        if (ban := self.find_ban(id)) is None:
            raise ProtocolError("not_found", "there is no such ban")
        yield from self.ban_store.lift(id, self.wall())
        self._observe_record("ban_lifted", ban, actor, self.sessions.rooms.get(ban.room))

    @durable
    def invite(self, room: str, request: CreateInvitation, actor: Principal) -> Change[Invitation]:
        """Create an invitation, also for a room that is not open yet. Raise what `Invitations.create` raises."""
        repeated = self.invitations.find_repeated(room, request, actor.identity, actor.rank)
        if repeated is not None:
            return repeated
        invitation = yield from self.invitations.create(room, request, actor.identity, actor.rank)
        self._observe_invitation("invitation_created", invitation, actor)
        return invitation

    @durable
    def revoke_invitation(self, room: str, id: str, actor: Principal) -> Change[bool]:
        """Revoke an invitation, and end the role that it has given, together with the invitations that came from that role.

        Return False if the invitation was already unusable. Raise what `Invitations.revoke` raises.
        """
        revoked = yield from self.invitations.revoke(room, id, actor.rank)
        for invitation in revoked:
            self._observe_invitation("invitation_revoked", invitation, actor)
        if revoked and room in self.sessions.rooms:
            self.end_revoked_roles(self.sessions.rooms[room])
        return bool(revoked)

    def _keep_seats(self, room: Room) -> None:
        """Have a room stored with its members if it has guests of a revoked invitation, who have no other way to return."""
        for id, (guest, *_) in _guests_by_invitation(room).items():
            if self.invitations.is_revoked(id):  # only a room with a decision is stored, and one suffices
                room.decide({("removal", guest.identity, "invitation"): False}, OPERATOR.identity, by=None)

    def end_revoked_roles(self, room: Room) -> None:
        """Demote the guests who have their role from an invitation that no longer gives it, and not from a later `setRole`."""
        kept = RANK[ROLE_AFTER_REVOCATION]
        room.dispatcher.work += len(room.participants)
        for guest in [participant for participant in room.participants.values() if participant.rank > kept]:
            id = invitation_of(guest.identity)
            revocation = self.invitations.find_revocation(id) if id else None
            if revocation is None or guest.rank > RANK[revocation.role]:
                continue
            decisions = room.rules.table.get(("role", guest.identity, ""), ())
            if not any(
                decision.stamp.at >= revocation.at * 1e6
                and not self.invitations.find_revocation(invitation_of(decision.stamp.author) or "")
                for decision in decisions
            ):
                self._assign_role(room, guest, ROLE_AFTER_REVOCATION, OPERATOR.identity, EXTERNAL_ACTOR)

    def _check_invitations_soon(self, room: str, ends_role: bool) -> None:
        if not self._rooms_to_check:
            self.sessions.timers.call_at(self.sessions.now(), self._follow_invitations)
        self._rooms_to_check[room] = ends_role or self._rooms_to_check.get(room, False)

    def _follow_invitations(self) -> None:
        """Apply the revocations of invitations from any node or worker."""
        changed, self._rooms_to_check = self._rooms_to_check, {}
        for id in changed:
            self.invitations.revoke_orphans(id)
            if id in self.sessions.rooms:
                self._keep_seats(self.sessions.rooms[id])
        if any(changed.values()):  # guests may have been moved
            self._visit_rooms([*self.sessions.index.with_guests], self.end_revoked_roles)

    def close_room(self, room: Room, actor: Principal, reason: str = "") -> int:
        """Remove all participants and close the room. Return how many there were."""
        _check_may_change(room, actor)
        cause = RemovalCause(_actor_in(room, actor), reason)
        return self.sessions.close_room(room, reason or "the room is closed", by=actor.peer, cause=cause)

    def _store_records(self, records: list[BanRecord], actor: Principal, room: str) -> Change[list[BanRecord]]:
        """Store bans and revocations atomically, and report the new and extended ones to webhooks."""
        previous = [self.ban_store.find(record, record.made_at) for record in records]
        in_force = (yield from self.ban_store.add(records)) if records else []
        for before, record in zip(previous, in_force, strict=True):
            if record != before:
                self.prepared.rule_store.withdraw_from_closed(record.identity, record.room, actor.identity)
                event: EventName = "participant_banned" if record.kind == "ban" else "tokens_revoked"
                self._observe_record(event, record, actor, self.sessions.rooms.get(room))
        return in_force

    def _observe_record(self, event: EventName, record: BanRecord, actor: Principal, room: Room | None) -> None:
        details = WebhookBanOrRevocation(
            record.id, record.identity, record.room, record.until, record.before, record.reason
        )
        by = _actor_in(room, actor)
        if room is None:
            self.sessions.observe(RoomChangeEvent(event, record.room, 0, by=by, details=details, is_independent=True))
        else:
            room.observe(event, room.find_participant(record.identity), by=by, details=details)

    def _observe_invitation(self, event: EventName, invitation: Invitation, actor: Principal, guest: str = "") -> None:
        details = WebhookInvitation(
            invitation.id, invitation.role, invitation.until, invitation.uses, invitation.knock, invitation.name, guest
        )
        room = self.sessions.rooms.get(invitation.room)
        by = _actor_in(room, actor)
        if room is None:
            self.sessions.observe(
                RoomChangeEvent(event, invitation.room, 0, by=by, details=details, is_independent=True)
            )
        else:
            room.observe(event, by=by, details=details)

    def _new_ban(self, identity: str, room: str, ttl: int | None, reason: str, actor: Principal) -> BanRecord:
        now = self.wall()
        until = None if ttl is None else now + ttl
        id, rank = self.sessions.new_id("b"), actor.rank_in(room)
        return BanRecord(id, "ban", identity, now, actor.identity, room, until, reason=reason, rank=rank)

    def _new_revocation(self, identity: str, room: str, before: float, actor: Principal) -> BanRecord:
        now = self.wall()
        id, rank = self.sessions.new_id("b"), actor.rank_in(room)
        return BanRecord(id, "revoke", identity, now, actor.identity, room, before=min(before, now), rank=rank)

    def _end_sessions(
        self,
        sessions: list[SignalingSession],
        actor: Principal,
        reason: str,
        ban_id: str | None,
        *,
        is_replaceable: bool = False,
    ) -> None:
        """Send `youKicked` to the sessions that are in a room, end all sessions, and close their connections."""
        sinks = [(session.sink, session.room is not None) for session in sessions]
        causes = [RemovalCause(_actor_in(session.room, actor), reason, is_replaceable) for session in sessions]
        for session, cause in zip(sessions, causes, strict=True):
            room, target = session.room, session.participant
            if room is not None and target is not None:
                if not (session.moves_by and reason == MOVED):
                    self._end_admission(room, target.identity, actor)
                by = room.dispatcher.visible_actor(cause.by.sid or EXTERNAL_ACTOR)
                room.notify(events.YouKicked(by, reason, ban_id), to=target.peer)
        for session in sessions[:MAX_RECORDED_ENDS]:
            if not (session.moves_by and reason == MOVED):  # the move has its own record
                self.sessions.record_end(session, CloseCode.BANNED if ban_id else CloseCode.KICKED, reason or "kicked")
        counts = Counter(session.room for session in sessions)
        crowded = {room: None for room, count in counts.items() if room is not None and count > 1}
        for room in crowded:
            room.deliver()
        for session, cause in zip(sessions, causes, strict=True):
            if session.room in crowded and not session.corked:
                session.sink = None  # no PeerLeft events, which would be n² for n viewers
            self.sessions.end(session, "kicked", by=cause.by.sid or EXTERNAL_ACTOR, cause=cause)
        for sink, was_in_room in sinks:
            if sink is not None:
                code = CloseCode.KICKED if was_in_room else CloseCode.BAD_TOKEN
                sink.close(code if ban_id is None else CloseCode.BANNED, reason or "kicked")


def _actor_in(room: Room | None, actor: Principal) -> WebhookActor:
    """Convert a principal to the `by` field of a webhook event. The peer id is omitted for actors outside the room."""
    peer = actor.peer if room is None else room.dispatcher.resolve_actor(actor.peer)
    is_known = peer == OPERATOR.peer or (room is not None and peer in room.participants)
    return WebhookActor(actor.identity, peer if is_known else "")


def _as_seen_in(room: Room, actor: Principal) -> Principal:
    """Return the actor without its peer id if it has left the room while its request waited for the disk."""
    is_known = actor.peer == OPERATOR.peer or actor.peer in room.participants
    return actor if is_known else replace(actor, peer=EXTERNAL_ACTOR)


def _check_may_change(room: Room, actor: Principal) -> None:
    """Raise ProtocolError forbidden if anybody but the operator acts on a registry of agent workers."""
    if actor is not OPERATOR:
        check_not_reserved(room.id)


def _check_version(room: Room, expected: int | None) -> None:
    if expected is not None and expected != room.version:
        raise ProtocolError("conflict", "the room has changed meanwhile", version=room.version)


def _reported_identity(room: Room, actor: Principal, peer: str) -> str | None:
    """Return the identity of a peer without a session, by the actor's own `keepPeers`. Other reports could divert an action."""
    reporter = room.participants.get(actor.peer)
    return None if reporter is None else (reporter.seatless_peers or {}).get(peer)


def _find_seatless(room: Room, params: KickUser, actor: Principal) -> str | None:
    """Return the identity of a kick's target if `keepPeers` has reported the target as a peer without a session."""
    if params.peer is not None:
        return _reported_identity(room, actor, params.peer)
    if params.identity in room.peer_of:
        return None
    reports = (participant.seatless_peers or {} for participant in room.dispatcher.outside_audience())
    return params.identity if any(params.identity in report.values() for report in reports) else None


def _guests_by_invitation(room: Room) -> dict[str, list[Participant]]:
    guests: dict[str, list[Participant]] = {}
    for participant in room.participants.values():
        if id := invitation_of(participant.identity):
            guests.setdefault(id, []).append(participant)
    return guests


def _rank_by_token(participant: Participant) -> int:
    """Return the rank of the role in the participant's token, regardless of role changes in the room. Used for global bans."""
    claims = participant.session.claims
    assert claims is not None, "every participant has a token"
    return RANK[claims.role]


def _may_remove(target: Participant | None, actor: Principal, room: str) -> bool:
    """Return whether the actor outranks the target and may kick or ban it from `room`, or from all rooms if `room` is empty.

    For all rooms, the roles in the tokens count. The role of an absent target (None) is unknown, so only owners may ban absent
    identities.
    """
    rank = actor.rank_in(room)
    if target is None:
        return rank >= RANK["owner"]
    return rank >= RANK["moderator"] and rank > (target.rank if room else _rank_by_token(target))


def _author_of(record: BanRecord) -> Principal:
    return OPERATOR if record.rank == OPERATOR_RANK else Principal(record.by, EXTERNAL_ACTOR, record.rank)


def _ban_id_of(record: BanRecord) -> str | None:
    return record.id if record.kind == "ban" else None


def _rank_of(session: SignalingSession) -> int:
    """Return the rank of an authenticated session's role in its room, or of the role in its token before a join."""
    assert session.claims is not None, "the session has authenticated"
    return RANK[session.claims.role] if session.participant is None else session.participant.rank


def _excludes(record: BanRecord, session: SignalingSession) -> bool:
    """Return whether a ban or revocation of the session's identity applies to its token and room.

    Before a join, the room is the one that the token names. A token for any room is only excluded by a record for all rooms.
    """
    assert session.claims is not None, "the session has authenticated"
    room = session.room_id or session.claims.grants.room
    return record.bans_from(room) or record.revokes(session.claims, room)


class _MuteScope(Struct, frozen=True):
    """One participant whom a mute or unmute request affects, with the affected producers."""

    owner: Participant
    producers: list[Producer]
    sources: tuple[Source, ...] = ()
    """Track sources to record as muted or unmuted for this participant; empty if the mute is recorded for the whole room."""


MuteSteps = Generator[None, None, MuteResult]
"""Mute or unmute that yields after each participant, and enters its decision into the room's rules in its last step."""


def mute_as(room: Room, actor: Principal, target: Literal["self"] | MuteTarget, is_lasting: bool = True) -> MuteResult:
    """Run `mute_in_steps` without interruption."""
    return finish_mutes(mute_in_steps(room, actor, target, is_lasting))


def unmute_as(room: Room, actor: Principal, target: Literal["self"] | MuteTarget) -> MuteResult:
    """Run `unmute_in_steps` without interruption."""
    return finish_mutes(unmute_in_steps(room, actor, target))


def finish_mutes(steps: MuteSteps) -> MuteResult:
    try:
        while True:
            next(steps)
    except StopIteration as end:
        result: MuteResult = end.value
        return result


def is_bulk_mute(room: Room, target: Literal["self"] | MuteTarget) -> bool:
    """Return whether a mute or unmute needs `begin_bulk_mute`, because it sends n² events to a large room of n."""
    return _is_everybody(target) and room.dispatcher.count_outside_audience > ITEMS_PER_STEP


def begin_bulk_mute(turns: TurnScheduler, room: Room, steps: MuteSteps) -> Callable[[], MuteResult]:
    """Start a mute or unmute as the room's bulk operation. Return a function that returns the result after the operation."""
    results: list[MuteResult] = []

    def operation() -> Steps:
        try:
            while True:
                next(steps)
                room.dispatcher.deliver_step()
                yield
        except StopIteration as end:
            results.append(end.value)
        room.deliver()

    def result() -> MuteResult:
        if not results:
            raise ProtocolError("internal", "the change has reached only a part of the room")
        return results[0]

    turns.begin_operation(room.id, operation())
    return result


def mute_in_steps(
    room: Room, actor: Principal, target: Literal["self"] | MuteTarget, is_lasting: bool = True
) -> MuteSteps:
    """Mute participants on behalf of a moderator or the operator. Raise ProtocolError invalid_params, not_found or forbidden.

    Unless the mute `is_lasting`, it only sets the publishers' own pause flags, which they can clear themselves.
    """
    pause = partial(room.media.set_paused, by=actor.peer)
    scopes, values = _resolve_targets(room, actor, target, muting=True)
    # A peer without a session has no pause flags, and does not hear of the mute.
    is_lasting |= isinstance(target, MuteTarget) and target.peer is not None and target.peer not in room.participants

    def mute(scope: _MuteScope) -> int:
        owner, is_own = scope.owner, scope.owner.peer == actor.peer
        if is_lasting and not is_own:
            values.update(mute_values(room.mutes, owner.identity, scope.sources, is_muted=True))
            unmuted = [producer for producer in scope.producers if not producer.paused_by_moderator]
            paused = [producer for producer in unmuted if pause(producer, moderator_bit=True)]
        else:
            unmuted = paused = [producer for producer in scope.producers if pause(producer, self_bit=True)]
        has_new_mute = is_lasting and not all(room.mutes.covers(owner.identity, source) for source in scope.sources)
        if (has_new_mute or unmuted) and not is_own:
            ids = [producer.id for producer in unmuted]
            room.notify(events.YouMuted(room.dispatcher.visible_actor(actor.peer), ids), to=owner.peer)
        _announce_mutes(room, actor, owner, paused, events.MediaMuted)
        return len(paused)

    affected = 0
    for scope in _current_scopes(room, target, scopes):
        affected += mute(scope)
        yield
    if is_lasting:
        affected += sum(map(mute, _missed_scopes(room, target, scopes, is_muted=True)))
        room.decide(values, actor.identity, actor.peer)
    return MuteResult(affected, 0)


def unmute_in_steps(room: Room, actor: Principal, target: Literal["self"] | MuteTarget) -> MuteSteps:
    """Unmute participants for a moderator or the operator. Raise ProtocolError invalid_params, not_found or forbidden."""
    scopes, values = _resolve_targets(room, actor, target, muting=False)
    asked: set[str] = set()

    def unmute(scope: _MuteScope) -> int:
        owner, is_own = scope.owner, scope.owner.peer == actor.peer
        if actor.is_moderator:  # moderators often unmute themselves, which is no decision
            sources = [source for source in scope.sources if not is_own or room.mutes.covers(owner.identity, source)]
            values.update(mute_values(room.mutes, owner.identity, sources, is_muted=False))
        resumed = [producer for producer in scope.producers if _clear_pause_flags(room, actor, producer, is_own)]
        _announce_mutes(room, actor, owner, resumed, events.MediaUnmuted)
        self_paused = [producer.id for producer in scope.producers if producer.paused_by_self]
        if self_paused and not is_own:
            room.notify(
                events.YouUnmuteRequested(room.dispatcher.visible_actor(actor.peer), self_paused), to=owner.peer
            )
            asked.add(owner.peer)
        return len(resumed)

    affected = 0
    for scope in _current_scopes(room, target, scopes):
        affected += unmute(scope)
        yield
    affected += sum(map(unmute, _missed_scopes(room, target, scopes, is_muted=False)))
    room.decide(values, actor.identity, actor.peer)
    return MuteResult(affected, len(asked))


def _is_everybody(target: str | MuteTarget) -> TypeGuard[MuteTarget]:
    return isinstance(target, MuteTarget) and target.all_except is not None


def _current_scopes(room: Room, target: str | MuteTarget, scopes: list[_MuteScope]) -> Iterator[_MuteScope]:
    """Return the scopes as they are when they are reached. Requests that were waiting may end between the steps."""
    if not _is_everybody(target):
        return iter(scopes)
    owners = (scope.owner for scope in scopes if room.participants.get(scope.owner.peer) is scope.owner)
    return (_MuteScope(owner, _producers_of_source(owner, target.source)) for owner in owners)


def _missed_scopes(
    room: Room, target: str | MuteTarget, scopes: list[_MuteScope], *, is_muted: bool
) -> Iterator[_MuteScope]:
    """Yield the scopes with a producer that was published after its owner's step, and therefore under the previous rule."""
    for scope in _current_scopes(room, target, scopes) if _is_everybody(target) else ():
        if any(producer.paused_by_moderator != is_muted for producer in scope.producers):
            yield scope


def _clear_pause_flags(room: Room, actor: Principal, producer: Producer, is_own: bool) -> bool:
    """Clear the pause flags of a producer that the actor may clear. Return whether this has resumed the producer."""
    if not (is_own and producer.paused_by_self) and not (actor.is_moderator and producer.paused_by_moderator):
        return False
    stays_paused = not is_own and (producer.paused_by_self or producer.source in OWNER_ENABLED_SOURCES)
    return room.media.set_paused(
        producer, by=actor.peer, self_bit=stays_paused, moderator_bit=False if actor.is_moderator else None
    )


def _announce_mutes(
    room: Room,
    actor: Principal,
    owner: Participant,
    producers: list[Producer],
    kind: type[events.MediaMuted] | type[events.MediaUnmuted],
) -> None:
    """Send `mediaMuted` or `mediaUnmuted` to the room. Each participant learns only of the producers that they may see."""
    audiences: dict[frozenset[str] | None, list[str]] = {}
    for producer in producers:
        audiences.setdefault(room.media.viewers_of(producer), []).append(producer.id)
    for audience, ids in audiences.items():
        if audience is None or audience - {actor.peer, owner.peer}:
            room.notify(kind(owner.peer, ids, room.dispatcher.visible_actor(actor.peer)), to=audience, but=actor.peer)


def _resolve_targets(
    room: Room, actor: Principal, target: str | MuteTarget, muting: bool
) -> tuple[list[_MuteScope], Values]:
    """Return the participants and producers that a mute or unmute request affects, and the values for a mute of everybody."""
    if isinstance(target, str):
        own = room.participants[actor.peer]
        return [_MuteScope(own, list(own.producers.values()), SOURCES)], {}
    named = [target.peer is not None, target.producer is not None, target.all_except is not None]
    if sum(named) != 1:
        raise ProtocolError(
            "invalid_params", "specify exactly one target: peer, producer or allExcept", path="$.target"
        )
    if target.producer is not None:
        producer = _find_producer(room, actor, target.producer)
        if producer is None:
            raise ProtocolError("not_found", "there is no such producer", path="$.target.producer")
        _require_control(actor, producer.peer)
        return [_MuteScope(room.participants[producer.peer], [producer], (producer.source,))], {}
    if target.peer is not None:
        owner = room.participants.get(target.peer)
        if owner is None and (identity := _reported_identity(room, actor, target.peer)):
            _require_control(actor, target.peer)
            return [], mute_values(room.mutes, identity, sources_of(target.source), is_muted=muting)
        if owner is None:
            raise ProtocolError("not_found", "there is no such peer", path="$.target.peer")
        _require_control(actor, owner.peer)
        return [_MuteScope(owner, _producers_of_source(owner, target.source), sources_of(target.source))], {}
    _require_control(actor, None)
    peers = set(target.all_except or ())
    excepted = {room.participants[peer].identity for peer in peers if peer in room.participants} | peers
    if actor.peer in room.participants:
        excepted.add(actor.identity)
    owners = (owner for owner in room.dispatcher.outside_audience() if owner.identity not in excepted)
    scopes = [_MuteScope(owner, _producers_of_source(owner, target.source)) for owner in owners]
    return scopes, room_mute_values(room.mutes, excepted, sources_of(target.source), is_muted=muting)


def _producers_of_source(owner: Participant, source: Source | None) -> list[Producer]:
    return [producer for producer in owner.producers.values() if source in (None, producer.source)]


def _find_producer(room: Room, actor: Principal, id: str) -> Producer | None:
    """Return the producer with this id that the actor may see, or None. The operator sees all producers."""
    participant = room.participants.get(actor.peer)
    return room.media.producers.find_any(id) if participant is None else room.media.find_moderated(participant, id)


def _require_control(actor: Principal, owner: str | None) -> None:
    """Raise ProtocolError forbidden unless the actor is a moderator, or mutes or unmutes only its own tracks.

    `owner` is the peer id of the tracks' publisher, or None if the request affects the whole room.
    """
    if owner != actor.peer and not actor.is_moderator:
        raise ProtocolError("forbidden", need="roomAdmin")
