"""Enforcement of a room's rules: the effect of each kind of decision on the open room and its participants."""

from collections.abc import Callable, Iterable
from typing import Final, Protocol

from msgspec import Struct
from msgspec.structs import replace

from palaver.protocol.events import YouRole
from palaver.protocol.joins import JoinGrants
from palaver.protocol.webhooks import WebhookActor
from palaver.rooms.decisions import Register, Table
from palaver.rooms.entry import decide_entry
from palaver.rooms.observer import EXTERNAL_ACTOR, OPERATOR
from palaver.rooms.participant import Participant
from palaver.rooms.parts import RoomCopy
from palaver.rooms.rights import OWNER_ENABLED_SOURCES, RANK
from palaver.rooms.room import Room
from palaver.rooms.room_timers import ParticipantUpdateThrottle
from palaver.rooms.rule_values import LOCK, MAX_PEERS, Values
from palaver.rooms.rules.kinds import with_attribute
from palaver.rooms.rules.room_rules import RoomRules, RuleChanges
from palaver.rooms.session import SignalingSession
from palaver.rooms.standings import Standings
from palaver.settings import LiveSettings


class RuleHost(Protocol):
    """Members of the SessionManager that the effects of rules need."""

    settings: LiveSettings
    rooms: dict[str, Room]
    updates: ParticipantUpdateThrottle
    now: Callable[[], float]
    wall: Callable[[], float]

    def kick(self, session: SignalingSession) -> None: ...


class RuleEffect(Struct, frozen=True):
    """New values for an open room, of kinds with the same effect. Some values may be the present ones."""

    room: Room
    host: RuleHost
    values: Values
    by: str
    """Actor for the events: a peer id, or an actor outside the room."""
    is_merge: bool
    remote: RoomCopy | None
    """Other copy of a merge, if there is more of that copy than a table."""

    def store(self) -> None:
        self.room.rules.update_views(self.values)


Effect = Callable[[RuleEffect], None]
"""Function that stores new values, enforces them, and notifies the participants."""


class RuleEnforcer:
    """Applier of the changes that a room's rules return. In a room that is not open, changes only update the rules."""

    def __init__(self, host: RuleHost, note_standings: Callable[[Room], None]) -> None:
        self._host = host
        self._note_standings = note_standings
        self.effects = dict(EFFECTS)
        """Effects by kind of rule. A feature may add the effect of its own kind."""
        self.on_changed: Callable[[Room, Values], None] = lambda room, values: None
        self.on_lock_merged: Callable[[Room, Register], object] = lambda room, decisions: None
        """Called when a room with participants is about to get decisions about its lock from elsewhere."""

    def create(self, now: float) -> RoomRules:
        """Return empty rules whose clock starts at the Unix time. `now` is the monotonic time."""
        host = self._host
        return RoomRules(host.now, host.wall() - now, is_ordered=host.settings.rooms.partition == "refuse")

    def _is_open(self, room: Room) -> bool:
        return room.id in self._host.rooms and self._host.rooms[room.id].rules is room.rules

    def merge(
        self, room: Room, theirs: Table, remote: RoomCopy | None = None, participant: Participant | None = None
    ) -> None:
        """Apply the decisions of another copy, and report the overruled ones. `remote` is the whole copy, if known."""
        room.rules.is_ordered = self._host.settings.rooms.partition == "refuse"  # the setting can be reloaded
        profile = None if participant is None else participant.decisions or {}
        changes = room.rules.compare(theirs, profile, has_participants=remote is not None)
        for key in (LOCK, MAX_PEERS) if room.participants else ():
            if key in changes.registers and changes.registers[key] != (before := room.rules.table.get(key, ())):
                room.rules.checked.setdefault(key, before)
                if key == LOCK:
                    self.on_lock_merged(room, changes.registers[key])
        self.enforce(room, changes, EXTERNAL_ACTOR, participant, remote)
        for author, decision in changes.overruled if self._is_open(room) else ():
            by = WebhookActor(author, OPERATOR if author == OPERATOR else room.peer_of.get(author, ""))
            room.observe("decision_overruled", by=by, details=decision)

    def merge_standings(self, room: Room, theirs: Standings, their_table: Table) -> None:
        """Take the standings of another copy, before `merge` takes its table."""
        room.rules.merge_standings(theirs, their_table)
        if self._is_open(room):
            room.trim_standings(self._host.wall())
            self._note_standings(room)

    def enforce(
        self,
        room: Room,
        changes: RuleChanges,
        by: str | None,
        participant: Participant | None,
        remote: RoomCopy | None = None,
    ) -> None:
        """Enter changes into their table, run their effects unless `by` is None, and mark them for replication."""
        if not changes.registers:
            return
        rules = room.rules
        rules.commit(changes)
        if by is None or not self._is_open(room):
            rules.update_views(changes.values)
        else:
            groups: dict[Effect, Values] = {}
            for key, value in changes.values.items():
                groups.setdefault(self.effects.get(key[0], RuleEffect.store), {})[key] = value
            for effect, values in groups.items():
                effect(RuleEffect(room, self._host, values, by, changes.is_merge, remote))
        if participant is not None:
            rules.trim(changes)
            participant.decisions = changes.table
            participant.session.mark_changed()
        elif self._is_open(room):  # a kick may have closed the room
            room.mark_rules_changed([*rules.trim(changes), *changes.registers])
            self._note_standings(room)
            self.on_changed(room, changes.values)


