"""Properties of the codec: arbitrary bytes are decoded or rejected with a documented error, and messages round-trip."""

import json
from typing import Any

import msgspec
import pytest
from hypothesis import given
from hypothesis import strategies as st

from palaver.protocol.codec import JSON, MSGPACK, Codec
from palaver.protocol.errors import REASONS, ProtocolError
from palaver.protocol.events import PeerJoined, PeerSuspended, TransportIce
from palaver.protocol.methods.table import METHODS
from palaver.protocol.methods.transport import IceCandidate
from palaver.protocol.request import Envelope, UndecodableRequest
from palaver.protocol.types import Candidate

CODECS = pytest.mark.parametrize("codec", [JSON, MSGPACK], ids=lambda codec: codec.name)
MODULES: dict[str, Any] = {"json": msgspec.json, "msgpack": msgspec.msgpack}

values = st.recursive(
    st.none() | st.booleans() | st.integers(-(2**63), 2**64 - 1) | st.floats(allow_nan=False) | st.text(max_size=20),
    lambda inner: st.lists(inner, max_size=5) | st.dictionaries(st.text(max_size=10), inner, max_size=5),
    max_leaves=20,
)


@CODECS
@given(message=st.binary(max_size=200))
def test_json_rpc_codec_decodes_arbitrary_bytes_to_requests_or_documented_errors(codec: Codec, message: bytes) -> None:
    requests, _ = codec.requests(message)
    assert requests
    for request in requests:
        if isinstance(request, UndecodableRequest):
            assert request.error.reason in ("parse_error", "invalid_request")
        else:
            assert isinstance(request, Envelope)


@CODECS
@given(message=values)
def test_json_rpc_codec_decodes_arbitrary_values_to_requests_or_encodable_errors(codec: Codec, message: Any) -> None:
    encoded = MODULES[codec.name].encode(message)
    requests, is_batch = codec.requests(encoded)
    assert is_batch == (isinstance(message, list) and 1 <= len(message) <= 32)
    for request in requests:
        failure = codec.failure(request.id if isinstance(request, UndecodableRequest) else 1, ProtocolError("limit"))
        assert "error" in MODULES[codec.name].decode(failure)


@CODECS
@given(method=st.sampled_from(sorted(METHODS)), params=values)
def test_json_rpc_codec_decodes_arbitrary_params_or_rejects_them_with_the_field_path(
    codec: Codec, method: str, params: Any
) -> None:
    kind = METHODS[method].params
    try:
        decoded = codec.decode_params(msgspec.Raw(MODULES[codec.name].encode(params)), kind)
    except ProtocolError as error:
        assert error.reason == "invalid_params"
        assert error.body()["data"]["path"].startswith("$")
    else:
        assert isinstance(decoded, kind)


@CODECS
@given(
    candidate=st.from_regex(r"[ -~]{0,80}", fullmatch=True),
    index=st.none() | st.integers(0, 65535),
    generation=st.integers(0, 2**31 - 1),
    end=st.booleans(),
)
def test_json_rpc_params_survive_an_encode_and_decode_round_trip(
    codec: Codec, candidate: str, index: int | None, generation: int, end: bool
) -> None:
    params = IceCandidate("t", generation, [Candidate(candidate, sdpMLineIndex=index), candidate], end=end)
    raw = msgspec.Raw(MODULES[codec.name].encode(params))
    assert codec.decode_params(raw, IceCandidate) == params


@CODECS
@given(epoch=st.integers(1, 2**40), seq=st.integers(1, 2**50), prev=st.integers(0, 2**50), text=st.text(max_size=40))
def test_an_encoded_event_contains_its_sequence_header_and_its_body(
    codec: Codec, epoch: int, seq: int, prev: int, text: str
) -> None:
    event = PeerJoined("p", "i", "owner", text, {text: text})
    whole = MODULES[codec.name].decode(codec.event(event.method, epoch, seq, prev, codec.body(event)))
    head = {"epoch": epoch, "seq": seq, "prev": prev}
    assert whole == {"jsonrpc": "2.0", "method": "peerJoined", "params": {**head, **msgspec.to_builtins(event)}}
    assert list(whole["params"])[:3] == ["epoch", "seq", "prev"]


