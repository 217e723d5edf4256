"""Handler of `claim` and `release`. Moderators may release the leases of others."""

from collections import deque
from collections.abc import Callable, Generator, Mapping
from functools import partial
from typing import Final, Protocol

from msgspec import Struct
from msgspec.structs import replace

from palaver.features.leases.reservations import MAX_HOLD_SECONDS, LeaseRequest
from palaver.features.leases.table import MAX_LEASES, LeaseHost, RoomLeases, held_leases
from palaver.protocol.errors import ExceededLimit, ProtocolError
from palaver.protocol.methods.lease import ClaimLease, ClaimResult, Lease, Release
from palaver.protocol.methods.producer import ChangedFlagResult
from palaver.rooms.participant import Participant
from palaver.rooms.room import Room
from palaver.signaling.admission import require_moderator, require_publishing
from palaver.signaling.message import HandlerMethod, Message, Resume, Wait

RETRY_MS: Final = 1_000
"""Retry delay for a claim that no majority has accepted, in ms."""
MAX_WAIT_SECONDS: Final = MAX_HOLD_SECONDS + 1
"""Time for which a claim is repeated, in seconds. Outlasts the reservation for a former holder."""
PAUSE_SECONDS: Final = 0.05
"""Time between two attempts of a claim, in seconds."""
MAX_QUEUED: Final = 8
"""Maximum number of a client's requests about one lease that wait behind its claim."""

type Attempts[T] = Generator[Callable[[Callable[[], None]], object], None, T]
"""Generator that handles a request. It waits by yielding a function, which must later call its argument to continue."""


class LeaseVoters(Protocol):
    """Majority of a cluster, as far as leases need it."""

    def why_no_majority(self) -> str:
        """Return why this node cannot win a vote on a lease, or an empty string if it reaches a majority of its cluster."""

    def why_no_grants(self) -> str:
        """Return why no new lease can be granted, or an empty string. Unlike a renewal, a grant also needs the voters' disks."""

    def vote(self, request: LeaseRequest, on_result: Callable[[bool, int], None] | None) -> None:
        """Send the cluster's majority a request that this node has applied to its own reservations.

        `on_result` gets whether a majority has accepted the request, and the highest fencing number that a voter has seen.
        """


