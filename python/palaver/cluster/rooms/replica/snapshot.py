"""Serializable records of a room's state for replication, and the restoration of a room from them on a standby node."""

from collections.abc import Generator, Iterable, Iterator
from functools import cache
from operator import attrgetter, itemgetter
from typing import Any, Final, Literal, cast, get_args
from zlib import crc32

from msgspec import NODEFAULT, Struct, field, structs
from msgspec.structs import replace

from palaver.features.agents.jobs import Job
from palaver.features.leases.table import LeaseTable
from palaver.features.livekit_data.feature import DataClient
from palaver.protocol.codec import JSON, MSGPACK
from palaver.protocol.events import ActiveSpeakers, Event, Message
from palaver.protocol.methods.consumer import CreateConsumerResult
from palaver.protocol.methods.conversation import SendMessageResult
from palaver.protocol.methods.producer import ChangeEncodingResult, CreateProducerResult
from palaver.protocol.methods.room_admin import KickUserResult, RoomVersionResult
from palaver.protocol.mixes import Mix
from palaver.protocol.object_store import S3Store
from palaver.protocol.types import CallKind, Encoding, Kind, MediaLoss, Role, Source
from palaver.rooms.chat_rules import ChatRules
from palaver.rooms.decisions import Table
from palaver.rooms.event_dispatcher import RetainedMessages
from palaver.rooms.observer import LeaveReason, RoomIncarnation
from palaver.rooms.participant import ConnectionQuality, Participant, ReplyCache
from palaver.rooms.parts import RoomCopy
from palaver.rooms.peer_to_peer import FilteredSdp, Key, PeerConnection, ReopeningPhase
from palaver.rooms.rights import ClaimOverrides, Claims, Grants, ModeratorMutes, RoleDemotions
from palaver.rooms.room import KnockThrottle, Room, RoomTimer
from palaver.rooms.rule_values import PreparedRoomSettings, RoomLock
from palaver.rooms.session import LogEntry, RoomLog, SignalingSession, State
from palaver.rooms.session_manager import SessionManager
from palaver.rooms.speakers import SpeakerTracker
from palaver.rooms.standings import Standings
from palaver.rooms.term_history import add_takeover, replayable_gaps
from palaver.rooms.tracks import (
    CandidateBatch,
    Consumer,
    EarlyCandidates,
    Producer,
    ProducerRegistry,
    TransportState,
    WebRtcTransport,
)
from palaver.rooms.turns import Steps, in_steps


class Record(Struct, frozen=True, array_like=True):
    """Base class of replicated records. New fields must be last and have a default, so that releases remain compatible."""


def record_of[R: Record](kind: type[R], source: object, /, **others: Any) -> R:
    """Create a record by copying the attributes of the same names from `source`. `others` gives the remaining fields."""
    get_values, in_field_order = _layout(kind, *others)
    return kind(*in_field_order((*get_values(source), *others.values())))  # keywords would take twice as long


@cache
def _layout(kind: type[Record], *others: str) -> tuple[attrgetter[tuple[Any, ...]], itemgetter[tuple[Any, ...]]]:
    """Return a getter for a record's fields except `others`, and one that sorts these values and then `others` by field.

    At least two fields must remain besides `others`.
    """
    names = [name for name in kind.__struct_fields__ if name not in others]
    assert len(names) + len(others) == len(kind.__struct_fields__), "`others` are fields of the record"
    return attrgetter(*names), itemgetter(*map([*names, *others].index, kind.__struct_fields__))


def fields(record: Record, *excluded: str) -> dict[str, Any]:
    """Return the fields of a record as a dictionary, except those in `excluded`."""
    return {name: getattr(record, name) for name in record.__struct_fields__ if name not in excluded}


EVENTS: Final = {kind.method: kind for kind in Event.__subclasses__()}
CODECS: Final = {codec.name: codec for codec in (JSON, MSGPACK)}


class TransportRecord(Record, frozen=True):
    id: str
    direction: Literal["send", "recv"] | None
    generation: int | None
    state: TransportState
    fingerprints: frozenset[str] | None
    is_referenced: bool
    restarts: list[float]
    early_candidates: list[CandidateBatch]
    awaits_answer: bool = False
    loss: MediaLoss | None = None
    measurement: tuple[float, float] | None = None


