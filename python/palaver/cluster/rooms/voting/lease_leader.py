"""The leader's part in leases: it reserves them, and logs what its successor must know."""

from collections import deque
from collections.abc import Callable, Iterable
from dataclasses import dataclass
from functools import partial
from typing import Final

import msgspec

from palaver.cluster.rooms import wire
from palaver.cluster.rooms.voting.raft_log import RaftLog, ResultCallback
from palaver.features.leases.reservations import LeaseRequest, LeaseReservations

FLOOR_KEY: Final = "floor"
"""Key in the log's map for the fencing number that covers all forgotten leases. Any other key is a room and a name, as JSON."""
SWEEP_SECONDS: Final = 1.0
"""Interval at which expired reservations are logged, in seconds. A new leader would count them anew."""
MAX_WAITING: Final = 10_000
"""Maximum number of replies that wait for failed disks. The oldest are dropped, and their requests time out."""

LeaseKey = tuple[str, str]
Reply = Callable[[wire.LeaderReply], None]


@dataclass(eq=False, repr=False, kw_only=True)
class LeaseLeader:
    """Decider of all leases during one term. The caller must replace this object once `is_closed`, and call `tick` regularly.

    A reply waits until a majority has answered a later message, and until the log has the holders, numbers and durations that the
    reply depends on. An ordinary renewal changes none of these, so it needs no disk.
    """

    log: RaftLog
    reservations: LeaseReservations
    clock: Callable[[], float]
    doubtful_until: float
    """Time until which a lease may run that the log lacks."""

    def __post_init__(self) -> None:
        self.term = self.log.leader_term
        self.is_closed = False
        self._early: deque[ResultCallback] | None = deque(maxlen=MAX_WAITING)
        """Requests that wait until the log has been read. None afterwards."""
        self._logged: dict[LeaseKey, list[LeaseRequest]] = {}
        """Reservations that the log will have once all writes have ended."""
        self._unwritten: set[LeaseKey] = set()
        self._writing: set[LeaseKey] | None = None
        self._after_next_write: deque[ResultCallback] = deque(maxlen=MAX_WAITING)
        self._after_next_confirmation: list[ResultCallback] = []
        self._is_confirming = False
        self._next_sweep_at = 0.0
        self.log.confirm(self.term, self._load)

    def _load(self, is_confirmed: bool) -> None:
        """Count every logged reservation anew, because the previous leader may have renewed it until now."""
        if self.is_closed or not is_confirmed:
            self.close()
            return
        values = self.log.values()
        self.reservations.merge(int(values.pop(FLOOR_KEY, 0)), [])
        for value in values.values():
            copies = msgspec.json.decode(value, type=list[LeaseRequest])
            self._logged[copies[0].room, copies[0].name] = copies
            self.reservations.merge(0, copies)
        early, self._early = self._early or (), None
        _call_all(early, True)

    def close(self) -> None:
        """Refuse the waiting requests, which their senders then repeat."""
        waiting = [*(self._early or ()), *self._after_next_write, *self._after_next_confirmation]
        self.is_closed, self._early, self._after_next_write, self._after_next_confirmation = True, None, deque(), []
        _call_all(waiting, False)

    def tick(self) -> None:
        if self._logged and not self.is_closed and (now := self.clock()) >= self._next_sweep_at:
            self._next_sweep_at = now + SWEEP_SECONDS
            self.reservations.forget_old()
            for key in [*self._logged]:
                self._note_change(key)
            self._write()

    def handle(self, request: wire.LeaderRequest, reply: Reply) -> None:
        if self.is_closed:
            reply(wire.LeaderReply(request.number, None))
            return
        if self._early is not None:
            self._early.append(lambda is_loaded: self.handle(request, reply))
            return
        verdicts = [self._decide(lease) for lease in request.leases]
        keys = {(lease.room, lease.name) for lease in request.leases}
        for key in keys:
            self._note_change(key)

        def finish(has_majority: bool) -> None:
            reply(wire.LeaderReply(request.number, verdicts if has_majority else None))

        pending = {key for key in keys if key in self._unwritten or key in (self._writing or ())}
        if pending and (pending == keys or any(lease.kind != "renew" for lease in request.leases)):
            self._after_next_write.append(finish)
        else:
            # A renewal that needs the disk must not delay the others. Its owner repeats it.
            for position, lease in enumerate(request.leases):
                if (lease.room, lease.name) in pending and verdicts[position].is_accepted:
                    verdicts[position] = wire.LeaseVerdict(False)
            self._after_next_confirmation.append(finish)
            self._confirm()
        self._write()

    def _decide(self, lease: LeaseRequest) -> wire.LeaseVerdict:
        reservations = self.reservations
        may_conflict = lease.kind == "grant" and lease.seconds and self.clock() < self.doubtful_until
        if not may_conflict and reservations.apply(lease):
            return wire.LeaseVerdict(True)
        rivals = reservations.describe(lease.room, lease.name) if lease.kind == "renew" else []
        return wire.LeaseVerdict(False, reservations.highest_number(lease.room, lease.name), rivals)

    def _note_change(self, key: LeaseKey) -> None:
        copies = self.reservations.describe(*key)
        if copies != self._logged.get(key, []):
            self._unwritten.add(key)
            self._logged[key] = copies
            if not copies:
                del self._logged[key]

    def _write(self) -> None:
        if self._writing is not None or self.is_closed or not (self._unwritten or self._after_next_write):
            return
        self._writing, self._unwritten = self._unwritten, set()
        waiting = [*self._after_next_write]
        self._after_next_write.clear()
        changes = {_to_json(key): _to_json(self._logged[key]) if key in self._logged else None for key in self._writing}
        changes[FLOOR_KEY] = str(self.reservations.floor)
        self.log.write(self.term, changes, partial(self._end_write, waiting))

    def _end_write(self, waiting: list[ResultCallback], is_committed: bool) -> None:
        self._writing = None
        if not is_committed:  # the content of the log is unknown now
            self.close()
        _call_all(waiting, is_committed)
        self._write()

    def _confirm(self) -> None:
        if self._after_next_confirmation and not self._is_confirming:
            waiting, self._after_next_confirmation, self._is_confirming = self._after_next_confirmation, [], True
            self.log.confirm(self.term, partial(self._end_confirmation, waiting))

    def _end_confirmation(self, waiting: list[ResultCallback], is_confirmed: bool) -> None:
        self._is_confirming = False
        _call_all(waiting, is_confirmed)
        self._confirm()


def _call_all(callbacks: Iterable[ResultCallback], has_succeeded: bool) -> None:
    for callback in callbacks:
        callback(has_succeeded)


def _to_json(value: object) -> str:
    return msgspec.json.encode(value).decode()
