"""Replication of this node's rooms to their successors. The successor is the first of the other members for a room.

Changes of a loop iteration are sent together, before clients see them: `run` must be called before writing to sockets. So a
crashed process has never sent a client anything that the successor lacks. Relays are nearly all of the traffic; the native core
collects them as they arrive. All other changes are collected once per iteration.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Iterable, Iterator
from functools import partial
from typing import Final

from msgspec.structs import replace

from palaver.core import rendezvous
from palaver.links.port import CallSoon, Links, Member
from palaver.native import RelayCopies
from palaver.rooms import replica
from palaver.rooms.room import Room
from palaver.rooms.session_manager import SessionManager
from palaver.sharing import wire
from palaver.sharing.client_links import ClientLinks
from palaver.signaling.message import RateLimiter

log = logging.getLogger(__name__)

PIECE_BYTES: Final = 1 << 20
"""Approximate size of the events in one message, in bytes."""

ConfirmedCallback = Callable[[], None]


class PendingConfirmations:
    """Callbacks that wait until a successor has applied the changes of a room.

    Replies to clients are sent from these callbacks.
    """

    def __init__(self, links: Links) -> None:
        self._links = links
        self.waiting: list[tuple[str, ConfirmedCallback]] = []
        """Rooms with unsent changes, and callbacks that wait for these."""
        self._sent: dict[Member, dict[int, list[tuple[str, ConfirmedCallback]]]] = {}
        """Rooms and callbacks by successor and confirmation number."""
        self._last_number = 0

    def wait(self, room: str, confirmed: ConfirmedCallback) -> None:
        self.waiting.append((room, confirmed))

    def send(self, successor_of: Callable[[str], Member | None]) -> None:
        """Request confirmations for the changes sent so far. Rooms without a successor are confirmed immediately."""
        waiting, self.waiting = self.waiting, []
        by_successor: dict[Member, list[tuple[str, ConfirmedCallback]]] = {}
        for room, confirmed in waiting:
            successor = successor_of(room)
            if successor is None:
                confirmed()
            else:
                by_successor.setdefault(successor, []).append((room, confirmed))
        for successor, callbacks in by_successor.items():
            self._last_number += 1
            self._sent.setdefault(successor, {})[self._last_number] = callbacks
            self._links.send(successor, wire.encode(wire.ConfirmationRequest(self._last_number)))

    def handle_confirmation(self, successor: Member, number: int) -> None:
        for _, confirmed in self._sent.get(successor, {}).pop(number, ()):
            confirmed()

    def confirm_all(self, room: str) -> None:
        """Confirm all changes of a room that was transferred to its successor.

        The successor receives the changes before the ownership.
        """
        for waiting in (self.waiting, *(rooms for sent in self._sent.values() for rooms in sent.values())):
            done = [confirmed for of, confirmed in waiting if of == room]
            waiting[:] = [entry for entry in waiting if entry[0] != room]
            for confirmed in done:
                confirmed()

    def set_members(self, members: frozenset[Member]) -> None:
        """Let callbacks that waited for a lost successor wait for the room's next one."""
        for departed in self._sent.keys() - members:
            for callbacks in self._sent.pop(departed).values():
                self.waiting += callbacks


class _ReplicationState:
    """Replication state of one room."""

    def __init__(self, successor: Member, formers: frozenset[Member]) -> None:
        self.successor = successor
        self.formers = formers
        """Previous successors, which keep their replicas until the new one is complete."""
        self.room = b""
        """Last sent record of the room itself."""
        self.is_kept = True
        """Whether the successor accepts the replica. After a partition, it may have that of another owner instead."""

    @property
    def all(self) -> frozenset[Member]:
        return self.formers | {self.successor}


