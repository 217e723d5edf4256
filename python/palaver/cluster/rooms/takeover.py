"""Aftermath of a change of owner: orphaned replicas, joins during a partition, the merge after one, and the log of takeovers."""

import logging
from collections import deque
from collections.abc import Callable
from dataclasses import dataclass
from functools import partial
from itertools import chain, count
from typing import Any, Final, Literal, NamedTuple
from weakref import WeakValueDictionary

import msgspec
from msgspec.structs import replace

from palaver.cluster.links.port import NO_OWNER, CallLater, Links, NodeIncarnation
from palaver.cluster.rooms import wire
from palaver.cluster.rooms.owner_requests import OwnerRequestForwarder
from palaver.cluster.rooms.ownership import Ownership
from palaver.cluster.rooms.replica.replica_store import Replica, ReplicaStore
from palaver.cluster.rooms.replica.snapshot import DecisionsRecord, Snapshot, room_record, take_snapshot
from palaver.rooms.decisions import Register, is_decided
from palaver.rooms.observer import LeaveReason
from palaver.rooms.participant import Participant
from palaver.rooms.reserved import REGISTRY
from palaver.rooms.room import Room
from palaver.rooms.rule_values import LOCK
from palaver.rooms.session_manager import SessionManager

log = logging.getLogger(__name__)

REREPLICATION_SECONDS: Final = 5.0
"""Time that a reconnected member gets to replicate its rooms again before its older replicas are deleted, in seconds."""
SEARCH_AGAIN_SECONDS: Final = 5.0
"""Delay before the owner of an orphaned replica's room is searched again after a busy member has not answered, in seconds."""


@dataclass(eq=False, repr=False)
class OrphanedReplicas:
    """Cleanup of replicas whose owner was lost, and of rooms that this node closed on the smaller side of a partition.

    Another node continues each of these rooms from the latest replica. All other replicas must be deleted, or a later room with
    the same name would start with the old participants and lock.
    """

    me: NodeIncarnation
    replicas: ReplicaStore
    owner_requests: OwnerRequestForwarder
    later: CallLater
    return_suspended: Callable[[str, NodeIncarnation], None]
    """Function that sends a room that was closed during a partition, or handed over in vain, to its new owner."""

    def __post_init__(self) -> None:
        self._members: frozenset[NodeIncarnation] = frozenset()
        self._searches: dict[str, Replica] = {}
        self._handed_over: WeakValueDictionary[str, Replica] = WeakValueDictionary()

    @property
    def is_searching(self) -> bool:
        """Whether a replica still waits for a node that takes its room over."""
        return bool(self._searches)

    @property
    def has_unconfirmed_handover(self) -> bool:
        """Whether this node may have the only usable copy of a room that it has handed over."""
        return any(self.replicas.get(room) is replica for room, replica in self._handed_over.items())

    def set_members(self, members: frozenset[NodeIncarnation]) -> None:
        """Start a search for the new owner of each room whose owner is no longer linked.

        The search makes one node take the room over. Participants reconnect there, or are removed after the grace period.
        """
        self._members = members
        orphans = [(room, replica) for room, replica in self.replicas.items() if replica.owner not in members]
        for room, replica in orphans:
            self._schedule_search(room, replica)

    def _schedule_search(self, room: str, replica: Replica) -> None:
        if self._searches.get(room) is not replica:
            self._searches[room] = replica
            self.owner_requests.turns.call(room, partial(self._search, room, replica), is_urgent=False)

    def _search_again(self, room: str, replica: Replica) -> None:
        is_orphan = self.replicas.get(room) is replica and replica.owner not in self._members
        if is_orphan and not self.owner_requests.ownership.is_cut_off:
            self._schedule_search(room, replica)

    def _search(self, room: str, replica: Replica) -> None:
        if self.replicas.get(room) is replica:
            self.owner_requests.send_to_owner(room, b"", partial(self._owner_found, room, replica), by_client=True)
        else:  # a client has caused the takeover meanwhile
            self._owner_found(room, replica, None, None)

    def _owner_found(
        self, room: str, replica: Replica, owner: NodeIncarnation | None, reply: wire.ForwardedApiReply | None
    ) -> None:
        if self._searches.get(room) is replica:
            del self._searches[room]
        if owner in (NO_OWNER, replica.owner) or self.replicas.get(room) is not replica:
            return
        # Only the owner's own answer counts, because other members may have outdated information.
        if owner is None or (owner != self.me and reply is None):
            self.later(SEARCH_AGAIN_SECONDS, partial(self._search_again, room, replica))
        elif replica.owner == self.me or (owner != self.me and self._handed_over.get(room) is replica):
            self.return_suspended(room, owner)
        else:
            self.replicas.discard(room)

    def keep_for_handover(self, room: Room, successor: NodeIncarnation, term: int) -> Callable[[], None]:
        """Keep a replica of a room that is handed over, because the successor's machine may have failed unnoticed.

        Return the callback for the successor's acknowledgement, which deletes the replica.
        """
        name = room.id
        self.replicas.store(successor, take_snapshot(room), term, "")
        replica = self._handed_over[name] = self.replicas[name]

        def drop() -> None:
            if not replica.is_owner_unreachable:
                self._drop_old(successor, [(name, replica)])

        return drop

    def member_returned(self, member: NodeIncarnation) -> None:
        """Schedule the deletion of replicas that a reconnected member does not renew.

        Its rooms may have closed or changed their successor.
        """
        replicas = [(room, self.replicas[room]) for room in self.replicas.rooms_of(member)]
        if replicas:
            self.later(REREPLICATION_SECONDS, partial(self._drop_old, member, replicas))

    def _drop_old(self, member: NodeIncarnation, replicas: list[tuple[str, Replica]]) -> None:
        if member not in self._members:
            return
        for room, replica in replicas:
            if self.replicas.get(room) is replica:
                del self.replicas[room]


