"""Rules of rooms as records at all nodes and on their disks, with which an interrupted meeting continues.

A room with rules has one record. Its owner writes the record after each decision and renews it, so that nothing depends on how
the room is lost: by a crash, a stop or a partition. A room that closes keeps its record for participants who have timed out or
are reloading, and deletes the record if its meeting has ended on purpose. Joins cause no write: whoever enters a locked room can
pass its lock again. A record that arrives late merges into the open room, like the decisions of another copy.
"""

import logging
import math
from collections.abc import Callable, Iterable
from dataclasses import dataclass
from functools import partial
from itertools import chain, filterfalse, islice
from typing import Final, Protocol

import msgspec
from msgspec import Struct
from msgspec.structs import replace

from palaver.records.cluster_clock import MAX_CLOCK_SKEW_SECONDS
from palaver.records.content_store import ContentStore
from palaver.records.record_kinds import LOCK_KIND, MEETING_END_KIND, SAVED_ROOM_KIND
from palaver.records.replicated_store import ReplicatedEntryStore, VersionedEntry
from palaver.records.write_queue import Change
from palaver.rooms.decisions import Register, Table, is_decided, merge_tables
from palaver.rooms.entry import decide_entry
from palaver.rooms.observer import EXTERNAL_ACTOR, LeaveReason
from palaver.rooms.participant import Participant
from palaver.rooms.reserved import REGISTRY
from palaver.rooms.rights import is_dependent, is_node_recorder
from palaver.rooms.room import Room
from palaver.rooms.rule_values import LOCK, PLAN, PreparedRoomSettings, SavedRules, StoredRules, Values
from palaver.rooms.rules.earlier_releases import add_saved_room
from palaver.rooms.rules.kinds import KINDS
from palaver.rooms.rules.room_rules import RoomRules
from palaver.rooms.session_manager import SessionManager
from palaver.rooms.standings import RETURN_SECONDS, Standings
from palaver.rooms.timers import Timer

log = logging.getLogger(__name__)

OUTAGE_SECONDS: Final = 3600.0
"""Minimum time for which rules outlast the loss of their room, or of the contact with its owner, in seconds."""
RENEW_SECONDS: Final = 600.0
"""Approximate interval at which the owner of a room renews its record, in seconds."""
WRITE_SECONDS: Final = 0.5
"""Minimum interval between two writes of an open room's record, in seconds. A rule must be recorded within a second."""
CHECK_SECONDS: Final = 60.0
"""Interval at which a record is checked for renewal, outdated members or the end of a partition, in seconds."""
MAX_MEMBERS: Final = 10_000
"""Maximum number of identities in a record. Listed participants come first."""
MAX_MEMBERS_WITHOUT_LOCK: Final = 100
"""Maximum number of identities that an unlocked room awaits. They have no lock to pass, and only keep the rules from ending."""
REVISION_BITS: Final = 11
"""Low bits of an entry's version, which count other writes. The rest is the time of the last decision, so that no
renewal of old rules replaces a later decision."""
NO_RECORD: Final = StoredRules()
NO_PLAN: Final = PreparedRoomSettings()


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
    """Writes of one open room's record, and the departures that decide whether the record outlasts the room."""

    may_have_copy: bool = False
    """Whether a lost node may continue the room, because the room or a participant has been cut off from that node."""
    followed_at: float = -math.inf
    """Time of the last takeover or merge, in monotonic seconds. Before it, a disconnected client may have found no owner."""
    written_at: float = -math.inf
    """Time of the last write, in monotonic seconds."""
    timer: Timer | None = None
    reloading: str = ""
    """Peer id of the latest participant who has announced a return."""
    absent: dict[str, float] = {}
    """Latest identities that have timed out or are reloading, each with the Unix time until which the rules wait."""
    content_until: float = 0.0
    """Unix time until which the kept messages wait for the person who has left last."""
    has_timed_out: bool = False
    """Whether the person who has left last has timed out, as everybody does in an outage."""


