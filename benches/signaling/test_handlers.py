"""Benchmarks of the request handlers, from the encoded params to the decision, without sending a reply (pytest-benchmark)."""

from typing import Any

import pytest
from msgspec import UNSET, Raw
from pytest_benchmark.fixture import BenchmarkFixture

from benches.signaling.bench_room import CANDIDATE, SDP, BenchRoom
from palaver.protocol.codec import JSON
from palaver.protocol.methods.table import METHODS
from palaver.signaling.message import Message

VERBS: dict[str, dict[str, Any]] = {
    "heartbeat": {"t": 12.5, "seqSeen": 1},
    "roomInfo": {},
    "join": {"room": "room"},  # a repeated join, answered with a snapshot
    "iceCandidate": {"transport": "p", "to": "peer", "generation": 1, "candidates": [CANDIDATE]},
    "sdpOffer": {"transport": "p", "direction": "p2p", "to": "peer", "sdp": SDP, "generation": 1},  # a repeated offer
    "pauseProducer": {"id": "mic"},
    "createProducer": {"id": "mic", "transport": "t", "kind": "audio", "source": "microphone"},  # a repeated request
    "networkQuality": {"rttMs": 40, "lossUp": 0.01, "lossDown": 0, "jitterMs": 3},
    "mute": {"target": "self"},
    "debugPing": {"target": "node"},
}


@pytest.mark.parametrize("method", VERBS)
def test_run_a_signaling_request_handler(benchmark: BenchmarkFixture, method: str) -> None:
    room = BenchRoom(10)
    one, peer = room.sinks[0], room.peers[1]
    room.call(one, "createProducer", id="mic", transport="t", kind="audio", source="microphone")
    room.call(one, "sdpOffer", transport="p", direction="p2p", to=peer, sdp=SDP, generation=1)
    values = {key: peer if value == "peer" else value for key, value in VERBS[method].items()}
    params = JSON.decode_params(Raw(JSON._encode(values)), METHODS[method].params)
    verb = room.stage.plane.router._handlers[method]
    message = Message(room.messages._callers[one.id], JSON, method, UNSET, room.stage.now, 0)
    changed = room.stage.plane.sessions.rooms["room"]

    def decide() -> object:
        result = verb(message, params)
        changed.dispatcher._pending.clear()
        return result

    assert benchmark(decide) is not None
