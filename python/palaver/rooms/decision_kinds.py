"""Kinds of decisions, and the merge that gives a room the decisions of another copy of it.

A kind is one row of KINDS. The code that makes such a decision must call `Room.decide`, even if the value stays the same.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from functools import partial
from typing import Any, Final, NamedTuple, cast
from zlib import crc32

import msgspec
from msgspec import Struct

from palaver.protocol.events import Deletion, YouRole
from palaver.protocol.joins import JoinGrants
from palaver.protocol.types import Source
from palaver.protocol.webhooks import SOURCES, WebhookActor, WebhookDecision
from palaver.rooms.decisions import Decision, Key, Register, Stamp, Table, encode_value, merge_tables, resolve, trim
from palaver.rooms.entry import decide_entry
from palaver.rooms.observer import EXTERNAL_ACTOR, OPERATOR
from palaver.rooms.participant import Participant
from palaver.rooms.replica import RoomRecord, Snapshot, room_record
from palaver.rooms.rights import OWNER_ENABLED_SOURCES, RANK, GrantChange, RoleAssignment, given_grants
from palaver.rooms.room import (
    MAX_DECISIONS,
    MAX_PARTICIPANT_DECISIONS,
    OPTION_KEYS,
    RECORDING,
    PreparedRoomSettings,
    Room,
    RoomLock,
    is_node_recorder,
    merge_locks,
)
from palaver.rooms.session_manager import SessionManager

UNKNOWN_AUTHOR: Final = "\0"
"""Prefix of the author of a value from release 0.5 or earlier. No identity begins with it."""

Entry = tuple[str, Any, Any]
"""Participant and name of a key, and the key's value."""


