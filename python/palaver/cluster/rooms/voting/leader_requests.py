"""Requests of a room's owner to the cluster's leader, in batches."""

from collections.abc import Callable, Iterable
from dataclasses import dataclass
from functools import partial
from itertools import count
from typing import Final, NamedTuple

from msgspec.structs import replace

from palaver.cluster.links.port import CallSoon, NodeIncarnation
from palaver.cluster.rooms import wire
from palaver.features.leases.reservations import MAX_HOLD_SECONDS, LeaseRequest, LeaseReservations, VoteCallback
from palaver.signaling.message import RateLimiter

TIMEOUT_SECONDS: Final = 4.0
"""Time after which a request without an answer has failed, in seconds."""
GRANT_TIMEOUT_SECONDS: Final = 9.0
"""Time after which a grant that the leader has received has failed, in seconds. A repetition would delay a slow disk."""
RENEWALS_PER_SECOND: Final = 4.0
"""Number of messages per second in which a busy owner renews all its leases."""
RENEWAL_BURST: Final = 20.0


class _Request(NamedTuple):
    lease: LeaseRequest | None
    on_result: VoteCallback
    deadline: float


def _deadline(batch: list[_Request]) -> float:
    has_grant = any(lease and lease.kind == "grant" for lease, *_ in batch)
    return batch[-1].deadline + has_grant * (GRANT_TIMEOUT_SECONDS - TIMEOUT_SECONDS)


@dataclass(eq=False, repr=False, kw_only=True)
class LeaderRequests:
    """Queue of this node's requests, which wait while a leader is elected. The caller must call `tick` regularly."""

    send: Callable[[NodeIncarnation, wire.LeaderRequest], None]
    reservations: LeaseReservations
    soon: CallSoon
    clock: Callable[[], float]

    def __post_init__(self) -> None:
        self._leader: NodeIncarnation | None = None
        self._queued: list[_Request] = []
        self._unanswered: dict[int, list[_Request]] = {}
        self._numbers = count()
        self._renewals = RateLimiter(RENEWALS_PER_SECOND, RENEWAL_BURST)
        self._is_flush_due = False

    def add(self, lease: LeaseRequest | None, on_result: VoteCallback) -> None:
        """Ask the leader to apply a request. None only asks whether the leader has a majority."""
        now = self.clock()
        self._queued.append(_Request(lease, on_result, now + TIMEOUT_SECONDS))
        may_wait = lease is not None and lease.kind == "renew" and lease.seconds >= MAX_HOLD_SECONDS / 2
        if not self._is_flush_due and not (may_wait and self._renewals.admit(now)):
            self._is_flush_due = True
            self.soon(self._flush)

    def set_leader(self, leader: NodeIncarnation | None) -> None:
        if leader != self._leader:
            self._leader = leader
            self._fail_batches([*self._unanswered])
            self.soon(self._flush)

    def fail_all(self) -> None:
        self._fail_batches([*self._unanswered])
        self._fail(self._queued)
        self._queued = []

    def tick(self) -> None:
        if not (self._queued or self._unanswered):
            return
        now = self.clock()
        self._fail_batches([number for number, batch in self._unanswered.items() if _deadline(batch) < now])
        self._fail([request for request in self._queued if request.deadline < now])
        self._queued = [request for request in self._queued if request.deadline >= now]
        if self._queued and not self._renewals.admit(now):
            self._flush()

    def _flush(self) -> None:
        """Send the queued requests. Those that need no disk travel apart, unless they would overtake another one."""
        self._is_flush_due = False
        if self._leader is None:
            return
        queued, self._queued = self._queued, []
        changed = {(lease.room, lease.name) for lease, *_ in queued if lease and lease.kind != "renew"}
        batches: dict[bool | None, list[_Request]] = {}
        for request in queued:
            needs_disk = None if request.lease is None else (request.lease.room, request.lease.name) in changed
            batches.setdefault(needs_disk, []).append(request)
        for batch in batches.values():
            self._unanswered[number := next(self._numbers)] = batch
            self.send(self._leader, wire.LeaderRequest(number, [lease for lease, *_ in batch if lease]))

    def handle_reply(self, reply: wire.LeaderReply) -> None:
        batch = self._unanswered.pop(reply.number, [])
        if reply.verdicts is None:
            self._fail(batch)
            return
        verdicts = iter(reply.verdicts)
        for request in batch:
            verdict = next(verdicts) if request.lease else wire.LeaseVerdict(True)
            # Only the leader hears of releases, so this node keeps the rivals' numbers, but not their times.
            self.reservations.merge(0, [replace(rival, seconds=0.0) for rival in verdict.rivals])
            request.on_result(verdict.is_accepted, verdict.highest_number)

    def _fail_batches(self, numbers: Iterable[int]) -> None:
        for number in numbers:
            self._fail(self._unanswered.pop(number))

    def _fail(self, requests: Iterable[_Request]) -> None:
        for request in requests:
            self.soon(partial(request.on_result, False, 0))
