"""Interface to this node's journal of room events, and reading of the events after a stream position."""

from typing import Final, Protocol

from msgspec import Raw

from palaver.admin.event_schemas import EventPollReply, StreamQuery
from palaver.admin.stream_position import EventCursor, decode_header, node_key, parse_position

MAX_EVENTS: Final = 500
"""Maximum number of events in one read from the journal."""
MAX_EVENTS_BYTES: Final = 256 * 1024
"""Size at which one read from the journal stops, in bytes. The last event may exceed this size."""


class EventLog(Protocol):
    """Read access to the room events that this node has stored. Events are numbered in the order of storage."""

    newest: int
    """Number of the newest room event in this node's journal. Events are numbered consecutively."""

    async def wait_beyond(self, number: int) -> None:
        """Wait until the journal contains an event whose number is greater than `number`."""

    async def events(self, after: int, limit: int, most_bytes: float = ...) -> tuple[list[tuple[int, bytes]], int]:
        """Return the events after event number `after` as (number, JSON body), and the number of the oldest stored event.

        The page ends at `limit` events, or when its size reaches `most_bytes`.
        """

    async def events_of(self, room: str, life: str, before: int | None, limit: int) -> list[bytes]:
        """Return the newest events of a room incarnation, oldest first, optionally only those with a `seq` below `before`.

        `life` is the incarnation's `sid`; an empty string selects the newest incarnation.
        """

    async def rated_leaves(self, room: str, limit: int) -> list[bytes]:
        """Return the newest events with a `quality` from all incarnations of a room."""


async def read_new_events(query: StreamQuery, log: EventLog, node: str) -> EventPollReply:
    """Return this node's events after the stream position `query.after`. Raises ProtocolError invalid_params for a bad position.

    If the position is empty, lacks this node, or names an event that is no longer stored, return no events and a cursor at the
    newest event. In the last two cases, the result has `missed` set.
    """
    cursor = parse_position(query.after).get(node_key(node))
    if cursor is None:
        return EventPollReply([], await _cursor_at(log, log.newest), missed=bool(query.after))
    is_stored = await _cursor_at(log, cursor.number) == cursor
    rows, oldest = await log.events(cursor.number, MAX_EVENTS, MAX_EVENTS_BYTES)
    if not is_stored or oldest > cursor.number + 1:
        return EventPollReply([], await _cursor_at(log, log.newest), missed=True)
    decoded = [(decode_header(body), Raw(body)) for _, body in rows]
    events = [body for header, body in decoded if query.room in ("", header.room.name)]
    last = decoded[-1][0].cursor if decoded else cursor
    return EventPollReply(events, last, more=last.number < log.newest)


async def _cursor_at(log: EventLog, number: int) -> EventCursor:
    """Return the cursor of the stored event `number`, or of the next stored one. Number 0 is the position before all events."""
    rows, _ = await log.events(number - 1, 1) if number else ([], 0)
    return decode_header(rows[0][1]).cursor if rows else EventCursor(0, "")
