"""Params of clients whose JSON library keeps every number as a float."""

import msgspec
import pytest
from msgspec import Raw

from palaver.protocol.codec import JSON, MAX_VALUES, MSGPACK, Codec
from palaver.protocol.errors import ProtocolError
from palaver.protocol.methods.diagnostics import TraceEvent
from palaver.protocol.methods.transport import IceCandidate
from palaver.protocol.types import Candidate
from properties.test_request_decoding import ENCODINGS

LINE = "candidate:1 1 udp 2130706431 192.0.2.1 54321 typ host"


@ENCODINGS
def test_integer_request_param_accepts_a_whole_number_written_as_a_float(codec: Codec, encode) -> None:
    given = {"candidate": LINE, "sdpMid": "0", "sdpMLineIndex": 2.0}
    raw = Raw(encode({"transport": "t", "generation": 3.0, "candidates": [given]}))
    assert codec.decode_params(raw, IceCandidate) == IceCandidate("t", 3, [Candidate(LINE, "0", 2)])


@ENCODINGS
@pytest.mark.parametrize("generation", [3.5, -1.0, 1e300, 2.0**31])
def test_integer_request_param_refuses_a_float_that_is_no_valid_integer_and_names_its_path(
    codec: Codec, encode, generation: float
) -> None:
    with pytest.raises(ProtocolError) as refused:
        codec.decode_params(Raw(encode({"transport": "t", "generation": generation})), IceCandidate)
    assert refused.value.extra["path"] == "$.generation"


@ENCODINGS
def test_float_request_param_with_a_whole_value_is_not_converted_to_an_integer(codec: Codec, encode) -> None:
    assert type(codec.decode_params(Raw(encode({"name": "n", "t": 3.0})), TraceEvent).t) is float


def test_params_that_cannot_be_decoded_for_float_to_integer_conversion_are_refused_as_invalid() -> None:
    digits = b'{"transport":"t","generation":3.0,"more":' + b"9" * 5000 + b"}"
    key = msgspec.msgpack.encode({"transport": "t", "generation": 3.0})[1:] + b"\x80\x01"
    for codec, data in ((JSON, digits), (MSGPACK, b"\x83" + key)):
        with pytest.raises(ProtocolError) as refused:
            codec.decode_params(Raw(data), IceCandidate)
        assert refused.value.reason == "invalid_params"


@ENCODINGS
@pytest.mark.parametrize("more", [100, MAX_VALUES])
def test_float_to_integer_conversion_of_params_examines_a_bounded_number_of_values(
    codec: Codec, encode, more: int
) -> None:
    given = {"candidate": LINE, "sdpMLineIndex": 0.0}
    raw = Raw(encode({"more": [0.5] * more, "transport": "t", "generation": 3, "candidates": [given]}))
    if more < MAX_VALUES:
        assert codec.decode_params(raw, IceCandidate).candidates == [Candidate(LINE, None, 0)]
    else:
        with pytest.raises(ProtocolError, match="got `float`"):
            codec.decode_params(raw, IceCandidate)
