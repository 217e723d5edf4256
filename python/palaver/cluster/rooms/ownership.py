"""Ownership of rooms: which node owns a room, how it is found, and who keeps a room after a partition.

A node that looks for a room's owner asks the member that should get the room if it is new (`placement`).
The asked member *claims* the room: it asks all others, and becomes the owner if there is none. A claimant that turns out to be
unsuitable *passes* the room on to a node that claims it in turn. Of two simultaneous claimants one yields, so nodes need not
agree on whom to ask. An owner keeps the room whoever joins the cluster, so participants never move because of a new node.

The *first member* for a room is the first of all nodes in the order of `rendezvous`, whatever their region and load. The
first member knows from the `census` which of its names are unused, so the claim of a new room asks no other member.

A *routed* client may have come through a load balancer that sends all clients of a room to one machine. Its new room opens there.

tests/soak/rooms.py checks the rules with thousands of random histories of nodes that are killed, frozen or isolated.
"""

from collections.abc import Callable, Collection, Iterable
from dataclasses import dataclass, field
from typing import Final, Protocol

from msgspec import Struct

from palaver.cluster.links.port import NO_OWNER, CallLater, Links, NodeIncarnation
from palaver.cluster.rooms import placement, wire
from palaver.cluster.rooms.census import FEW_MEMBERS, RoomCensus
from palaver.cluster.rooms.replica.replica_store import Replica, ReplicaStore
from palaver.cluster.rooms.replica.snapshot import Snapshot
from palaver.cluster.rooms.roster import NodeRoster
from palaver.core import rendezvous
from palaver.rooms.session_manager import SessionManager

FIND_TIMEOUT_SECONDS: Final = 3.0
"""Timeout for finding an owner, in seconds."""
RETRY_SECONDS: Final = 0.1
"""Delay before the search for an owner is repeated because members disagree about the membership, in seconds."""
UNOPENED_SECONDS: Final = 30.0
"""Time after which this node releases a claimed room that nobody opens, in seconds. Exceeds a join's wait for a media node."""
MAX_PASSES: Final = 16
"""Maximum number of times that claimants pass a room on. Ends a cycle of nodes that disagree about each other's status."""
MAX_RELINK_WAITS: Final = 10
"""Maximum number of times that a claim waits RETRY_SECONDS for a member's next link, so that a flapping link blocks no room."""
MAX_CLAIM_NUMBER: Final = 0xFFFF
"""Number after which the numbers of claims start again at 1, which keeps them short."""
MAX_CLAIM_ROOMS: Final = 100
"""Maximum number of rooms in one claim, which bounds the work that one answer causes."""
MAX_CACHED_OWNERS: Final = 100_000
"""Maximum number of cached owners. The oldest are dropped first."""


class OwnershipCallbacks(Protocol):
    """Interface through which Ownership opens, merges and gives up the rooms of this node."""

    def announce_space(self) -> None:
        """Bring `spare_sessions` in this node's status up to date."""

    def open_replica(self, replica: Replica, is_handover: bool) -> None:
        """Open a room from a replica. Its participants reconnect by themselves."""

    def merge(self, snapshot: Snapshot, clock_offset: float) -> None:
        """Merge a replica of a room into the same room, which is open on this node."""

    def is_vacant(self, room: str) -> bool:
        """Return whether no participant of the room is connected."""

    def surrender(self, room: str, owner: NodeIncarnation) -> None:
        """Give up a room that has two owners: send its state to the winning `owner`, and redirect all participants there."""

    def replicate_again(self, room: str) -> None:
        """Send the room's whole state to its standby node again, after this node's ownership term has increased.

        The standby node may have rejected the previous replica in favour of another owner's.
        """

    def resynchronize_media(self, member: NodeIncarnation, rooms: Iterable[str]) -> None:
        """Take control of these rooms' media at a member, which has ignored all commands while it owned the rooms, too."""

    def return_suspended(self, room: str, owner: NodeIncarnation) -> None:
        """Send a room that this node closed on the smaller side of a partition to `owner`, which has continued the room."""


OwnerCallback = Callable[[NodeIncarnation | None], None]
"""Callback for the result of `Ownership.find`: the owner, None after a timeout, or NO_OWNER if the room does not exist."""


