"""The fast and the slow path of relays and heartbeats give the same replies, events, log, counters and charges."""

from typing import Any, Final

import pytest
from hypothesis import example, given
from hypothesis import strategies as st

from harness.simulation.plane import SDP
from harness.simulation.relay_scenario import OPERATOR_STEPS, RelayScenario, count_framed_events

peers = st.integers(0, 2)
receivers = st.one_of(peers, st.sampled_from(["nobody", "", 7, None]))
sdps = st.sampled_from(
    [
        SDP,
        SDP,
        SDP,
        SDP[:-2],
        "v=0\n",
        "v=1\r\n",
        "",
        SDP + 'a=\t"\\/\r\n',
        SDP + "a=ü\r\n",
        SDP + "a=😀\r\n",
        SDP + "a=\x01",
        3,
    ]
)
candidates = st.sampled_from(
    [
        "candidate:1 1 udp 2130706431 192.0.2.1 54321 typ host",
        "",
        "ü",
        "x" * 1025,
        {"candidate": "candidate:2", "sdpMid": "0", "sdpMLineIndex": 0, "usernameFragment": "abcd"},
        {"candidate": "", "sdpMid": None, "sdpMLineIndex": None, "usernameFragment": None},
        {"candidate": "candidate:2", "sdpMLineIndex": 65536},
        {"candidate": "candidate:2", "more": 1},
        {"candidate": "candidate:2\r\n", "sdpMid": 0, "sdpMLineIndex": "0"},
        {"candidate": None, "sdpMid": "0"},
        {},
        None,
        5,
    ]
)
generations = st.one_of(st.integers(0, 5), st.sampled_from([-1, 2**31 - 1, 2**31, 1.0, "1", None]))
transports = st.sampled_from(["p", "p", "p", "q", "", "x" * 129, "é", "\x00"])
ids = st.one_of(st.none(), st.integers(0, 9), st.sampled_from([2**63 - 1, 2**63, 2**64, -1, "a", "x" * 65, 1.5, True]))

offers = st.fixed_dictionaries(
    {
        "transport": transports,
        "direction": st.sampled_from(["p2p"] * 4 + ["send", 1]),
        "sdp": sdps,
        "generation": generations,
    }
)
answers = st.fixed_dictionaries({"transport": transports, "sdp": sdps, "generation": generations})
trickles = st.fixed_dictionaries(
    {"transport": transports, "generation": generations},
    optional={"candidates": st.lists(candidates, max_size=3), "end": st.sampled_from([True, False, 0])},
)
requests = st.one_of(
    st.tuples(st.just("sdpOffer"), offers),
    st.tuples(st.just("sdpAnswer"), answers),
    st.tuples(st.just("iceCandidate"), trickles),
)
plain = st.tuples(
    st.just("plain"),
    peers,
    st.sampled_from([1, 1, 2, 2, 0]),
    st.sampled_from(["sdpOffer", "sdpOffer", "sdpAnswer", "iceCandidate"]),
    st.sampled_from([0, 0, 1, 1, 1, 2, -1]),
    st.one_of(st.none(), st.integers(0, 9), st.just("a")),
    candidates,
)
"""One of a connection whose generation so far is known."""
trickled = st.tuples(
    st.sampled_from([1, 1, 1, 1, 2]),
    st.sampled_from(["iceCandidate"] * 9 + ["sdpOffer"]),
    st.sampled_from([0, 0, 0, 0, 0, 1, 2]),
    st.sampled_from([None, None, 3, 4, "a"]),
    candidates,
)
burst = st.tuples(st.just("burst"), peers, st.lists(trickled, min_size=2, max_size=14))
"""Messages that come in one piece, most of them candidates for one peer."""
spliced = st.tuples(
    st.just("spliced"),
    peers,
    st.tuples(st.integers(0, 10_000), st.text(st.characters(max_codepoint=0x7F), max_size=2)),
    st.just(1),
    st.sampled_from(["sdpOffer", "sdpAnswer", "iceCandidate"]),
    st.sampled_from([0, 1]),
    st.just(7),
    st.just("candidate:1"),
)
"""A good one with some letters changed."""
heartbeat = st.tuples(
    st.just("heartbeat"),
    peers,
    st.sampled_from([None, 0, 0, 0, -1, 1]),
    st.sampled_from([5, 5, 5, 5.5, -1, 2**53, 2**53 + 1, "5"]),
    ids,
)
"""With how far it is ahead of the last event that the client was sent."""
steps = st.one_of(
    spliced,
    heartbeat,
    heartbeat,
    plain,
    plain,
    plain,
    burst,
    st.tuples(st.just("open"), peers, peers, st.sampled_from("qrs")),
    st.tuples(st.sampled_from([*OPERATOR_STEPS]), peers),
    st.tuples(st.just("request"), peers, receivers, requests, ids, st.integers(0, 3)),
    st.tuples(st.sampled_from(["lose", "resume", "slow"]), peers),
    st.tuples(st.just("wait"), st.sampled_from([0.01, 0.5, 40.0])),
)


