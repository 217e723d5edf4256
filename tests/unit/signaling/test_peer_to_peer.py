"""Offers, answers and candidates between two participants (protocol § 5, TransportHandler)."""

from typing import Any

import pytest

from harness.processes.settings import node_settings
from harness.simulation.plane import SDP, Client, Refusal, Stage


@pytest.fixture
def pair(stage: Stage) -> tuple[Client, Client]:
    """Two participants; the first has the smaller peer id."""
    clients = sorted((stage.enter("alice"), stage.enter("bob")), key=lambda client: client.peer)
    for client in clients:
        client.take()
    return clients[0], clients[1]


@pytest.fixture
def one(pair: tuple[Client, Client]) -> Client:
    return pair[0]


@pytest.fixture
def two(pair: tuple[Client, Client]) -> Client:
    return pair[1]


def offer(sender: Client, receiver: Client, generation: int = 1, sdp: str = SDP) -> Any:
    return sender.call("sdpOffer", transport="p2p", direction="p2p", to=receiver.peer, sdp=sdp, generation=generation)


def answer(sender: Client, receiver: Client, generation: int = 1) -> Any:
    return sender.call("sdpAnswer", transport="p2p", to=receiver.peer, sdp=SDP, generation=generation)


def trickle(sender: Client, receiver: Client, generation: int = 1, count: int = 1, **more: Any) -> Any:
    candidates = [{"candidate": f"candidate:{n} 1 udp 1 127.0.0.1 {n} typ host", "sdpMid": "0"} for n in range(count)]
    return sender.call(
        "iceCandidate",
        transport="p2p",
        to=receiver.peer,
        generation=generation,
        candidates=candidates,
        **more,
    )


def test_offer_answer_and_candidates_are_relayed_to_the_peer(one: Client, two: Client) -> None:
    assert offer(one, two) == {"delivered": True}
    assert two.take() == [
        {"event": "transportOffer", "from": one.peer, "transport": "p2p", "sdp": SDP, "generation": 1}
    ]
    assert answer(two, one) == {}
    assert one.take() == [
        {"event": "transportAnswer", "from": two.peer, "transport": "p2p", "sdp": SDP, "generation": 1}
    ]
    assert trickle(one, two, end=True) == {}
    assert two.take() == [
        {
            "event": "transportIce",
            "from": one.peer,
            "transport": "p2p",
            "generation": 1,
            "candidates": [{"candidate": "candidate:0 1 udp 1 127.0.0.1 0 typ host", "sdpMid": "0"}],
            "end": True,
        }
    ]


def test_offer_is_relayed_only_to_the_addressed_peer(stage: Stage, one: Client, two: Client) -> None:
    carol = stage.enter("carol")
    offer(one, two)
    assert carol.take() == []


def test_repeated_p2p_offer_or_answer_is_delivered_once(one: Client, two: Client) -> None:
    offer(one, two)
    assert offer(one, two) == {"delivered": True}
    assert len(two.take()) == 1
    answer(two, one)
    assert answer(two, one) == {}
    assert len(one.take()) == 1


def test_offer_glare_refuses_the_offer_of_the_smaller_peer_id_and_names_the_winner(pair: tuple[Client, Client]) -> None:
    smaller, larger = pair
    offer(larger, smaller)
    with pytest.raises(Refusal, match="conflict") as refused:
        offer(smaller, larger)
    assert refused.value.data["winner"] == larger.peer
    assert larger.take() == []
    answer(smaller, larger)
    assert [each["event"] for each in larger.take()] == ["transportAnswer"]


def test_offer_glare_lets_the_larger_peer_id_replace_the_pending_offer(pair: tuple[Client, Client]) -> None:
    smaller, larger = pair
    offer(smaller, larger)
    assert offer(larger, smaller) == {"delivered": True}
    assert smaller.take()[0]["glare"] is True
    with pytest.raises(Refusal, match="wrong_state"):
        answer(larger, smaller)
    assert answer(smaller, larger) == {}


def test_offer_that_would_win_glare_is_refused_if_its_generation_is_stale(pair: tuple[Client, Client]) -> None:
    smaller, larger = pair
    offer(smaller, larger, generation=9)
    with pytest.raises(Refusal, match="stale_generation") as refused:
        offer(larger, smaller, generation=2)
    assert refused.value.data["generation"] == 9
    assert smaller.take() == []
    assert larger.call("iceRestart", transport="p2p", to=smaller.peer)["generation"] == 10
    offer(larger, smaller, generation=10)
    assert smaller.take("transportOffer")[0]["glare"] is True
    answer(smaller, larger, generation=10)
    offer(smaller, larger, generation=11)


