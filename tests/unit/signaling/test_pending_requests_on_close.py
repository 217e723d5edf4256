"""A client that leaves or disconnects gets replies to all requests, including those pending at the media node (protocol § 1)."""

import asyncio
import json
from typing import Any

import pytest

from harness.simulation.plane import SDP, Client, Refusal, Stage
from harness.simulation.slow_media import SlowMedia

OFFER: dict[str, Any] = {"transport": "t", "direction": "send", "sdp": SDP, "generation": 1}


@pytest.fixture
def stage() -> Stage:
    return Stage(media={"slow": SlowMedia()})


def finish(stage: Stage) -> None:
    """The media node answers."""
    while stage.spawned:
        asyncio.run(stage.spawned.pop())


@pytest.mark.parametrize(
    ("method", "params", "reason"),
    [("leave", {}, "wrong_state"), ("disconnect", {"keep": False}, "wrong_state"), ("disconnect", {}, "unavailable")],
)
def test_pending_offer_gets_an_error_reply_before_the_socket_closes(
    stage: Stage, bob: Client, method: str, params: dict[str, Any], reason: str
) -> None:
    request = bob.request("sdpOffer", **OFFER)
    bob.call(method, **params)
    with pytest.raises(Refusal, match=reason):
        bob.result(request)
    sent = len(bob.raw)
    bob.lose()
    finish(stage)
    assert len(bob.raw) == sent


def test_offer_repeated_after_a_resume_is_answered(stage: Stage, bob: Client) -> None:
    bob.request("sdpOffer", **OFFER)
    bob.call("disconnect")
    bob.lose()
    finish(stage)
    again = stage.connect(bearer=stage.token("bob"))
    again.resume(bob)
    assert again.call("sdpOffer", **OFFER)["generation"] == 1


def test_json_rpc_batch_with_a_pending_offer_is_answered_completely_when_the_client_leaves(stage: Stage) -> None:
    bob: Client = stage.enter("bob")
    beat = {"jsonrpc": "2.0", "id": "beat", "method": "heartbeat", "params": {"t": 1}}
    offer = {"jsonrpc": "2.0", "id": "offer", "method": "sdpOffer", "params": OFFER}
    bob.receive(json.dumps([beat, offer]).encode())
    bob.call("leave")
    received = [*bob.raw]
    assert [each["id"] for each in json.loads(received[-2])] == ["beat", "offer"]
    finish(stage)
    assert bob.raw == received