class DecisionMerger(Struct, frozen=True):
    """Merge of other copies' decisions into `room`. `remote` is the other copy, if there is more of it than a table."""

    room: Room
    manager: SessionManager
    remote: Snapshot | None = None

    def merge(self, theirs: Table, before_apply: Callable[[set[Key], set[Key]], None] | None = None) -> None:
        """Merge a table into the room's, apply the result, and report overruled decisions.

        `before_apply` gets the keys whose value is outdated in the room, and those whose value is outdated in `theirs`.
        """
        room, ours = self.room, self.room.decisions
        room.set_decisions(trim(merge_tables(ours, theirs), MAX_DECISIONS))
        # Values without a decision, such as those of a prepared room, count only if neither copy has a decision.
        local, remote = _undecided(room_record(room), 1), {}
        if self.remote is not None:  # of two rooms that have opened independently, the older one prevails
            remote = _undecided(self.remote.room, 2 if self.remote.room.epoch < room.log.epoch else 0)
        unequal = {key for key in ours if self.remote and (key in local) != (key in remote)}
        self._settle(local | ours, remote | theirs, unequal, before_apply)

    def merge_participant(self, participant: Participant, theirs: Table | None) -> None:
        """Merge the decisions about the name and the attributes of one session."""
        if theirs and theirs != (ours := participant.decisions or {}):
            participant.decisions = trim(merge_tables(ours, theirs), MAX_PARTICIPANT_DECISIONS)
            self.room.mark_changed(participant.peer)
            self._settle(ours, theirs, set(), None)

    def _settle(
        self, ours: Table, theirs: Table, unequal: set[Key], before_apply: Callable[[set[Key], set[Key]], None] | None
    ) -> None:
        changes: dict[str, list[Entry]] = {name: [] for name in KINDS}
        outdated = set[Key](), set[Key]()
        overruled = []
        for key, register in merge_tables(ours, theirs).items():
            sides = ours.get(key, ()), theirs.get(key, ())
            if key[0] not in KINDS or (
                register == sides[0] and key not in unequal and (not self.remote or register == sides[1])
            ):
                continue
            kind = KINDS[key[0]]
            value = self._resolve(kind, register)
            changes[key[0]].append((key[1], key[2], value))
            kept, rivals = kind.show(value), [*register]
            for side, keys in zip(sides, outdated, strict=True):
                if side:  # a decision that had already lost in its copy was reported there
                    in_force = kind.show(self._resolve(kind, side))
                    rivals = [rival for rival in rivals if rival not in side or kind.shown(rival) == in_force]
                    keys.update([key] if in_force != kept else [])
            overruled += [(key, rival, kept) for rival in rivals if kind.shown(rival) != kept]
        if before_apply is not None:
            before_apply(*outdated)
        for name, entries in changes.items():
            if entries:
                KINDS[name].apply(self, entries)
        for entry in overruled:
            self._report(*entry)

    def _resolve(self, kind: Kind, register: Register) -> Any:
        """Return a register's value. With `refuse`, a majority has accepted each known decision, so the last one applies."""
        is_ordered = self.manager.settings.rooms.partition == "refuse" and not any(
            decision.stamp.author.startswith(UNKNOWN_AUTHOR) for decision in register
        )
        return resolve(register, kind.decode, None if is_ordered else kind.stricter)

    def _report(self, key: Key, decision: Decision, kept: Any) -> None:
        (name, identity, detail), author = key, decision.stamp.author
        if author and not author.startswith(UNKNOWN_AUTHOR):
            detail = SOURCES[cast(Source, detail)] if name.endswith("mute") else detail
            value, kept = (None, None) if name == "state" else (KINDS[name].shown(decision), kept)
            details = WebhookDecision(name, value, kept, identity, detail)
            by = WebhookActor(author, OPERATOR if author == OPERATOR else self.room.peer_of.get(author, ""))
            self.room.observe("decision_overruled", by=by, details=details)

    # --- application of merged values ---

    def _set_kicks(self, entries: list[Entry]) -> None:
        for peer, _, _ in entries:
            if (participant := self.room.participants.get(peer)) is not None:
                self.manager.kick(participant.session)

    def _set_roles(self, entries: list[Entry]) -> None:
        room, now = self.room, self.manager.wall()
        for identity, _, assigned in entries:
            room.role_revocations.assign(identity, assigned)
            participant = room.find_participant(identity)
            if participant is None or (claims := participant.session.claims) is None:
                continue
            role = assigned.role
            if participant.peer != assigned.peer:  # another session, whose token may be newer or weaker
                at_join = decide_entry(claims, room, None, now).role
                role = max(at_join, min(participant.role, role, key=RANK.__getitem__), key=RANK.__getitem__)
            if room.set_role(participant, role, by=EXTERNAL_ACTOR) and role == "observer":
                room.return_to_audience(participant)
            if role == assigned.role:
                room.standings.record_role(participant, claims, now)

    def _set_grants(self, entries: list[Entry]) -> None:
        room = self.room
        for identity, name, change in entries:
            room.role_revocations.change_grant(identity, name, change)
        for participant in filter(None, map(room.find_participant, {identity: None for identity, _, _ in entries})):
            token = participant.session.token_claims
            if token is not None and (overrides := room.role_revocations.overrides_of(token)) is not None:
                before = participant.effective_grants
                room.override_grants(participant, overrides.grants or JoinGrants(), overrides.made_at, EXTERNAL_ACTOR)
                if (grants := participant.effective_grants) != before:
                    room.notify(YouRole(participant.role, grants, EXTERNAL_ACTOR), to=participant.peer)

    def _set_mutes(self, entries: list[Entry]) -> None:
        room, before = self.room, self.room.mutes.copy()
        with room.muting(by=EXTERNAL_ACTOR):
            for entry in entries:
                room.mutes.assign(*entry)
        for producer in room.media.producers:
            is_muted = room.mutes.covers(producer.identity, producer.source)
            if is_muted != producer.paused_by_moderator and (
                is_muted or before.covers(producer.identity, producer.source)
            ):
                stays_paused = not is_muted and producer.source in OWNER_ENABLED_SOURCES
                room.media.set_paused(producer, EXTERNAL_ACTOR, self_bit=stays_paused or None, moderator_bit=is_muted)

    def _set_recording(self, entries: list[Entry]) -> None:
        """Stop all other recordings, and continue the wanted one unless its recorder has left this copy."""
        room, remote, wanted = self.room, self.remote, entries[0][2] or ""
        if wanted != room.recording.requested_id and wanted:
            if remote is None or remote.room.recording != wanted:
                return
            if any(
                record.identity == wanted and record.peer in room.departed.reasons for record in remote.participants
            ):
                return
            status = remote.room.recording_status or remote.room.mix
            self.manager.index.record(room, wanted, status, remote.room.recording_store)
        elif not wanted:
            room.recording.request("")
        for recorder in [room.participants[peer] for peer in sorted(room.recorders)]:
            if (
                recorder.identity != wanted
                and (claims := recorder.session.claims)
                and is_node_recorder(claims, room.id)
            ):
                self.manager.kick(recorder.session)

    def _set_options(self, entries: list[Entry]) -> None:
        room, values = self.room, {OPTION_KEYS[name]: value for _, name, value in entries if name in OPTION_KEYS}
        options = msgspec.structs.replace(room.options, **values)
        room.update_settings(room.attributes, options, EXTERNAL_ACTOR, self.manager.wall())

    def _set_attributes(self, entries: list[Entry]) -> None:
        room = self.room
        room.update_settings(_with(room.attributes, entries), room.options, EXTERNAL_ACTOR, self.manager.wall())

    def _set_profile(self, entries: list[Entry], *, is_name: bool) -> None:
        if (participant := self.room.find_participant(entries[0][0])) is None:
            return
        before = participant.name, participant.attributes
        after = (entries[0][2], before[1]) if is_name else (before[0], _with(before[1], entries))
        if after != before:
            self.room.update_participant(participant, after[0], after[1], EXTERNAL_ACTOR)
            self.manager.updates.report(self.room, participant, EXTERNAL_ACTOR)

    def _delete_messages(self, entries: list[Entry]) -> None:
        for _, _, deletion in entries:
            if deletion not in self.room.chat_rules.deletions:
                self.room.messages.delete(deletion, by=EXTERNAL_ACTOR)


