"""Locks of rooms as records at all nodes and on their disks, so that no failure opens a locked room.

A room's owner writes the record in the background, and renews it while the room is locked. The record names the participants, who
may return to a room that has lost its state. Joins cause no write: whoever enters a locked room can pass its lock again.
The record also has the decisions behind the lock, which merge into an open room like those of another copy.
"""

from __future__ import annotations

import math
from collections.abc import Callable, Iterable
from dataclasses import dataclass
from functools import partial
from itertools import chain, islice
from typing import Final

import msgspec
from msgspec import Struct
from msgspec.structs import replace

from palaver.rooms.decision_kinds import UNKNOWN_AUTHOR, DecisionMerger
from palaver.rooms.decisions import Register
from palaver.rooms.participant import Participant
from palaver.rooms.room import LOCK, LeaveReason, Room, RoomLock
from palaver.rooms.session_manager import SessionManager
from palaver.rooms.standings import RETURN_SECONDS
from palaver.rooms.timers import Timer
from palaver.signaling.ports import ClientForwarder
from palaver.signaling.replicated_store import LOCK_KIND, ReplicatedEntryStore, VersionedEntry

OUTAGE_SECONDS: Final = 3600.0
"""Minimum time for which a lock outlasts the loss of its room, or of the contact with its owner, in seconds."""
RENEW_SECONDS: Final = 600.0
"""Approximate interval at which the owner of a locked room renews the record, in seconds."""
WRITE_SECONDS: Final = 0.5
"""Minimum interval between two writes of an open room's record, in seconds. A lock must be recorded within a second."""
CHECK_SECONDS: Final = 60.0
"""Interval at which a record is checked for renewal, outdated members or the end of a partition, in seconds."""
MAX_MEMBERS: Final = 10_000
"""Maximum number of identities in a record. Listed participants come first."""
REVISION_BITS: Final = 11
"""Low bits of an entry's version, which count renewals. The rest is the time of the last decision, so that no renewal of an old
lock replaces a later decision."""


class LockRecord(Struct, frozen=True):
    """Lock of a room, or its lifting, as the body of a stored entry. A new field needs a default."""

    lock: RoomLock | None
    decisions: Register
    members: frozenset[str]
    """Identities that may return to the locked room."""


class _Schedule(Struct):
    """Writes of one open room's record. Times are monotonic seconds."""

    locked_at: float = -math.inf
    """Time at which the room was locked at this node; -inf if it has come here with its lock."""
    written_at: float = -math.inf
    timer: Timer | None = None


