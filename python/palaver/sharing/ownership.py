"""Ownership of rooms: which node owns a room, how it is found, and who keeps a room after a partition.

There is no directory. All members with the same view compute the same order of members for a room (`rendezvous`), and a node that
looks for the owner asks the first. That member *claims* the room: it asks all others, and becomes the owner if there is none. An
owner keeps the room until it ends, whoever joins the cluster, so participants never move because of a new node.

tests/soak/rooms.py checks the rules with thousands of random histories of nodes that are killed, frozen or isolated.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from dataclasses import dataclass
from typing import Final, Protocol

from msgspec import Struct

from palaver.core import rendezvous
from palaver.links.port import NO_OWNER, CallLater, Links, NodeIncarnation
from palaver.sharing import wire
from palaver.sharing.replica.replica_store import Replica, ReplicaStore

FIND_TIMEOUT_SECONDS: Final = 3.0
"""Timeout for finding an owner, in seconds."""
RETRY_SECONDS: Final = 0.1
"""Delay before the search for an owner is repeated because members disagree about the membership, in seconds."""
UNOPENED_SECONDS: Final = 30.0
"""Time after which this node releases a claimed room that nobody opens, in seconds. Exceeds a join's wait for a media node."""
MAX_CACHED_OWNERS: Final = 100_000
"""Maximum number of cached owners. The oldest are dropped first."""


class OwnershipCallbacks(Protocol):
    """Interface through which Ownership opens, merges and gives up the rooms of this node."""

    @property
    def epoch(self) -> int:
        """Highest room epoch that this node has assigned or that another member has reported.

        The epoch is a number that tells a room from earlier rooms with the same name.
        """

    def raise_epoch(self, epoch: int) -> None:
        """Give all rooms opened from now on an epoch above the given one, to tell them from earlier rooms with the same names."""

    def open_replica(self, replica: Replica) -> None:
        """Open a room from a replica. Its participants reconnect by themselves."""

    def merge_replica(self, replica: Replica) -> None:
        """Merge a replica of a room into the same room, which is open on this node."""

    def is_vacant(self, room: str) -> bool:
        """Return whether no participant of the room is connected."""

    def surrender(self, room: str, owner: NodeIncarnation) -> None:
        """Give up a room that has two owners: send its state to the winning `owner`, and redirect all participants there."""

    def replicate_again(self, room: str) -> None:
        """Send the room's whole state to its standby node again, after this node's ownership term has increased.

        The standby node may have rejected the previous replica in favour of another owner's.
        """

    def return_suspended(self, room: str, owner: NodeIncarnation) -> None:
        """Send a room that this node closed on the smaller side of a partition to `owner`, which has continued the room."""


OwnerCallback = Callable[[NodeIncarnation | None], None]
"""Callback for the result of `Ownership.find`: the owner, None after a timeout, or NO_OWNER if the room does not exist."""


class _Claim(Struct):
    """State of this node's attempt to become the owner of a room, while it waits for the other members' answers."""

    unanswered: set[NodeIncarnation]
    newest_version: tuple[int, int] = (0, 0)
    """Ownership term and last event number of the newest replica of the claimed room that a member has reported."""
    holder: NodeIncarnation | None = None
    """Member that has reported the newest replica; None once the replica has been requested."""
    has_unreachable_owner: bool = False
    """Whether a member has reported an owner that this node cannot reach. The room may exist there, so the claim must fail."""