def nested(kind: str, depth: int) -> Any:
    deep: Any = 1
    for _ in range(depth):
        deep = [deep] if kind == "list" else {"x": deep}
    return deep


@CODECS
@given(
    depth=st.integers(26, 40),
    kind=st.sampled_from(["list", "dict"]),
    where=st.sampled_from(["params", "envelope", "id", "batch"]),
)
def test_json_rpc_message_nesting_is_limited_to_32_levels(codec: Codec, depth: int, kind: str, where: str) -> None:
    request: dict[str, Any] = {"jsonrpc": "2.0", "id": 7, "method": "heartbeat", "params": {"t": 1}}
    match where:
        case "params":
            request["params"]["more"] = nested(kind, depth - 2)
        case "envelope":
            request["more"] = nested(kind, depth - 1)
        case "id":
            request["id"] = nested(kind, depth - 1)
        case "batch":
            request["params"]["more"] = nested(kind, depth - 3)
    good = {"jsonrpc": "2.0", "id": 8, "method": "heartbeat"}
    message = MODULES[codec.name].encode([good, request] if where == "batch" else request)
    *before, read = codec.requests(message)[0]
    assert all(isinstance(each, Envelope) for each in before), "one deep request does not spoil its batch"
    if where == "id":
        assert isinstance(read, UndecodableRequest)
        assert (read.id, read.error.reason) == (None, "invalid_request")
    elif depth <= 32:
        assert isinstance(read, Envelope)
    else:
        assert isinstance(read, UndecodableRequest)
        reason = "invalid_request" if where == "envelope" else "invalid_params"
        assert (read.id, read.error.reason) == (7, reason)


@CODECS
@given(value=values)
def test_json_rpc_nesting_depth_check_matches_the_depth_of_the_decoded_value(codec: Codec, value: Any) -> None:
    def depth(value: Any) -> int:
        inner = value.values() if isinstance(value, dict) else value if isinstance(value, list) else None
        return 0 if inner is None else 1 + max(map(depth, inner), default=0)

    message = MODULES[codec.name].encode(value)
    for levels in range(1, 8):
        assert codec._nests_deeper(message, levels) == (depth(value) > levels)
        if not codec._may_nest_deeper(message, levels):
            assert depth(value) <= levels


def test_brackets_in_json_strings_do_not_count_towards_the_nesting_limit() -> None:
    for text in ('[{"' * 100, "[\\" * 100, '\\"[' * 100):
        request = {"jsonrpc": "2.0", "id": 1, "method": "heartbeat", "params": {"more": [text, text]}}
        [read], _ = JSON.requests(json.dumps(request).encode())
        assert isinstance(read, Envelope)


def test_deep_nesting_in_a_messagepack_map_key_is_rejected() -> None:
    hidden = b"\x81" + b"\x91" * 50 + b"\x01" + b"\xc0"
    head = b"\x83" + b"".join(map(msgspec.msgpack.encode, ("jsonrpc", "2.0", "method", "heartbeat", "more")))
    [read], _ = MSGPACK.requests(head + hidden)
    assert isinstance(read, UndecodableRequest)


def test_a_room_event_body_is_serialized_once_and_reused_in_the_websocket_frame() -> None:
    body = JSON.body(PeerSuspended("p"))
    assert JSON.event("peerSuspended", 1, 2, 1, body).endswith(body[1:] + b"}")
    assert JSON.body(TransportIce("a", "t", 1, ["c"])).startswith(b'{"from":"a"')


def test_error_codes_are_unique_and_within_the_json_rpc_ranges() -> None:
    codes = [code for code, _, _ in REASONS.values()]
    assert len(set(codes)) == len(codes)
    assert all(code in (-32700, -32600, -32601, -32602) or -32099 <= code <= -32000 for code in codes)
    assert REASONS["room_locked"][0] == -32011