class ProducerRecord(Record, frozen=True):
    id: str
    transport: str
    kind: Kind
    source: Source
    label: str
    mid: str | None
    encodings: list[Encoding]
    allow: frozenset[str] | None
    media_id: str
    first_result: CreateProducerResult | None
    paused_by_self: bool
    paused_by_moderator: bool
    generation: int
    version: int
    announced_layers: list[int]
    creation_number: int
    encrypted: bool = False
    encrypted_allow: frozenset[str] | None = None
    """Allow-list of an encrypted producer, whose `allow` is empty in the record. Release 0.8 reads the list here."""
    codec: str = ""
    backup_codec: str = ""
    backup_mid: str | None = None
    announced_backup: bool = False
    metadata: str = ""

    @classmethod
    def of(cls, producer: Producer) -> ProducerRecord:
        if producer.encrypted:
            return record_of(cls, producer, allow=frozenset(), encrypted_allow=producer.allow)
        return record_of(cls, producer, allow=producer.allow, encrypted_allow=None)

    def restore(self, peer: str, identity: str, *excluded: str) -> Producer:
        """Return the recorded producer, with default values for the fields in `excluded`."""
        allow = self.encrypted_allow if self.encrypted else self.allow
        return Producer(
            peer=peer, identity=identity, allow=allow, **fields(self, "allow", "encrypted_allow", *excluded)
        )


class ConsumerRecord(Record, frozen=True):
    id: str
    transport: str
    kind: Kind
    paused: bool
    mid: str | None
    priority: int | None
    spatial: int
    temporal: int
    first_result: CreateConsumerResult | None
    of: tuple[str, str]
    """Consumed producer: the peer id of its publisher, and its producer id."""
    is_synced: bool = True
    lacks_codec: bool = False


class SessionRecord(Record, frozen=True):
    session_id: str
    state: State
    claims: Claims | None
    ticket: str
    previous_ticket: str
    joined_seq: int
    seq_seen: int
    seq_done: int
    last_seq: int
    lost_at: float
    suspended_shown: bool
    renews_at: float | None
    connected_at: float = 0.0
    has_foreign_seq: bool = False
    common_seq: int = -1
    decision: ClaimOverrides | None = None
    former_seq: int = -1
    moves_by: int = 0
    skipped_on_join: bool = False


class ParticipantRecord(Record, frozen=True):
    peer: str
    identity: str
    name: str
    attributes: dict[str, str]
    role: Role
    grants: Grants
    subscribe: Literal["auto", "none"]
    closed_ids: dict[str, None]
    lost_producers: dict[str, None]
    quality: ConnectionQuality
    session: SessionRecord
    transports: list[TransportRecord]
    producers: list[ProducerRecord]
    consumers: list[ConsumerRecord]
    sent_messages: dict[str, int] = {}
    kicks: dict[str, KickUserResult] = {}
    changed: dict[str, RoomVersionResult] = {}
    unreported_changes: int = 0
    encodings: dict[str, ChangeEncodingResult] = {}
    is_unlisted: bool = False
    joined_at: int = 0
    traits: dict[str, str] = {}
    data_client: DataClient | None = None
    media_session: bytes = b""
    media_at: str = ""
    """Id of the participant's media node."""
    is_listed_for_chat: bool = False
    decisions: Table | None = None


class PeerConnectionRecord(Record, frozen=True):
    """Replicated offer/answer state of a peer-to-peer connection."""

    key: Key
    opener: str
    progress: bytes
    restarts: list[float]
    early_candidates: dict[str, list[CandidateBatch]]
    filtered: FilteredSdp | None = None
    reopening: ReopeningPhase = ""
    last_made: int | None = None
    has_data: bool = False


class EventRecord(Record, frozen=True):
    kind: str
    """Name of the event. Empty if `body` is a complete WebSocket frame that the native fast path has sent to the peer `to`."""
    to: str | frozenset[str] | None
    but: str | None
    codec: str
    body: bytes


