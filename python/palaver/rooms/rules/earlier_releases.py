"""Rules in the records of releases up to 0.6, which kept values beside the table of decisions, or had no table."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final
from zlib import crc32

import msgspec
from msgspec import Struct, field
from msgspec.structs import replace

from palaver.protocol.types import CallKind
from palaver.rooms.chat_rules import ChatRules
from palaver.rooms.decisions import UNKNOWN_AUTHOR, Decision, Key, Register, Stamp, Table, encode_value, initial_table
from palaver.rooms.rights import GrantChange, ModeratorMutes, RoleAssignment, RoleDemotions, given_grants
from palaver.rooms.rule_values import (
    LOCK,
    PLAN,
    RECORDING,
    PreparedRoomSettings,
    RoomLock,
    RoomOptions,
    SavedRules,
    StoredRules,
    Values,
    setting_values,
)
from palaver.rooms.rules.kinds import deletion_values
from palaver.rooms.rules.room_rules import RuleViews
from palaver.rooms.standings import Standings

if TYPE_CHECKING:
    from palaver.rooms.replica import RoomRecord, Snapshot

CHAT: Final[Key] = "option", "", "chat"


class _SavedRoom(Struct):
    """Body of an entry of the kind "saved room", which releases 0.4 to 0.6 wrote at a planned stop."""

    attributes: dict[str, str]
    lock: RoomLock | None
    mutes: ModeratorMutes
    role_revocations: RoleDemotions
    call: CallKind
    plan: PreparedRoomSettings | None
    returning: dict[str, float]
    chat_rules: ChatRules
    options: RoomOptions
    standings: Standings = field(default_factory=Standings)
    lock_decisions: Register = ()


def add_saved_room(record: StoredRules, body: bytes, until: float) -> StoredRules:
    """Return a record with the rules of a saved room. The record's own lock is at least as new. Raise DecodeError."""
    room = msgspec.msgpack.decode(body, type=_SavedRoom)
    if not record.decisions and room.lock != (room.plan and room.plan.lock):
        record = replace(record, lock=room.lock, decisions=room.lock_decisions or _assume_decided(room.lock, 0, 0))
    removed = dict.fromkeys(room.plan.as_values() if room.plan else ())
    saved = SavedRules(initial_table(removed | _values(room, room.options), 0), room.standings, room.call, until)
    return replace(record, members=record.members.union(room.returning), saved=saved)


def complete_table(snapshot: Snapshot, now: int = 0) -> Table:
    """Return a table with all rules of a snapshot.

    Each value of release 0.5 or earlier rivals any decision, and was made at `now`, in microseconds since the Unix epoch.
    """
    room = snapshot.room
    values = _values(room, room) | ({RECORDING: room.recording} if room.recording else {})
    if snapshot.decisions is not None:
        return initial_table(values, room.epoch) | snapshot.decisions.table
    term, status = crc32(repr(room.term_history).encode()), room.recording_status or room.mix
    times = {RECORDING: status.started if status else 0.0, CHAT: room.chat_rules.mode_changed_at}
    return {key: _assume_decided(value, term, int(times.get(key, 0) * 1e6) or now) for key, value in values.items()}


def record_fields(rules: RuleViews) -> dict[str, Any]:
    """Return the fields of a RoomRecord from which earlier releases read the rules."""
    names = "attributes", "lock", "mutes", "role_revocations", "plan", "chat_rules", "standings", "returning"
    limits = {"max_peers": rules.options.max_peers, "listed_peers": rules.options.listed_peers}
    return {name: getattr(rules, name) for name in names} | limits


def _values(room: RoomRecord | _SavedRoom, options: object) -> Values:
    values = setting_values(room.attributes, options) | deletion_values(room.chat_rules.deletions)
    values |= {key: value for key, value in [(LOCK, room.lock), (PLAN, room.plan)] if value is not None}
    if room.chat_rules.option or room.chat_rules.mode_changed_at:
        values[CHAT] = room.chat_rules.option
    for identity, (role, at) in room.role_revocations.roles.items():
        values["role", identity, ""] = RoleAssignment(role, "", at)
    for identity, (grants, at) in room.role_revocations.grants.items():
        values |= {("grant", identity, name): GrantChange(value, at) for name, value in given_grants(grants).items()}
    for identity, sources in room.mutes.single.items():
        values |= {("mute", identity, source): True for source in sorted(sources)}
    return values | {("room_mute", "", source): exempt for source, exempt in room.mutes.for_all.items()}


def _assume_decided(value: object, term: int, at: int) -> Register:
    return (Decision(Stamp(at, term, f"{UNKNOWN_AUTHOR}{term}"), encode_value(value)),)