PIECE_BYTES: Final = 1 << 20
"""Maximum size of the part of a room's snapshot in one message, in bytes."""


OFFER_DELAY_SECONDS: Final = 0.25
"""Delay before an offer is made or repeated, in seconds, so that a pending search for the room's owner can end first."""
PARKED_SECONDS: Final = 3600.0
"""Time after the loss of a member during which a partition is assumed to last, and closed rooms are kept, in seconds."""
MAX_PARKED: Final = 1000
"""Maximum number of closed rooms whose decisions wait for the end of a partition. The oldest are dropped first."""


class MinorityGate:
    """Refusal of newcomers to the calls from before a partition, whose locks, bans and limits the majority may have changed."""

    def __init__(self, sessions: SessionManager) -> None:
        self._sessions = sessions
        self._cut_epoch = 0
        """Highest epoch of the rooms that had opened when this node lost the majority. 0 while the gate is not active."""
        self._former_seats: set[tuple[str, str]] = set()
        """Room and identity of each participant who has left such a call since, and may return."""
        self._elsewhere_until: dict[str, float] = {}
        """Times until which calls count as running even if they close here, because a participant may be on the other side."""
        sessions.leave_listeners.append(self._on_leave)

    def set_active(self, is_active: bool) -> None:
        if not is_active:
            self._cut_epoch, self._former_seats, self._elsewhere_until = 0, set(), {}
        elif not self._cut_epoch:
            self._cut_epoch = max(self._sessions.epoch, int(self._sessions.wall() * 1e6) - 1)

    def refuses(self, room: str, identity: str) -> bool:
        """Return whether an identity that has no seat must stay out of a room."""
        if not (self._cut_epoch and self._was_running(room)) or (room, identity) in self._former_seats:
            return False
        rules = self._sessions.rules_at(room)
        return identity not in rules.returning and not rules.standings.admits(identity, self._sessions.wall())

    def _was_running(self, name: str) -> bool:
        room = self._sessions.rooms.get(name)
        is_old = room is not None and room.log.epoch <= self._cut_epoch
        return not name.startswith(REGISTRY) and (is_old or self._sessions.now() < self._elsewhere_until.get(name, 0.0))

    def _on_leave(self, room: Room, participant: Participant, reason: LeaveReason) -> None:
        if not (self._cut_epoch and self._was_running(room.id)):
            return
        if reason == "timeout":
            self._elsewhere_until.setdefault(room.id, self._sessions.now() + PARKED_SECONDS)
        elif reason == "closed":
            self._elsewhere_until.pop(room.id, None)
        if reason == "kicked":
            self._former_seats.discard((room.id, participant.identity))
        else:
            self._former_seats.add((room.id, participant.identity))