def test_p2p_answer_is_refused_without_a_pending_offer_of_the_same_generation(
    stage: Stage, one: Client, two: Client
) -> None:
    with pytest.raises(Refusal, match="wrong_state"):
        answer(two, one)
    assert stage.plane.sessions.rooms["room"].negotiation.connections == {}
    offer(one, two, generation=3)
    with pytest.raises(Refusal, match="stale_generation"):
        answer(two, one, generation=2)
    with pytest.raises(Refusal, match="wrong_state"):
        answer(two, one, generation=4)
    with pytest.raises(Refusal, match="stale_generation"):
        offer(one, two, generation=2)
    answer(two, one, generation=3)
    with pytest.raises(Refusal, match="stale_generation"):
        trickle(one, two, generation=2)


def test_either_peer_can_renegotiate_with_a_higher_generation(one: Client, two: Client) -> None:
    offer(one, two)
    answer(two, one)
    with pytest.raises(Refusal, match="stale_generation") as refused:
        offer(two, one, generation=0)
    assert refused.value.data["generation"] == 1
    offer(two, one, generation=2)
    answer(one, two, generation=2)
    assert one.call("iceRestart", transport="p2p", to=two.peer)["generation"] == 3
    offer(one, two, generation=3)
    assert [each["generation"] for each in two.take("transportOffer")] == [1, 3]


def test_early_ice_candidates_are_buffered_until_their_offer_is_relayed(one: Client, two: Client) -> None:
    trickle(one, two, generation=1, count=2)
    assert two.take() == []
    offer(one, two)
    assert [each["event"] for each in two.take()] == ["transportOffer", "transportIce"]


def test_ice_candidates_buffered_before_their_offer_are_freed_on_expiry_or_leave(
    stage: Stage, one: Client, two: Client
) -> None:
    trickle(one, two, count=5)
    one.call("iceCandidate", transport="send", generation=3, candidates=["c"])
    stage.advance(30)
    trickle(one, two, count=7)
    room = stage.plane.sessions.rooms["room"]
    (link,) = room.negotiation.connections.values()
    transport = room.participants[one.peer].transports["send"]

    def kept() -> int:
        return sum(len(each[2]) for each in link.early_candidates[one.peer].batches)

    assert (kept(), bool(transport.early_candidates)) == (12, True)
    stage.advance(15.1)
    assert (kept(), bool(transport.early_candidates)) == (7, False)
    stage.advance(30)
    assert kept() == 0
    trickle(one, two, count=9)
    one.call("iceCandidate", transport="send", generation=4, candidates=["c"])
    one.call("leave")
    assert (kept(), bool(transport.early_candidates)) == (0, False)


def test_ice_candidates_buffered_before_their_offer_are_bounded_in_number_and_time(
    stage: Stage, one: Client, two: Client
) -> None:
    trickle(one, two, count=32)
    trickle(one, two, count=32)
    with pytest.raises(Refusal, match="limit"):
        trickle(one, two, count=1)
    stage.advance(46)
    trickle(one, two, count=3)
    offer(one, two)
    assert [len(each["candidates"]) for each in two.take("transportIce")] == [3]


@pytest.mark.parametrize(
    ("sdp", "line"),
    [
        ("", None),
        ("hello", 1),
        ("v=0\r\nfoo\r\n", 2),
        ("v=0\r\na=x\0y\r\n", 2),
        ("v=0\r\na=ok\r\n\r\n", 3),
    ],
)
def test_bad_sdp_error_names_the_line(one: Client, two: Client, sdp: str, line: int | None) -> None:
    with pytest.raises(Refusal) as refused:
        offer(one, two, sdp=sdp)
    assert refused.value.reason == ("bad_sdp" if line else "invalid_params")
    assert refused.value.data.get("line") == line
    assert two.take() == []


@pytest.mark.parametrize(
    "candidates",
    [
        ["candidate:1\r\na=evil"],
        [{"candidate": "candidate:1\na=evil"}],
        [{"candidate": "candidate:1\n\n\tx"}],
        [{"candidate": 7}],
        [{"candidate": "c", "sdpMLineIndex": "first"}],
        [7],
        [[]],
        [{"candidate": "c"}] * 10_000,
    ],
    ids=lambda candidates: ascii(candidates)[:50],
)
def test_bad_candidates_are_refused_and_not_relayed(one: Client, two: Client, candidates: list[Any]) -> None:
    offer(one, two)
    two.take()
    with pytest.raises(Refusal) as refused:
        one.call("iceCandidate", transport="p2p", to=two.peer, generation=1, candidates=candidates)
    assert refused.value.reason == "invalid_params"
    assert "candidates" in refused.value.data["path"]
    assert two.take() == []


