"""A room is recorded while a recorder is in it, and all participants are notified."""

from typing import Any
from unittest.mock import Mock

import pytest

from harness.processes.settings import node_settings
from harness.simulation.plane import Client, Refusal, Stage
from harness.simulation.slow_media import SlowMedia
from palaver.cluster.rooms.replica.continuation import merge_copy
from palaver.cluster.rooms.replica.snapshot import restore_room, take_snapshot
from palaver.features.recording.controller import RecordingBackend
from palaver.features.recording.feature import Recordings
from palaver.features.recording.state import RecordingState, requested_id
from palaver.protocol.errors import ProtocolError
from palaver.protocol.mixes import Mp4Options
from palaver.recording.recording_watch import RecordingWatch
from palaver.rooms.observer import RoomChangeEvent

SETTINGS: Any = {"recording": {"folder": "recordings"}}


@pytest.fixture
def stage() -> Stage:
    return Stage(node_settings(**SETTINGS), media={"slow": SlowMedia()})


def recorder(stage: Any, identity: str = "rec", room: str = "room") -> Client:
    client = stage.connect(bearer=stage.token(identity, hidden=True, recorder=True))
    client.join(room)
    return client


@pytest.fixture
def wanted(stage: Stage, owner: Client) -> str:
    """The identity of the recorder that the node is to send."""
    owner.call("startRecording")
    return requested_id(stage.plane.sessions.rooms["room"])


def is_recorded(client: Client) -> bool:
    return client.call("roomInfo")["room"].get("recorded", False)


def test_recording_state_is_announced_to_current_and_later_participants(stage: Stage, alice: Client) -> None:
    first, second = recorder(stage), recorder(stage, "another")
    assert alice.take("recordingStarted") == [{"event": "recordingStarted"}]
    assert alice.take("peerJoined") == []
    assert stage.connect(bearer=stage.token("bob")).join()["room"]["recorded"]
    first.call("leave")
    assert alice.take("recordingEnded") == []
    second.call("leave")
    assert alice.take("recordingEnded") == [{"event": "recordingEnded"}]
    assert not is_recorded(alice)


def test_moderator_starts_and_stops_a_recording(stage: Stage, owner: Client, bob: Client) -> None:
    assert owner.call("startRecording") == {"changed": True}
    assert owner.call("startRecording") == {"changed": False}
    wanted = requested_id(stage.plane.sessions.rooms["room"])
    assert "-room-" in wanted
    owner.call("lockRoom")
    owner.call("updateRoom", maxPeers=2)
    client = recorder(stage, wanted)
    assert owner.call("stopRecording") == {"changed": True}
    assert [each["reason"] for each in client.take("youKicked")] == ["stopped"]
    assert bob.take("recordingEnded") == [{"event": "recordingEnded"}]
    assert requested_id(stage.plane.sessions.rooms["room"]) == ""
    assert owner.call("stopRecording") == {"changed": False}


def test_recorders_stop_reason_is_announced(stage: Stage, owner: Client, wanted: str) -> None:
    client = recorder(stage, wanted)
    client.call("stopRecording", reason="the disk is full")
    client.call("leave")
    assert owner.take("recordingEnded") == [{"event": "recordingEnded", "reason": "the disk is full"}]
    assert requested_id(stage.plane.sessions.rooms["room"]) == ""


def test_lost_recorder_ends_the_recording_but_the_room_still_waits_for_a_new_recorder(
    stage: Stage, owner: Client, wanted: str
) -> None:
    recorder(stage, wanted).lose()
    stage.advance(5)
    assert is_recorded(owner)
    stage.advance(30)
    assert owner.take("recordingEnded") == [{"event": "recordingEnded", "reason": "the recorder is lost"}]
    assert requested_id(stage.plane.sessions.rooms["room"])


def test_replacing_a_lost_recorder_emits_no_recording_events(stage: Stage, owner: Client, wanted: str) -> None:
    recorder(stage, wanted).lose()
    stage.advance(5)
    second = recorder(stage, wanted)
    assert owner.take("recordingStarted") == [{"event": "recordingStarted"}]
    assert owner.take("recordingEnded") == []
    assert is_recorded(owner)
    second.call("leave")
    assert len(owner.take("recordingEnded")) == 1
    assert not is_recorded(owner)


def test_recording_ends_when_a_non_recorder_replaces_the_recorders_session(stage: Stage) -> None:
    alice = stage.enter("alice")
    recorder(stage, "rec")
    stage.enter("rec")
    assert alice.take("recordingEnded") == [{"event": "recordingEnded"}]
    assert not is_recorded(alice)


def test_start_recording_is_refused_with_the_reason_if_the_node_cannot_write(stage: Stage) -> None:
    stage.plane.sessions.features.get(Recordings).controller.use(RecordingBackend(lambda: "the disk is full"))
    with pytest.raises(Refusal, match="the node cannot record right now: the disk is full"):
        stage.enter("olivia", role="owner").call("startRecording")
    assert not requested_id(stage.plane.sessions.rooms["room"])


def test_start_recording_is_refused_without_a_folder_or_in_a_p2p_call(stage: Stage) -> None:
    bare = Stage().enter("alice", role="owner")
    with pytest.raises(Refusal, match=r"recording\.folder is not set"):
        bare.call("startRecording")
    direct = stage.connect(bearer=stage.token("alice", role="owner"))
    direct.join("direct", call="p2p")
    with pytest.raises(Refusal, match="peer-to-peer call"):
        direct.call("startRecording")


