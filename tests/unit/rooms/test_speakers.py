"""Announcements of active speakers and their audio levels."""

import random

import pytest

from harness.simulation.plane import Client, Stage
from harness.simulation.relay_scenario import RelayScenario


def speakers(client: Client) -> list[list[str]]:
    return [each["params"]["peers"] for each in client.events if each["method"] == "activeSpeakers"]


def test_active_speakers_are_announced_on_change(stage: Stage, alice: Client, bob: Client, carol: Client) -> None:
    alice.call("audioLevel", level=0.2)
    bob.call("audioLevel", level=0.6)
    for _ in range(3):
        stage.advance(1.0)
        bob.call("audioLevel", level=0.6)
    assert speakers(carol) == [[alice.peer], [bob.peer, alice.peer], [bob.peer]]
    bob.call("leave")
    stage.advance(5.0)
    assert speakers(carol)[3:] == []
    assert speakers(alice) == speakers(carol)


def test_media_node_speaker_reports_override_client_audio_levels(
    stage: Stage, alice: Client, bob: Client, carol: Client
) -> None:
    stage.plane.media_reports.speakers("room", [bob.peer, alice.peer])
    stage.plane.media_reports.speakers("room", [bob.peer, alice.peer, "gone"])
    bob.call("audioLevel", level=0.9)
    carol.call("audioLevel", level=0.1)
    stage.plane.media_reports.speakers("room", [alice.peer])
    bob.call("audioLevel", level=0.9)
    stage.plane.media_reports.speakers("room", [])
    assert speakers(carol) == [
        [bob.peer, alice.peer],
        [bob.peer, alice.peer, carol.peer],
        [alice.peer, carol.peer],
        [carol.peer],
    ]


def test_muted_participant_is_not_an_active_speaker(owner: Client, bob: Client) -> None:
    owner.call("mute", target={"peer": bob.peer})
    bob.call("audioLevel", level=0.9)
    assert speakers(owner) == []


def levels(client: Client) -> list[list[float] | None]:
    return [event.get("levels") for event in client.take("activeSpeakers")]


def test_speaker_audio_levels_are_announced_again_only_after_a_clear_change(
    stage: Stage, alice: Client, bob: Client, carol: Client
) -> None:
    for level in (0.50001, 0.6, 0.4, 0.2, 0.2):
        stage.plane.media_reports.speakers("room", [bob.peer, "gone", alice.peer], [level, 0.3, 0.05])
        stage.advance(0.5)
    assert levels(carol) == [[0.5, 0.05], [0.2, 0.05]]
    for level in (0.1, 0.11, 0.8, 0.1):  # the last report comes too soon
        carol.call("audioLevel", level=level)
    assert levels(carol) == [[0.2, 0.05, 0.1], [0.2, 0.05, 0.8]]


def test_active_speakers_event_omits_audio_levels_if_the_media_node_reports_none(
    stage: Stage, alice: Client, bob: Client
) -> None:
    alice.call("audioLevel", level=0.3)
    stage.plane.media_reports.speakers("room", [bob.peer])
    assert levels(bob) == [[0.3], None]


@pytest.mark.parametrize(("size", "updates"), [(2, 20), (100, 10)])
def test_larger_room_gets_fewer_audio_level_updates(stage: Stage, size: int, updates: int) -> None:
    speaker, listener, *_ = (stage.enter(f"guest-{number}") for number in range(size))
    stage.plane.media_reports.speakers("room", [speaker.peer], [1.0])
    listener.take("activeSpeakers")
    for step in range(20):
        stage.plane.media_reports.speakers("room", [speaker.peer], [0.5 ** (1 + step % 3)])
        stage.advance(0.5)
    assert len(levels(listener)) == updates


@pytest.mark.parametrize(("end", "seconds"), [("reported", 0.0), ("socket lost", 2.1), ("none", 4.1)])
def test_speaker_with_a_long_hold_is_shown_until_the_end_of_the_speech(
    stage: Stage, alice: Client, bob: Client, end: str, seconds: float
) -> None:
    assert alice.call("audioLevel", level=0.2, holdMs=7000) == {"holdMs": 7000}
    stage.advance(3.0)
    assert speakers(bob) == [[alice.peer]]
    if end == "reported":
        alice.call("audioLevel", level=0, holdMs=0)
    elif end == "socket lost":
        alice.lose()
    stage.advance(seconds)
    assert speakers(bob) == [[alice.peer], []]


def test_newcomer_learns_of_a_speaker_with_a_long_hold(stage: Stage, alice: Client) -> None:
    alice.call("audioLevel", level=0.2, holdMs=7000)
    stage.advance(1.0)
    carol = stage.enter("carol")
    stage.advance(0.2)
    assert speakers(carol) == [[alice.peer]]


def test_default_hold_expires_during_the_long_hold_of_another_speaker(stage: Stage, alice: Client, bob: Client) -> None:
    alice.call("audioLevel", level=0.2, holdMs=7000)
    assert bob.call("audioLevel", level=0.1) == {}
    stage.advance(2.1)
    assert speakers(bob) == [[alice.peer], [alice.peer, bob.peer], [alice.peer]]


def test_client_learns_that_the_media_node_detects_its_speech(stage: Stage, alice: Client) -> None:
    stage.plane.media_reports.speakers("room", [alice.peer])
    assert alice.call("audioLevel", level=0.2, holdMs=7000) == {"holdMs": 0}
    alice.call("audioLevel", level=0, holdMs=0)
    assert speakers(alice) == [[alice.peer]]


@pytest.mark.parametrize("binary", [False, True], ids=["JSON", "MessagePack"])
@pytest.mark.parametrize("held_share", [0.1, 0.9])
def test_fast_path_and_slow_path_treat_audio_levels_alike(binary: bool, held_share: float) -> None:
    rng = random.Random(1)
    scenarios = [RelayScenario(is_fast, (binary,) * 3) for is_fast in (True, False)]
    holds = [{"holdMs": hold_ms} for hold_ms in (0, 1, 7000, 7000, 7000, 10_000, 10_001, -1, 0.5, None)]
    holds += [{"level": 0, "holdMs": hold_ms} for hold_ms in (0, 0, 7000)]
    for _ in range(300):
        number, seconds = int(rng.random() < 0.05), rng.choice([0.0, 0.3, 1.0, 1.0, 1.0, 2.5])
        params = rng.choice([*[{"level": 0.2}, {"level": 0.25}] * 8, {"level": 0.9}, {"level": 0.0}, {"level": 1.5}])
        params = params | (rng.choice(holds) if rng.random() < held_share else {})
        for scenario in scenarios:
            scenario.clients[number].request("audioLevel", **params)
            scenario.stage.advance(seconds)
    assert len(speakers(scenarios[0].clients[2])) > 50
    assert scenarios[0].state() == scenarios[1].state()
