"""Timing of elections, and of changes of the voters. openraft keeps both safe, whenever they happen."""

import math
from collections.abc import Callable
from typing import Final

from palaver.cluster.rooms.voters import Group, choose_voters, count_voters, is_majority, merge_groups
from palaver.cluster.rooms.voting.consensus import Consensus
from palaver.cluster.rooms.voting.raft_log import RaftLog

REMOVAL_SECONDS: Final = 10.0
"""Time for which one of three voters keeps its vote after a stop, in seconds, unless a spare machine can take the vote."""
DEPARTURE_SECONDS: Final = 0.25
"""Time after a machine's departure in which the voters stay, in seconds. A cluster whose nodes all stop together thus keeps its
voters, and any majority of them can start it again."""
STAGGER_SECONDS: Final = 0.1
"""Time between the first campaigns of two voters, in seconds."""
RETRY_SECONDS: Final = 0.25
"""Minimum time between two campaigns of a voter, or two attempts to change the voters, in seconds."""
MAX_RETRY_SECONDS: Final = 5.0
"""Maximum time between two campaigns, in seconds. The time grows, so that an election also ends over slow links."""
TRANSFER_SECONDS: Final = 1.0
"""Time after which a leader resigns although its successor has not taken over, in seconds."""
ELECTION_WRITES: Final = 4
"""Number of consecutive writes that a campaign may need. Another campaign in that time would defeat it."""
SKIPPED_TERMS: Final = 1000
"""Minimum number of terms that an election skips if a log may be from a backup."""


