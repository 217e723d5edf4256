"""Leases: named locks of a room that one participant holds at a time. Moderators may release those of others."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Final

from palaver.protocol.errors import ExceededLimit, ProtocolError
from palaver.protocol.methods.lease import ClaimLease, ClaimResult, Release
from palaver.protocol.methods.producer import ChangedFlagResult
from palaver.rooms.room import MAX_LEASES
from palaver.rooms.session_manager import SessionManager
from palaver.signaling.admission import require_moderator, require_publishing
from palaver.signaling.message import Message
from palaver.signaling.router import HandlerMethod

RETRY_MS: Final = 2_000
"""Retry delay for a lease that is refused because this node is in the minority of a network partition, in ms."""


class LeaseHandler:
    def __init__(self, sessions: SessionManager, is_minority: Callable[[], bool]) -> None:
        """Create the handler. `is_minority` returns whether this node reaches fewer than half of the cluster's nodes."""
        self._sessions = sessions
        self._is_minority = is_minority

    @property
    def routes(self) -> Mapping[str, HandlerMethod]:
        return {"claim": self.claim, "release": self.release}

    def claim(self, message: Message, params: ClaimLease) -> ClaimResult:
        """Grant a free lease to the caller, or extend the caller's own lease, which keeps its fencing token.

        Raise ProtocolError held, limit, or unavailable on the smaller side of a network partition, because the lease
        may have a holder on the other side.
        """
        room, actor = message.room_and_participant
        require_publishing(actor.grants, actor.role, "data")
        lease = room.leases.held.get(params.name)
        if params.number is not None and (lease is None or (lease.peer, lease.number) != (actor.peer, params.number)):
            raise ProtocolError("not_found", "you do not hold this lease under this number", path="$.number")
        if lease is None:
            if self._is_minority():
                raise ProtocolError(
                    "unavailable", "this node reaches fewer than half of its cluster", after_ms=RETRY_MS
                )
            if len(room.leases.held) >= MAX_LEASES:
                raise ProtocolError(
                    "limit",
                    f"a room can have at most {MAX_LEASES} leases",
                    path="$.name",
                    limit=ExceededLimit("leases", MAX_LEASES),
                )
            self._sessions.capacity.check_listing(room, actor)
            lease = room.lease(params.name, actor.peer, by=actor.peer)
        elif lease.peer != actor.peer:
            raise ProtocolError("held", holder=lease.peer, number=lease.number)
        room.set_lease_expiry(params.name, None if params.ttl_ms is None else message.now + params.ttl_ms / 1000)
        self._sessions.room_timers.expire_leases(room)
        return ClaimResult(lease.number)

    def release(self, message: Message, params: Release) -> ChangedFlagResult:
        room, actor = message.room_and_participant
        lease = room.leases.held.get(params.name)
        if lease is None or params.number not in (None, lease.number):
            return ChangedFlagResult(False)
        if lease.peer != actor.peer:
            require_moderator(actor.role)
        room.end_lease(params.name, "released", by=actor.peer)
        return ChangedFlagResult(True)
