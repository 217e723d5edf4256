"""Replication of this node's rooms to their successors: standby nodes, chosen among the other members by rendezvous hashing.

The changes of a loop iteration are sent together, before clients see them: `send_changes` must be called before writing to
sockets. So a crashed process has never sent a client anything that the successor lacks. Relayed SDP and ICE candidates are nearly
all of the traffic; the native core collects them as they arrive. Other changes are collected once per iteration.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Iterable, Iterator
from functools import partial
from typing import Final

from msgspec import Struct
from msgspec.structs import replace

from palaver.core import rendezvous
from palaver.links.port import CallSoon, Links, NodeIncarnation
from palaver.native import RelayReplicationQueue
from palaver.rooms import replica
from palaver.rooms.room import Room
from palaver.rooms.session_manager import SessionManager
from palaver.sharing import wire
from palaver.sharing.client_links import ClientTrafficLinks
from palaver.signaling.message import RateLimiter

log = logging.getLogger(__name__)

PIECE_BYTES: Final = 1 << 20
"""Approximate size of the events in one message, in bytes."""

ConfirmedCallback = Callable[[], None]


class PendingReplicationAcks:
    """Callbacks that wait until a successor has applied the changes of a room, such as the sending of a reply to a client."""

    def __init__(self, links: Links) -> None:
        self._links = links
        self.waiting: list[tuple[str, ConfirmedCallback]] = []
        """Rooms and callbacks for which no acknowledgement has been requested yet."""
        self._sent: dict[NodeIncarnation, dict[int, list[tuple[str, ConfirmedCallback]]]] = {}
        """Rooms and callbacks that wait for a requested acknowledgement, by successor and request number."""
        self._last_number = 0

    def wait(self, room: str, confirmed: ConfirmedCallback) -> None:
        self.waiting.append((room, confirmed))

    def send(self, successor_of: Callable[[str], NodeIncarnation | None]) -> None:
        """Ask each room's successor to acknowledge the changes sent so far. Callbacks of rooms without one run immediately."""
        waiting, self.waiting = self.waiting, []
        by_successor: dict[NodeIncarnation, list[tuple[str, ConfirmedCallback]]] = {}
        for room, confirmed in waiting:
            successor = successor_of(room)
            if successor is None:
                confirmed()
            else:
                by_successor.setdefault(successor, []).append((room, confirmed))
        for successor, callbacks in by_successor.items():
            self._last_number += 1
            self._sent.setdefault(successor, {})[self._last_number] = callbacks
            self._links.send(successor, wire.encode(wire.ReplicationAckRequest(self._last_number)))

    def handle_confirmation(self, successor: NodeIncarnation, number: int) -> None:
        for _, confirmed in self._sent.get(successor, {}).pop(number, ()):
            confirmed()

    def confirm_all(self, room: str) -> None:
        """Run all callbacks of a room that was handed over, because the successor receives the changes before the ownership."""
        for waiting in (self.waiting, *(rooms for sent in self._sent.values() for rooms in sent.values())):
            done = [confirmed for waiting_room, confirmed in waiting if waiting_room == room]
            waiting[:] = [entry for entry in waiting if entry[0] != room]
            for confirmed in done:
                confirmed()

    def set_members(self, members: frozenset[NodeIncarnation]) -> None:
        """Apply a membership change: callbacks that waited for a lost successor now wait for their room's next successor."""
        for departed in self._sent.keys() - members:
            for callbacks in self._sent.pop(departed).values():
                self.waiting += callbacks


class _ReplicationState(Struct):
    successor: NodeIncarnation
    former_successors: frozenset[NodeIncarnation]
    """Previous successors of the room, which keep their replicas until the new successor has a complete one."""
    room: bytes = b""
    """Encoded RoomRecord that was sent last, for detecting changes."""
    is_accepted: bool = True
    """Whether the successor accepts the replica. After a partition, it may prefer another owner's replica."""

    @property
    def holders(self) -> frozenset[NodeIncarnation]:
        return self.former_successors | {self.successor}


