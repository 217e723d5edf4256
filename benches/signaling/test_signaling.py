"""Benchmarks of a message from the complete request to the encoded reply, without a socket (pytest-benchmark).

    make bench-signaling

Goals: 12 µs for a relayed iceCandidate, 20 µs for a join into a room of 10.
"""

from typing import Any

import pytest
from pytest_benchmark.fixture import BenchmarkFixture

from benches.signaling.bench_room import CANDIDATE, SDP, BenchRoom, CountingConnection
from harness.suite.suites import for_soak


@pytest.fixture(params=[False, True], ids=["json", "msgpack"])
def pair(request: pytest.FixtureRequest) -> BenchRoom:
    return BenchRoom(2, binary=request.param)


def test_relay_an_ice_candidate_between_peers(benchmark: BenchmarkFixture, pair: BenchRoom) -> None:
    two = pair.peers[1]
    pair.call(pair.sinks[0], "sdpOffer", transport="p", direction="p2p", to=two, sdp=SDP, generation=1)
    message = pair.message("iceCandidate", transport="p", to=two, generation=1, candidates=[CANDIDATE])
    before = pair.sinks[1].sent
    benchmark(pair.receiver(pair.sinks[0], message))
    assert pair.sinks[1].sent > before


def test_relay_an_sdp_of_2_kb(benchmark: BenchmarkFixture, pair: BenchRoom) -> None:
    generation = 0

    def setup() -> tuple[tuple[bytes], dict[str, Any]]:
        nonlocal generation
        generation += 1
        offer = {"transport": "p", "direction": "p2p", "to": pair.peers[1], "sdp": SDP, "generation": generation}
        return (pair.message("sdpOffer", **offer),), {}

    received = pair.messages.received
    before = pair.sinks[1].sent
    benchmark.pedantic(lambda message: received(pair.sinks[0], message), setup=setup, rounds=3000)
    assert pair.sinks[1].sent - before == generation


def test_answer_a_client_heartbeat(benchmark: BenchmarkFixture, pair: BenchRoom) -> None:
    benchmark(pair.receiver(pair.sinks[0], pair.message("heartbeat", t=12.5, seqSeen=1)))


def test_pause_and_resume_a_producer(benchmark: BenchmarkFixture, pair: BenchRoom) -> None:
    pair.call(pair.sinks[0], "createProducer", id="mic", transport="t", kind="audio", source="microphone")
    messages = [pair.message("pauseProducer", id="mic"), pair.message("resumeProducer", id="mic")]
    received = pair.messages.received

    def both() -> None:
        received(pair.sinks[0], messages[0])
        received(pair.sinks[0], messages[1])

    benchmark(both)


def test_join_a_room_of_10(benchmark: BenchmarkFixture) -> None:
    """Measure authentication, join, and the notifications to nine others.

    The token is cached, and the socket already connected.
    """
    room = BenchRoom(9)
    join = room.message("join", room="room", token=room.stage.token("guest"))
    guests: list[CountingConnection] = []

    def setup() -> tuple[tuple[CountingConnection], dict[str, Any]]:
        if guests:
            gone = guests.pop()
            room.call(gone, "leave")
            room.messages.disconnected(gone, 1000)
        guests.append(room.connect())
        return (guests[0],), {}

    benchmark.pedantic(lambda guest: room.messages.received(guest, join), setup=setup, rounds=3000)
    assert b'"result"' in guests[0].last


def test_leave_a_room_of_10(benchmark: BenchmarkFixture) -> None:
    room = BenchRoom(9)
    token = room.stage.token("guest")

    def setup() -> tuple[tuple[CountingConnection], dict[str, Any]]:
        guest = room.connect()
        room.call(guest, "join", room="room", token=token)
        return (guest,), {}

    leave = room.message("leave")
    benchmark.pedantic(lambda guest: room.messages.received(guest, leave), setup=setup, rounds=3000)
    assert len(room.stage.plane.sessions.sessions) == 9


@pytest.mark.parametrize("size", [10, 100, *for_soak(1000)])
def test_broadcast_a_producer_pause_to_a_room(benchmark: BenchmarkFixture, size: int) -> None:
    """Measure one pauseProducer with the notifications to all others."""
    room = BenchRoom(size)
    room.call(room.sinks[0], "createProducer", id="mic", transport="t", kind="audio", source="microphone")
    messages = [room.message("pauseProducer", id="mic"), room.message("resumeProducer", id="mic")]
    received = room.messages.received
    turn = 0

    def toggle() -> None:
        nonlocal turn
        received(room.sinks[0], messages[turn])
        turn ^= 1

    before = room.sinks[-1].sent
    benchmark(toggle)
    assert room.sinks[-1].sent > before
