"""Leases of one room: their replicated table, their expiry, and their merge after a partition."""

from functools import partial
from typing import Any, Final, Protocol

from msgspec import UNSET, Struct
from msgspec.structs import replace

from palaver.features.leases.reservations import LeaseRequest, LeaseReservations
from palaver.protocol import events
from palaver.protocol.methods.lease import Lease
from palaver.protocol.methods.session import RoomProperties
from palaver.rooms.observer import EXTERNAL_ACTOR, LeaveReason, RemovalCause
from palaver.rooms.participant import Participant
from palaver.rooms.parts import RoomCopy, RoomPart
from palaver.rooms.room import Room
from palaver.rooms.session_manager import SessionManager
from palaver.rooms.timers import Timer

DISCONNECTED_LEASE_SECONDS: Final = 0.8
"""Time that a disconnected participant keeps a lease, in seconds. Chosen so that the others learn of the loss within a second."""
MAX_LEASES: Final = 100
"""Maximum number of leases per room. Every join result contains the whole list."""


class LeaseTable(Struct, omit_defaults=True):
    """Leases of a room: named locks with a fencing token, which one participant holds at a time."""

    held: dict[str, Lease] = {}
    ends: dict[str, float] = {}
    """Expiry time by lease name, on this node's monotonic clock. Leases without an expiry end with their holder's connection."""
    last: int = 0
    """`Room.issued_number`. Only set in a record."""
    ended: dict[str, int] = {}
    """Fencing token of the latest holder of each free lease, so that a merge does not bring a lease back. Has the MAX_LEASES
    leases that have ended last."""

    def record_end(self, name: str, number: int) -> None:
        self.ended[name] = max(number, self.ended.pop(name, 0))
        if len(self.ended) > MAX_LEASES:
            del self.ended[next(iter(self.ended))]

    def held_by(self, peer: str) -> list[str]:
        return [name for name, lease in self.held.items() if lease.peer == peer]

    def end_at(self, name: str, when: float | None) -> None:
        self.ends.pop(name, None)
        if when is not None:
            self.ends[name] = when

    def expired(self, now: float) -> list[str]:
        return [name for name, ends in self.ends.items() if ends <= now]

    @property
    def next_expiry(self) -> float | None:
        return min(self.ends.values(), default=None)

    def shift_clock(self, offset: float) -> LeaseTable:
        """Return a copy with `offset` seconds added to the expiry times, for the clock of another node."""
        return replace(self, ends={name: ends + offset for name, ends in self.ends.items()})


class LeaseHost(Protocol):
    """Members of the feature that the handler and a room's leases need."""

    sessions: SessionManager
    reservations: LeaseReservations

    def announce(self, request: LeaseRequest) -> None: ...

    def end_reservation(self, room: Room, participant: Participant, name: str, number: int | None) -> None: ...


def held_leases(room: Room) -> dict[str, Lease]:
    """Return the leases that are held in a room, by name. The caller must not change the result."""
    leases = room.find_part(RoomLeases)
    return {} if leases is None else leases.table.held