def test_offer_to_a_peer_of_another_room_is_not_found(stage: Stage, one: Client) -> None:
    elsewhere = stage.enter("eve", room="elsewhere")
    for to in (elsewhere.peer, "nobody", one.peer):
        with pytest.raises(Refusal, match="not_found"):
            one.call("sdpOffer", transport="p2p", direction="p2p", to=to, sdp=SDP, generation=1)
    with pytest.raises(Refusal, match="invalid_params"):
        one.call("sdpOffer", transport="p2p", direction="p2p", sdp=SDP, generation=1)


def test_p2p_connections_are_limited_per_participant_and_freed_on_leave() -> None:
    stage = Stage(node_settings(limits={"transports_per_peer": 2}))
    one, two = stage.enter("alice"), stage.enter("bob")
    for transport in ("a", "b"):
        one.call("sdpOffer", transport=transport, direction="p2p", to=two.peer, sdp=SDP, generation=1)
    with pytest.raises(Refusal, match="limit"):
        one.call("sdpOffer", transport="c", direction="p2p", to=two.peer, sdp=SDP, generation=1)
    two.call("leave")
    assert stage.plane.sessions.rooms["room"].negotiation.connections == {}
    with pytest.raises(Refusal, match="not_found"):
        one.call("iceCandidate", transport="a", to=two.peer, generation=1, candidates=["c"])
    three = stage.enter("carol")
    one.call("sdpOffer", transport="c", direction="p2p", to=three.peer, sdp=SDP, generation=1)


def test_offer_to_a_disconnected_peer_is_delivered_on_resume(stage: Stage, one: Client, two: Client) -> None:
    two.lose()
    offer(one, two)
    trickle(one, two)
    identity = stage.plane.sessions.rooms["room"].participants[two.peer].identity
    again = stage.connect(bearer=stage.token(identity))
    again.resume(two)
    assert [each["event"] for each in again.take()] == ["transportOffer", "transportIce"]


@pytest.mark.parametrize(("before", "after"), [(False, True), (True, False)], ids=["to msgpack", "to json"])
def test_missed_p2p_signaling_is_replayed_on_a_resume_that_switches_between_json_and_msgpack(
    stage: Stage, before: bool, after: bool
) -> None:
    one, two = stage.enter("alice"), stage.enter("bob", binary=before)
    offer(one, two)
    trickle(one, two)
    told = two.take("transportOffer", "transportIce")
    two.seq -= 2
    again = stage.connect(bearer=stage.token("bob"), binary=after)
    again.resume(two)
    assert again.take() == told and len(told) == 2


def test_connect_transport_with_a_changed_dtls_fingerprint_is_refused_as_a_conflict(alice: Client) -> None:
    dtls = {"role": "auto", "fingerprints": [{"algorithm": "sha-256", "value": "AA:BB"}]}
    assert alice.call("connectTransport", transport="t", dtls=dtls) == {"state": "new"}
    assert alice.call("connectTransport", transport="t", dtls=dtls) == {"state": "new"}
    dtls["fingerprints"] = [{"algorithm": "sha-256", "value": "AA:CC"}]
    with pytest.raises(Refusal, match="conflict"):
        alice.call("connectTransport", transport="t", dtls=dtls)


def reject(sender: Client, receiver: Client, generation: int = 1, message: str = "no codec") -> Any:
    return sender.call("sdpReject", transport="p2p", to=receiver.peer, generation=generation, message=message)


def test_rejection_closes_the_offer_and_tells_the_offerer_why(one: Client, two: Client) -> None:
    offer(two, one)
    assert reject(one, two, message="bad line:\nm=") == {}
    assert two.take() == [
        {"event": "transportRejected", "from": one.peer, "transport": "p2p", "generation": 1, "message": "bad line: m="}
    ]
    assert reject(one, two) == {}, "a request may be repeated after a reconnection"
    with pytest.raises(Refusal, match="wrong_state"):
        answer(one, two)
    assert offer(one, two, 2) == {"delivered": True}, "the smaller id would yield to an open offer"
    assert [event["generation"] for event in two.take("transportOffer")] == [2]


def test_rejection_of_an_answer_reaches_the_answerer(one: Client, two: Client) -> None:
    offer(one, two)
    answer(two, one)
    reject(one, two)
    assert [event["message"] for event in two.take("transportRejected")] == ["no codec"]


def test_only_the_latest_description_of_the_other_peer_can_be_rejected(one: Client, two: Client) -> None:
    with pytest.raises(Refusal, match="wrong_state"):
        reject(two, one)
    offer(one, two, 2)
    for sender, receiver, generation, code in [
        (one, two, 2, "wrong_state"),
        (two, one, 3, "wrong_state"),
        (two, one, 1, "stale_generation"),
    ]:
        with pytest.raises(Refusal, match=code):
            reject(sender, receiver, generation)
    with pytest.raises(Refusal, match="invalid_params"):
        reject(two, one, 2, "x" * 501)
    assert answer(two, one, 2) == {}
    assert one.take("transportRejected") == two.take("transportRejected") == []
