"""Reservations of leases: promises to a holder that nobody else gets the lease for some seconds."""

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

VoteCallback = Callable[[bool, int], None]
"""Callback for the result of a vote: whether a majority has accepted, and the highest fencing number that a voter has seen."""


class LeaseRequest(Struct, frozen=True, array_like=True):
    """Change of the reservations of one lease, which the room's owner sends to the cluster's leader."""

    kind: Literal["grant", "renew", "copy", "release", "withdraw"]
    """"grant" and "renew" need a majority. "copy" repeats a reservation that another node has, "release" ends the holder's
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
    seconds: float = 0.0
    """Longest duration that was requested since the reservation last ran out."""


class _LeaseState(Struct):
    by_number: dict[int, _Reservation] = {}
    changed_at: float = 0.0


class LeaseReservations:
    """Reservations that one node has made: for its own rooms, and as the leader for all rooms. `clock` returns monotonic seconds.

    A lease is granted or renewed only if the leader has reserved it, too. So a lease has one holder and rising fencing numbers
    even while its room has two owners.
    """

    def __init__(self, clock: Callable[[], float]) -> None:
        self._clock = clock
        self._leases: OrderedDict[tuple[str, str], _LeaseState] = OrderedDict()
        """Leases by room and name. The one that has changed last is at the end."""
        self.floor = 0
        """Fencing number that every grant must exceed, because it covers the leases that this node does not remember."""
        self._complete_at = -math.inf

    def mark_restarted(self) -> None:
        """Record that an earlier process of this node may have made reservations, which this process does not know."""
        self._complete_at = self._clock() + MAX_HOLD_SECONDS

    def can_vouch_for(self, request: LeaseRequest) -> bool:
        """Return False if a grant could conflict with a reservation from before this node's restart."""
        return request.kind != "grant" or not request.seconds or self._clock() >= self._complete_at

    def highest_number(self, room: str, name: str) -> int:
        return max([self.floor, *self._find(room, name)])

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
            if is_taken or self.is_superseded(request) or (request.kind == "grant" and request.number <= self.floor):
                return False
        self._reserve(request, now)
        return True

    def export(self) -> tuple[int, list[LeaseRequest]]:
        """Return the highest fencing number and the running reservations, for `merge` at another node."""
        now, highest, copies = self._clock(), self.floor, []
        for (room, name), lease in self._leases.items():
            for number, each in lease.by_number.items():
                highest = max(highest, number)
                if each.until > now:
                    copies.append(LeaseRequest("copy", room, name, each.holder, number, each.until - now))
        return highest, copies

    def describe(self, room: str, name: str) -> list[LeaseRequest]:
        """Return a lease's reservations for `merge` at any later time. Running ones have their full duration, and others none."""
        now = self._clock()
        return [
            LeaseRequest("copy", room, name, each.holder, number, each.seconds if each.until > now else 0.0)
            for number, each in self._find(room, name).items()
        ]

    def merge(self, highest: int, copies: list[LeaseRequest]) -> None:
        self.floor = max(self.floor, highest)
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
        reservation.seconds = max(request.seconds, reservation.seconds if reservation.until > now else 0.0)
        reservation.until, lease.changed_at = max(reservation.until, now + request.seconds), now
        self.forget_old()

    def forget_old(self) -> None:
        self._forget(self._clock() - REMEMBER_SECONDS)

    def forget_all(self) -> None:
        self._forget(math.inf)

    def _forget(self, changed_before: float) -> None:
        while self._leases and next(iter(self._leases.values())).changed_at < changed_before:
            self.floor = max([self.floor, *self._leases.popitem(last=False)[1].by_number])
