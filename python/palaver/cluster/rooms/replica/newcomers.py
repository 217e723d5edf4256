"""Check of the participants who have entered one copy of a room during a partition against what the other side has decided.

A *newcomer* has joined after the copies diverged, and has no seat in the other copy. Either copy may be the one that stays open,
so the newcomers of both are checked. A decision removes nobody from the copy in which it was made.
"""

from collections.abc import Collection, Iterator
from functools import partial
from typing import Final

from msgspec import Struct

from palaver.cluster.rooms.replica.snapshot import ParticipantRecord, RoomRestorer, Snapshot
from palaver.protocol.close_codes import CloseCode
from palaver.protocol.errors import ProtocolError
from palaver.protocol.events import YouKicked
from palaver.protocol.webhooks import WebhookActor
from palaver.rooms.decisions import Register, Table, merge_tables
from palaver.rooms.entry import decide_entry
from palaver.rooms.observer import EXTERNAL_ACTOR, RemovalCause
from palaver.rooms.participant import Participant
from palaver.rooms.rights import Claims, is_dependent
from palaver.rooms.room import Room
from palaver.rooms.rule_values import LOCK, MAX_PEERS
from palaver.rooms.rules.room_rules import RoomRules
from palaver.rooms.session_manager import SessionManager
from palaver.rooms.standings import Standings
from palaver.rooms.term_history import last_common_seq
from palaver.rooms.turns import Steps, in_steps
from palaver.signaling.plane import SignalingPlane

LOCKED: Final = "the room was locked while your server was cut off"
FULL: Final = "the room became full while your server was cut off"


class _Seat(Struct, frozen=True):
    """Participant of either copy."""

    peer: str
    claims: Claims
    joined_at: int
    """Time of the join, in milliseconds since the Unix epoch."""
    is_late: bool
    """Whether the join is known to have followed the divergence of the copies."""


class _Copy(Struct, frozen=True):
    seats: dict[str, _Seat]
    """Participants by identity, except those who have left the other copy."""
    identities: Collection[str]
    """Identities of all participants. One who has left the other copy may have returned there, as in a reload."""
    checked: Table
    """Decisions with which the copy's participants have been checked."""
    standings: Standings


def expel_excluded(plane: SignalingPlane, room: Room, remote: Snapshot, clock_offset: float) -> Steps:
    """End the sessions of both copies' newcomers whom a ban, the lock, an invitation or `maxPeers` excludes.

    The caller must have the records of the other side, and must merge nothing before the last step.
    """
    sessions = plane.sessions
    records = {record.peer: record for record in remote.participants if record.peer not in room.departed.reasons}
    ours, theirs = _read_copies(room, remote, records.values())
    rules = sessions.rules.create(sessions.now())
    rules.load(merge_tables(room.rules.table, remote.decisions.table))
    reasons = dict([*_find_refused(plane, room, rules, ours, theirs), *_find_refused(plane, room, rules, theirs, ours)])
    reasons |= dict.fromkeys(_find_surplus(rules, ours, theirs, reasons), FULL)
    restorer, incarnation = RoomRestorer(room, sessions, clock_offset), remote.room.incarnation

    def expel(peer: str) -> None:
        if (participant := room.participants.get(peer)) is not None:
            _expel(sessions, room, participant, reasons[peer])
        elif peer in records:  # the client learns the reason when it resumes
            participant = restorer.restore_participant(records[peer])
            sessions.record_end(participant.session, CloseCode.KICKED, reasons[peer])
            room.departed.add(peer, "kicked")
            room.withdraw_standing(participant.identity, plane.wall())
            if incarnation is not None and incarnation.sid == room.incarnation.sid:
                room.observe("participant_left", participant, reason="kicked", note=reasons[peer])
            participant.session.room = participant.session.participant = None  # avoids a reference cycle

    yield from in_steps(reasons, expel)


def schedule_lock_check(plane: SignalingPlane, room: Room) -> None:
    """End the sessions that have begun after a lock which is just arriving, in case no copy of the room follows that lock.

    The check is deferred, because the room may close, and the caller still needs the room.
    """
    members = plane.rule_store.find(room.id).members  # before the room adds its own participants to the record
    plane.sessions.timers.call_at(plane.sessions.now(), partial(_expel_locked_out, plane, room.id, members), room.id)


def _expel_locked_out(plane: SignalingPlane, name: str, members: Collection[str]) -> None:
    room = plane.sessions.find_room(name)
    if room is None or (locked_at := _unchecked_lock_time(room.rules, room.rules.table | room.rules.checked)) is None:
        return
    for participant in [*room.participants.values()]:
        claims = participant.session.claims
        if claims is None or claims.has_own_entry or participant.joined_at <= locked_at or claims.identity in members:
            continue
        had_pass = _had_pass(room.rules, room.rules.checked[LOCK], claims.identity)
        if not had_pass and decide_entry(claims, room.rules, None, plane.wall()).lock is not None:
            _expel(plane.sessions, room, participant, LOCKED)


def _expel(sessions: SessionManager, room: Room, participant: Participant, reason: str) -> None:
    session, sink = participant.session, participant.session.sink
    room.notify(YouKicked(room.dispatcher.visible_actor(EXTERNAL_ACTOR), reason, None), to=participant.peer)
    sessions.record_end(session, CloseCode.KICKED, reason)
    sessions.end(session, "kicked", EXTERNAL_ACTOR, RemovalCause(WebhookActor("", ""), reason))
    if sink is not None:
        sink.close(CloseCode.KICKED, reason)


