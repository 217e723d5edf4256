"""Bytes that one sender causes to be sent to others are limited, so that it cannot fill a slow reader's queue."""

from collections.abc import Callable

import pytest

from harness.processes.settings import node_settings
from harness.simulation.plane import SDP, Client, Refusal, Stage
from palaver.settings import GatewaySettings, LimitSettings

QUEUE = GatewaySettings().outbox_close_bytes
LIMITS = LimitSettings()
CAMERA = {"transport": "t", "kind": "video", "source": "camera"}
LARGE = {f"key{n}": "x" * 4000 for n in range(4)}
SWELLING = {"a": "\x01" * 2000}
"""Six times as long in JSON."""


def large_sdp(size: int) -> str:
    line = "a=" + "x" * 46 + "\r\n"
    return SDP + line * ((size - len(SDP)) // len(line))


def told(client: Client) -> int:
    """Bytes that a client was sent; one that reads nothing has them all in its queue."""
    return sum(map(len, client.raw))


@pytest.mark.parametrize("method", ["sdpOffer", "sdpAnswer", "sdpReject", "iceCandidate", "iceRestart"])
def test_relay_to_a_slow_reader_is_rate_limited_until_it_catches_up(method: str) -> None:
    stage = Stage()
    sender, victim = stage.enter("mallory"), stage.enter("victim")
    victim.call("sdpOffer", transport="p", direction="p2p", to=sender.peer, sdp=SDP, generation=1)
    params = {
        "sdpOffer": {"direction": "p2p", "sdp": SDP, "generation": 2},
        "sdpAnswer": {"sdp": SDP, "generation": 1},
        "iceCandidate": {"generation": 1, "candidates": ["candidate:1"]},
        "sdpReject": {"generation": 1, "message": "no codec"},
        "iceRestart": {},
    }[method]
    victim.is_slow, before = True, told(victim)
    with pytest.raises(Refusal, match="rate_limited") as refused:
        sender.call(method, transport="p", to=victim.peer, **params)
    assert refused.value.data["afterMs"] > 0
    assert told(victim) == before
    victim.is_slow = False
    sender.call(method, transport="p", to=victim.peer, **params)
    assert told(victim) > before


def test_slow_reader_does_not_block_relays_between_others(alice: Client, bob: Client, carol: Client) -> None:
    carol.is_slow = True
    alice.call("sdpOffer", transport="p", direction="p2p", to=bob.peer, sdp=SDP, generation=1)


def label(client: Client, turn: int) -> None:
    client.call("createProducer", id=f"{turn}", label="ü" * 1024, **CAMERA)
    client.call("closeProducer", id=f"{turn}", reason="ü" * 1024)


FLOODS: dict[str, Callable[[Stage, Client, int], object]] = {
    "labels": lambda stage, mallory, turn: label(mallory, turn),
    "labels of new connections": lambda stage, mallory, turn: label(stage.enter("mallory"), turn),
    "large attributes": lambda stage, mallory, turn: stage.enter("mallory", attributes=LARGE),
    "attributes that swell": lambda stage, mallory, turn: stage.enter("mallory", attributes=SWELLING),
}


def flood(stage: Stage, how: str) -> None:
    mallory = stage.enter("mallory")
    for turn in range(5000):
        FLOODS[how](stage, mallory, turn)


@pytest.mark.parametrize("how", FLOODS)
def test_sender_flooding_a_participant_is_rate_limited_before_the_recipients_queue_is_full(
    stage: Stage, how: str
) -> None:
    victim = stage.enter("victim")
    with pytest.raises(Refusal, match="rate_limited"):
        flood(stage, how)
    assert told(victim) < QUEUE


def test_participant_attribute_size_limit_is_measured_after_json_escaping(stage: Stage) -> None:
    with pytest.raises(Refusal, match="too_large"):
        stage.enter("mallory", binary=True, attributes={"a": "\x01" * 4000})


def test_large_renegotiations_and_a_mesh_of_forty_stay_within_the_outbound_byte_limit(
    stage: Stage, alice: Client, bob: Client
) -> None:
    large = large_sdp(LIMITS.sdp_bytes)
    for generation in range(3):  # renegotiations of the largest size, some seconds apart
        alice.call("sdpOffer", transport="p", direction="p2p", to=bob.peer, sdp=large, generation=generation)
        bob.call("sdpAnswer", transport="p", to=alice.peer, sdp=large, generation=generation)
        for _ in range(50):
            alice.call("iceCandidate", transport="p", to=bob.peer, generation=generation, candidates=[""])
        stage.advance(4)
    stage.advance(10)
    others = [stage.enter(f"guest{n}") for n in range(40)]
    usual = large_sdp(8 * 1024)
    for other in others:  # a newcomer to a mesh of forty offers to all at once
        bob.call("sdpOffer", transport="p", direction="p2p", to=other.peer, sdp=usual, generation=1)


def test_outbound_byte_limit_of_a_sender_can_be_raised_by_a_setting() -> None:
    stage = Stage(node_settings(limits={"told_burst_bytes": 1 << 30}))
    stage.enter("victim")
    for _ in range(60):
        stage.enter("mallory", attributes=LARGE)
