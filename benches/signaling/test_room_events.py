"""Benchmarks of a room's events: recording one, sending one to all clients, and replaying missed events (pytest-benchmark)."""

import pytest
from pytest_benchmark.fixture import BenchmarkFixture

from benches.signaling.bench_room import BenchRoom
from harness.suite.suites import for_soak
from palaver.protocol.events import PeerSuspended
from palaver.rooms.room import Room as RoomState

EVENT = PeerSuspended("p_0123456789abcdef01")


def state(room: BenchRoom) -> RoomState:
    return room.stage.plane.sessions.rooms["room"]


def test_append_an_event_to_the_room_log(benchmark: BenchmarkFixture) -> None:
    room = state(BenchRoom(2))

    def note() -> None:
        room.notify(EVENT)
        room.dispatcher._pending.clear()

    before = room.log.seq
    benchmark(note)
    assert room.log.seq > before


@pytest.mark.parametrize("size", [10, 100, *for_soak(1000)])
def test_broadcast_an_event_to_all_participants(benchmark: BenchmarkFixture, size: int) -> None:
    room = BenchRoom(size)
    told = state(room)

    def tell() -> None:
        told.notify(EVENT)
        told.deliver()

    before = room.sinks[0].sent
    benchmark(tell)
    assert room.sinks[0].sent > before


@pytest.mark.soak
def test_send_an_event_to_one_of_a_thousand_participants(benchmark: BenchmarkFixture) -> None:
    room = BenchRoom(1000)
    told, peer = state(room), room.peers[500]

    def tell() -> None:
        told.notify(EVENT, to=peer)
        told.deliver()

    before = room.sinks[500].sent
    benchmark(tell)
    assert room.sinks[500].sent > before


def test_replay_a_hundred_missed_events(benchmark: BenchmarkFixture) -> None:
    room = BenchRoom(2)
    session = room.messages._callers[room.sinks[0].id].session
    told, last = state(room), session.last_seq
    for _ in range(100):
        told.notify(EVENT)
    missed = benchmark(lambda: session.missed_events(last))
    assert missed is not None and len(missed) == 100
