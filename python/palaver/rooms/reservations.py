"""Reservations of leases: a node's promise to one holder that it will vote for no other holder for some seconds."""

from __future__ import annotations

import math
from collections import OrderedDict
from collections.abc import Callable
from typing import Final, Literal

from msgspec import Struct

from palaver.protocol.methods.lease import MAX_HOLD_MS

MAX_HOLD_SECONDS: Final = MAX_HOLD_MS / 1000
REMEMBER_SECONDS: Final = 60.0
"""Time for which the fencing numbers of a lease are remembered after its last request, in seconds. A former holder cannot renew
the lease meanwhile."""


class LeaseRequest(Struct, frozen=True, array_like=True):
    """Change of the reservations of one lease, which the room's owner sends to all nodes."""

    kind: Literal["grant", "renew", "copy", "release", "withdraw"]
    """Nodes vote on "grant" and "renew". "copy" repeats a reservation that another node has, "release" ends the holder's
    reservations up to this number, and "withdraw" takes back a grant that has failed."""
    room: str
    name: str
    holder: str
    """Id of the holder's session."""
    number: int
    seconds: float = 0.0
    """Duration of the reservation. 0 for a claim without `ttlMs`, whose client does not count the time."""


class _Reservation(Struct):
    holder: str
    until: float


class _LeaseState(Struct):
    by_number: dict[int, _Reservation] = {}
    changed_at: float = 0.0


class LeaseReservations:
    """Reservations that one node has made, for the rooms of all nodes. `clock` returns monotonic seconds.

    A lease is granted or renewed only if a majority has reserved it. Any two majorities share a node, so a lease has one holder
    and rising fencing numbers even while its room has two owners.
    """

    def __init__(self, clock: Callable[[], float]) -> None:
        self._clock = clock
        self._leases: OrderedDict[tuple[str, str], _LeaseState] = OrderedDict()
        """Leases by room and name. The one that has changed last is at the end."""
        self._floor = 0
        """Fencing number that every grant must exceed, because it covers the leases that this node does not remember."""
        self._complete_at = -math.inf

    def mark_restarted(self) -> None:
        """Record that an earlier process of this node may have made reservations, which this process does not know."""
        self._complete_at = self._clock() + MAX_HOLD_SECONDS

    def can_vouch_for(self, request: LeaseRequest) -> bool:
        """Return False if a grant could conflict with a reservation from before this node's restart."""
        return request.kind != "grant" or not request.seconds or self._clock() >= self._complete_at

    def highest_number(self, room: str, name: str) -> int:
        return max([self._floor, *self._find(room, name)])

    def is_reserved_for(self, room: str, name: str, holder: str) -> bool:
        return any(each.holder == holder and each.until > self._clock() for each in self._find(room, name).values())

    def is_superseded(self, request: LeaseRequest) -> bool:
        """Return whether the lease has been granted under a higher number, or under the same number to another holder."""
        return any(
            number > request.number or (number == request.number and each.holder != request.holder)
            for number, each in self._find(request.room, request.name).items()
        )

    def apply(self, request: LeaseRequest) -> bool:
        """Apply a request. Return False, and change nothing, to vote against it."""
        now, known = self._clock(), self._find(request.room, request.name)
        if request.kind in ("release", "withdraw"):
            for number, each in [*known.items()]:
                if each.holder == request.holder and request.kind == "release" and number <= request.number:
                    each.until = min(each.until, now)
                elif each.holder == request.holder and number == request.number:
                    del known[number]
            return True
        if request.kind != "copy":
            is_taken = any(each.holder != request.holder and each.until > now for each in known.values())
            if is_taken or self.is_superseded(request) or (request.kind == "grant" and request.number <= self._floor):
                return False
        self._reserve(request, now)
        return True

    def export(self) -> tuple[int, list[LeaseRequest]]:
        """Return the highest fencing number and the running reservations, for `merge` at another node."""
        now, highest, copies = self._clock(), self._floor, []
        for (room, name), lease in self._leases.items():
            for number, each in lease.by_number.items():
                highest = max(highest, number)
                if each.until > now:
                    copies.append(LeaseRequest("copy", room, name, each.holder, number, each.until - now))
        return highest, copies

    def merge(self, highest: int, copies: list[LeaseRequest]) -> None:
        self._floor = max(self._floor, highest)
        for request in copies:
            self.apply(request)

    def _find(self, room: str, name: str) -> dict[int, _Reservation]:
        lease = self._leases.get((room, name))
        return {} if lease is None else lease.by_number

    def _reserve(self, request: LeaseRequest, now: float) -> None:
        leases, key = self._leases, (request.room, request.name)
        lease = leases.setdefault(key, _LeaseState())
        leases.move_to_end(key)
        if request.number not in lease.by_number:  # the highest earlier number stays, because this one may be withdrawn
            highest = max(lease.by_number, default=0)
            lease.by_number = {n: each for n, each in lease.by_number.items() if n == highest or each.until > now}
        reservation = lease.by_number.setdefault(request.number, _Reservation(request.holder, now))
        reservation.until, lease.changed_at = max(reservation.until, now + request.seconds), now
        while next(iter(leases.values())).changed_at < now - REMEMBER_SECONDS:
            self._floor = max([self._floor, *leases.popitem(last=False)[1].by_number])
