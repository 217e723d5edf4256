"""Identity of a cluster, its list of voters, and the rule by which the leader chooses them."""

from collections import Counter
from collections.abc import Iterable, Mapping, Sequence, Set
from typing import Final, NamedTuple

from msgspec import Struct

MAX_VOTERS: Final = 5
LOG_VERSION: Final = 1
"""Version of the encoding of the voters' log, on the disk and in messages. The encoding follows the types of openraft."""
FOUNDING_INDEX: Final = -1
"""Index of a founder's list, which no leader has committed yet."""
LINEAGE_BITS: Final = 32
"""Number of low bits of a voter id that a machine keeps when it discards its log."""

Group = dict[int, str]
"""Names of machines by voter id."""


class ClusterId(Struct, frozen=True, order=True, array_like=True):
    """Identity of a cluster and of its log. The lesser value is the older cluster."""

    founded_at: int
    """Time of the founding, in milliseconds since the Unix epoch."""
    number: int
    generation: int = 0
    """Number of times that the log has begun anew because its majority was lost."""
    nonce: int = 0
    """Random number, which tells apart two logs of the same generation."""

    def replaces(self, other: ClusterId) -> bool:
        return self.number == other.number and self > other


class VoterList(Struct, frozen=True, array_like=True):
    """Committed voters of a cluster."""

    index: int = FOUNDING_INDEX
    """Position in the log."""
    groups: tuple[Group, ...] = ()
    """One group, or the old and the new one during a change."""


class Candidate(NamedTuple):
    """Machine that can store votes, and is not about to stop."""

    name: str
    zone: str


def lineage_of(voter: int) -> int:
    """Return the part of a voter id that is the same in a state directory and all its backups. An empty disk gets another."""
    return voter % (1 << LINEAGE_BITS)


def merge_groups(groups: Iterable[Group]) -> Group:
    return {voter: name for group in groups for voter, name in group.items()}


def is_majority(present: Set[int], groups: Sequence[Group]) -> bool:
    """Return whether more than half of each group is present."""
    return bool(groups) and all(2 * len(group.keys() & present) > len(group) for group in groups)


def voters_among(machines: int) -> int:
    """Return how many of this number of machines vote. An even number would tolerate no more failures than one less."""
    return max(1, min(MAX_VOTERS, machines - 1 + machines % 2))


def count_voters(current: int, candidates: int, awaited: int, expected: int) -> int:
    """Return the number of voters that a cluster should have.

    `awaited` voters have failed, or have stopped a moment ago. One of three keeps its vote, so that any two machines suffice.
    """
    if candidates == 2 and awaited:
        expected = max(expected, 3)
    return max(voters_among(candidates), min(current, voters_among(expected)))


def choose_voters(count: int, current: Group, candidates: Mapping[int, Candidate], leader: int = 0) -> Group:
    """Return `count` voters in as many zones as possible, with few changes. The first of `current` fill any other places."""
    chosen: Group = {}
    zones: Counter[str] = Counter()

    def rank(voter: int) -> tuple[int, bool, bool, int]:
        return zones[candidates[voter].zone], voter != leader, voter not in current, voter

    for _ in range(min(count, len(candidates))):
        best = min(candidates.keys() - chosen.keys(), key=rank)
        chosen[best] = candidates[best].name
        zones[candidates[best].zone] += 1
    absent = [(voter, name) for voter, name in current.items() if voter not in chosen]
    return chosen | dict(absent[: count - len(chosen)])
