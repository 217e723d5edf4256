"""Producers, consumers, mute: bookkeeping that holds with or without a media node (protocol § 5)."""

from typing import Any

import pytest

from harness.processes.settings import node_settings
from harness.simulation.plane import Client, Refusal, Stage


def publish(client: Client, id: str = "mic", source: str = "microphone", **more: Any) -> Any:
    kind = {"microphone": "audio", "camera": "video", "screen": "video", "data": "data"}[source]
    return client.call("createProducer", id=id, transport="send", kind=kind, source=source, **more)


def test_create_producer_is_announced_only_to_other_participants(alice: Client, bob: Client) -> None:
    alice.take()
    reply = publish(alice, label="desk")
    assert reply == {"id": "mic", "paused": False, "layers": [], "limits": {"producers": 20}}
    assert bob.take() == [
        {
            "event": "producerAdded",
            "id": "mic",
            "peer": alice.peer,
            "kind": "audio",
            "source": "microphone",
            "paused": False,
            "label": "desk",
        }
    ]
    assert alice.take() == []
    assert publish(alice) == reply
    assert bob.take() == []
    with pytest.raises(Refusal, match="conflict"):
        publish(bob)
    with pytest.raises(Refusal, match="invalid_params"):
        alice.call("createProducer", transport="t", kind="audio", source="camera")


def test_producers_per_participant_are_limited() -> None:
    alice = Stage(node_settings(limits={"producers_per_peer": 2})).enter("alice")
    publish(alice, "a")
    publish(alice, "b")
    with pytest.raises(Refusal, match="limit"):
        publish(alice, "c")


def test_close_producer_closes_its_consumers(alice: Client, bob: Client) -> None:
    publish(alice)
    bob.call("createConsumer", id="c", producer="mic", transport="recv")
    bob.take()
    assert alice.call("closeProducer", id="mic") == {"changed": True}
    assert bob.take() == [
        {"event": "producerClosed", "id": "mic", "peer": alice.peer, "reason": "closed"},
        {"event": "consumerClosed", "id": "c", "producer": "mic", "reason": "closed"},
    ]
    assert alice.call("closeProducer", id="mic") == {"changed": False}
    assert bob.call("closeConsumer", id="c") == {"changed": False}
    with pytest.raises(Refusal, match="not_found"):
        alice.call("closeProducer", id="never")


def test_producer_closed_by_a_moderator_carries_the_reason(alice: Client, moderator: Client) -> None:
    publish(alice)
    alice.take()
    moderator.call("closeProducer", id="mic", reason="noise")
    assert alice.take() == [{"event": "producerClosed", "id": "mic", "peer": alice.peer, "reason": "noise"}]


def test_producer_paused_by_publisher_and_moderator_emits_events_only_on_effective_changes(stage: Stage) -> None:
    alice, bob = stage.enter("alice"), stage.enter("bob")
    moderator = stage.enter("mo", role="moderator")
    publish(alice)
    bob.take()
    reply = alice.call("pauseProducer", id="mic")
    assert reply == {"paused": {"self": True, "moderator": False}, "changed": True}
    assert alice.call("pauseProducer", id="mic")["changed"] is False
    assert moderator.call("pauseProducer", id="mic")["paused"] == {"self": True, "moderator": True}
    assert alice.call("resumeProducer", id="mic")["paused"] == {"self": False, "moderator": True}
    assert [each["event"] for each in bob.take()] == ["producerPaused"]
    moderator.call("resumeProducer", id="mic")
    assert [each["event"] for each in bob.take()] == ["producerResumed"]


def test_consumers_start_paused_and_support_bulk_requests(alice: Client, bob: Client) -> None:
    publish(alice)
    publish(alice, "cam", "camera", paused=True)
    items = [{"producer": "mic", "id": "a"}, {"producer": "cam", "id": "b"}, {"producer": "no"}]
    replies = bob.call("createConsumer", transport="recv", items=items)["items"]
    assert replies[0] == {"id": "a", "producer": "mic", "kind": "audio", "producerPaused": False, "paused": True}
    assert replies[1]["producerPaused"] is True
    assert replies[2]["error"]["data"]["reason"] == "not_found"
    assert bob.call("resumeConsumer", ids=["a", "b"]) == {"changed": True}
    assert bob.call("resumeConsumer", ids=["a", "b"]) == {"changed": False}
    assert bob.call("pauseConsumer", id="a") == {"changed": True}
    with pytest.raises(Refusal, match="not_found"):
        bob.call("pauseConsumer", ids=["a", "zzz"])
    assert bob.call("closeConsumer", ids=["a", "b"]) == {"changed": True}