@dataclass(eq=False, repr=False)
class RoomLocks:
    """Keeper of the records of locks. The caller must report each room that opens, is taken over, merges or changes its lock."""

    store: ReplicatedEntryStore
    sessions: SessionManager
    cluster: ClientForwarder | None
    wall: Callable[[], float]

    def __post_init__(self) -> None:
        self._schedules: dict[str, _Schedule] = {}
        self.store.subscribe(LOCK_KIND, self._on_entry)
        self.sessions.leave_listeners.append(self._on_leave)
        self.sessions.close_listeners.append(self._on_close)

    def find(self, id: str) -> LockRecord | None:
        """Return the record of a room's lock or of its lifting, or None if the lock has expired or has ended with its room."""
        entry = self.store.get(LOCK_KIND, id)
        if entry is None or not entry.body or not (entry.gone or entry.is_active(self.wall())):
            return None
        return msgspec.msgpack.decode(entry.body, type=LockRecord)

    def opened(self, room: Room) -> None:
        """Give a new room the recorded lock, in place of a prepared or saved one. A lifted lock leaves only its history."""
        if (record := self.find(room.id)) is not None and (record.lock is not None or room.lock is None):
            room.lock, room.lock_decisions = record.lock, record.decisions
            self._await_members(room, record)
        elif room.lock is not None and not room.lock_decisions and (room.plan is None or room.plan.lock != room.lock):
            room.decide(LOCK, room.lock, UNKNOWN_AUTHOR)  # an earlier release has saved the room
        self._stop(room.id)
        self._write(room)

    def restored(self, room: Room) -> None:
        """Bring the record and a room that was taken over or merged up to date with each other."""
        room.returning = {name: until for name, until in room.returning.items() if _is_awaited(room, name)}
        self._stop(room.id)
        self._reconcile(room)
        self._write(room)

    def decided(self, room: Room, before: RoomLock | None) -> None:
        """Record a decision that has replaced the lock `before`."""
        if before is None:
            self._schedules.setdefault(room.id, _Schedule()).locked_at = self.sessions.now()
        self._write_soon(room)

    def save(self, room: Room) -> None:
        """Write the record of a room that is about to close with this node, and keep the record beyond the closing."""
        self._write(room)
        self._stop(room.id)

    def _reconcile(self, room: Room) -> None:
        """Merge the recorded decisions into an open room. An earlier meeting's unlock does not lift a prepared lock."""
        record, before = self.find(room.id), room.lock_decisions
        if record is not None and record.decisions != before and (before or record.lock is not None):
            DecisionMerger(room, self.sessions).merge({LOCK: record.decisions})
            if room.lock_decisions != before:
                self._await_members(room, record)

    def _await_members(self, room: Room, record: LockRecord) -> None:
        absent = sorted(identity for identity in record.members if _is_awaited(room, identity))
        room.returning.update(dict.fromkeys(absent, self.wall() + RETURN_SECONDS))

    def _is_recorded(self, room: Room) -> bool:
        """Return whether the record has the room's lock, and needs no renewal yet. Members are not compared."""
        entry, record = self.store.get(LOCK_KIND, room.id), self.find(room.id)
        if entry is None or record is None:
            return room.lock is None and entry is None
        is_lasting = entry.gone or entry.end > self._deadline(OUTAGE_SECONDS + CHECK_SECONDS)
        return is_lasting and record.decisions == room.lock_decisions

    def _write_soon(self, room: Room) -> None:
        due = self._schedules.setdefault(room.id, _Schedule()).written_at + WRITE_SECONDS
        if due <= self.sessions.now():
            self._write(room)
        else:
            self._set_timer(room.id, due)

    def _write(self, room: Room) -> None:
        """Write the room's record unless it is up to date, and schedule the next check."""
        if not room.lock_decisions:
            return
        self._set_timer(room.id, self.sessions.now() + CHECK_SECONDS)
        self.store.sweep()  # repeats failed writes and purges tombstones, which nothing else does at a standalone node
        stored, members = self.find(room.id), frozenset(() if room.lock is None else _members(room, self.wall()))
        if self._is_recorded(room) and (stored is None or stored.members == members):
            return
        self._schedules[room.id].written_at = self.sessions.now()
        version = room.lock_decisions[-1].stamp.at << REVISION_BITS
        body = msgspec.msgpack.encode(LockRecord(room.lock, room.lock_decisions, members))
        until = self._deadline(OUTAGE_SECONDS + RENEW_SECONDS)
        self.store.write_behind([VersionedEntry(LOCK_KIND, room.id, version, until, room.lock is None, body)])

    def _deadline(self, seconds: float) -> float:
        """Return the time after `seconds` by the clock that is furthest ahead, so that a record expires early at no node."""
        return self.wall() + seconds + (0.0 if self.cluster is None else self.cluster.clock_lag)

    def _set_timer(self, id: str, when: float) -> None:
        schedule = self._schedules[id] = self._stop(id) or _Schedule()
        schedule.timer = self.sessions.timers.call_at(when, partial(self._on_timer, id), id)

    def _stop(self, id: str) -> _Schedule | None:
        if (schedule := self._schedules.pop(id, None)) is not None and schedule.timer is not None:
            schedule.timer.cancel()
        return schedule

    def _on_timer(self, id: str) -> None:
        if (room := self.sessions.rooms.get(id)) is None:  # the room has moved to another node
            self._stop(id)
        else:
            self._write(room)

    def _on_entry(self, entry: VersionedEntry) -> None:
        if (room := self.sessions.rooms.get(entry.id)) is not None:
            self._reconcile(room)
            if room.lock_decisions and not self._is_recorded(room):
                self._write_soon(room)

    def _on_leave(self, room: Room, participant: Participant, reason: LeaveReason) -> None:
        if room.id in self._schedules and (reason == "kicked" or participant.session.moves_by):
            self._write_soon(room)

    def _on_close(self, room: Room) -> None:
        """End the lock of a room, unless the room may live on elsewhere, or its participants wait for this node's restart."""
        if (schedule := self._schedules.get(room.id)) is None:
            return
        is_interrupted = bool(room.returning) and self.sessions.capacity.is_ending(room.id)
        if room.lock is not None and not is_interrupted and not self._may_be_split(schedule.locked_at):
            self.store.write_behind([VersionedEntry(LOCK_KIND, room.id, 1, self.wall(), gone=True)])
        elif not self._is_recorded(room):
            self._write(room)
        self._stop(room.id)
        if not is_interrupted and (entry := self.store.get(LOCK_KIND, room.id)) is not None:
            self._expire_after_partition(entry, schedule.locked_at)

    def _may_be_split(self, locked_at: float) -> bool:
        """Return whether a node that knows of a lock is unreachable, and may have opened the room on its side of a partition."""
        since = max(locked_at, self.sessions.now() - OUTAGE_SECONDS)
        return self.cluster is not None and self.cluster.has_lost_node(since)

    def _expire_after_partition(self, entry: VersionedEntry, locked_at: float) -> None:
        """Shorten the record of a closed room once all nodes are back. The owner of a surviving copy then renews the record."""
        if self.store.get(*entry.key) is not entry or not entry.is_active(self.wall() + RETURN_SECONDS):
            return
        if self._may_be_split(locked_at):
            check = partial(self._expire_after_partition, entry, locked_at)
            self.sessions.timers.call_at(self.sessions.now() + CHECK_SECONDS, check)
        else:
            self.store.write_behind([replace(entry, until=self._deadline(RETURN_SECONDS))])


def _members(room: Room, now: float) -> Iterable[str]:
    listed = (participant.identity for participant in room.dispatcher.listed.values())
    absent = chain(
        (identity for identity, until in room.returning.items() if now < until),
        (identity for identity in room.standings.by_identity if room.standings.admits(identity, now)),
    )
    return islice(dict.fromkeys(chain(listed, absent, room.peer_of)), MAX_MEMBERS)


def _is_awaited(room: Room, identity: str) -> bool:
    """Return whether a former participant is neither in the room nor known to have been removed."""
    standing = room.standings.by_identity.get(identity)
    return identity not in room.peer_of and (standing is None or bool(standing.peer))  # a removal leaves no peer id
