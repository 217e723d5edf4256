"""Single-pass decoding of a request agrees with the slow path for any input."""

import json
from collections.abc import Callable
from typing import Any

import msgspec
import pytest
from hypothesis import example, given
from hypothesis import strategies as st

from palaver.protocol.codec import JSON, MSGPACK, Codec
from palaver.protocol.methods.table import METHODS
from palaver.protocol.request import Envelope

ENCODERS: list[tuple[Codec, Callable[[Any], bytes]]] = [
    (JSON, msgspec.json.encode),
    (JSON, lambda value: json.dumps(value, indent=1).encode()),  # other escapes, and white space
    (MSGPACK, msgspec.msgpack.encode),
]
ENCODINGS = pytest.mark.parametrize(("codec", "encode"), ENCODERS, ids=["json", "json-ascii", "msgpack"])
GOOD_SDP = 'v=0\r\no=- 1 1 IN IP4 0.0.0.0\r\ns=-\r\na=x:"\\/\t\r\n'

sdps = st.lists(
    st.sampled_from(["v=0", "\r\n", "\n", "\r", "a=x", "A=x", "a=\0", "a=é", '"', "\\", "a=\\n", "\u2028", "\x7f", ""]),
    max_size=6,
).map(lambda pieces: "v=0\r\n" + "".join(pieces)) | st.text(max_size=20)
names = st.sampled_from(["p", "peer-2", "é", "e\u0301", "a\nb", "", "\x7f", "x" * 129, "\u2028"])
numbers = st.sampled_from([0, 1, 2**31 - 1, 2**31, -1, 1.5, "1", None])
exchanges = st.fixed_dictionaries(
    {},
    optional={
        "transport": names,
        "direction": st.sampled_from(["p2p", "send", "up"]),
        "sdp": sdps | st.integers(-(2**63), 2**63 - 1),
        "generation": numbers,
        "to": names,
        "candidates": st.lists(st.builds(dict, candidate=names) | names, max_size=3),
        "more": st.lists(st.none(), max_size=2),
    },
)
requests = st.fixed_dictionaries(
    {
        "jsonrpc": st.sampled_from(["2.0", "2.0", "1.0"]),
        "method": st.sampled_from([*sorted(METHODS), "sdpOffer", "sdpAnswer", "x"]),
    },
    optional={
        "id": st.sampled_from([0, 7, "a", 2**63, -1, None, "x" * 65]),
        "params": exchanges,
        "traceparent": st.sampled_from(["00-1-2-3", "x" * 65]),
    },
)


def offer(**changes: Any) -> dict[str, Any]:
    params = {"transport": "p", "direction": "p2p", "sdp": GOOD_SDP, "generation": 1, "to": "peer", **changes}
    return {"jsonrpc": "2.0", "id": 7, "method": "sdpOffer", "params": params}


@ENCODINGS
@given(request=requests)
@example(request=offer())
@example(request=offer(sdp="v=0\r\n\r\n"))
@example(request=offer(to="e\u0301"))
def test_single_pass_json_rpc_request_decoding_matches_the_slow_path(
    codec: Codec, encode: Callable[[Any], bytes], request: dict[str, Any]
) -> None:
    message = encode(request)
    whole = codec.request(message)
    if whole is None:
        return
    [envelope], is_batch = codec.requests(message)
    assert isinstance(envelope, Envelope)
    assert not is_batch
    assert (whole.method, whole.id, whole.traceparent) == (envelope.method, envelope.id, envelope.traceparent)
    params = codec.decode_params(envelope.params, METHODS[envelope.method].params)
    for name in whole.params.__struct_fields__:
        assert getattr(whole.params, name) == getattr(params, name)


@ENCODINGS
def test_a_valid_json_rpc_request_is_decoded_in_one_pass(codec: Codec, encode: Callable[[Any], bytes]) -> None:
    whole = codec.request(encode(offer()))
    assert whole is not None
    assert whole.params.sdp == GOOD_SDP
    for method, params in (
        ("leave", {}),
        ("heartbeat", {"t": 1}),
        ("iceCandidate", {"transport": "é", "generation": 0}),
    ):
        whole = codec.request(encode({"jsonrpc": "2.0", "method": method, "params": params}))
        assert whole is not None, method


@ENCODINGS
def test_invalid_and_batched_json_rpc_requests_are_left_to_the_slow_path_decoder(
    codec: Codec, encode: Callable[[Any], bytes]
) -> None:
    deep: list[Any] = []
    for _ in range(32):
        deep = [deep]
    for changes in ({"direction": "up"}, {"sdp": 1}, {"generation": -1}, {"to": "\x7f"}):
        assert codec.request(encode(offer(**changes))) is None, changes
    assert codec.request(encode([offer()])) is None
    assert codec.request(encode(offer(more=deep))) is None