def _with(attributes: dict[str, str], entries: list[Entry]) -> dict[str, str]:
    changed = attributes | {name: value for _, name, value in entries}
    return {name: value for name, value in changed.items() if value is not None}


def _stricter_grant(one: GrantChange, other: GrantChange) -> GrantChange:
    if isinstance(one.value, tuple) and isinstance(other.value, tuple):  # no sources stand for all sources
        common = tuple(source for source in one.value if source in other.value)
        return GrantChange(common or other.value or one.value, other.made_at)
    return GrantChange(one.value if one.value is False or other.value is None else other.value, other.made_at)


class Kind(NamedTuple):
    type: Any
    apply: Callable[[DecisionMerger, list[Entry]], object]
    """Function that gives the room the merged values. Some may be the present ones."""
    fields: tuple[str, ...] = ()
    """Fields of a RoomRecord or ParticipantRecord that the decisions change."""
    read: Callable[[RoomRecord], Iterable[Entry]] = lambda room: ()
    """Function that returns a room's present values, except defaults."""
    stricter: Callable[[Any, Any], Any] | None = None
    """Function that combines an earlier and a later right. None for data, where the later value wins."""
    show: Callable[[Any], Any] = msgspec.to_builtins
    """Function that returns a value for `decision_overruled`. Decisions that look the same do not conflict."""

    def decode(self, value: bytes) -> Any:
        return msgspec.msgpack.decode(value, type=self.type)

    def shown(self, decision: Decision) -> Any:
        return self.show(self.decode(decision.value))