class LeaseHandler:
    """Handler that grants and renews a lease once a majority of the cluster has reserved it. A single node is a majority."""

    def __init__(self, leases: LeaseHost, cluster: LeaseVoters | None) -> None:
        self._leases, self._sessions, self._reservations = leases, leases.sessions, leases.reservations
        self._cluster = cluster
        self._voting: set[tuple[str, str]] = set()
        """Rooms and names of the leases with a running vote. A second claim would outbid the first one's fencing number."""
        self._queues: dict[tuple[str, str], deque[tuple[Attempts[Struct], Resume]]] = {}
        """Waiting requests by session id and lease, in order, so that a `release` does not overtake its `claim`."""

    @property
    def routes(self) -> Mapping[str, HandlerMethod]:
        return {"claim": self.claim, "release": self.release}

    def claim(self, message: Message, params: ClaimLease) -> Struct | Wait:
        """Grant a free lease to the caller, or extend the caller's own lease, which keeps its fencing token.

        Raise ProtocolError held, not_found, limit, or unavailable without a majority.
        """
        return self._run(message, params.name, self._claim(message, params))

    def release(self, message: Message, params: Release) -> Struct | Wait:
        """End a lease. Only its holder can also end its reservation, and may do so after the lease has ended."""
        return self._run(message, params.name, self._release(message, params))

    def _claim(self, message: Message, params: ClaimLease) -> Attempts[ClaimResult]:
        sessions, reservations, name = self._sessions, self._reservations, params.name
        seconds = min(MAX_HOLD_SECONDS, (params.ttl_ms or 0) / 1000)
        while True:
            room, actor, lease = self._check_claim(message, params)
            number = lease.number if lease else self._next_number(room, name)
            request = LeaseRequest(
                "renew" if lease else "grant", room.id, name, actor.session.session_id, number, seconds
            )
            if lease is not None and reservations.is_superseded(request):  # by another owner of the room
                room.part(RoomLeases).end(name, "expired")
                room.deliver()
                continue
            self._require_disks(request)
            if (room.id, name) not in self._voting and reservations.apply(request):
                is_granted = False
                try:
                    is_won = yield from self._vote(request)
                    is_granted = is_won and self._check_claim(message, params) == (room, actor, lease)
                finally:
                    if lease is None and not is_granted:
                        self._leases.announce(replace(request, kind="withdraw"))
                if is_granted:
                    leases = room.part(RoomLeases)
                    if lease is None:
                        leases.grant(name, Lease(actor.peer, number), by=actor.peer)
                    leases.set_expiry(name, params.ttl_ms and sessions.now() + params.ttl_ms / 1000)
                    leases.expire()
                    return ClaimResult(number)
            if sessions.now() > message.now + MAX_WAIT_SECONDS:
                self._require_disks(request)
                cause = "the cluster has not confirmed the lease in time, or has reserved it for another holder"
                raise ProtocolError("unavailable", cause, after_ms=RETRY_MS)
            yield partial(sessions.timers.call_at, sessions.now() + PAUSE_SECONDS, room=room.id)

    def _require_disks(self, request: LeaseRequest) -> None:
        if request.kind == "grant" and self._cluster is not None and (cause := self._cluster.why_no_grants()):
            raise ProtocolError("unavailable", f"{cause} (palaver doctor)", after_ms=RETRY_MS)

    def _next_number(self, room: Room, name: str) -> int:
        """Return a new fencing token. The time in microseconds keeps the tokens rising after all nodes have forgotten them."""
        known = max(room.last_number, self._reservations.highest_number(room.id, name))
        return max(known + 1, int(self._sessions.wall() * 1e6))

    def _check_claim(self, message: Message, params: ClaimLease) -> tuple[Room, Participant, Lease | None]:
        """Return the caller's room and participant, and the lease if the caller holds it. Raise ProtocolError."""
        room, actor = message.room_and_participant
        require_publishing(actor.grants, actor.role, "data")
        if actor.session.sink is not message.caller.connection:
            raise ProtocolError("unavailable", "the socket has closed; repeat the request on the next one")
        if self._cluster is not None and (cause := self._cluster.why_no_majority()):
            advice = "leases need a majority: repair or start the missing nodes, as `palaver doctor` advises"
            raise ProtocolError("unavailable", f"{cause}; {advice}", after_ms=RETRY_MS)
        lease = held_leases(room).get(params.name)
        if params.number is not None and lease != Lease(actor.peer, params.number):
            raise ProtocolError("not_found", "you do not hold this lease under this number", path="$.number")
        if lease is None:
            if len(held_leases(room)) >= MAX_LEASES:
                limit = ExceededLimit("leases", MAX_LEASES)
                raise ProtocolError("limit", f"a room can have at most {MAX_LEASES} leases", path="$.name", limit=limit)
            self._sessions.capacity.check_listing(room, actor)
        elif lease.peer != actor.peer:
            raise ProtocolError("held", holder=lease.peer, number=lease.number)
        return room, actor, lease

    def _vote(self, request: LeaseRequest) -> Attempts[bool]:
        """Return whether a majority has reserved the lease, and no later grant has become known meanwhile."""
        if self._cluster is None:
            return self._reservations.can_vouch_for(request)
        results: list[bool] = []
        waiters: list[Callable[[], None]] = []

        def on_result(is_won: bool, highest_number: int) -> None:
            if not is_won and request.kind == "grant":
                self._reservations.merge(highest_number, [])
            results.append(is_won)
            for resume in waiters:
                self._sessions.turns.call(request.room, resume)

        self._cluster.vote(request, on_result)
        if not results:
            self._voting.add((request.room, request.name))
            yield waiters.append
            self._voting.discard((request.room, request.name))
        return results[0] and not self._reservations.is_superseded(request)

    def _release(self, message: Message, params: Release) -> Attempts[ChangedFlagResult]:
        yield from ()
        room, actor = message.room_and_participant
        lease = held_leases(room).get(params.name)
        if lease is not None and params.number not in (None, lease.number):
            lease = None
        if lease is not None and lease.peer != actor.peer:
            require_moderator(actor.role)
        self._leases.end_reservation(room, actor, params.name, params.number)
        if lease is not None:
            room.part(RoomLeases).end(params.name, "released", by=actor.peer)
        return ChangedFlagResult(lease is not None)

    # --- order of a client's requests ---

    def _run(self, message: Message, name: str, attempts: Attempts[Struct]) -> Struct | Wait:
        """Return the result of a request at once if it needs no wait, and no earlier request about the lease waits."""
        key = message.session.session_id, name
        if (queue := self._queues.get(key)) is not None:
            if len(queue) > MAX_QUEUED:
                raise ProtocolError("unavailable", "too many of your requests wait for this lease", after_ms=RETRY_MS)
            return Wait(lambda resume: queue.append((attempts, resume)))
        try:
            pause = next(attempts)
        except StopIteration as end:
            result: Struct = end.value
            return result

        def begin(resume: Resume) -> None:
            self._queues[key] = deque([(attempts, resume)])
            pause(partial(self._continue, key))

        return Wait(begin)

    def _continue(self, key: tuple[str, str]) -> None:
        queue = self._queues[key]
        while queue:
            attempts, resume = queue[0]
            try:
                next(attempts)(partial(self._continue, key))
            except StopIteration as end:
                resume(_returning(end.value))
            except Exception as error:
                resume(_returning(error))
            else:
                return
            queue.popleft()
        del self._queues[key]


def _returning[T](outcome: T) -> Callable[[], T]:
    return lambda: outcome