class ReplicaSender:
    """Sender of the changes of this node's rooms to their successors. `term_of(room)` returns the room's ownership term."""

    def __init__(
        self,
        *,
        links: Links,
        client_links: ClientTrafficLinks,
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
        self.confirmations = PendingReplicationAcks(links)
        self._weights: dict[str, int] = {}
        self._members_by_node: dict[str, NodeIncarnation] = {}
        self._legacy_members: frozenset[NodeIncarnation] = frozenset()
        self._changed: list[str] = []
        self._states: dict[str, _ReplicationState] = {}
        self._relays: dict[NodeIncarnation, RelayReplicationQueue] = {}
        """Native buffers of relayed offers, answers and candidates that still have to be replicated, by successor."""
        self._unflushed: set[NodeIncarnation] = set()
        """Successors for which replica changes are queued but not yet written to the socket."""
        self.blocked: set[NodeIncarnation] = set()
        """Successors whose link cannot accept more replica data. While there are any, nothing may be written to clients,
        which must not see unreplicated changes."""
        self._tracebacks = RateLimiter(rate=1.0, burst=10.0)

    # --- successors ---

    def set_members(
        self, members: frozenset[NodeIncarnation], weights: dict[str, int], legacy_members: frozenset[NodeIncarnation]
    ) -> None:
        """Choose each room's successor among the members that may own rooms. See `NodeRoster.legacy_members`."""
        self._legacy_members = legacy_members
        self._members_by_node = {member.node: member for member in members}
        self._weights = {node: weight for node, weight in weights.items() if node in self._members_by_node}
        self.blocked &= members
        self._relays = {member: relays for member, relays in self._relays.items() if member in members}
        self.confirmations.set_members(members)
        for room in self._sessions.rooms.values():
            self.begin(room)
        if self._changed:  # not at the next tick, because a room without a replica is lost if this node fails
            self._soon(self.send_changes)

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
            state = self._states.get(room.id)
            former_successors = frozenset[NodeIncarnation]() if state is None else state.holders - {successor}
            self._states[room.id] = _ReplicationState(successor, former_successors)
            room.log.stir()

    def send_complete(self, room: Room) -> None:
        """Send the room's whole state to its successor at the next replication, instead of only the changes."""
        if room.id in self._states:
            self._states[room.id].is_accepted = True
            room.log.follow(None, room.id)
            room.log.stir()

    def mark_rejected(self, successor: NodeIncarnation, room: str) -> None:
        """Record that the room's successor has rejected the replica in favour of another owner's."""
        if self.successor(room) == successor:
            self._states[room].is_accepted = False

    def is_accepted(self, room: str) -> bool:
        """Return whether the room's successor has accepted the replica and can take over, as far as is known."""
        return room in self._states and self._states[room].is_accepted

    def successor(self, room: str) -> NodeIncarnation | None:
        """Return the member that has a replica of the room, or is receiving one."""
        state = self._states.get(room)
        return None if state is None else state.successor

    def holder(self, room: str) -> NodeIncarnation | None:
        """Return the room's successor once the replica has been sent there, and None until then."""
        state = self._states.get(room)
        return state.successor if state is not None and state.room else None

    def next_successor(self, room: str) -> NodeIncarnation | None:
        """Return the member that rendezvous hashing now selects as the room's successor."""
        return self._members_by_node[rendezvous(room, self._weights)[0]] if self._weights else None

    def opened(self, room: str) -> None:
        """Schedule the replication of a room that is about to be opened."""
        self._changed.append(room)

    def stop(self, room: str) -> None:
        """Stop replicating a room that was handed over to its successor."""
        self.confirmations.confirm_all(room)
        self._states.pop(room, None)

    def drop_replicas(self, room: str) -> None:
        """Stop replicating a room, and ask its current and former successors to delete their replicas."""
        state = self._states.pop(room, None)
        self._send_drops(room, () if state is None else state.holders)

    def _drop_previous(self, room: str, former_successors: frozenset[NodeIncarnation]) -> None:
        """Ask a room's former successors to delete their replicas, now that the new one has confirmed a complete replica."""
        state = self._states.get(room)
        if state is not None:
            state.former_successors -= former_successors
            former_successors -= {state.successor}
        self._send_drops(room, former_successors)

    def _send_drops(self, room: str, members: Iterable[NodeIncarnation]) -> None:
        for member in members:
            self._links.send(member, wire.encode(wire.ReplicaDropped(room)))

    # --- replication ---

    def confirm(self, room: str, confirmed: ConfirmedCallback) -> None:
        """Call `confirmed` once the room's successor has applied all changes so far, or immediately if there is none."""
        if room not in self._states and room in self._sessions.rooms:
            self.begin(self._sessions.rooms[room])
        if room in self._states:
            self.confirmations.wait(room, confirmed)
            self._soon(self.send_changes)
        else:
            confirmed()

    def send_changes(self) -> bool:
        """Send the pending changes of all rooms to their successors.

        Return False if a link is full. Nothing may then be written to clients until the link is `drained`.
        """
        self.queue_changes()
        return self.flush()

    def queue_changes(self) -> None:
        """Queue the pending changes of all rooms on the links, without writing to the sockets."""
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
                    self._try_replicate(room, self._states[room.id])
        if self.confirmations.waiting:
            self.confirmations.send(self.successor)

    def flush(self) -> bool:
        """Write the queued messages to the sockets. Return False if the link to a successor is full."""
        while self._unflushed:
            member = self._unflushed.pop()
            if not (self._client_links.flush(member) or self._links.flush(member)):
                self.blocked.add(member)
        return not self.blocked

    def drained(self, member: NodeIncarnation) -> None:
        self.blocked.discard(member)

    def _try_replicate(self, room: Room, state: _ReplicationState) -> None:
        """Replicate a room and log any internal error, so that the error affects only this replica and no clients."""
        self._unflushed.add(state.successor)
        try:
            self._replicate(room, state)
        except Exception:
            room.log.follow(None, room.id)  # The next change triggers a complete replica.
            if self._tracebacks.admit(self._clock()) == 0:
                log.exception("a room cannot be replicated", extra={"room": room.id})

    def _replicate(self, room: Room, state: _ReplicationState) -> None:
        log = room.log
        log.settle()
        assert room.dirty_records is not None, "changes are tracked since `begin`"
        peers, connections, message_numbers, replies = room.dirty_records.take()
        if replies and state.successor in self._legacy_members:
            peers = [*dict.fromkeys([*peers, *(peer for peer, _, _ in replies)])]
        retained = room.messages.retained.messages
        is_new = log.copied is None
        if is_new:
            peers = list(room.participants)
            connections = list(room.negotiation.connections.values())
            message_numbers = list(retained)
        messages: list[wire.Message] = []
        if peers or is_new:
            record = wire.encode(replica.room_record(room))
            if is_new or record != state.room:
                state.room = record
                messages.append(wire.ReplicatedRoom(room.id, self._term_of(room.id), self._clock(), is_new, record))
        for peer in filter(None, peers):
            participant = room.participants.get(peer)
            encoded = None if participant is None else wire.encode(replica.participant_record(participant))
            messages.append(wire.ReplicatedParticipant(room.id, peer, encoded))
        for connection in connections:
            encoded = None if connection.is_over else wire.encode(replica.connection_record(connection))
            messages.append(wire.ReplicatedPeerConnection(room.id, connection.key, encoded))
        for number in message_numbers:
            message = retained.get(number)
            messages.append(wire.ReplicatedMessage(room.id, number, None if message is None else wire.encode(message)))
        messages += _events(room, log.copied or 0)
        added, delivered = room.undelivered_events.changes()
        if is_new:
            added, delivered = room.undelivered_events.events, []
        replies = [reply for reply in replies if reply[0] not in peers]
        if added or delivered or replies:
            last = messages.pop() if messages and isinstance(messages[-1], wire.ReplicatedEvents) else None
            events = last or wire.ReplicatedEvents(room.id, log.seq, log.old, [])
            messages.append(replace(events, undelivered_events=added, delivered=delivered, answers=replies))
        wire.send_change(self._links, state.successor, messages)
        relays = self._relays.get(state.successor)
        if relays is None:
            relays = self._relays[state.successor] = RelayReplicationQueue(self._client_links[state.successor])
        log.follow(relays, room.id)
        if is_new and state.former_successors:
            self.confirmations.wait(room.id, partial(self._drop_previous, room.id, state.former_successors))


def _events(room: Room, seq: int) -> Iterator[wire.ReplicatedEvents]:
    """Yield a room's events after the sequence number `seq`, in replication messages of about PIECE_BYTES."""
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
