"""A join reply lists the client's own producers, also after a repeated join or a resume (protocol § 5, join)."""

from typing import Any

import pytest

from harness.simulation.plane import Client, Refusal, Stage

MICROPHONE = {"transport": "t", "kind": "audio", "source": "microphone"}
CAMERA = {"transport": "t", "kind": "video", "source": "camera"}


def test_join_reply_reports_the_state_of_producers_created_by_the_join(stage: Stage, moderator: Client) -> None:
    moderator.call("mute", target={"allExcept": [], "source": "microphone"})
    bob = stage.connect(bearer=stage.token("bob"))
    producers: list[Any] = [MICROPHONE, CAMERA | {"id": "cam", "paused": True, "encodings": [{"rid": "h"}]}]
    reply = bob.join(producers=producers)
    microphone, camera = reply["you"]["producers"]
    assert bob.call("createProducer", **MICROPHONE, id=microphone["id"])["id"] == microphone["id"]
    assert microphone["paused"] is True
    assert microphone["pausedBy"] == {"self": False, "moderator": True}
    assert camera == {
        "id": "cam",
        "paused": True,
        "layers": [{"rid": "h"}],
        "limits": {"producers": 20},
        "transport": "t",
        "kind": "video",
        "source": "camera",
        "pausedBy": {"self": True, "moderator": False},
    }
    assert reply["room"]["version"] == bob.call("roomInfo")["version"]
    assert bob.take() == []
    assert [each["event"] for each in moderator.take()] == ["peerJoined", "producerAdded", "producerAdded"]


@pytest.mark.parametrize("more", [{"producers": [MICROPHONE]}, {"offer": {"transport": "t", "sdp": "v=0\r\n"}}])
def test_resume_request_with_producers_or_an_offer_is_refused_as_invalid_params(
    stage: Stage, more: dict[str, Any]
) -> None:
    bob = stage.enter("bob")
    bob.lose()
    again = stage.connect(bearer=stage.token("bob"))
    with pytest.raises(Refusal, match="invalid_params") as refused:
        again.call("join", room="room", resume={"ticket": bob.ticket, "lastSeq": bob.seq}, **more)
    assert refused.value.data["path"] == f"$.{next(iter(more))}"
    again.resume(bob)


def test_replies_to_resume_and_repeated_join_list_the_clients_current_producers(stage: Stage) -> None:
    moderator, bob = stage.enter("mo", role="moderator"), stage.enter("bob")
    for id in ("a", "b"):
        bob.call("createProducer", id=id, **MICROPHONE)
    bob.lose()
    moderator.call("closeProducer", id="a")
    moderator.call("pauseProducer", id="b")
    again = stage.connect(bearer=stage.token("bob"))
    for reply in (again.resume(bob), again.join()):
        (left,) = reply["you"]["producers"]
        assert (left["id"], left["pausedBy"]) == ("b", {"self": False, "moderator": True})
