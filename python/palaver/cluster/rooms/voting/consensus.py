"""Membership of this node in a cluster's consensus: which cluster it belongs to, who votes, and who leads."""

import logging
import math
from collections.abc import Callable, Iterable
from dataclasses import dataclass
from typing import Final, Literal

from msgspec.structs import replace

from palaver.cluster.links.port import CallSoon, Links, NodeIncarnation
from palaver.cluster.rooms import wire
from palaver.cluster.rooms.roster import NodeRoster
from palaver.cluster.rooms.voters import (
    FOUNDING_INDEX,
    LINEAGE_BITS,
    LOG_VERSION,
    Candidate,
    ClusterId,
    Group,
    VoterList,
    choose_voters,
    is_majority,
    lineage_of,
    merge_groups,
)
from palaver.cluster.rooms.voting.raft_log import RaftLog
from palaver.cluster.rooms.voting.voter_store import RECORD_ROW, Voter, VoterStore
from palaver.core import CoreError
from palaver.features.leases.reservations import MAX_HOLD_SECONDS

log = logging.getLogger(__name__)

VACANT: Final = "vacant"
"""Name of a founding voter that stands for a machine which the founder has not met."""


@dataclass(eq=False, repr=False, kw_only=True)
class Consensus:
    """View of the voters and the leader, which every node derives from the statuses of its members. Also owns a voter's log.

    The caller must call `refresh` after any other method, and then `announce`. The view only decides whom to ask and what to
    report. An outdated view grants nothing, because each grant needs the answers of a majority.
    """

    links: Links
    roster: NodeRoster
    voter: Voter
    store: VoterStore
    soon: CallSoon
    clock: Callable[[], float]
    wall: Callable[[], float]
    random: Callable[[], float]
    on_change: Callable[[], None]
    on_other_cluster: Callable[[], None]
    """Called when this node gives up its cluster for another one."""

    def __post_init__(self) -> None:
        self.log: RaftLog | None = None
        self.statuses: dict[NodeIncarnation, wire.ConsensusStatus] = {}
        """Latest statuses of the linked members."""
        self.present: dict[int, wire.ConsensusStatus] = {}
        """Statuses of the machines that have a voter id in this cluster, including this one, by voter id."""
        self.leader: NodeIncarnation | None = None
        self.leader_id = self.leader_term = 0
        self.is_leaving = False
        self.most_machines = 0
        """Greatest number of machines that have been in `present` together."""
        self.has_met_other_machine = False
        self.given_up_here: set[int] = set()
        """Missing voters that the operator has given up at this node, while the cluster had a majority."""
        self.doubtful_until = -math.inf
        """Time until which a lease may run that the log lacks, because a voter may have started from a backup."""
        self.leaderless_since = self.clock()
        self._has_seen_leader = False
        self._machine_voter = 0
        """Voter id that this machine's first worker has announced last."""
        self._announced: wire.ConsensusStatus | None = None
        self._is_outside = False
        self._unknown_versions: dict[str, int] = {}
        """Versions of unreadable messages that have been logged, by node id."""
        self.doubt_stored_log()

    @property
    def cluster(self) -> ClusterId | None:
        return self.store.record.cluster

    @property
    def committed(self) -> VoterList:
        return self.store.record.voters

    @property
    def groups(self) -> tuple[Group, ...]:
        """Groups of voters of which each needs a majority. Another leader may have discarded this node's uncommitted change."""
        if (
            self.log is not None
            and self.log.latest.index > self.committed.index
            and self.leader in (None, self.links.me)
        ):
            return self.log.latest.groups
        return self.committed.groups

    @property
    def voters(self) -> Group:
        names = merge_groups(self.groups)
        return {voter: self.present[voter].name if voter in self.present else name for voter, name in names.items()}

    @property
    def missing(self) -> Group:
        """Voters that are not linked."""
        return {voter: name for voter, name in self.voters.items() if voter not in self.present}

    @property
    def retired(self) -> set[int]:
        """Missing voters whose machines are linked under another id, because they have discarded or restored their logs."""
        lineages = set(map(lineage_of, self.present))
        return {voter for voter in self.missing if lineage_of(voter) in lineages}

    @property
    def given_up(self) -> set[int]:
        """Voters that the operator has given up at this node or at a linked one."""
        return self.given_up_here.union(*(status.given_up for status in self.statuses.values()))

    @property
    def answering(self) -> set[int]:
        """Voter ids of the linked machines whose logs are open."""
        return {voter for voter, status in self.present.items() if status.has_log}

    @property
    def writable(self) -> set[int]:
        """Voter ids of the linked machines whose disks work."""
        return {voter for voter, status in self.present.items() if not status.disk_problem}

    @property
    def can_write(self) -> bool:
        """Whether enough disks work for a grant, an election, or a change of the voters."""
        return is_majority(self.writable, self.groups)

    @property
    def write_seconds(self) -> float:
        """Duration of a write at the slowest working disk, which sets the pace of an election."""
        return max((self.present[voter].write_seconds for voter in self.writable), default=0.0)

    @property
    def candidates(self) -> dict[int, Candidate]:
        able = (status for status in self.present.values() if not (status.is_leaving or status.disk_problem))
        return {status.voter: Candidate(status.name, status.zone) for status in able}

    @property
    def is_founder(self) -> bool:
        """Whether this machine would be the one to begin a log."""
        return self.own_id == min(self.candidates, default=None)

    @property
    def all_statuses(self) -> dict[NodeIncarnation, wire.ConsensusStatus]:
        return self.statuses | {self.links.me: self._own_status()}

    @property
    def own_id(self) -> int:
        """Id under which this process votes, or 0 if it cannot."""
        can_vote = self.voter.is_first_worker and self.store.is_usable and not self._is_outside
        return self.store.record.voter if can_vote else 0

    @property
    def awaits_other_machine(self) -> bool:
        """Whether this machine must meet another one before it decides alone, because its disk may be from before a handover."""
        is_new_generation = self.cluster is not None and self.cluster.generation > 0 and self.committed.index <= 0
        was_forced = is_new_generation and not self.store.record.is_unforced
        return self.voter.expected_machines > 1 and not (self.has_met_other_machine or was_forced)

    @property
    def is_sole_voter(self) -> bool:
        """Whether this machine alone votes. Its other workers then remain a majority while the first one restarts."""
        is_alone = bool(self.groups) and all(group.keys() == {self._machine_voter} for group in self.groups)
        return is_alone and not self.awaits_other_machine

    @property
    def has_majority(self) -> bool:
        can_elect = is_majority(self.present.keys(), self.groups) and not self.awaits_other_machine
        return self.leader is not None or can_elect or (self.is_sole_voter and not self.voter.is_first_worker)

    def roles(self) -> dict[str, Literal["", "voter", "leader"]]:
        """Return the roles of the linked voters and of this one, by node id."""
        voters, statuses = self.voters, self.all_statuses
        voting = (member for member, status in statuses.items() if status.voter in voters)
        return {member.node: "leader" if member == self.leader else "voter" for member in voting}

    def doubt_log(self, seconds: float = MAX_HOLD_SECONDS) -> None:
        self.doubtful_until = max(self.doubtful_until, self.clock() + seconds)

    def doubt_stored_log(self) -> None:
        """Doubt a voter's log that has just been read, because the file may be from a backup, or may replace a lost one."""
        record = self.store.record
        may_be_outdated = record.has_joined and (record.cluster is None or record.voter in self.voters)
        may_be_lost = self.voter.is_restart and not record.has_joined
        if may_be_outdated or may_be_lost:
            self.doubt_log()

    # --- statuses ---

    def handle_status(self, member: NodeIncarnation, status: wire.ConsensusStatus) -> None:
        self.statuses[member] = status
        self.has_met_other_machine |= status.machine != self.voter.machine and bool(status.voter)
        self.doubt_log(status.doubtful_seconds)

    def handle_message(self, member: NodeIncarnation, message: wire.RaftMessage) -> None:
        if message.version != LOG_VERSION:
            self._report_unknown_version(member, message.version)
        elif self.log is not None and message.receiver == self.own_id and member in self.statuses:
            self.log.receive(self.statuses[member].voter, member, message.payload)

    def _report_unknown_version(self, member: NodeIncarnation, version: int) -> None:
        if self._unknown_versions.get(member.node) != version:
            self._unknown_versions[member.node] = version
            log.warning(
                "a voter's messages have an unknown version, so it cannot vote with this node: install its release here",
                extra={"member": member.node, "version": version},
            )

    def _own_status(self) -> wire.ConsensusStatus:
        location = self.roster.own_status
        return wire.ConsensusStatus(
            machine=self.voter.machine,
            name=self.voter.name,
            zone=f"{location.region}/{location.zone}",
            voter=self.own_id,
            cluster=self.cluster,
            voters=self.committed,
            has_log=self.log is not None,
            leader_term=self._leader_term(),
            has_joined=self.store.record.has_joined,
            is_leaving=self.is_leaving,
            log_state=self._log_state(),
            disk_problem=self.store.problem if self.voter.is_first_worker else "",
            write_seconds=int(self.store.write_seconds * 10) / 10 if self.log and self.leader is None else 0.0,
            given_up=tuple(sorted(self.given_up_here)),
        )

    def _log_state(self) -> str:
        if self.log is None:
            return ""
        if self.store.rows.keys() <= {RECORD_ROW}:
            return "empty"
        return "confirmed" if self._has_seen_leader else "stored"

    def _leader_term(self) -> int:
        """Return the term in which this node leads and has links with a majority, or 0."""
        if self.log is None or not is_majority(self.answering, self.log.latest.groups):
            return 0
        is_removed = self.log.is_committed and self.own_id not in merge_groups(self.log.latest.groups)
        return 0 if is_removed else self.log.leader_term

    def announce(self) -> None:
        """Send this node's status to all members if it has changed. Only first workers repeat each new list of voters."""
        status = self._own_status()
        essentials = status if status.has_log else replace(status, voters=VoterList())
        if essentials != self._announced:
            self._announced = essentials
            self.send_status(sorted(self.roster.members))

    def send_status(self, members: Iterable[NodeIncarnation]) -> None:
        seconds = max(0.0, self.doubtful_until - self.clock())
        encoded = wire.encode(replace(self._own_status(), doubtful_seconds=seconds))
        for member in members:
            self.links.send(member, encoded)

    # --- the view ---

    def refresh(self, *, is_outside: bool) -> None:
        self._is_outside = is_outside
        if self.leader is not None:
            self.leaderless_since = self.clock()
        self._choose_cluster()
        self._open_log()
        members = {member: each for member, each in self.statuses.items() if each.cluster in (None, self.cluster)}
        self.present = {status.voter: status for status in (*members.values(), self._own_status()) if status.voter}
        self.most_machines = max(self.most_machines, len(self.present))
        own = (voter for voter, status in self.present.items() if status.machine == self.voter.machine)
        self._machine_voter = next(own, self._machine_voter)
        if self.log is not None:
            peers = {status.voter: member for member, status in members.items() if status.has_log}
            self.log.set_peers(peers)
        self._find_leader(members | {self.links.me: self._own_status()})
        if self.given_up_here:
            self.given_up_here &= self.missing.keys()

    def _find_leader(self, statuses: dict[NodeIncarnation, wire.ConsensusStatus]) -> None:
        """Set the leader, and take its list of voters. Without a leader, take the latest list that anybody has."""
        if self.log is not None and self.log.is_committed:
            is_newer = self.log.leader_term or self.log.latest.index > self.committed.index
            own = self.log.latest if is_newer else self.committed
            statuses[self.links.me] = replace(statuses[self.links.me], voters=own)

        def rank(member: NodeIncarnation) -> tuple[bool, bool, int, int, int]:
            status = statuses[member]
            has_list = bool(status.voters.groups)
            return bool(status.leader_term), has_list, status.voters.index, status.leader_term, status.voter

        best = max(statuses, key=rank)
        self.leader, self.leader_id = (best, statuses[best].voter) if statuses[best].leader_term else (None, 0)
        self.leader_term = statuses[best].leader_term
        self._has_seen_leader |= self.leader is not None
        self.store.update(voters=statuses[best].voters)

    def _choose_cluster(self) -> None:
        """Adopt the cluster of a member if that takes precedence over this node's."""
        rivals = [status for status in self.statuses.values() if self._yields_to(status)]
        if rivals:
            best = min(rivals, key=lambda status: (not status.leader_term, status.cluster))
            self._enter(best.cluster, best.voters)

    def _yields_to(self, status: wire.ConsensusStatus) -> bool:
        own, other = self.cluster, status.cluster
        if own is None or other is None:
            return other is not None
        if own.number == other.number:
            return other.replaces(own)
        # The remnant of an older cluster, such as a forgotten volume, must not take the majority from a working one.
        is_remnant = not self.has_majority and self.clock() > self.leaderless_since + MAX_HOLD_SECONDS
        return bool(status.leader_term) and (other < own or is_remnant)

    def _enter(self, cluster: ClusterId | None, voters: VoterList) -> None:
        """Begin with an empty log. A voter keeps its id only if no leader of that cluster can have counted on it."""
        before, voter = self.cluster, self.store.record.voter
        self.close_log()
        if before is not None and not (before != cluster and voters.index == FOUNDING_INDEX):
            voter = (1 + int(self.random() * 2**30)) << LINEAGE_BITS | lineage_of(voter)
        self.store.erase_log(cluster=cluster, voters=voters, voter=voter, is_unforced=False)
        self.leaderless_since = self.clock()
        if before is not None:
            self.doubt_log()
        if before is not None and before != cluster:
            log.warning(
                "this node has ended its leases, because its voters have begun a new log, or were replaced by another cluster's"
            )
            self.on_other_cluster()

    def found(self, count: int, *, is_forced: bool = False) -> None:
        """Begin a log with `count` voters, of which most must be present. The log replaces the cluster's previous one."""
        cluster = self.cluster or ClusterId(int(self.wall() * 1000), self._random_id())
        if self.cluster is not None:
            cluster = replace(cluster, generation=cluster.generation + 1, nonce=self._random_id())
        vacancies = {self._random_id(): VACANT for _ in range(count)}
        voters = choose_voters(count, vacancies, self.candidates, self.own_id)
        self._enter(cluster, VoterList(groups=(voters,)))
        self.store.update(has_joined=True, is_unforced=not is_forced)
        if count > 1 or cluster.generation:
            log.info("this node has begun a new log of votes", extra={"voters": sorted(voters.values())})

    def _random_id(self) -> int:
        return 1 + int(self.random() * 2**53)

    # --- the log ---

    @property
    def awaits_log(self) -> bool:
        return bool(self.own_id) and self.log is None and self.cluster is not None

    def _open_log(self) -> None:
        if not self.own_id:
            self.close_log()
        elif self.awaits_log and not self.store.has_unwritten_log:
            try:
                self.log = RaftLog(
                    links=self.links,
                    store=self.store,
                    seed=self._random_id(),
                    soon=self.soon,
                    clock=self.clock,
                    on_change=self.on_change,
                )
            except CoreError as error:
                self.discard_log(str(error))

    def close_log(self) -> None:
        """Stop voting, and tell the members, so that they expect no answers to their calls."""
        if self.log is not None:
            self.log.close()
            self.log = None
            self.announce()

    def discard_log(self, reason: str) -> None:
        """Become a spare machine with an empty log and a new id."""
        log.warning("this node has discarded its log of votes", extra={"reason": reason})
        self._enter(self.cluster, self.committed)
