"""Machines that count for a cluster's majority, and the rule by which their list changes.

This is dynamic linear voting (Jajodia and Mutchler, 1990) with the handling of interrupted changes by Yeger Lotem, Keidar and
Dolev (1997). A new list is first *proposed*. A node that knows of a proposal needs a majority of both the agreed list and the
proposed one. The proposal is *agreed* once such a double majority has stored it. Any two majorities therefore share a machine,
also while the list changes.
"""

from __future__ import annotations

from collections.abc import Mapping, Set

from msgspec import Struct


class VoterList(Struct, frozen=True, order=True, array_like=True):
    """One version of the list of voters. The greater value is newer."""

    number: int
    """Time of the proposal in milliseconds since the Unix epoch, or the previous number plus one if that is greater."""
    voters: tuple[tuple[str, str], ...]
    """Id and name of each machine, in the order of the ids."""

    def has_majority(self, present: Set[str], tie_breakers: Set[str], ended: Set[str]) -> bool:
        """Return whether the `present` machines are more than half of the voters, or the half that wins a tie.

        A half wins if it has the lowest id, or if all processes of the other half are known to have `ended`. A machine that has
        restarted may have lost a tie in that way, so the lowest id counts only if it is among the `tie_breakers`.
        """
        absent = {machine for machine, _ in self.voters} - present
        if 2 * len(absent) != len(self.voters):
            return 2 * len(absent) < len(self.voters)
        return self.voters[0][0] in tie_breakers - absent or absent <= ended


class Electorate(Struct, frozen=True, array_like=True):
    """Agreed list of voters and the later proposals, as one node knows them. Nodes store and exchange this value."""

    lists: tuple[VoterList, ...] = ()
    """The agreed list, then the proposals, oldest first. Empty until the node has met a cluster or founded one."""

    @property
    def names(self) -> dict[str, str]:
        """Names of the machines in any of the lists, by id."""
        return {machine: name for each in self.lists for machine, name in each.voters}

    def has_majority(self, present: Set[str], tie_breakers: Set[str], ended: Set[str]) -> bool:
        return all(each.has_majority(present, tie_breakers, ended) for each in self.lists)

    def merge(self, other: Electorate) -> Electorate:
        """Return the newer agreed list with all later proposals. The order and repetition of merges do not matter."""
        agreed = max((*self.lists[:1], *other.lists[:1]), default=None)
        return self if agreed is None else Electorate(tuple(sorted(filter(agreed.__le__, {*self.lists, *other.lists}))))

    def propose(self, names: Mapping[str, str], now: float) -> Electorate:
        """Add a proposal of these machines. `now` is in seconds since the Unix epoch."""
        number = max([int(now * 1000), *(each.number + 1 for each in self.lists)])
        return Electorate((*self.lists, VoterList(number, tuple(sorted(names.items())))))

    def agree(self) -> Electorate:
        """Make the latest proposal the agreed list."""
        return Electorate(self.lists[-1:])