def test_room_observers_get_recording_started_and_ended_events() -> None:
    seen: list[RoomChangeEvent] = []
    stage = Stage(node_settings(**SETTINGS), observer=seen.append)
    stage.enter("alice")
    recorder(stage).call("stopRecording", reason="the disk is full")
    stage.plane.sessions.close_room(stage.plane.sessions.rooms["room"], "over")
    told = {each.event: (each.participant and each.participant.identity, each.reason) for each in seen}
    assert told["recording_started"] == ("rec", "")
    assert told["recording_ended"] == ("rec", "the disk is full")


def test_requested_recording_survives_a_room_takeover_and_a_partition_merge(stage: Stage, wanted: str) -> None:
    room = stage.plane.sessions.rooms["room"]
    successor, other_side = Stage(stage.settings), Stage(stage.settings)
    restore_room(take_snapshot(room), successor.plane.sessions, 0.0)
    other_side.enter("bob")
    merge_copy(other_side.plane, take_snapshot(room), 0.0)
    for plane in successor.plane, other_side.plane:
        found = plane.sessions.features.rooms_with[RecordingState]["room"]
        assert found is plane.sessions.rooms["room"]
        assert requested_id(found) == wanted


@pytest.mark.parametrize(("params", "layout"), [({}, "grid"), ({"mix": "speaker"}, "speaker"), ({"mix": "none"}, None)])
def test_mix_layout_in_start_recording_overrides_the_configured_layout(
    params: dict[str, str], layout: str | None
) -> None:
    stage = Stage(node_settings(recording={"folder": "recordings", "mix": "grid"}), media={"slow": SlowMedia()})
    stage.enter("olivia", role="owner").call("startRecording", **params)
    mix = stage.plane.sessions.rooms["room"].part(RecordingState).mix
    assert (mix and mix.layout) == layout


@pytest.mark.parametrize(
    ("layout", "options"),
    [("none", {}), ("audio", {"audio": False}), ("grid", {"file": "../a.mp4"}), ("grid", {"file": "/tmp/a.mp4"})],
)
def test_start_recording_refuses_mp4_options_that_cannot_take_effect(
    stage: Stage, owner: Client, layout: Any, options: Any
) -> None:
    room = stage.plane.sessions.rooms["room"]
    with pytest.raises(ProtocolError) as refusal:
        stage.plane.sessions.features.get(Recordings).controller.start(room, layout, Mp4Options(**options))
    assert (refusal.value.reason, requested_id(room)) == ("invalid_params", "")


@pytest.mark.parametrize(
    ("recording", "file", "key", "cause"),
    [
        ({"s3_bucket": "calls", "s3_prefix": "p" * 100}, "a.mp4", "k" * 950 + ".mp4", "s3_prefix, .* 1054 bytes"),
        ({"s3_bucket": "calls", "s3_prefix": "p" * 800}, "a.mp4", "", "s3_prefix, .* S3 allows 1024"),
        ({"s3_bucket": "calls"}, ("議" * 70 + "/") * 5 + "a.mp4", "", "1060 bytes"),
        ({}, "", ".hidden/a.mp4", "begins with a dot"),
    ],
    ids=["key of the mix", "keys of participants", "file as key", "no store"],
)
def test_start_recording_refuses_a_name_that_its_destination_cannot_take(
    recording: dict[str, str], file: str, key: str, cause: str
) -> None:
    stage = Stage(node_settings(recording={"folder": "recordings", **recording}), media={"slow": SlowMedia()})
    stage.enter("olivia")
    room = stage.plane.sessions.rooms["room"]
    with pytest.raises(ProtocolError, match=cause):
        stage.plane.sessions.features.get(Recordings).controller.start(room, "grid", Mp4Options(file=file), key=key)
    assert not requested_id(room)


def test_composite_recording_stores_the_error_with_which_its_recorder_stopped(stage: Stage, owner: Client) -> None:
    owner.call("startRecording", mix="grid")
    mix = stage.plane.sessions.rooms["room"].part(RecordingState).mix
    assert mix is not None
    recorder(stage, mix.id).call("stopRecording", reason="the disk is full")
    assert mix.error == "the disk is full"


def test_recorder_that_starts_slowly_is_not_reported_as_not_answering(stage: Stage, alice: Client) -> None:
    stage.plane.sessions.features.get(Recordings).controller.start(room := stage.plane.sessions.rooms["room"])
    watch, recording, wanted = (
        RecordingWatch(stage.plane.sessions, Mock()),
        room.part(RecordingState),
        requested_id(room),
    )

    def problem_after(seconds: float, launched_at: float) -> str:
        watch.check({}, {wanted: launched_at})
        stage.now += seconds
        watch.check({}, {wanted: launched_at})
        return recording.problem

    launched_at = stage.now
    assert problem_after(20, launched_at) == ""
    assert problem_after(20, launched_at) == "the recorder does not answer"
    client = recorder(stage, wanted)
    recording.refresh(recording.status)
    assert problem_after(1, launched_at) == ""
    client.lose()
    assert problem_after(9, stage.now) == "the recording waits for a new recorder, which is starting"


def test_stop_of_a_recording_does_not_announce_that_its_problem_is_over(
    stage: Stage, alice: Client, monkeypatch: pytest.MonkeyPatch
) -> None:
    sessions = stage.plane.sessions
    stage.plane.sessions.features.get(Recordings).controller.start(room := sessions.rooms["room"])
    watch = RecordingWatch(sessions, Mock())
    monkeypatch.setattr(sessions, "observe", observe := Mock())
    watch.check({requested_id(room): "the node is busy"}, {})
    room.part(RecordingState).request("")
    watch.check({}, {})
    events = [call.args[0] for call in observe.call_args_list]
    assert [bool(event.reason) for event in events if event.event == "recording_problem"] == [True]
    assert room.part(RecordingState).problem == ""