class RoomRecord(Record, frozen=True):
    """Replicated properties of a room, without its participants and events.

    The fields of UNUSED_FIELDS keep their places, because fields are encoded by position. The rules are in the DecisionsRecord.
    """

    id: str
    epoch: int
    version: int
    attributes: dict[str, str]
    lock: RoomLock | None
    mutes: ModeratorMutes
    role_revocations: RoleDemotions
    knocks: KnockThrottle
    closed: list[str]
    """Ids of recently closed producers, kept so that a moderator's repeated close request succeeds."""
    timer_deadlines: dict[str, float]
    """Time of each `RoomTimer`."""
    last_leave_reason: LeaveReason
    max_peers: int | None = None
    speakers: SpeakerTracker = field(default_factory=SpeakerTracker)
    incarnation: RoomIncarnation | None = None
    term_history: dict[str, int] = {}
    call: CallKind = "node"
    leases: LeaseTable = field(default_factory=LeaseTable)
    plan: PreparedRoomSettings | None = None
    recording: str = ""
    media_at: str = ""
    jobs: dict[str, Job] = {}
    listed_peers: int | None = None
    mix: Mix | None = None
    recording_status: Mix | None = None
    recording_store: S3Store | None = None
    recording_problem: str = ""
    returning: dict[str, float] = {}
    chat_rules: ChatRules = field(default_factory=ChatRules)
    standings: Standings = field(default_factory=Standings)


UNUSED_FIELDS: Final[dict[str, Any]] = {
    "attributes": {},
    "lock": None,
    "mutes": ModeratorMutes(),
    "role_revocations": RoleDemotions(),
    "max_peers": None,
    "plan": None,
    "media_at": "",
    "listed_peers": None,
    "mix": None,
    "chat_rules": ChatRules(),
}
"""Empty values for the fields of a RoomRecord that release 0.8 decodes, but does not need."""
NO_PARTS: Final[dict[str, Any]] = {
    info.name: info.default_factory() if info.default is NODEFAULT else info.default
    for info in structs.fields(RoomRecord)
    if not (info.required or hasattr(Room, info.name) or info.name in UNUSED_FIELDS)
}
"""Values of the fields of a RoomRecord that `RoomPart.save` returns, for a room without that part."""
NO_PARTICIPANT_PARTS: Final[dict[str, Any]] = {"data_client": None}
NO_STANDINGS: Final[dict[str, Any]] = {"standings": Standings(), "returning": {}}
"""Empty values for the fields of a RoomRecord that a successor gets in the RulesRecord."""


class RulesRecord(Record, frozen=True):
    """Attributes of `RoomRules` beside the table, for a successor that gets the table key by key."""

    clock_base: float
    is_ordered: bool
    """Unused. The field keeps its place, because release 0.8 encodes and decodes fields by position."""
    standings: Standings
    returning: dict[str, float]

    def complete(self, room: RoomRecord, table: Table) -> tuple[RoomRecord, DecisionsRecord]:
        """Return the records of a snapshot."""
        room = replace(room, standings=self.standings, returning=self.returning)
        return room, DecisionsRecord(self.clock_base, table)


class DecisionsRecord(Record, frozen=True):
    """Complete table of a room's decisions."""

    clock_base: float
    table: Table
    of_absent: dict[str, Table] = {}
    """Decisions about participants whom the snapshot lacks, by peer id. Only used to merge rooms."""
    checked: Table = {}
    """`RoomRules.checked`. Only used to merge rooms."""


class Snapshot(Record, frozen=True):
    room: RoomRecord
    participants: list[ParticipantRecord]
    connections: list[PeerConnectionRecord]
    seq: int
    old: int
    events: list[EventRecord]
    """Newest entries of the room's event log. The last one has the sequence number `seq`."""
    departed: dict[str, str]
    """Leave reason of recently departed participants by peer id. Only used to merge rooms after a partition."""
    messages: dict[int, Message]
    """Retained chat messages by number."""
    undelivered_events: dict[int, bytes]
    """Encoded webhook events that the room's owner had not delivered yet, by their number."""
    decisions: DecisionsRecord
    last_epoch: int = 0
    """If not 0, only the decisions of this copy count, and only for a room whose epoch is not greater."""
    message_seqs: dict[int, int] = {}
    """`seq` of the event of each retained message, by the message's number."""

    @classmethod
    def of_decisions(cls, room: RoomRecord, decisions: DecisionsRecord, last_epoch: int) -> Snapshot:
        """Return a snapshot without participants, events and messages."""
        return cls(room, [], [], 0, 0, [], {}, {}, {}, decisions, last_epoch)


def known_events(events: list[EventRecord]) -> list[EventRecord]:
    """Return the part of a replicated event log that this release can replay: the events after the last of an unknown type."""
    unknown = [number for number, event in enumerate(events, 1) if event.kind and event.kind not in EVENTS]
    return events[unknown[-1] :] if unknown else events


