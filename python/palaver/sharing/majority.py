"""This node's part in the cluster's majority: whether it reaches one, who belongs to the electorate, and votes on leases."""

from __future__ import annotations

import logging
import math
from collections import Counter
from collections.abc import Callable, Iterable
from dataclasses import dataclass
from functools import partial
from itertools import count
from typing import Final

import msgspec
from msgspec import Struct
from msgspec.structs import replace

from palaver.links.port import CallLater, CallSoon, Links, NodeIncarnation
from palaver.rooms.reservations import LeaseRequest, LeaseReservations
from palaver.sharing import wire
from palaver.sharing.electorate import Electorate
from palaver.sharing.roster import NodeRoster
from palaver.signaling.message import RateLimiter
from palaver.signaling.write_queue import Change, WriteQueue

log = logging.getLogger(__name__)

REMOVAL_SECONDS: Final = 10.0
"""Time without a link after which the majority removes a machine from the electorate, in seconds. Longer than most stalls."""
DEPARTURE_SECONDS: Final = 0.25
"""Time after a voter's stop or kill in which no new list is proposed, in seconds. A cluster whose nodes all end together thus
keeps its list, and any majority of them can start it again."""
RETRY_SECONDS: Final = 0.1
"""Delay before a failed confirmation by the majority is repeated, in seconds."""
MAX_NAMED: Final = 5
"""Maximum number of unreachable machines that an explanation names."""

VoteCallback = Callable[[bool, int], None]
"""Callback for the result of a vote: whether a majority has accepted, and the highest fencing number that a voter has seen."""


class Voter(Struct, frozen=True):
    """Machine of this node, and the storage of its electorate."""

    machine: str = ""
    """Id that the workers of one supervisor share. Empty for a node without workers, which uses its own id."""
    name: str = ""
    stored: bytes = b""
    """Electorate that an earlier process has passed to `store`."""
    store: Callable[[bytes], object] = lambda electorate: None
    """Function that blocks until the electorate is on disk."""
    is_seeking: Callable[[], bool] = lambda: False
    """Function that returns whether the node has been told of a cluster that it has not reached since its start."""
    has_left: Callable[[], bool] = lambda: False
    """Function that returns whether the node has left its cluster or was banned, and runs on."""


class _Vote(Struct):
    on_result: VoteCallback
    is_about_lease: bool
    unanswered: set[NodeIncarnation]
    replies: dict[NodeIncarnation, wire.VoteReply]


