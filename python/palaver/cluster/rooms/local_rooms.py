"""Rooms that this node owns: their takeover, their successors, and their handover when the node drains or is full."""

from collections.abc import Callable, Iterable, Iterator, Mapping
from dataclasses import dataclass
from functools import partial
from itertools import islice
from typing import Final

from msgspec.structs import replace

from palaver.cluster.links.port import CallSoon, NodeIncarnation
from palaver.cluster.rooms import placement, wire
from palaver.cluster.rooms.clients.remote_clients import RemoteClients
from palaver.cluster.rooms.media.media_nodes import MediaNodes
from palaver.cluster.rooms.owner_requests import OwnerRequestForwarder
from palaver.cluster.rooms.ownership import FIND_TIMEOUT_SECONDS, Ownership
from palaver.cluster.rooms.replica.continuation import continue_room, merge_copy
from palaver.cluster.rooms.replica.newcomers import schedule_lock_check
from palaver.cluster.rooms.replica.replica_sender import ReplicaSender, is_large
from palaver.cluster.rooms.replica.replica_store import Replica, with_gap
from palaver.cluster.rooms.replica.snapshot import Snapshot, take_snapshot
from palaver.cluster.rooms.roster import STALL_SECONDS
from palaver.cluster.rooms.takeover import (
    MinorityGate,
    Offer,
    OrphanedReplicas,
    PartitionMerger,
    ReleaseReason,
    TakeoverLog,
    TakeoverReason,
)
from palaver.cluster.rooms.voting.majority import Majority
from palaver.features.leases.feature import Leases
from palaver.rooms.decisions import Register
from palaver.rooms.room import Room
from palaver.rooms.term_history import KEEPS_NUMBERS, has_final_gap
from palaver.signaling.plane import SignalingPlane

REPLICATION_DELAY_SECONDS: Final = 0.25
"""Delay before a room that was taken over after a failure is replicated, in seconds, so that its participants get their replies
first."""
ROOMS_PER_TICK: Final = 50
"""Number of rooms that `give_up_rooms` and `finish_handovers` move in one step, so that the event loop does not stall."""

PROBE_SECONDS: Final = 2.0
"""Maximum time that a stopping node waits until all members know of its drain, in seconds."""


