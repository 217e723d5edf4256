"""Relaying of ICE candidates in the forms that browsers and WebRTC libraries produce."""

import asyncio
from collections.abc import Sequence
from typing import Any

import msgspec
import pytest

from harness.simulation.plane import SDP, Client, Stage
from harness.simulation.relay_scenario import NullTracer, count_framed_events
from harness.simulation.slow_media import SlowMedia
from palaver.protocol.types import Candidate

LINE = "candidate:1 1 udp 2130706431 192.0.2.1 54321 typ host"
WHOLE = {"candidate": LINE, "sdpMid": "0", "sdpMLineIndex": 0, "usernameFragment": "abcd"}
AS_THEY_ARE: list[Any] = [
    LINE,
    f"a={LINE}",
    "",
    WHOLE,
    {"candidate": LINE},
    {"candidate": f"a={LINE}", "sdpMid": "audio"},
    {"candidate": "", "sdpMid": "0", "sdpMLineIndex": 0},
]
"""Told as they came."""
OTHERWISE: list[tuple[Any, Any]] = [
    (f"{LINE}\r\n", LINE),
    (f"a={LINE}\n", f"a={LINE}"),
    (None, ""),
    ({}, {"candidate": ""}),
    ({"candidate": None}, {"candidate": ""}),
    ({"candidate": None, "sdpMid": "0", "sdpMLineIndex": 0}, {"candidate": "", "sdpMid": "0", "sdpMLineIndex": 0}),
    (WHOLE | {"candidate": f"{LINE}\r\n"}, WHOLE),
    (WHOLE | {"sdpMid": 0}, WHOLE),
    (WHOLE | {"sdpMLineIndex": "0"}, WHOLE),
    (WHOLE | {"type": "host", "relatedAddress": None}, WHOLE),
]
FORMS = [(each, each) for each in AS_THEY_ARE] + OTHERWISE


def pair(fast: bool, binary: bool) -> tuple[Client, Client, Stage]:
    """Two who have a peer-to-peer connection. Where requests are traced there is no fast path."""
    stage = Stage(tracer=None if fast else NullTracer())
    alice, bob = (stage.enter(each, binary=binary) for each in ("alice", "bob"))
    alice.call("sdpOffer", transport="p", direction="p2p", to=bob.peer, sdp=SDP, generation=1)
    bob.take()
    return alice, bob, stage


@pytest.mark.parametrize("binary", [False, True], ids=["JSON", "MessagePack"])
def test_native_fast_path_and_python_path_relay_every_ice_candidate_form_identically(binary: bool) -> None:
    for fast in (True, False):
        alice, bob, stage = pair(fast, binary)
        for given, told in FORMS:
            reply = alice.call("iceCandidate", transport="p", to=bob.peer, generation=1, candidates=[given])
            assert reply == {}, (fast, given)
            assert [each["candidates"] for each in bob.take()] == [[told]], (fast, given)
        log = stage.plane.sessions.rooms["room"].log
        assert count_framed_events(log) == (1 + len(AS_THEY_ARE) if fast else 0), "the offer, and the unchanged forms"


def test_null_candidates_are_relayed_as_end_of_candidates() -> None:
    alice, bob, _ = pair(fast=True, binary=False)
    alice.call("iceCandidate", transport="p", to=bob.peer, generation=1, candidates=None)
    assert [each["candidates"] for each in bob.take()] == [[""]]


class ListeningMedia(SlowMedia):
    """A media node that keeps what it is told."""

    def __init__(self) -> None:
        super().__init__()
        self.told: list[Candidate] = []

    def add_candidates(self, _: Any, candidates: Sequence[Candidate]) -> None:
        self.told += candidates


def test_ice_candidates_of_every_form_reach_the_media_node_normalized() -> None:
    media = ListeningMedia()
    stage = Stage(media={"slow": media})
    alice = stage.enter("alice")
    alice.call("iceCandidate", transport="m", generation=1, candidates=[given for given, _ in FORMS])
    alice.request("sdpOffer", transport="m", direction="send", sdp=SDP, generation=1)
    asyncio.run(stage.spawned.pop())
    as_object = [{"candidate": told} if isinstance(told, str) else told for _, told in FORMS]
    assert [msgspec.to_builtins(each) for each in media.told] == as_object
