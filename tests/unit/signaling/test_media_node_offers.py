"""Offers of the media node, which clients request and answer."""

import pytest

from harness.simulation.plane import SDP, Client, Refusal, Stage
from harness.simulation.slow_media import QuietMedia
from palaver.rooms.tracks import SfuTransportId
from palaver.signaling.ports import BadSdp, SdpWithConsumerMids


class OfferingMedia(QuietMedia):
    """Media node that offers one section for each consumer."""

    def __init__(self) -> None:
        self.consumers: list[str] = []
        self.offered: list[str | None] = []
        """Requested restarts."""
        self.answers: list[str] = []

    def consume(self, handle: SfuTransportId, consumer: str, *_: object) -> str | None:
        self.consumers.append(consumer)
        return None

    async def make_offer(
        self, handle: SfuTransportId, restart: str | None = None, channels: object = ()
    ) -> SdpWithConsumerMids:
        self.offered.append(restart)
        return SdpWithConsumerMids(
            SDP, {consumer: str(mid) for mid, consumer in enumerate(dict.fromkeys(self.consumers))}
        )

    async def accept_answer(self, handle: SfuTransportId, sdp: str) -> None:
        if "bad" in sdp:
            raise BadSdp("bad")
        self.answers.append(sdp)


@pytest.fixture
def media() -> OfferingMedia:
    return OfferingMedia()


@pytest.fixture
def stage(media: OfferingMedia) -> Stage:
    return Stage(media={"media": media})


def call(stage: Stage, client: Client, method: str, **params: object) -> dict[str, object]:
    """Send a request, let the media node answer, and return the result."""
    request = client.request(method, transport="r", **params)
    while stage.spawned:
        with pytest.raises(StopIteration):
            stage.spawned.pop().send(None)
    result: dict[str, object] = client.result(request)
    return result


def test_request_offer_returns_an_offer_with_the_clients_consumers(
    stage: Stage, media: OfferingMedia, alice: Client, bob: Client
) -> None:
    alice.call("createProducer", id="camera", transport="s", kind="video", source="camera")
    bob.call("createConsumer", id="c", producer="camera", transport="r")
    offer = call(stage, bob, "requestOffer")
    assert (offer["sdp"], offer["generation"], offer["consumers"]) == (SDP, 1, {"c": "0"})
    assert call(stage, bob, "sdpAnswer", sdp=SDP, generation=1) == {}
    assert media.answers == [SDP]
    with pytest.raises(Refusal, match="wrong_state"):
        call(stage, bob, "sdpAnswer", sdp=SDP, generation=1)


def test_sdp_answer_must_match_the_newest_offer_of_the_media_node(
    stage: Stage, media: OfferingMedia, alice: Client
) -> None:
    call(stage, alice, "requestOffer")
    assert call(stage, alice, "requestOffer", restart="ice")["generation"] == 2
    assert media.offered == [None, "ice"]
    with pytest.raises(Refusal, match="stale_generation"):
        call(stage, alice, "sdpAnswer", sdp=SDP, generation=1)
    with pytest.raises(Refusal, match="bad_sdp"):
        call(stage, alice, "sdpAnswer", sdp=f"{SDP}a=bad\r\n", generation=2)
    assert call(stage, alice, "sdpAnswer", sdp=SDP, generation=2) == {}


def test_connection_restarts_through_request_offer_are_rate_limited(stage: Stage, alice: Client) -> None:
    call(stage, alice, "requestOffer", restart="connection")
    with pytest.raises(Refusal, match="rate_limited"):
        call(stage, alice, "requestOffer", restart="connection")


def test_request_offer_on_a_send_transport_is_a_conflict(stage: Stage, alice: Client) -> None:
    alice.request("sdpOffer", transport="r", direction="send", sdp=SDP, generation=1)
    with pytest.raises(Refusal, match="conflict"):
        alice.call("requestOffer", transport="r")


def test_the_offer_of_a_lost_media_node_cannot_be_answered(stage: Stage, alice: Client) -> None:
    call(stage, alice, "requestOffer")
    stage.plane.media_reports.media_node_lost("media")
    with pytest.raises(Refusal, match="wrong_state"):
        call(stage, alice, "sdpAnswer", sdp=SDP, generation=1)
    assert call(stage, alice, "requestOffer")["generation"] == 2