class Offer(NamedTuple):
    """Copy of a room that is on its way to the room's owner."""

    snapshot: Snapshot
    clock_offset: float = 0.0
    """This node's clock minus the snapshot's clock, in seconds."""
    on_merged: Callable[[], None] = lambda: None
    """Called when the snapshot is no longer needed."""


class _EndedMeeting(NamedTuple):
    """Room that its participants have left during a partition. A cut-off successor may have continued an outdated replica."""

    room: str
    lock: Register
    departed: frozenset[str]
    """Peer ids of the participants who have left on purpose."""


@dataclass(eq=False, repr=False)
class PartitionMerger:
    """Transfer of a copy of a room, or of only its decisions, to the room's owner. A copy is kept until two nodes have it."""

    links: Links
    ownership: Ownership
    merge: Callable[[Snapshot, float, Callable[[], None]], None]
    """Function that merges a snapshot, with its clock offset, into a room of this node, and calls back after replication."""
    clock: Callable[[], float]
    """Function that returns monotonic seconds."""

    def __post_init__(self) -> None:
        self._incoming: dict[NodeIncarnation, dict[str, bytearray]] = {}
        self._unconfirmed: dict[NodeIncarnation, dict[int, Offer]] = {}
        """Offers that are sent and not confirmed yet, by receiver and number."""
        self._numbers = count(1)
        self._parked: deque[Offer] = deque(maxlen=MAX_PARKED)
        """Decisions of rooms that may still be open on another side of a partition."""
        self._ended: deque[_EndedMeeting] = deque(maxlen=MAX_PARKED)
        self.waiting: dict[str, list[Offer]] = {}
        """Copies of this node's rooms, by room, that wait for the other side's bans and invitations, without which a merge
        could deliver messages to somebody who is excluded."""

    @property
    def is_sending(self) -> bool:
        return any(self._unconfirmed.values())

    def send(self, owner: NodeIncarnation, offer: Offer) -> None:
        number = next(self._numbers)
        self._unconfirmed.setdefault(owner, {})[number] = offer
        records, now = wire.encode(offer.snapshot), self.clock() - offer.clock_offset
        for start in range(0, len(records), PIECE_BYTES):
            end = start + PIECE_BYTES
            piece = wire.MergeOffer(offer.snapshot.room.id, now, records[start:end], end >= len(records), number)
            self.links.send(owner, wire.encode(piece))

    def receive(self, member: NodeIncarnation, message: wire.MergeOffer) -> None:
        incoming = self._incoming.setdefault(member, {})
        records = incoming.setdefault(message.room, bytearray())
        records += message.piece
        if not message.is_last:
            return
        del incoming[message.room]
        if not self.ownership.owns(message.room):
            self.links.send(member, wire.encode(wire.NotOwner(message.room)))
        confirm = partial(wire.send, self.links, member, wire.MergeDone(message.room, message.number))
        self._deliver(Offer(msgspec.msgpack.decode(records, type=Snapshot), self.clock() - message.now, confirm))

    def salvage(self, replica: Replica, is_sent: bool) -> None:
        """Offer the decisions of a discarded replica to the room's owner, which may lack some of them.

        A room that this node has suspended is offered whole, with its participants and messages, unless it `is_sent` already.
        """

        def offer() -> None:
            snapshot = replica.snapshot()
            if replica.owner == self.links.me and not is_sent:
                self._deliver(Offer(snapshot, replica.clock_offset, replica.release))
                return
            absent = {record.peer: record.decisions for record in snapshot.participants if record.decisions}
            if not (absent or is_decided(*snapshot.decisions.table.values())):
                replica.release()
                return
            decisions = replace(snapshot.decisions, of_absent=absent)
            same_room = Snapshot.of_decisions(snapshot.room, decisions, snapshot.room.epoch)
            self._deliver(Offer(same_room, replica.clock_offset, replica.release))
            self.ownership.later(REREPLICATION_SECONDS, partial(offer_to_reopened, same_room))

        def offer_to_reopened(snapshot: Snapshot) -> None:
            if replica.owner not in self.ownership.roster.members:  # otherwise a reopened room is a later meeting
                self._deliver(
                    Offer(replace(snapshot, last_epoch=max(epoch_now, snapshot.last_epoch)), replica.clock_offset)
                )

        epoch_now = int(self.ownership.sessions.wall() * 1e6)
        self.ownership.later(OFFER_DELAY_SECONDS, offer)

    def room_closed(self, room: Room) -> None:
        """Keep the decisions of a room that closes during a partition, because the other side may continue the room."""
        table = room.rules.table
        if room.last_leave_reason != "timeout" and self._may_be_split:
            self._ended.append(_EndedMeeting(room.id, table.get(LOCK, ()), frozenset(room.departed.reasons)))
        if (room.departed.decisions or (table and is_decided(*table.values()))) and self._may_be_split:
            decisions = DecisionsRecord(room.rules.clock_base, table, room.departed.decisions)
            epoch = max(room.log.epoch, int(self.ownership.sessions.wall() * 1e6) - 1)
            self._parked.append(Offer(Snapshot.of_decisions(room_record(room), decisions, epoch)))

    def has_ended_with(self, room: str, lock: Register) -> bool:
        """Return whether these decisions about a lock belong to a meeting that has ended here, and so exclude nobody."""
        return any(meeting.room == room and meeting.lock == lock for meeting in self._ended)

    def _is_outdated(self, copy: Snapshot) -> bool:
        """Return whether a copy has only the empty seats of an ended meeting, whose messages the next meeting must not get."""
        peers = {record.peer for record in copy.participants}
        is_vacant = bool(peers) and all(record.session.state == "suspended" for record in copy.participants)
        return is_vacant and any(meeting.room == copy.room.id and peers <= meeting.departed for meeting in self._ended)

    @property
    def _may_be_split(self) -> bool:
        return any(lost_at > self.clock() - PARKED_SECONDS for lost_at in self.ownership.roster.lost_at.values())

    def member_returned(self) -> None:
        while self._parked:
            self.ownership.later(OFFER_DELAY_SECONDS, partial(self._deliver, self._parked.popleft()))

    def merge_waiting(self) -> None:
        """Continue the merges that have waited for records. Call this whenever the records may have become complete."""
        if self.waiting and self.ownership.roster.is_in_sync():
            waiting, self.waiting = self.waiting, {}
            for offer in chain.from_iterable(waiting.values()):
                self._deliver(offer)

    def _deliver(self, offer: Offer) -> None:
        snapshot = offer.snapshot
        self.ownership.find(snapshot.room.id, partial(self._owner_found, offer), is_wanted=not snapshot.last_epoch)

    def _owner_found(self, offer: Offer, owner: NodeIncarnation | None) -> None:
        if owner is None:
            self.ownership.later(OFFER_DELAY_SECONDS, partial(self._deliver, offer))
        elif owner == self.links.me and self._is_outdated(offer.snapshot):
            offer.on_merged()
        elif owner == self.links.me and not self.ownership.roster.is_in_sync():
            self.waiting.setdefault(offer.snapshot.room.id, []).append(offer)
        elif owner == self.links.me:
            self.merge(*offer)
        elif owner == NO_OWNER:
            if self._may_be_split:
                self._parked.append(Offer(offer.snapshot, offer.clock_offset))
            offer.on_merged()
        else:
            self.send(owner, offer)

    def confirmed(self, member: NodeIncarnation, message: wire.MergeDone) -> None:
        if (offer := self._unconfirmed.get(member, {}).pop(message.number, None)) is not None:
            offer.on_merged()

    def link_lost(self, member: NodeIncarnation) -> None:
        """Send the unconfirmed offers to the current owners, after the link to `member` was lost."""
        self._incoming.pop(member, None)
        for offer in self._unconfirmed.pop(member, {}).values():
            self._deliver(offer)


