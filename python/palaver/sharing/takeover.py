"""Aftermath of a change of owner: cleaning up orphaned replicas, merging rooms after a partition, and logging the takeover."""

from __future__ import annotations

import logging
from collections.abc import Callable
from dataclasses import dataclass
from functools import partial
from typing import Any, Final, Literal

import msgspec

from palaver.links.port import NO_OWNER, CallLater, Links, NodeIncarnation
from palaver.rooms.replica import Snapshot, take_snapshot
from palaver.rooms.room import Room
from palaver.sharing import wire
from palaver.sharing.owner_requests import OwnerRequestForwarder
from palaver.sharing.ownership import Ownership
from palaver.sharing.replica.replica_store import Replica, ReplicaStore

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
    """Function that sends a room that was closed during a partition to its new owner."""

    def __post_init__(self) -> None:
        self._members: frozenset[NodeIncarnation] = frozenset()
        self._searches: dict[str, Replica] = {}

    @property
    def is_searching(self) -> bool:
        """Whether a replica still waits for a node that takes its room over."""
        return bool(self._searches)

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
        elif replica.owner == self.me:
            self.return_suspended(room, owner)
        else:
            del self.replicas[room]

    def keep_for_handover(self, room: Room, successor: NodeIncarnation, term: int) -> Callable[[], None]:
        """Keep a replica of a room that is handed over, because the successor's machine may have failed unnoticed.

        Return the callback for the successor's acknowledgement, which deletes the replica.
        """
        name = room.id
        self.replicas.store(successor, take_snapshot(room), term, "")
        replica = self.replicas[name]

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


@dataclass(eq=False, repr=False)
class PartitionMerger:
    """Transfer of a room's state after a partition, from the owner that gives the room up to the owner that keeps it."""

    links: Links
    ownership: Ownership
    merge: Callable[[Snapshot, float], None]
    """Function that merges a received snapshot, with its clock offset, into a room of this node."""
    clock: Callable[[], float]
    """Function that returns monotonic seconds."""

    def __post_init__(self) -> None:
        self._incoming: dict[NodeIncarnation, dict[str, bytearray]] = {}
        self._unconfirmed: dict[NodeIncarnation, dict[str, tuple[Snapshot, float]]] = {}
        """Room snapshots that were sent for merging after a partition and are not acknowledged yet, with their clock offsets, by
        receiver and room."""

    def send(self, owner: NodeIncarnation, snapshot: Snapshot, clock_offset: float = 0.0) -> None:
        """Send a room's snapshot to the room's owner.

        `clock_offset` is this node's clock minus the snapshot's clock, in seconds.
        """
        room, now = snapshot.room.id, self.clock() - clock_offset
        self._unconfirmed.setdefault(owner, {})[room] = snapshot, clock_offset
        records = wire.encode(snapshot)
        for start in range(0, len(records), PIECE_BYTES):
            end = start + PIECE_BYTES
            piece = wire.MergeOffer(room, now, records[start:end], end >= len(records))
            self.links.send(owner, wire.encode(piece))

    def receive(self, member: NodeIncarnation, message: wire.MergeOffer) -> None:
        incoming = self._incoming.setdefault(member, {})
        records = incoming.setdefault(message.room, bytearray())
        records += message.piece
        if not message.is_last:
            return
        del incoming[message.room]
        self.links.send(member, wire.encode(wire.MergeDone(message.room)))
        if not self.ownership.owns(message.room):
            self.links.send(member, wire.encode(wire.NotOwner(message.room)))
        snapshot = msgspec.msgpack.decode(records, type=Snapshot)
        on_owner = partial(self._owner_found, snapshot, self.clock() - message.now)
        self.ownership.find(message.room, on_owner)

    def _owner_found(self, snapshot: Snapshot, clock_offset: float, owner: NodeIncarnation | None) -> None:
        if owner == self.links.me:
            self.merge(snapshot, clock_offset)
        elif owner is not None:
            self.send(owner, snapshot, clock_offset)

    def confirmed(self, member: NodeIncarnation, message: wire.MergeDone) -> None:
        self._unconfirmed.get(member, {}).pop(message.room, None)

    def link_lost(self, member: NodeIncarnation) -> None:
        """Send unacknowledged room snapshots for merging again, to the current owners, after the link to `member` was lost."""
        self._incoming.pop(member, None)
        for room, (snapshot, clock_offset) in self._unconfirmed.pop(member, {}).items():
            self.ownership.find(room, partial(self._owner_found, snapshot, clock_offset))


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
    "cut": "suspended rooms, because fewer than half of the nodes are reachable",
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
