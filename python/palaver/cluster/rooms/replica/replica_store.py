"""Replicas of other nodes' rooms, for which this node is the successor. Records stay encoded until a room is taken over."""

from collections.abc import Callable, Iterator
from itertools import islice
from typing import Any, Final

import msgspec
from msgspec.structs import replace

from palaver.cluster.links.port import Links, NodeIncarnation
from palaver.cluster.rooms import wire
from palaver.cluster.rooms.replica.snapshot import (
    DecisionsRecord,
    EventRecord,
    ParticipantRecord,
    PeerConnectionRecord,
    RoomRecord,
    RulesRecord,
    Snapshot,
    relayed_event,
)
from palaver.native import EventLogTail
from palaver.protocol.events import Message
from palaver.rooms.decisions import Register
from palaver.rooms.event_ids import EventIdAllocator, fencing_floor
from palaver.rooms.participant import MAX_REPLIES
from palaver.rooms.peer_to_peer import Key
from palaver.rooms.term_history import REPEATS_LOG, TAKEOVER_SEQ_GAP, add_takeover
from palaver.settings import LimitSettings

RECORDS_PER_SLICE: Final = 1000
"""Number of encoded participants in each slice of a replica that a new owner has requested."""


class Replica:
    """Replica of one room. Only messages from the owner change its records."""

    def __init__(self, owner: NodeIncarnation, limits: LimitSettings) -> None:
        self.owner = owner
        self.is_owner_unreachable = False
        """Whether the owner has become unreachable without shutting down, so that its last changes may be missing here."""
        self.is_outdated = False
        """Whether the owner has sent its later changes to another successor."""
        self.is_superseded = False
        """Whether any new replica replaces this one: this node has requested one, or the owner has given the room up."""
        self._has_expired_leases = False
        self._version_discount = 0
        """Amount by which `version` is below `seq`, after `skip_sequence_numbers`."""
        self.region = ""
        """Region of the owner, in which the room should continue. Only set once the owner is lost."""
        self.term = 0
        self.clock_offset = float("inf")
        """Offset of this node's clock from the owner's, in seconds: the minimum over all messages, because
        each includes a transmission delay."""
        self.release: Callable[[], None] = lambda: None
        """Function that deletes the successors' replicas of a suspended room, once the room is safe elsewhere."""
        self.room = b""
        self.counters: wire.ReplicatedCounters | None = None
        """Fields that are newer than those in `room`, if any."""
        self.decisions = b""
        self.rules: dict[tuple[str, str, str], bytes] | None = None
        """Encoded registers by key, and None if `decisions` has the whole table; see `wire.ReplicatedRoom`."""
        self.participants: dict[str, bytes] = {}
        self.messages: dict[int, bytes] = {}
        self.message_seqs: dict[int, int] = {}
        self.peer_connections: dict[Key, bytes] = {}
        self.progress: dict[str, bytes] = {}
        """Offer/answer state of peer-to-peer connections, where newer than their records in `peer_connections`. Written by the
        native core. Each key is the transport id and both peer ids, joined by newlines."""
        self.log = EventLogTail(0, limits.log_events, limits.log_bytes)
        """Latest events of the room: relayed offers, answers and candidates in their original form, all others as encoded
        EventRecords."""
        self.old = 0
        self.undelivered_events: dict[int, bytes] = {}
        self.replies: dict[str, dict[str, int]] = {}
        """Deduplication records of `sendMessage` requests that are newer than the participant's replicated record: the time of
        each request, by peer id and message id."""

    @property
    def seq(self) -> int:
        return self.log.seq

    @property
    def version(self) -> tuple[int, int]:
        """Ownership term and last event number of the replica. Of two replicas, the one with the greater value is newer.

        Skipped numbers and repeated events do not count, because the owner may have continued with another successor. Not every
        change has an event, so each lost link also lowers the number by one.
        """
        return self.term, self.seq - self._version_discount

    def add_events(self, message: wire.ReplicatedEvents) -> None:
        before = message.seq - len(message.events)
        if self.seq != before:  # the owner has no older events either
            self.log.leap(before)
        for event in message.events:
            self.log.keep(event, len(event))
        self.old = message.old
        self.undelivered_events |= message.undelivered_events
        for number in message.delivered:
            self.undelivered_events.pop(number, None)
        for answer in message.answers:
            self.add_reply(*answer)

    def add_reply(self, peer: str, id: str, sent_at: int) -> None:
        """Record a `sendMessage`, so that a repetition is recognized. The native core calls this, too."""
        replies = self.replies.setdefault(peer, {})
        replies[id] = sent_at
        if len(replies) > MAX_REPLIES:
            del replies[next(iter(replies))]

    def put_room(self, message: wire.ReplicatedRoom) -> None:
        self.term, self.room, self.decisions = message.term, message.record, message.decisions or self.decisions
        self.counters = None
        if message.rules is not None:
            self.rules = self.rules or {}
            for key, register in message.rules.items():
                _put(self.rules, key, register)

    def put_participant(self, peer: str, record: bytes | None) -> None:
        self.replies.pop(peer, None)
        _put(self.participants, peer, record)

    def put_message(self, update: wire.ReplicatedMessage) -> None:
        _put(self.messages, update.number, update.record)
        if update.record is None:
            self.message_seqs.pop(update.number, None)
        else:
            self.message_seqs[update.number] = update.seq

    def put_peer_connection(self, key: Key, record: bytes | None) -> None:
        self.progress.pop("\n".join(key), None)
        _put(self.peer_connections, key, record)

    def skip_sequence_numbers(self, me: NodeIncarnation, ids: EventIdAllocator) -> None:
        """Leave a gap in the numbers of events and webhooks, because the lost owner may have used more than it replicated.

        The events are logged again after the gap: snapshots take their chat messages from the log, and LiveKit clients cannot
        resume without their missed events.
        """
        self.is_owner_unreachable = True
        last_seq = self.seq
        events = [wire.encode(event) for event in self._events()]
        room, gap_end = _skip_numbers(self._room_record(), last_seq, me, ids)
        self.room, self.counters = wire.encode(room), None
        self.log.leap(gap_end)
        for event in events:
            self.log.keep(event, len(event))
        self.old += self.seq - last_seq
        self._version_discount += self.seq - last_seq + 1

    def expire_leases(self) -> None:
        """Let all leases end when the room continues. The replica must get no more changes."""
        if not self._has_expired_leases:
            self._has_expired_leases = True
            room = msgspec.msgpack.decode(self.room, type=RoomRecord)
            room.leases.ends.update(dict.fromkeys(room.leases.held, float("-inf")))
            self.room = wire.encode(room)

    def slices(self, room: str) -> Iterator[wire.ReplicaSlice]:
        """Yield the participants in slices, which cost far less than a message for each participant."""
        records, is_first = iter(self.participants.items()), True
        while participants := dict[str, bytes | None](islice(records, RECORDS_PER_SLICE)):
            yield wire.ReplicaSlice(room, is_first, participants)
            is_first = False

    def transfer_messages(self, room: str, now: float) -> Iterator[wire.ReplicaUpdate]:
        """Yield the messages that recreate this replica at a member that has got the `slices`.

        `now` is this node's monotonic time.
        """
        record, decisions = map(wire.encode, self._room_records())
        yield wire.ReplicatedRoom(
            room, self.term, now - self.clock_offset, True, record, bool(self.participants), decisions
        )
        for peer in filter(self.participants.__contains__, self.replies):
            yield wire.ReplicatedParticipant(room, peer, wire.encode(self._participant(peer)))
        for number, message in self.messages.items():
            yield wire.ReplicatedMessage(room, number, message, self.message_seqs.get(number, 0))
        for connection in self._peer_connections():
            yield wire.ReplicatedPeerConnection(room, connection.key, wire.encode(connection))
        for number, event in enumerate(self._events(), self.seq - len(self.log) + 1):
            yield wire.ReplicatedEvents(room, number, self.old, [wire.encode(event)])
        yield wire.ReplicatedEvents(room, self.seq, self.old, [], self.undelivered_events)

    def participant_records(self) -> Iterator[ParticipantRecord]:
        """Decode the participants one at a time. The replica must not change meanwhile."""
        return map(self._participant, self.participants)

    def snapshot(self, *, with_participants: bool = True) -> Snapshot:
        room, decisions = self._room_records()
        return Snapshot(
            room,
            [*self.participant_records()] if with_participants else [],
            [*self._peer_connections()],
            self.seq,
            self.old,
            [*self._events()],
            departed={},
            messages={
                number: msgspec.msgpack.decode(message, type=Message) for number, message in self.messages.items()
            },
            undelivered_events=self.undelivered_events,
            decisions=decisions,
            message_seqs=self.message_seqs,
        )

    def _room_record(self) -> RoomRecord:
        room, counters = msgspec.msgpack.decode(self.room, type=RoomRecord), self.counters
        if counters is None:
            return room
        if room.incarnation is not None:
            room.incarnation.seq = counters.webhook_seq
        return replace(room, version=counters.version, last_leave_reason=counters.last_leave_reason)

    def _room_records(self) -> tuple[RoomRecord, DecisionsRecord]:
        room = self._room_record()
        if self.rules is None:
            return room, msgspec.msgpack.decode(self.decisions, type=DecisionsRecord)
        table = {key: msgspec.msgpack.decode(register, type=Register) for key, register in self.rules.items()}
        return msgspec.msgpack.decode(self.decisions, type=RulesRecord).complete(room, table)

    def _participant(self, peer: str) -> ParticipantRecord:
        participant = msgspec.msgpack.decode(self.participants[peer], type=ParticipantRecord)
        if peer not in self.replies:
            return participant
        return replace(participant, sent_messages=participant.sent_messages | self.replies[peer])

    def _peer_connections(self) -> Iterator[PeerConnectionRecord]:
        for key, record in self.peer_connections.items():
            connection = msgspec.msgpack.decode(record, type=PeerConnectionRecord)
            progress = self.progress.get("\n".join(key))
            yield connection if progress is None else replace(connection, progress=progress)

    def _events(self) -> Iterator[EventRecord]:
        for entry in self.log.newest(len(self.log)):
            yield relayed_event(*entry) if type(entry) is tuple else msgspec.msgpack.decode(entry, type=EventRecord)