EARLY: Final = [("plain", 0, 1, "iceCandidate", 2, None, "early"), ("plain", 0, 1, "sdpOffer", 1, None, "")]
AGAIN: Final = [("plain", 0, 1, "sdpOffer", 1, None, "")]


@given(st.lists(steps, min_size=5, max_size=60), st.tuples(*[st.booleans()] * 3))
@example([("open", 0, 1, transport) for transport in "qrs"], (False, False, False))
@example(EARLY, (False, False, False))
@example(AGAIN * 25 + [("wait", 0.5)] + AGAIN, (False, False, False))
def test_signaling_relay_fast_path_and_slow_path_produce_the_same_state(
    script: list[tuple[Any, ...]], binary: tuple[bool, ...]
) -> None:
    short, long = RelayScenario(binary=binary), RelayScenario(fast=False, binary=binary)
    for step in script:
        short.apply_step(step)
        long.apply_step(step)
    assert short.state() == long.state()
    assert long.room is None or not count_framed_events(long.room.log)


@pytest.mark.parametrize("target", [0, 1], ids=["sender", "receiver"])
@pytest.mark.parametrize("change", [*OPERATOR_STEPS, "slow", "lose"])
def test_first_offer_after_a_change_of_either_peer_has_the_same_result_on_both_paths(change: str, target: int) -> None:
    fast, slow = RelayScenario(), RelayScenario(fast=False)
    for step in (change, target), ("open", 0, 1, "q"), ("open", 0, 1, "p"), ("lose", target), ("wait", 40.0):
        fast.apply_step(step)
        slow.apply_step(step)
        assert fast.state() == slow.state()


@pytest.mark.parametrize("binary", [False, True])
def test_ordinary_peer_to_peer_signaling_messages_take_the_relay_fast_path(binary: bool) -> None:
    world = RelayScenario(binary=(binary,) * 3)
    params = {"transport": "p", "generation": 1, "sdp": SDP}
    assert world.room is not None
    assert count_framed_events(world.room.log) == 3, "the first offer of each pair"
    offer = params | {"direction": "p2p", "generation": 2}
    world.clients[0].receive(world.message(world.clients[0], "sdpOffer", offer, 1, 5, 0))
    world.clients[1].receive(world.message(world.clients[1], "sdpAnswer", params | {"generation": 2}, 0, None, 2))
    trickle = {"transport": "p", "generation": 2, "candidates": ["candidate:1"]}
    last = world.message(world.clients[0], "iceCandidate", trickle | {"end": True}, 1, 6, 0)
    before = len(world.clients[1].raw)
    world.clients[0].receive(*[world.message(world.clients[0], "iceCandidate", trickle, 1, None, 0)] * 2, last)
    assert count_framed_events(world.room.log) == 8
    assert world.clients[0].replies[6]["result"] == {}
    assert world.clients[0].replies[5]["result"] == {"delivered": True}
    told = [each["event"] for each in world.clients[1].take()]
    assert told[-4:] == ["transportOffer", "transportIce", "transportIce", "transportIce"]
    assert len(world.clients[1].raw) == before + 3