COMBINE_SECONDS: Final = 1.0
"""Time for which takeovers from the same member are combined into one log line, in seconds. A failed node may leave a thousand
rooms."""
MAX_LOGGED_NAMES: Final = 5
"""Maximum number of room names in a log line."""


TakeoverReason = Literal["lost", "drain", "cut"]
ReleaseReason = Literal["drain", "full", "parted", "cut"]

TAKEOVER_MESSAGES: Final[dict[TakeoverReason, str]] = {
    "lost": "took over rooms of a node that is unreachable",
    "drain": "took over rooms of a node that drains or is full",
    "cut": "reopened suspended rooms, because enough nodes are reachable again",
}
RELEASE_MESSAGES: Final[dict[ReleaseReason, str]] = {
    "drain": "handed over rooms to another node, because this node drains",
    "full": "handed over rooms to another node, because this node has reached limits.sessions",
    "parted": "handed over rooms to another node that also owned them after a partition",
    "cut": "suspended rooms, because no majority of the cluster is reachable",
}
"""Log messages for rooms that this node gives up, by reason."""


class TakeoverLog:
    """Counters and log messages for rooms that this node takes over or gives up."""

    def __init__(self, later: CallLater) -> None:
        self.takeovers = dict.fromkeys(TAKEOVER_MESSAGES, 0)
        self.releases = dict.fromkeys(RELEASE_MESSAGES, 0)
        self._later = later
        self._unlogged: dict[tuple[str, NodeIncarnation], list[tuple[str, int]]] = {}
        """Takeovers and releases that wait to be logged in one line: rooms with their numbers of participants, by log message and
        member."""

    def record_takeover(self, room: str, participants: int, owner: NodeIncarnation, reason: TakeoverReason) -> None:
        """Record a room that this node has taken over from `owner`."""
        self.takeovers[reason] += 1
        self._queue(TAKEOVER_MESSAGES[reason], owner, room, participants)

    def record_release(self, room: str, participants: int, owner: NodeIncarnation, reason: ReleaseReason) -> None:
        """Record a room that this node has given up. `owner` is the new owner, or this node if there is none yet."""
        self.releases[reason] += 1
        self._queue(RELEASE_MESSAGES[reason], owner, room, participants)

    def _queue(self, message: str, member: NodeIncarnation, room: str, participants: int) -> None:
        rooms = self._unlogged.setdefault((message, member), [])
        if not rooms:
            self._later(COMBINE_SECONDS, lambda: self._write(message, member))
        rooms.append((room, participants))

    def _write(self, message: str, member: NodeIncarnation) -> None:
        rooms = self._unlogged.pop((message, member))
        fields: dict[str, Any] = {
            "member": member.node,
            "rooms": len(rooms),
            "people": sum(participants for _, participants in rooms),
            "names": [room for room, _ in rooms[:MAX_LOGGED_NAMES]],
        }
        log.info(message, extra=fields)
