"""Seeded random inputs for the doors: Protobuf messages with arbitrary fields, and mutations of valid bytes."""

import os
import random
from typing import Any

from google.protobuf.descriptor import FieldDescriptor
from google.protobuf.message import Message

from harness.clients.entrances import ROOM
from harness.rtc.whip import ENCODER, PLAYER

ROUNDS = int(os.environ.get("DOOR_ROUNDS", "1"))
"""Factor for the number of inputs. `make soak-doors` raises it."""

TEXTS = (
    *("", "x", ROOM, "mallory", "ann", "agents:bot", "lk.kind", "palaver.state", "PA_", "TR_x", "AJ_0123456789ab_1"),
    *("\0", "a\nb", "e\u0301", "\u202e", "\U0001f600", "x" * 129, "x" * 2000, "{}", "[" * 40, "../..", "%", "~"),
    *(ENCODER, PLAYER, "v=0\r\nm=", "m=audio \na=mid:0\na=sendonly\na=msid:a b\n"),
)
PIECES = (
    *(
        b"\0",
        b"\xff",
        b"\xc3",
        b"\xed\xa0\x80",
        b"\r\n",
        b"\n",
        b" ",
        b"%",
        b"%ff",
        b"%00",
        b"%ed%a0%80",
        b"/",
        b"?",
        b"&",
    ),
    *(b"=", b".", b"~", b'"', b"\\", b"\\ud800", b"{", b"[", b"null", b"-1", b"1e999", b"9" * 5000, b"\x80" * 11),
)
_RANGES = {
    FieldDescriptor.CPPTYPE_INT32: (-(2**31), 2**31 - 1),
    FieldDescriptor.CPPTYPE_INT64: (-(2**63), 2**63 - 1),
    FieldDescriptor.CPPTYPE_UINT32: (0, 2**32 - 1),
    FieldDescriptor.CPPTYPE_UINT64: (0, 2**64 - 1),
}


def mutated(rng: random.Random, data: bytes) -> bytes:
    """Return `data` with up to three insertions, deletions, repetitions or changed bytes."""
    for _ in range(rng.randint(1, 3)):
        start = rng.randint(0, len(data))
        end = start + rng.choice((0, 0, 1, 1, 4, 40))
        piece = rng.choice((rng.choice(PIECES), rng.choice(PIECES), b"", rng.randbytes(1), data[start:end] * 2))
        data = data[:start] + piece + data[end:]
    return data


def random_message(rng: random.Random, message: Message, depth: int = 0) -> Message:
    """Fill about half of the fields of a message, and one field of each `oneof`, with extreme values. Return the message."""
    descriptor = message.DESCRIPTOR
    fields = [field for field in descriptor.fields if field.containing_oneof is None and rng.random() < 0.5]
    for field in [*fields, *(rng.choice([*oneof.fields]) for oneof in descriptor.oneofs)]:
        value = getattr(message, field.name)
        if field.message_type is None:
            if field.is_repeated:
                value.extend(_scalar(rng, field) for _ in range(rng.randint(1, 3)))
            else:
                setattr(message, field.name, _scalar(rng, field))
        elif field.message_type.GetOptions().map_entry:
            key, item = field.message_type.fields
            if item.message_type is None:
                value[_scalar(rng, key)] = _scalar(rng, item)
        elif depth < 3:
            for inner in [value.add() for _ in range(rng.randint(1, 3))] if field.is_repeated else [value]:
                inner.SetInParent()
                random_message(rng, inner, depth + 1)
    return message


def _scalar(rng: random.Random, field: FieldDescriptor) -> Any:
    if field.cpp_type in _RANGES:
        return rng.choice((0, 1, 2, 720, *_RANGES[field.cpp_type]))
    if field.enum_type is not None:
        return rng.choice([0, 99, *field.enum_type.values_by_number])
    if field.type == field.TYPE_BOOL:
        return rng.random() < 0.5
    if field.type == field.TYPE_BYTES:
        return rng.choice((rng.choice(PIECES), rng.choice(TEXTS).encode()))
    if field.type == field.TYPE_STRING:
        usual = {"room": ROOM, "identity": "ann", "sdp": ENCODER}.get(field.name)
        return usual if usual and rng.random() < 0.8 else rng.choice(TEXTS)
    return rng.choice((0.0, 0.5, -1.0, float("inf"), float("nan")))
