"""Position of an event reader at each node of a cluster, which is also the `id` of server-sent events."""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import Final, NamedTuple

import msgspec
from msgspec import Struct

from palaver.protocol.errors import ProtocolError

SINGLE_NODE: Final = "0"
"""Name for the node in a position if there is no cluster."""
NODE_KEY_DIGITS: Final = 12
"""Number of digits of a node id that distinguish the nodes of a cluster."""
MAX_POSITION_LENGTH: Final = 8_000
"""Maximum length of a position in characters. Fits into an HTTP header and is sufficient for 250 nodes."""
PATTERN: Final = r"^(([0-9a-f]{1,12}\.[0-9]{1,15}\.[0-9a-f]{0,6})(,|$))*$"


class EventCursor(NamedTuple):
    """Last event that a reader has received from one node."""

    number: int
    tag: str
    """First characters of the event's id. Event numbers may start again after a node has lost its journal, ids do not repeat."""


class EventHeader(Struct, frozen=True):
    """Fields of an event that identify the event and its room."""

    event: str
    id: str
    number: int
    room: EventRoom

    @property
    def cursor(self) -> EventCursor:
        return EventCursor(self.number, self.id.removeprefix("EV_")[:6])


class EventRoom(Struct, frozen=True):
    name: str


decode_header: Final = msgspec.json.Decoder(EventHeader).decode


def node_key(node: str) -> str:
    return node[:NODE_KEY_DIGITS]


def parse_position(text: str) -> dict[str, EventCursor]:
    """Decode a position into cursors by node. Raises ProtocolError invalid_params."""
    if not re.fullmatch(PATTERN, text):
        raise ProtocolError("invalid_params", "the value is not the id of an event in a stream", path="$.after")
    cursors = (each.split(".") for each in text.split(",") if each)
    return {name: EventCursor(int(number), tag) for name, number, tag in cursors}


def format_position(position: Mapping[str, EventCursor]) -> str:
    return ",".join(f"{name}.{cursor.number}.{cursor.tag}" for name, cursor in position.items())
