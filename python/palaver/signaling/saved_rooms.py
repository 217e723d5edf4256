"""Rules of rooms that a drain or a shutdown has interrupted, stored until their participants return.

A room that no other node can continue closes with its node. The next room of that name opens with the same lock, attributes,
limits, chat rules, mutes, demotions and promotions. Each former participant passes the lock once. `RoomLocks` keeps the
lock for longer, and through crashes.

Saved rooms are entries of the store for prepared rooms, so every worker and node can reopen them. Earlier releases replicate
these entries without reading them.
"""

from __future__ import annotations

import logging
import math
from collections.abc import Callable, Iterable
from dataclasses import dataclass
from typing import Final

import msgspec
from msgspec import Struct, field
from msgspec.structs import replace

from palaver.protocol.types import CallKind
from palaver.rooms.chat_rules import ChatRules
from palaver.rooms.decisions import Register
from palaver.rooms.entry import NO_RULES, ClosedRoom
from palaver.rooms.jobs import REGISTRY
from palaver.rooms.participant import Participant
from palaver.rooms.rights import ModeratorMutes, RoleDemotions
from palaver.rooms.room import LeaveReason, PreparedRoomSettings, Room, RoomLock, RoomOptions, is_node_recorder
from palaver.rooms.session_manager import SessionManager
from palaver.rooms.standings import RETURN_SECONDS, Standings
from palaver.signaling.prepared_rooms import PreparedRooms
from palaver.signaling.replicated_store import SAVED_ROOM_KIND, ReplicatedEntryStore, VersionedEntry
from palaver.signaling.room_locks import RoomLocks

log = logging.getLogger(__name__)

MAX_RETURNING_WITHOUT_LOCK: Final = 100
"""Maximum number of identities that an unlocked room awaits. Nobody has a lock to pass there, and the list is replicated with
every change of the room."""


class SavedRoom(Struct):
    """Stored attributes of a `Room`, under the same names. A new field needs a default."""

    attributes: dict[str, str]
    lock: RoomLock | None
    mutes: ModeratorMutes
    role_revocations: RoleDemotions
    call: CallKind
    plan: PreparedRoomSettings | None
    returning: dict[str, float]
    chat_rules: ChatRules
    options: RoomOptions  # restored after `chat_rules`, whose mode a changed plan overrides
    standings: Standings = field(default_factory=Standings)
    lock_decisions: Register = ()

    def apply_plan(self, plan: PreparedRoomSettings) -> None:
        """Apply the prepared settings that the operator has changed since the room was saved."""
        before, self.plan = self.plan or PreparedRoomSettings(), plan
        if plan.attributes != before.attributes:
            self.attributes = plan.attributes
        if plan.lock != before.lock:
            self.lock, self.lock_decisions = plan.lock, ()
        self.call = plan.call or self.call
        self.options = self.options.follow(before, plan)


