"""Requests and responses of the admin API about room events."""

from typing import Annotated

from msgspec import Meta, Raw, field

from palaver.admin import stream_position
from palaver.admin.schemas import MAX_PAGE, PAGE, QueryParams
from palaver.protocol.types import MAX_WIDE_NAME, Result
from palaver.protocol.webhooks import WebhookEvent


class EventQuery(QueryParams, frozen=True):
    after: Annotated[int, Meta(ge=0, le=2**53 - 1, description="Number of the last known event.")] = 0
    limit: Annotated[int, Meta(ge=1, le=MAX_PAGE, description="Maximum number of items.")] = PAGE


class EventPage(Result):
    events: list[WebhookEvent]
    after: Annotated[int, Meta(description="Value of `after` for the next request.")]
    oldest: Annotated[int, Meta(description="Oldest stored number, or 0. Above `after` + 1, events are missing.")]


class StreamQuery(QueryParams, frozen=True):
    room: Annotated[str, Meta(max_length=MAX_WIDE_NAME, description="Name of a room, to receive only its events.")] = ""
    cluster: Annotated[bool, Meta(description="Whether to include all nodes of the cluster.")] = False
    after: Annotated[
        str,
        Meta(
            max_length=stream_position.MAX_POSITION_LENGTH,
            pattern=stream_position.PATTERN,
            description="`id` of the last received event. Same as the header Last-Event-ID.",
        ),
    ] = ""


class RoomLogQuery(QueryParams, frozen=True):
    life: Annotated[str, Meta(max_length=64, description="`room.sid` in an event. Default: the latest.")] = ""
    limit: Annotated[int, Meta(ge=1, le=MAX_PAGE, description="Maximum number of events.")] = MAX_PAGE
    before: Annotated[
        Annotated[int, Meta(ge=1, le=2**53 - 1)] | None, Meta(description="Only events with a lower `seq`.")
    ] = None
    quality: Annotated[bool, Meta(description="Only events with `quality`, from all incarnations of the room.")] = False


class RoomLog(Result):
    """Stored events of one incarnation of a room, merged from all nodes that have owned the room."""

    events: Annotated[list[WebhookEvent], Meta(description="Events, the oldest first.")]
    more: Annotated[bool, Meta(description="Whether older events are available.")] = False


class EventPollReply(Result):
    """Reply to a node that polls this one for the room events after a stream position."""

    events: list[Raw]
    cursor: stream_position.EventCursor = field(name="mark")
    """Stream position after the last of `events`. Encoded as "mark", because release 0.8 reads that name."""
    missed: bool = False
    """Whether the client may have missed events, because the journal no longer reaches back to the requested position."""
    more: bool = False
    """Whether more events are available immediately."""
