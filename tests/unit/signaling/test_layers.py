"""Layer selection for consumers: preferences sent to the media node, and events sent to the subscriber."""

from typing import Any

import pytest

from harness.simulation.plane import Client, Stage
from harness.simulation.slow_media import QuietMedia


class NotingMedia(QuietMedia):
    """A media node that notes what consumers can use."""

    def __init__(self) -> None:
        self.wishes: list[tuple[Any, ...]] = []

    def set_layers(self, *wish: Any) -> None:
        self.wishes.append(wish)


@pytest.fixture
def media() -> NotingMedia:
    return NotingMedia()


@pytest.fixture
def stage(media: NotingMedia) -> Stage:
    return Stage(media={"media": media})


def share(client: Client, source: str) -> None:
    client.call("createProducer", id=source, transport="s", kind="video", source=source)


def test_preferred_layers_and_priority_reach_the_media_node(stage: Stage, media: NotingMedia) -> None:
    alice, bob = stage.enter("alice"), stage.enter("bob")
    share(alice, "camera")
    share(alice, "screen")
    bob.call("createConsumer", id="c", producer="camera", transport="r", layers={"spatial": 1})
    bob.call("createConsumer", id="s", producer="screen", transport="r")
    bob.call("preferredLayers", id="c", spatial=0, temporal=1)
    bob.call("preferredLayers", id="c", priority=255)
    assert [wish[1:] for wish in media.wishes] == [
        (f"{bob.peer}/c", 1, 7, 128),
        (f"{bob.peer}/s", 7, 7, 192),
        (f"{bob.peer}/c", 0, 1, 128),
        (f"{bob.peer}/c", 0, 1, 255),
    ]


def test_consumer_layers_event_reaches_only_the_subscriber_with_a_reason(stage: Stage) -> None:
    alice, bob, carol = (stage.enter(name) for name in ("alice", "bob", "carol"))
    share(alice, "camera")
    bob.call("createConsumer", id="c", producer="camera", transport="r")
    room = next(iter(stage.plane.sessions.rooms))
    stage.plane.media_reports.consumer_layers(room, f"{bob.peer}/c", 0, 2, "publisher")
    stage.plane.media_reports.consumer_layers(room, f"{bob.peer}/gone", 0, 2, "line")
    (heard,) = bob.take("consumerLayers")
    assert (heard["id"], heard["spatial"], heard["temporal"], heard["reason"]) == ("c", 0, 2, "publisher")
    assert alice.take("consumerLayers") == carol.take("consumerLayers") == []
    stage.plane.media_reports.consumer_layers(room, f"{bob.peer}/c", -1, 0, "line", overloaded=True)
    assert ("overloaded" in heard, bob.take("consumerLayers")[0]["overloaded"]) == (False, True)


def test_preferred_video_height_selects_the_spatial_layer_of_an_svc_encoding(stage: Stage, media: NotingMedia) -> None:
    alice, bob = stage.enter("alice"), stage.enter("bob")
    encoding = {"scalabilityMode": "L3T3_KEY", "scaleResolutionDownTo": {"maxWidth": 1280, "maxHeight": 720}}
    alice.call("createProducer", id="camera", transport="s", kind="video", source="camera", encodings=[encoding])
    (added,) = bob.take("producerAdded")
    assert [size["maxHeight"] for size in added["sizes"]] == [180, 360, 720]
    bob.call("createConsumer", id="c", producer="camera", transport="r")
    bob.call("resumeConsumer", id="c")
    for layer, height in enumerate((180, 360, 720)):
        assert bob.call("preferredLayers", id="c", height=height)["effective"]["spatial"] == layer
        assert media.wishes[-1][2] == layer
    assert [event["layers"] for event in alice.take("producerWanted")] == [[2], [0], [1], [2]]


def test_preferred_video_height_sets_no_layer_limit_if_the_publisher_declared_no_layers(
    stage: Stage, media: NotingMedia
) -> None:
    alice, bob = stage.enter("alice"), stage.enter("bob")
    share(alice, "camera")
    bob.call("createConsumer", id="c", producer="camera", transport="r")
    bob.call("preferredLayers", id="c", height=720)
    assert media.wishes[-1][2] == 7


def test_a_publisher_learns_the_wanted_layers_after_a_snapshot(stage: Stage) -> None:
    """Otherwise a publisher that has stopped its higher layers would keep them stopped."""
    alice, bob = stage.enter("alice"), stage.enter("bob")
    encodings = [{"rid": "low"}, {"rid": "high"}]
    alice.call("createProducer", id="camera", transport="s", kind="video", source="camera", encodings=encodings)
    senders = [stage.enter(f"other {number}") for number in range(30)]
    alice.lose()
    bob.call("createConsumer", id="c", producer="camera", transport="r", paused=False)
    for sender in senders * 35:
        sender.call("sendMessage", topic="cursor", data=0, to=[bob.peer])
    resumed = stage.connect(stage.token("alice"))
    assert resumed.resume(alice)["missed"] == "snapshot"
    assert [event["layers"] for event in resumed.take("producerWanted")] == [[1]]