def _kick(change: RuleEffect) -> None:
    for _, peer, _ in change.values:
        if (participant := change.room.participants.get(peer)) is not None:
            change.host.kick(participant.session)


def _lock(change: RuleEffect) -> None:
    room, before = change.room, change.room.lock
    change.store()
    if room.lock != before:
        if room.lock is None:
            room.rules.end_admissions()
        room.announce_lock(change.by)


def _remove_admission(change: RuleEffect) -> None:
    """Shorten the lock's list, also that of a lock which has won a merge. The lock keeps its author."""
    change.store()
    rules = change.room.rules
    removed = {who for (_, who, name), value in change.values.items() if value and name == "lock"}
    if rules.lock is not None and removed & rules.lock.admit:
        author = rules.table[LOCK][-1].stamp.author
        change.room.decide({LOCK: replace(rules.lock, admit=rules.lock.admit - removed)}, author, change.by)


def _assign_roles(change: RuleEffect) -> None:
    room, now = change.room, change.host.wall()
    change.store()
    for (_, identity, _), assigned in change.values.items():
        participant = room.find_participant(identity)
        if participant is None or (claims := participant.session.claims) is None:
            continue
        role = assigned.role
        if participant.peer != assigned.peer:  # another session, whose token may be newer or weaker
            at_join = decide_entry(claims, room.rules, None, now).role
            role = max(at_join, min(participant.role, role, key=RANK.__getitem__), key=RANK.__getitem__)
        has_changed = room.set_role(participant, role, change.by)
        if role == "observer" and (has_changed or not change.is_merge):
            room.return_to_audience(participant)
        if role == assigned.role:
            room.rules.record_role(participant, claims, now)
    room.rules.trim_standings(room.peer_of, now)


def _change_grants(change: RuleEffect) -> None:
    room = change.room
    change.store()
    for participant in _participants(change):
        token = participant.session.token_claims
        if token is not None and (overrides := room.role_revocations.overrides_of(token)) is not None:
            before = participant.effective_grants
            room.override_grants(participant, overrides.grants or JoinGrants(), overrides.cutoff, change.by)
            if (grants := participant.effective_grants) != before:
                room.notify(YouRole(participant.role, grants, change.by), to=participant.peer)


def _mute(change: RuleEffect) -> None:
    room, before = change.room, change.room.mutes.copy()
    with room.negotiation.muting(change.by):
        change.store()
    room.announce_mutes(before, change.by)
    for producer in room.media.producers if change.is_merge else ():  # a request chooses its producers
        is_muted = room.mutes.covers(producer.identity, producer.source)
        was_muted = before.covers(producer.identity, producer.source)
        if is_muted != producer.paused_by_moderator and (is_muted or was_muted):
            stays_paused = not is_muted and producer.source in OWNER_ENABLED_SOURCES
            room.media.set_paused(producer, change.by, self_bit=stays_paused or None, moderator_bit=is_muted)


def _change_settings(change: RuleEffect) -> None:
    room = change.room
    before = room.attributes, room.options
    change.store()
    if (room.attributes, room.options) != before:
        room.announce_settings(change.by)


def _delete_messages(change: RuleEffect) -> None:
    known = change.room.chat_rules.deletions if change.is_merge else []
    change.store()
    for deletion in change.room.chat_rules.deletions if change.is_merge else change.values.values():
        if deletion not in known:
            change.room.messages.delete(deletion, change.by)


def _change_profile(change: RuleEffect) -> None:
    for participant in _participants(change):
        name, attributes = participant.name, participant.attributes
        for (kind, _, key), value in change.values.items():
            if kind == "participant_name":
                name = value
            else:
                attributes = with_attribute(attributes, key, value)
        if (name, attributes) != (participant.name, participant.attributes):
            change.room.update_participant(participant, name, attributes, change.by)
            change.host.updates.report(change.room, participant, change.by)


def _participants(change: RuleEffect) -> Iterable[Participant]:
    return filter(None, map(change.room.find_participant, dict.fromkeys(identity for _, identity, _ in change.values)))


EFFECTS: Final[dict[str, Effect]] = {
    "kick": _kick,
    "option": _change_settings,
    "attribute": _change_settings,
    "lock": _lock,
    "removal": _remove_admission,
    "role": _assign_roles,
    "grant": _change_grants,
    "room_mute": _mute,
    "mute": _mute,
    "deletion": _delete_messages,
    "participant_name": _change_profile,
    "participant_attribute": _change_profile,
}
"""Effects by kind of rule. The values of other kinds are only stored."""
