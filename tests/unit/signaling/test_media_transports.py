"""Limits on a session's transports to the media node, and on its concurrent offers."""

import json
from typing import Any

import pytest

from harness.simulation.plane import SDP, Client, Refusal, Stage
from harness.simulation.slow_media import PendingOffer, QuietMedia
from palaver.rooms.tracks import SfuTransportId
from palaver.settings import LimitSettings
from palaver.signaling.ports import BadSdp, SdpWithConsumerMids

CAP = LimitSettings().media_transports_per_peer


class CountingMedia(QuietMedia):
    """A media node that answers in the next turn, and knows which transports it has."""

    def __init__(self) -> None:
        self.open: set[SfuTransportId] = set()
        self.most = 0

    async def accept_offer(self, handle: SfuTransportId, direction: str, sdp: str) -> SdpWithConsumerMids:
        self.open.add(handle)
        self.most = max(self.most, len(self.open))
        await PendingOffer()
        if "bad" in sdp:
            self.open.discard(handle)
            raise BadSdp("bad")
        return SdpWithConsumerMids(SDP, {})

    def close_transport(self, handle: SfuTransportId) -> None:
        self.open.discard(handle)


@pytest.fixture
def media() -> CountingMedia:
    return CountingMedia()


@pytest.fixture
def stage(media: CountingMedia) -> Stage:
    return Stage(media={"media": media})


def run(stage: Stage) -> None:
    """Lets all that was spawned take turns until it is done."""
    while stage.spawned:
        for work in list(stage.spawned):
            try:
                work.send(None)
            except StopIteration:
                stage.spawned.remove(work)


def offer(client: Client, transport: str, generation: int = 1, sdp: str = SDP) -> int:
    return client.request("sdpOffer", transport=transport, direction="send", sdp=sdp, generation=generation)


def answered(stage: Stage, client: Client, transport: str, generation: int = 1, sdp: str = SDP) -> int:
    """The generation of what the media node answers."""
    request = offer(client, transport, generation, sdp)
    run(stage)
    found: int = client.result(request)["generation"]
    return found


def test_transports_per_session_are_limited(stage: Stage, media: CountingMedia, alice: Client) -> None:
    requests = [offer(alice, f"t{n}") for n in range(CAP + 5)]
    run(stage)
    assert media.most == CAP
    for request in requests[:CAP]:
        assert alice.result(request)["generation"] == 1
    for request in requests[CAP:]:
        with pytest.raises(Refusal, match="limit"):
            alice.result(request)


@pytest.mark.parametrize("method", ["createProducer", "iceCandidate", "connectTransport"])
def test_transport_limit_also_applies_to_transports_created_without_an_offer(
    stage: Stage, alice: Client, method: str
) -> None:
    for n in range(CAP):
        answered(stage, alice, f"t{n}")
    params: dict[str, Any] = {
        "createProducer": {"kind": "audio", "source": "microphone"},
        "iceCandidate": {"generation": 1, "candidates": ["c"]},
        "connectTransport": {"dtls": {"role": "auto", "fingerprints": ["AA:BB"]}},
    }[method]
    with pytest.raises(Refusal, match="limit"):
        alice.call(method, transport="more", **params)


def test_failed_unused_transport_is_evicted_when_a_session_reaches_its_transport_limit(
    stage: Stage, media: CountingMedia
) -> None:
    client = stage.enter("alice")
    for n in range(CAP):
        answered(stage, client, f"t{n}")
    client.call("createProducer", transport="t0", id="mic", kind="audio", source="microphone")
    for n in (0, 1):
        handle = SfuTransportId("media", "room", client.peer, f"t{n}")
        stage.plane.media_reports.transport_state(handle, "failed")
    assert answered(stage, client, "anew") == 1
    assert {each.transport for each in media.open} == {f"t{n}" for n in range(CAP) if n != 1} | {"anew"}
    with pytest.raises(Refusal, match="limit"):
        client.result(offer(client, "another"))


def test_refused_offer_frees_its_transport_slot(stage: Stage, media: CountingMedia, alice: Client) -> None:
    for n in range(2 * CAP):
        stage.advance(2)
        with pytest.raises(Refusal, match="bad_sdp"):
            answered(stage, alice, f"t{n}", sdp=SDP + "a=bad\r\n")
    assert media.open == set()


def test_transport_with_only_refused_offers_is_evicted_once_unused(stage: Stage) -> None:
    client = stage.enter("alice")
    for n in range(2 * CAP):
        stage.advance(2)
        client.call("createProducer", transport=f"t{n}", id="mic", kind="audio", source="microphone")
        with pytest.raises(Refusal, match="bad_sdp"):
            answered(stage, client, f"t{n}", sdp=SDP + "a=bad\r\n")
        client.call("closeProducer", id="mic")


def test_offer_to_the_media_node_may_have_trailing_whitespace(stage: Stage, alice: Client) -> None:
    """A peer's browser refuses them (test_peer_to_peer.py)."""
    assert answered(stage, alice, "t", sdp=SDP.replace("\r\n", " \r\n") + "\r\n \r\n") == 1


def test_pending_offers_per_transport_are_limited(stage: Stage, alice: Client) -> None:
    requests = [offer(alice, "t", generation) for generation in range(1, 10)]
    assert len(stage.spawned) == 4
    run(stage)
    with pytest.raises(Refusal, match="unavailable") as refused:
        alice.result(requests[-1])
    assert refused.value.data["afterMs"] == 100
    assert answered(stage, alice, "t", 20) == 20


def test_duplicate_sdp_offer_in_a_json_rpc_batch_reaches_the_media_node_once(stage: Stage, alice: Client) -> None:
    params = {"transport": "t", "direction": "send", "sdp": SDP, "generation": 1}
    batch = [{"jsonrpc": "2.0", "id": id, "method": "sdpOffer", "params": params} for id in (71, 72)]
    alice.receive(json.dumps(batch).encode())
    assert len(stage.spawned) == 1
    run(stage)
    assert alice.result(71)["generation"] == 1
    with pytest.raises(Refusal, match="unavailable"):
        alice.result(72)


def test_second_join_with_an_sdp_offer_is_refused_while_the_sockets_first_is_pending(
    stage: Stage, media: CountingMedia
) -> None:
    client = stage.connect(bearer=stage.token("mallory"))
    join = {"room": "room", "offer": {"transport": "t", "sdp": SDP}}
    requests = [client.request("join", **join) for _ in range(9)]
    run(stage)
    assert media.most == 1
    assert client.result(requests[0])["answer"]["transport"] == "t"
    with pytest.raises(Refusal, match="unavailable"):
        client.result(requests[1])


def test_pending_joins_with_offers_are_limited_across_sockets_of_an_identity(
    stage: Stage, media: CountingMedia
) -> None:
    for _ in range(2):
        sockets = [stage.connect(bearer=stage.token("mallory")) for _ in range(9)]
        join = {"room": "room", "offer": {"transport": "t", "sdp": SDP}}
        requests = [client.request("join", **join) for client in sockets]
        run(stage)
        assert media.most <= 5, "four under way, and the seat of before"
        with pytest.raises(Refusal, match="unavailable"):
            sockets[-1].result(requests[-1])
    assert len(media.open) == 1


def test_join_can_be_retried_after_a_bad_offer(stage: Stage, media: CountingMedia) -> None:
    client = stage.connect(bearer=stage.token("alice"))
    request = client.request("join", room="room", offer={"transport": "t", "sdp": SDP + "a=bad\r\n"})
    run(stage)
    with pytest.raises(Refusal, match="bad_sdp"):
        client.result(request)
    client.join("room")
    assert media.open == set()
