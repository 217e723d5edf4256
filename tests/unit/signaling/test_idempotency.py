"""Setters and closers are idempotent, creators answer a repeat with their first result (protocol § 5)."""

from typing import Any

import pytest

from harness.simulation.plane import Client, Refusal, Stage

CAMERA = {"transport": "t", "kind": "video", "source": "camera"}


def test_repeated_create_producer_returns_the_first_result(alice: Client, bob: Client) -> None:
    create: dict[str, Any] = {"id": "cam", **CAMERA, "encodings": [{"rid": "l"}]}
    first = alice.call("createProducer", **create)
    alice.call("pauseProducer", id="cam")
    alice.call("changeEncoding", id="cam", encodings=[{"rid": "h"}])
    bob.take()
    assert alice.call("createProducer", **create) == first
    assert bob.take() == []
    alice.call("closeProducer", id="cam")
    assert alice.call("createProducer", **{**create, "paused": True})["paused"] is True


@pytest.mark.parametrize("many", [False, True])
def test_repeated_create_consumer_returns_the_first_result(alice: Client, bob: Client, many: bool) -> None:
    for id in ("one", "two"):
        alice.call("createProducer", id=id, **CAMERA)
    create: dict[str, Any] = {"id": "c", "producer": "one", "transport": "r"}
    if many:
        items = [{"id": "c", "producer": "one"}, {"id": "d", "producer": "two"}, {"producer": "absent"}]
        create = {"items": items, "transport": "r"}
    first = bob.call("createConsumer", **create)
    bob.call("resumeConsumer", id="c")
    alice.call("pauseProducer", id="one")
    assert bob.call("createConsumer", **create) == first
    assert bob.call("resumeConsumer", id="c")["changed"] is False, "the repeat has not paused it again"


@pytest.mark.parametrize("closer", ["owner", "moderator"])
def test_repeated_close_producer_is_a_no_op_for_publisher_and_moderator(stage: Stage, closer: str) -> None:
    owner, moderator = stage.enter("alice"), stage.enter("mo", role="moderator")
    guest = stage.enter("guest")
    owner.call("createProducer", id="cam", **CAMERA)
    who = {"owner": owner, "moderator": moderator}[closer]
    assert who.call("closeProducer", id="cam")["changed"] is True
    guest.take()
    for client in (owner, moderator, owner):
        assert client.call("closeProducer", id="cam") == {"changed": False}
    assert guest.take() == []
    with pytest.raises(Refusal, match="not_found"):
        guest.call("closeProducer", id="cam")
    with pytest.raises(Refusal, match="not_found"):
        moderator.call("closeProducer", id="never")


def test_moderator_can_pause_and_close_a_private_producer_by_id(stage: Stage) -> None:
    owner, moderator = stage.enter("alice"), stage.enter("mo", role="moderator")
    bob, eve = stage.enter("bob"), stage.enter("eve")
    owner.call("createProducer", id="cam", allow=["bob"], **CAMERA)
    assert moderator.call("roomInfo")["producers"] == []
    with pytest.raises(Refusal, match="not_found"):
        moderator.call("createConsumer", producer="cam", transport="r")
    assert moderator.call("pauseProducer", id="cam")["paused"] == {"self": False, "moderator": True}
    assert moderator.call("resumeProducer", id="cam")["changed"] is True
    assert moderator.call("mute", target={"producer": "cam"})["affected"] == 1
    for changed in (True, False):
        assert moderator.call("closeProducer", id="cam") == {"changed": changed}
    told = [each["event"] for each in bob.take()]
    assert told[-1] == "producerClosed"
    assert eve.take() == moderator.take("producerPaused", "producerClosed") == []
    with pytest.raises(Refusal, match="not_found"):
        eve.call("closeProducer", id="cam")


def test_repeating_a_pause_resume_lock_or_close_request_reports_no_change_and_emits_no_event(stage: Stage) -> None:
    owner, bob = stage.enter("olivia", role="owner"), stage.enter("bob")
    bob.call("createProducer", id="cam", **CAMERA)
    owner.call("createConsumer", id="c", producer="cam", transport="r")
    calls: list[tuple[Client, str, dict[str, Any]]] = [
        (bob, "pauseProducer", {"id": "cam"}),
        (bob, "resumeProducer", {"id": "cam"}),
        (bob, "replaceTrack", {"id": "cam", "generation": 1}),
        (owner, "resumeConsumer", {"id": "c"}),
        (owner, "pauseConsumer", {"id": "c"}),
        (owner, "lockRoom", {"mode": "knock"}),
        (owner, "unlockRoom", {}),
        (owner, "closeConsumer", {"id": "c"}),
        (owner, "closeProducer", {"id": "cam"}),
    ]
    for client, method, params in calls:
        assert client.call(method, **params)["changed"] is True, method
        stage.plane.sessions.deliver_all()
        owner.take()
        bob.take()
        assert client.call(method, **params)["changed"] is False, method
        assert owner.take() == bob.take() == []


def test_repeated_ban_is_a_new_ban_after_the_first_has_expired(stage: Stage) -> None:
    host = stage.enter("host", role="owner")
    host.call("kickUser", identity="eve", ban={"ttlS": 10})
    stage.advance(11)
    host.call("kickUser", identity="eve", ban={"ttlS": 10})
    with pytest.raises(Refusal, match="banned"):
        stage.enter("eve")
