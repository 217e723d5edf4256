"""Records of why sessions have ended, at all nodes and on their disks, so that no client undoes an end by reconnecting.

Only decisions are recorded: joins, leaves and timeouts write nothing. A closed room has one record for all its sessions, also
for those that had expired before. The records are tombstones of the entry store.
"""

from collections.abc import Callable
from dataclasses import dataclass
from functools import partial
from typing import Final

import msgspec
from msgspec import Struct

from palaver.protocol.close_codes import CloseCode
from palaver.protocol.events import YouMoved
from palaver.records.record_kinds import KINDS, SESSION_ENDS_KIND
from palaver.records.replicated_store import ReplicatedEntryStore, VersionedEntry
from palaver.rooms.room import Room
from palaver.rooms.session import SignalingSession

MAX_ENDS: Final = 8
"""Maximum number of ends in the record of one identity in one room, so that no client can displace the records of others."""


class SessionEnd(Struct, frozen=True, omit_defaults=True):
    """Close code and close reason that a client may have missed, as part of a stored entry. A new field needs a default."""

    code: int
    text: str
    move: YouMoved | None = None
    tickets: tuple[str, ...] = ()
    epoch: int = 0
    """Epoch of a closed room."""
    joined_before: int = 0
    """For the kick of a peer without a session, whose tickets are unknown: its time, in milliseconds since the Unix epoch."""
    rank: int = 0
    """Rank of the author of such a kick, which keeps only lower ranks from returning."""


@dataclass(eq=False, repr=False)
class SessionEnds:
    """Keeper of the records of ended sessions and closed rooms."""

    store: ReplicatedEntryStore
    wall: Callable[[], float]

    def record(self, session: SignalingSession, code: int, text: str, move: YouMoved | None = None) -> None:
        """Record the end of a session that is still in its room. Encoders and players cannot resume, and need no record."""
        if (participant := session.participant) is not None and not participant.media_session:
            id = f"{session.room_id}\n{participant.identity}"
            tickets = session.ticket, session.previous_ticket
            self._write(id, [SessionEnd(int(code), text, move, tickets), *self._read(id)][:MAX_ENDS])

    def record_seatless(self, room: str, identity: str, code: int, text: str, rank: int) -> None:
        """Record the kick of a peer who has lost the session, but is still connected to other peers."""
        id, end = f"{room}\n{identity}", SessionEnd(int(code), text, joined_before=int(self.wall() * 1000), rank=rank)
        self._write(id, [end, *self._read(id)][:MAX_ENDS])

    def record_closed(self, room: Room, text: str) -> None:
        self._write(room.id, [SessionEnd(CloseCode.ROOM_CLOSED, text, epoch=room.log.epoch)])

    def find(self, room: str, identity: str, ticket: str, epoch: int | None = None) -> SessionEnd | None:
        """Return what has ended the session of a ticket, or else its room of this `epoch`. None if nothing is recorded.

        Raise ProtocolError unavailable if a record is unreadable.
        """
        get = partial(self.store.get_reliably, SESSION_ENDS_KIND)
        ends = [end for end in self._decode(get(f"{room}\n{identity}")) if ticket in end.tickets]
        if not ends and epoch is not None:
            ends = [end for end in self._decode(get(room)) if epoch <= end.epoch]
        return ends[0] if ends else None

    def find_seatless(self, room: str, identity: str, joined_at: int, rank: int) -> SessionEnd | None:
        """Return the kick that has hit a client of this rank after it had lost its session of `joined_at`, or None."""
        ends = self._read(f"{room}\n{identity}")
        return next((end for end in ends if joined_at < end.joined_before and rank < end.rank), None)

    def has_ended_since(self, room: str, identity: str, since: float) -> bool:
        """Return whether an identity was kicked or moved after `since`, in seconds since the Unix epoch."""
        entry = self.store.get(SESSION_ENDS_KIND, f"{room}\n{identity}")
        is_removal = any(end.code != CloseCode.REPLACED for end in self._decode(entry)[:1])
        return entry is not None and is_removal and entry.end > since

    def _read(self, id: str) -> list[SessionEnd]:
        return self._decode(self.store.get(SESSION_ENDS_KIND, id))

    def _decode(self, entry: VersionedEntry | None) -> list[SessionEnd]:
        if entry is None or entry.end + KINDS[SESSION_ENDS_KIND].lifetime <= self.wall():
            return []
        return msgspec.msgpack.decode(entry.body, type=list[SessionEnd])

    def _write(self, id: str, ends: list[SessionEnd]) -> None:
        self.store.write_behind(
            [VersionedEntry(SESSION_ENDS_KIND, id, 0, self.wall(), True, msgspec.msgpack.encode(ends))]
        )
