"""Conversion of rooms, sessions and bans to responses of the admin API, and pagination."""

import heapq
from collections import Counter
from collections.abc import Callable, Iterable
from itertools import islice
from typing import Literal

from msgspec.structs import asdict, astuple

from palaver.admin.cluster_client import ClusterAdminClient
from palaver.admin.schemas import (
    AgentWorkerView,
    BanView,
    JobView,
    LockView,
    MediaNodeView,
    MediaTransportView,
    Order,
    PageQuery,
    ParticipantView,
    PreparedRoomView,
    RoomView,
    SessionView,
)
from palaver.features.agents.jobs import Job, find_agent, find_job, heartbeat_of, jobs_of
from palaver.features.recording.state import RecordingState, recorders_of, requested_id
from palaver.records.bans import BanRecord
from palaver.rooms.participant import Participant
from palaver.rooms.reserved import REGISTRY
from palaver.rooms.rights import is_anonymous
from palaver.rooms.room import Room
from palaver.rooms.rule_values import RoomLock, RoomOptions
from palaver.rooms.session import SignalingSession
from palaver.signaling.prepared_rooms import PreparedRoom


def page[T](items: Iterable[T], key: Callable[[T], str], query: PageQuery) -> tuple[list[T], str | None]:
    """Return the items after the query's cursor, sorted by key, and the next cursor (None on the last page).

    The cursor is the key of the last item, so items that are added or removed meanwhile do not affect others. All items are
    examined: use `first_page` for large collections that are already sorted.
    """
    after = (item for item in items if key(item) > query.cursor)
    return first_page(heapq.nsmallest(query.limit + 1, after, key=key), key, query.limit)


def first_page[T](in_order: Iterable[T], key: Callable[[T], str], limit: int) -> tuple[list[T], str | None]:
    """Return the first `limit` items of a sorted iterable, and the next cursor (None on the last page)."""
    items = [*islice(in_order, limit + 1)]
    if len(items) <= limit:
        return items, None
    return items[:-1], key(items[-2])


def room_sort_key(order: Order, id: str, participants: int, epoch: int) -> tuple[int, str]:
    """Return the sort key of a room in a list. Except by name, rooms that are configured but not open come last."""
    match order:
        case "name":
            return 0, id
        case "people":
            return -participants, id
        case "newest":
            return -epoch, id
        case "oldest":
            return epoch or 2**63, id


def prepared_view(room: PreparedRoom) -> PreparedRoomView:
    plan = room.plan
    return PreparedRoomView(
        room.id,
        room.version,
        plan.attributes,
        lock=_lock_view(plan.lock),
        call=plan.call,
        opens_at=plan.opens_at,
        ends_at=plan.ends_at,
        empty_s=plan.empty_seconds,
        **asdict(RoomOptions.read(plan)),
    )


def unopened_view(room: PreparedRoom) -> RoomView:
    """Return the state of a room that an operator has configured in advance, and that is not open."""
    prepared = prepared_view(room)
    return RoomView(
        id=room.id,
        epoch=0,
        version=room.version,
        locked=prepared.lock is not None,
        participants=0,
        producers=0,
        lock=prepared.lock,
        attributes=prepared.attributes,
        **asdict(RoomOptions.read(prepared)),
        call=prepared.call,
        prepared=prepared,
    )


def _lock_view(lock: RoomLock | None) -> LockView | None:
    return None if lock is None else LockView(lock.mode, lock.message, sorted(lock.admit))