def test_producer_of_another_room_is_indistinguishable_from_an_unknown_one(stage: Stage) -> None:
    publish(stage.enter("alice", room="one"))
    eve = stage.enter("eve", room="two")
    answers = []
    for producer in ("mic", "absent"):
        with pytest.raises(Refusal) as refused:
            eve.call("createConsumer", producer=producer, transport="recv")
        answers.append(str(refused.value))
    assert answers[0] == answers[1]


def test_self_mute_and_unmute_pause_and_resume_producers(alice: Client, bob: Client) -> None:
    publish(alice)
    bob.take()
    assert alice.call("mute", target="self") == {"affected": 1, "asked": 0}
    assert bob.take() == [
        {"event": "producerPaused", "id": "mic", "peer": alice.peer},
        {"event": "mediaMuted", "peer": alice.peer, "producers": ["mic"], "by": alice.peer},
    ]
    assert alice.call("mute", target="self") == {"affected": 0, "asked": 0}
    assert alice.call("unmute", target="self") == {"affected": 1, "asked": 0}
    assert [each["event"] for each in bob.take()] == ["producerResumed", "mediaUnmuted"]


def test_moderators_unmute_only_requests_the_participant_to_resume(alice: Client, moderator: Client) -> None:
    publish(alice)
    alice.take()
    assert moderator.call("mute", target={"peer": alice.peer}) == {"affected": 1, "asked": 0}
    assert alice.take("youMuted") == [{"event": "youMuted", "by": moderator.peer, "producers": ["mic"]}]
    with_bit = alice.call("resumeProducer", id="mic")
    assert with_bit["paused"]["moderator"] is True
    assert moderator.call("unmute", target={"peer": alice.peer}) == {"affected": 0, "asked": 1}
    assert alice.take("youUnmuteRequested") == [
        {"event": "youUnmuteRequested", "by": moderator.peer, "producers": ["mic"]}
    ]
    assert alice.call("resumeProducer", id="mic") == {"paused": {"self": False, "moderator": False}, "changed": True}


def test_mute_all_also_mutes_participants_who_join_later(stage: Stage, alice: Client, moderator: Client) -> None:
    publish(alice)
    publish(moderator, "mo-mic")
    target = {"allExcept": [], "source": "microphone"}
    assert moderator.call("mute", target=target) == {"affected": 1, "asked": 0}
    late = stage.enter("late")
    assert publish(late, "late-mic")["paused"] is True
    assert publish(late, "late-cam", "camera")["paused"] is False
    moderator.call("unmute", target=target)
    assert publish(stage.enter("later"), "later-mic")["paused"] is False


def test_only_moderators_can_mute_others(alice: Client, bob: Client) -> None:
    publish(alice)
    for target in ({"peer": alice.peer}, {"producer": "mic"}, {"allExcept": []}):
        with pytest.raises(Refusal, match="forbidden"):
            bob.call("mute", target=target)
    with pytest.raises(Refusal, match="invalid_params"):
        bob.call("mute", target={"peer": alice.peer, "producer": "mic"})


def test_offer_without_a_media_node_is_refused_as_media_unavailable(alice: Client) -> None:
    with pytest.raises(Refusal, match="media_unavailable") as refused:
        alice.call("sdpOffer", transport="t", direction="send", sdp="v=0\r\n", generation=1)
    assert refused.value.data["retry"] == "elsewhere"


def test_debug_ping_shows_the_nodes_on_its_route_only_with_the_diag_grant(stage: Stage) -> None:
    reply = stage.enter("alice").call("debugPing")
    assert reply["owner"] == "stage"
    assert reply["path"] == []
    assert reply["load"] == {"rooms": 1, "sessions": 1}
    doctor = stage.enter_with("doctor", diag=True)
    assert [each["node"] for each in doctor.call("debugPing", target="node")["path"]] == ["stage"]
    doctor.call("debugPing")
    with pytest.raises(Refusal, match="rate_limited") as refused:
        doctor.call("debugPing")
    assert refused.value.data["afterMs"] == 500
