"""Replicas of other nodes' rooms, for which this node is the successor. Records stay encoded until a room is taken over."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from typing import Any

import msgspec
from msgspec.structs import replace

from palaver.links.port import Links, Member
from palaver.native import LogTail
from palaver.protocol.events import Message
from palaver.rooms.participant import MAX_REPLIES
from palaver.rooms.peer_to_peer import Key
from palaver.rooms.replica import (
    EventRecord,
    ParticipantRecord,
    PeerConnectionRecord,
    RoomRecord,
    Snapshot,
    relayed_event,
)
from palaver.rooms.room import TAKEOVER_SEQ_GAP, add_takeover
from palaver.settings import LimitSettings
from palaver.sharing import wire


class Replica:
    """Replica of one room. Only messages from the owner change its records."""

    def __init__(self, owner: Member, limits: LimitSettings) -> None:
        self.owner = owner
        self.is_owner_unreachable = False
        """Whether the owner has become unreachable, rather than shut down."""
        self.term = 0
        self.clock_offset = float("inf")
        """Offset of this node's clock from the owner's, in seconds: the minimum over all messages, because
        each includes a transmission delay."""
        self.room = b""
        self.seats: dict[str, bytes] = {}
        self.conversation: dict[int, bytes] = {}
        self.peer_connections: dict[Key, bytes] = {}
        self.progress: dict[str, bytes] = {}
        """Progress of peer connections since their last records in `connections`. Keys are the
        connection's key, joined by line ends."""
        self.log = LogTail(0, limits.log_events, limits.log_bytes)
        """Latest events: relays in their original form, all others as encoded EventRecords."""
        self.old = 0
        self.undelivered_events: dict[int, bytes] = {}
        self.answers: dict[str, dict[str, int]] = {}
        """Times of replies to `sendMessage` since the participant's last record, by peer id and message id."""

    @property
    def seq(self) -> int:
        return self.log.seq

    @property
    def version(self) -> tuple[int, int]:
        """Term and sequence number of the replica. The greater value is newer."""
        return self.term, self.seq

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
        for peer, id, at in message.answers:
            answers = self.answers.setdefault(peer, {})
            answers[id] = at
            if len(answers) > MAX_REPLIES:
                del answers[next(iter(answers))]

    def put_participant(self, peer: str, record: bytes | None) -> None:
        self.answers.pop(peer, None)
        _put(self.seats, peer, record)

    def put_peer_connection(self, key: Key, record: bytes | None) -> None:
        self.progress.pop("\n".join(key), None)
        _put(self.peer_connections, key, record)

    def skip_numbers(self, me: Member) -> None:
        """Continue with unused numbers for events and webhooks, because the owner may have sent more than was replicated.

        Clients with other events then get a snapshot. Messages are part of it, so they are also stored after the gap.
        """
        self.is_owner_unreachable = True
        known = self.seq
        messages = [wire.encode(event) for event in self._events() if event.kind == Message.method]
        self.log.leap(self.seq + TAKEOVER_SEQ_GAP)
        for event in messages:
            self.log.keep(event, len(event))
        self.old = self.seq
        room = msgspec.msgpack.decode(self.room, type=RoomRecord)
        if room.incarnation is not None:
            room.incarnation.seq += TAKEOVER_SEQ_GAP
        term_history = add_takeover(room.term_history, f"{me.node}/{me.life}/{known}", known)
        self.room = wire.encode(replace(room, term_history=term_history))

    def transfer_messages(self, room: str, now: float) -> Iterator[wire.Message]:
        """Yield the messages that create the same replica at another member, of any release. `now` is this node's clock."""
        yield wire.ReplicatedRoom(room, self.term, now - self.clock_offset, True, self.room)
        for peer, seat in self.seats.items():
            record = wire.encode(self._seat(peer)) if peer in self.answers else seat
            yield wire.ReplicatedParticipant(room, peer, record)
        for number, message in self.conversation.items():
            yield wire.ReplicatedMessage(room, number, message)
        for link in self._links():
            yield wire.ReplicatedPeerConnection(room, link.key, wire.encode(link))
        for number, event in enumerate(self._events(), self.seq - len(self.log) + 1):
            yield wire.ReplicatedEvents(room, number, self.old, [wire.encode(event)])
        yield wire.ReplicatedEvents(room, self.seq, self.old, [], self.undelivered_events)

    def snapshot(self) -> Snapshot:
        return Snapshot(
            msgspec.msgpack.decode(self.room, type=RoomRecord),
            [*map(self._seat, self.seats)],
            [*self._links()],
            self.seq,
            self.old,
            [*self._events()],
            messages={
                number: msgspec.msgpack.decode(message, type=Message) for number, message in self.conversation.items()
            },
            undelivered_events=self.undelivered_events,
        )

    def _seat(self, peer: str) -> ParticipantRecord:
        seat = msgspec.msgpack.decode(self.seats[peer], type=ParticipantRecord)
        answers = self.answers.get(peer)
        return seat if answers is None else replace(seat, sent_messages=seat.sent_messages | answers)

    def _links(self) -> Iterator[PeerConnectionRecord]:
        for key, record in self.peer_connections.items():
            link = msgspec.msgpack.decode(record, type=PeerConnectionRecord)
            progress = self.progress.get("\n".join(key))
            yield link if progress is None else replace(link, progress=progress)

    def _events(self) -> Iterator[EventRecord]:
        for entry in self.log.newest(len(self.log)):
            yield (relayed_event(*entry) if type(entry) is tuple else msgspec.msgpack.decode(entry, type=EventRecord))