@dataclass(eq=False, repr=False, kw_only=True)
class Majority:
    """Keeper of the electorate, and organizer of this node's votes.

    The caller must call `refresh` after each change of the roster, and `tick` regularly. `on_change` is called when `is_minority`
    has changed for another reason. Among members of a release without votes, or without an electorate, half of the members that
    gossip reports suffice, and each linked member that votes has a veto.
    """

    links: Links
    roster: NodeRoster
    reservations: LeaseReservations
    voter: Voter
    writes: WriteQueue
    later: CallLater
    soon: CallSoon
    clock: Callable[[], float]
    wall: Callable[[], float]
    on_change: Callable[[], None]

    def __post_init__(self) -> None:
        self._me = self.links.me
        self.machine = self.voter.machine or self._me.node
        self.electorate = self._stored = _decode(self.voter.stored)
        self.is_minority = False
        """Whether this node and its linked members are no majority."""
        self.is_leaving = self._is_storing = self._is_in_force = self._is_postponed = False
        self._proposals = RateLimiter(rate=2.0, burst=10.0)
        """Limit for this node's proposals, because nodes with different links may undo each other's."""
        self._linked: set[NodeIncarnation] = set()
        self._statuses: dict[NodeIncarnation, wire.VoterStatus] = {}
        """Latest statuses of the linked members that vote, and of this node."""
        self._met = {self.machine}
        """Voters that this process has had a link with, which therefore know that this machine runs."""
        self._lost: dict[str, tuple[str, bool]] = {}
        """Machine of each node whose link has ended, and whether its process is known to have ended, by node id."""
        self._ended: set[str] = set()
        """Machines all of whose processes are known to have ended."""
        self._missing_since: dict[str, float] = {}
        """Times since which voters have had no link, by machine."""
        self._departed_at = -math.inf
        self._votes: dict[int, _Vote] = {}
        self._numbers = count(1)
        self._unconfirmed: list[Callable[[], None]] = []
        self._announce()

    # --- links ---

    def linked(self, member: NodeIncarnation) -> None:
        self._linked.add(member)
        self._lost.pop(member.node, None)
        self._send_status([member])

    def unlinked(self, member: NodeIncarnation, has_ended: bool) -> None:
        self._linked.discard(member)
        if (status := self._statuses.pop(member, None)) is not None:
            self._lost[member.node] = status.machine, has_ended
            if has_ended and not status.is_leaving:
                self._departed_at = self.clock()
        for number, vote in self._votes.items():
            vote.unanswered.discard(member)
            vote.replies.pop(member, None)
            self.later(0.0, partial(self._count, number))  # after the roster has changed, too

    def handle_status(self, member: NodeIncarnation, status: wire.VoterStatus) -> None:
        self.reservations.merge(status.highest_number, status.reservations)
        before, self._statuses[member] = self._statuses.get(member), replace(status, reservations=[])
        if status.is_leaving and not (before and before.is_leaving):
            self._departed_at = self.clock()
        self._met.add(status.machine)
        self.electorate = self.electorate.merge(status.electorate)
        self._update()

    def tick(self) -> None:
        if self._missing_since or self._is_postponed or not self.electorate.lists:
            self._update()

    # --- the electorate ---

    def leave(self) -> None:
        """Ask to be removed from the electorate, because this process is about to stop."""
        self.is_leaving, self._departed_at = True, self.clock()
        self._update()

    @property
    def awaits_removal(self) -> bool:
        """Whether this machine is leaving, and the majority has yet to agree on an electorate of the remaining ones."""
        staying = {status.machine for status in self._statuses.values() if not status.is_leaving}
        is_removable = self._is_in_force and not self.is_minority and bool(staying) and self.machine not in staying
        return is_removable and self.machine in self.electorate.names

    def remove_by_force(self, node: str, name: str) -> bool:
        """Remove an unreachable node's machine without a majority, on the operator's word. Return whether it was removed."""
        missing, machine_name = self._missing_names(), name.rpartition("-")[0]  # a worker's name ends in its number
        gone = missing.keys() & {node} or {machine for machine in missing if missing[machine] == machine_name}
        if not (self._is_in_force and self.is_minority and gone):
            return False
        names = {machine: name for machine, name in self.electorate.names.items() if machine not in gone}
        self.electorate = self.electorate.propose(names | {self.machine: self.voter.name}, self.wall()).agree()
        self._update()
        return True

    @property
    def voter_names(self) -> list[str]:
        """Names of the agreed voters, beginning with the one that wins a tie. Empty if no electorate applies."""
        return [name for _, name in self.electorate.lists[0].voters] if self._is_in_force else []

    @property
    def is_agreed(self) -> bool:
        """Whether exactly the linked machines are the voters, and all have stored that list. Releases before 0.6 need none."""
        if not self._is_in_force:
            return not self.is_minority and self.roster.has_member_without(wire.VOTES)
        statuses = self._statuses.values()
        return (
            self._stored == self.electorate
            and self._linked <= self._statuses.keys()
            and self.electorate.names.keys() == {status.machine for status in statuses}
            and all(self.electorate.lists == (status.stored_list,) and status.may_break_ties for status in statuses)
        )

    @property
    def has_unreachable_voter(self) -> bool:
        """Whether a voter that may still run has no link with this node."""
        return self._is_in_force and not self._missing_since.keys() <= self._ended

    def why_no_majority(self) -> str:
        """Return why this node reaches no majority, or an empty string if it does."""
        if not self.is_minority:
            return ""
        if self.voter.has_left():
            return "this node has left its cluster"
        if self._is_seeking():
            return "this node has not reached its cluster yet"
        if not self._is_in_force:
            return "this node reaches fewer than half of its cluster"
        missing, present = self._missing_names(), {status.name for status in self._statuses.values()}
        # During a change, the list in which the largest share is missing is the one that lacks a majority.
        lists = [dict(each.voters) for each in self.electorate.lists]
        voters = max(lists, key=lambda voters: len(voters.keys() & missing) / len(voters))
        names = sorted(
            f"an earlier {name} with the id {machine}" if name in present else name
            for machine, name in voters.items()
            if machine in missing
        )
        shown = ", ".join(names[:MAX_NAMED]) + (", …" if len(names) > MAX_NAMED else "")
        share = f"{len(names)} of {len(voters)}"
        return f"this node reaches no majority of the machines that the cluster last ran on ({share} missing: {shown})"

    def _is_seeking(self) -> bool:
        return not self.electorate.lists and self.voter.is_seeking()

    def _missing_names(self) -> dict[str, str]:
        present = {status.machine for status in self._statuses.values()}
        return {machine: name for machine, name in self.electorate.names.items() if machine not in present}

    def _is_majority(self, members: Iterable[NodeIncarnation]) -> bool:
        statuses = [self._statuses[member] for member in members]
        tie_breakers = {status.machine for status in statuses if status.may_break_ties}
        return self.electorate.has_majority({each.machine for each in statuses}, tie_breakers, self._ended)

    def _update(self) -> None:
        was_minority = self.is_minority
        self.refresh()
        if self.is_minority != was_minority:
            self.on_change()

    def refresh(self) -> None:
        """Propose or agree on a list of voters if one is due, and bring `is_minority` up to date."""
        roster, now = self.roster, self.clock()
        has_earlier_release = roster.has_member_without(wire.VOTES)
        self._missing_since = {machine: self._missing_since.get(machine, now) for machine in self._missing_names()}
        running = {machine for machine, has_ended in self._lost.values() if not has_ended}
        self._ended = {machine for machine, _ in self._lost.values() if machine in self._missing_since} - running
        self._announce()
        is_outside = self.voter.has_left() or self._is_seeking()
        if not (has_earlier_release or is_outside):
            self._advance(now)
        self._is_in_force = bool(self.electorate.lists) and not (has_earlier_release or is_outside)
        self.is_minority = is_outside or (
            not self._is_majority(self._statuses) if self._is_in_force else roster.is_minority
        )
        known = {*self.electorate.names, *(status.machine for status in self._statuses.values())}
        self._met &= known
        self._lost = {node: entry for node, entry in self._lost.items() if entry[0] in known}

    def _advance(self, now: float) -> None:
        """Take all steps that this node can take now. Of the linked nodes, only the one with the lowest id proposes."""
        self._is_postponed = False
        while True:
            lists, statuses = self.electorate.lists, self._statuses
            if len(lists) > 1:
                behind = {each.machine for each in statuses.values() if each.stored_list != lists[-1]}
                if not self._is_majority(member for member in statuses if statuses[member].machine not in behind):
                    return
                self.electorate = self.electorate.agree()
            elif self._me == min(statuses) and self._may_propose() and (wanted := self._next_voters(now)):
                if now < self._departed_at + DEPARTURE_SECONDS or self._proposals.admit(now):
                    self._is_postponed = True
                    return
                self.electorate = self.electorate.propose(wanted, self.wall())
            else:
                return
            self._announce()

    def _may_propose(self) -> bool:
        if self.electorate.lists:
            return self._is_majority(self._statuses)
        return self.roster.reaches_all and self._linked <= self._statuses.keys()

    def _next_voters(self, now: float) -> dict[str, str]:
        """Return the names of the machines that should vote, by id, or nothing if no change is due.

        A new machine waits until it has announced its features, which shows that the other members have links with it.
        """
        names = self.electorate.names
        staying = {
            status.machine: status.name
            for member, status in self._statuses.items()
            if not status.is_leaving
            and (status.machine in names or member == self._me or self.roster.supports(member, wire.VOTES))
        }
        awaited = {machine for machine, since in self._missing_since.items() if now < since + REMOVAL_SECONDS}
        if names.keys() - staying.keys() - (awaited - self._ended):
            return staying  # without the awaited machines, among which those that remain may be no majority
        return names | staying if staying.keys() - names.keys() else {}

    def _announce(self) -> None:
        """Store the electorate, and send this node's status to all members, if either has changed."""
        if self._stored != self.electorate and not self._is_storing:
            self._is_storing = True
            self.writes.run_in_background(self._store)
        stored = max(self._stored.lists, default=None)
        may_break_ties = self._met.issuperset(self.electorate.names)
        status = wire.VoterStatus(
            self.machine, self.voter.name, self.electorate, stored, may_break_ties, self.is_leaving
        )
        if status != self._statuses.get(self._me):
            self._statuses[self._me] = status
            self._send_status(self._linked)

    def _store(self) -> Change[None]:
        electorate = self.electorate
        try:
            yield partial(self.voter.store, wire.encode(electorate))
        except OSError as error:  # a failing disk must not keep lost machines in the electorate
            log.warning("the list of voters cannot be stored", extra={"error": str(error)})
        self._stored, self._is_storing = electorate, False
        self.soon(self._update)

    def _send_status(self, members: Iterable[NodeIncarnation]) -> None:
        """Send the status with all reservations, because a majority of the next electorate need not have voted on them."""
        highest, reservations = self.reservations.export()
        status = replace(self._statuses[self._me], highest_number=highest, reservations=reservations)
        for member in members:
            wire.send(self.links, member, status)

    # --- votes ---

    def vote(self, request: LeaseRequest | None, on_result: VoteCallback) -> None:
        """Ask all members to accept a request that this node has applied. None only asks for a sign of life."""
        number = next(self._numbers)
        voters = {member for member in self._statuses if member != self._me}
        own = self._reply(number, request, is_accepted=True)
        self._votes[number] = _Vote(on_result, request is not None, voters, {self._me: own})
        if request is not None or not self._is_majority([self._me]):
            self._broadcast(wire.VoteRequest(number, request))
        self._count(number)

    def notify(self, request: LeaseRequest) -> None:
        """Send all members a request that needs no vote."""
        self._broadcast(wire.VoteRequest(0, request))

    def _broadcast(self, message: wire.VoteRequest) -> None:
        encoded = wire.encode(message)
        for member in self._statuses:
            if member != self._me:
                self.links.send(member, encoded)

    def handle_request(self, member: NodeIncarnation, message: wire.VoteRequest) -> None:
        is_accepted = message.lease is None or self.reservations.apply(message.lease)
        if message.number:
            self.links.send(member, wire.encode(self._reply(message.number, message.lease, is_accepted=is_accepted)))

    def _reply(self, number: int, request: LeaseRequest | None, *, is_accepted: bool) -> wire.VoteReply:
        if request is None:
            return wire.VoteReply(number, True, 1)
        # After a start or a stall, a worker knows neither its fellow workers nor their reservations.
        can_vouch = self.reservations.can_vouch_for(request) and (self.roster.is_settled or not self.voter.machine)
        workers = sum(status.machine == self.machine for status in self._statuses.values()) if can_vouch else 0
        return wire.VoteReply(
            number, is_accepted, workers, self.reservations.highest_number(request.room, request.name)
        )

    def handle_reply(self, member: NodeIncarnation, reply: wire.VoteReply) -> None:
        if (vote := self._votes.get(reply.number)) is not None:
            vote.unanswered.discard(member)
            vote.replies[member] = reply
            self._count(reply.number)

    def _count(self, number: int) -> None:
        """End a vote once a majority has accepted, or all members have answered. A machine accepts if all its workers do."""
        if (vote := self._votes.get(number)) is None:
            return
        accepting = {
            member: self._statuses[member].machine for member, each in vote.replies.items() if each.is_accepted
        }
        if self._is_in_force:
            counts = Counter(accepting.values())
            whole = {m for member, m in accepting.items() if 0 < vote.replies[member].workers <= counts[m]}
            is_won = self._is_majority(member for member, machine in accepting.items() if machine in whole)
        else:
            is_won = not (vote.unanswered or self.is_minority) and len(accepting) == len(vote.replies)
        if is_won or not vote.unanswered:
            del self._votes[number]
            is_usable = self.roster.is_settled and not (self.is_leaving and vote.is_about_lease)
            vote.on_result(is_won and is_usable, max(reply.highest_number for reply in vote.replies.values()))

    def confirm(self, confirmed: Callable[[], None]) -> None:
        """Call `confirmed` once a majority has answered a later message, which may be after a partition has ended."""
        if not self._is_in_force or self._is_majority([self._me]):
            confirmed()
            return
        if not self._unconfirmed:
            self.soon(self._ask_for_confirmation)
        self._unconfirmed.append(confirmed)

    def _ask_for_confirmation(self) -> None:
        waiting, self._unconfirmed = self._unconfirmed, []

        def finish(is_won: bool, highest: int) -> None:
            if not is_won:
                self.later(RETRY_SECONDS, partial(self.vote, None, finish))
                return
            for confirmed in waiting:
                confirmed()

        self.vote(None, finish)


def _decode(stored: bytes) -> Electorate:
    try:
        return msgspec.msgpack.decode(stored, type=Electorate) if stored else Electorate()
    except msgspec.DecodeError as error:
        log.warning(
            "the stored list of voters is damaged, and is fetched from other nodes", extra={"error": str(error)}
        )
        return Electorate()
