"""Benchmarks of a message from the received bytes to the sent bytes: frames, handlers and send queues (pytest-benchmark).

The kernel and the event loop are left out: the transport only counts writes and keeps the last one.
"""

import asyncio
import json
import struct
from collections.abc import Callable
from typing import Any

import pytest
from pytest_benchmark.fixture import BenchmarkFixture

from benches.signaling.bench_room import CANDIDATE, SDP, UNLIMITED
from harness.simulation.plane import Stage
from palaver.gateway.connection import WebSocketConnection
from palaver.gateway.connection_table import ConnectionTable


class Wire:
    """Transport and event loop that record calls and do nothing else."""

    def __init__(self) -> None:
        self.protocol: Any = None
        self.written = 0
        self.last = b""

    def write(self, data: bytes) -> None:
        self.written += 1
        self.last = data

    def set_protocol(self, protocol: Any) -> None:
        self.protocol = protocol

    def get_protocol(self) -> Any:
        return self.protocol

    def set_write_buffer_limits(self, high: int, low: int) -> None: ...

    def call_soon(self, call: Callable[..., object], *arguments: object) -> None: ...


class Pair:
    """Two clients in one room, each with a WebSocket connection of the gateway."""

    def __init__(self) -> None:
        self.stage = Stage(UNLIMITED)
        messages = self.stage.plane.messages
        self.table = ConnectionTable(
            settings=UNLIMITED.gateway,
            handler=messages,
            deliver=messages.received_together,
            clock=lambda: self.stage.now,
            close_seconds=3.0,
            linger_seconds=1.0,
        )
        loop: Any = Wire()
        self.table.loop = loop  # all other steps need no event loop
        self.wires: list[Wire] = []
        self.peers: list[str] = []
        for identity in ("alice", "bob"):
            transport: Any = Wire()
            connection = WebSocketConnection(self.table, transport, "127.0.0.1", None, "127.0.0.1")
            reader = connection.attach(-1)  # no file descriptor, so all data passes through the transport, as with TLS
            messages.connected(connection)
            join = request("join", room="room", token=self.stage.token(identity))
            reader.feed(join)
            self.table.flush()
            payload = transport.last[4:]  # the header of a server's frame with 126 to 65,535 bytes has four bytes
            self.wires.append(transport)
            self.peers.append(json.loads(payload)["result"]["you"]["peer"])

    def read(self, by: int, data: bytes) -> None:
        """Receive data from a client as in one iteration of the event loop."""
        self.table.read_buffer[: len(data)] = data
        self.wires[by].protocol.buffer_updated(len(data))
        self.table.flush()


def pair_of_clients() -> Pair:
    """Create the clients in an event loop, which the frame parser needs only when it is created."""

    async def make() -> Pair:
        return Pair()

    return asyncio.run(make())


def request(method: str, **params: Any) -> bytes:
    """Encode a request as a masked text frame. The mask is zero, which costs the parser as much as any other mask."""
    id = {"id": 1} if method == "join" else {}
    text = json.dumps({"jsonrpc": "2.0", **id, "method": method, "params": params}, separators=(",", ":"))
    return struct.pack("!BBH4x", 0x81, 0x80 | 126, len(text)) + text.encode()


def offer(pair: Pair, generation: int) -> bytes:
    return request("sdpOffer", transport="p", direction="p2p", to=pair.peers[1], sdp=SDP, generation=generation)


def test_relay_a_2_kb_sdp_through_gateway_and_signaling(benchmark: BenchmarkFixture) -> None:
    pair, generation = pair_of_clients(), 0

    def setup() -> tuple[tuple[bytes], dict[str, Any]]:
        nonlocal generation
        generation += 1
        return (offer(pair, generation),), {}

    before = pair.wires[1].written
    benchmark.pedantic(lambda data: pair.read(0, data), setup=setup, rounds=3000)
    assert b'"transportOffer"' in pair.wires[1].last
    assert pair.wires[1].written - before == generation, "each was written by itself"


@pytest.mark.parametrize("count", [1, 10])
def test_relay_candidates_through_gateway_and_signaling(benchmark: BenchmarkFixture, count: int) -> None:
    """Measure `count` candidates that arrive in one read and leave in one write."""
    pair = pair_of_clients()
    pair.read(0, offer(pair, 1))
    frame = request("iceCandidate", transport="p", to=pair.peers[1], generation=1, candidates=[CANDIDATE])
    burst = frame * count
    before = pair.wires[1].written
    pair.read(0, burst)
    assert pair.wires[1].written == before + 1
    assert pair.wires[1].last.count(b'"transportIce"') == count
    benchmark(lambda: pair.read(0, burst))
