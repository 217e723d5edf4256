"""A moderator's mute applies to a participant and a source, whether or not a producer exists (protocol § 5, mute)."""

from harness.simulation.plane import Client, Stage
from unit.signaling.test_moderation_and_limit_edge_cases import microphone


def test_unmute_all_does_not_resume_the_moderators_own_microphone(stage: Stage, moderator: Client) -> None:
    microphone(moderator, paused=True)
    assert moderator.call("unmute", target={"allExcept": []})["affected"] == 0
    assert moderator.call("roomInfo")["producers"][0]["paused"] is True


def test_participants_can_undo_a_mute_that_is_not_lasting(stage: Stage, moderator: Client, alice: Client) -> None:
    microphone(alice)
    alice.take()
    assert moderator.call("mute", target={"allExcept": []}, lasting=False)["affected"] == 1
    assert "youMuted" in [event["event"] for event in alice.take()]
    assert alice.call("unmute", target="self")["affected"] == 1
    assert microphone(stage.enter("carol"), "c")["paused"] is False


def test_participant_excepted_from_unmute_all_stays_muted(stage: Stage, moderator: Client) -> None:
    bob = stage.enter("bob")
    moderator.call("mute", target={"allExcept": []})
    moderator.call("unmute", target={"allExcept": [bob.peer]})
    assert microphone(bob)["paused"] is True
    assert microphone(stage.enter("carol"), "c")["paused"] is False


def test_unmute_that_resumes_no_producer_is_not_announced(moderator: Client, alice: Client, bob: Client) -> None:
    microphone(alice)
    alice.call("mute", target="self")
    moderator.call("mute", target={"peer": alice.peer})
    bob.take()
    assert alice.call("unmute", target="self")["affected"] == 0
    assert bob.take() == []
    alice.call("mute", target="self")
    assert bob.take() == []
    assert moderator.call("unmute", target={"peer": alice.peer}) == {"affected": 0, "asked": 1}
    assert bob.take() == []
    assert alice.call("unmute", target="self")["affected"] == 1
    assert [each["event"] for each in bob.take()] == ["producerResumed", "mediaUnmuted"]


def test_mute_applies_to_a_microphone_published_later(moderator: Client, bob: Client) -> None:
    bob.take()
    target = {"peer": bob.peer, "source": "microphone"}
    for _ in range(2):
        assert moderator.call("mute", target=target) == {"affected": 0, "asked": 0}
    assert bob.take() == [{"event": "youMuted", "by": moderator.peer, "producers": []}]
    assert microphone(bob)["paused"] is True
    assert bob.call("resumeProducer", id="mic")["paused"] == {"self": False, "moderator": True}
    camera = bob.call("createProducer", transport="t", kind="video", source="camera")
    assert camera["paused"] is False


def test_unmute_before_publishing_exempts_a_participant_from_mute_all(stage: Stage, moderator: Client) -> None:
    bob, carol = stage.enter("bob"), stage.enter("carol")
    moderator.call("mute", target={"allExcept": [], "source": "microphone"})
    moderator.call("unmute", target={"peer": bob.peer})
    assert microphone(bob, "b")["paused"] is False
    assert microphone(carol, "c")["paused"] is True
