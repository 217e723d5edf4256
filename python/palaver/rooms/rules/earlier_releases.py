"""Rules in the rooms that releases 0.4 to 0.6 have saved, which stored values instead of a table of decisions."""

from typing import Final

import msgspec
from msgspec import Struct, field
from msgspec.structs import replace

from palaver.protocol.types import CallKind
from palaver.rooms.chat_rules import ChatRules
from palaver.rooms.decisions import UNKNOWN_AUTHOR, Decision, Key, Register, Stamp, encode_value, initial_table
from palaver.rooms.rights import GrantChange, ModeratorMutes, RoleAssignment, RoleDemotions, given_grants
from palaver.rooms.rule_values import (
    LOCK,
    PLAN,
    PreparedRoomSettings,
    RoomLock,
    RoomOptions,
    SavedRules,
    StoredRules,
    Values,
    setting_values,
)
from palaver.rooms.rules.kinds import deletion_values
from palaver.rooms.standings import Standings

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
        record = replace(record, lock=room.lock, decisions=room.lock_decisions or _assume_decided(room.lock))
    removed = dict.fromkeys(room.plan.as_values() if room.plan else ())
    saved = SavedRules(initial_table(removed | _values(room), 0), room.standings, room.call, until)
    return replace(record, members=record.members.union(room.returning), saved=saved)


def _values(room: _SavedRoom) -> Values:
    values = setting_values(room.attributes, room.options) | deletion_values(room.chat_rules.deletions)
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


def _assume_decided(value: object) -> Register:
    return (Decision(Stamp(0, 0, f"{UNKNOWN_AUTHOR}0"), encode_value(value)),)
