"""A producer with an allow-list is invisible to all other participants, who may even reuse its ID."""

from typing import Any

import pytest

from harness.simulation.plane import Client, Refusal, Stage
from harness.simulation.slow_media import QuietMedia
from palaver.signaling.ports import SdpWithConsumerMids

CAMERA = {"transport": "t", "kind": "video", "source": "camera"}


class NotingMedia(QuietMedia):
    """A media node that notes the names of what it is told of."""

    def __init__(self) -> None:
        self.calls: list[tuple[str, Any]] = []

    async def accept_offer(self, *_: Any) -> SdpWithConsumerMids:
        return SdpWithConsumerMids("", {})

    def produce(self, handle: Any, producer: str, *_: Any) -> None:
        self.calls.append(("produce", producer))

    def consume(self, handle: Any, consumer: str, producer: str, *_: Any) -> None:
        self.calls.append(("consume", producer))

    def close_producer(self, room: str, producer: str) -> None:
        self.calls.append(("close", producer))


def publish(client: Client, id: str, **more: Any) -> Any:
    return client.call("createProducer", id=id, **CAMERA, **more)


def test_private_producer_id_is_reusable_by_participants_who_cannot_see_it(stage: Stage) -> None:
    alice, carol = stage.enter("alice"), stage.enter("carol")
    eve, dave = stage.enter("eve"), stage.enter("dave")
    publish(alice, "x", allow=["carol"])
    for client in (alice, carol, dave):
        client.take()
    assert publish(eve, "x") == publish(eve, "y") | {"id": "x"}
    assert [each["id"] for each in dave.take("producerAdded")] == ["x", "y"]
    assert [each["id"] for each in carol.take("producerAdded")] == ["y"]
    assert [each["id"] for each in alice.take("producerAdded")] == ["y"]
    for client, owner in ((carol, alice), (alice, alice), (dave, eve), (eve, eve)):
        shown = {each["id"]: each["peer"] for each in client.call("roomInfo")["producers"]}
        assert shown["x"] == owner.peer
    for client in (dave, carol):
        with pytest.raises(Refusal, match="conflict"):
            publish(client, "x")


def test_events_of_producers_sharing_an_id_reach_only_their_own_viewers(
    stage: Stage, alice: Client, carol: Client
) -> None:
    eve, dave = stage.enter("eve"), stage.enter("dave")
    publish(alice, "x", allow=["carol"])
    publish(eve, "x")
    carol.call("createConsumer", id="c", producer="x", transport="r")
    dave.call("createConsumer", id="c", producer="x", transport="r")
    for client in (alice, carol, dave, eve):
        client.take()
    eve.call("pauseProducer", id="x")
    eve.call("closeProducer", id="x")
    assert [each["event"] for each in dave.take()] == ["producerPaused", "producerClosed", "consumerClosed"]
    assert carol.take() == alice.take() == []
    alice.call("closeProducer", id="x")
    assert [each["event"] for each in carol.take()] == ["producerClosed", "consumerClosed"]
    assert dave.take() == eve.take() == []


def test_producer_hidden_by_an_id_collision_is_announced_when_the_older_producer_closes(stage: Stage) -> None:
    alice, carol = stage.enter("alice"), stage.enter("carol")
    eve, dave = stage.enter("eve"), stage.enter("dave")
    publish(alice, "x", allow=["carol"])
    publish(eve, "x")
    for client in (alice, carol, dave, eve):
        client.take()
    alice.call("closeProducer", id="x")
    assert [each["event"] for each in carol.take()] == ["producerClosed", "producerAdded"]
    assert [each["peer"] for each in alice.take()] == [eve.peer]
    assert dave.take() == eve.take() == []
    assert carol.call("createConsumer", producer="x", transport="r")["producer"] == "x"
    eve.call("pauseProducer", id="x")
    assert carol.take() == dave.take()
    assert stage.enter("alice").call("roomInfo")["producers"][0]["peer"] == eve.peer


def test_producers_sharing_an_id_have_distinct_media_node_ids() -> None:
    media = NotingMedia()
    stage = Stage(media={"media": media})
    alice, carol, eve = stage.enter("alice"), stage.enter("carol"), stage.enter("eve")
    publish(alice, "x", allow=["carol"])
    publish(eve, "x", allow=[])
    carol.call("createConsumer", producer="x", transport="r")
    eve.call("createConsumer", producer="x", transport="r")
    alice.call("closeProducer", id="x")
    publish(alice, "x", allow=["carol"])
    (_, first), (_, second), (_, seen_by_carol), (_, seen_by_eve), (_, closed), (_, third) = media.calls
    assert len({first, second, third}) == 3
    assert (seen_by_carol, seen_by_eve, closed) == (first, second, first)


def test_join_with_producers_does_not_reveal_a_private_producer_id(stage: Stage, alice: Client) -> None:
    publish(alice, "x", allow=[])
    stage.enter("eve", producers=[{"id": "x", **CAMERA}])
    with pytest.raises(Refusal, match="conflict"):
        stage.enter("dave", producers=[{"id": "x", **CAMERA}])


def test_total_length_of_a_participants_producer_allow_lists_is_limited(stage: Stage, alice: Client) -> None:
    for id in "ab":
        publish(alice, id, allow=[f"{id}{n}" for n in range(1000)])
    with pytest.raises(Refusal, match="limit"):
        publish(alice, "c", allow=["one more"])
    publish(alice, "c")
    alice.call("closeProducer", id="a")
    publish(alice, "d", allow=["one more"])
    many = [{"id": f"p{k}", **CAMERA, "allow": [f"{k}.{n}" for n in range(700)]} for k in range(3)]
    with pytest.raises(Refusal, match="limit"):
        stage.enter("bob", producers=many)


def test_number_of_private_producers_sharing_an_id_is_limited(stage: Stage) -> None:
    for n in range(9):
        publish(stage.enter(f"alice{n}"), "x", allow=[])
    with pytest.raises(Refusal, match="conflict"):
        publish(stage.enter("one more"), "x", allow=[])