class _Search(Struct):
    """Pending lookup of a room's owner."""

    callbacks: list[OwnerCallback]
    region: str
    """Region in which the room should open if it does not exist."""
    is_wanted: bool = False
    """Whether an owner must be elected if there is none, which a mere query must not cause."""
    is_claimant: bool = False
    """Whether this node claims the room itself, and does not ask the node that it would choose."""
    is_routed: bool = False
    """Whether a new room should open on this node's machine."""
    passes: int = 0
    """Number of claimants that have passed the room on before this node."""


class _Claim(Struct):
    """State of this node's attempt to become the owner of a room, while it waits for the other members' answers."""

    number: int
    unanswered: set[NodeIncarnation]
    scope: wire.ClaimScope
    newest_version: tuple[int, int] = (0, 0)
    """Ownership term and last event number of the newest replica of the claimed room that a member has reported."""
    holder: NodeIncarnation | None = None
    """Member that has reported the newest replica; None once the replica has been requested."""
    region: str = ""
    """Region of the lost owner from which the newest replica stems."""
    former_owner: NodeIncarnation | None = None
    """Member that has just handed the room over. Only a claim of that member cannot overtake the handover."""
    is_won: bool = False
    """Whether all members have answered, and this node only waits for the replica. The holder has deleted its own by then, so a
    rival that won now would open the room without its state."""
    has_unreachable_owner: bool = False
    """Whether a member has reported an owner that this node cannot reach. The room may exist there, so the claim must fail."""
    relink_waits: int = 0
    """Number of completed waits for the next link with a member."""
    is_waiting: bool = False


