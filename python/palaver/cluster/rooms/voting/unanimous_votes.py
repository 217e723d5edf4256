"""Votes without a leader, in which each linked member has a veto.

Unanimous votes serve the workers of one machine, which no network can split, and a cluster on loopback with a member whose
native core lacks openraft.
"""

from collections.abc import Callable, Iterable
from dataclasses import dataclass
from functools import partial
from itertools import count

from msgspec import Struct
from msgspec.structs import replace

from palaver.cluster.links.port import CallLater, Links, NodeIncarnation
from palaver.cluster.rooms import wire
from palaver.cluster.rooms.roster import NodeRoster
from palaver.features.leases.reservations import LeaseRequest, LeaseReservations, VoteCallback


class _Vote(Struct):
    on_result: VoteCallback
    unanswered: set[NodeIncarnation]
    replies: list[wire.VoteReply]


@dataclass(eq=False, repr=False, kw_only=True)
class UnanimousVotes:
    """Organizer of this node's votes, and voter in those of others. Every member keeps every reservation."""

    links: Links
    roster: NodeRoster
    reservations: LeaseReservations
    machine: str
    name: str
    later: CallLater
    is_minority: Callable[[], bool]

    def __post_init__(self) -> None:
        self.members: dict[NodeIncarnation, wire.VoterStatus] = {}
        """Statuses of the linked members that answer votes."""
        self.is_leaving = False
        self._votes: dict[int, _Vote] = {}
        self._numbers = count(1)

    @property
    def machine_names(self) -> list[str]:
        names = {status.machine: status.name for status in self.members.values()}
        return sorted((names | {self.machine: self.name}).values())

    def handle_status(self, member: NodeIncarnation, status: wire.VoterStatus) -> None:
        self.reservations.merge(status.highest_number, status.reservations)
        self.members[member] = replace(status, reservations=[])

    def send_status(self, members: Iterable[NodeIncarnation], *, with_reservations: bool) -> None:
        highest, reservations = self.reservations.export() if with_reservations else (0, [])
        status = wire.VoterStatus(self.machine, self.name, (), None, False, self.is_leaving, highest, reservations)
        for member in members:
            wire.send(self.links, member, status)

    def vote(self, request: LeaseRequest | None, on_result: VoteCallback) -> None:
        """Ask all members to accept a request that this node has applied. None only asks for a sign of life."""
        number = next(self._numbers)
        self._votes[number] = _Vote(on_result, set(self.members), [self._reply(number, request, is_accepted=True)])
        self._broadcast(wire.VoteRequest(number, request))
        self._count(number)

    def notify(self, request: LeaseRequest) -> None:
        self._broadcast(wire.VoteRequest(0, request))

    def _broadcast(self, message: wire.VoteRequest) -> None:
        encoded = wire.encode(message)
        for member in self.members:
            self.links.send(member, encoded)

    def handle_request(self, member: NodeIncarnation, message: wire.VoteRequest) -> None:
        is_accepted = message.lease is None or self.reservations.apply(message.lease)
        if message.number:
            reply = self._reply(message.number, message.lease, is_accepted=is_accepted and not self.is_minority())
            self.links.send(member, wire.encode(reply))

    def _reply(self, number: int, request: LeaseRequest | None, *, is_accepted: bool) -> wire.VoteReply:
        if request is None:
            return wire.VoteReply(number, is_accepted, 1)
        # After a start or a stall, a worker knows neither its fellow workers nor their reservations.
        can_vouch = self.reservations.can_vouch_for(request) and self.roster.is_settled
        workers = 1 + sum(status.machine == self.machine for status in self.members.values()) if can_vouch else 0
        highest = self.reservations.highest_number(request.room, request.name)
        return wire.VoteReply(number, is_accepted, workers, highest)

    def handle_reply(self, member: NodeIncarnation, reply: wire.VoteReply) -> None:
        if (vote := self._votes.get(reply.number)) is not None:
            vote.unanswered.discard(member)
            vote.replies.append(reply)
            self._count(reply.number)

    def unlinked(self, member: NodeIncarnation) -> None:
        self.members.pop(member, None)
        for number, vote in self._votes.items():
            vote.unanswered.discard(member)
            self.later(0.0, partial(self._count, number))  # after the roster has changed, too

    def _count(self, number: int) -> None:
        """End a vote once all members have answered. At least one of them must have run for as long as a reservation lasts."""
        if (vote := self._votes.get(number)) is None or vote.unanswered:
            return
        del self._votes[number]
        is_won = all(reply.is_accepted for reply in vote.replies) and any(reply.workers for reply in vote.replies)
        vote.on_result(is_won and not self.is_minority(), max(reply.highest_number for reply in vote.replies))
