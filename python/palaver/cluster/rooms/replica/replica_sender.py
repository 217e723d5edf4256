"""Replication of this node's rooms to their successors: standby nodes, chosen among the other members by `placement`.

The changes of a loop iteration are sent together, before clients see them: `send_changes` must be called before writing to
sockets. So a crashed process has never sent a client anything that the successor lacks. Relayed SDP, ICE candidates and chat
messages are nearly all of the traffic; the native core collects them as they arrive. Other changes are collected once per
iteration. A successor on the same machine is not woken for a change (`cluster/links/link.py`).

The complete replica of a large room is a *transfer* over several iterations, like the pre-copy phase of a live migration: the
participants are sent in slices, and again if they change. The last change adds the rest of the room and makes the slices a
replica. Until then the previous successor gets all changes; if there is none, confirmations wait.
"""

import logging
from collections.abc import Callable, Iterable
from functools import partial
from typing import Final

from msgspec import Struct

from palaver.cluster.links.port import MAX_MESSAGE_BYTES, CallLater, CallSoon, Links, NodeIncarnation
from palaver.cluster.rooms import placement, wire
from palaver.cluster.rooms.client_links import ClientTrafficLinks
from palaver.cluster.rooms.replica import snapshot as replica
from palaver.native import RelayReplicationQueue
from palaver.rooms.observer import LeaveReason
from palaver.rooms.room import DirtyRecords, Room
from palaver.rooms.session_manager import SessionManager
from palaver.signaling.message import RateLimiter

log = logging.getLogger(__name__)

PIECE_BYTES: Final = 1 << 20
"""Approximate size of the events in one message, in bytes."""
SLICE_BYTES: Final = 96 << 10
"""Approximate size of the participants' records that transfers send in one iteration, in bytes: about 5 ms of work."""
LARGE_ROOM_RECORDS: Final = 300
"""Number of participants and consumers above which a complete replica is sent in slices."""
RELEASED_PER_ACK: Final = 50
"""Number of callbacks that share one acknowledgement after they have waited for a transfer. Each may have to encode a reply."""
REJECTED_SECONDS: Final = 1.0
"""Delay before a rejected replica is sent again, in seconds. The other owner may have died."""
SILENT_SECONDS: Final = 0.1
"""Time in which a successor must answer once a client has left it, in seconds. A needless replacement costs one replica."""

ConfirmedCallback = Callable[[], None]


