"""Relayed messages arrive once and in order, for any chunking of the bytes and any interleaved requests."""

import itertools
import json
from typing import Any

import pytest
from hypothesis import HealthCheck, example, given, settings
from hypothesis import strategies as st

from harness.processes.settings import node_settings
from harness.simulation.plane import SDP, Stage
from palaver.native import FastPath
from unit.gateway.raw_websocket import CONTINUATION, PING, TEXT, RawWebSocket, close_frame, frame, on_uvloop, serving

LIMITS = {"candidates_per_second": 1000, "candidate_burst": 1000}
MANNERS = ["plain", "plain", "letters", "parts", "ping", "heartbeat"]


def said(method: str, **params: Any) -> bytes:
    """A notification; what is no ASCII stays what it is."""
    request = {"jsonrpc": "2.0", "method": method, "params": params}
    return json.dumps(request, ensure_ascii=False).encode()


async def sit_down(client: RawWebSocket, stage: Stage, identity: str) -> str:
    join = {"jsonrpc": "2.0", "id": 1, "method": "join", "params": {"room": "r", "token": stage.token(identity)}}
    client.send(frame(TEXT, json.dumps(join).encode()))
    reply = json.loads(await client.message())
    peer: str = reply["result"]["you"]["peer"]
    return peer


async def next_event(client: RawWebSocket, method: str) -> dict[str, Any]:
    while (event := json.loads(await client.message()))["method"] != method:
        pass
    params: dict[str, Any] = event["params"]
    return params


@settings(max_examples=100, deadline=None, suppress_health_check=list(HealthCheck))
@given(
    manners=st.lists(st.sampled_from(MANNERS), min_size=1, max_size=12),
    positions=st.lists(st.integers(0, 4000), max_size=5),
)
@example(manners=["parts", "plain"], positions=[])
@on_uvloop
async def test_ice_candidates_relayed_on_the_fast_path_arrive_once_and_in_order(
    manners: list[str], positions: list[int]
) -> None:
    stage = Stage(node_settings(limits=LIMITS))
    async with (
        serving(stage.plane.messages) as gateway,
        RawWebSocket.open(gateway) as alice,
        RawWebSocket.open(gateway) as bob,
    ):
        await sit_down(alice, stage, "alice")
        to = {"to": await sit_down(bob, stage, "bob"), "transport": "p", "generation": 1}
        alice.send(frame(TEXT, said("sdpOffer", direction="p2p", sdp=SDP, **to)))
        seen = (await next_event(bob, "transportOffer"))["seq"]
        stream, wanted = b"", []
        for number, manner in enumerate(manners):
            if manner in ("ping", "heartbeat"):
                stream += frame(PING, b"") if manner == "ping" else frame(TEXT, said("heartbeat", t=1))
                continue
            candidate = f"candidate:{number}" + "ü" * (manner == "letters")
            wanted.append(candidate)
            message = said("iceCandidate", candidates=[candidate], **to)
            if manner == "parts":
                stream += frame(TEXT, message[:50], final=False) + frame(CONTINUATION, message[50:])
            else:
                stream += frame(TEXT, message)
        edges = [0, *sorted(position % (len(stream) + 1) for position in positions), len(stream)]
        for start, end in itertools.pairwise(edges):
            alice.send(stream[start:end])
            await alice.writer.drain()
        for candidate in wanted:
            event = await next_event(bob, "transportIce")
            assert (event["candidates"], event["prev"]) == ([candidate], seen)
            seen = event["seq"]
        paths = [socket.fast_path for socket in gateway.table.sockets]
        assert sum(isinstance(path, FastPath) for path in paths) == 2


@pytest.mark.parametrize(
    ("rest", "code"),
    [
        (frame(TEXT, b"{}"), 1002),
        (frame(CONTINUATION, b"\xff"), 1007),
        (frame(CONTINUATION, b" " * 20_000), 1009),
        (frame(CONTINUATION, b" ", final=False) * 8, 1009),
        (close_frame(1000) + frame(TEXT, b"{}"), 1000),
    ],
    ids=["new message", "not UTF-8", "too large", "too many fragments", "close"],
)
@on_uvloop
async def test_fragments_on_the_fast_path_keep_the_rules_and_limits_of_frames(rest: bytes, code: int) -> None:
    stage = Stage()
    async with (
        serving(stage.plane.messages, max_message_bytes=20_000, max_fragments=8) as gateway,
        RawWebSocket.open(gateway) as alice,
    ):
        await sit_down(alice, stage, "alice")
        assert [type(socket.fast_path) for socket in gateway.table.sockets] == [FastPath]
        alice.send(frame(TEXT, b"{", final=False) + rest)
        assert await alice.close_code() == code