# fmt: off
KINDS: Final[dict[str, Kind]] = {
    "kick": Kind(bool, DecisionMerger._set_kicks),
    "lock": Kind(
        RoomLock | None, lambda merger, entries: merger.room.set_lock(entries[0][2], by=EXTERNAL_ACTOR), ("lock",),
        lambda room: [("", "", room.lock)], merge_locks, lambda lock: lock and msgspec.to_builtins(lock.as_webhook()),
    ),
    "role": Kind(
        RoleAssignment, DecisionMerger._set_roles, ("role", "role_revocations", "standings"),
        lambda room: [(who, "", RoleAssignment(role, "", at)) for who, (role, at) in room.role_revocations.roles.items()],
        lambda one, other: min(other, one, key=lambda assigned: RANK[assigned.role]), lambda assigned: assigned.role,
    ),
    "grant": Kind(
        GrantChange, DecisionMerger._set_grants, ("grants", "role_revocations"),
        lambda room: [
            (who, name, GrantChange(value, at))
            for who, (grants, at) in room.role_revocations.grants.items() for name, value in given_grants(grants).items()
        ],
        _stricter_grant, lambda change: change.value,
    ),
    "room_mute": Kind(
        frozenset[str] | None, DecisionMerger._set_mutes, ("mutes",),
        lambda room: [("", source, exempt) for source, exempt in room.mutes.for_all.items()],
        lambda one, other: other if one is None else one if other is None else one & other,
        lambda exempt: None if exempt is None else sorted(exempt),
    ),
    "mute": Kind(
        bool, DecisionMerger._set_mutes, ("mutes",),
        lambda room: [(who, source, True) for who, sources in room.mutes.single.items() for source in sorted(sources)], max,
    ),
    "recording": Kind(
        str | None, DecisionMerger._set_recording, ("recording", "recording_status", "recording_store", "mix"),
        lambda room: [("", "", room.recording or None)],
    ),
    "option": Kind(
        int | str | None, DecisionMerger._set_options, ("max_peers", "listed_peers", "chat_rules"),
        lambda room: [("", "maxPeers", room.max_peers), ("", "listedPeers", room.listed_peers),
                      ("", "chat", room.chat_rules.option)],
    ),
    "deletion": Kind(
        Deletion, DecisionMerger._delete_messages, ("chat_rules",),
        lambda room: [(entry.identity, f"{entry.until}/{entry.id}", entry) for entry in room.chat_rules.deletions],
    ),
    "attribute": Kind(
        str | None, DecisionMerger._set_attributes, ("attributes",),
        lambda room: [("", name, value) for name, value in room.attributes.items()],
    ),
    # The plan only records which prepared settings the room has applied, so that it does not apply them again.
    "plan": Kind(
        PreparedRoomSettings, lambda merger, entries: merger.room.set_plan(entries[0][2]), ("plan",),
        lambda room: [("", "", room.plan)], show=lambda plan: None,
    ),
    "state": Kind(str, lambda merger, entries: None),  # an application's private values, which exist only in the table
    "participant_name": Kind(str, partial(DecisionMerger._set_profile, is_name=True), ("name",)),
    "participant_attribute": Kind(str | None, partial(DecisionMerger._set_profile, is_name=False), ("attributes",)),
}
"""Kinds of decisions by name, in the order in which a merge applies them."""
# fmt: on


def _values(room: RoomRecord) -> Iterator[tuple[Key, bytes]]:
    for name, kind in KINDS.items():
        yield from (((name, who, key), encode_value(value)) for who, key, value in kind.read(room) if value is not None)


def _undecided(room: RoomRecord, rank: int) -> Table:
    return {key: (Decision(Stamp(rank, 0, ""), value),) for key, value in _values(room)}


def assume_decided(room: RoomRecord, now: int = 0) -> Table:
    """Return a table for a room of release 0.5 or earlier, in which each value is the rival of any decision.

    `now` is the assumed time of the decisions, in microseconds since the Unix epoch.
    """
    term, status, chat = (
        crc32(repr(room.term_history).encode()),
        room.recording_status or room.mix,
        ("option", "", "chat"),
    )
    times = {RECORDING: status.started if status else 0.0, chat: room.chat_rules.mode_changed_at}
    values = dict([(chat, encode_value(None))] if times[chat] else []) | dict(_values(room))
    return {
        key: (Decision(Stamp(int(times.get(key, 0) * 1e6) or now, term, f"{UNKNOWN_AUTHOR}{term}"), value),)
        for key, value in values.items()
    }