class ReplicaStore(dict[str, Replica]):
    """Replicas by room.

    Must be cleared when this node leaves the cluster, because others then own the rooms. `limits()` returns the current
    settings, `clock` monotonic seconds.
    """

    def __init__(self, links: Links, limits: Callable[[], LimitSettings], clock: Callable[[], float]) -> None:
        super().__init__()
        self._links = links
        self._limits = limits
        self._clock = clock
        self._changes: dict[Member, tuple[int, list[wire.Message]]] = {}
        """Incomplete changes by owner: total number of messages, and those received."""

    def store(self, me: Member, known: Snapshot, term: int) -> None:
        """Keep a replica of a room that this node has suspended."""
        copy = self[known.room.id] = Replica(me, self._limits())
        copy.term, copy.clock_offset, copy.room = term, 0.0, wire.encode(known.room)
        copy.seats = {seat.peer: wire.encode(seat) for seat in known.participants}
        copy.conversation = {number: wire.encode(message) for number, message in known.messages.items()}
        copy.peer_connections = {link.key: wire.encode(link) for link in known.connections}
        events = wire.ReplicatedEvents(
            known.room.id, known.seq, known.old, [wire.encode(event) for event in known.events]
        )
        copy.add_events(events)

    def rooms_of(self, owner: Member) -> list[str]:
        """Return the rooms of an owner."""
        return [room for room, copy in self.items() if copy.owner == owner]

    def orphaned(self, members: frozenset[Member]) -> list[tuple[str, Replica]]:
        """Return the replicas whose owner is not among the members."""
        return [(room, copy) for room, copy in self.items() if copy.owner not in members]

    def unlinked(self, owner: Member, has_ended: bool) -> None:
        """Handle a closed link. `has_ended`: the owner has shut down and all of its messages have arrived."""
        self._changes.pop(owner, None)
        if not has_ended:
            self.mark_incomplete(owner)

    def mark_incomplete(self, owner: Member) -> None:
        """Mark an owner's replicas as possibly incomplete."""
        for room in self.rooms_of(owner):
            self[room].skip_numbers(self._links.me)

    def apply(self, owner: Member, message: wire.Message) -> None:
        """Apply a message from a room's owner. Changes that consist of several messages are applied once complete."""
        if isinstance(message, wire.ReplicaChange):
            self._changes[owner] = message.count, []
            return
        count, change = self._changes.get(owner, (1, []))
        change.append(message)
        if len(change) == count:
            self._changes.pop(owner, None)
            for part in change:
                self._apply(owner, part)

    def _apply(self, owner: Member, message: wire.Message) -> None:
        match message:
            case wire.ReplicatedRoom(room=room):
                known = self.get(room)
                # Of two owners, the one with the higher term keeps the room (`resolve_conflicts`). The other has not noticed that
                # yet.
                is_higher = known is None or (known.term, known.owner) <= (message.term, owner)
                if message.is_new and known is not None and known.owner != owner:
                    self._links.send(known.owner if is_higher else owner, wire.encode(wire.ReplicaConflict(room)))
                if message.is_new and is_higher:
                    self[room] = Replica(owner, self._limits())
                if self._is_from_owner(owner, room):
                    copy = self[room]
                    copy.term, copy.room = message.term, message.record
                    copy.clock_offset = min(copy.clock_offset, self._clock() - message.now)
            case wire.ReplicatedParticipant(room=room, peer=peer, record=record) if self._is_from_owner(owner, room):
                self[room].put_participant(peer, record)
            case wire.ReplicatedMessage(room=room, number=number, record=record) if self._is_from_owner(owner, room):
                _put(self[room].conversation, number, record)
            case wire.ReplicatedPeerConnection(room=room, link=link, record=record) if self._is_from_owner(owner, room):
                self[room].put_peer_connection(link, record)
            case wire.ReplicatedEvents(room=room) if self._is_from_owner(owner, room):
                self[room].add_events(message)
            case wire.ReplicaDropped(room=room) if self._is_from_owner(owner, room):
                del self[room]

    def _is_from_owner(self, owner: Member, room: str) -> bool:
        copy = self.get(room)
        return copy is not None and copy.owner == owner


def _put(records: dict[Any, bytes], key: str | int | Key, record: bytes | None) -> None:
    if record is None:
        records.pop(key, None)
    else:
        records[key] = record
