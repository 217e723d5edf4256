"""Relayed session descriptions are rewritten to match the grants of both peers (protocol § 5)."""

from typing import Any

import pytest

from harness.inputs.offers import data_channel, media, offer, section_summaries
from harness.simulation.plane import Client, Refusal, Stage
from palaver.native import OfferAnswer

CALL = offer(media("opus", "a=sendrecv"), media("VP8", "a=sendrecv"))
VIEWER = {"canPublish": False}
NOBODY = {"role": "observer", "canPublish": False, "canSubscribe": False}


def tell(sender: Client, receiver: Client, sdp: str = CALL, generation: int = 1, method: str = "sdpOffer") -> str:
    """The description as the receiver is told it."""
    more = {"direction": "p2p"} if method == "sdpOffer" else {}
    sender.call(method, transport="p2p", to=receiver.peer, sdp=sdp, generation=generation, **more)
    (told,) = receiver.take("transportOffer", "transportAnswer")
    return str(told["sdp"])


def directions(sdp: str) -> list[str]:
    return [line[2:] for line in sdp.splitlines() if line in ("a=sendrecv", "a=sendonly", "a=recvonly", "a=inactive")]


def test_offer_without_any_media_grant_is_refused_and_names_the_grant(stage: Stage) -> None:
    alice, eve = stage.enter("alice"), stage.enter_with("eve", **NOBODY)
    with pytest.raises(Refusal, match="forbidden") as refused:
        tell(eve, alice)
    assert refused.value.data["need"] == "canPublish"
    assert alice.take("transportOffer") == []
    assert stage.plane.sessions.rooms["room"].negotiation.connections == {}


def test_offer_to_a_peer_without_media_grants_becomes_inactive(stage: Stage) -> None:
    """Nothing is wrong with its maker, whose page would show a refusal."""
    alice, eve = stage.enter("alice"), stage.enter_with("eve", **NOBODY)
    assert directions(tell(alice, eve)) == ["inactive", "inactive"]
    with pytest.raises(Refusal, match="forbidden"):
        tell(eve, alice, method="sdpAnswer")
    idle = CALL.replace("a=sendrecv", "a=inactive")
    assert tell(eve, alice, idle, method="sdpAnswer") == idle


def test_missing_data_grant_rejects_only_the_data_channel_section(stage: Stage) -> None:
    """It is in neither the offer's BUNDLE group nor in the way of the others (RFC 9143 § 7.2.3)."""
    alice, bob = stage.enter("alice"), stage.enter_with("bob", canPublishData=False)
    whole = offer(media("VP8", "a=sendrecv"), data_channel())
    for told in tell(alice, bob, whole), tell(bob, alice, whole, method="sdpAnswer"):
        assert [(kind, accepted) for kind, accepted, *_ in section_summaries(told)] == [
            ("video", True),
            ("application", False),
        ]
        assert "a=group:BUNDLE 0\r\n" in told
        assert directions(told) == ["sendrecv"]
    with pytest.raises(Refusal) as refused:
        tell(bob, alice, offer(data_channel()), generation=2)
    assert refused.value.data["need"] == "canPublishData"


@pytest.mark.parametrize("grants", [{}, {"canPublish": False, "canPublishData": True}])
def test_connection_for_data_alone_needs_no_grant_to_publish_media(stage: Stage, grants: dict[str, bool]) -> None:
    """Without restrictions, the descriptions take the fast path."""
    alice, bob = stage.enter_with("alice", **grants), stage.enter_with("bob", **grants)
    only_data = offer(data_channel())
    assert tell(alice, bob, only_data) == tell(bob, alice, only_data, method="sdpAnswer") == only_data
    (connection,) = stage.plane.sessions.rooms["room"].negotiation.connections.values()
    assert connection.is_guarded == bool(grants)


@pytest.mark.parametrize(
    "line",
    [
        "a=sendrecv:x",
        "a= sendrecv",
        "a=SENDRECV",
        "a=x\u2028a=sendrecv",
        "a=x\x0ba=sendrecv",
        "a=inactive\r\na=sendrecv",
    ],
)
def test_sdp_direction_spelling_variants_do_not_bypass_the_publish_grant(stage: Stage, line: str) -> None:
    alice, viewer = stage.enter("alice"), stage.enter_with("viewer", **VIEWER)
    told = tell(viewer, alice, offer(media("VP8", line)))
    assert [each for each in told.splitlines() if each[2:].strip().lower().startswith("send")] == []
    assert directions(told) == ["recvonly"]


def test_node_inspects_the_sdp_of_a_p2p_connection_only_if_a_peer_has_restricted_grants(stage: Stage) -> None:
    room = stage.plane.sessions
    alice, bob, viewer = stage.enter("alice"), stage.enter("bob"), stage.enter_with("viewer", **VIEWER)
    tell(alice, bob), tell(alice, viewer)
    links: dict[Any, OfferAnswer] = room.rooms["room"].negotiation.connections
    assert {key: link.is_guarded for key, link in links.items()} == {
        ("p2p", *sorted((alice.peer, bob.peer))): False,
        ("p2p", *sorted((alice.peer, viewer.peer))): True,
    }


def test_p2p_offers_still_work_after_the_node_renegotiates_for_changed_grants(stage: Stage) -> None:
    boss = stage.enter("boss", role="owner")
    alice, viewer = stage.enter("alice"), stage.enter("viewer", role="observer")
    tell(viewer, alice)
    tell(alice, viewer, method="sdpAnswer")
    boss.call("setRole", peer=viewer.peer, role="participant")
    assert directions(alice.take("transportOffer")[0]["sdp"]) == ["sendrecv", "sendrecv"]
    assert directions(tell(alice, viewer, generation=2, method="sdpAnswer")) == ["sendrecv", "sendrecv"]
    answer = {"transport": "p2p", "to": alice.peer, "sdp": CALL, "generation": 3}
    viewer.call("sdpAnswer", **answer)
    assert alice.take("transportAnswer") == [], "she has not asked"
    with pytest.raises(Refusal, match="stale_generation"):
        tell(alice, viewer, generation=3)  # she has heard of the second alone
    for generation in (4, 5):
        assert tell(alice, viewer, generation=generation) == CALL
        answer = {"transport": "p2p", "to": alice.peer, "sdp": CALL, "generation": generation}
        viewer.call("sdpAnswer", **answer)
    repeated = {"transport": "p2p", "direction": "p2p", "to": viewer.peer, "sdp": CALL, "generation": 5}
    assert alice.call("sdpOffer", **repeated) == {"delivered": True}
    with pytest.raises(Refusal, match="stale_generation"):
        alice.call("iceCandidate", transport="p2p", to=viewer.peer, generation=4, candidates=["c"])