@dataclass(eq=False, repr=False)
class Ownership:
    """Protocol by which nodes find or elect the owner of a room, with a cache of known owners."""

    links: Links
    rooms: OwnershipCallbacks = field(init=False)
    """Rooms of this node, which depend on this object. The caller must assign them before any other use."""
    sessions: SessionManager
    replicas: ReplicaStore
    later: CallLater
    clock: Callable[[], float]
    """Function that returns monotonic seconds."""
    roster: NodeRoster
    is_sibling: Callable[[NodeIncarnation], bool] = lambda member: False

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
        self._last_claim_number = 0
        self._batch: dict[str, _Claim] = {}
        """Claims to all members that wait for the end of this loop iteration, by room. All have `_last_claim_number`."""
        self._handovers: dict[str, NodeIncarnation] = {}
        """Receivers of the rooms that this node has handed over within the lifetime of a claim, by room."""
        self.moving: set[str] = set()
        """Rooms that this node is trying to hand over because it is full. `find` waits for the outcome."""
        self._searches: dict[str, _Search] = {}
        self._candidates: tuple[placement.Statuses, str, placement.Candidates] = {}, "", {}
        """Arguments and result of the last call of `placement.owner_candidates`."""
        self._nearby_candidates: tuple[placement.Candidates, placement.Candidates] = {}, {}
        """First argument and result of the last call of `placement.nearby_candidates`."""
        self.census = RoomCensus(
            links=self.links,
            roster=self.roster,
            sessions=self.sessions,
            clock=self.clock,
            used_names=lambda: [*self._owned_terms, *self.replicas, *self._claims],
            first_member=self._first_member,
        )
        self.claim_counts = {"one": 0, "all": 0}
        """Number of this node's claims, by whether they have asked one member or all."""

    def __len__(self) -> int:
        """Return the number of this node's rooms, including unopened ones."""
        return len(self._owned_terms)

    # --- interface for RoomRouter and LocalRooms ---

    def owns(self, room: str) -> bool:
        return room in self._owned_terms

    @property
    def unopened_count(self) -> int:
        """Number of rooms that this node has won but not opened yet."""
        return len(self._unopened)

    @property
    def handed_over(self) -> Iterable[str]:
        """Rooms that this node has handed over within the last FIND_TIMEOUT_SECONDS."""
        return self._handovers.keys()

    def is_first(self, room: str) -> bool:
        """Return whether this node is the room's first member, which gets a new room unless regions or load decide otherwise."""
        return self._first_member(room) == self._me

    def likely_owner(self, room: str) -> NodeIncarnation:
        """Return the room's known owner, or else the member that would get it for a routed client. Asks nobody.

        An owner that drains is skipped, because it accepts no new connections.
        """
        owner = self._owner(room)
        if owner is not None and owner.node in self._weights:
            return owner
        return self._preferred_owner(room, self.roster.own_status.region, self._first_member(room), is_routed=True)

    def term(self, room: str) -> int:
        """Return this node's ownership term for the room, which increases with each new owner, or 0 if it is not the owner."""
        return self._owned_terms.get(room, 0)

    def find(self, room: str, on_owner: OwnerCallback, is_wanted: bool = True, *, is_routed: bool = False) -> None:
        """Call `on_owner` with the room's owner, immediately if known, or else within FIND_TIMEOUT_SECONDS.

        If there is none, a member becomes the owner, unless `is_wanted` is False: a mere query must not create a room.
        """
        owner = self._owner(room)
        if room in self.moving:
            self._join_search(room, on_owner, is_wanted, self.roster.own_status.region)
        elif owner is not None:
            on_owner(owner)
        elif self._join_search(room, on_owner, is_wanted, self.roster.own_status.region):
            self._searches[room].is_routed = is_routed
            self._search_owner(room)

    def claim_locally(self, room: str) -> bool:
        """Become the owner of a new room if that needs no message to another node. Return whether this node got the room."""
        if room in self._cached_owners or not (self.census.is_unused(room) and self.is_first(room)):
            return False
        if self.roster.expects_relink():
            return False
        self.rooms.announce_space()
        if room in self._searches or self._me.node not in self._owner_candidates(self.roster.own_status.region):
            return False
        self.claim_counts["one"] += 1
        self._become_owner(room, None)
        return True

    def opened(self, room: str) -> None:
        """Record that a room was opened here, and announce it to all members.

        If another member owns the room, too, both notice the conflict.
        """
        self._unopened.pop(room, None)
        if room not in self._owned_terms:
            self._owned_terms[room] = 1
            self.census.record(room)
            self.announce(room)

    def announce(self, room: str) -> None:
        """Tell all members that this node owns a room."""
        for member in self._members:
            self._announce_rooms(member, [room])

    def closed(self, room: str, successor: NodeIncarnation | None = None) -> None:
        """Give up a room that has closed or was never opened, and notify the members that must not keep this node in their cache.

        The first member answers queries from its cache. Members in other regions would open the next room of this name here.
        The room's `successor` is notified so that the room's epoch outlives this node.
        """
        self._owned_terms.pop(room, None)
        self._unopened.pop(room, None)
        first, region = self._first_member(room), self.roster.own_status.region
        for member in self._members:
            if member in (first, successor) or self.roster.region_of(member) != region:
                self._send(member, wire.NotOwner(room, self.sessions.epoch))

    def hand_over(self, room: str, successor: NodeIncarnation) -> None:
        """Transfer ownership to another member. All members are notified before participants are redirected there."""
        del self._owned_terms[room]
        self.census.record(room)
        for member in self._members:
            self._send(member, wire.Handover(room) if member == successor else wire.NotOwner(room))
        self._handovers[room] = successor
        self.later(FIND_TIMEOUT_SECONDS, lambda: self._forget_handover(room, successor))
        self._set_owner(room, successor)

    def end_move(self, room: str) -> None:
        self.moving.remove(room)
        self._search_owner(room)

    def _forget_handover(self, room: str, successor: NodeIncarnation) -> None:
        if self._handovers.get(room) == successor:
            del self._handovers[room]

    def accept_handover(self, room: str, owner: NodeIncarnation) -> None:
        """Become the owner of a room that its previous `owner` hands over to this node, its successor."""
        replica = self.replicas.get(room)
        if replica is None or replica.owner != owner:
            self.forget_owner(room, owner)
            return
        self._claims.pop(room, None)
        if room in self._owned_terms and room not in self._unopened:  # opened on another side of a partition
            del self.replicas[room]
            self.rooms.merge(replica.snapshot(), replica.clock_offset)
        else:
            self._become_owner(room, replica, is_handover=True)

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
            self.closed(room)

    # --- membership ---

    def set_members(
        self, members: frozenset[NodeIncarnation], weights: dict[str, int], is_settled: bool, is_cut_off: bool
    ) -> None:
        """Apply a membership change: forget departed owners, announce rooms to new members, and continue searches."""
        # `_exchange_rooms` sends the claims to new members, which must answer only once.
        if not members <= self._members:
            self._send_batch()
        before, self._members = self._members, members
        self._weights, self._is_settled, self.is_cut_off = weights, is_settled, is_cut_off
        self._members_by_node = {member.node: member for member in (*members, self._me)}
        if self.census.set_view(members, weights, is_settled and not is_cut_off):
            # A first member's answer only holds for the view in which it was asked. The searches continue below.
            self._claims = {room: claim for room, claim in self._claims.items() if claim.scope == "all"}
        departed = before - self._members
        if departed:
            self._cached_owners = {room: owner for room, owner in self._cached_owners.items() if owner not in departed}
            self._handovers = {room: owner for room, owner in self._handovers.items() if owner not in departed}
        for member in self._members - before:
            self._exchange_rooms(member)
        if self.is_cut_off:
            self._release_all_unopened()
        for room, claim in list(self._claims.items()):
            claim.unanswered -= departed
            self._complete_claim(room)
        for room in [room for room in self._searches if room not in self._claims]:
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
            self._send(member, wire.OwnershipClaim([room], claim.number))

    def _announce_rooms(self, member: NodeIncarnation, rooms: Iterable[str]) -> None:
        terms = {room: self._owned_terms[room] for room in rooms}
        if terms:
            vacant = frozenset(filter(self._is_vacant, terms))
            self.census.owe_report(member)
            wire.send(self.links, member, wire.OwnedRooms(terms, vacant))

    # --- messages from members ---

    def handle_query(self, member: NodeIncarnation, query: wire.OwnerQuery) -> None:
        room = query.room

        def reply(owner: NodeIncarnation | None) -> None:
            self._send(member, wire.OwnerReply(room, owner))

        if query.may_claim:  # Only the cache of the first member is reliable (`closed`).
            self._cached_owners.pop(room, None)
        self.forget_owner(room, member)
        owner = self._owner(room)
        if owner is not None or not (query.may_claim or self.is_first(room)):
            reply(owner)
            return
        is_changed = self._join_search(room, reply, query.is_wanted, query.region)
        search = self._searches[room]
        # A search that waits for another node starts again, because that node may be waiting for this one.
        if is_changed or query.passes or not search.is_claimant:
            search.is_claimant, search.passes = True, max(search.passes, query.passes)
            self._search_owner(room)

    def handle_reply(self, member: NodeIncarnation, reply: wire.OwnerReply) -> None:
        room, owner = reply.room, reply.owner
        if owner == NO_OWNER and not self._is_wanted(room):
            self._notify_callbacks(room, NO_OWNER)
        elif owner is not None and (owner in self._members or (owner == self._me and self.owns(room))):
            self._set_owner(room, owner)
        else:
            self._search_again_later(room)

    def handle_claim(self, member: NodeIncarnation, claim: wire.OwnershipClaim) -> None:
        is_unused = claim.scope != "all" and all(map(self.census.is_unused, claim.rooms))
        # Every member records a claim, because after its answer it must not get the same room by asking only the first member.
        for room in claim.rooms if claim.scope != "query" else ():
            self.census.record(room)
        if claim.scope == "all":
            self.census.count_claim()
        known = {room: self._answer_claim(member, room) for room in claim.rooms}
        self._send(member, wire.ClaimReply(known, self.sessions.epoch, claim.number, is_unused))

    def handle_not_owner(self, member: NodeIncarnation, message: wire.NotOwner) -> None:
        self.forget_owner(message.room, member)
        self.sessions.raise_epoch(message.epoch)
        # During a handover, neither the former nor the next owner may have the room when it reports its names.
        self.census.record(message.room)

    def _answer_claim(self, claimant: NodeIncarnation, room: str) -> wire.RoomOwnershipInfo:
        if room in self._owned_terms:
            return wire.RoomOwnershipInfo(self._me, self._owned_terms[room])
        if room in self._claims:  # Of two claimants, the greater id wins.
            if self._me > claimant or self._claims[room].is_won:
                return wire.RoomOwnershipInfo(self._me, 0)
            self._yield_claim(room, claimant)
        replica = self.replicas.get(room)
        has_handed_over = room in self._handovers
        if replica is None:
            return wire.RoomOwnershipInfo(self._cached_owners.get(room), 0, has_handed_over=has_handed_over)
        # The replica of a room that this node has suspended names this node, which is no longer the owner.
        has_owner = replica.owner != self._me and self._is_reachable(replica.owner)
        owner = replica.owner if has_owner else None
        return wire.RoomOwnershipInfo(owner, *replica.version, replica.region, has_handed_over)

    def _yield_claim(self, room: str, member: NodeIncarnation) -> None:
        """Cancel this node's claim, and let another member claim the room and report the owner."""
        del self._claims[room]
        if (search := self._searches.get(room)) is not None:
            search.is_claimant = True
            self._send(member, wire.OwnerQuery(room, search.is_wanted, True, search.region, search.passes + 1))

    def handle_claim_reply(self, member: NodeIncarnation, reply: wire.ClaimReply) -> None:
        """Process a member's answer to this node's ownership claim.

        What the member reports about a third node counts only if this node has no link with the third node.
        """
        self.sessions.raise_epoch(reply.epoch)
        for room, known in reply.rooms.items():
            claim = self._claims.get(room)
            if claim is None or reply.number != claim.number:
                continue
            if known.owner == member and not known.term:  # a rival claimant
                self._yield_claim(room, member)
                continue
            if known.owner is not None and (known.owner == member or self._trusts(room, claim, known.owner)):
                del self._claims[room]
                self._set_owner(room, known.owner)
                continue
            # A replica may have overtaken the answer to a query, which reserves nothing.
            if claim.scope != "all" and (not reply.is_unused or room in self.replicas):
                self._start_claim(room, "all", self._members)
                continue
            if claim.scope == "query" and self._is_wanted(room):
                self._start_claim(room, "reserve", {member})
                continue
            claim.unanswered.discard(member)
            if known.has_handed_over:
                claim.former_owner = member
            else:
                self._forget_handover(room, member)
            if known.version > claim.newest_version:
                claim.newest_version, claim.holder, claim.region = known.version, member, known.region
            claim.has_unreachable_owner |= known.owner is not None and not self._is_reachable(known.owner)
            self._complete_claim(room)

    def _trusts(self, room: str, claim: _Claim, owner: NodeIncarnation) -> bool:
        """Return whether an owner that the first member has named ends a claim, which was made in place of an `OwnerQuery`."""
        search = self._searches.get(room)
        is_query = search is not None and search.is_routed and not search.is_claimant
        return is_query and claim.scope != "all" and owner in self._members

    def send_replica(self, member: NodeIncarnation, room: str) -> None:
        """Send the latest replica of a room to the member that takes over the room."""
        replica = self.replicas.discard(room, is_sent=True)
        if replica is not None:
            if replica.owner in self._members:  # the owner must not count on this copy any more
                self._send(replica.owner, wire.ReplicaConflict(room))
            if replica.is_superseded or replica.owner in self._members:  # only the claimant may have lost the owner
                self.replicas.fork(replica)
            for participants in replica.slices(room):
                wire.send(self.links, member, participants)
            wire.send_change(self.links, member, [*replica.transfer_messages(room, self.clock())])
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
        self.census.record_announced(member, theirs.rooms)
        kept, contested = [], []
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
                    contested.append(room)
                continue
            is_open = self._unopened.pop(room, None) is None
            del self._owned_terms[room]
            self._set_owner(room, member)
            if is_open:
                self.rooms.surrender(room, member)
        self._announce_rooms(member, kept)
        self.rooms.resynchronize_media(member, contested)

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

    def _owner_candidates(self, region: str) -> placement.Candidates:
        nodes = self.roster.eligible
        if self._candidates[0] is not nodes or self._candidates[1] != region:
            self._candidates = nodes, region, placement.owner_candidates(nodes, region)
        return self._candidates[2]

    def _preferred_owner(self, room: str, region: str, first: NodeIncarnation, *, is_routed: bool) -> NodeIncarnation:
        """Return the member that should get a new room that somebody in `region` asks for. `first` is the room's first member."""
        candidates = self._owner_candidates(region)
        if is_routed:
            if self._nearby_candidates[0] is not candidates:
                machine = {member.node for member in (self._me, *filter(self.is_sibling, self._members))}
                self._nearby_candidates = candidates, placement.nearby_candidates(candidates, machine)
            candidates = self._nearby_candidates[1]
        node = placement.choose(room, candidates, first.node)
        return first if node is None else self._members_by_node[node]

    def _is_reachable(self, member: NodeIncarnation) -> bool:
        return member == self._me or member in self._members

    def _send(self, member: NodeIncarnation, message: wire.Message) -> None:
        self._send_batch()  # An answer to a rival must not overtake this node's own claim.
        self.census.owe_report(member)
        self.links.send(member, wire.encode(message))

    def _is_wanted(self, room: str) -> bool:
        return room in self._searches and self._searches[room].is_wanted

    def _join_search(self, room: str, on_owner: OwnerCallback, is_wanted: bool, region: str) -> bool:
        """Add a callback to the search for a room's owner. Return whether the search is new, or has just become wanted."""
        search = self._searches.get(room)
        if search is None:
            started = self._searches[room] = _Search([on_owner], region, is_wanted)
            self.later(FIND_TIMEOUT_SECONDS, lambda: self._end_search(room, started))
            return True
        search.callbacks.append(on_owner)
        if search.is_wanted or not is_wanted:
            return False
        search.is_wanted, search.region = True, region
        return True

    def _choose_claimant(self, room: str, search: _Search, first: NodeIncarnation) -> NodeIncarnation:
        replica = self.replicas.get(room)
        has_orphan = replica is not None and replica.owner not in self._members and self._me.node in self._weights
        if search.is_claimant or has_orphan:
            return self._me
        return self._preferred_owner(room, search.region, first, is_routed=search.is_routed)

    def _search_owner(self, room: str) -> None:
        search = self._searches.get(room)
        if search is None or room in self._claims or not (self._weights or self._is_settled):
            return
        if self.is_cut_off:
            self._end_search(room, search)
            return
        if self._is_settled and room in self._owned_terms:
            self._notify_callbacks(room, self._me)
            return
        first = self._first_member(room)
        claimant = self._choose_claimant(room, search, first)
        if claimant != self._me:
            self._send(claimant, wire.OwnerQuery(room, search.is_wanted, claimant != first, search.region))
        elif self.census.is_unused(room):
            self._start_claim(room, "reserve" if search.is_wanted else "query", {first} - {self._me})
        else:
            self._start_claim(room, "all", self._members)

    def _start_claim(self, room: str, scope: wire.ClaimScope, members: Collection[NodeIncarnation]) -> None:
        """Send a claim to `members`, in place of any pending claim of the room."""
        self.claim_counts["all" if scope == "all" else "one"] += 1
        is_batched = scope == "all" and len(members) > FEW_MEMBERS
        if not is_batched or len(self._batch) >= MAX_CLAIM_ROOMS:
            self._send_batch()
        if not self._batch:
            self._last_claim_number = self._last_claim_number % MAX_CLAIM_NUMBER + 1
        claim = self._claims[room] = _Claim(self._last_claim_number, set(members), scope)
        if is_batched:
            if not self._batch:
                self.later(0.0, self._send_batch)
            self._batch[room] = claim
        else:
            self._send_claim([room], scope, members)
            self._complete_claim(room)

    def _send_batch(self) -> None:
        batch, self._batch = self._batch, {}
        if rooms := [room for room, claim in batch.items() if self._claims.get(room) is claim]:
            self._send_claim(rooms, "all", self._members)

    def _send_claim(self, rooms: list[str], scope: wire.ClaimScope, members: Iterable[NodeIncarnation]) -> None:
        claim = wire.encode(wire.OwnershipClaim(rooms, self._last_claim_number, scope))
        for member in members:
            self.census.owe_report(member)
            self.links.send(member, claim)

    def _search_again_later(self, room: str) -> None:
        self.later(RETRY_SECONDS, lambda: self._search_owner(room))

    def _complete_claim(self, room: str) -> None:
        """Decide a claim when all asked members have answered: pass the room on, or own it once the newest replica is here."""
        claim = self._claims[room]
        if claim.unanswered or not self._is_settled or self._wait_for_relink(room, claim):
            return
        if claim.has_unreachable_owner:
            del self._claims[room]
            self._search_again_later(room)
            return
        if claim.former_owner is not None and claim.former_owner in self._members:
            self._yield_claim(room, claim.former_owner)
            return
        replica = self.replicas.get(room)
        is_outdated = replica is None or replica.version < claim.newest_version
        holder = claim.holder if is_outdated and claim.holder in self._members else None
        if not claim.is_won and self._pass_on(room, holder, claim.region):
            return
        if self.roster.lacks_app and not claim.is_won and (holder or replica is not None or self._is_wanted(room)):
            del self._claims[room]
            self._notify_callbacks(room, None)
            return
        if holder is not None:
            if replica is not None:
                replica.is_superseded = True
            claim.holder, claim.is_won = None, True
            claim.unanswered.add(holder)
            self._send(holder, wire.ReplicaRequest(room))
            return
        del self._claims[room]
        # A requested replica names its former holder as the owner, and has a gap if it needs one.
        if replica is not None and (replica.is_superseded or (replica.owner in self._members and not claim.is_won)):
            self.replicas.fork(replica)
        if replica is None and not self._is_wanted(room):
            self._notify_callbacks(room, NO_OWNER)
        else:
            self._become_owner(room, replica, claim.newest_version[0])
            if replica is None and self.owns(room) and (first := self._first_member(room)) != self._me:
                self._send(first, wire.OwnerReply(room, self._me))  # for its cache, from which it answers other members

    def _wait_for_relink(self, room: str, claim: _Claim) -> bool:
        """Postpone a claim that has found no replica while a member's link is being replaced. Return whether the claim waits.

        The member may hold the only replica, without which the room would open empty.
        """
        has_replica = room in self.replicas or claim.holder in self._members
        if has_replica or claim.relink_waits >= MAX_RELINK_WAITS or not self.roster.expects_relink():
            return False
        if not claim.is_waiting:
            claim.is_waiting = True
            self.later(RETRY_SECONDS, lambda: self._end_relink_wait(room, claim))
        return True

    def _end_relink_wait(self, room: str, claim: _Claim) -> None:
        claim.is_waiting = False
        claim.relink_waits += 1
        if self._claims.get(room) is claim:
            self._complete_claim(room)

    def _pass_on(self, room: str, holder: NodeIncarnation | None, holder_region: str) -> bool:
        """Pass a claimed room without an owner on to a more suitable node. Return False if this node should keep the room.

        `holder` is the member with a newer replica than this node, if any, and `holder_region` the region of that replica.
        """
        search, replica = self._searches.get(room), self.replicas.get(room)
        if search is None or search.passes >= MAX_PASSES:
            return False
        self.rooms.announce_space()
        if holder is not None:
            candidates = placement.takeover_candidates(self.roster.eligible, holder_region)
        elif replica is not None:
            candidates = placement.takeover_candidates(self.roster.eligible, replica.region)
        else:
            candidates = self._owner_candidates(search.region) if search.is_wanted else {}
        node = placement.choose(room, candidates, (holder or self._me).node, self._me.node)
        if node is None or node == self._me.node:
            return False
        self._yield_claim(room, self._members_by_node[node])
        return True

    def _become_owner(self, room: str, replica: Replica | None, term: int = 0, *, is_handover: bool = False) -> None:
        """Become the owner of a new room, or of a room that continues from a replica.

        `term` is the highest ownership term (a counter of the room's successive owners) that members have reported.
        """
        self._owned_terms[room] = max(term, 0 if replica is None else replica.term) + 1
        self._unopened[room] = self.clock()
        self.census.record(room)
        self._handovers.pop(room, None)
        self._cached_owners.pop(room, None)
        if replica is not None:
            del self.replicas[room]
            self.rooms.open_replica(replica, is_handover)
        self._set_owner(room, self._me)

    def _set_owner(self, room: str, owner: NodeIncarnation) -> None:
        if owner != self._me:
            self._cached_owners[room] = owner
            if len(self._cached_owners) > MAX_CACHED_OWNERS:
                del self._cached_owners[next(iter(self._cached_owners))]
        self._notify_callbacks(room, owner)

    def _notify_callbacks(self, room: str, owner: NodeIncarnation | None) -> None:
        search = self._searches.pop(room, None)
        for on_owner in () if search is None else search.callbacks:
            on_owner(owner)

    def _end_search(self, room: str, search: _Search) -> None:
        if self._searches.get(room) is search:
            self._claims.pop(room, None)
            self._notify_callbacks(room, None)