class PendingReplicationAcks:
    """Callbacks that wait until a successor has applied the changes of a room, such as the sending of a reply to a client."""

    def __init__(self, links: Links, send_soon: Callable[[], object]) -> None:
        self._links = links
        self._send_soon = send_soon
        self.waiting: list[tuple[str, ConfirmedCallback]] = []
        """Rooms and callbacks for which no acknowledgement has been requested yet."""
        self.unwritten: list[tuple[str, ConfirmedCallback]] = []
        """Rooms and callbacks that need no acknowledgement, and only wait until the changes are written to the link."""
        self._sent: dict[NodeIncarnation, dict[int, list[tuple[str, ConfirmedCallback]]]] = {}
        """Rooms and callbacks that wait for a requested acknowledgement, by successor and request number."""
        self._held: dict[str, list[ConfirmedCallback]] = {}
        """Callbacks that wait for the end of a transfer or for an accepted replica, by room."""
        self._last_number = 0

    def wait(self, room: str, confirmed: ConfirmedCallback) -> None:
        self.waiting.append((room, confirmed))

    def send(self, successor_of: Callable[[str], NodeIncarnation | None], is_held: Callable[[str], bool]) -> None:
        """Ask each room's successor to acknowledge the changes sent so far. Callbacks of rooms without one run immediately.

        Callbacks of a room for which `is_held` is true wait for `release`.
        """
        waiting, self.waiting = self.waiting, []
        by_successor: dict[NodeIncarnation, list[tuple[str, ConfirmedCallback]]] = {}
        for room, confirmed in waiting:
            successor = successor_of(room)
            if successor is None:
                confirmed()
            elif is_held(room):
                self._held.setdefault(room, []).append(confirmed)
            else:
                by_successor.setdefault(successor, []).append((room, confirmed))
        for successor, callbacks in by_successor.items():
            self.request(successor, callbacks)

    def request(self, successor: NodeIncarnation, callbacks: list[tuple[str, ConfirmedCallback]]) -> None:
        """Ask a member to acknowledge all messages so far. The callbacks also run some time after the member is lost."""
        self._last_number += 1
        self._sent.setdefault(successor, {})[self._last_number] = callbacks
        self._links.send(successor, wire.encode(wire.ReplicationAckRequest(self._last_number)))

    def release(self, room: str) -> None:
        """Request acknowledgements for the callbacks that have waited for a transfer, one group after the other."""
        held = self._held.pop(room, None)
        if held is None:
            return
        self.waiting += [(room, confirmed) for confirmed in held[:RELEASED_PER_ACK]]
        if len(held) > RELEASED_PER_ACK:
            self._held[room] = held[RELEASED_PER_ACK:]
            self.wait(room, partial(self.release, room))
        self._send_soon()

    def handle_confirmation(self, successor: NodeIncarnation, number: int) -> None:
        for _, confirmed in self._sent.get(successor, {}).pop(number, ()):
            confirmed()

    def confirm_all(self, room: str) -> None:
        """Run all callbacks of a room that was handed over, because the successor receives the changes before the ownership."""
        for confirmed in self.take(room):
            confirmed()

    def take(self, room: str) -> list[ConfirmedCallback]:
        """Remove and return all callbacks of a room."""
        taken = []
        self.waiting += [(room, confirmed) for confirmed in self._held.pop(room, ())]
        for waiting in (
            *(rooms for sent in self._sent.values() for rooms in sent.values()),
            self.waiting,
            self.unwritten,
        ):
            taken += [confirmed for waiting_room, confirmed in waiting if waiting_room == room]
            waiting[:] = [entry for entry in waiting if entry[0] != room]
        return taken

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
    rules: bytes = b""
    """Encoded RulesRecord that was sent last."""
    fingerprint: tuple[object, ...] | None = None
    """Result of `record_fingerprint` for these records. None if the next change must encode them again."""
    counters: tuple[int, int, LeaveReason] | None = None
    """Values of `wire.ReplicatedCounters` that the successor has."""
    is_accepted: bool = True
    """Whether the successor accepts the replica. After a partition, it may prefer another owner's replica."""

    @property
    def holders(self) -> frozenset[NodeIncarnation]:
        return self.former_successors | {self.successor}


class _Transfer(Struct):
    """Complete replica of a large room that is being sent in slices."""

    target: NodeIncarnation
    peers: dict[str, object]
    """Participants whose current state the target lacks, in the order of the room. Only the keys count."""
    overdue: int = 0
    """Number of entries added to `peers` since the last slice. The next slice has as many more, so that the transfer ends."""
    has_started: bool = False
    on_end: list[Callable[[], None]] = []

    def mark_changed(self, peers: Iterable[str]) -> None:
        before = len(self.peers)
        self.peers.update(dict.fromkeys(filter(None, peers)))
        self.overdue += len(self.peers) - before

    def next_slice(self, room: Room) -> wire.ReplicaSlice:
        records: dict[str, bytes | None] = {}
        size = 0
        for peer in self.peers:
            record = records[peer] = _encode_participant(room, peer)
            if len(records) > self.overdue:
                size += len(record or peer)
                if size >= SLICE_BYTES:
                    break
        for peer in records:
            del self.peers[peer]
        is_first, self.has_started, self.overdue = not self.has_started, True, 0
        return wire.ReplicaSlice(room.id, is_first, records)


