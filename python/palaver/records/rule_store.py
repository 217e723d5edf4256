"""Rules of rooms as records at all nodes and on their disks, with which a room reopens after it has lost its state.

A room has one record. Its owner records the lock in the background and renews it, so that no failure opens a locked room. The
other rules are *saved* into the record for some minutes when the room's node stops. Any other stopping node gets a *snapshot*,
a version of the record for its disk alone. Joins cause no write: whoever enters a locked room can pass its lock again. A record
that arrives late merges into the open room, like the decisions of another copy.
"""

from __future__ import annotations

import logging
import math
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass
from functools import partial
from itertools import chain, islice
from typing import Final, Protocol

import msgspec
from msgspec import Struct
from msgspec.structs import replace

from palaver.records.record_kinds import LOCK_KIND, MEETING_END_KIND, SAVED_ROOM_KIND, STOP_KIND
from palaver.records.replicated_store import ReplicatedEntryStore, VersionedEntry
from palaver.records.write_queue import Change
from palaver.rooms.decisions import Register, Table, is_decided, merge_tables
from palaver.rooms.entry import decide_entry
from palaver.rooms.observer import EXTERNAL_ACTOR, LeaveReason
from palaver.rooms.participant import Participant
from palaver.rooms.reserved import REGISTRY
from palaver.rooms.rights import is_node_recorder
from palaver.rooms.room import Room
from palaver.rooms.rule_values import LOCK, SavedRules, StoredRules, Values
from palaver.rooms.rules.earlier_releases import add_saved_room
from palaver.rooms.rules.kinds import KINDS
from palaver.rooms.rules.room_rules import RoomRules
from palaver.rooms.session_manager import SessionManager
from palaver.rooms.standings import RETURN_SECONDS, Standings
from palaver.rooms.timers import Timer

log = logging.getLogger(__name__)

OUTAGE_SECONDS: Final = 3600.0
"""Minimum time for which a lock outlasts the loss of its room, or of the contact with its owner, in seconds."""
RENEW_SECONDS: Final = 600.0
"""Approximate interval at which the owner of a locked room renews the record, in seconds."""
WRITE_SECONDS: Final = 0.5
"""Minimum interval between two writes of an open room's record, in seconds. A lock must be recorded within a second."""
CHECK_SECONDS: Final = 60.0
"""Interval at which a record is checked for renewal, outdated members or the end of a partition, in seconds."""
RESAVE_SECONDS: Final = 5.0
"""Time within which an unchanged room is saved only once, in seconds. All workers of a stopping machine ask for that."""
MAX_MEMBERS: Final = 10_000
"""Maximum number of identities in a record. Listed participants come first."""
MAX_MEMBERS_WITHOUT_LOCK: Final = 100
"""Maximum number of identities that an unlocked room awaits. They have no lock to pass, and only keep the rules from ending."""
REVISION_BITS: Final = 11
"""Low bits of an entry's version, which count other writes. The rest is the time of the last decision about the lock, so that no
renewal of an old lock replaces a later decision."""
NO_RECORD: Final = StoredRules()


class ClusterLosses(Protocol):
    """Knowledge of a node about the members that it has lost."""

    def has_lost_node(self, since: float, *, counts_closed_links: bool) -> bool:
        """Return whether a node that may still run has been unreachable from some monotonic time after `since` until now.

        `counts_closed_links` includes nodes that were probably killed, but may only be behind a failed proxy.
        """

    def may_have_cut_off_clients(self, since: float) -> bool:
        """Return whether a member has failed or drained after the monotonic time `since`, or this node lacks a majority."""

    @property
    def clock_lag(self) -> float:
        """Time by which the furthest clock of a member is ahead of this node's, in seconds. 0.0 for small differences."""


class _Schedule(Struct):
    """Writes of one open room's record."""

    may_have_copy: bool = False
    """Whether a lost node may continue the room, because the room or a participant has been cut off from that node."""
    saved_until: float = 0.0
    """Expiry time of the saved rules, in seconds since the Unix epoch."""
    followed_at: float = -math.inf
    """Time of the last takeover or merge, in monotonic seconds. Before it, a disconnected client may have found no owner."""
    written_at: float = -math.inf
    """Time of the last write, in monotonic seconds."""
    timer: Timer | None = None


