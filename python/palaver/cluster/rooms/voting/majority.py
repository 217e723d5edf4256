"""This node's part in the cluster's majority: whether it has joined, whether it reaches a majority, and where its votes go."""

import math
from collections.abc import Callable
from dataclasses import dataclass
from functools import partial
from typing import Any, Final

from palaver.cluster.links.port import CallLater, CallSoon, Links, NodeIncarnation
from palaver.cluster.rooms import wire
from palaver.cluster.rooms.roster import NodeRoster
from palaver.cluster.rooms.voters import voters_among
from palaver.cluster.rooms.voting.consensus import Consensus
from palaver.cluster.rooms.voting.elections import Elections
from palaver.cluster.rooms.voting.leader_requests import LeaderRequests
from palaver.cluster.rooms.voting.lease_leader import LeaseLeader, Reply
from palaver.cluster.rooms.voting.lost_votes import LostVote, LostVotes, list_briefly
from palaver.cluster.rooms.voting.recovery import Recovery
from palaver.cluster.rooms.voting.unanimous_votes import UnanimousVotes
from palaver.cluster.rooms.voting.voter_store import Voter, VoterStore
from palaver.features.leases.reservations import LeaseRequest, LeaseReservations, VoteCallback
from palaver.records.write_queue import WriteQueue

RETRY_SECONDS: Final = 0.1
"""Delay before a failed confirmation by the majority is repeated, in seconds."""
MAX_ELECTION_SECONDS: Final = 15.0
"""Time without a leader after which enough linked voters no longer count as a majority, in seconds."""
WAITING_REFRESH_SECONDS: Final = 1.0
"""Interval at which a node checks its timers while it can only wait for other nodes, in seconds."""
NO_LEADER: Final = "the voters have elected no leader"