@dataclass(eq=False, repr=False)
class Ownership:
    """Protocol by which nodes find or elect the owner of a room, with a cache of known owners."""

    links: Links
    rooms: OwnershipCallbacks
    replicas: ReplicaStore
    later: CallLater
    clock: Callable[[], float]
    """Function that returns monotonic seconds."""
    supports: Callable[[NodeIncarnation, str], bool]
    """Function that returns whether a member has announced a feature."""

    def __post_init__(self) -> None:
        self._me = self.links.me
        self._members: frozenset[NodeIncarnation] = frozenset()
        """Other members with a link to this node."""
        self._weights: dict[str, int] = {}
        """Weights for rendezvous hashing (shares of new rooms) of the nodes that may own rooms, by node id."""
        self._is_settled = False
        self.is_cut_off = False
        """Whether this node must not own rooms, because it may be on the smaller side of a partition."""
        self._members_by_node: dict[str, NodeIncarnation] = {}
        """Members by node id, this one included."""
        self._owned_terms: dict[str, int] = {}
        """Ownership terms of this node's rooms, by room. A room's term increases with each new owner."""
        self._unopened: dict[str, float] = {}
        """Times at which this node became the owner of rooms that it has not opened yet, by room."""
        self._cached_owners: dict[str, NodeIncarnation] = {}
        self._claims: dict[str, _Claim] = {}
        self._callbacks: dict[str, list[OwnerCallback]] = {}
        self._wanted: set[str] = set()
        """Rooms with a pending owner lookup that, unlike a mere query, must elect an owner if there is none."""

    def __len__(self) -> int:
        """Return the number of this node's rooms, including unopened ones."""
        return len(self._owned_terms)

    # --- interface for RoomRouter ---

    def owns(self, room: str) -> bool:
        return room in self._owned_terms

    def is_first(self, room: str) -> bool:
        """Return whether rendezvous hashing ranks this node first for the room, so that it becomes the owner if there is none."""
        return self._first_member(room) == self._me

    def likely_owner(self, room: str) -> NodeIncarnation:
        """Return the room's known owner, or else the member that would claim the room. Asks nobody and changes nothing.

        An owner that drains is skipped, because it accepts no new connections.
        """
        owner = self._owner(room)
        return owner if owner is not None and owner.node in self._weights else self._first_member(room)

    def term(self, room: str) -> int:
        """Return this node's ownership term for the room, which increases with each new owner, or 0 if it is not the owner."""
        return self._owned_terms.get(room, 0)

    def find(self, room: str, on_owner: OwnerCallback, is_wanted: bool = True) -> None:
        """Call `on_owner` with the room's owner, immediately if known, or else within FIND_TIMEOUT_SECONDS.

        If there is none, a member becomes the owner, unless `is_wanted` is False: a mere query must not create a room.
        """
        owner = self._owner(room)
        if owner is not None:
            on_owner(owner)
            return
        waiting = self._callbacks.setdefault(room, [])
        waiting.append(on_owner)
        is_newly_wanted = is_wanted and room not in self._wanted
        if is_wanted:
            self._wanted.add(room)
        is_new_search = len(waiting) == 1
        if is_new_search:
            self.later(FIND_TIMEOUT_SECONDS, lambda: self._end_search(room, waiting))
        if is_new_search or is_newly_wanted:
            self._search_owner(room)

    def opened(self, room: str) -> None:
        """Record that a room was opened here, and announce it to all members.

        If another member owns the room, too, both notice the conflict.
        """
        self._unopened.pop(room, None)
        if room not in self._owned_terms:
            self._owned_terms[room] = 1
            for member in self._members:
                self._announce_rooms(member, [room])

    def closed(self, room: str) -> None:
        """Record that a room has closed, and notify the member that would elect its next owner."""
        self._owned_terms.pop(room, None)
        first = self._first_member(room)
        if first != self._me:
            self._send(first, wire.NotOwner(room))

    def hand_over(self, room: str, successor: NodeIncarnation) -> None:
        """Transfer ownership to another member. All members are notified before participants are redirected there."""
        del self._owned_terms[room]
        for member in self._members:
            self._send(member, wire.Handover(room) if member == successor else wire.NotOwner(room))
        self._set_owner(room, successor)

    def accept_handover(self, room: str, owner: NodeIncarnation) -> None:
        """Become the owner of a room that its previous `owner` hands over to this node, its successor."""
        replica = self.replicas.get(room)
        if replica is None or replica.owner != owner:
            self.forget_owner(room, owner)
            return
        self._claims.pop(room, None)
        if room in self._owned_terms and room not in self._unopened:  # opened on another side of a partition
            del self.replicas[room]
            self.rooms.merge_replica(replica)
        else:
            self._become_owner(room, replica)

    def forget_owner(self, room: str, owner: NodeIncarnation) -> None:
        """Remove a member from the cache of owners after it turned out not to own the room."""
        if self._cached_owners.get(room) == owner:
            del self._cached_owners[room]

    def release(self, room: str) -> None:
        """Give up ownership of a room without a known new owner."""
        del self._owned_terms[room]

    def release_unopened(self) -> None:
        """Give up rooms that this node has owned for UNOPENED_SECONDS without anybody opening them. Call this regularly."""
        cutoff = self.clock() - UNOPENED_SECONDS
        for room in [room for room, since in self._unopened.items() if since < cutoff]:
            del self._unopened[room], self._owned_terms[room]

    # --- membership ---

    def set_members(
        self, members: frozenset[NodeIncarnation], weights: dict[str, int], is_settled: bool, is_cut_off: bool
    ) -> None:
        """Apply a membership change: forget departed owners, announce rooms to new members, and continue searches."""
        before, self._members = self._members, members
        self._weights, self._is_settled, self.is_cut_off = weights, is_settled, is_cut_off
        self._members_by_node = {member.node: member for member in (*members, self._me)}
        departed = before - self._members
        if departed:
            self._cached_owners = {room: owner for room, owner in self._cached_owners.items() if owner not in departed}
        for member in self._members - before:
            self._exchange_rooms(member)
        if self.is_cut_off:
            self._release_all_unopened()
        for room, claim in list(self._claims.items()):
            claim.unanswered -= departed
            self._complete_claim(room)
        for room in [room for room in self._callbacks if room not in self._claims]:
            self._search_owner(room)

    def _release_all_unopened(self) -> None:
        """Give up the rooms that this node has won but not opened yet, and cancel its pending ownership claims.

        These rooms may exist on the other side of the partition.
        """
        for room in self._unopened:
            del self._owned_terms[room]
        self._unopened.clear()
        self._claims.clear()

    def _exchange_rooms(self, member: NodeIncarnation) -> None:
        """Send this node's rooms and pending claims over a new link. After a partition, this reveals rooms with two owners."""
        self._announce_rooms(member, self._owned_terms)
        for room, claim in self._claims.items():
            claim.unanswered.add(member)
            self._send(member, wire.OwnershipClaim([room]))

    def _announce_rooms(self, member: NodeIncarnation, rooms: Iterable[str]) -> None:
        terms = {room: self._owned_terms[room] for room in rooms}
        if terms:
            vacant = frozenset(filter(self._is_vacant, terms))
            wire.send(self.links, member, wire.OwnedRooms(terms, vacant))

    # --- messages from members ---

    def handle_query(self, member: NodeIncarnation, query: wire.OwnerQuery) -> None:
        room = query.room
        self.forget_owner(room, member)
        if self._owner(room) is None and self._first_member(room) != self._me:
            self._send(member, wire.OwnerReply(room, None))
        else:
            self.find(room, lambda owner: self._send(member, wire.OwnerReply(room, owner)), query.is_wanted)

    def handle_reply(self, member: NodeIncarnation, reply: wire.OwnerReply) -> None:
        room, owner = reply.room, reply.owner
        if owner == NO_OWNER and room not in self._wanted:
            self._notify_callbacks(room, NO_OWNER)
        elif owner is not None and self._is_reachable(owner):
            self._set_owner(room, owner)
        else:
            self._search_again_later(room)

    def handle_claim(self, member: NodeIncarnation, claim: wire.OwnershipClaim) -> None:
        known = {room: self._answer_claim(member, room) for room in claim.rooms}
        self._send(member, wire.ClaimReply(known, self.rooms.epoch))

    def _answer_claim(self, claimant: NodeIncarnation, room: str) -> wire.RoomOwnershipInfo:
        if room in self._owned_terms:
            return wire.RoomOwnershipInfo(self._me, self._owned_terms[room])
        if room in self._claims:  # Both members consider themselves first. The greater id wins.
            if self._me > claimant:
                return wire.RoomOwnershipInfo(self._me, 0)
            del self._claims[room]
            self._search_again_later(room)
        replica = self.replicas.get(room)
        if replica is None:
            return wire.RoomOwnershipInfo(self._cached_owners.get(room), 0)
        # The replica of a room that this node has suspended names this node, which is no longer the owner.
        has_owner = replica.owner != self._me and self._is_reachable(replica.owner)
        return wire.RoomOwnershipInfo(replica.owner if has_owner else None, replica.term, replica.seq)

    def handle_claim_reply(self, member: NodeIncarnation, reply: wire.ClaimReply) -> None:
        """Process a member's answer to this node's ownership claim.

        What the member reports about a third node counts only if this node has no link with the third node.
        """
        self.rooms.raise_epoch(reply.epoch)
        for room, known in reply.rooms.items():
            claim = self._claims.get(room)
            if claim is None:
                continue
            if known.owner == member:
                del self._claims[room]
                self._set_owner(room, member)
                continue
            claim.unanswered.discard(member)
            if known.version > claim.newest_version:
                claim.newest_version, claim.holder = known.version, member
            claim.has_unreachable_owner |= known.owner is not None and not self._is_reachable(known.owner)
            self._complete_claim(room)

    def send_replica(self, member: NodeIncarnation, room: str) -> None:
        """Send the latest replica of a room to the member that takes over the room."""
        replica = self.replicas.pop(room, None)
        if replica is not None:
            in_slices = bool(replica.participants) and self.supports(member, wire.REPLICA_SLICES)
            for participants in replica.slices(room) if in_slices else ():
                wire.send(self.links, member, participants)
            messages = replica.transfer_messages(room, self.clock(), follows_slices=in_slices)
            wire.send_change(self.links, member, [*messages], as_batch=self.supports(member, wire.REPLICA_BATCHES))
        self._send(member, wire.ReplicaTransferEnd(room))

    def replica_received(self, member: NodeIncarnation, room: str) -> None:
        claim = self._claims.get(room)
        if claim is not None:
            claim.unanswered.discard(member)
            self._complete_claim(room)

    def resolve_conflicts(self, member: NodeIncarnation, theirs: wire.OwnedRooms) -> None:
        """Decide who keeps the rooms that both this node and another member own.

        The side with connected participants wins, then the higher ownership term. If this node keeps a room, it announces the
        room again, because participants may have joined or left since the last announcement.
        """
        kept = []
        for room, term in theirs.rooms.items():
            replica = self.replicas.get(room)
            if replica is not None and replica.owner == self._me:
                self.rooms.return_suspended(room, member)
            if room not in self._owned_terms:
                continue
            own_rank = not self._is_vacant(room), self._owned_terms[room], self._me
            if own_rank > (room not in theirs.vacant, term, member):
                kept.append(room)
                if term >= self._owned_terms[room]:
                    self._owned_terms[room] = term + 1
                    self.rooms.replicate_again(room)
                continue
            is_open = self._unopened.pop(room, None) is None
            del self._owned_terms[room]
            self._set_owner(room, member)
            if is_open:
                self.rooms.surrender(room, member)
        self._announce_rooms(member, kept)

    def _is_vacant(self, room: str) -> bool:
        return room in self._unopened or self.rooms.is_vacant(room)

    # --- search for owners ---

    def _owner(self, room: str) -> NodeIncarnation | None:
        """Return the room's owner if known. Directly after a stall, this node does not count as the owner of its own rooms."""
        return self._me if self._is_settled and room in self._owned_terms else self._cached_owners.get(room)

    def _first_member(self, room: str) -> NodeIncarnation:
        """Return the member that rendezvous hashing ranks first for the room, or this node if no node may own rooms."""
        if not self._weights:
            return self._me
        return self._members_by_node[rendezvous(room, self._weights)[0]]

    def _is_reachable(self, member: NodeIncarnation) -> bool:
        return member == self._me or member in self._members

    def _send(self, member: NodeIncarnation, message: wire.Message) -> None:
        self.links.send(member, wire.encode(message))

    def _search_owner(self, room: str) -> None:
        if room not in self._callbacks or room in self._claims or not (self._weights or self._is_settled):
            return
        if self.is_cut_off:
            self._end_search(room, self._callbacks[room])
            return
        if self._is_settled and room in self._owned_terms:
            self._notify_callbacks(room, self._me)
            return
        first = self._first_member(room)
        if first != self._me:
            self._send(first, wire.OwnerQuery(room, room in self._wanted))
            return
        self._claims[room] = _Claim(set(self._members))
        claim = wire.encode(wire.OwnershipClaim([room]))
        for member in self._members:
            self.links.send(member, claim)
        self._complete_claim(room)

    def _search_again_later(self, room: str) -> None:
        self.later(RETRY_SECONDS, lambda: self._search_owner(room))

    def _complete_claim(self, room: str) -> None:
        """Become the owner of a claimed room once all members have answered and the newest replica has arrived."""
        claim = self._claims[room]
        if claim.unanswered or not self._is_settled:
            return
        if claim.has_unreachable_owner:
            del self._claims[room]
            self._search_again_later(room)
            return
        replica = self.replicas.get(room)
        if claim.holder in self._members and (replica is None or replica.version < claim.newest_version):
            holder, claim.holder = claim.holder, None
            claim.unanswered.add(holder)
            self._send(holder, wire.ReplicaRequest(room))
            return
        del self._claims[room]
        if replica is None and room not in self._wanted:
            self._notify_callbacks(room, NO_OWNER)
        else:
            self._become_owner(room, replica, claim.newest_version[0])

    def _become_owner(self, room: str, replica: Replica | None, term: int = 0) -> None:
        """Become the owner of a new room, or of a room that continues from a replica.

        `term` is the highest ownership term (a counter of the room's successive owners) that members have reported.
        """
        self._owned_terms[room] = max(term, 0 if replica is None else replica.term) + 1
        self._unopened[room] = self.clock()
        self._cached_owners.pop(room, None)
        if replica is not None:
            del self.replicas[room]
            self.rooms.open_replica(replica)
        self._set_owner(room, self._me)

    def _set_owner(self, room: str, owner: NodeIncarnation) -> None:
        if owner != self._me:
            self._cached_owners[room] = owner
            if len(self._cached_owners) > MAX_CACHED_OWNERS:
                del self._cached_owners[next(iter(self._cached_owners))]
        self._notify_callbacks(room, owner)

    def _notify_callbacks(self, room: str, owner: NodeIncarnation | None) -> None:
        self._wanted.discard(room)
        for on_owner in self._callbacks.pop(room, ()):
            on_owner(owner)

    def _end_search(self, room: str, waiting: list[OwnerCallback]) -> None:
        if self._callbacks.get(room) is waiting:
            self._claims.pop(room, None)
            self._notify_callbacks(room, None)
