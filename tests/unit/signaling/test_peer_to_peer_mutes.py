"""How directly connected peers are notified of a moderator's mute (protocol § 5, § 6)."""

from typing import Any

from harness.simulation.plane import SDP, Client, Stage

MICROPHONE = {"transport": "p2p", "kind": "audio", "source": "microphone"}


def connect(one: Client, other: Client) -> None:
    description: dict[str, Any] = {"transport": "p2p", "sdp": SDP, "generation": 1}
    one.call("sdpOffer", direction="p2p", to=other.peer, **description)
    other.call("sdpAnswer", to=one.peer, **description)


def mutes(client: Client) -> list[tuple[str, list[str], list[str]]]:
    told = client.take("mediaMuted", "mediaUnmuted")
    return [(each["event"], each["producers"], each.get("sources", [])) for each in told]


def test_mute_of_a_peer_without_producers_is_announced_to_connected_peers(stage: Stage) -> None:
    mo, eve, alice, bob = [
        stage.enter(name, role="moderator" if name == "mo" else "participant") for name in ("mo", "eve", "alice", "bob")
    ]
    connect(eve, alice)
    connect(mo, eve)
    mo.call("mute", target={"peer": eve.peer, "source": "camera"})
    assert mutes(alice) == [("mediaMuted", [], ["camera"])]
    mo.call("mute", target={"allExcept": [alice.peer]})
    assert mutes(alice) == [("mediaMuted", [], ["microphone"])]
    mo.call("unmute", target={"allExcept": []})
    assert mutes(alice) == [("mediaUnmuted", [], ["camera", "microphone"])]
    assert mutes(bob) == mutes(mo) == mutes(eve) == []


def test_mute_event_names_the_producer_if_the_peer_knows_it_and_otherwise_the_source(stage: Stage) -> None:
    mo, ben, alice = stage.enter("mo", role="moderator"), stage.enter("ben"), stage.enter("alice")
    choosy = stage.enter("carol", subscribe="none")
    connect(ben, alice)
    connect(ben, choosy)
    ben.call("createProducer", id="mic", **MICROPHONE)
    mo.call("mute", target={"peer": ben.peer, "source": "microphone"})
    assert mutes(alice) == [("mediaMuted", ["mic"], [])]
    assert mutes(choosy) == [("mediaMuted", [], ["microphone"])]


def test_peer_connecting_later_gets_muted_sources_with_the_offer_or_answer(stage: Stage) -> None:
    mo, eve = stage.enter("mo", role="moderator"), stage.enter("eve")
    mo.call("mute", target={"peer": eve.peer, "source": "microphone"})
    alice, bob = stage.connect(), stage.enter("bob")
    reply = alice.join(token=stage.token("alice"))
    assert {each["identity"]: each.get("muted") for each in reply["peers"]} == {
        "mo": None,
        "eve": ["microphone"],
        "bob": None,
    }
    connect(eve, alice)
    connect(bob, eve)
    assert alice.take("transportOffer")[0]["muted"] == ["microphone"]
    assert bob.take("transportAnswer")[0]["muted"] == ["microphone"]
    assert "muted" not in eve.take("transportOffer")[0]