class ReplicaSender:
    """Sender of the changes of this node's rooms to their successors.

    `term_of(room)` returns the room's ownership term. `is_sibling` tells whether a member is a worker on this machine.
    """

    def __init__(
        self,
        *,
        links: Links,
        client_links: ClientTrafficLinks,
        sessions: SessionManager,
        clock: Callable[[], float],
        soon: CallSoon,
        later: CallLater,
        term_of: Callable[[str], int],
        is_sibling: Callable[[NodeIncarnation], bool],
    ) -> None:
        self._links = links
        self._client_links = client_links
        self._sessions = sessions
        self._clock = clock
        self._soon = soon
        self._later = later
        self._term_of = term_of
        self._is_sibling = is_sibling
        self.confirmations = PendingReplicationAcks(links, self._send_soon)
        self._members: frozenset[NodeIncarnation] = frozenset()
        self._candidates: placement.Candidates = {}
        self._members_by_node: dict[str, NodeIncarnation] = {}
        self._changed: list[str] = []
        self._with_deliveries: list[str] = []
        self._states: dict[str, _ReplicationState] = {}
        self._transfers: dict[str, _Transfer] = {}
        self._is_slice_scheduled = self._is_send_scheduled = False
        self._relays: dict[NodeIncarnation, RelayReplicationQueue] = {}
        """Native buffers of relayed offers, answers and candidates that still have to be replicated, by successor."""
        self._unflushed: set[NodeIncarnation] = set()
        """Successors for which replica changes are queued but not yet written to the socket."""
        self.blocked: set[NodeIncarnation] = set()
        """Successors whose link cannot accept more replica data. While there are any, nothing may be written to clients,
        which must not see unreplicated changes."""
        self._tracebacks = RateLimiter(rate=1.0, burst=10.0)

    # --- successors ---

    def set_members(self, members: frozenset[NodeIncarnation], candidates: placement.Candidates) -> None:
        """Choose each room's successor among the `candidates`, which must be members."""
        self._members = members
        self._members_by_node = {member.node: member for member in members}
        self._candidates = candidates
        self.blocked &= members
        self._relays = {member: relays for member, relays in self._relays.items() if member in members}
        self.confirmations.set_members(members)
        awaited = {room for room, _ in (*self.confirmations.waiting, *self.confirmations.unwritten)}
        unreplicated = set()
        for room in [*self._sessions.rooms.values()]:
            state = self._states.get(room.id)
            if room.id in awaited or room.id in self._transfers or (state is not None and state.former_successors):
                self.begin(room)
                continue
            if state is not None and state.successor not in members:
                self._stop_following(room)
                unreplicated.add(room.id)
            if self.next_successor(room.id) != self.successor(room.id):
                self.begin_in_background(room.id)
        # A change, such as the loss of the member's clients, would make `queue_changes` send a complete replica at once.
        self._changed[:] = [room for room in self._changed if room in self._states or room not in unreplicated]
        self._schedule_slice()
        if self._changed:  # not at the next tick, because a room without a replica is lost if this node fails
            self._send_soon()

    def begin_in_background(self, name: str) -> None:
        """Replicate a room to its `next_successor` when the node has time, but before the room handles its next request.

        After the loss of a member, thousands of rooms may need a complete replica.
        """

        def replicate() -> None:
            if (room := self._sessions.rooms.get(name)) is None:
                return
            self.begin(room)
            state = self._states.get(name)
            if state is not None and not state.room:  # now, so that the scheduler counts the time
                self._try_replicate(room, state)
                self._send_soon()

        self._sessions.turns.call(name, replicate, is_urgent=False)

    def replace_if_silent(self, name: str, member: NodeIncarnation) -> None:
        """Replace the successor of a small room if it is `member`, whose client has resumed elsewhere, and does not answer.

        The reply to the resume would otherwise wait until the link has timed out.
        """
        answers: list[bool] = []

        def check() -> None:
            room = self._sessions.rooms.get(name)
            if answers or room is None or self.successor(name) != member or is_large(room):
                return
            others = {node: weight for node, weight in self._candidates.items() if node != member.node}
            if (node := placement.choose(name, others)) is not None:
                self.begin(room, self._members_by_node[node])
                self.confirmations.waiting += [(name, confirmed) for confirmed in self.confirmations.take(name)]
                self._send_soon()

        if self.successor(name) == member and not self._is_sibling(member):
            self.confirmations.request(member, [(name, partial(answers.append, True))])
            self._later(SILENT_SECONDS, check)

    def _send_soon(self) -> None:
        if not self._is_send_scheduled:
            self._is_send_scheduled = True
            self._soon(self._send_scheduled)

    def _send_scheduled(self) -> None:
        self._is_send_scheduled = False
        self.send_changes()

    def _stop_following(self, room: Room) -> None:
        room.track_changes(None)
        room.log.follow(None, room.id)
        self.drop_replicas(room.id)

    def begin(self, room: Room, successor: NodeIncarnation | None = None) -> None:
        """Start to replicate a room, by default to its `next_successor`. A changed successor gets a complete replica."""
        successor = successor or self.next_successor(room.id)
        state, transfer = self._states.get(room.id), self._transfers.get(room.id)
        if state is None:
            if successor is not None:
                self._switch_successor(room, successor, frozenset(), may_slice=True)
            return
        is_linked = state.successor in self._members
        if is_linked and successor == (state.successor if transfer is None else transfer.target):
            return
        self._cancel_transfer(room.id)
        if successor is None:
            self._stop_following(room)
        elif successor == state.successor:  # the target of the transfer has left
            if not state.is_accepted:
                self.send_complete(room)
        elif is_linked and state.room and is_large(room):
            self._start_transfer(room, successor)
        else:
            holders = state.holders if state.room or transfer is None else state.former_successors
            # A linked holder would take over from its outdated replica if this process were killed during a transfer.
            self._switch_successor(room, successor, holders, may_slice=holders.isdisjoint(self._members))

    def _switch_successor(
        self, room: Room, successor: NodeIncarnation, holders: frozenset[NodeIncarnation], *, may_slice: bool
    ) -> None:
        """Send no more changes to the `holders` of the room's replica, and schedule a complete replica for `successor`."""
        room.track_changes(self._changed, self._with_deliveries)
        room.log.follow(None, room.id)
        room.log.stir()
        self._states[room.id] = _ReplicationState(successor, holders - {successor})
        self.confirmations.release(room.id)
        if may_slice and is_large(room):
            self._start_transfer(room, successor)

    def send_complete(self, room: Room) -> None:
        """Send the room's whole state to its successor, instead of only the changes."""
        state = self._states.get(room.id)
        if state is None:
            return
        if room.id not in self._transfers and is_large(room):
            self._start_transfer(room, state.successor)
        state.is_accepted = room.id not in self._transfers
        if state.is_accepted:
            room.log.follow(None, room.id)
            room.log.stir()
            self.confirmations.release(room.id)

    def mark_rejected(self, successor: NodeIncarnation, room: str) -> None:
        """Record that the room's successor has rejected the replica in favour of another owner's.

        The successor still acknowledges, so confirmations wait until the owners have merged, or the replica is sent again.
        """

        def send_again(state: _ReplicationState) -> None:
            if self._states.get(room) is state and not state.is_accepted and room in self._sessions.rooms:
                self.send_complete(self._sessions.rooms[room])

        if (state := self._states.get(room)) is not None and state.successor == successor:
            state.is_accepted = False
            self.confirmations.waiting += [(room, confirmed) for confirmed in self.confirmations.take(room)]
            self._sessions.timers.call_at(self._sessions.now() + REJECTED_SECONDS, partial(send_again, state))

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
        """Return the member that should be the room's successor. A replica does not move while its holder is a candidate."""
        state, transfer = self._states.get(room), self._transfers.get(room)
        for member in (None if state is None else state.successor, None if transfer is None else transfer.target):
            if member is not None and member in self._members and member.node in self._candidates:
                return member
        node = placement.choose(room, self._candidates)
        return None if node is None else self._members_by_node[node]

    def opened(self, room: str) -> None:
        """Schedule the replication of a room that is about to be opened."""
        if self._candidates:  # otherwise `set_members` begins when there is one
            self._changed.append(room)

    def stop(self, room: str) -> None:
        """Stop replicating a room that was handed over to its successor."""
        self._cancel_transfer(room)
        self.confirmations.confirm_all(room)
        self._states.pop(room, None)

    def drop_replicas(self, room: str) -> None:
        """Stop replicating a room, and ask its current and former successors to delete their replicas."""
        self._send_drops(room, self._end(room))

    def retire(self, room: str) -> Callable[[], None]:
        """Stop replicating a room, whose replicas stay as a backup. Return a function that has them deleted."""
        holders = self._end(room)
        self._send_drops(room, holders, is_backup=True)
        return partial(self._drop_previous, room, holders)

    def _end(self, room: str) -> frozenset[NodeIncarnation]:
        self._cancel_transfer(room)
        state = self._states.pop(room, None)
        self.confirmations.release(room)
        return frozenset() if state is None else state.holders

    def _drop_previous(self, room: str, former_successors: frozenset[NodeIncarnation]) -> None:
        """Ask a room's former successors to delete their replicas, now that the new one has confirmed a complete replica."""
        state = self._states.get(room)
        if state is not None:
            state.former_successors -= former_successors
            former_successors -= {state.successor}
        self._send_drops(room, former_successors)

    def _send_drops(self, room: str, members: Iterable[NodeIncarnation], *, is_backup: bool = False) -> None:
        for member in members:
            self._links.send(member, wire.encode(wire.ReplicaDropped(room, is_backup)))

    # --- transfers of large rooms ---

    def is_transferring(self, room: str) -> bool:
        return room in self._transfers

    def after_transfer(self, room: str, callback: Callable[[], None]) -> None:
        """Call `callback` soon after the room's transfer is complete or cancelled. The room must have a transfer."""
        self._transfers[room].on_end.append(callback)

    def finish_transfer(self, room: str) -> None:
        """Send all remaining slices of a room now, for a caller that cannot wait."""
        while room in self._transfers:
            self._send_slice(room)

    def _lacks_replica(self, room: str) -> bool:
        """Return whether the room's successor cannot take over now."""
        state = self._states[room]
        return not state.is_accepted or (room in self._transfers and not state.room)

    def _start_transfer(self, room: Room, target: NodeIncarnation) -> None:
        self._transfers[room.id] = _Transfer(target, dict(room.participants))  # copies faster than `fromkeys`
        room.log.stir()  # ends the native replication of chat messages
        self._schedule_slice()

    def _cancel_transfer(self, room: str) -> None:
        if room in self._transfers:
            self._links.send(self._transfers[room].target, wire.encode(wire.ReplicaSlice(room, True, {})))
            self._remove_transfer(room)

    def _remove_transfer(self, room: str) -> None:
        for callback in self._transfers.pop(room).on_end:
            self._soon(callback)
        self.confirmations.release(room)

    def _schedule_slice(self) -> None:
        if self._transfers and not self._is_slice_scheduled:
            self._is_slice_scheduled = True
            self._soon(self._send_next_slice)

    def _send_next_slice(self) -> None:
        """Send one slice of the oldest transfer whose link is not full. `drained` continues the others."""
        self._is_slice_scheduled = False
        room = next((room for room, transfer in self._transfers.items() if transfer.target not in self.blocked), None)
        if room is not None:
            self._send_slice(room)
            self.send_changes()
            self._schedule_slice()

    def _send_slice(self, name: str) -> None:
        self.queue_changes()
        room, transfer = self._sessions.rooms.get(name), self._transfers.get(name)
        if room is None or transfer is None:
            self._cancel_transfer(name)
            return
        self._unflushed.add(transfer.target)
        try:
            wire.send(self._links, transfer.target, transfer.next_slice(room))
            if not transfer.peers:
                self._remove_transfer(name)
                self._switch_successor(room, transfer.target, self._states[name].holders, may_slice=False)
                self._replicate(room, self._states[name], follows_slices=True)
        except Exception:
            self._cancel_transfer(name)
            self._handle_error(room)

    # --- replication ---

    def confirm(self, room: str, confirmed: ConfirmedCallback, is_join: bool = False) -> None:
        """Call `confirmed` once the room's successor has applied all changes so far, or immediately if there is none.

        A join is confirmed as soon as the changes are written if the successor is a worker on this machine.
        The kernel delivers written data even if this process is killed, and both workers end with their machine. Other decisions
        need the acknowledgement, because it also stops an owner that has stalled and was replaced.
        """
        if room not in self._states and (self._candidates or not is_join) and room in self._sessions.rooms:
            self.begin(self._sessions.rooms[room])
        if room not in self._states:
            confirmed()
        elif is_join and self._has_sibling_successor(room):
            if not self.confirmations.unwritten:
                self._soon(self._confirm_written)
            self.confirmations.unwritten.append((room, confirmed))
        else:
            self.confirmations.wait(room, confirmed)
            self._send_soon()

    def _confirm_written(self) -> None:
        # A long send queue is written without `may_write`, so the reply must not be queued before the link is written.
        unwritten, self.confirmations.unwritten = self.confirmations.unwritten, []
        is_written = self.send_changes()
        for room, confirmed in unwritten:
            if is_written and self._has_sibling_successor(room):
                confirmed()
            else:
                self.confirm(room, confirmed)

    def _has_sibling_successor(self, room: str) -> bool:
        state = self._states.get(room)
        return state is not None and self._is_sibling(state.successor) and room not in self._transfers

    def tick(self) -> None:
        """Send the pending changes, and those deliveries of webhook events that no change has taken along."""
        self.queue_changes()
        if self._with_deliveries:
            self._queue_deliveries()
        self.flush()

    def _queue_deliveries(self) -> None:
        """Queue one message for each successor with the deliveries of all its rooms."""
        batches: dict[NodeIncarnation, list[wire.ReplicaUpdate]] = {}
        for name in dict.fromkeys(self._with_deliveries):
            room, state = self._sessions.rooms.get(name), self._states.get(name)
            if room is None or state is None or room.log.copied != room.log.seq:  # a replication is still to come
                continue
            if delivered := room.undelivered_events.take_delivered():
                update = wire.ReplicatedEvents(name, room.log.seq, room.log.old, [], {}, delivered)
                batches.setdefault(state.successor, []).append(update)
        self._with_deliveries.clear()
        for successor, updates in batches.items():
            if successor in self._client_links:
                self._send_lazily(successor, updates)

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
            self.confirmations.send(self.successor, self._lacks_replica)

    def flush(self) -> bool:
        """Write the queued messages to the sockets. Return False if the link to a successor is full."""
        while self._unflushed:
            member = self._unflushed.pop()
            if not (self._client_links.flush(member) or self._links.flush(member)):
                self.blocked.add(member)
        return not self.blocked

    def drained(self, member: NodeIncarnation) -> None:
        self.blocked.discard(member)
        self._schedule_slice()

    def _try_replicate(self, room: Room, state: _ReplicationState) -> None:
        """Replicate a room and log any internal error, so that the error affects only this replica and no clients."""
        try:
            self._replicate(room, state)
        except Exception:
            self._handle_error(room)

    def _handle_error(self, room: Room) -> None:
        room.log.follow(None, room.id)  # The next change triggers a complete replica.
        if self._tracebacks.admit(self._clock()) == 0:
            log.exception("a room cannot be replicated", extra={"room": room.id})

    def _replicate(self, room: Room, state: _ReplicationState, *, follows_slices: bool = False) -> None:
        log, dirty = room.log, room.dirty_records
        log.settle()
        assert dirty is not None, "changes are tracked since `begin`"
        transfer = self._transfers.get(room.id)
        if transfer is not None:
            transfer.mark_changed([*dirty.participants, *(peer for peer, _, _ in dirty.replies)])
            if not state.room:
                dirty.clear()
                return
        if is_new := log.copied is None:
            dirty.participants = dict.fromkeys(("",) if follows_slices else ("", *room.participants))
            dirty.connections[:] = room.negotiation.connections.values()
            dirty.messages = dict.fromkeys(room.messages.retained.messages)
            dirty.rules = dict.fromkeys(room.rules.table)
        updates = self._room_updates(room, state, dirty, follows_slices) if dirty.participants else []
        _add_records(updates, room, dirty)
        _add_events(updates, room, dirty)
        dirty.clear()
        if updates:
            self._send_lazily(state.successor, updates)
        log.follow(self._relays_to(state.successor), room.id, transfer is None)  # a transfer has to see chat replies
        if is_new and state.former_successors:
            for member in state.former_successors & self._members:
                self._links.send(member, wire.encode(wire.ReplicaOutdated(room.id)))
                self._unflushed.add(member)
            self.confirmations.wait(room.id, partial(self._drop_previous, room.id, state.former_successors))

    def _room_updates(
        self, room: Room, state: _ReplicationState, dirty: DirtyRecords, follows_slices: bool
    ) -> list[wire.ReplicaUpdate]:
        """Return a message with the room's counters, or with its properties and changed rules, unless nothing has changed."""
        counters, fingerprint = (
            (room.version, room.incarnation.seq, room.last_leave_reason),
            replica.record_fingerprint(room),
        )
        has_new_counters, state.counters = counters != state.counters, counters
        if fingerprint is not None and fingerprint == state.fingerprint and "" not in dirty.participants:
            if not has_new_counters:
                return []
            return [wire.ReplicatedCounters(room.id, self._term_of(room.id), self._clock(), *counters)]
        rules, table, is_new, state.fingerprint = room.rules, room.rules.table, room.log.copied is None, fingerprint
        registers = {key: wire.encode(table[key]) if key in table else None for key in dirty.rules or ()}
        rest = wire.encode(replica.RulesRecord(rules.clock_base, rules.is_ordered, rules.standings, rules.returning))
        decisions = b""
        if is_new or rest != state.rules:
            decisions = state.rules = rest
        record = wire.encode(replica.room_record(room, with_standings=False))
        if not (decisions or registers or has_new_counters or record != state.room):
            return []
        state.room, term, now = record, self._term_of(room.id), self._clock()
        return [wire.ReplicatedRoom(room.id, term, now, is_new, record, follows_slices, decisions, registers)]

    def _relays_to(self, successor: NodeIncarnation) -> RelayReplicationQueue:
        if (relays := self._relays.get(successor)) is None:
            relays = self._relays[successor] = RelayReplicationQueue(self._client_links[successor])
        return relays

    def _send_lazily(self, successor: NodeIncarnation, updates: list[wire.ReplicaUpdate]) -> None:
        """Queue a change that need not wake a successor on this machine. `flush` writes it."""
        change = wire.ReplicaBatch(updates) if len(updates) > 1 else updates[0]
        encoded = wire.encode(change)
        self._unflushed.add(successor)
        if len(encoded) > MAX_MESSAGE_BYTES:
            wire.send(self._links, successor, change)
        elif not self._relays_to(successor).put(encoded):
            self._links.send(successor, encoded)


