"""The parsers of the doors agree with Protobuf's on valid input, and refuse all other input with their own errors."""

import base64
import contextlib
import gzip
import random

import pytest
from google.protobuf import json_format
from google.protobuf.message import Message
from google.protobuf.struct_pb2 import Value
from livekit.protocol.agent import WorkerMessage
from livekit.protocol.room import CreateRoomRequest, ListRoomsRequest, UpdateParticipantRequest
from livekit.protocol.rtc import JoinRequest, SignalRequest, WrappedJoinRequest

from harness.inputs.door_fuzzing import ROUNDS, mutated, random_message
from palaver.doors.entrance import HttpError
from palaver.doors.livekit.adapter import read_join_request
from palaver.doors.livekit.parsing import MAX_FIELDS, MAX_JSON_FIELDS, parse_json, parse_protobuf
from palaver.doors.livekit.resume_state import ResumeState, append_resume_state, split_resume_state
from palaver.protocol.compression import decompress
from palaver.protocol.errors import ProtocolError

KINDS = (SignalRequest, JoinRequest, WorkerMessage, CreateRoomRequest, UpdateParticipantRequest)


def fields_of(message: Message) -> int:
    """Return the number of set fields and list elements of a parsed message, at all levels."""
    count = 0
    for field, value in message.ListFields():
        items = [*value] if field.is_repeated else [value]
        count += len(items) + sum(fields_of(item) for item in items if isinstance(item, Message))
    return count


@pytest.mark.parametrize("kind", KINDS)
def test_livekit_message_parser_never_undercounts_the_fields_of_a_message(kind: type[Message]) -> None:
    rng = random.Random(kind.__name__)
    for _ in range(40 * ROUNDS):
        message = random_message(rng, kind())
        data, text = message.SerializeToString(), json_format.MessageToJson(message, indent=None).encode()
        parsed, count = parse_protobuf(kind, data)
        assert parsed.SerializeToString(deterministic=True) == message.SerializeToString(deterministic=True)
        assert count >= fields_of(parsed)
        for parse, damaged in ((parse_protobuf, mutated(rng, data)), (parse_json, mutated(rng, text))):
            with contextlib.suppress(ProtocolError):
                parsed, count = parse(kind, damaged)
                assert count >= fields_of(parsed)


def test_livekit_message_parser_enforces_its_field_count_and_nesting_limits_exactly() -> None:
    def names(count: int) -> ListRoomsRequest:
        return ListRoomsRequest(names=['{"a": [1, 2]}\\'] * count)

    def nested(levels: int) -> bytes:
        inner = outer = Value()
        for _ in range(levels // 2 - 1):
            inner = inner.list_value.values.add()
        inner.list_value.SetInParent()
        return outer.SerializeToString()

    assert parse_protobuf(ListRoomsRequest, names(MAX_FIELDS).SerializeToString())[1] == MAX_FIELDS
    assert parse_json(ListRoomsRequest, json_format.MessageToJson(names(MAX_JSON_FIELDS - 1)).encode())
    assert parse_protobuf(Value, nested(32)) and parse_json(ListRoomsRequest, b'{"x":' + b"[" * 31 + b"]" * 31 + b"}")
    for parse, kind, data in (
        (parse_protobuf, ListRoomsRequest, names(MAX_FIELDS + 1).SerializeToString()),
        (parse_json, ListRoomsRequest, json_format.MessageToJson(names(MAX_JSON_FIELDS)).encode()),
        (parse_protobuf, Value, nested(34)),
        (parse_json, ListRoomsRequest, b'{"x":' + b"[" * 32 + b"]" * 32 + b"}"),
    ):
        with pytest.raises(ProtocolError):
            parse(kind, data)


def test_a_corrupted_livekit_join_request_is_parsed_or_rejected() -> None:
    rng, refused = random.Random(1), 0
    for _ in range(100 * ROUNDS):
        packed = random_message(rng, JoinRequest()).SerializeToString()
        stage = rng.randrange(4)
        packed = gzip.compress(mutated(rng, packed) if stage == 0 else packed, 1)
        wrapped = WrappedJoinRequest(compression="GZIP", join_request=mutated(rng, packed) if stage == 1 else packed)
        data = wrapped.SerializeToString()
        text = base64.urlsafe_b64encode(mutated(rng, data) if stage == 2 else data)
        try:
            read_join_request(
                {"join_request": (mutated(rng, text) if stage == 3 else text).decode(errors="surrogateescape")}
            )
        except HttpError as error:
            refused += error.status == 400
    assert 30 * ROUNDS < refused < 100 * ROUNDS


def test_corrupted_resume_state_appended_to_a_livekit_token_leaves_the_token_intact() -> None:
    rng, state = random.Random(1), ResumeState("ticket", 1, 2, 3, 4, 5, ("ann",), (("id", b"track"),))
    encoded = append_resume_state("a.b.c", state).rpartition(".")[2]
    assert split_resume_state(f"a.b.c.{encoded}") == ("a.b.c", state)
    for _ in range(500 * ROUNDS):
        damaged = base64.urlsafe_b64encode(mutated(rng, base64.urlsafe_b64decode(encoded + "==")))
        assert split_resume_state(f"a.b.c.{damaged.decode()}")[0] == "a.b.c"
    nested = base64.urlsafe_b64encode(b"\x99\xa1t\1\1\1\1\1\xc0\x90" + b"\x91" * 5000 + b"\1").decode()
    assert split_resume_state(f"a.b.c.{nested}")[0] == "a.b.c"


def test_decompressing_a_corrupted_gzip_request_fails_or_gives_the_original_bytes() -> None:
    rng, original = random.Random(1), b"v=0\r\n" * 200
    for _ in range(300 * ROUNDS):
        with contextlib.suppress(ProtocolError):
            assert decompress(mutated(rng, gzip.compress(original, mtime=0)), "gzip", len(original)) == original
    with pytest.raises(ProtocolError, match="at most 999 bytes"):
        decompress(gzip.compress(original), "gzip", 999)
