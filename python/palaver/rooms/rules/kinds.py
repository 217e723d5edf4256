"""Kinds of rules. Each has a type, a rule for conflicts, a place in `RuleViews`, and an effect on the open room."""

from __future__ import annotations

from collections.abc import Iterable
from typing import TYPE_CHECKING, Any, ClassVar, Final

import msgspec
from msgspec import Struct
from msgspec.structs import replace

from palaver.protocol.events import Deletion, YouRole
from palaver.protocol.joins import JoinGrants
from palaver.protocol.types import Source
from palaver.rooms.entry import decide_entry
from palaver.rooms.participant import Participant
from palaver.rooms.rights import (
    MAX_REVOCATIONS,
    OWNER_ENABLED_SOURCES,
    RANK,
    GrantChange,
    ModeratorMutes,
    RoleAssignment,
)
from palaver.rooms.room import Room, is_node_recorder
from palaver.rooms.rule_values import LOCK, OPTION_KEYS, RECORDING, PreparedRoomSettings, RoomLock, Values, merge_locks

if TYPE_CHECKING:
    from palaver.rooms.replica import Snapshot
    from palaver.rooms.rules.room_rules import RuleViews
    from palaver.rooms.session_manager import SessionManager


class RuleChange(Struct, frozen=True):
    """New values for an open room, of kinds with the same effect. Some values may be the present ones."""

    room: Room
    manager: SessionManager
    values: Values
    by: str
    """Actor for the events: a peer id, or an actor outside the room."""
    is_merge: bool
    remote: Snapshot | None
    """Other copy of a merge, if there is more of that copy than a table."""

    def store(self) -> None:
        self.room.rules.update_views(self.values)


class Kind:
    """Base class of the kinds of rules. `who` and `name` are the second and third part of a key."""

    type: ClassVar[Any]
    is_right = False
    """Whether rival decisions of several authors give the `stricter` value, and not the later one."""
    is_saved = True
    """Whether the rule outlasts a planned stop."""

    def stricter(self, earlier: Any, later: Any) -> Any:
        return later

    def show(self, value: Any) -> Any:
        """Return a value for `decision_overruled`. Decisions that look the same do not conflict."""
        return msgspec.to_builtins(value)

    def store(self, rules: RuleViews, who: str, name: Any, value: Any) -> None:
        """Put a value into its view, if the kind has one."""

    def is_deleted(self, rules: RuleViews, who: str, name: Any, value: Any) -> bool:
        """Return whether a key only serves merges, so that the room stays the same without the key."""
        return False

    @staticmethod
    def apply(change: RuleChange) -> None:
        """Store the values, enforce them, and notify the participants."""
        change.store()

    def decode(self, value: bytes) -> Any:
        return msgspec.msgpack.decode(value, type=self.type)


class Kick(Kind):
    type, is_saved = bool, False

    def is_deleted(self, rules: RuleViews, who: str, name: str, value: bool) -> bool:
        return True

    @staticmethod
    def apply(change: RuleChange) -> None:
        for _, peer, _ in change.values:
            if (participant := change.room.participants.get(peer)) is not None:
                change.manager.kick(participant.session)


class Lock(Kind):
    type, is_right = RoomLock | None, True

    def stricter(self, earlier: RoomLock | None, later: RoomLock | None) -> RoomLock | None:
        return merge_locks(earlier, later)

    def show(self, value: RoomLock | None) -> Any:
        return value and msgspec.to_builtins(value.as_webhook())

    def store(self, rules: RuleViews, who: str, name: str, value: RoomLock | None) -> None:
        rules.lock = value

    @staticmethod
    def apply(change: RuleChange) -> None:
        room, before = change.room, change.room.lock
        change.store()
        if room.lock != before:
            if room.lock is None:
                room.standings.end_admissions()
            room.announce_lock(change.by)


class Removal(Kind):
    """Loss of an identity's admission. The key's name says what had admitted the identity: "lock" or "invitation"."""

    type, is_right = bool, True

    def stricter(self, earlier: bool, later: bool) -> bool:
        return earlier or later

    def store(self, rules: RuleViews, who: str, name: str, value: bool) -> None:
        rules.removed.pop((who, name), None)
        if value:
            rules.removed[who, name] = None
        if len(rules.removed) > MAX_REVOCATIONS:
            del rules.removed[next(iter(rules.removed))]

    def is_deleted(self, rules: RuleViews, who: str, name: str, value: bool) -> bool:
        return (who, name) not in rules.removed

    @staticmethod
    def apply(change: RuleChange) -> None:
        """Shorten the lock's list, also that of a lock which has won a merge. The lock keeps its author."""
        change.store()
        rules = change.room.rules
        removed = {who for (_, who, name), value in change.values.items() if value and name == "lock"}
        if rules.lock is not None and removed & rules.lock.admit:
            author = rules.table[LOCK][-1].stamp.author
            rules.decide({LOCK: replace(rules.lock, admit=rules.lock.admit - removed)}, author, change.by)