def is_large(room: Room) -> bool:
    """Return whether a complete replica of a room is too much work for one iteration of the event loop."""
    participants = room.participants
    return len(participants) > LARGE_ROOM_RECORDS or (
        sum(1 + len(participant.consumers) for participant in participants.values()) > LARGE_ROOM_RECORDS
    )


def _encode_participant(room: Room, peer: str) -> bytes | None:
    participant = room.participants.get(peer)
    return None if participant is None else wire.encode(replica.participant_record(participant))


def _add_records(updates: list[wire.ReplicaUpdate], room: Room, dirty: DirtyRecords) -> None:
    """Append the changed participants, peer-to-peer connections and retained messages of a room."""
    for peer in dirty.participants:
        if peer:
            updates.append(wire.ReplicatedParticipant(room.id, peer, _encode_participant(room, peer)))
    for connection in dirty.connections and dict.fromkeys(dirty.connections):
        encoded = None if connection.is_over else wire.encode(replica.connection_record(connection))
        updates.append(wire.ReplicatedPeerConnection(room.id, connection.key, encoded))
    for number in dirty.messages:
        retained = room.messages.retained
        encoded = wire.encode(retained.messages[number]) if number in retained.messages else None
        updates.append(wire.ReplicatedMessage(room.id, number, encoded, retained.seqs.get(number, 0)))


def _add_events(updates: list[wire.ReplicaUpdate], room: Room, dirty: DirtyRecords) -> None:
    """Append the events that the replica lacks, in messages of about PIECE_BYTES. The last one also has webhooks and replies."""
    log, webhooks = room.log, room.undelivered_events
    last = max(log.copied or 0, log.seq - len(log))
    piece, size = [], 0
    for event in replica.event_records(room, log.seq - last):
        piece.append(wire.encode(event))
        size += len(piece[-1])
        last += 1
        if size >= PIECE_BYTES:
            updates.append(wire.ReplicatedEvents(room.id, last, log.old, piece))
            piece, size = [], 0
    added, delivered = webhooks.take_added(), webhooks.take_delivered()
    if log.copied is None:
        added, delivered = webhooks.events, []
    replies = dirty.replies and [reply for reply in dirty.replies if reply[0] not in dirty.participants]
    if piece or added or delivered or replies or not len(log):
        updates.append(wire.ReplicatedEvents(room.id, log.seq, log.old, piece, added, delivered, replies))