class _Reopening(Struct):
    """Rights that a room has taken from saved rules, which a returning node may show to be outdated. Times are Unix times."""

    saved_at: float
    opened_at: float
    identities: set[str]


@dataclass(eq=False, repr=False)
class RuleStore:
    """Keeper of the records of rules. The caller must report each room that opens with a record, is taken over or merges."""

    store: ReplicatedEntryStore
    sessions: SessionManager
    cluster: ClusterLosses | None
    wall: Callable[[], float]

    def __post_init__(self) -> None:
        self._schedules: dict[str, _Schedule] = {}
        self._reopenings: dict[str, _Reopening] = {}
        if self.cluster is None:
            self.store.release_held()
        saved = {entry.id: self.find(entry.id).saved for entry in [*self.store.after(LOCK_KIND)]}
        self._interrupted = {id: rules for id, rules in saved.items() if rules is not None and not rules.epoch}
        """Saved rules of closed rooms as this node has found them at its start. No other disk may have them."""
        if self._interrupted:
            self.sessions.timers.call_at(self.sessions.now() + RETURN_SECONDS, self._interrupted.clear)
        for kind in LOCK_KIND, SAVED_ROOM_KIND:
            self.store.subscribe(kind, self._on_entry)
        self.store.subscribe(MEETING_END_KIND, self._on_meeting_end)
        self.sessions.rules.on_changed = self._on_rules_changed
        self.sessions.leave_listeners.append(self._on_leave)
        self.sessions.close_listeners.append(self._on_close)

    # --- from records to rooms ---

    def find(self, id: str) -> StoredRules:
        """Return the parts of a room's record that have not expired, or NO_RECORD. A lifted lock leaves its history."""
        record, entry, earlier = NO_RECORD, self.store.get(LOCK_KIND, id), self.store.get(SAVED_ROOM_KIND, id)
        try:
            if entry is not None and entry.body and (entry.gone or entry.is_active(self.wall())):
                record = msgspec.msgpack.decode(entry.body, type=StoredRules)
            if earlier is not None and earlier.is_active(self.wall()):
                record = add_saved_room(record, earlier.body, earlier.end)
        except msgspec.DecodeError as error:  # written by a newer release
            log.warning("the saved rules of a room cannot be read", extra={"room": id, "reason": str(error)})
        if record.saved is not None and record.saved.until <= self.wall():
            return replace(record, saved=None, members=record.members if record.lock else frozenset())
        return record

    def load(self, id: str, record: StoredRules, *, has_prepared_lock: bool) -> RoomRules:
        """Return the rules of a record, for a room that is not open."""
        rules = self.sessions.rules.create(self.sessions.now())
        rules.load(_table_of(record, has_prepared_lock))
        rules.restore_standings(Standings() if record.saved is None else record.saved.standings, {})
        rules.await_returns(sorted(record.members), self._return_deadline(id, record))
        return rules

    def reopened(self, room: Room, record: StoredRules) -> None:
        """Follow a room that has opened with the rules of a record."""
        if record.saved is not None and room.id not in self._reopenings:
            identities = {*record.members, *room.standings.by_identity} - room.standings.removed
            self._reopenings[room.id] = _Reopening(record.saved.until - RETURN_SECONDS, self.wall(), identities)
            self.sessions.timers.call_at(
                self.sessions.now() + RETURN_SECONDS, partial(self._reopenings.__delitem__, room.id)
            )
        self.follow(room)

    def follow(self, room: Room) -> None:
        """Bring the record and a room that has opened, was taken over or has merged up to date with each other."""
        room.rules.end_returns(partial(_is_awaited, room))
        before = self._stop(room.id) or _Schedule()
        record = self.find(room.id)
        if record is not NO_RECORD or _lock_decisions(room.rules) or self._snapshot_expiry(room):
            is_split = self._has_lost_node(counts_closed_links=before.may_have_copy or bool(room.returning))
            self._schedules[room.id] = _Schedule(may_have_copy=is_split, followed_at=self.sessions.now())
            self._merge(room, record)
            self._outdate_snapshots(room)  # the former owner may not have recorded its last decisions
            self._write(room)

    def _merge(self, room: Room, record: StoredRules) -> None:
        rules, saved = room.rules, record.saved
        if saved is not None:
            schedule = self._schedule_of(room)
            schedule.saved_until = max(schedule.saved_until, saved.until)
            if saved.epoch == room.log.epoch:  # an earlier state of this very room
                record = replace(record, saved=None)
        table = _table_of(record, has_prepared_lock=room.lock is not None and not _lock_decisions(room.rules))
        if not _covers(rules.table, table):
            if record.saved is not None:
                self.sessions.rules.merge_standings(room, record.saved.standings, table)
            absent = sorted(identity for identity in record.members if _is_awaited(room, identity))
            rules.await_returns(absent, self._return_deadline(room.id, record))
            self._schedule_of(room).may_have_copy |= self._has_lost_node()
            self.sessions.rules.merge(room, table)

    def _return_deadline(self, id: str, record: StoredRules) -> float:
        entry, until = self.store.get(LOCK_KIND, id), record.saved.until if record.saved else 0.0
        if entry is not None and record.lock is not None:
            until = max(until, entry.end)
        return min(until, self.wall() + RETURN_SECONDS)

    def _on_entry(self, entry: VersionedEntry) -> None:
        if entry.kind == LOCK_KIND and (saved := self._interrupted.pop(entry.id, None)) is not None:
            self._keep_interrupted(entry, saved)
        saved = self.find(entry.id).saved if entry.id in self._reopenings else None
        if (room := self.sessions.rooms.get(entry.id)) is not None:
            self._merge(room, self.find(room.id))
            if _lock_decisions(room.rules) and not self._has_lock_of(room):
                self._write_soon(room)
        if saved is not None:
            self._withdraw_outdated(entry.id, saved.standings.removed)

    def _on_meeting_end(self, entry: VersionedEntry) -> None:
        """End the rights from a meeting that had ended before its room reopened. The participants may rely on its lock."""
        reopening = self._reopenings.get(entry.id)
        if reopening is not None and reopening.saved_at <= entry.end < reopening.opened_at:
            self._withdraw_outdated(entry.id, reopening.identities)

    def _withdraw_outdated(self, id: str, identities: set[str]) -> None:
        """End the promotions and admissions with which a room has reopened for these identities, at most once for each."""
        reopening, room, now = self._reopenings[id], self.sessions.rooms.get(id), self.wall()
        if not (outdated := identities & reopening.identities):
            return
        reopening.identities -= outdated
        if room is None:
            self._withdraw_from_record(id, outdated, "")
            return
        for identity in sorted(outdated):
            assigned = room.rules.table.get(("role", identity, ""))
            if assigned and assigned[-1].stamp.at > reopening.opened_at * 1e6:  # a decision of the present meeting
                continue
            room.withdraw_standing(identity, now)
            if (present := room.find_participant(identity)) and (claims := present.session.claims):
                room.set_role(present, decide_entry(claims, room.rules, None, now).role, EXTERNAL_ACTOR, lists=False)
        self._set_timer(room, self.sessions.now())  # an immediate write would replace a record that is about to merge

    def _keep_interrupted(self, entry: VersionedEntry, saved: SavedRules) -> None:
        """Add this disk's saved rules to a newer record, from a node that has started earlier and has reopened the room."""
        record = self.find(entry.id)
        newer = record.saved or replace(saved, table={}, standings=Standings())
        is_known = _covers(newer.table, saved.table) and saved.standings.removed <= newer.standings.removed
        if record is not NO_RECORD and not is_known:
            rules = self.load(entry.id, replace(record, saved=saved), has_prepared_lock=False)
            rules.merge_standings(newer.standings, newer.table)
            merged = replace(saved, table=merge_tables(newer.table, saved.table), standings=rules.standings)
            self._put(entry.id, replace(record, saved=merged), max(entry.end, saved.until))

    # --- from rooms to records ---

    def save(self, room: Room, *, is_closing: bool = False) -> None:
        """Record all rules and the participants of a room, because a node stops. `is_closing`: the room closes with this node."""
        if _has_rules(room):
            schedule, until = self._schedule_of(room), self._limit_to_meeting(room, self.wall() + RETURN_SECONDS)
            if is_closing or until > schedule.saved_until + RESAVE_SECONDS:
                schedule.saved_until = until
        if room.id in self._schedules:
            self._write(room, is_closing=is_closing)
        if is_closing:
            self._stop(room.id)

    def _limit_to_meeting(self, room: Room, until: float) -> float:
        """Return the expiry time of saved rules, which is before `until` if the room is empty and closes earlier."""
        if (timer := room.timers.get("empty")) is not None and not room.participants:
            return min(until, max([self.wall() + timer.when - self.sessions.now(), *room.returning.values()]))
        return until

    def update_members(self, room: Room) -> None:
        """Rewrite the record of a room, if it has one, because an identity may no longer return."""
        if room.id in self._schedules:
            self._write_soon(room)

    def decide_for_closed(self, id: str, values: Values, author: str) -> None:
        """Make decisions in the saved rules of a closed room, if it has any."""
        if values and (record := self.find(id)).saved is not None:
            rules = self.load(id, record, has_prepared_lock=False)
            rules.apply(rules.propose(values, author))
            self._rewrite(id, record, rules)

    def withdraw_from_closed(self, identity: str, scope: str, author: str) -> None:
        """End the promotion and the admissions of an identity in the records of closed rooms. An empty `scope` is all rooms."""
        if not self.store.has_others():  # a starting node may still hold the rules
            self.store.release_held()
        encoded = msgspec.msgpack.encode(identity)
        for id in [scope] if scope else [entry.id for entry in self.store.after(LOCK_KIND) if encoded in entry.body]:
            if id not in self.sessions.rooms and not id.startswith(REGISTRY):
                self._withdraw_from_record(id, {identity}, author)

    def _withdraw_from_record(self, id: str, identities: set[str], author: str) -> None:
        record = self.find(id)
        may_be_open = self.store.has_others() and (record.saved is None or record.saved.epoch)
        if may_be_open or not (record.lock or record.saved):
            return
        rules = self.load(id, record, has_prepared_lock=False)
        for identity in sorted(identities & {*record.members, *rules.standings.by_identity}):
            rules.withdraw(identity, self.wall())
        if rules.lock is not None and identities & rules.lock.admit:
            rules.apply(rules.propose({LOCK: replace(rules.lock, admit=rules.lock.admit - identities)}, author))
        self._rewrite(id, replace(record, members=record.members - identities), rules)

    def _rewrite(self, id: str, record: StoredRules, rules: RoomRules) -> None:
        """Replace the rules in the record of a closed room, which keeps its expiry time."""
        entry, decisions = self.store.get(LOCK_KIND, id), _lock_decisions(rules)
        saved = record.saved and replace(record.saved, table=_saved_table(rules), standings=rules.standings)
        until = max(saved.until if saved else 0.0, entry.end if entry else 0.0)
        self._put(id, StoredRules(rules.lock if decisions else None, decisions, record.members, saved), until)

    def drop(self, id: str, *, only_lock: bool = False) -> Change[None]:
        """Delete the record of a closed room, or only its lock. Raise ProtocolError unavailable."""
        record = self.find(id)
        for kind in SAVED_ROOM_KIND, LOCK_KIND:
            yield from self.store.drop(kind, id)
        if only_lock and record.saved is not None:
            record.saved.table.pop(LOCK, None)
            self._put(id, replace(record, lock=None, decisions=()), record.saved.until)
        elif record.saved is not None:
            self._record_meeting_end(id)

    def _write(self, room: Room, *, is_closing: bool = False) -> None:
        """Write the room's record unless it is up to date, and schedule the next check."""
        schedule = self._set_timer(room, self.sessions.now() + CHECK_SECONDS)
        record = self._record_of(room, schedule.saved_until, 0 if is_closing else room.log.epoch)
        self.store.sweep()  # repeats failed writes, which nothing else does at a standalone node
        if record.saved is None and (not record.decisions or (record.lock is None and self._has_lock_of(room))):
            return
        if record != self.find(room.id) or (record.decisions and not self._has_lock_of(room)):
            if not is_closing and self._outdate_snapshots(room):
                record = self._record_of(room, schedule.saved_until, room.log.epoch)
            schedule.written_at = self.sessions.now()
            until = self._deadline(OUTAGE_SECONDS + RENEW_SECONDS) if record.decisions else schedule.saved_until
            self._put(room.id, record, until)

    def _record_of(self, room: Room, saved_until: float, epoch: int) -> StoredRules:
        decisions, saved = _lock_decisions(room.rules), None
        if saved_until > self.wall():
            standings, saved_at = Standings({**room.standings.by_identity}), saved_until - RETURN_SECONDS
            for participant in filter(None, map(room.find_participant, room.standings.by_identity)):
                standings.record_leave(participant, room.role_revocations, saved_at, needs_pass=False)
            saved = SavedRules(_saved_table(room.rules), standings, room.call, saved_until, epoch)
        members = frozenset(_members(room, self.wall()) if room.lock or saved else ())
        return StoredRules(room.lock if decisions else None, decisions, members, saved)

    def _put(self, id: str, record: StoredRules, until: float) -> None:
        version = record.decisions[-1].stamp.at << REVISION_BITS if record.decisions else round(self.wall() * 1000)
        version = max(version, self._snapshot_version(id) + 1)
        body = b"" if record is NO_RECORD else msgspec.msgpack.encode(record)
        entries = [VersionedEntry(LOCK_KIND, id, version, until, not (record.lock or record.saved), body)]
        if (earlier := self.store.get(SAVED_ROOM_KIND, id)) is not None and earlier.is_active(self.wall()):
            entries.append(replace(earlier, gone=True, body=b""))
        self._interrupted.pop(id, None)
        self.store.write_behind(entries)

    def _has_lock_of(self, room: Room) -> bool:
        """Return whether the record has the room's lock or its lifting, and needs no renewal yet."""
        if (entry := self.store.get(LOCK_KIND, room.id)) is None:
            return room.lock is None
        is_lasting = entry.gone or entry.end > self._deadline(OUTAGE_SECONDS + CHECK_SECONDS)
        return is_lasting and self.find(room.id).decisions == _lock_decisions(room.rules)

    def _deadline(self, seconds: float) -> float:
        """Return the time after `seconds` by the clock that is furthest ahead, so that a record expires early at no node."""
        return self.wall() + seconds + (0.0 if self.cluster is None else self.cluster.clock_lag)

    def _schedule_of(self, room: Room) -> _Schedule:
        return self._schedules.setdefault(room.id, _Schedule())

    def _write_soon(self, room: Room) -> None:
        self._outdate_snapshots(room)
        due = self._schedule_of(room).written_at + WRITE_SECONDS
        if due <= self.sessions.now():
            self._write(room)
        else:
            self._set_timer(room, due)

    def _set_timer(self, room: Room, when: float) -> _Schedule:
        schedule = self._schedules[room.id] = self._stop(room.id) or _Schedule()
        schedule.timer = self.sessions.timers.call_at(when, partial(self._on_timer, room.id), room.id)
        return schedule

    def _stop(self, id: str) -> _Schedule | None:
        if (schedule := self._schedules.pop(id, None)) is not None and schedule.timer is not None:
            schedule.timer.cancel()
        return schedule

    def _on_timer(self, id: str) -> None:
        if (room := self.sessions.rooms.get(id)) is None:  # the room has moved to another node
            self._stop(id)
        else:
            self._write(room)

    def _on_rules_changed(self, room: Room, values: Values) -> None:
        """Record a lock, and any right of a saved room, so that a crash brings back no withdrawn right."""
        schedule = self._schedules.get(room.id)
        is_saved = schedule is not None and max(schedule.saved_until, self._snapshot_expiry(room)) > self.wall()
        if LOCK in values or (is_saved and any(KINDS[kind].is_right for kind, _, _ in values)):
            self._write_soon(room)

    def _on_leave(self, room: Room, participant: Participant, reason: LeaveReason) -> None:
        session, sessions, schedule = participant.session, self.sessions, self._schedules.get(room.id)
        had_no_owner = schedule is not None and session.lost_at < schedule.followed_at
        had_no_node = reason == "timeout" and (had_no_owner or sessions.capacity.is_ending(room.id))
        if had_no_node and _may_return(room, participant) and len(room.returning) < _member_limit(room):
            room.rules.await_returns([participant.identity], self.wall() + RETURN_SECONDS)
        if schedule is None:
            return
        if reason == "kicked" or session.moves_by:
            if (reopening := self._reopenings.get(room.id)) is not None:
                reopening.identities.discard(participant.identity)
            self._write_soon(room)
        elif reason == "timeout" and self.cluster is not None and self._has_lost_node():
            failed_at = session.lost_at - (sessions.failure_noticed_by() - sessions.now()) - 1.0  # at the earliest
            schedule.may_have_copy |= self.cluster.may_have_cut_off_clients(failed_at)

    # --- snapshots for stopping nodes ---

    def record_stop(self, node: str, body: bytes) -> None:
        """Tell all present and future owners that a node has snapshots of the rooms that are open now."""
        self.store.write_behind([VersionedEntry(STOP_KIND, node, 0, self._deadline(RETURN_SECONDS), body=body)])

    def take_snapshots(self, rooms: Iterable[Room], node: str) -> Iterator[VersionedEntry]:
        """Yield held entries with the rules of rooms for a stopping node. Save a room that its recorded stop does not cover."""
        ends = {stop.id: stop.end for stop in self.store.after(STOP_KIND)}
        # The workers of a machine get equal snapshots, so that a worker can skip those that another has written.
        expiry = min(end for end in ends.values() if end > ends[node] - RESAVE_SECONDS) if node in ends else 0.0
        for room in filter(_has_rules, rooms):
            if not _was_open_at_stop(room, expiry):
                self.save(room)
                continue
            if room.id not in self._schedules or (_lock_decisions(room.rules) and not self._has_lock_of(room)):
                self._write(room)
            record = self._record_of(room, self._limit_to_meeting(room, expiry), room.log.epoch)
            until = self._deadline(OUTAGE_SECONDS + RENEW_SECONDS if record.decisions else RETURN_SECONDS)
            known, body = self.store.get(LOCK_KIND, room.id), msgspec.msgpack.encode(record)
            version, reach = self._snapshot_version(room.id), max(until, known.reach if known else 0.0)
            yield VersionedEntry(LOCK_KIND, room.id, version, until, body=body, reach=reach, is_held=True)

    def _snapshot_version(self, id: str) -> int:
        """Return the version between a room's record and its next one. Among equal versions, the later expiry wins."""
        entry = self.store.get(LOCK_KIND, id)
        return 1 if entry is None else entry.version + 1

    def _snapshot_expiry(self, room: Room) -> float:
        """Return the Unix time until which a stopped node may have a snapshot of a room, or 0.0."""
        expiry = max((stop.end for stop in self.store.after(STOP_KIND)), default=0.0)
        return expiry if _was_open_at_stop(room, expiry) and _has_rules(room) else 0.0

    def _outdate_snapshots(self, room: Room) -> bool:
        """Include all rules in the room's next record if that record may replace a snapshot. Return whether it may."""
        if expiry := self._snapshot_expiry(room):
            schedule = self._schedule_of(room)
            schedule.saved_until = max(schedule.saved_until, self._limit_to_meeting(room, expiry))
        return bool(expiry)

    # --- the end of a record ---

    def _on_close(self, room: Room) -> None:
        """End the record of a room, unless the room may live on elsewhere, or participants may still return."""
        if room.id not in self._schedules and not (room.returning and _has_rules(room)):
            return
        schedule, stored = self._stop(room.id) or _Schedule(), self.find(room.id)
        if stored.saved is None and (expiry := self._snapshot_expiry(room)):
            stored = replace(stored, saved=SavedRules({}, Standings(), room.call, expiry))
        until = max(room.returning.values(), default=0.0) if _has_rules(room) else 0.0
        record, after_outage = self._record_of(room, until, 0), self._deadline(OUTAGE_SECONDS + RENEW_SECONDS)
        if stored.saved is not None and record.saved is None:
            self._record_meeting_end(room.id)
        is_interrupted = bool(room.returning) and self.sessions.capacity.is_ending(room.id)
        if record.lock is not None and (is_interrupted or (schedule.may_have_copy and self._has_lost_node())):
            members = record.members.union(filter(partial(_is_awaited, room), stored.members))
            self._put(room.id, replace(record, members=members), after_outage)
            if not is_interrupted and (entry := self.store.get(LOCK_KIND, room.id)) is not None:
                self._expire_after_partition(entry)
        elif record.saved is not None:
            self._put(room.id, replace(record, members=frozenset(room.returning)), until)
        elif record.decisions and record.lock is None:  # a node with an old record needs the history of the unlock
            if stored not in (record, NO_RECORD):
                self._put(room.id, record, after_outage)
        elif stored.lock or stored.saved:
            self._put(room.id, NO_RECORD, self.wall())

    def _record_meeting_end(self, id: str) -> None:
        """Tell stopped nodes that their saved rules are outdated. The room's own record would yield to a reopened room's."""
        if self.cluster is not None:
            self.store.write_behind([VersionedEntry(MEETING_END_KIND, id, 0, self.wall(), gone=True)])

    def _has_lost_node(self, *, counts_closed_links: bool = True) -> bool:
        since, cluster = self.sessions.now() - OUTAGE_SECONDS, self.cluster
        return cluster is not None and cluster.has_lost_node(since, counts_closed_links=counts_closed_links)

    def _expire_after_partition(self, entry: VersionedEntry) -> None:
        """Shorten the record of a closed room once all nodes are back. The owner of a surviving copy then renews the record."""
        if self.store.get(*entry.key) != entry or not entry.is_active(self.wall() + RETURN_SECONDS):
            return
        if self._has_lost_node():
            check = partial(self._expire_after_partition, entry)
            self.sessions.timers.call_at(self.sessions.now() + CHECK_SECONDS, check)
        else:
            self.store.write_behind([replace(entry, until=self._deadline(RETURN_SECONDS))])