def room_view(room: Room, nodes: ClusterAdminClient | None = None, prepared: PreparedRoom | None = None) -> RoomView:
    view = RoomView(
        id=room.id,
        epoch=room.log.epoch,
        version=room.version,
        locked=room.lock is not None,
        participants=len(room.participants),
        producers=len(room.media.producers),
        lock=_lock_view(room.lock),
        attributes=room.attributes,
        **asdict(room.options),
        audience=room.dispatcher.audience_size,
        media_node=room.media.media_node,
        media_nodes=_media_node_views(room),
        suspended=len(room.dispatcher.disconnected),
        muted=list(room.mutes.for_all),
        call=room.call,
        prepared=None if prepared is None else prepared_view(prepared),
        recorded=bool(recorders_of(room)),
        recorders=len(recorders_of(room)),
        dependents=len(room.dispatcher.dependents),
        recording=requested_id(room),
        recording_problem="" if (recording := room.find_part(RecordingState)) is None else recording.problem,
        agents=[job_view(room, job) for job in jobs_of(room).values()],
        publishers=room.media.count_publishers(),
        anonymous=room.dispatcher.anonymous_count,
        links=len(room.negotiation.connections),
        data_links=room.negotiation.connections.data_count,
    )
    if room.plan is not None:
        view.wait_s, view.empty_s = room.plan.wait_seconds, room.plan.closing_delay
    if nodes is not None:
        view.node, view.successor, view.term, view.since = astuple(nodes.location(room))
    return view


def _media_node_views(room: Room) -> list[MediaNodeView]:
    media = room.media
    pipes = Counter(() if media.router is None else (pipe.receiver for pipe in media.router.pipes.values()))
    views = [MediaNodeView(node, media.name_of(node), count, pipes[node]) for node, count in media.nodes().items()]
    return sorted(views, key=lambda view: (-view.participants, view.name))


def job_view(room: Room, job: Job) -> JobView:
    agent = find_agent(room, job)
    is_connected = agent is not None and agent.session.sink is not None
    return JobView(
        job.id,
        job.agent,
        job.metadata,
        "always" if job.restart else "never",
        job.attempts,
        None if agent is None else agent.peer,
        is_connected,
        "failed" if job.error else "running" if is_connected else "waiting",
        job.error,
        job.chosen_identity,
    )


def participant_view(participant: Participant, nodes: ClusterAdminClient | None = None) -> ParticipantView:
    room = participant.session.room
    assert room is not None, "the session of a participant has a room"
    report = heartbeat_of(participant) if room.id.startswith(REGISTRY) else None
    job = find_job(room, participant.identity)
    return ParticipantView(
        peer=participant.peer,
        identity=participant.identity,
        role=participant.role,
        state=_state(participant.session),
        session=participant.session.session_id,
        consumers=len(participant.consumers),
        producers=[producer.info for producer in participant.producers.values()],
        name=participant.name,
        attributes=participant.attributes,
        hidden=participant.hidden,
        unlisted=participant.is_unlisted,
        joined_at=participant.joined_at,
        traits=participant.traits,
        node=None if nodes is None else nodes.connected_node(participant.session),
        address=_address(participant.session),
        muted=room.mutes.muted_sources(participant.identity),
        quality=participant.quality.score,
        lines=[
            MediaTransportView(transport.id, transport.state, transport.direction)
            for transport in participant.transports.values()
        ],
        media_node=room.media.node_name(participant),
        links=len(participant.peer_connections),
        data_links=sum(room.negotiation.connections[key].has_data for key in participant.peer_connections),
        anonymous=is_anonymous(participant.identity),
        grants=participant.effective_grants,
        worker=None if report is None else AgentWorkerView(report.jobs, report.free),
        vacant=job is not None and bool(job.chosen_identity) and job.counted == job.number,
    )


def session_view(session: SignalingSession, nodes: ClusterAdminClient | None = None) -> SessionView:
    """Return the state of a session. The resume ticket is a secret and not included."""
    participant, claims = session.participant, session.claims
    assert participant is not None and claims is not None, "a registered session has joined a room"
    return SessionView(
        id=session.session_id,
        identity=participant.identity,
        room=session.room_id or "",
        peer=participant.peer,
        state=_state(session),
        token_expires_at=int(claims.expires_at),
        node=None if nodes is None else nodes.connected_node(session),
        address=_address(session),
    )


def ban_view(ban: BanRecord) -> BanView:
    until = None if ban.until is None else int(ban.until)
    return BanView(ban.id, ban.identity, int(ban.made_at), ban.by, ban.room, until, ban.reason)


def _address(session: SignalingSession) -> str:
    return "" if session.sink is None else session.sink.address


def _state(session: SignalingSession) -> Literal["joined", "suspended"]:
    return "suspended" if session.state == "suspended" else "joined"