class ReplicaStore(dict[str, Replica]):
    """Replicas of other nodes' rooms, by room.

    Must be cleared when this node leaves the cluster, because others then own the rooms. `limits()` returns the current settings,
    `clock` monotonic seconds.
    """

    def __init__(
        self, links: Links, limits: Callable[[], LimitSettings], clock: Callable[[], float], ids: EventIdAllocator
    ) -> None:
        super().__init__()
        self._ids = ids
        self._links = links
        self._limits = limits
        self._clock = clock
        self.on_discard: Callable[[Replica, bool], None] = lambda replica, is_sent: None
        """Called with a replica that is deleted although the room's owner may lack its decisions."""
        self._slices: dict[NodeIncarnation, dict[str, dict[str, bytes]]] = {}
        """Encoded participants of replicas that are still arriving, by sender, room and peer id. No takeover sees these."""
        self._owners: set[NodeIncarnation] = set()
        """Owners of all replicas, and perhaps of deleted ones."""

    def store(self, owner: NodeIncarnation, snapshot: Snapshot, term: int, region: str) -> None:
        """Keep a replica of a room that this node has handed to `owner`, or has itself suspended during a partition."""
        self.discard(snapshot.room.id)
        replica = self._create(snapshot.room.id, owner)
        replica.term, replica.clock_offset, replica.room = term, 0.0, wire.encode(snapshot.room)
        replica.region, replica.decisions = region, wire.encode(snapshot.decisions)
        replica.participants = {participant.peer: wire.encode(participant) for participant in snapshot.participants}
        replica.messages = {number: wire.encode(message) for number, message in snapshot.messages.items()}
        replica.message_seqs = {**snapshot.message_seqs}
        replica.peer_connections = {connection.key: wire.encode(connection) for connection in snapshot.connections}
        events = [wire.encode(event) for event in snapshot.events]
        replica.add_events(wire.ReplicatedEvents(snapshot.room.id, snapshot.seq, snapshot.old, events))

    def _create(self, room: str, owner: NodeIncarnation) -> Replica:
        self._owners.add(owner)
        replica = self[room] = Replica(owner, self._limits())
        return replica

    def discard(self, room: str, *, is_sent: bool = False) -> Replica | None:
        """Remove and return a replica that its owner has not dropped. `is_sent`: the caller sends it to the room's next owner."""
        if (replica := self.pop(room, None)) is not None:
            self.on_discard(replica, is_sent)
        return replica

    def rooms_of(self, owner: NodeIncarnation) -> list[str]:
        return [room for room, replica in self.items() if replica.owner == owner]

    def rooms_of_others(self, members: frozenset[NodeIncarnation]) -> list[str]:
        """Return the rooms whose owners are not among `members`. Examines no replica while all owners are members."""
        if self._owners <= members:
            return []
        self._owners = {replica.owner for replica in self.values()}
        return [room for room, replica in self.items() if replica.owner not in members]

    def unlinked(self, owner: NodeIncarnation, has_ended: bool, region: str) -> None:
        """Handle the closed link to an owner. `has_ended`: the other end has closed the link, as the kernel does after a kill."""
        self._slices.pop(owner, None)
        for room in self.rooms_of(owner) if region else ():
            self[room].region = region
        self.mark_incomplete(owner, has_ended)

    def mark_incomplete(self, owner: NodeIncarnation, has_ended: bool) -> None:
        """Leave a gap in those replicas from a lost owner that may lack its last changes."""
        for room in self.rooms_of(owner):
            if not has_ended or self[room].is_outdated:
                self[room].skip_sequence_numbers(self._links.me, self._ids)

    def fork(self, replica: Replica) -> None:
        """Leave a gap in a replica that is about to be continued although another copy of the room may continue, too."""
        if not replica.is_owner_unreachable:
            replica.skip_sequence_numbers(self._links.me, self._ids)

    def apply_batch(self, owner: NodeIncarnation, batch: wire.ReplicaBatch) -> None:
        for update in batch.updates:
            self.apply(owner, update)

    def add_slice(self, owner: NodeIncarnation, message: wire.ReplicaSlice) -> None:
        rooms = self._slices.setdefault(owner, {})
        if message.is_first:
            rooms.pop(message.room, None)
        if message.participants:
            participants = rooms.setdefault(message.room, {})
            for peer, record in message.participants.items():
                _put(participants, peer, record)

    def apply(self, owner: NodeIncarnation, message: wire.ReplicaUpdate) -> None:
        if isinstance(message, wire.ReplicatedRoom) and message.is_new:
            self._start_replica(owner, message)
        replica = self.get(message.room)
        if replica is None or replica.owner != owner:
            return
        match message:
            case wire.ReplicatedEvents():
                replica.add_events(message)
            case wire.ReplicatedParticipant():
                replica.put_participant(message.peer, message.record)
            case wire.ReplicatedCounters():
                replica.term, replica.counters = message.term, message
                replica.clock_offset = min(replica.clock_offset, self._clock() - message.now)
            case wire.ReplicatedPeerConnection():
                replica.put_peer_connection(message.link, message.record)
            case wire.ReplicatedRoom():
                replica.put_room(message)
                replica.clock_offset = min(replica.clock_offset, self._clock() - message.now)
            case wire.ReplicatedMessage():
                replica.put_message(message)
            case wire.ReplicaOutdated():
                replica.is_outdated = True
            case wire.ReplicaDropped(is_backup=True):
                replica.is_superseded = True
            case wire.ReplicaDropped():
                del self[message.room]

    def _start_replica(self, owner: NodeIncarnation, message: wire.ReplicatedRoom) -> None:
        """Replace a room's replica by a new one, unless the existing replica has a higher ownership term.

        Of two owners, the one with the higher term keeps the room (`resolve_conflicts`). The other owner may not have noticed
        the conflict yet, and is notified.
        """
        room, term = message.room, message.term
        participants = self._slices.get(owner, {}).pop(room, {}) if message.follows_slices else {}
        existing = self.get(room)
        is_higher = existing is None or existing.is_superseded or (existing.term, existing.owner) <= (term, owner)
        if existing is not None and existing.owner != owner:
            self._links.send(existing.owner if is_higher else owner, wire.encode(wire.ReplicaConflict(room)))
        if is_higher:
            if existing is not None and existing.owner != owner:
                self.discard(room)
            replica = self._create(room, owner)
            replica.participants = participants


