"""Text is in NFC and without control characters, wherever in the params it stands and however it is spelt."""

import json
from typing import Any

import msgspec
import pytest
from msgspec import Raw

from palaver.protocol.codec import JSON, MSGPACK
from palaver.protocol.errors import ProtocolError
from palaver.protocol.methods.diagnostics import TraceEvent
from palaver.protocol.methods.room_admin import KickUser, LockRoom
from palaver.protocol.methods.session import Join
from palaver.protocol.methods.transport import IceCandidate, SdpOffer
from palaver.protocol.text import is_clean
from palaver.protocol.types import Params

CONTROL = [chr(each) for each in (*range(0x20), *range(0x7F, 0xA0), 0x2028, 0x2029)]


def spellings(params: dict[str, Any]) -> list[tuple[Any, bytes]]:
    """The same params in each encoding; JSON with and without escapes for what is not ASCII."""
    escaped, bare = json.dumps(params), json.dumps(params, ensure_ascii=False)
    return [(JSON, escaped.encode()), (JSON, bare.encode()), (MSGPACK, msgspec.msgpack.encode(params))]


def refused_at(params: dict[str, Any], kind: type[Params]) -> set[tuple[str, str]]:
    """Path and rule of the refusal, in every spelling."""
    refusals = set()
    for codec, data in spellings(params):
        with pytest.raises(ProtocolError) as refused:
            codec.decode_params(Raw(data), kind)
        refusals.add((refused.value.extra["path"], str(refused.value)))
    return refusals


@pytest.mark.parametrize("character", CONTROL, ids=ascii)
def test_control_characters_in_request_params_are_refused_in_json_and_messagepack(character: str) -> None:
    params = {"transport": f"a{character}b", "generation": 1}
    assert refused_at(params, IceCandidate) == {("$.transport", "text must have no control characters")}


@pytest.mark.parametrize(
    ("candidate", "path"),
    [
        ("a\tb", "$.candidates[0]"),
        ({"candidate": "a\r\nb"}, "$.candidates[0].candidate"),
        ({"candidate": "", "sdpMid": "\x7f"}, "$.candidates[0].sdpMid"),
    ],
)
def test_control_character_error_has_the_path_of_the_invalid_param(candidate: Any, path: str) -> None:
    params = {"transport": "t", "generation": 1, "candidates": [candidate]}
    assert refused_at(params, IceCandidate) == {(path, "text must have no control characters")}


def test_attribute_values_may_contain_newlines_but_keys_may_not() -> None:
    for codec, data in spellings({"room": "r", "attributes": {"about": "one\ntwo"}}):
        assert codec.decode_params(Raw(data), Join).attributes == {"about": "one\ntwo"}
    assert refused_at({"room": "r", "attributes": {"a\nb": ""}}, Join) == {
        ("$.attributes", "text must have no control characters")
    }


def test_free_text_params_are_normalized_to_unicode_nfc_in_json_and_messagepack() -> None:
    decomposed, whole = "Zoe\u0308 \U0001f469", "Zo\u00eb \U0001f469"
    for codec, data in spellings(
        {"room": "r", "name": decomposed, "attributes": {decomposed: decomposed, "n": "1\n2"}}
    ):
        join = codec.decode_params(Raw(data), Join)
        assert (join.name, join.attributes) == (whole, {whole: whole, "n": "1\n2"})
    for codec, data in spellings({"peer": "p", "reason": decomposed, "ban": {}}):
        assert codec.decode_params(Raw(data), KickUser).reason == whole
    for codec, data in spellings({"name": "n", "attributes": {"a": decomposed, "b": 1, "c": None}}):
        assert codec.decode_params(Raw(data), TraceEvent).attributes == {"a": whole, "b": 1, "c": None}


def test_non_nfc_ids_and_control_characters_in_free_text_are_refused() -> None:
    rule = "text must be in Unicode NFC"
    assert refused_at({"room": "e\u0301", "name": "e\u0301"}, Join) == {("$.room", rule)}
    assert refused_at({"identity": "e\u0301"}, KickUser) == {("$.identity", rule)}
    assert refused_at({"admit": ["e\u0301"]}, LockRoom) == {("$.admit[0]", rule)}
    assert refused_at({"room": "r", "name": "e\u0301\n"}, Join) == {("$.name", "text must have no control characters")}


def test_sdp_param_is_exempt_from_unicode_normalization() -> None:
    sdp = "v=0\r\ns=e\u0301\r\n"
    for codec, data in spellings({"transport": "t", "direction": "p2p", "sdp": sdp, "generation": 1}):
        assert codec.decode_params(Raw(data), SdpOffer).sdp == sdp


def test_unicode_validation_of_params_ignores_values_that_are_not_strings() -> None:
    assert is_clean({"a": [1, 2.5, None, True, {"b": "c"}]})