def events_after[E: Event](seq: int, snapshot: Snapshot, kind: type[E]) -> Iterator[tuple[int, E, EventRecord]]:
    """Yield sequence number, event and record for each event of a kind after `seq` in the snapshot's event log."""
    first = snapshot.seq - len(snapshot.events) + 1
    for number, record in enumerate(snapshot.events, first):
        if number > seq and record.kind == kind.method:
            event = CODECS[record.codec].decode_event(kind, record.body)
            assert isinstance(event, kind), "the record has the method of its kind"
            yield number, event, record


# --- from a room to records ---


def take_snapshot(room: Room) -> Snapshot:
    """Return the complete state of a room, for replication. The room must have no queued events.

    The snapshot shares mutable objects with the room, so the caller must encode it immediately.
    """
    log = room.log
    return Snapshot(
        room_record(room),
        [participant_record(participant) for participant in room.participants.values()],
        [connection_record(connection) for connection in room.negotiation.connections.values()],
        log.seq,
        log.old,
        event_records(room, len(log)),
        room.departed.reasons,
        room.messages.retained.messages,
        undelivered_events={},
        decisions=DecisionsRecord(room.rules.clock_base, room.rules.table, room.departed.decisions, room.rules.checked),
        message_seqs=room.messages.retained.seqs,
    )


def room_record(room: Room, *, with_standings: bool = True) -> RoomRecord:
    deadlines = {kind: timer.when for kind, timer in room.timers.items()}
    saved = NO_PARTS | {"leases": LeaseTable(last=room.issued_number)}
    for part in room.parts:
        saved |= part.save()
    return record_of(
        RoomRecord,
        room,
        epoch=room.log.epoch,
        closed=list(room.media.producers.closed),
        timer_deadlines=deadlines,
        **saved,
        **UNUSED_FIELDS,
        **({} if with_standings else NO_STANDINGS),
    )


def record_fingerprint(room: Room) -> tuple[object, ...] | None:
    """Return the values of a room's records that can change with a participant, except those of `wire.ReplicatedCounters`.

    Other changes mark the room itself. Return None if the room has state whose changes show only in the encoded records.
    """
    rules, timers = room.rules, room.timers
    if rules.standings.by_identity or rules.returning or (room.parts and any(part.save() for part in room.parts)):
        return None
    return timers.get("empty"), timers.get("end"), timers.get("log"), room.speakers.detected, room.issued_number


def participant_record(participant: Participant) -> ParticipantRecord:
    cache, room, saved = participant.reply_cache, participant.session.room, NO_PARTICIPANT_PARTS
    for part in () if room is None else room.parts:
        saved = saved | part.save_participant(participant)
    return record_of(
        ParticipantRecord,
        participant,
        sent_messages={id: reply.at for id, reply in cache.replies(SendMessageResult).items()},
        kicks=cache.replies(KickUserResult),
        changed=cache.replies(RoomVersionResult),
        encodings=cache.replies(ChangeEncodingResult),
        session=record_of(SessionRecord, participant.session),
        transports=[
            record_of(TransportRecord, transport, early_candidates=transport.early_candidates.batches)
            for transport in participant.transports.values()
        ],
        producers=[ProducerRecord.of(producer) for producer in participant.producers.values()],
        consumers=[
            record_of(ConsumerRecord, consumer, of=(consumer.source.peer, consumer.source.id))
            for consumer in participant.consumers.values()
        ],
        **saved,
    )


def connection_record(connection: PeerConnection) -> PeerConnectionRecord:
    early = {sender: candidates.batches for sender, candidates in connection.early_candidates.items()}
    return record_of(PeerConnectionRecord, connection, restarts=[*connection.restarts], early_candidates=early)


def event_records(room: Room, count: int) -> list[EventRecord]:
    """Return the newest `count` events, or all if the log has fewer."""
    return [relayed_event(*entry) if type(entry) is tuple else _event_record(entry) for entry in room.log.newest(count)]


def relayed_event(to: str, frame: bytes) -> EventRecord:
    """Return the log record for a WebSocket frame that the native fast path has relayed to a peer."""
    return EventRecord("", to, None, "", frame)


def _event_record(entry: LogEntry) -> EventRecord:
    return EventRecord(entry.kind.method, entry.to, entry.but, entry.codec.name, entry.body)


# --- from records to a room ---


def restore_room(snapshot: Snapshot, manager: SessionManager, clock_offset: float) -> Room:
    """Recreate a room from a snapshot without interruption. See `restore_in_steps`."""
    for _ in restore_in_steps(snapshot, snapshot.participants, manager, clock_offset):
        pass
    room = manager.rooms[snapshot.room.id]
    for participant in room.participants.values():
        manager.start_grace_period(participant.session, participant.session.lost_at)
    for part in room.parts:
        part.resume()
    return room