@dataclass(eq=False, repr=False)
class SavedRooms:
    """Keeper of the rules of interrupted rooms. `wall()` returns seconds since the Unix epoch."""

    store: ReplicatedEntryStore
    sessions: SessionManager
    prepared: PreparedRooms
    locks: RoomLocks
    wall: Callable[[], float]

    def __post_init__(self) -> None:
        self.sessions.join_listeners.append(self._on_join)
        self.sessions.leave_listeners.append(self._on_leave)
        self.sessions.close_listeners.append(self._on_close)

    def save(self, rooms: Iterable[Room]) -> None:
        """Store the rules and the participants of rooms that are about to close with this node."""
        entries = []
        for room in rooms:
            self.locks.save(room)
            if not _has_rules(room):
                continue
            for participant in room.participants.values():
                self._await_return(room, participant)
                room.standings.record_leave(participant, room.role_revocations, self.wall(), needs_pass=False)
            timer = room.timers.get("empty")
            seconds = 0.0 if timer is None else min(RETURN_SECONDS, timer.when - self.sessions.now())
            entries.append(_entry(room, max([self.wall() + seconds, *room.returning.values()])))
        self.store.write_behind(entries)

    def find(self, id: str) -> SavedRoom | None:
        """Return the saved rules with which a room would open, or None."""
        entry = self.store.get(SAVED_ROOM_KIND, id)
        if entry is None or not entry.is_active(self.wall()):
            return None
        try:
            saved = msgspec.msgpack.decode(entry.body, type=SavedRoom)
        except msgspec.DecodeError as error:  # written by a newer release
            log.warning("the saved rules of a room cannot be read", extra={"room": id, "reason": str(error)})
            return None
        if (prepared := self.prepared.get(id)) is not None:
            saved.apply_plan(prepared.plan)
        if saved.lock_decisions and (record := self.locks.find(id)) is not None:  # which is at least as new
            saved.lock, saved.lock_decisions = record.lock, record.decisions
        return saved

    def entry_rules(self, id: str) -> ClosedRoom:
        """Return the rules of entry with which a room would open: a recorded lock, or else a saved or prepared one."""
        rules = NO_RULES
        if (saved := self.find(id)) is not None:
            rules = ClosedRoom(saved.lock, saved.returning, saved.role_revocations, saved.standings)
        elif (prepared := self.prepared.get(id)) is not None:
            rules = ClosedRoom(prepared.plan.lock)
        if (record := self.locks.find(id)) is None:
            return rules
        returning = rules.returning | dict.fromkeys(record.members, math.inf)
        return replace(rules, lock=record.lock or rules.lock, returning=returning)

    def restore(self, room: Room) -> None:
        """Move the saved rules, if any, from the store to a room that is opening."""
        if (saved := self.find(room.id)) is None:
            return
        for name in saved.__struct_fields__:
            setattr(room, name, getattr(saved, name))
        room.call = self.prepared.streams.kind_of_call(saved.call)
        room.plan = saved.plan or PreparedRoomSettings()  # without a plan, a token's `roomConfig` would apply
        self.store.write_behind([VersionedEntry(SAVED_ROOM_KIND, room.id, 0, self.wall(), gone=True)])

    def _await_return(self, room: Room, participant: Participant) -> None:
        claims = participant.session.claims
        if claims is None or claims.job or is_node_recorder(claims, room.id):  # jobs and recordings end with the room
            return
        if room.lock is not None or len(room.returning) < MAX_RETURNING_WITHOUT_LOCK:
            room.returning[participant.identity] = self.wall() + RETURN_SECONDS

    def _on_join(self, room: Room, participant: Participant) -> None:
        room.returning.pop(participant.identity, None)
        if room.returning and next(reversed(room.returning.values())) <= self.wall():  # the newest has expired
            room.returning.clear()

    def _on_leave(self, room: Room, participant: Participant, reason: LeaveReason) -> None:
        """Await a participant whose grace period has ended during a drain, when there was no node to resume at."""
        if reason == "timeout" and self.sessions.capacity.is_ending(room.id):
            self._await_return(room, participant)

    def _on_close(self, room: Room) -> None:
        """Save a room that has become empty while participants may still return."""
        if room.returning and _has_rules(room) and (until := max(room.returning.values())) > self.wall():
            self.store.write_behind([_entry(room, until)])


def _has_rules(room: Room) -> bool:
    """Return whether a room has anything that a new room would lack."""
    if room.id.startswith(REGISTRY):
        return False
    is_moderated = (
        room.mutes != ModeratorMutes() or room.role_revocations != RoleDemotions() or room.standings.has_promotions
    )
    return is_moderated or any((room.lock, room.attributes, room.options != RoomOptions(), room.plan))


def _entry(room: Room, until: float) -> VersionedEntry:
    saved = SavedRoom(*(getattr(room, name) for name in SavedRoom.__struct_fields__))
    return VersionedEntry(SAVED_ROOM_KIND, room.id, 0, until, body=msgspec.msgpack.encode(saved))
