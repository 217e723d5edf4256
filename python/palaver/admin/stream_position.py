"""Position in an event stream: the last event received from each node. Sent as the `id` of server-sent events."""

import re
from collections.abc import Mapping
from typing import Final, NamedTuple

import msgspec
from msgspec import Struct

from palaver.protocol.errors import ProtocolError

SINGLE_NODE: Final = "0"
"""Placeholder for the node id in a stream position, used by a node that is not in a cluster."""
NODE_KEY_DIGITS: Final = 12
"""Number of leading hex digits of a node id that identify the node in a stream position."""
MAX_POSITION_LENGTH: Final = 8_000
"""Maximum length of an encoded stream position, in characters. Enough for 250 nodes, and fits into Last-Event-ID."""
PATTERN: Final = r"^(([0-9a-f]{1,12}\.[0-9]{1,15}\.[0-9a-f]{0,6})(,|$))*$"


class EventCursor(NamedTuple):
    """Last event that a client of an event stream has received from one node."""

    number: int
    tag: str
    """First characters of the event's id, to detect that a node has lost its journal and reuses event numbers."""


class EventHeader(Struct, frozen=True):
    """Fields of a stored room event that are needed to filter the event and to advance a stream position."""

    event: str
    id: str
    number: int
    room: EventRoomField

    @property
    def cursor(self) -> EventCursor:
        return EventCursor(self.number, self.id.removeprefix("EV_")[:6])


class EventRoomField(Struct, frozen=True):
    name: str


decode_header: Final = msgspec.json.Decoder(EventHeader).decode


def node_key(node: str) -> str:
    return node[:NODE_KEY_DIGITS]


def parse_position(text: str) -> dict[str, EventCursor]:
    """Decode the id of a server-sent event into cursors by node key. Raises ProtocolError invalid_params."""
    if not re.fullmatch(PATTERN, text):
        raise ProtocolError("invalid_params", "the value is not the id of an event in a stream", path="$.after")
    cursors = (part.split(".") for part in text.split(",") if part)
    return {name: EventCursor(int(number), tag) for name, number, tag in cursors}


def format_position(position: Mapping[str, EventCursor]) -> str:
    return ",".join(f"{name}.{cursor.number}.{cursor.tag}" for name, cursor in position.items())