@dataclass(eq=False, repr=False, kw_only=True)
class Majority:
    """Facade of the package for the router. Votes go to the leader, or to all members in a cluster that can have none.

    The caller must call `refresh` after each change of the roster, and `tick` regularly. `on_change` is called when `is_minority`
    has changed for another reason.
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
    random: Callable[[], float]
    on_change: Callable[[], None]
    give_up_leases: Callable[[], None]

    def __post_init__(self) -> None:
        self._store = self._open_store()
        self.consensus = Consensus(
            links=self.links,
            roster=self.roster,
            voter=self.voter,
            store=self._store,
            soon=self.soon,
            clock=self.clock,
            wall=self.wall,
            random=self.random,
            on_change=self._update,
            on_other_cluster=self._forget_leases,
        )
        self._elections = Elections(self.consensus, self.clock)
        self._recovery = Recovery(self.consensus, self.clock)
        self._lost_votes = LostVotes(self.consensus)
        self._leader: LeaseLeader | None = None
        self._requests = LeaderRequests(
            send=self._send_to_leader, reservations=self.reservations, soon=self.soon, clock=self.clock
        )
        self._unanimous = UnanimousVotes(
            links=self.links,
            roster=self.roster,
            reservations=self.reservations,
            machine=self.voter.machine,
            name=self.voter.name,
            later=self.later,
            is_minority=lambda: self.is_minority,
        )
        self.is_minority = False
        """Whether this node and its linked members are no majority."""
        self.has_unreachable_voter = False
        """Whether a voter that may still own rooms has no link with this node."""
        self._ended: set[int] = set()
        """Missing voters whose links were closed by the other end. That suggests the end of a process, but decides no vote."""
        self._is_mixed = False
        """Whether a linked member knows no consensus, although this node does."""
        self._why_outside: str | None = None
        self._next_refresh_at = -math.inf
        self._election_began_at: float | None = None
        self._disk_problem = ""
        self._unconfirmed: list[Callable[[], None]] = []

    def _open_store(self) -> VoterStore:
        return VoterStore(
            self.voter, writes=self.writes, later=self.later, soon=self.soon, clock=self.clock, on_change=self._update
        )

    # --- links and timers ---

    @property
    def handlers(self) -> dict[type[wire.Message], Callable[[NodeIncarnation, Any], object]]:
        return {
            wire.ConsensusStatus: partial(self._handle_status, self.consensus.handle_status),
            wire.RaftMessage: self.consensus.handle_message,
            wire.LeaderRequest: lambda member, request: self._lead(request, partial(wire.send, self.links, member)),
            wire.LeaderReply: lambda member, reply: self._requests.handle_reply(reply),
            wire.VoterStatus: partial(self._handle_status, self._unanimous.handle_status),
            wire.VoteRequest: self._unanimous.handle_request,
            wire.VoteReply: self._unanimous.handle_reply,
        }

    def _handle_status(
        self, handle: Callable[[NodeIncarnation, Any], None], member: NodeIncarnation, status: wire.Message
    ) -> None:
        handle(member, status)
        self._update()
        self.roster.settle_if_complete()

    def linked(self, member: NodeIncarnation) -> None:
        if self.voter.uses_consensus:  # first, because a VoterStatus alone marks a member without consensus
            self.consensus.send_status([member])
        self._unanimous.send_status([member], with_reservations=self._is_unanimous)

    def unlinked(self, member: NodeIncarnation, has_ended: bool) -> None:
        if (status := self.consensus.statuses.pop(member, None)) is not None:
            self._lost_votes.unlinked(status)
            if has_ended:
                self._ended.add(status.voter)
        self._unanimous.unlinked(member)

    def tick(self) -> None:
        has_failed = self._leader is not None and self._leader.is_closed
        has_changed = self.voter.why_outside() != self._why_outside or self._store.problem != self._disk_problem
        if self.clock() >= self._next_refresh_at or has_failed or has_changed:
            self._update()
        for part in (self.consensus.log, self._leader, self._requests):
            if part is not None:
                part.tick()

    def leave(self) -> None:
        """Ask the others to take over this machine's vote and leadership, because this process is about to stop."""
        if not self.consensus.is_leaving:
            self.consensus.is_leaving = self._unanimous.is_leaving = True
            if self._is_unanimous:
                self._unanimous.send_status(self._unanimous.members, with_reservations=False)
            self._update()

    def take_over_vote(self, voter: Voter) -> None:
        """Continue with the record and log of this machine's first worker, which must have ended. To Raft, that is a restart."""
        has_joined, self._store.is_closed = self.has_joined or voter.record.has_joined, True
        self.voter = self.consensus.voter = voter
        self._store = self.consensus.store = self._open_store()
        self._store.update(has_joined=has_joined)
        self.consensus.doubt_stored_log()
        self._update()

    def is_stopping(self, member: NodeIncarnation) -> bool:
        """Return whether a linked member has announced that its process is about to stop."""
        status = self.consensus.statuses.get(member) or self._unanimous.members.get(member)
        return status is not None and status.is_leaving

    @property
    def awaits_handover(self) -> bool:
        return self._store.is_writing or (not self._is_unanimous and self._elections.awaits_handover)

    def close(self) -> None:
        self._store.is_closed = True
        self.consensus.close_log()

    # --- the state of this node ---

    @property
    def _is_unanimous(self) -> bool:
        return self._is_mixed or not self.voter.uses_consensus

    def _update(self) -> None:
        was_minority = self.is_minority
        self.refresh()
        if self.is_minority != was_minority:
            self.on_change()

    def refresh(self) -> None:
        """Take the steps that are due, and bring `is_minority` up to date."""
        self._why_outside, self._next_refresh_at = self.voter.why_outside(), math.inf
        self._disk_problem = self._store.problem
        if self.voter.uses_consensus:
            self._refresh_consensus()
        self.is_minority = self._why_outside is not None or not self._has_majority()
        if self.is_minority or self._is_unanimous:
            self._requests.fail_all()
        if not self.is_minority:
            self._recovery.dismissed.clear()

    def _refresh_consensus(self) -> None:
        consensus, is_outside = self.consensus, self._why_outside is not None
        consensus.refresh(is_outside=is_outside)
        self._check_mixed()
        if consensus.cluster is None and consensus.is_founder and not self._is_mixed and not self._why_not_founding():
            machines = max(len(consensus.candidates), self.voter.expected_machines)
            consensus.found(min(voters_among(machines), 2 * len(consensus.candidates) - 1))
            consensus.refresh(is_outside=is_outside)
        elif self._recovery.advance():
            consensus.refresh(is_outside=is_outside)
        self._elections.advance(may_change_voters=not self._is_mixed)
        self._replace_leader()
        self._lost_votes.refresh()
        consensus.announce()
        self._requests.set_leader(consensus.leader)
        if self._recovery.is_busy or not self._elections.is_idle:
            is_waiting = self._is_mixed or (consensus.cluster is not None and not consensus.has_majority)
            self._next_refresh_at = self.clock() + WAITING_REFRESH_SECONDS * is_waiting
        missing = consensus.missing.keys() - consensus.retired
        self._ended &= missing
        self.has_unreachable_voter = missing != self._ended
        if consensus.leader is not None or not consensus.has_majority or consensus.is_sole_voter:
            self._election_began_at = None
        elif self._election_began_at is None:
            self._election_began_at = self.clock()

    def _check_mixed(self) -> None:
        """Switch between unanimous votes and the log when a member without consensus has come or gone."""
        members, was_mixed = self._unanimous.members, self._is_mixed
        lacks_status = not members.keys() <= self.consensus.statuses.keys()
        self._is_mixed = lacks_status or self.roster.has_member_without(wire.CONSENSUS)
        if self._is_mixed and not was_mixed:
            self._unanimous.send_status(members, with_reservations=True)
        elif was_mixed and not self._is_mixed:  # the log lacks the leases of unanimous votes
            self.consensus.doubt_log()
        if lacks_status and any(status.machine != self.voter.machine for status in members.values()):
            self.consensus.has_met_other_machine = True

    def _has_majority(self) -> bool:
        if not self.voter.uses_consensus:
            return True
        if self._is_mixed:
            return not self.roster.is_minority
        if self.consensus.cluster is None:
            return not (self.roster.is_minority or self._why_too_few())
        began_at = self._election_began_at
        return self.consensus.has_majority and (began_at is None or self.clock() < began_at + MAX_ELECTION_SECONDS)

    # --- founding and joining ---

    def _why_too_few(self) -> str:
        """Return why the linked machines are too few to found a cluster, or an empty string."""
        consensus, expected = self.consensus, self.voter.expected_machines
        machines = len(consensus.candidates)
        # Machines that have run together under an earlier release are no new cluster, so a majority of them suffices.
        is_upgrade = any(status.has_joined for status in consensus.present.values())
        causes = [] if consensus.has_met_other_machine else [self.voter.why_not_founding()]
        if machines < (voters_among(expected) // 2 + 1 if is_upgrade and expected else expected):
            causes.append(f"only {machines} of {expected} machines have met (cluster.expected_machines)")
        return ", and ".join(filter(None, causes))

    def _why_not_founding(self) -> str:
        has_heard = self.roster.reaches_all and self.roster.members <= self.consensus.statuses.keys()
        return self._why_too_few() or ("" if has_heard else "this node waits for links with its members")

    @property
    def has_joined(self) -> bool:
        """Whether this node has had the records of its cluster, also in an earlier process."""
        return self._store.record.has_joined

    def try_to_join(self) -> bool:
        """Return whether this node has joined. The roster must have the answers and the records of the linked members."""
        if not self.has_joined:
            self.refresh()
            if not self._why_not_admitted():
                self._store.update(has_joined=True)
        return self.has_joined

    def _why_not_admitted(self) -> str:
        if not self.voter.uses_consensus:
            return "" if self.roster.members else self.voter.why_not_founding() or ""
        if not (self._is_mixed or any(status.has_joined for status in self.consensus.statuses.values())):
            cause = self._why_too_few() if self.consensus.cluster is None else ""
            return cause or "this node has no link with a member that has joined"
        return self.why_no_majority() if self.voter.expected_machines > 1 else ""  # a minority may lack recent bans

    @property
    def has_skipped_release(self) -> bool:
        """Whether this node was started in a cluster of a refused release. By serving clients, it would split their rooms."""
        return self.consensus.cluster is None and self.roster.has_refused_member

    def why_not_joined(self) -> str | None:
        if self.has_skipped_release:
            return f"its members run a release before {wire.OLDEST_RELEASE}"
        return None if self.has_joined else self._why_not_admitted() or "this node waits for the records of its cluster"

    # --- reports ---

    @property
    def voter_names(self) -> list[str]:
        if not self.voter.uses_consensus:
            return self._unanimous.machine_names
        return [] if self._is_mixed else sorted(self.consensus.voters.values())

    @property
    def missing_names(self) -> list[str]:
        """Names of the voters that have no link with this node, or cannot vote."""
        voters, writable = self.consensus.voters, self.consensus.writable
        return [] if self._is_unanimous else sorted(name for voter, name in voters.items() if voter not in writable)

    @property
    def lost_votes(self) -> list[LostVote]:
        return [] if self._is_unanimous else self._lost_votes.find()

    @property
    def is_agreed(self) -> bool:
        """Whether all linked members follow one leader, and no change of the voters is due."""
        if self._is_unanimous or self.is_minority:
            return not self.is_minority
        consensus = self.consensus
        is_united = all(status.cluster == consensus.cluster for status in consensus.statuses.values())
        is_stable = consensus.leader is not None and not (self._elections.is_change_due or self._store.is_writing)
        return is_united and is_stable

    def why_no_majority(self) -> str:
        """Return why this node reaches no majority, or an empty string if it does."""
        if not self.is_minority or self._why_outside:
            return self._why_outside or ""
        if lost := [vote.label for vote in self.lost_votes if vote.name in self.missing_names]:
            counts = f"{len(self.missing_names)} of {len(self.voter_names)}"
            return f"this node reaches no majority of the voters ({counts} missing: {list_briefly(lost)})"
        if self._is_mixed or self.consensus.cluster is None:
            return self._why_too_few() or "this node reaches fewer than half of its cluster"
        if self.consensus.awaits_other_machine:
            return "this node has met no other machine since its start, and cluster.expected_machines is above 1"
        return NO_LEADER

    def why_no_grants(self) -> str:
        """Return why no new lease can be granted, or an empty string. Renewals need only a majority, but not its disks."""
        consensus = self.consensus
        if self.is_minority or self._is_unanimous:
            return self.why_no_majority()
        if not consensus.can_write and (disks := [vote.label for vote in self.lost_votes if vote.cause == "disk"]):
            return f"no majority of the voters can store a lease, because of {list_briefly(disks)}"
        is_overdue = consensus.leader is None and self.clock() > consensus.leaderless_since + MAX_ELECTION_SECONDS
        return NO_LEADER if is_overdue else ""

    # --- the loss of a majority ---

    def dismiss(self, name: str) -> bool:
        """Stop counting the missing voters with this name. Return whether this command has taken their votes.

        While there is a majority, the leader removes them like stopped ones, and so heeds cluster.expected_machines.
        """
        self._lost_votes.forget(name)
        is_missing = not self._is_unanimous and name in self.consensus.missing.values()
        if is_missing and not self.is_minority:
            return self._give_up(name) or self._recovery.has_replaced(name)
        if not (self.is_minority and self.consensus.candidates and is_missing) or self._why_outside:
            return self._recovery.has_replaced(name)
        self._recovery.dismiss(name)
        self._update()
        return True

    def _give_up(self, name: str) -> bool:
        voters = {voter for voter, other in self.consensus.missing.items() if other == name}
        was_kept = any(map(self._elections.is_kept, voters))
        self.consensus.given_up_here |= voters
        self._update()
        return was_kept

    def _forget_leases(self) -> None:
        self._requests.fail_all()
        self.reservations.forget_all()
        self.give_up_leases()

    # --- votes ---

    def vote(self, request: LeaseRequest | None, on_result: VoteCallback) -> None:
        """Ask the majority to accept a request that this node has applied. None only asks for a sign of life."""

        def finish(is_won: bool, highest_number: int) -> None:
            on_result(is_won and self.roster.is_settled, highest_number)  # a stall may have ended the ownership

        if self._is_unanimous:
            self._unanimous.vote(request, finish)
        else:
            self._requests.add(request, finish)

    def notify(self, request: LeaseRequest) -> None:
        """Pass on the end of a reservation. If that message is lost, the reservation expires."""
        if self._is_unanimous:
            self._unanimous.notify(request)
        else:
            self._requests.add(request, lambda is_won, highest_number: None)

    def confirm(self, confirmed: Callable[[], None]) -> None:
        """Call `confirmed` once a majority has answered a later message, which may be after a partition has ended."""
        if not self.voter.uses_consensus or (self.consensus.is_sole_voter and not self._is_mixed):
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

    def _send_to_leader(self, leader: NodeIncarnation, request: wire.LeaderRequest) -> None:
        if leader == self.links.me:
            self._lead(request, self._requests.handle_reply)
        else:
            wire.send(self.links, leader, request)

    def _lead(self, request: wire.LeaderRequest, reply: Reply) -> None:
        if self._leader is None:
            reply(wire.LeaderReply(request.number, None))
        else:
            self._leader.handle(request, reply)

    def _replace_leader(self) -> None:
        """Begin or end this node's work as the leader."""
        consensus, leader = self.consensus, self._leader
        log = None if self._is_mixed else consensus.log
        if leader is not None and (leader.is_closed or leader.log is not log or leader.term != leader.log.leader_term):
            self._leader = None
            leader.close()
        if self._leader is None and log is not None and consensus.leader == self.links.me:
            self._leader = LeaseLeader(
                log=log, reservations=self.reservations, clock=self.clock, doubtful_until=consensus.doubtful_until
            )
