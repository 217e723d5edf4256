"""List of voters in the format of release 0.6, which bridges an upgrade or a downgrade.

Beside a node of this release, nodes of 0.6 stop changing their list and vote unanimously. Cut off from this node, they return to
the latest list that they have heard. So this node keeps all machines in that list, and founds a log only with a majority of it.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass

import msgspec

from palaver.links.port import Links, NodeIncarnation
from palaver.rooms.reservations import LeaseReservations
from palaver.sharing import wire
from palaver.sharing.voting.voter_store import Voter

log = logging.getLogger(__name__)


@dataclass(eq=False, repr=False, kw_only=True)
class EarlierVoters:
    """Keeper of the latest agreed list, and of the statuses in which members exchange lists and reservations."""

    links: Links
    reservations: LeaseReservations
    voter: Voter
    wall: Callable[[], float]

    def __post_init__(self) -> None:
        self.machine = self.voter.earlier_machine or self.voter.machine
        self.statuses: dict[NodeIncarnation, wire.VoterStatus] = {}
        self.is_leaving = False
        self._list = wire.EarlierVoterList(0, ())
        try:
            if self.voter.earlier_voters:
                self._merge(msgspec.msgpack.decode(self.voter.earlier_voters, type=wire.Electorate))
        except msgspec.DecodeError as error:
            log.warning("the stored list of voters is damaged, and is ignored", extra={"error": str(error)})

    @property
    def voters(self) -> dict[str, str]:
        """Names of the machines by id. Empty unless the cluster has had a member of release 0.6."""
        return dict(self._list.voters)

    @property
    def missing(self) -> dict[str, str]:
        present = {self.machine, *(status.machine for status in self.statuses.values())}
        return {machine: name for machine, name in self._list.voters if machine not in present}

    @property
    def has_other_machine(self) -> bool:
        return any(status.machine != self.machine for status in self.statuses.values())

    @property
    def has_majority(self) -> bool:
        """Whether more than half of the list is present, or the half with the lowest id."""
        voters, missing = self._list.voters, self.missing
        wins_tie = bool(voters) and voters[0][0] not in missing
        return 2 * len(missing) < len(voters) + wins_tie

    def handle_status(self, member: NodeIncarnation, status: wire.VoterStatus) -> None:
        self.reservations.merge(status.highest_number, status.reservations)
        self.statuses[member] = msgspec.structs.replace(status, reservations=[])
        self._merge(status.electorate)

    def _merge(self, electorate: wire.Electorate) -> None:
        self._list = max((self._list, *electorate.lists[:1]))

    def follow_members(self) -> None:
        """Add the linked machines to the list, and remove those that stop. The caller must have a majority."""
        staying = {status.machine: status.name for status in self.statuses.values() if not status.is_leaving}
        if not self.is_leaving:
            self._publish((self.missing if self.has_majority else {}) | staying | {self.machine: self.voter.name})

    def remove(self, machines: Iterable[str]) -> None:
        remaining = {machine: name for machine, name in self._list.voters if machine not in machines}
        self._publish(remaining or {self.machine: self.voter.name})

    def _publish(self, names: Mapping[str, str]) -> None:
        if names.keys() != self.voters.keys():
            number = max(self._list.number + 1, int(self.wall() * 1000))
            self._list = wire.EarlierVoterList(number, tuple(sorted(names.items())))
            self.send_status(self.statuses, with_reservations=False)

    def send_status(self, members: Iterable[NodeIncarnation], *, with_reservations: bool) -> None:
        highest, reservations = self.reservations.export() if with_reservations else (0, [])
        electorate = wire.Electorate((self._list,) if self._list.voters else ())
        status = wire.VoterStatus(
            self.machine, self.voter.name, electorate, None, False, self.is_leaving, highest, reservations
        )
        for member in members:
            wire.send(self.links, member, status)
