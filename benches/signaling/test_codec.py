"""Benchmarks of decoding a request and of encoding a reply or an event, as JSON and as MessagePack (pytest-benchmark)."""

from typing import Any

import pytest
from pytest_benchmark.fixture import BenchmarkFixture

from benches.signaling.bench_room import CANDIDATE, SDP, encoded_request
from palaver.protocol.codec import JSON, MSGPACK, Codec, Envelope
from palaver.protocol.events import ProducerPaused, TransportOffer
from palaver.protocol.methods.session import Empty
from palaver.protocol.methods.table import METHODS

REQUESTS: dict[str, dict[str, Any]] = {
    "heartbeat": {"t": 12.5, "seqSeen": 1},
    "iceCandidate": {
        "transport": "p",
        "to": "p_0123456789abcdef01",
        "generation": 1,
        "candidates": [CANDIDATE],
    },
    "sdpOffer": {
        "transport": "p",
        "direction": "p2p",
        "to": "p_0123456789abcdef01",
        "sdp": SDP,
        "generation": 1,
    },
}


EVENTS = {
    "short": ProducerPaused("mic", "p_1"),
    "sdp": TransportOffer("p_1", "p", SDP, 1),
}


@pytest.fixture(params=[JSON, MSGPACK], ids=["json", "msgpack"])
def codec(request: pytest.FixtureRequest) -> Codec:
    codec: Codec = request.param
    return codec


def message(codec: Codec, method: str) -> bytes:
    return encoded_request(method, REQUESTS[method], codec is MSGPACK)


def envelope(codec: Codec, data: bytes) -> Envelope:
    found = codec.requests(data)[0][0]
    assert isinstance(found, Envelope)
    return found


@pytest.mark.parametrize("method", REQUESTS)
def test_decode_a_json_rpc_request_envelope(benchmark: BenchmarkFixture, codec: Codec, method: str) -> None:
    data = message(codec, method)
    benchmark(lambda: codec.requests(data))
    assert envelope(codec, data).method == method


@pytest.mark.parametrize("method", REQUESTS)
def test_decode_json_rpc_request_params(benchmark: BenchmarkFixture, codec: Codec, method: str) -> None:
    raw, kind = envelope(codec, message(codec, method)).params, METHODS[method].params
    assert isinstance(benchmark(lambda: codec.decode_params(raw, kind)), kind)


def test_encode_a_json_rpc_reply(benchmark: BenchmarkFixture, codec: Codec) -> None:
    result = Empty()
    assert benchmark(lambda: codec.reply(7, result))


@pytest.mark.parametrize("event", EVENTS)
def test_encode_a_room_event_body(benchmark: BenchmarkFixture, codec: Codec, event: str) -> None:
    assert benchmark(lambda: codec.body(EVENTS[event]))


@pytest.mark.parametrize("event", EVENTS)
def test_prepend_event_header_to_body(benchmark: BenchmarkFixture, codec: Codec, event: str) -> None:
    method, body = EVENTS[event].method, codec.body(EVENTS[event])
    assert benchmark(lambda: codec.event(method, 1, 41, 40, body))