class AssignedRole(Kind):
    type, is_right = RoleAssignment, True

    def stricter(self, earlier: RoleAssignment, later: RoleAssignment) -> RoleAssignment:
        return earlier if RANK[earlier.role] < RANK[later.role] else later

    def show(self, value: RoleAssignment) -> str:
        return value.role

    def store(self, rules: RuleViews, who: str, name: str, value: RoleAssignment) -> None:
        rules.role_revocations.assign(who, value)

    def is_deleted(self, rules: RuleViews, who: str, name: str, value: RoleAssignment) -> bool:
        return who not in rules.role_revocations.roles and who not in rules.standings.by_identity

    @staticmethod
    def apply(change: RuleChange) -> None:
        room, now = change.room, change.manager.wall()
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
                room.standings.record_role(participant, claims, now)
        room.standings.trim(room.peer_of, now)


class Grant(Kind):
    type, is_right = GrantChange, True

    def stricter(self, earlier: GrantChange, later: GrantChange) -> GrantChange:
        if isinstance(earlier.value, tuple) and isinstance(later.value, tuple):  # no sources stand for all sources
            common = tuple(source for source in earlier.value if source in later.value)
            return replace(later, value=common or later.value or earlier.value)
        return replace(later, value=earlier.value) if earlier.value is False or later.value is None else later

    def show(self, value: GrantChange) -> Any:
        return value.value

    def store(self, rules: RuleViews, who: str, name: str, value: GrantChange) -> None:
        rules.role_revocations.change_grant(who, name, value)

    def is_deleted(self, rules: RuleViews, who: str, name: str, value: GrantChange) -> bool:
        return who not in rules.role_revocations.grants

    @staticmethod
    def apply(change: RuleChange) -> None:
        room = change.room
        change.store()
        for participant in _participants(change):
            token = participant.session.token_claims
            if token is not None and (overrides := room.role_revocations.overrides_of(token)) is not None:
                before = participant.effective_grants
                room.override_grants(participant, overrides.grants or JoinGrants(), overrides.cutoff, change.by)
                if (grants := participant.effective_grants) != before:
                    room.notify(YouRole(participant.role, grants, change.by), to=participant.peer)


class Mute(Kind):
    """Mute of one identity's track source."""

    type: ClassVar[Any] = bool
    is_right = True

    def stricter(self, earlier: Any, later: Any) -> Any:
        return earlier or later

    def store(self, rules: RuleViews, who: str, name: Source, value: Any) -> None:
        rules.mutes.assign(who, name, value)

    def is_deleted(self, rules: RuleViews, who: str, name: Source, value: Any) -> bool:
        return bool(who) and name not in rules.mutes.single.get(who, ())

    @staticmethod
    def apply(change: RuleChange) -> None:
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


class RoomMute(Mute):
    """Mute of everybody's track source. The value has the exempt identities."""

    type = frozenset[str] | None

    def stricter(self, earlier: frozenset[str] | None, later: frozenset[str] | None) -> frozenset[str] | None:
        if earlier is None or later is None:
            return later if earlier is None else earlier
        return earlier & later

    def show(self, value: frozenset[str] | None) -> list[str] | None:
        return None if value is None else sorted(value)


def mute_values(mutes: ModeratorMutes, identity: str, sources: Iterable[Source], *, is_muted: bool) -> Values:
    """Return the values that mute or unmute track sources of one identity."""
    values: Values = {}
    for source in sources:
        values["mute", identity, source] = is_muted
        if not is_muted and source in mutes.for_all and identity not in mutes.for_all[source]:
            values["room_mute", "", source] = mutes.for_all[source] | {identity}
    return values


def room_mute_values(mutes: ModeratorMutes, exempt: set[str], sources: Iterable[Source], *, is_muted: bool) -> Values:
    """Return the values that mute or unmute track sources of all present and future participants except `exempt`."""
    values: Values = {}
    for source in sources:
        values["room_mute", "", source] = frozenset(exempt) if is_muted else None
        for identity in () if is_muted else (*mutes.single, *sorted(exempt)):
            stays_muted = identity in exempt and mutes.covers(identity, source)
            if stays_muted != (source in mutes.single.get(identity, ())):
                values["mute", identity, source] = stays_muted
    return values