class _Reopening(Struct):
    """Rights that a room has taken from saved rules, which a returning node may show to be outdated. Times are Unix times."""

    began_after: float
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
        sessions = self.sessions
        self.content = ContentStore(self.store, sessions)
        self._schedules: dict[str, _Schedule] = {}
        self._reopenings: dict[str, _Reopening] = {}
        self._found_at_start = {entry.id: entry for entry in self.store.after(LOCK_KIND)} if self.cluster else {}
        """Records from this node's disk that no other version has replaced yet. No other disk may have their decisions."""
        self._started_at = sessions.now()
        self._writing: VersionedEntry | None = None
        """Entry that this node is putting in force, and need not read."""
        for kind in LOCK_KIND, SAVED_ROOM_KIND:
            self.store.subscribe(kind, self._on_entry)
        self.store.subscribe(MEETING_END_KIND, self._on_meeting_end)
        sessions.rules.on_changed = self._on_rules_changed
        sessions.on_opened, sessions.on_reload = self._on_opened, self._on_reload
        sessions.on_meeting_ended = self._await_nobody
        sessions.leave_listeners.append(self._on_leave)
        sessions.close_listeners.append(self._on_close)

    # --- from records to rooms ---

    def find(self, id: str) -> StoredRules:
        """Return the parts of a room's record that have not expired, or NO_RECORD. A lifted lock leaves its history."""
        return self._read(id, self.store.get(LOCK_KIND, id), self.store.get(SAVED_ROOM_KIND, id))

    def _read(self, id: str, entry: VersionedEntry | None, earlier: VersionedEntry | None = None) -> StoredRules:
        record = NO_RECORD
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

    def is_interrupted(self, id: str) -> bool:
        """Return whether a closed room would reopen with the state of its last meeting."""
        return self.find(id).is_in_force or self.content.has(id)

    def keeps_seat(self, identity: str, id: str) -> bool:
        """Return whether an identity is in a room with stored rules, or is awaited after a failure, a timeout or a reload."""
        if id in self.sessions.rooms and identity in self.sessions.rooms[id].peer_of:
            return True
        absent = self._schedules[id].absent if id in self._schedules else {}
        return self.wall() < max(absent.get(identity, 0.0), self.sessions.rules_at(id).returning.get(identity, 0.0))

    def load(self, id: str, record: StoredRules, *, has_prepared_lock: bool) -> RoomRules:
        """Return the rules of a record, for a room that is not open."""
        rules = self.sessions.rules.create(self.sessions.now())
        rules.load(_table_of(record, has_prepared_lock))
        rules.restore_standings(self._standings_of(record), {})
        rules.await_returns(sorted(record.members), self._return_deadline(id, record))
        return rules

    def _standings_of(self, record: StoredRules) -> Standings:
        """Return the standings of a record, which wait for their identities for RETURN_SECONDS from now on."""
        return Standings() if record.saved is None else record.saved.standings.limited_to(self.wall() + RETURN_SECONDS)

    def _return_deadline(self, id: str, record: StoredRules) -> float:
        entry, until = self.store.get(LOCK_KIND, id), record.saved.until if record.saved else 0.0
        if entry is not None and record.lock is not None:
            until = max(until, entry.end)
        return min(until, self.wall() + RETURN_SECONDS)

    def reopened(self, room: Room, record: StoredRules) -> None:
        """Follow a room that has opened with the rules of a record."""
        if record.saved is not None and room.id not in self._reopenings:
            identities = {*record.members, *room.standings.by_identity} - room.standings.removed
            self._reopenings[room.id] = _Reopening(record.saved.began_after, self.wall(), identities)
            self.sessions.timers.call_at(
                self.sessions.now() + RETURN_SECONDS, partial(self._reopenings.__delitem__, room.id)
            )
        self._stop(room.id)  # of a room of this name that has moved away
        self._follow_record(room)

    def _on_opened(self, room: Room) -> None:
        self.content.restore(room)
        if room.rules.table and _has_rules(room):
            self._write(room)

    def follow(self, room: Room) -> None:
        """Bring the records and a room that was taken over or has merged up to date with each other."""
        self._follow_record(room)
        self.content.restore(room)

    def _follow_record(self, room: Room) -> None:
        room.rules.end_returns(partial(_is_awaited, room))
        record = self.find(room.id)
        if record is not NO_RECORD or _has_rules(room):
            schedule = self._schedule_of(room)
            counts_closed_links = schedule.may_have_copy or bool(room.returning)
            schedule.may_have_copy = self._has_lost_node(counts_closed_links=counts_closed_links)
            schedule.followed_at = self.sessions.now()
            self._merge(room, record)
            self._write(room)

    def _merge(self, room: Room, record: StoredRules) -> None:
        rules = room.rules
        table = _table_of(record, has_prepared_lock=room.lock is not None and not _lock_decisions(rules))
        if not _covers(rules.table, table):
            if record.saved is not None:
                self.sessions.rules.merge_standings(room, self._standings_of(record), table)
            if room.lock is None or record.lock is not None:  # otherwise the members may have entered despite the lock
                absent = sorted(identity for identity in record.members if _is_awaited(room, identity))
                rules.await_returns(absent, self._return_deadline(room.id, record))
            self._schedule_of(room).may_have_copy |= self._has_lost_node()
            self.sessions.rules.merge(room, table)

    def _on_entry(self, entry: VersionedEntry) -> None:
        id = entry.id
        if self._found_at_start and self.sessions.now() > self._started_at + OUTAGE_SECONDS + RENEW_SECONDS:
            self._found_at_start = {}  # all have expired
        found = self._found_at_start.pop(id, None) if entry.kind == LOCK_KIND else None
        if self._writing is not None and self._writing.id == id:
            return
        if found is not None:
            self._add_own_decisions(id, self._read(id, found))
        if id not in self.sessions.rooms and id not in self._reopenings:
            return
        record = self.find(id)
        if (room := self.sessions.rooms.get(id)) is not None:
            self._merge(room, record)
            if id in self.sessions.rooms and (record.is_in_force or _has_rules(room)):
                self._check_record(room, record)
        if record.saved is not None and id in self._reopenings:
            self._withdraw_outdated(id, record.saved.standings.removed)

    def _check_record(self, room: Room, record: StoredRules) -> None:
        """Replace another node's record if it lacks decisions. Other differences wait, or two owners would write in turn."""
        self._schedule_of(room)
        if record.saved is None or not _covers(_table_of(record, False), _recorded_table(room.rules)):
            self._write_soon(room)

    def _add_own_decisions(self, id: str, own: StoredRules) -> None:
        """Add this disk's decisions to a newer record of their meeting, from a node that has started earlier."""
        record = self.find(id)
        ours, theirs = own.saved, record.saved
        if ours is None or theirs is None or theirs.began_after > ours.began_after:
            return
        table = _table_of(record, False)
        if not _covers(table, _table_of(own, False)) or not ours.standings.removed <= theirs.standings.removed:
            rules = self.load(id, own, has_prepared_lock=False)
            rules.merge_standings(self._standings_of(record), table)
            rules.apply(rules.compare(table))
            self._rewrite(id, replace(record, saved=replace(theirs, previous_end=ours.began_after)), rules)

    def _on_meeting_end(self, entry: VersionedEntry) -> None:
        """End the rights from a meeting that had ended before its room reopened. The participants may rely on its lock."""
        reopening = self._reopenings.get(entry.id)
        if reopening is not None and reopening.began_after < entry.end < reopening.opened_at:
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

    # --- from rooms to records ---

    def save(self, ids: Iterable[str], *, is_closing: bool) -> None:
        """Record the participants and the content of rooms, because their node stops. `is_closing`: the rooms close with it."""
        self.content.is_stopping = True
        with self.store.batch():
            for room in filter(None, map(self.sessions.find_room, ids)):
                schedule = self._schedule_of(room)
                if _has_people(room):
                    self.content.save(room, self._deadline(RETURN_SECONDS), with_parts=True)
                elif room.participants or room.returning or schedule.absent:
                    self.content.save(room, schedule.content_until, with_parts=True)
                if not is_closing:
                    self._write(room)
                    continue
                self._stop(room.id)
                if self._needs_record(room):
                    self._write_closed(room, schedule, self._expiry_at_stop(room, schedule))

    def _expiry_at_stop(self, room: Room, schedule: _Schedule) -> float:
        """Return the Unix time until which a room keeps its rules after its node's stop. An abandoned one would have closed."""
        timer, has_lost_a_person = room.timers.get("empty"), bool(schedule.content_until)
        if _has_people(room) or (timer is None and not has_lost_a_person):
            return self._deadline(OUTAGE_SECONDS + RENEW_SECONDS)
        open_until = 0.0 if timer is None else self.wall() + timer.when - self.sessions.now()
        return max(open_until, self._awaited_until(room, schedule))

    def update_members(self, room: Room) -> None:
        """Rewrite the record of a room, if it has one, because an identity may no longer return."""
        if room.id in self._schedules:
            self._write_soon(room)

    def decide_for_closed(self, id: str, values: Values, author: str) -> None:
        """Make decisions in the record of a closed room, if it has one."""
        if values and (record := self.find(id)).is_in_force:
            rules = self.load(id, record, has_prepared_lock=False)
            rules.apply(rules.propose(values, author))
            self._rewrite(id, record, rules)

    def withdraw_from_closed(self, identity: str, scope: str, author: str) -> None:
        """End the promotion and the admissions of an identity in the records of closed rooms. An empty `scope` is all rooms."""
        encoded = msgspec.msgpack.encode(identity)
        for id in filterfalse(self.sessions.rooms.__contains__, [scope] if scope else self.store.ids(LOCK_KIND)):
            may_name = scope or ((entry := self.store.get(LOCK_KIND, id)) is not None and encoded in entry.body)
            if may_name and not id.startswith(REGISTRY):
                self._withdraw_from_record(id, {identity}, author)

    def _withdraw_from_record(self, id: str, identities: set[str], author: str) -> None:
        record = self.find(id)
        may_be_open = self.store.has_others() and (record.saved is None or record.saved.epoch)
        if may_be_open or not record.is_in_force:
            return
        rules = self.load(id, record, has_prepared_lock=False)
        for identity in sorted(identities & {*record.members, *rules.standings.by_identity}):
            rules.withdraw(identity, self.wall())
        if rules.lock is not None and identities & rules.lock.admit:
            rules.apply(rules.propose({LOCK: replace(rules.lock, admit=rules.lock.admit - identities)}, author))
        self._rewrite(id, replace(record, members=record.members - identities), rules)

    def _rewrite(self, id: str, record: StoredRules, rules: RoomRules) -> None:
        """Replace the rules in a record, which keeps its expiry time."""
        entry, decisions, saved = self.store.get(LOCK_KIND, id), _lock_decisions(rules), record.saved
        if saved is not None:
            standings = rules.standings.prolonged_to(saved.until, self.wall())
            saved = replace(saved, table=_saved_table(rules), standings=standings)
        until = entry.end if entry is not None and entry.is_active(self.wall()) else saved.until if saved else 0.0
        self._put(id, StoredRules(rules.lock if decisions else None, decisions, record.members, saved), until)

    def drop(self, id: str) -> Change[None]:
        """End the meeting of a closed room. Raise ProtocolError unavailable."""
        was_in_force = self.find(id).is_in_force
        for kind in SAVED_ROOM_KIND, LOCK_KIND:
            yield from self.store.drop(kind, id)
        yield from self.content.drop(id)
        if was_in_force:
            self._record_meeting_end(id)

    def _write(self, room: Room) -> None:
        """Write an open room's record unless it is up to date, and schedule the next check."""
        schedule = self._set_timer(room, self.sessions.now() + CHECK_SECONDS)
        self.store.sweep()  # repeats failed writes, which nothing else does at a standalone node
        if not self._needs_record(room):
            return
        stored, entry = self.find(room.id), self.store.get(LOCK_KIND, room.id)
        is_lasting = entry is not None and entry.end > self._deadline(OUTAGE_SECONDS + CHECK_SECONDS)
        if is_lasting and stored.saved and stored == self._record_of(room, stored, stored.saved.until, room.log.epoch):
            return
        schedule.written_at, until = self.sessions.now(), self._deadline(OUTAGE_SECONDS + RENEW_SECONDS)
        self._put(room.id, self._record_of(room, stored, until, room.log.epoch), until)

    def _needs_record(self, room: Room) -> bool:
        """Return whether a room has rules, or a record whose rules it has lifted."""
        return _has_rules(room) or self.find(room.id).is_in_force

    def _record_of(self, room: Room, stored: StoredRules, until: float, epoch: int) -> StoredRules:
        """Return the record that follows `stored`. The record of an unchanged room only depends on the other arguments."""
        now, decisions = self.wall(), _lock_decisions(room.rules)
        standings = Standings({**room.standings.by_identity})
        for participant in filter(None, map(room.find_participant, room.standings.by_identity)):
            standings.record_leave(participant, room.role_revocations, now, needs_pass=False)
        previous_end = self._previous_end(room.id) if stored.saved is None else stored.saved.began_after
        standings = standings.prolonged_to(until, now)
        saved = SavedRules(_saved_table(room.rules), standings, room.call, until, epoch, previous_end)
        return StoredRules(room.lock if decisions else None, decisions, frozenset(_members(room, now)), saved)

    def _previous_end(self, id: str) -> float:
        """Return the Unix time at which a room's last meeting has ended on purpose or its record has expired, or 0.0."""
        entries = self.store.get(MEETING_END_KIND, id), self.store.get(LOCK_KIND, id)
        latest = self.wall() + MAX_CLOCK_SKEW_SECONDS  # the history of a lifted lock ends much later
        return max((entry.end for entry in entries if entry is not None and entry.end <= latest), default=0.0)

    def _put(self, id: str, record: StoredRules, until: float) -> None:
        decided_at = max((register[-1].stamp.at for register in _table_of(record, False).values()), default=0)
        body = b"" if record is NO_RECORD else msgspec.msgpack.encode(record)
        version = decided_at << REVISION_BITS or round(self.wall() * 1000)
        self._writing = VersionedEntry(LOCK_KIND, id, version, until, not record.is_in_force, body)
        entries = [self._writing]
        if (earlier := self.store.get(SAVED_ROOM_KIND, id)) is not None and earlier.is_active(self.wall()):
            entries.append(replace(earlier, gone=True, body=b""))
        try:
            self.store.write_behind(entries)
        finally:
            self._writing = None

    def _deadline(self, seconds: float) -> float:
        """Return the time after `seconds` by the clock that is furthest ahead, so that a record expires early at no node."""
        return self.wall() + seconds + (0.0 if self.cluster is None else self.cluster.clock_lag)

    def _schedule_of(self, room: Room) -> _Schedule:
        return self._schedules.get(room.id) or self._set_timer(room, self.sessions.now() + CHECK_SECONDS)

    def _write_soon(self, room: Room) -> None:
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
        """Record a lock at once, and other decisions in the next tick, so that those of one request are stored together."""
        if room.id.startswith(REGISTRY):
            return
        if LOCK in values:
            self._write_soon(room)
        elif any(KINDS[kind].is_saved for kind, _, _ in values):
            schedule = self._schedule_of(room)
            due = max(schedule.written_at + WRITE_SECONDS, self.sessions.now())
            if schedule.timer is None or due < schedule.timer.when:
                self._set_timer(room, due)

    # --- departures ---

    def _on_reload(self, room: Room, participant: Participant) -> None:
        if _has_state(room):
            self._schedule_of(room).reloading = participant.peer

    def _on_leave(self, room: Room, participant: Participant, reason: LeaveReason) -> None:
        if room.id not in self._schedules and not (reason == "timeout" and _has_state(room)):
            return
        schedule, session = self._schedule_of(room), participant.session
        if _is_person(room, participant):
            self._note_absence(room, schedule, participant, has_timed_out=reason == "timeout")
        if reason == "timeout":
            self._on_timeout(room, schedule, participant)
        elif reason == "kicked" or session.moves_by:
            if (reopening := self._reopenings.get(room.id)) is not None:
                reopening.identities.discard(participant.identity)
            self._write_soon(room)

    def _note_absence(self, room: Room, schedule: _Schedule, person: Participant, *, has_timed_out: bool) -> None:
        seconds = RETURN_SECONDS if has_timed_out else 0.0
        if person.peer == schedule.reloading:
            delay = None if room.plan is None else room.plan.closing_delay
            seconds = self.sessions.settings.rooms.departure_seconds if delay is None else delay
        schedule.has_timed_out, schedule.content_until = has_timed_out, self.wall() + seconds
        schedule.absent.pop(person.identity, None)
        if seconds:
            schedule.absent[person.identity] = schedule.content_until
        if len(schedule.absent) > MAX_MEMBERS_WITHOUT_LOCK:
            del schedule.absent[next(iter(schedule.absent))]

    def _on_timeout(self, room: Room, schedule: _Schedule, participant: Participant) -> None:
        sessions, identity, lost_at = self.sessions, participant.identity, participant.session.lost_at
        had_no_node = lost_at < schedule.followed_at or sessions.capacity.is_ending(room.id)
        # An outage can cut off more participants than a room has standings.
        needs_pass = had_no_node or room.standings.admits(identity, self.wall())
        if needs_pass and _may_return(room, participant) and len(room.returning) < _member_limit(room):
            room.rules.await_returns([identity], self.wall() + RETURN_SECONDS)
        if self.cluster is not None and self._has_lost_node():
            failed_at = lost_at - (sessions.failure_noticed_by() - sessions.now()) - 1.0  # at the earliest
            schedule.may_have_copy |= self.cluster.may_have_cut_off_clients(failed_at)

    def _await_nobody(self, room: Room) -> None:
        room.rules.end_returns()
        if (schedule := self._schedules.get(room.id)) is not None:
            schedule.absent, schedule.content_until, schedule.has_timed_out = {}, 0.0, False

    # --- the end of a record ---

    def _on_close(self, room: Room) -> None:
        """End the record of a room, unless the room may live on elsewhere, or participants may still return."""
        if (schedule := self._stop(room.id)) is None:
            return
        self.content.save(room, schedule.content_until, with_parts=False)
        may_be_open = schedule.may_have_copy and self._has_lost_node()
        until = self._awaited_until(room, schedule)
        if not self._needs_record(room):
            return
        if not may_be_open and until <= self.wall():
            self._end_meeting(room)
        elif may_be_open and not schedule.has_timed_out:
            self._write_closed(room, schedule, self._deadline(OUTAGE_SECONDS + RENEW_SECONDS))
            if (entry := self.store.get(LOCK_KIND, room.id)) is not None:
                self._expire_after_partition(entry)
        else:
            self._write_closed(room, schedule, until)

    def _awaited_until(self, room: Room, schedule: _Schedule) -> float:
        """Return the Unix time until which the rules of an empty room wait for its participants."""
        if schedule.has_timed_out or (room.returning and self.sessions.capacity.is_ending(room.id)):
            return self._deadline(OUTAGE_SECONDS + RENEW_SECONDS)
        return max([0.0, *room.returning.values(), *schedule.absent.values()])

    def _write_closed(self, room: Room, schedule: _Schedule, until: float) -> None:
        stored, now = self.find(room.id), self.wall()
        record = self._record_of(room, stored, until, 0)
        others: Iterable[str] = ()
        if schedule.may_have_copy:
            others = stored.members
        elif schedule.has_timed_out and room.lock is None:  # a locked room has given the absent a right to return
            others = (identity for identity, until in schedule.absent.items() if now < until)
        members = record.members.union(filter(partial(_is_awaited, room), others))
        self._put(room.id, replace(record, members=members), until)

    def _end_meeting(self, room: Room) -> None:
        if not self.find(room.id).is_in_force:
            return
        self._record_meeting_end(room.id)
        if room.lock is None and (decisions := _lock_decisions(room.rules)):
            # A node with an old record needs the history of the unlock.
            self._put(room.id, StoredRules(None, decisions), self._deadline(OUTAGE_SECONDS + RENEW_SECONDS))
        else:
            self._put(room.id, NO_RECORD, self.wall())

    def _record_meeting_end(self, id: str) -> None:
        """Tell absent nodes that their rules are outdated. The room's own record would yield to a reopened room's."""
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


