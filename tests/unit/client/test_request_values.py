"""Values that the client refuses to send, and those that it sends. `request-values.test.mjs` has the cases of JavaScript."""

import enum
import math
import re
from dataclasses import dataclass
from datetime import UTC, datetime
from decimal import Decimal
from typing import Any
from uuid import UUID

import msgspec
import pytest

from palaver.client import Client
from palaver.client.codec import Codec, Encoding

from .conftest import ScriptedNode


@dataclass
class Point:
    x: Any


class Reading(msgspec.Struct):
    value: Any
    unit: Any = msgspec.UNSET


Colour, Level = enum.Enum("Colour", "RED"), enum.IntEnum("Level", "LOW")
CIRCLE: list[Any] = []
CIRCLE.append(CIRCLE)


@pytest.mark.parametrize(
    ("value", "text"),
    [
        (b"\1", "data is of type bytes, which JSON cannot carry: encode it as text"),
        ({"a": [0, bytearray(1)]}, "data.a[1] is of type bytearray"),
        ({1}, "data is of type set, which JSON cannot carry: send a list"),
        ({1: "one"}, "data has the key 1"),
        ([math.nan], "data[0] is nan"),
        (Point(-math.inf), "data.x is -inf"),
        (Reading(2**53 + 1), "data.value is an integer beyond 2**53"),
        (datetime(2027, 1, 1, tzinfo=UTC), "data is of type datetime"),
        (Decimal(1), "data is of type Decimal"),
        (UUID(int=1), "data is of type UUID"),
        (Colour.RED, "data is of type Colour"),
        (CIRCLE, "is circular"),
    ],
)
@pytest.mark.parametrize("encoding", ["json", "msgpack"])
def test_value_that_would_change_is_refused_with_its_place(value: Any, text: str, encoding: Encoding) -> None:
    with pytest.raises(TypeError, match=re.escape(text)):
        Codec(encoding).notification("sendMessage", {"data": value})


async def test_json_values_and_records_are_sent(node: ScriptedNode, client: Client) -> None:
    node.answers["sendMessage"] = lambda params: {"id": params["id"], "at": 1}
    for sent, arrived in [(None, None), ((Point(2**53), Reading(True), Level.LOW), [{"x": 2**53}, {"value": True}, 1])]:
        await client.say(sent)
        assert node.sockets[0].params("sendMessage")["data"] == arrived
