"""A room admits a node's recorder only while the room requests that recorder's recording."""

import pytest

from harness.processes.settings import node_settings
from harness.simulation.plane import Client, Refusal, Stage
from harness.simulation.slow_media import SlowMedia
from palaver.cluster.rooms.replica.snapshot import restore_room, take_snapshot
from palaver.features.recording.state import requested_id

ENDED = "not_found: the recording has ended"


@pytest.fixture
def stage() -> Stage:
    return Stage(node_settings(recording={"folder": "recordings"}), media={"slow": SlowMedia()})


def start_recording(stage: Stage, moderator: Client, room: str = "room") -> str:
    """Start a recording, and return the identity of its recorder."""
    moderator.call("startRecording")
    return requested_id(stage.plane.sessions.rooms[room])


def join_as_recorder(stage: Stage, identity: str, room: str = "room") -> Client:
    client = stage.connect(bearer=stage.token(identity, hidden=True, recorder=True))
    client.join(room)
    return client


@pytest.mark.parametrize("room", ["room", "team/Überblick 2026-03-02", "r" * 128], ids=["plain", "escaped", "cut"])
def test_recorder_that_missed_the_stop_cannot_join_again(stage: Stage, room: str) -> None:
    moderator = stage.connect(bearer=stage.token("olivia", role="owner"))
    moderator.join(room)
    recording = start_recording(stage, moderator, room)
    join_as_recorder(stage, recording, room).lose()
    moderator.call("stopRecording")
    moderator.take()
    with pytest.raises(Refusal, match=ENDED) as refusal:
        join_as_recorder(stage, recording, room)
    assert refusal.value.data["retry"] == "never"
    assert moderator.take("recordingStarted") == []


def test_recorder_of_an_earlier_recording_cannot_join_the_next_recording(stage: Stage, owner: Client) -> None:
    earlier = start_recording(stage, owner)
    owner.call("stopRecording")
    current = start_recording(stage, owner)
    with pytest.raises(Refusal, match=ENDED):
        join_as_recorder(stage, earlier)
    join_as_recorder(stage, current)
    assert owner.take("recordingStarted") == [{"event": "recordingStarted"}]


def test_recorder_does_not_reopen_a_closed_room(stage: Stage, owner: Client) -> None:
    recording, sessions = start_recording(stage, owner), stage.plane.sessions
    sessions.close_room(sessions.rooms["room"], "over")
    with pytest.raises(Refusal, match=ENDED):
        join_as_recorder(stage, recording)
    assert "room" not in sessions.rooms


def test_next_owner_admits_the_recorder_until_the_recording_is_stopped(stage: Stage, owner: Client) -> None:
    recording, successor = start_recording(stage, owner), Stage(stage.settings)
    restore_room(take_snapshot(stage.plane.sessions.rooms["room"]), successor.plane.sessions, 0.0)
    join_as_recorder(successor, recording).call("stopRecording")
    with pytest.raises(Refusal, match=ENDED):
        join_as_recorder(successor, recording)


@pytest.mark.parametrize("identity", ["recorder-4f9a1c2b", "2026-03-02-091500-room", "2026-03-02-091500-other-4f9a1c"])
def test_recorder_of_an_application_needs_no_requested_recording(stage: Stage, alice: Client, identity: str) -> None:
    join_as_recorder(stage, identity)
    assert alice.take("recordingStarted") == [{"event": "recordingStarted"}]
