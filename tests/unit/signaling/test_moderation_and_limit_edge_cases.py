"""Edge cases of mutes, bans, subscriptions and limits."""

from typing import Any

import pytest

from harness.processes.settings import node_settings
from harness.simulation.plane import SDP, Client, Refusal, Stage


def microphone(client: Client, id: str = "mic", source: str = "microphone", **more: Any) -> Any:
    return client.call("createProducer", id=id, transport="t", kind="audio", source=source, **more)


def test_mute_cannot_be_evaded_by_republishing_rejoining_or_replacing_a_track(stage: Stage) -> None:
    moderator, bob = stage.enter("mo", role="moderator"), stage.enter("bob")
    microphone(bob)
    moderator.call("mute", target={"peer": bob.peer, "source": "microphone"})
    bob.call("closeProducer", id="mic")
    assert microphone(bob)["paused"] is True
    again = stage.enter("bob")
    assert microphone(again)["paused"] is True
    assert microphone(again, "tab", "screenAudio")["paused"] is False
    again.call("replaceTrack", id="tab", source="microphone", generation=0)
    assert again.call("resumeProducer", id="tab")["paused"]["moderator"] is True
    moderator.call("unmute", target={"peer": again.peer})
    assert microphone(again, "third")["paused"] is False


def test_moderator_is_exempt_from_own_mute_all_and_can_lift_anothers(stage: Stage) -> None:
    stage.enter("owner", role="owner").call("mute", target={"allExcept": [], "source": "microphone"})
    owner = stage.enter("owner", role="owner")
    assert microphone(owner)["paused"] is False
    other = stage.enter("other", role="owner")
    assert microphone(other, "o")["paused"] is True
    assert other.call("unmute", target="self")["affected"] == 1


def test_unmuting_microphones_after_mute_all_leaves_other_sources_muted(stage: Stage, moderator: Client) -> None:
    moderator.call("mute", target={"allExcept": []})
    moderator.call("unmute", target={"allExcept": [], "source": "microphone"})
    bob = stage.enter("bob")
    assert microphone(bob)["paused"] is False
    assert microphone(bob, "tab", "screenAudio")["paused"] is True


def test_mute_of_a_private_producer_is_not_announced_outside_its_allow_list(stage: Stage) -> None:
    moderator, bob, eve = stage.enter("mo", role="moderator"), stage.enter("bob"), stage.enter("eve")
    microphone(bob, allow=["mo"])
    eve.take()
    moderator.call("mute", target={"peer": bob.peer})
    assert eve.take() == []
    assert eve.call("roomInfo")["counts"]["producers"] == 0


def test_publisher_with_subscribe_none_gets_events_of_own_producers(stage: Stage, moderator: Client) -> None:
    sender = stage.enter("sender", subscribe="none")
    microphone(sender)
    moderator.call("pauseProducer", id="mic")
    moderator.call("closeProducer", id="mic")
    assert [each["event"] for each in sender.take()] == ["producerPaused", "producerClosed"]


def test_subscriber_with_subscribe_none_gets_events_of_consumed_producers(stage: Stage) -> None:
    sender, guest = stage.enter("sender"), stage.enter("guest", subscribe="none")
    microphone(sender)
    guest.call("createConsumer", id="c", producer="mic", transport="r")
    sender.call("pauseProducer", id="mic")
    sender.call("closeProducer", id="mic")
    microphone(sender)
    assert [each["event"] for each in guest.take()] == ["producerPaused", "producerClosed", "consumerClosed"]


def test_moderator_with_a_room_token_cannot_ban_above_own_role_or_outside_the_room(stage: Stage) -> None:
    moderator = stage.enter_with("mo", role="moderator", room="room")
    with pytest.raises(Refusal, match="forbidden"):
        moderator.call("kickUser", identity="absent", ban={"scope": "room"})
    bob = stage.enter("bob")
    with pytest.raises(Refusal) as refused:
        moderator.call("kickUser", peer=bob.peer, ban={"scope": "all"})
    assert refused.value.data["need"] == "room"
    old = stage.token("bob")
    stage.advance(2)
    moderator.call("kickUser", peer=bob.peer, revokeBefore=stage.now + 1_700_000_000)
    elsewhere = stage.connect()
    elsewhere.join("elsewhere", token=old)
    with pytest.raises(Refusal, match="token_revoked"):
        stage.connect().call("join", room="room", token=old)


def test_events_dropped_for_a_slow_client_leave_no_sequence_gap(alice: Client, bob: Client) -> None:
    bob.sheds = True
    alice.call("networkQuality", rttMs=20, lossUp=0.0)
    bob.sheds = False
    microphone(alice)
    assert [each["event"] for each in bob.take()] == ["producerAdded"]  # prev was checked


def test_incoming_p2p_connections_do_not_use_up_a_peers_transport_limit() -> None:
    stage = Stage(node_settings(limits={"transports_per_peer": 2}))
    victim, attacker, friend = stage.enter("victim"), stage.enter("attacker"), stage.enter("friend")
    for transport in ("a", "b"):
        attacker.call("iceCandidate", transport=transport, to=victim.peer, generation=1, candidates=["c"])
    victim.call("sdpOffer", transport="p", direction="p2p", to=friend.peer, sdp=SDP, generation=1)


def test_only_persistent_rate_limit_violations_close_with_4013() -> None:
    stage = Stage(node_settings(limits={"request_burst": 3, "requests_per_second": 1}))
    client = stage.enter("alice")
    for _ in range(50):
        client.request("heartbeat", t=1)
    assert client.closed is None
    for _ in range(60):
        client.request("heartbeat", t=1)
    assert client.closed == (4013, "the client keeps exceeding its rate limit")


def test_producer_and_consumer_with_the_same_id_have_separate_statistics(alice: Client, bob: Client) -> None:
    microphone(alice, "x")
    microphone(bob, "v")
    bob.call("createConsumer", id="v", producer="x", transport="r")
    bob.call("audioStats", consumer="v", samples=[{"jitter": 0.1}])
    assert bob.call("audioStats", producer="v")["stats"] == []


def test_producer_wanted_event_includes_the_initial_layers_of_a_new_consumer(alice: Client, bob: Client) -> None:
    encodings = [{"rid": rid} for rid in "lmh"]
    alice.call("createProducer", id="cam", transport="t", kind="video", source="camera", encodings=encodings)
    bob.call("createConsumer", producer="cam", transport="r", layers={"spatial": 0}, paused=False)
    assert alice.take("producerWanted")[0]["layers"] == [0]