def restore_in_steps(
    snapshot: Snapshot,
    participants: Iterable[ParticipantRecord],
    manager: SessionManager,
    clock_offset: float,
    *,
    fell_silent: bool = False,
) -> Generator[None, None, Room]:
    """Recreate a room with these participants, all suspended, and open it in the last step. No room of this name may be open.

    The caller must then start each session's grace period at its `lost_at`. For clients that were connected, `lost_at` is the
    time of the last step. `fell_silent` means that their old node has stopped responding without closing its sockets; `lost_at`
    is then the time when the clients should have detected the failure. `clock_offset` is the local clock minus the snapshot's,
    in seconds.
    """
    record, events = snapshot.room, known_events(snapshot.events)
    room = manager.create_room(record.id, record.epoch, snapshot.seq - len(events))
    restorer = RoomRestorer(room, manager, clock_offset, fell_silent=fell_silent)
    room.version, room.call, room.issued_number = record.version, record.call, record.leases.last
    room.last_leave_reason = record.last_leave_reason
    room.rules.clock_base = snapshot.decisions.clock_base - clock_offset
    room.rules.restore_standings(record.standings, record.returning)
    room.rules.load(snapshot.decisions.table)
    room.media.producers = ProducerRegistry(record.closed)
    room.term_history = add_takeover(record.term_history, manager.new_id("n"), snapshot.seq)
    room.log.gaps = replayable_gaps(room.term_history)
    room.log.old = max(snapshot.old, room.log.seq)
    for event in events:
        _append_event(event, room.log)
    room.log.last_message = room.log.seq  # not replicated
    for part in manager.features.parts_in(room, record):
        part.restore(RoomCopy(record, clock_offset))
    yield from restorer.restore_participants(participants)
    yield from in_steps(snapshot.connections, restorer.restore_connection)
    manager.add_room(room)
    room.incarnation = record.incarnation or room.incarnation
    room.rules.term = crc32(next(reversed(room.term_history)).encode())
    room.undelivered_events.events.update(snapshot.undelivered_events)
    room.observe("moved_here")
    room.knocks = KnockThrottle(
        {identity: when + clock_offset for identity, when in record.knocks.announced_at.items()}
    )
    room.speakers = record.speakers.after_takeover(room.opened_at, _latest_speakers(events), room.dispatcher.listed)
    room.messages.retained = RetainedMessages(snapshot.messages, snapshot.message_seqs)
    restorer.register_sessions()
    for kind, when in record.timer_deadlines.items():
        if kind in get_args(RoomTimer):
            manager.room_timers.set(room, cast(RoomTimer, kind), when + clock_offset)
    manager.room_timers.set(room, "speakers", room.speakers.next_expiry)
    return room


def _latest_speakers(events: list[EventRecord]) -> ActiveSpeakers | None:
    for record in reversed(events):
        if record.kind == ActiveSpeakers.method:
            event = CODECS[record.codec].decode_event(ActiveSpeakers, record.body)
            assert isinstance(event, ActiveSpeakers), "the record has the method of ActiveSpeakers"
            return event
    return None


def _append_event(record: EventRecord, log: RoomLog) -> None:
    if not record.kind:
        assert isinstance(record.to, str), "a relayed frame has a single recipient"
        log.keep_frame(record.body, record.to)
        return
    codec, kind = CODECS[record.codec], EVENTS[record.kind]
    event = None if isinstance(record.to, str) else codec.decode_event(kind, record.body)
    entry = LogEntry(log.epoch, log.number_at(log.seq + 1), kind, event, record.to, record.but, codec, record.body)
    log.keep(entry, len(record.body))


