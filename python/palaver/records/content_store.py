"""Content of interrupted meetings as records at all nodes: the kept messages, and what features save at a stop.

Content changes too often to be recorded like rules, so it is only saved when its room closes or its node stops. It is also more
private than rules: it waits for some minutes at most, and the room that takes it deletes the record.
"""

import logging
from dataclasses import dataclass
from typing import Final

import msgspec
from msgspec import Struct
from msgspec.structs import replace

from palaver.protocol.events import Message
from palaver.records.record_kinds import MEETING_END_KIND, ROOM_CONTENT_KIND
from palaver.records.replicated_store import ReplicatedEntryStore, VersionedEntry
from palaver.records.write_queue import Change
from palaver.rooms.reserved import REGISTRY
from palaver.rooms.rights import is_anonymous
from palaver.rooms.room import Room
from palaver.rooms.session_manager import SessionManager

log = logging.getLogger(__name__)


class RoomContent(Struct, frozen=True):
    """Body of a record. A new field needs a default."""

    saved_at: float = 0.0
    messages: list[Message] = []
    parts: dict[str, bytes] = {}
    """Results of `RoomPart.save_at_stop`."""


NO_CONTENT: Final = RoomContent()


@dataclass(eq=False, repr=False)
class ContentStore:
    """Keeper of the records of content. The caller must `restore` each room that opens or is taken over."""

    store: ReplicatedEntryStore
    sessions: SessionManager
    is_stopping: bool = False
    """Whether this node has saved its rooms, which must therefore not take their records."""

    def __post_init__(self) -> None:
        self.store.subscribe(ROOM_CONTENT_KIND, self._on_entry)

    def has(self, id: str) -> bool:
        entry = self.store.get(ROOM_CONTENT_KIND, id)
        return entry is not None and entry.is_active(self.sessions.wall())

    def find(self, id: str) -> RoomContent:
        """Return the content with which a closed room would reopen, or NO_CONTENT."""
        if (entry := self.store.get(ROOM_CONTENT_KIND, id)) is None or not entry.is_active(self.sessions.wall()):
            return NO_CONTENT
        try:
            return msgspec.msgpack.decode(entry.body, type=RoomContent)
        except msgspec.DecodeError as error:  # written by a newer release
            log.warning("the saved messages of a room cannot be read", extra={"room": id, "reason": str(error)})
            return NO_CONTENT

    def save(self, room: Room, until: float, *, with_parts: bool) -> None:
        """Record the content of a room, if it has any, until the Unix time `until`."""
        if until <= self.sessions.wall() or room.id.startswith(REGISTRY):
            return
        saved = [part.save_at_stop() for part in room.parts] if with_parts else []
        parts = {name: state for states in saved for name, state in states.items()}
        # Anonymous clients must not fill the disks of all nodes.
        messages = [kept for kept in room.messages.retained.messages.values() if not is_anonymous(kept.identity)]
        if messages or parts:
            self._put(room.id, RoomContent(self.sessions.wall(), messages, parts), until)

    def restore(self, room: Room) -> None:
        """Give an open room the content of its record, and delete the record."""
        if self.is_stopping or (content := self.find(room.id)) is NO_CONTENT:
            return
        self.store.write_behind([VersionedEntry(ROOM_CONTENT_KIND, room.id, 0, self.sessions.wall(), gone=True)])
        end = self.store.get(MEETING_END_KIND, room.id)
        if end is not None and content.saved_at < end.end:
            return  # the meeting has ended while the record's node was away
        room.messages.restore(content.messages, self.sessions.settings.limits)
        for feature in self.sessions.features.all:
            feature.on_reopen(room, content.parts)

    def drop_part(self, id: str, name: str) -> None:
        content, entry = self.find(id), self.store.get(ROOM_CONTENT_KIND, id)
        if entry is not None and name in content.parts:
            parts = {other: state for other, state in content.parts.items() if other != name}
            self._put(id, replace(content, parts=parts), entry.end)

    def drop(self, id: str) -> Change[None]:
        """Delete the record of a closed room, if any. Raise ProtocolError unavailable."""
        return self.store.drop(ROOM_CONTENT_KIND, id)

    def _put(self, id: str, content: RoomContent, until: float) -> None:
        self.store.write_behind([VersionedEntry(ROOM_CONTENT_KIND, id, 0, until, body=msgspec.msgpack.encode(content))])

    def _on_entry(self, entry: VersionedEntry) -> None:
        if not entry.gone and (room := self.sessions.rooms.get(entry.id)) is not None:
            self.restore(room)
