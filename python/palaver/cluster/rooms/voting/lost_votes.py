"""Causes for which machines do not vote, as far as the statuses of the linked members show them."""

from collections.abc import Sequence
from typing import Final, Literal, NamedTuple

from palaver.cluster.rooms import wire
from palaver.cluster.rooms.voting.consensus import Consensus

MAX_NAMED: Final = 5
"""Maximum number of machines that an explanation names."""

Cause = Literal["unreachable", "disk", "former log", "former disk", "abstaining"]
LABELS: Final[dict[Cause, str]] = {
    "disk": "the disk of {}",
    "former log": "the former log of {}",
    "former disk": "the former disk of {}",
}


class LostVote(NamedTuple):
    """Machine that does not vote. With any cause but "unreachable", a member of that machine is linked."""

    name: str
    cause: Cause
    detail: str = ""
    """Error that the machine has reported. It may contain paths, so clients must not get it."""

    @property
    def label(self) -> str:
        return LABELS.get(self.cause, "{}").format(self.name)


class LostVotes:
    """Finder of the machines whose votes the cluster lacks. The caller must call `refresh` after each refresh of the view."""

    def __init__(self, consensus: Consensus) -> None:
        self._consensus = consensus
        self._vanished: dict[str, int] = {}
        """Number of voters when each one vanished without a stop, by name. A shorter list still lacks that vote."""

    def unlinked(self, status: wire.ConsensusStatus) -> None:
        if status.voter in self._consensus.voters and not status.is_leaving:
            self._vanished[status.name] = len(self._consensus.groups[-1])

    def forget(self, name: str) -> None:
        self._vanished.pop(name, None)

    def refresh(self) -> None:
        consensus = self._consensus
        for name, count in [*self._vanished.items()]:
            is_given_up = any(consensus.missing.get(voter) == name for voter in consensus.given_up)
            is_replaced = name not in consensus.missing.values() and len(consensus.voters) >= count
            if is_replaced or is_given_up or any(status.name == name for status in consensus.present.values()):
                self.forget(name)

    def find(self) -> list[LostVote]:
        """Return the missing voters, and all machines whose disks cannot store votes, also after they have been replaced."""
        consensus = self._consensus
        statuses, voters = consensus.all_statuses.values(), consensus.voters
        causes: dict[str, Cause] = {status.name: "abstaining" for status in statuses}
        for voter, status in consensus.present.items():  # a voter with the same name is another machine
            causes[status.name] = "unreachable" if voter in voters else "former disk"
        causes |= {voters[voter]: "former log" for voter in consensus.retired}
        disks = {status.name: status.disk_problem for status in statuses if status.disk_problem}
        missing = {*consensus.missing.values(), *self._vanished} - disks.keys()
        lost = [LostVote(name, causes.get(name, "unreachable")) for name in missing]
        return sorted(lost + [LostVote(name, "disk", problem) for name, problem in disks.items()])


def list_briefly(names: Sequence[str]) -> str:
    return ", ".join(names[:MAX_NAMED]) + (", …" if len(names) > MAX_NAMED else "")