def _table_of(record: StoredRules, has_prepared_lock: bool) -> Table:
    """Return the decisions of a record. The unlock of a meeting that has ended does not lift a prepared lock."""
    table = {} if record.saved is None else record.saved.table
    applies = record.decisions and (record.lock or record.saved or not has_prepared_lock)
    return table | {LOCK: record.decisions} if applies else table


def _was_open_at_stop(room: Room, expiry: float) -> bool:
    """Return whether a room had opened by the end of the stop whose record expires at `expiry`. Epochs are Unix times in µs."""
    return room.log.epoch / 1e6 <= expiry - RETURN_SECONDS + RESAVE_SECONDS


def _covers(table: Table, other: Table) -> bool:
    return merge_tables(table, other) == table


def _lock_decisions(rules: RoomRules) -> Register:
    register = rules.table.get(LOCK, ())
    return register if is_decided(register) else ()


def _saved_table(rules: RoomRules) -> Table:
    table = {key: register for key, register in rules.table.items() if key[0] in KINDS and KINDS[key[0]].is_saved}
    if _lock_decisions(rules):
        del table[LOCK]
    return table


def _has_rules(room: Room) -> bool:
    """Return whether a room has anything to save that a new room would lack."""
    return not room.id.startswith(REGISTRY) and bool(room.lock or _saved_table(room.rules))


def _members(room: Room, now: float) -> Iterable[str]:
    listed, present = (
        (participant.identity for participant in group.values() if _may_return(room, participant))
        for group in (room.dispatcher.listed, room.participants)
    )
    returning = (identity for identity, until in room.returning.items() if now < until)
    admitted = (identity for identity in room.standings.by_identity if room.standings.admits(identity, now))
    return islice(dict.fromkeys(chain(listed, returning, admitted, present)), _member_limit(room))


def _member_limit(room: Room) -> int:
    return MAX_MEMBERS if room.lock else MAX_MEMBERS_WITHOUT_LOCK


def _may_return(room: Room, participant: Participant) -> bool:
    """Return False for the agent of a job and the recorder of a node, whose work ends with the room."""
    claims = participant.session.claims
    return claims is not None and not claims.job and not is_node_recorder(claims, room.id)


def _is_awaited(room: Room, identity: str) -> bool:
    """Return whether a former participant is neither in the room nor known to have been removed."""
    standing = room.standings.by_identity.get(identity)
    return identity not in room.peer_of and (standing is None or bool(standing.peer))  # a removal leaves no peer id
