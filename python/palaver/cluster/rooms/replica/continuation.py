"""Continuation of a room from another node's snapshot: by a takeover, or by a merge into the open room."""

from collections.abc import Callable, Iterable
from functools import partial

from palaver.cluster.rooms.replica.merge import merge_decisions, merge_rooms
from palaver.cluster.rooms.replica.newcomers import expel_excluded
from palaver.cluster.rooms.replica.snapshot import ParticipantRecord, Snapshot, restore_in_steps
from palaver.protocol.close_codes import CloseCode
from palaver.protocol.errors import ProtocolError
from palaver.rooms.participant import Participant
from palaver.rooms.room import Room
from palaver.rooms.session import SignalingSession
from palaver.rooms.turns import Steps, in_steps
from palaver.signaling.plane import SignalingPlane
from palaver.signaling.stream_router import mark_transports_failed


def continue_room(
    plane: SignalingPlane,
    snapshot: Snapshot,
    clock_offset: float,
    *,
    fell_silent: bool = False,
    participants: Iterable[ParticipantRecord] | None = None,
    on_open: Callable[[], None] = lambda: None,
    is_urgent: bool = True,
) -> None:
    """Take over a room from its replicated snapshot. For `clock_offset` and `fell_silent`, see `restore_in_steps`.

    A large room is restored over several turns of the event loop. `participants` replaces the snapshot's list, so that the
    records can be decoded in these turns, too. `on_open` is called when the room is open, before its media are resumed.
    Unless `is_urgent`, the restoration is background work until somebody waits for the room.

    If one of the room's media nodes is gone, too, its transports count as failed. Clients learn this when they
    resume, and negotiate new ones.
    """
    records = snapshot.participants if participants is None else participants

    def steps() -> Steps:
        room = yield from restore_in_steps(snapshot, records, plane.sessions, clock_offset, fell_silent=fell_silent)
        plane.rule_store.follow(room)
        on_open()
        yield from _resume_room(plane, room)

    plane.sessions.turns.begin_operation(snapshot.room.id, steps(), is_urgent=is_urgent)


def _resume_room(plane: SignalingPlane, room: Room) -> Steps:
    """Resume the media of a restored room, start the timers of its sessions, and apply the rules that this node knows."""

    def start_timers(participant: Participant) -> None:
        session = participant.session
        if session.room is room:  # a ban can remove a participant between two steps
            plane.sessions.start_grace_period(session, session.lost_at)
            plane.auth.token_expiry.take_over(session)
            plane.moves.schedule(session)
            _require_on_join(plane, session)

    for node in [node for node in room.media.nodes() if node not in plane.streams.nodes]:
        plane.streams.evacuate(room, node, notify=False)
    yield from plane.streams.take_control_in_steps(room)
    yield from in_steps([*room.participants.values()], start_timers)
    for part in room.parts:
        part.resume()
    plane.prepared.apply_to_open_room(room)
    plane.administration.end_revoked_roles(room)
    if len(plane.rulings):  # deferred, because the room may close, and the caller still needs the room
        plane.sessions.timers.call_at(plane.sessions.now(), partial(plane.administration.enforce_in, room.id))


def _require_on_join(plane: SignalingPlane, session: SignalingSession) -> None:
    """Let a session expire if it has entered without this node's `on_join`. Its client then joins again by itself."""

    def expire() -> None:
        if session.room is not None:
            sink = session.sink
            plane.sessions.end(session, "timeout")
            if sink is not None:
                sink.close(CloseCode.STATE_GAP, "the application has not authorized this session: join again")

    if session.skipped_on_join and plane.has_on_join:  # deferred, because the room may close
        plane.sessions.timers.call_at(plane.sessions.now(), expire, session.room_id)


def merge_copy(plane: SignalingPlane, remote: Snapshot, clock_offset: float) -> None:
    """Merge state from the other side of a network partition into a room of this node, over several turns if it is large."""
    room = plane.sessions.rooms[remote.room.id]
    may_stay = partial(_may_stay, plane, room.id)

    def on_adopted(participant: Participant) -> None:
        plane.auth.token_expiry.take_over(participant.session)
        plane.moves.schedule(participant.session)
        _require_on_join(plane, participant.session)

    def lose_media(participant: Participant) -> None:
        mark_transports_failed([participant])
        if participant.session.sink is not None:  # has resumed during the merge
            room.media.announce_failed_transports(participant)

    def steps() -> Steps:
        if not remote.last_epoch:
            expulsions = expel_excluded(plane, room, remote, clock_offset)
            for _ in merge_rooms(
                room, remote, plane.sessions, clock_offset, expulsions, may_stay, on_adopted, lose_media
            ):
                plane.sessions.deliver_all()
                yield
        elif room.log.epoch <= remote.last_epoch:
            merge_decisions(room, remote, plane.sessions, clock_offset)
        plane.administration.end_revoked_roles(room)
        plane.rule_store.follow(room)
        plane.sessions.deliver_all()

    plane.sessions.turns.begin_operation(room.id, steps())


def _may_stay(plane: SignalingPlane, room: str, record: ParticipantRecord) -> bool:
    """Return whether the bans and revocations known here allow a participant from the other side of a partition."""
    assert record.session.claims is not None, "every participant has a token"
    try:
        plane.auth.check_bans(record.session.claims, room)
    except ProtocolError:
        return False
    return True
