"""Parsing of Protobuf messages from LiveKit clients and servers, with limits on their nesting and their number of fields."""

from typing import Final, cast

from google.protobuf import json_format
from google.protobuf.descriptor import Descriptor
from google.protobuf.message import DecodeError, Message

from palaver.protocol.codec import MAX_NESTING, json_nests_deeper
from palaver.protocol.errors import ProtocolError

MAX_FIELDS: Final = 10_000
"""Maximum number of fields and list elements in one message, at all levels together. A field may take only two bytes, but a
hundred times as much memory once parsed. The resume of a client that receives 1,000 tracks has about 4,000."""
MAX_JSON_FIELDS: Final = 2_500
"""Maximum number of fields and list elements in the JSON form of a message, which takes up to 20 µs each to parse."""
_MAX_QUOTED_CHARACTERS: Final = 200
_VARINT, _LENGTH_DELIMITED = 0, 2
_FIXED_BYTES: Final = {1: 8, 5: 4}
"""Size of a value by wire type. The wire types of groups are missing, because LiveKit's messages have none."""


def parse_protobuf[M: Message](kind: type[M], data: bytes) -> tuple[M, int]:
    """Return a message and its number of fields. Raise ProtocolError too_large or parse_error."""
    try:
        fields = _count_fields(cast(Descriptor, kind.DESCRIPTOR), data)
        return kind.FromString(data), fields
    except DecodeError, IndexError:
        raise ProtocolError("parse_error", f"the data is not a valid {kind.DESCRIPTOR.name}") from None


def parse_json[M: Message](kind: type[M], data: bytes) -> tuple[M, int]:
    """Return a message from its JSON form, and its number of fields. Raise ProtocolError too_large or parse_error."""
    fields = _count_json_values(data)
    if fields > MAX_JSON_FIELDS:
        raise _too_many_fields(MAX_JSON_FIELDS)
    if json_nests_deeper(data, MAX_NESTING):
        raise ProtocolError("parse_error", f"the data is not JSON, or nests deeper than {MAX_NESTING} levels")
    try:
        return json_format.Parse(data, kind(), ignore_unknown_fields=True), fields
    except (json_format.ParseError, UnicodeError) as error:
        cause = str(error)[:_MAX_QUOTED_CHARACTERS].encode(errors="replace").decode()  # JSON can have lone surrogates
        raise ProtocolError("parse_error", f"the data is not a valid {kind.DESCRIPTOR.name}: {cause}") from None


def _count_fields(descriptor: Descriptor, data: bytes) -> int:
    """Count the fields of a serialized message without parsing it.

    Raise ProtocolError, DecodeError or IndexError. See https://protobuf.dev/programming-guides/encoding/.
    """
    count, position, end = 0, 0, len(data)
    outer: list[tuple[Descriptor, int]] = []
    while position < end or outer:
        if position >= end:
            descriptor, end = outer.pop()
            continue
        count += 1
        tag, position = _read_varint(data, position)
        wire_type = tag & 7
        if wire_type == _VARINT:
            _, position = _read_varint(data, position)
        elif wire_type == _LENGTH_DELIMITED:
            size, position = _read_varint(data, position)
            field = descriptor.fields_by_number.get(tag >> 3 & 0x1FFFFFFF)
            if field is not None and field.message_type is not None:
                outer.append((descriptor, end))
                descriptor, end = field.message_type, position + size
                if len(outer) >= MAX_NESTING:
                    raise ProtocolError("parse_error", f"a message nests at most {MAX_NESTING} levels deep")
            else:
                if field is not None and field.type not in (field.TYPE_STRING, field.TYPE_BYTES):
                    count += size  # each byte of a packed list may be an element
                position += size
        elif wire_type in _FIXED_BYTES:
            position += _FIXED_BYTES[wire_type]
        else:
            raise DecodeError
        if count > MAX_FIELDS:
            raise _too_many_fields(MAX_FIELDS)
    return count


def _read_varint(data: bytes, position: int) -> tuple[int, int]:
    """Return the variable-length integer at a position, and the position after the integer."""
    value = data[position]
    if value < 0x80:
        return value, position + 1
    value = 0
    for index in range(10):
        byte = data[position + index]
        value |= (byte & 0x7F) << 7 * index
        if byte < 0x80:
            return value, position + index + 1
    raise DecodeError


def _count_json_values(data: bytes) -> int:
    """Return about the number of values in JSON text without parsing it. Counting ends somewhere above MAX_JSON_FIELDS."""
    max_quotes = 4 * MAX_JSON_FIELDS  # a field has at most two strings
    parts = data.replace(b"\\\\", b"").replace(b'\\"', b"").split(b'"', max_quotes + 1)
    if len(parts) > max_quotes + 1:
        return MAX_JSON_FIELDS + 1
    outside_strings = b"".join(parts[::2])
    return sum(map(outside_strings.count, (b",", b"{", b"[")))


def _too_many_fields(limit: int) -> ProtocolError:
    return ProtocolError("too_large", f"a message can have at most {limit} fields and list elements")