def with_gap(snapshot: Snapshot, me: NodeIncarnation, ids: EventIdAllocator, kind: str = REPEATS_LOG) -> Snapshot:
    """Return a snapshot with the gap of `Replica.skip_sequence_numbers`. `kind` is REPEATS_LOG or KEEPS_NUMBERS."""
    room, gap_end = _skip_numbers(snapshot.room, snapshot.seq, me, ids, kind)
    seq = gap_end + len(snapshot.events)
    return replace(snapshot, room=room, seq=seq, old=snapshot.old + seq - snapshot.seq)


def _skip_numbers(
    room: RoomRecord, seq: int, me: NodeIncarnation, ids: EventIdAllocator, kind: str = REPEATS_LOG
) -> tuple[RoomRecord, int]:
    """Return the record of a room that leaves a gap after the event `seq`, and the last event number in the gap."""
    gap_end = ids.skip(room.epoch, max(seq, room.incarnation.seq if room.incarnation else 0))
    if room.incarnation is not None:
        room.incarnation.seq = gap_end
    room.leases.last = max(room.leases.last, fencing_floor(room.epoch, seq))
    if kind == REPEATS_LOG:  # an immediate takeover would put fencing numbers ahead of the clock
        room.leases.last += TAKEOVER_SEQ_GAP
    term_history = add_takeover(room.term_history, f"{me.node}/{me.life}/{seq}{kind}", seq)
    return replace(room, term_history=term_history), gap_end


def _put(records: dict[Any, bytes], key: str | int | Key, record: bytes | None) -> None:
    if record is None:
        records.pop(key, None)
    else:
        records[key] = record