class Elections:
    """Starter of elections when no linked member leads, and the leader's choice of voters. Links detect the failures."""

    def __init__(self, consensus: Consensus, clock: Callable[[], float]) -> None:
        self._consensus = consensus
        self._clock = clock
        self.wanted: Group = {}
        """Machines that should vote."""
        self._absent_since: dict[int, float] = {}
        self._stopped: set[int] = set()
        """Voters that have announced their stop, and have not returned."""
        self._candidates: set[int] = set()
        self._next_change_at = -math.inf
        self._changing: RaftLog | None = None
        self._campaigning_since: float | None = None
        self._first_safe_term = self._term = 0
        self._term_began_at = -math.inf
        self._next_campaign_at = self._resign_at = math.inf

    @property
    def is_change_due(self) -> bool:
        return [group.keys() for group in self._consensus.committed.groups] != [self.wanted.keys()]

    @property
    def is_idle(self) -> bool:
        """Whether `advance` has nothing to do before the view changes."""
        consensus = self._consensus
        is_busy = self.is_change_due or consensus.is_leaving or consensus.store.problem or consensus.awaits_log
        return consensus.leader is not None and not (is_busy or self._awaited())

    @property
    def awaits_handover(self) -> bool:
        """Whether the machines that stay still need this stopping voter, to replace it or to elect a leader."""
        consensus = self._consensus
        is_voter = consensus.own_id in merge_groups((*consensus.groups, *consensus.committed.groups))
        if not (is_voter and consensus.has_majority and self._candidates):
            return False
        return self.is_change_due or consensus.leader_id not in self._candidates

    def advance(self, *, may_change_voters: bool) -> None:
        consensus, now = self._consensus, self._clock()
        self._choose(now)
        if (log := consensus.log) is None or not log.has_started:
            return
        self._campaign(log, now)
        if consensus.leader_id != consensus.own_id:
            self._resign_at = math.inf
        elif now >= self._resign_at:  # openraft would refuse all requests until another leader appears
            self._resign_at = math.inf
            consensus.close_log()
        elif now < self._next_change_at or self._changing is log or not consensus.can_write:
            return
        elif self.is_change_due and may_change_voters and self._have_logs():
            self._changing = log
            log.change_voters(self.wanted, self._end_change)
        elif consensus.own_id not in self._candidates:
            self._pass_leadership(log, now)

    def _awaited(self) -> int:
        return sum(self._clock() < since + REMOVAL_SECONDS for since in self._absent_since.values())

    def is_kept(self, voter: int) -> bool:
        """Return whether a voter has its place only because it has failed, and would have lost that place after a stop."""
        is_overdue = self._clock() >= self._absent_since.get(voter, math.inf) + REMOVAL_SECONDS
        return is_overdue and voter in self.wanted and not self._consensus.voter.expected_machines

    def _count_failed(self) -> int:
        """Return how many absent voters nobody has removed on purpose. With cluster.expected_machines, that number decides."""
        if not self._absent_since or self._consensus.voter.expected_machines:
            return 0
        return len(self._absent_since.keys() - self._stopped - self._consensus.given_up)

    def _choose(self, now: float) -> None:
        consensus = self._consensus
        candidates, current = consensus.candidates, consensus.groups[-1] if consensus.groups else {}
        if self._candidates - candidates.keys():
            self._next_change_at = now + DEPARTURE_SECONDS
        self._candidates = set(candidates)
        self._absent_since = {voter: self._absent_since.get(voter, now) for voter in current if voter not in candidates}
        leaving = {voter for voter, status in consensus.present.items() if status.is_leaving}
        self._stopped = (leaving | (self._stopped - consensus.present.keys())) & current.keys()
        names = {candidate.name for candidate in candidates.values()}

        def unlikeliness_of_return(voter: int) -> tuple[bool, bool, float]:
            return voter not in consensus.present, current[voter] in names, -self._absent_since.get(voter, now)

        ordered = {voter: current[voter] for voter in sorted(current, key=unlikeliness_of_return)}
        awaited = self._awaited() or self._count_failed()
        count = count_voters(len(current), len(candidates), awaited, consensus.voter.expected_machines)
        self.wanted = choose_voters(count, ordered, candidates, consensus.leader_id) if candidates else current

    def _have_logs(self) -> bool:
        present = self._consensus.present
        return all(present[voter].has_log for voter in self.wanted if voter in self._candidates)

    def _end_change(self, has_succeeded: bool) -> None:
        self._changing = None
        if not has_succeeded:
            self._next_change_at = self._clock() + RETRY_SECONDS
        self._consensus.on_change()

    def _pass_leadership(self, log: RaftLog, now: float) -> None:
        successors = self._candidates.intersection(self._consensus.voters)
        if successors and self._resign_at == math.inf:
            self._resign_at = now + TRANSFER_SECONDS
            log.transfer_leadership(min(successors))

    def _campaign(self, log: RaftLog, now: float) -> None:
        consensus = self._consensus
        if log.term != self._term:
            self._term, self._term_began_at = log.term, now
        if not self._can_win(log):
            self._campaigning_since = None
            return
        rivals = self._candidates.intersection(consensus.voters)
        rank = sum(voter < consensus.own_id or consensus.own_id not in rivals for voter in rivals)
        if self._campaigning_since is None:
            self._campaigning_since, self._next_campaign_at = now, now + rank * STAGGER_SECONDS
            self._first_safe_term = log.term + SKIPPED_TERMS
        if now < self._term_began_at + (ELECTION_WRITES + 2 * rank) * consensus.write_seconds:
            return
        if now >= self._next_campaign_at and not (consensus.store.is_writing and now > self._campaigning_since):
            self._next_campaign_at = now + min(
                max(RETRY_SECONDS, (now - self._campaigning_since) / 4), MAX_RETRY_SECONDS
            )
            log.campaign(consensus.committed, self._unused_term(log))

    def _unused_term(self, log: RaftLog) -> int | None:
        """Return a term that no forgotten leader can have had, or None if the next term will do.

        A restored voter would otherwise repeat its terms, and Raft would take different entries for the same. The time in
        microseconds also lets the new entries prevail over the forgotten ones.
        """
        consensus = self._consensus
        voters = merge_groups(log.latest.groups)
        states = [
            status.log_state for voter, status in consensus.present.items() if voter in {*voters, consensus.own_id}
        ]
        is_spare = log.is_committed and consensus.own_id not in voters
        if "stored" not in states or is_spare or log.term >= self._first_safe_term:
            return None
        return max(self._first_safe_term, int(consensus.wall() * 1e6)) + int(consensus.random() * 1e5)

    def _can_win(self, log: RaftLog) -> bool:
        """Return whether an election is needed and can succeed. A starting node first hears its members."""
        consensus = self._consensus
        if consensus.leader is not None or consensus.awaits_other_machine or not consensus.roster.has_answers:
            return False
        if consensus.store.problem and consensus.can_write:  # an unwritten vote of its own would silence this voter
            return False
        is_current = log.latest.index >= consensus.committed.index  # an older log could only win among backups
        return is_current and is_majority(consensus.answering, log.latest.groups or consensus.groups)