def _covers(table: Table, other: Table) -> bool:
    return merge_tables(table, other) == table


def _lock_decisions(rules: RoomRules) -> Register:
    register = rules.table.get(LOCK, ())
    return register if is_decided(register) else ()


def _recorded_table(rules: RoomRules) -> Table:
    return {key: register for key, register in rules.table.items() if key[0] in KINDS and KINDS[key[0]].is_saved}


def _saved_table(rules: RoomRules) -> Table:
    table = _recorded_table(rules)
    if _lock_decisions(rules):
        del table[LOCK]
    return table


def _has_rules(room: Room) -> bool:
    """Return whether a room has rules that a new room would lack. LiveKit's clients set the departure time again."""
    if not room.rules.table or room.id.startswith(REGISTRY):
        return False
    has_plan = room.plan is not None and replace(room.plan, departure_seconds=None) != NO_PLAN
    others = (kind for kind, _, _ in room.rules.table if kind not in (LOCK[0], PLAN[0]))
    return has_plan or room.lock is not None or any(kind in KINDS and KINDS[kind].is_saved for kind in others)


def _has_state(room: Room) -> bool:
    return bool(room.messages.retained.messages) or _has_rules(room)


def _members(room: Room, now: float) -> Iterable[str]:
    listed, present = (
        (participant.identity for participant in group.values() if _may_return(room, participant))
        for group in (room.dispatcher.listed, room.participants)
    )
    returning = (identity for identity, until in room.returning.items() if now < until)
    return islice(dict.fromkeys(chain(listed, returning, present)), _member_limit(room))


def _member_limit(room: Room) -> int:
    return MAX_MEMBERS if room.lock else MAX_MEMBERS_WITHOUT_LOCK


def _may_return(room: Room, participant: Participant) -> bool:
    """Return False for the agent of a job and the recorder of a node, whose work ends with the room."""
    claims = participant.session.claims
    return claims is not None and not claims.job and not is_node_recorder(claims, room.id)


def _is_person(room: Room, participant: Participant) -> bool:
    return _may_return(room, participant) and not is_dependent(participant.grants, participant.attributes)


def _has_people(room: Room) -> bool:
    return any(_is_person(room, participant) for participant in room.participants.values())


def _is_awaited(room: Room, identity: str) -> bool:
    """Return whether a former participant is neither in the room nor known to have been removed."""
    standing = room.standings.by_identity.get(identity)
    return identity not in room.peer_of and (standing is None or bool(standing.peer))  # a removal leaves no peer id