@dataclass(eq=False, repr=False, kw_only=True)
class LocalRooms:
    """Executor of changes of ownership: opens rooms from replicas, merges them, and gives them up."""

    plane: SignalingPlane
    ownership: Ownership
    replica_sender: ReplicaSender
    remote_clients: RemoteClients
    owner_requests: OwnerRequestForwarder
    media: MediaNodes
    majority: Majority
    soon: CallSoon
    is_sibling: Callable[[NodeIncarnation], bool]

    def __post_init__(self) -> None:
        ownership = self.ownership
        self.links, self.roster, self.replicas = ownership.links, ownership.roster, ownership.replicas
        self.orphans = OrphanedReplicas(
            self.links.me, self.replicas, self.owner_requests, ownership.later, self.return_suspended
        )
        self.partition_merger = PartitionMerger(self.links, ownership, self.merge, ownership.clock)
        self.replicas.on_discard = self.partition_merger.salvage
        self.continue_room = partial(continue_room, self.plane)
        self.plane.sessions.close_listeners.append(self.partition_merger.room_closed)
        self.minority_gate = MinorityGate(self.plane.sessions)
        self.plane.sessions.rules.on_lock_merged = self._check_merged_lock
        self.takeovers = TakeoverLog(ownership.later)
        self.replicates_to_siblings = True
        """Whether workers of the same supervisor may be successors. Applies from the next change of members or weights."""
        self._capacity = self.plane.sessions.capacity
        self._asked: dict[str, tuple[NodeIncarnation, int]] = {}
        """Member and number of places of each unanswered `PlacesRequest`, by room."""
        self._reserved_for: dict[str, NodeIncarnation] = {}
        """Owners of the rooms for which this node has reserved places, by room."""
        self._remote_nodes: frozenset[str] = frozenset()
        """Ids of the nodes that are known to run on other machines, which are preferred for replicas. A link can open before
        gossip reports the machine of a node."""

    # --- interface for the room directory ---

    def opened(self, room: str) -> None:
        self.media.hosted_media.close_room(room)
        self.ownership.opened(room)
        self.replica_sender.opened(room)

    def closed(self, room: str) -> None:
        self.ownership.closed(room, self.replica_sender.successor(room))
        self.replica_sender.drop_replicas(room)

    # --- interface for Ownership ---

    def announce_space(self, *, is_exact: bool = False) -> None:
        # Each room that this node has won has a place reserved for the client that asked for it.
        capacity, unopened, limits = self._capacity, self.ownership.unopened_count, self._capacity.settings.limits
        has_room = len(capacity.rooms) + len(capacity.reserved) + unopened < limits.rooms
        spare = limits.sessions - len(capacity.sessions) - capacity.reserved_sessions - unopened
        self.roster.set_spare_sessions(max(spare, 0) if has_room else 0, is_exact=is_exact)

    def open_replica(self, replica: Replica, is_handover: bool) -> None:
        snapshot, reason = replica.snapshot(with_participants=False), self._takeover_reason(replica.owner)
        room, ids = snapshot.room.id, self.plane.sessions.event_ids
        if not (is_handover or reason == "cut" or has_final_gap(snapshot.room.term_history)):
            # A proxy can close the links of an owner that keeps running.
            snapshot = with_gap(snapshot, self.links.me, ids, KEEPS_NUMBERS)
        if reason != "lost":  # The old owner is still running and delivers its events to observers itself.
            snapshot = replace(snapshot, undelivered_events={})
        self._reserved_for.pop(room, None)
        self._capacity.reserve(room, len(replica.participants))
        self.continue_room(
            snapshot,
            replica.clock_offset,
            fell_silent=replica.is_owner_unreachable,
            participants=replica.participant_records(),
            on_open=partial(self._reopened, room),
            is_urgent=reason == "drain",  # the former owner paces a drain
        )
        self.ownership.opened(room)
        self.plane.sessions.turns.after_operation(room, partial(self._restored, room, reason))
        if reason == "cut":
            self.plane.sessions.turns.after_operation(room, partial(self.replica_sender.confirm, room, replica.release))
        self.takeovers.record_takeover(room, len(replica.participants), replica.owner, reason)

    def _reopened(self, room: str) -> None:
        self._capacity.reserve(room, None)
        self.media.hosted_media.release(room)

    def _restored(self, room: str, reason: TakeoverReason) -> None:
        self._capacity.reserve(room, None)  # in case the restoration has failed
        if reason == "drain":  # The only replica has just become the room, and a drain must not put rooms at risk.
            self.replica_sender.opened(room)
            self.soon(self.replica_sender.send_changes)
        else:
            self.ownership.later(REPLICATION_DELAY_SECONDS, partial(self.replica_sender.begin_in_background, room))

    def _takeover_reason(self, owner: NodeIncarnation) -> TakeoverReason:
        if owner == self.links.me:
            return "cut"
        return "drain" if owner in self.roster.members else "lost"

    def is_vacant(self, room: str) -> bool:
        local_room = self.plane.sessions.rooms.get(room)  # None: the room is about to be opened.
        return local_room is not None and all(
            participant.session.sink is None for participant in local_room.participants.values()
        )

    def surrender(self, room: str, owner: NodeIncarnation) -> None:
        local_room = self.plane.sessions.find_room(room)
        if local_room is None:  # the room was being closed
            return
        self.plane.sessions.deliver_all()
        self.partition_merger.send(owner, Offer(take_snapshot(local_room), 0.0, self.replica_sender.retire(room)))
        self._release_room(owner, room, "parted")

    def replicate_again(self, room: str) -> None:
        local_room = self.plane.sessions.rooms.get(room)
        if local_room is not None:
            self.replica_sender.send_complete(local_room)
            self.plane.streams.take_control(local_room)  # the other owner may have controlled the room's media

    def resynchronize_media(self, member: NodeIncarnation, rooms: Iterable[str]) -> None:
        self.media.resynchronize(member, rooms)

    def return_suspended(self, room: str, owner: NodeIncarnation) -> None:
        replica = self.replicas.pop(room, None)
        if replica is not None:
            self.partition_merger.send(owner, Offer(replica.snapshot(), replica.clock_offset, replica.release))

    def merge(self, snapshot: Snapshot, clock_offset: float, on_replicated: Callable[[], None] = lambda: None) -> None:
        """Merge state from the other side of a partition into a room of this node, and replicate the result."""
        room, sessions = snapshot.room.id, self.plane.sessions
        if sessions.find_room(room) is not None:
            merge_copy(self.plane, snapshot, clock_offset)
        elif not snapshot.last_epoch:  # The room has no other owner any more. The sender may offer its state again.
            snapshot = with_gap(snapshot, self.links.me, sessions.event_ids)
            release = partial(self.media.hosted_media.release, room)
            self.continue_room(snapshot, clock_offset, on_open=release)
            self.ownership.opened(room)
            sessions.turns.after_operation(room, partial(self.replica_sender.opened, room))
        sessions.turns.after_operation(room, partial(self.replica_sender.confirm, room, on_replicated))

    def _check_merged_lock(self, room: Room, decisions: Register) -> None:
        if not self.partition_merger.has_ended_with(room.id, decisions):
            schedule_lock_check(self.plane, room)

    # --- handover ---

    @property
    def open_rooms(self) -> Iterable[str]:
        """Rooms that this node owns and has opened or is restoring."""
        sessions = self.plane.sessions
        return sessions.rooms | sessions.turns.operations

    def moving_rooms(self) -> list[str]:
        """Return the rooms that this node has just handed over, is restoring, or has a lost owner's replica of."""
        orphans = self.replicas.rooms_of_others(self.roster.members)
        return [*self.ownership.handed_over, *self.plane.sessions.turns.operations, *orphans]

    def hand_over(self, room: str, target: NodeIncarnation | None = None, reason: ReleaseReason = "drain") -> bool:
        """Transfer a room to `target`, by default its successor, and redirect its participants. Return False if there is none.

        Clients connected to other nodes notice nothing, because these nodes forward them to the new owner.
        """
        local_room = self.plane.sessions.find_room(room)
        if local_room is None or not self.ownership.owns(room):
            return False
        self.replica_sender.begin(local_room, target)
        self.replica_sender.finish_transfer(room)
        successor = self.replica_sender.successor(room)
        if successor is None:
            return False
        self.plane.sessions.deliver_all()
        self.replica_sender.send_changes()
        term = self.ownership.term(room)
        self.ownership.hand_over(room, successor)
        if not self.replica_sender.is_accepted(room):
            self.surrender(room, successor)
            return True
        self.replica_sender.stop(room)
        if not is_large(local_room):  # the snapshot of a large room would block this node
            drop_replica = self.orphans.keep_for_handover(local_room, successor, term)
            self.replica_sender.confirmations.request(successor, [(room, drop_replica)])
        self.remote_clients.redirect(local_room)
        self._release_room(successor, room, reason)
        return True

    def finish_handovers(self, may_read: Callable[[], bool]) -> Iterator[None]:
        """Pass on the last rooms of a node that stops, and yield until their new owners have them. The caller polls.

        Members may have sent rooms before they learned of the drain, and a receiver may be frozen or have exited. Such a receiver
        acknowledges late or loses its link, after which another member takes the room from here. A stall of this process does not
        count as waiting time, and `may_read` is False until the node knows which links have outlasted the stall.
        """
        clock, link_timeout = self.ownership.clock, self.plane.sessions.settings.tree.cluster.link_timeout_seconds
        waited, polled_at = 0.0, clock()
        self.roster.probe_all()
        while True:
            waited, polled_at = waited + min(clock() - polled_at, STALL_SECONDS), clock()
            is_expecting = waited < PROBE_SECONDS and (self.roster.has_pending_probes or self.orphans.is_searching)
            if may_read() and not is_expecting:
                sending = {*filter(self.replica_sender.is_transferring, self.open_rooms)}
                moved = filter(self.hand_over, (room for room in self.open_rooms if room not in sending))
                if len([*islice(moved, ROOMS_PER_TICK)]) == ROOMS_PER_TICK:
                    waited = min(waited, PROBE_SECONDS)  # the last batch needs the full time for its acknowledgements
                elif not (sending or self.orphans.has_unconfirmed_handover or self.partition_merger.is_sending):
                    return
            if waited >= PROBE_SECONDS + link_timeout + FIND_TIMEOUT_SECONDS:
                return
            yield

    def give_up_rooms(self) -> None:
        """Give up some rooms, because this node has turned out to lack the cluster's application. Call this regularly."""
        for room in [*self.open_rooms][:ROOMS_PER_TICK]:
            if not self.hand_over(room):
                self._suspend(room)

    def _release_room(self, owner: NodeIncarnation, room: str, reason: ReleaseReason) -> None:
        participants = len(self.plane.sessions.rooms[room].participants)
        self.takeovers.record_release(room, participants, owner, reason)
        self.media.release_room(room)
        self.plane.sessions.hand_over(room)

    # --- rooms that outgrow their node ---

    def find_space(self, room: str) -> NodeIncarnation | None:
        """Return a member that may have places for all participants of a room and one more. The room need not be open."""
        successor, region = self.replica_sender.holder(room), self.roster.own_status.region
        candidates = placement.relocation_candidates(self._eligible_members(), region, self._needed_places(room))
        node = placement.choose(room, candidates, "" if successor is None else successor.node)
        return next((member for member in self.roster.members if member.node == node), None)

    def _needed_places(self, room: str) -> int:
        local_room = self._capacity.rooms.get(room)
        return 1 if local_room is None else len(local_room.participants) + 1

    def relocate(self, room: str) -> bool:
        """Begin to give up a room for whose next participant this node has no place. Return False if no member has enough."""
        if room not in self.ownership.moving:
            if self.find_space(room) is None:
                return False
            self.announce_space()
            if room in self._capacity.rooms:
                self.ownership.moving.add(room)
                self.soon(partial(self._request_places, room))
            else:
                self.ownership.closed(room)
        return True

    def _request_places(self, room: str) -> None:
        """Ask the best member for places. End the move if there is none, or if the room is no longer here."""
        target, places = self.find_space(room), self._needed_places(room)
        if target is None or not (
            room in self._capacity.rooms and self.ownership.owns(room) and self.roster.is_settled
        ):
            self.replica_sender.begin_in_background(room)  # a failed move may have taken the replica to a worse place
            self.ownership.end_move(room)
        else:
            self._asked[room] = target, places
            wire.send(self.links, target, wire.PlacesRequest(room, places))

    def handle_places_request(self, member: NodeIncarnation, request: wire.PlacesRequest) -> None:
        if self._reserved_for.get(room := request.room) == member:
            del self._reserved_for[room]
            self._capacity.reserve(room, None)
        if request.places is not None:
            self.announce_space(is_exact=True)
            if fits := request.places <= self.roster.own_status.spare_sessions:
                self._reserved_for[room] = member
                self._capacity.reserve(room, request.places)
            wire.send(self.links, member, wire.PlacesReply(room, fits))

    def handle_places_reply(self, member: NodeIncarnation, reply: wire.PlacesReply) -> None:
        target, places = self._asked.get(reply.room, (None, 0))
        if target == member:
            del self._asked[reply.room]
            self._move(reply.room, member, places if reply.is_reserved else 0)

    def _move(self, room: str, target: NodeIncarnation, places: int) -> None:
        """Hand a room over if it still fits into the reserved places. A large room waits for the slices of its replica."""
        local_room, sender = self._capacity.rooms.get(room), self.replica_sender
        is_usable = self.roster.is_settled and target in self.roster.members and target.node in self.roster.eligible
        if local_room is not None and is_usable and self._needed_places(room) <= places:
            sender.begin(local_room, target)
            if sender.is_transferring(room):
                sender.after_transfer(room, partial(self._move, room, target, places))
                return
            self.hand_over(room, target, "full")
        wire.send(self.links, target, wire.PlacesRequest(room, None))
        self._request_places(room)

    def link_lost(self, member: NodeIncarnation) -> None:
        """Release the places that are reserved for a lost member, and ask another member for those that it has not answered."""
        for room in [room for room, owner in self._reserved_for.items() if owner == member]:
            self.handle_places_request(member, wire.PlacesRequest(room, None))
        for room in [room for room, (target, _) in self._asked.items() if target == member]:
            self.handle_places_reply(member, wire.PlacesReply(room, False))

    # --- membership ---

    @property
    def needs_majority(self) -> bool:
        """Whether this node must serve rooms and acknowledge decisions only together with a majority."""
        return self.plane.sessions.settings.rooms.partition == "refuse"

    def give_up_leases(self) -> None:
        """End the leases of this node's rooms and orphaned replicas, because an unreachable majority may grant them again."""
        sessions = self.plane.sessions
        for replica in self.replicas.values():
            if replica.owner not in self.roster.members:
                replica.expire_leases()
        sessions.features.get(Leases).give_up()
        sessions.deliver_all()

    def set_members(self, members: frozenset[NodeIncarnation], weights: dict[str, int], is_settled: bool) -> None:
        # Half of the machines, such as one of two, or one of two zones, may be all that is left, and must admit everybody.
        majority, consensus, voters = self.majority, self.majority.consensus, len(self.majority.voter_names)
        is_below_half = voters > 2 and 2 * len(consensus.present) < max(consensus.most_machines, voters)
        self.minority_gate.set_active(is_below_half and majority.is_minority and not consensus.has_majority)
        self.ownership.set_members(members, weights, is_settled, self.needs_majority and self.majority.is_minority)
        self.replica_sender.set_members(members, self._successor_candidates())
        if self.ownership.is_cut_off:
            for room in [*self.open_rooms]:
                self._suspend(room)
        else:
            self.orphans.set_members(members)

    def set_machines(self, machines: Mapping[str, str], own: str) -> None:
        """Record on which machine each node runs, by node id. `own` is this node's machine."""
        self.media.placement.machines = machines
        self._remote_nodes = frozenset(node for node, machine in machines.items() if machine != own)

    def _eligible_members(self) -> placement.Statuses:
        return {node: status for node, status in self.roster.eligible.items() if node != self.links.me.node}

    def _successor_candidates(self) -> placement.Candidates:
        others, own = self._eligible_members(), self.roster.own_status
        siblings = {member.node for member in self.roster.members if self.is_sibling(member)}
        if not self.replicates_to_siblings:
            others = {node: status for node, status in others.items() if node not in siblings}
        return placement.successor_candidates(others, own, others.keys() - self._remote_nodes, siblings)

    def _suspend(self, room: str) -> None:
        """Close a room on the smaller side of a partition and keep its state as a replica. The other side may continue it."""
        sessions = self.plane.sessions
        local_room = sessions.find_room(room)
        if local_room is None:  # the room was being closed
            return
        sessions.deliver_all()
        region = self.roster.own_status.region
        self.replicas.store(self.links.me, take_snapshot(local_room), self.ownership.term(room), region)
        self.ownership.release(room)
        self.replicas[room].release = self.replica_sender.retire(room)
        self._release_room(self.links.me, room, "cut")