def _read_copies(room: Room, remote: Snapshot, records: Collection[ParticipantRecord]) -> tuple[_Copy, _Copy]:
    common_seq = last_common_seq(room.term_history, remote.room.term_history)

    def seats(participants: Collection[Participant | ParticipantRecord], other_epoch: int) -> dict[str, _Seat]:
        found = {}
        for participant in participants:
            session, joined_at = participant.session, participant.joined_at
            assert session.claims is not None, "every participant has a token"
            # Rooms that have opened independently share no event. An epoch is the time of the opening, in microseconds.
            is_late = session.joined_seq > common_seq if common_seq else joined_at * 1000 > other_epoch
            found[participant.identity] = _Seat(participant.peer, session.claims, joined_at, is_late)
        return found

    staying = [participant for peer, participant in room.participants.items() if peer not in remote.departed]
    rules, decisions = room.rules, remote.decisions
    ours = _Copy(seats(staying, remote.room.epoch), room.peer_of, rules.table | rules.checked, rules.standings)
    identities, checked = {record.identity for record in remote.participants}, decisions.table | decisions.checked
    return ours, _Copy(seats(records, room.log.epoch), identities, checked, remote.room.standings)


def _find_refused(
    plane: SignalingPlane, room: Room, rules: RoomRules, copy: _Copy, other: _Copy
) -> Iterator[tuple[str, str]]:
    """Yield peer id and reason for each newcomer of `copy` whom a ban, an invitation or the merged lock excludes."""
    locked_at, now = _unchecked_lock_time(rules, copy.checked), plane.wall()
    rules.restore_standings(other.standings, {})  # `returning` may have come from this copy's own record
    for identity, seat in copy.seats.items():
        # A join into the audience has no event, and a merge with a third copy resets the number of a join.
        is_newcomer = seat.is_late or (locked_at is not None and seat.joined_at > locked_at)
        if not is_newcomer or identity in other.identities or seat.claims.has_own_entry:
            continue
        try:
            # A ban has removed the participants here on its arrival, except those who outrank its author.
            bans = plane.rulings.covering(identity, now)
            if seat.peer not in room.participants or any(ban.made_at * 1000 < seat.joined_at for ban in bans):
                plane.auth.check_bans(seat.claims, room.id)
            plane.invitations.check_admitted(seat.claims, seat.joined_at / 1000)
        except ProtocolError as error:
            yield seat.peer, str(error)
            continue
        is_unchecked = locked_at is not None and not _had_pass(rules, copy.checked.get(LOCK, ()), identity)
        if is_unchecked and decide_entry(seat.claims, rules, None, now).lock is not None:
            yield seat.peer, LOCKED


def _unchecked_lock_time(rules: RoomRules, checked: Table) -> float | None:
    """Return when the lock of `rules` was set, in milliseconds since the Unix epoch, or None if `checked` covers that lock."""
    if rules.lock is None:
        return None
    known = checked.get(LOCK, ())
    was_locked = bool(known) and rules.resolve(LOCK, known) is not None
    times = [
        decision.stamp.at / 1000
        for decision in rules.table[LOCK]
        if decision not in known and rules.resolve(LOCK, (decision,)) and (decision.stamp.author or not was_locked)
    ]
    return min(times, default=None)


def _had_pass(rules: RoomRules, known: Register, identity: str) -> bool:
    """Return whether an identity has passed a lock from before the partition without being on its list, as after a reload."""
    lock = rules.resolve(LOCK, known) if known else None
    is_replaced = not any(decision in rules.table[LOCK] for decision in known)
    return lock is not None and is_replaced and identity not in lock.admit


def _find_surplus(rules: RoomRules, one: _Copy, other: _Copy, refused: Collection[str]) -> list[str]:
    """Return the peer ids of the newcomers for whom `maxPeers` leaves no place, the latest ones.

    If only one copy has enforced the limit, its newcomers stay. If both have, a copy without newcomers displaces nobody: its
    owner may have stalled, and its participants may be long gone.
    """
    if (limit := rules.options.max_peers) is None:
        return []
    ignores_dependents = rules.plan is not None and rules.plan.ignores_dependents

    def takes_place(seat: _Seat) -> bool:
        grants = seat.claims.grants
        is_exempt = is_dependent(grants, seat.claims.attributes) if ignores_dependents else grants.takes_no_place
        return not is_exempt and seat.peer not in refused

    def has_enforced(copy: _Copy) -> bool:
        own = rules.resolve(MAX_PEERS, copy.checked[MAX_PEERS]) if copy.checked.get(MAX_PEERS) else None
        return own is not None and own <= limit

    seats = {identity: seat for identity, seat in (one.seats | other.seats).items() if takes_place(seat)}
    newcomers = [
        [seats[name] for name in copy.seats if name in seats and seats[name].is_late and name not in rival.identities]
        for copy, rival in ((one, other), (other, one))
    ]
    unchecked = [group for group, copy in zip(newcomers, (one, other), strict=True) if not has_enforced(copy)]
    candidates = [seat for group in unchecked or (newcomers if all(newcomers) else []) for seat in group]
    candidates.sort(key=lambda seat: seat.joined_at, reverse=True)
    return [seat.peer for seat in candidates[: max(len(seats) - limit, 0)]]