class RoomRestorer:
    """Builder of participants and connections from replicated records. Adds `clock_offset` seconds to their timestamps."""

    def __init__(self, room: Room, manager: SessionManager, clock_offset: float, *, fell_silent: bool = False) -> None:
        self._disconnect_time = manager.failure_noticed_by if fell_silent else manager.now
        self.room = room
        self.manager = manager
        self.clock_offset = clock_offset

    def restore_participants(self, records: Iterable[ParticipantRecord]) -> Steps:
        """Add participants with their media to a room that is not open yet. Their sessions keep the replicated state."""
        room = self.room
        producers: dict[tuple[str, str], Producer] = {}
        consumers: list[tuple[Participant, ConsumerRecord]] = []

        def add_participant(record: ParticipantRecord) -> None:
            participant = self.restore_participant(record)
            participant.session.state = record.session.state
            self.manager.features.restore_participant(room, participant, record)
            room.dispatcher.add(participant)
            room.media.restore_node(participant, record.media_at)
            for producer_record in record.producers:
                producer = producer_record.restore(record.peer, record.identity)
                producers[record.peer, producer.id] = participant.producers[producer.id] = producer
            consumers.extend((participant, consumer) for consumer in record.consumers)

        def add_consumer(entry: tuple[Participant, ConsumerRecord]) -> None:
            participant, record = entry
            consumer = Consumer(peer=participant.peer, source=producers[record.of], **fields(record, "of"))
            room.media.attach_consumer(participant, consumer)

        yield from in_steps(records, add_participant)
        yield from in_steps(sorted(producers.values(), key=attrgetter("creation_number")), room.media.producers.add)
        yield from in_steps(consumers, add_consumer)

    def register_sessions(self) -> None:
        """Suspend the sessions from `restore_participants`, and make them known to the node."""
        now, manager = self._disconnect_time(), self.manager
        for participant in self.room.participants.values():
            session = participant.session
            session.lost_at = session.lost_at + self.clock_offset if session.state == "suspended" else now
            session.state = "suspended"
            manager.index.add_session(session)
            manager.updates.schedule(self.room, participant)

    def restore_participant(self, record: ParticipantRecord) -> Participant:
        """Create a participant with transports, but no media node, producers or consumers. The caller must add it to the room."""
        session_record = record.session
        session = SignalingSession(session_record.session_id, None)
        for name, value in fields(session_record, "session_id", "state").items():
            setattr(session, name, value)
        session.connected_at += self.clock_offset
        if session.renews_at is not None:
            session.renews_at += self.clock_offset
        replies = {id: SendMessageResult(id, at) for id, at in record.sent_messages.items()}
        converted = (
            "session",
            "transports",
            "producers",
            "consumers",
            "sent_messages",
            "kicks",
            "changed",
            "encodings",
            "media_at",
            *NO_PARTICIPANT_PARTS,
        )
        participant = Participant(
            session=session,
            transports={transport.id: self._restore_transport(transport) for transport in record.transports},
            reply_cache=ReplyCache(replies, record.kicks, record.changed, record.encodings),
            **fields(record, *converted),
        )
        participant.quality.announced_at += self.clock_offset
        participant.quality.is_scheduled = False
        session.room, session.participant = self.room, participant
        return participant

    def _restore_transport(self, record: TransportRecord) -> WebRtcTransport:
        return WebRtcTransport(
            restarts=self._shift_times(record.restarts),
            early_candidates=self._restore_candidates(record.early_candidates),
            **fields(record, "restarts", "early_candidates"),
        )

    def await_client(self, participant: Participant, record: SessionRecord) -> None:
        """Suspend a restored session, so that its client can resume until the grace period ends."""
        lost_at = record.lost_at + self.clock_offset if record.state == "suspended" else self._disconnect_time()
        participant.session.state = "suspended"
        self.manager.index.add_session(participant.session)
        self.manager.start_grace_period(participant.session, lost_at)

    def restore_connection(self, record: PeerConnectionRecord) -> None:
        """Restore a direct connection between two participants who are both in the room."""
        transport, smaller, larger = record.key
        other = larger if record.opener == smaller else smaller
        participants = self.room.participants
        connection = self.room.negotiation.connections.get(record.key) or self.room.negotiation.connect(
            transport, participants[record.opener], participants[other]
        )
        connection.progress = record.progress
        connection.restarts = self._shift_times(record.restarts)
        early = record.early_candidates
        connection.early_candidates = {sender: self._restore_candidates(early[sender]) for sender in early}
        connection.has_early = bool(connection.early_candidates)
        connection.filtered = record.filtered
        connection.reopening = record.reopening
        connection.last_made = record.last_made
        self.room.negotiation.connections.set_has_data(connection, record.has_data)
        connection.is_guarded |= connection.filtered is not None or connection.last_made is not None

    def _shift_times(self, times: list[float]) -> list[float]:
        return [when + self.clock_offset for when in times]

    def _restore_candidates(self, candidates: list[CandidateBatch]) -> EarlyCandidates:
        shifted = [(when + self.clock_offset, generation, batch, end) for when, generation, batch, end in candidates]
        return EarlyCandidates(self.manager.timers, shifted)
