"""Records of the open rooms at all nodes and on their disks, which are kept only while `rooms.auto_create` is off.

A room's owner writes the record, renews it, and deletes it when the room ends. A record without a room thus means that a stop or
a failure has interrupted the room, and that a join may open it again.
"""

from dataclasses import dataclass
from functools import partial
from typing import Final

from palaver.records.record_kinds import OPEN_ROOM_KIND
from palaver.records.replicated_store import ReplicatedEntryStore, VersionedEntry
from palaver.records.rule_store import OUTAGE_SECONDS, RENEW_SECONDS
from palaver.records.write_queue import Change
from palaver.rooms.reserved import REGISTRY
from palaver.rooms.room import Room
from palaver.rooms.session_manager import SessionManager
from palaver.rooms.timers import Timer

RESTORE_SECONDS: Final = 1.0
"""Delay before the owner restores a deleted record, in seconds. Meanwhile, the deletion of the room itself can complete."""


@dataclass(eq=False, repr=False)
class OpenRoomStore:
    """Keeper of the records. The caller must `follow` each room that it takes over, and all rooms when the setting changes."""

    store: ReplicatedEntryStore
    sessions: SessionManager

    def __post_init__(self) -> None:
        self._renewals: dict[str, Timer] = {}
        self.store.subscribe(OPEN_ROOM_KIND, self._on_entry)
        self.sessions.close_listeners.append(self._on_close)

    def has(self, id: str) -> bool:
        entry = self.store.get(OPEN_ROOM_KIND, id)
        return entry is not None and entry.is_active(self.sessions.wall())

    def follow(self, id: str) -> None:
        """Write the record of a room now, and renew it for as long as the room is open at this node."""
        self.release(id)
        if not self.sessions.settings.rooms.auto_create and id in self.sessions.rooms and not id.startswith(REGISTRY):
            until = self.sessions.wall() + RENEW_SECONDS + OUTAGE_SECONDS
            self.store.write_behind([VersionedEntry(OPEN_ROOM_KIND, id, 0, until)])
            self._renew_after(id, RENEW_SECONDS)

    def release(self, id: str) -> None:
        """Stop following a room. Its record remains until it expires, even if the room closes."""
        if (timer := self._renewals.pop(id, None)) is not None:
            timer.cancel()

    def drop(self, id: str) -> Change[None]:
        """Delete the record of a room, if any. Raise ProtocolError unavailable."""
        return self.store.drop(OPEN_ROOM_KIND, id)

    def _renew_after(self, id: str, seconds: float) -> None:
        self.release(id)
        self._renewals[id] = self.sessions.timers.call_at(self.sessions.now() + seconds, partial(self.follow, id))

    def _on_entry(self, entry: VersionedEntry) -> None:
        if entry.gone and entry.id in self._renewals:  # a copy on the other side of a partition may have ended
            self._renew_after(entry.id, RESTORE_SECONDS)

    def _on_close(self, room: Room) -> None:
        is_followed = room.id in self._renewals
        self.release(room.id)
        if is_followed and not self.sessions.capacity.is_ending(room.id):
            self.store.write_behind([VersionedEntry(OPEN_ROOM_KIND, room.id, 0, self.sessions.wall(), gone=True)])
