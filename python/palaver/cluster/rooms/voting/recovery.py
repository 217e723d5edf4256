"""The one way back from a damaged, restored or lost log: machines discard their logs, and begin a new generation."""

from collections.abc import Callable
from typing import Final

from palaver.cluster.rooms.voters import ClusterId, is_majority, lineage_of, merge_groups, voters_among
from palaver.cluster.rooms.voting.consensus import Consensus

DOUBT_SECONDS: Final = 6.0
"""Time after which a log is discarded if it is still in doubt and has seen no new term, in seconds."""
DOUBT_WRITES: Final = 14
"""Number of writes by which slow disks lengthen that time, so that the last of five voters gets its campaign."""
COMMAND_SECONDS: Final = 600.0
"""Time in which an operator may still name the other missing voters after the list has been replaced, in seconds."""


class Recovery:
    """Judge of this machine's log. The caller must call `advance` after each refresh of the view, and regularly while `is_busy`.

    Discarding is always safe, because the machine takes a new voter id: to Raft, a voter has failed for good. A new generation
    is safe once the old one cannot have a majority, because all its voters have discarded their logs, or by the operator's word.
    """

    def __init__(self, consensus: Consensus, clock: Callable[[], float]) -> None:
        self._consensus = consensus
        self._clock = clock
        self.is_busy = False
        self._doubt: tuple[str, ClusterId | None, int] = "", None, 0
        """Latest reason to doubt the log, and the log's generation and term at that time."""
        self._doubted_since = self._doubted_until = 0.0
        self.dismissed: set[int] = set()
        """Missing voters that have ended for good, by the operator's word."""
        self._replaced_at = 0.0
        self._replaced_names: set[str] = set()
        """Names of the voters that were missing when the operator replaced the list."""

    def advance(self) -> bool:
        """Discard the log or begin a generation if that is due. Return whether the view needs a refresh."""
        consensus = self._consensus
        if (log := consensus.log) is None:
            self.is_busy = False
            return False
        doubt = self._why_doubtful()
        self.is_busy = bool(doubt)
        if log.failure or (doubt and self._has_lasted(doubt, log.term)):
            consensus.discard_log(log.failure or doubt)
        elif self.is_possible and self._have_all_discarded() and consensus.is_founder:
            consensus.found(voters_among(len(consensus.candidates)))
        else:
            return False
        return True

    def _has_lasted(self, doubt: str, term: int) -> bool:
        """Record a doubt. Short pauses count as part of it, because a machine that discards its log is absent for one write."""
        now, patience = self._clock(), DOUBT_SECONDS + DOUBT_WRITES * self._consensus.write_seconds
        current = doubt, self._consensus.cluster, term
        if current != self._doubt or now > self._doubted_until + patience / 3:
            self._doubt, self._doubted_since = current, now
        self._doubted_until = now
        return now >= self._doubted_since + patience

    @property
    def is_possible(self) -> bool:
        """Whether there is no leader, although all voters' machines and the expected number are linked, and can write."""
        consensus = self._consensus
        if consensus.leader is not None or consensus.cluster is None or not consensus.roster.has_answers:
            return False
        able = {lineage_of(voter) for voter in consensus.candidates if consensus.present[voter].log_state}
        named = merge_groups((*consensus.groups, *consensus.committed.groups))
        return able.issuperset(map(lineage_of, named)) and len(able) >= consensus.voter.expected_machines

    def _have_all_discarded(self) -> bool:
        return all(map(self._has_discarded, self._consensus.present))

    def _has_discarded(self, voter: int) -> bool:
        consensus = self._consensus
        return consensus.present[voter].log_state == "empty" and voter not in merge_groups(consensus.committed.groups)

    def _why_doubtful(self) -> str:
        consensus = self._consensus
        if self.is_possible and not self._has_discarded(consensus.own_id):
            return "all voters are linked, but elect no leader"
        if (log := consensus.log) is None or consensus.leader is None or consensus.own_id in consensus.voters:
            return ""
        # No leader corrects the log of a spare machine, which could later elect a second leader with others of its kind.
        names_this_machine = consensus.own_id in merge_groups(log.latest.groups)
        could_lead = log.leader_term or (names_this_machine and log.latest.index >= consensus.committed.index)
        is_followed = log.term == consensus.leader_term and not log.leader_term
        return "the leader has another history of voters" if could_lead and not is_followed else ""

    def has_replaced(self, name: str) -> bool:
        """Return whether a recent command of the operator has replaced the missing voter with this name."""
        return name in self._replaced_names and self._clock() < self._replaced_at + COMMAND_SECONDS

    def dismiss(self, name: str) -> None:
        """Stop counting the absent voters with this name. Begin a generation once the other absent ones are no majority."""
        consensus = self._consensus
        self.dismissed |= {voter for voter, other in consensus.missing.items() if other == name}
        if is_majority(self.dismissed | consensus.present.keys() | consensus.retired, consensus.groups):
            self._replaced_names, self._replaced_at = {*consensus.missing.values()}, self._clock()
            consensus.found(voters_among(len(consensus.candidates)), is_forced=True)