class Recording(Kind):
    type, is_saved = str | None, False

    @staticmethod
    def apply(change: RuleChange) -> None:
        """Stop all other recordings, and continue the wanted one unless its recorder has left this copy."""
        room, remote, wanted = change.room, change.remote, change.values[RECORDING]
        if not wanted:
            room.recording.request("")
        elif wanted != room.recording.requested_id:
            if remote is None or remote.room.recording != wanted:
                return
            recorders = (record.peer for record in remote.participants if record.identity == wanted)
            if not room.departed.reasons.keys().isdisjoint(recorders):
                return
            change.manager.index.record(room, wanted, remote.room.recording_status, remote.room.recording_store)
        for session in [room.participants[peer].session for peer in sorted(room.recorders)]:
            if (claims := session.claims) and claims.identity != wanted and is_node_recorder(claims, room.id):
                change.manager.kick(session)


class Setting(Kind):
    """Base class of the kinds that `roomUpdated` announces."""

    @staticmethod
    def apply(change: RuleChange) -> None:
        room = change.room
        before = room.attributes, room.options
        change.store()
        if (room.attributes, room.options) != before:
            room.announce_settings(change.by)


class Option(Setting):
    type = int | str | None

    def store(self, rules: RuleViews, who: str, name: str, value: Any) -> None:
        if name in OPTION_KEYS:
            rules.options = replace(rules.options, **{OPTION_KEYS[name]: value})
        if name == "chat":
            rules.chat_rules = replace(rules.chat_rules, mode=value or "participants")


class Attribute(Setting):
    type = str | None

    def store(self, rules: RuleViews, who: str, name: str, value: str | None) -> None:
        rules.attributes = _with(rules.attributes, name, value)

    def is_deleted(self, rules: RuleViews, who: str, name: str, value: str | None) -> bool:
        return value is None and (rules.plan is None or name not in rules.plan.attributes)


class MessageDeletion(Kind):
    type = Deletion

    def store(self, rules: RuleViews, who: str, name: str, value: Deletion) -> None:
        rules.chat_rules = rules.chat_rules.with_deletion(value)

    def is_deleted(self, rules: RuleViews, who: str, name: str, value: Deletion) -> bool:
        return value not in rules.chat_rules.deletions

    @staticmethod
    def apply(change: RuleChange) -> None:
        known = change.room.chat_rules.deletions if change.is_merge else []
        change.store()
        for deletion in change.room.chat_rules.deletions if change.is_merge else change.values.values():
            if deletion not in known:
                change.room.messages.delete(deletion, change.by)


def deletion_values(deletions: Iterable[Deletion]) -> Values:
    return {("deletion", deletion.identity, f"{deletion.until}/{deletion.id}"): deletion for deletion in deletions}


class Plan(Kind):
    """Prepared settings that the room has applied, so that it does not apply them again."""

    type = PreparedRoomSettings

    def show(self, value: PreparedRoomSettings) -> None:
        return None

    def store(self, rules: RuleViews, who: str, name: str, value: PreparedRoomSettings) -> None:
        rules.plan = value


class State(Kind):
    """Private value of an application, which exists only in the table."""

    type, is_saved = str, False

    def is_deleted(self, rules: RuleViews, who: str, name: str, value: str) -> bool:
        return not value


class Profile(Kind):
    """Name or attribute of a session, which has a table of its own."""

    type = str | None

    def is_deleted(self, rules: RuleViews, who: str, name: str, value: str | None) -> bool:
        return value is None

    @staticmethod
    def apply(change: RuleChange) -> None:
        for participant in _participants(change):
            name, attributes = participant.name, participant.attributes
            for (kind, _, key), value in change.values.items():
                if kind == "participant_name":
                    name = value
                else:
                    attributes = _with(attributes, key, value)
            if (name, attributes) != (participant.name, participant.attributes):
                change.room.update_participant(participant, name, attributes, change.by)
                change.manager.updates.report(change.room, participant, change.by)


KINDS: Final[dict[str, Kind]] = {
    "kick": Kick(),
    "option": Option(),
    "attribute": Attribute(),
    "lock": Lock(),
    "removal": Removal(),
    "role": AssignedRole(),
    "grant": Grant(),
    "room_mute": RoomMute(),
    "mute": Mute(),
    "recording": Recording(),
    "deletion": MessageDeletion(),
    "plan": Plan(),
    "state": State(),
    "participant_name": Profile(),
    "participant_attribute": Profile(),
}
"""Kinds of rules by name, in the order in which a merge applies them."""


def _participants(change: RuleChange) -> Iterable[Participant]:
    return filter(None, map(change.room.find_participant, dict.fromkeys(identity for _, identity, _ in change.values)))


def _with(attributes: dict[str, str], name: str, value: str | None) -> dict[str, str]:
    """Return a changed copy of attributes, because queued events refer to the original."""
    changed = attributes | {name: value or ""}
    if value is None:
        del changed[name]
    return changed