class RoomLeases(RoomPart):
    """Leases of one room. Each ends with its time, or with its holder's connection or right to publish data."""

    def __init__(self, room: Room, feature: LeaseHost) -> None:
        super().__init__(room, feature)
        self.table = LeaseTable()
        self._host, self._sessions = feature, feature.sessions
        self._timer: Timer | None = None
        for peer in room.dispatcher.disconnected:  # a merge can give them leases
            self.on_suspend(room.participants[peer])

    def grant(self, name: str, lease: Lease, by: str | None = None) -> None:
        """Give a free lease to the holder for whom a majority has reserved it."""
        room = self.room
        room.list_participant(room.participants[lease.peer])
        self.table.held[name], room.issued_number = lease, max(room.issued_number, lease.number)
        self.table.ended.pop(name, None)
        room.version += 1
        room.mark_changed(lease.peer)
        room.notify(events.LeaseTaken(name, lease.peer, lease.number), but=by)

    def set_expiry(self, name: str, when: float | None) -> None:
        """Set when a lease ends. The caller must then call `expire`."""
        self.table.end_at(name, when)
        self.room.mark_changed(self.table.held[name].peer)

    def end(self, name: str, reason: events.LeaseEnd, by: str | None = None, *, is_final: bool = True) -> None:
        """End a lease. Unless `is_final`, the lease may continue in the room's copy on the other side of a partition."""
        room, lease = self.room, self.table.held.pop(name)
        self.table.record_end(name, lease.number if is_final else lease.number - 1)
        self.table.end_at(name, None)
        room.version += 1
        room.mark_changed(lease.peer)
        actor = by and room.dispatcher.visible_actor(by)
        room.notify(events.LeaseEnded(name, lease.peer, lease.number, reason, actor), but=by)

    def _end_all_of(self, peer: str, reason: events.LeaseEnd) -> None:
        for name in self.table.held_by(peer):
            self.end(name, reason)

    def expire(self) -> None:
        """End expired leases, and schedule the next check."""
        for name in self.table.expired(self._sessions.now()):
            self.end(name, "expired")
        self.close()
        if (when := self.table.next_expiry) is not None:
            self._timer = self._sessions.timers.call_at(when, self.expire, self.room.id)

    def close(self) -> None:
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None

    # --- participants ---

    def keeps_listed(self, participant: Participant) -> bool:
        return bool(self.table.held_by(participant.peer))

    def on_suspend(self, participant: Participant) -> None:
        session, sessions = participant.session, self._sessions
        when = min(session.lost_at, sessions.now()) + DISCONNECTED_LEASE_SECONDS
        end = partial(self._end_all_of, participant.peer, "disconnected")
        session.timers.append(sessions.timers.call_at(when, end, self.room.id))

    def on_data_forbidden(self, participant: Participant) -> None:
        self._end_all_of(participant.peer, "forbidden")

    def before_leave(self, participant: Participant, reason: LeaveReason, cause: RemovalCause | None) -> None:
        """End the reservations of a holder who leaves voluntarily. Any other holder may still be using its leases."""
        for name in self.table.held_by(participant.peer) if reason == "left" else ():
            self._host.end_reservation(self.room, participant, name, None)

    def on_clear(self, participant: Participant) -> None:
        self._end_all_of(participant.peer, "left")

    def describe_room(self, properties: RoomProperties) -> None:
        properties.leases = dict(self.table.held) or UNSET

    # --- replication ---

    def save(self) -> dict[str, Any]:
        return {"leases": replace(self.table, last=self.room.issued_number)}

    @staticmethod
    def is_in(record: Any) -> bool:
        return bool(record.leases.held or record.leases.ended)

    def restore(self, copy: RoomCopy) -> None:
        self.table = copy.record.leases.shift_clock(copy.clock_offset)

    def resume(self) -> None:
        self.expire()

    def finish_merge(self, copy: RoomCopy) -> None:
        """Merge the leases of both copies. The highest fencing token of each lease wins, unless either side has ended it."""
        local, remote = self.table, copy.record.leases.shift_clock(copy.clock_offset)
        for name in sorted({*remote.held, *remote.ended}):
            ours, theirs, expiry = local.held.get(name), remote.held.get(name), remote.ends.get(name)
            number = remote.ended[name] if theirs is None else theirs.number
            if ours is not None and ours == theirs:
                if name in local.ends:
                    self.set_expiry(name, expiry and max(expiry, local.ends[name]))
                continue
            if ours is not None and ours.number > number:
                continue
            is_new = number > local.ended.get(name, 0) and (expiry is None or expiry > self._sessions.now())
            if ours is not None:
                self.end(name, "released", by=EXTERNAL_ACTOR)
            if theirs is not None and is_new and theirs.peer in self.room.participants:
                self.grant(name, theirs)
                self.set_expiry(name, expiry)
            else:
                local.record_end(name, number)
        self.expire()