class ReplicaSender:
    """Sender of replicas. `clock` is the rooms' clock, `term_of(room)` returns this node's term as owner."""

    def __init__(
        self,
        *,
        links: Links,
        client_links: ClientLinks,
        sessions: SessionManager,
        clock: Callable[[], float],
        soon: CallSoon,
        term_of: Callable[[str], int],
    ) -> None:
        self._links = links
        self._client_links = client_links
        self._sessions = sessions
        self._clock = clock
        self._soon = soon
        self._term_of = term_of
        self.confirmations = PendingConfirmations(links)
        self._weights: dict[str, int] = {}
        self._members_by_node: dict[str, Member] = {}
        self._without_answers: frozenset[Member] = frozenset()
        self._changed: list[str] = []
        self._states: dict[str, _ReplicationState] = {}
        self._relays: dict[Member, RelayCopies] = {}
        """Native collectors of relays by successor."""
        self._unflushed: set[Member] = set()
        """Successors with queued messages."""
        self.blocked: set[Member] = set()
        """Successors whose link cannot accept more data. Until they can, clients must not be sent anything."""
        self._tracebacks = RateLimiter(rate=1.0, burst=10.0)

    # --- successors ---

    def set_members(
        self, members: frozenset[Member], weights: dict[str, int], without_answers: frozenset[Member]
    ) -> None:
        """Choose the successor of each room among the members that may own rooms. See `Roster.without_answers`."""
        self._without_answers = without_answers
        self._members_by_node = {member.node: member for member in members}
        self._weights = {node: weight for node, weight in weights.items() if node in self._members_by_node}
        self.blocked &= members
        self._relays = {member: relays for member, relays in self._relays.items() if member in members}
        self.confirmations.set_members(members)
        for room in self._sessions.rooms.values():
            self.begin(room)

    def begin(self, room: Room) -> None:
        """Start to replicate a room. If its successor has changed, send a complete replica."""
        successor = self.next_successor(room.id)
        if successor == self.successor(room.id):
            return
        room.track_changes(None if successor is None else self._changed)
        room.log.follow(None, room.id)
        if successor is None:
            self.drop_replicas(room.id)
        else:
            known = self._states.get(room.id)
            formers = frozenset[Member]() if known is None else known.all - {successor}
            self._states[room.id] = _ReplicationState(successor, formers)
            room.log.stir()

    def send_complete(self, room: Room) -> None:
        """Send a complete replica again."""
        if room.id in self._states:
            self._states[room.id].is_kept = True
            room.log.follow(None, room.id)
            room.log.stir()

    def mark_rejected(self, successor: Member, room: str) -> None:
        """Record that the successor has rejected the replica in favour of another owner's."""
        if self.successor(room) == successor:
            self._states[room].is_kept = False

    def is_accepted(self, room: str) -> bool:
        """Return whether the successor can take over the room, as far as this node knows."""
        return room in self._states and self._states[room].is_kept

    def successor(self, room: str) -> Member | None:
        """Return the member that has a replica of the room, or is receiving one."""
        copied = self._states.get(room)
        return None if copied is None else copied.successor

    def next_successor(self, room: str) -> Member | None:
        """Return the member that would be the successor now."""
        return self._members_by_node[rendezvous(room, self._weights)[0]] if self._weights else None

    def opened(self, room: str) -> None:
        """Schedule the replication of a room that is about to be opened."""
        self._changed.append(room)

    def stop(self, room: str) -> None:
        """Stop replicating a room that its successor now owns."""
        self.confirmations.confirm_all(room)
        self._states.pop(room, None)

    def drop_replicas(self, room: str) -> None:
        """Stop replicating a closed room, and have all replicas deleted."""
        known = self._states.pop(room, None)
        self._send_drops(room, () if known is None else known.all)

    def _drop_previous(self, room: str, formers: frozenset[Member]) -> None:
        """Have the replicas of previous successors deleted after the new one has confirmed."""
        copied = self._states.get(room)
        if copied is not None:
            copied.formers -= formers
            formers -= {copied.successor}
        self._send_drops(room, formers)

    def _send_drops(self, room: str, members: Iterable[Member]) -> None:
        for member in members:
            self._links.send(member, wire.encode(wire.ReplicaDropped(room)))

    # --- replication ---

    def confirm(self, room: str, confirmed: ConfirmedCallback) -> None:
        """Call `confirmed` when the successor has applied all changes so far, or immediately without a successor."""
        if room not in self._states and room in self._sessions.rooms:
            self.begin(self._sessions.rooms[room])
        if room in self._states:
            self.confirmations.wait(room, confirmed)
            self._soon(self.send_changes)
        else:
            confirmed()

    def send_changes(self) -> bool:
        """Send all changes.

        Return False if a link is full; clients must then not be sent anything until the link is `drained`.
        """
        self.queue_changes()
        return self.flush()

    def queue_changes(self) -> None:
        """Queue all changes on the links, before any messages queued later."""
        for successor, relays in self._relays.items():
            if relays.leave():
                self._unflushed.add(successor)
        if self._changed:
            rooms = [*filter(None, map(self._sessions.rooms.get, dict.fromkeys(self._changed)))]
            for room in rooms:
                if room.id not in self._states:
                    self.begin(room)
            self._changed.clear()
            for room in rooms:
                if room.id in self._states:
                    self._replicate_isolated(room, self._states[room.id])
        if self.confirmations.waiting:
            self.confirmations.send(self.successor)

    def flush(self) -> bool:
        """Write the queued messages to the sockets. Return as `run` does."""
        while self._unflushed:
            member = self._unflushed.pop()
            if not (self._client_links.flush(member) or self._links.flush(member)):
                self.blocked.add(member)
        return not self.blocked

    def drained(self, member: Member) -> None:
        self.blocked.discard(member)

    def _replicate_isolated(self, room: Room, copied: _ReplicationState) -> None:
        """Replicate a room. An internal error affects only this room's replica, not the node's clients."""
        self._unflushed.add(copied.successor)
        try:
            self._replicate(room, copied)
        except Exception:
            room.log.follow(None, room.id)  # The next change triggers a complete replica.
            if self._tracebacks.admit(self._clock()) == 0:
                log.exception("a room cannot be replicated", extra={"room": room.id})

    def _replicate(self, room: Room, copied: _ReplicationState) -> None:
        log = room.log
        log.settle()
        assert room.dirty_records is not None, "it reports since its copy began"
        seats, links, said, answers = room.dirty_records.take()
        if answers and copied.successor in self._without_answers:
            seats = [*dict.fromkeys([*seats, *(peer for peer, _, _ in answers)])]
        conversation = room.messages.retained.messages
        is_new = log.copied is None
        if is_new:
            seats, links, said = (
                list(room.participants),
                list(room.negotiation.connections.values()),
                list(conversation),
            )
        messages: list[wire.Message] = []
        if seats or is_new:
            record = wire.encode(replica.room_record(room))
            if is_new or record != copied.room:
                copied.room = record
                messages.append(wire.ReplicatedRoom(room.id, self._term_of(room.id), self._clock(), is_new, record))
        for peer in filter(None, seats):
            seat = room.participants.get(peer)
            copy = None if seat is None else wire.encode(replica.participant_record(seat))
            messages.append(wire.ReplicatedParticipant(room.id, peer, copy))
        for link in links:
            copy = None if link.is_over else wire.encode(replica.connection_record(link))
            messages.append(wire.ReplicatedPeerConnection(room.id, link.key, copy))
        for number in said:
            message = conversation.get(number)
            messages.append(wire.ReplicatedMessage(room.id, number, None if message is None else wire.encode(message)))
        messages += _events(room, log.copied or 0)
        added, taken = room.undelivered_events.changes()
        if is_new:
            added, taken = room.undelivered_events.events, []
        answers = [answer for answer in answers if answer[0] not in seats]
        if added or taken or answers:
            last = messages.pop() if messages and isinstance(messages[-1], wire.ReplicatedEvents) else None
            events = last or wire.ReplicatedEvents(room.id, log.seq, log.old, [])
            messages.append(replace(events, undelivered_events=added, delivered=taken, answers=answers))
        wire.send_change(self._links, copied.successor, messages)
        relays = self._relays.get(copied.successor)
        if relays is None:
            relays = self._relays[copied.successor] = RelayCopies(self._client_links[copied.successor])
        log.follow(relays, room.id)
        if is_new and copied.formers:
            self.confirmations.wait(room.id, partial(self._drop_previous, room.id, copied.formers))


def _events(room: Room, seq: int) -> Iterator[wire.ReplicatedEvents]:
    """Yield the events after a sequence number, in messages of limited size."""
    log = room.log
    last = max(seq, log.seq - len(log))
    piece, size = [], 0
    for event in replica.event_records(room, log.seq - last):
        piece.append(wire.encode(event))
        size += len(piece[-1])
        last += 1
        if size >= PIECE_BYTES:
            yield wire.ReplicatedEvents(room.id, last, log.old, piece)
            piece, size = [], 0
    if piece or not len(log):
        yield wire.ReplicatedEvents(room.id, log.seq, log.old, piece)
