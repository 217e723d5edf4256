"""A node without capacity refuses new recordings at every entrance, and an accepted recording waits."""

from pathlib import Path

import av
import pytest
from livekit import api

from harness.clients.operator import ADMIN_TOKEN
from harness.clients.raw_client import joined_client
from harness.livekit.server_api import call_api, server_token
from harness.processes.node import RunningNode, running_node
from harness.rtc.media import LOOPBACK
from harness.suite.waiting import wait_until
from palaver.client import TestPicture, TestTone, connect
from palaver.node import load_sampler
from palaver.node.health_checks import check_recording
from palaver.observe.child_processes import CHILDREN
from palaver.protocol.mixes import Mix, Mp4Options
from palaver.recording import recorders
from palaver.recording.capacity import MIN_AVAILABLE_BYTES, RECORDER_BYTES
from palaver.recording.part_folder import media_files

NO_MEMORY = "the node has no memory for another recorder"
TOKEN = {"roomCreate": True, "roomRecord": True}


@pytest.fixture
async def node(tmp_path: Path, monkeypatch: pytest.MonkeyPatch):
    monkeypatch.setattr(load_sampler, "SAMPLE_SECONDS", 0.1)
    async with running_node(
        doors={"livekit": True},
        media={"engine": "native", "port": 0},
        recording={"folder": str(tmp_path)},
        http={"admin_token": ADMIN_TOKEN},
    ) as node:
        yield node


async def leave_memory_for(count: int, node: RunningNode, monkeypatch: pytest.MonkeyPatch) -> None:
    """Let the machine have memory for this number of further recorders."""
    available = MIN_AVAILABLE_BYTES + count * RECORDER_BYTES
    monkeypatch.setattr(load_sampler, "available_bytes", lambda: available)
    await wait_until(lambda: node.node.recorders.usage.available_bytes == available, "the node has measured")


def audio_egress(room: str) -> api.RoomCompositeEgressRequest:
    output = api.EncodedFileOutput(filepath=f"{room}.ogg")
    return api.RoomCompositeEgressRequest(room_name=room, audio_only=True, file_outputs=[output])


async def create_recorded_room(node: RunningNode, room: str):
    request = api.CreateRoomRequest(name=room, egress=api.RoomEgress(room=audio_egress(room)))
    return await call_api(node, server_token(**TOKEN), "CreateRoom", request)


async def test_every_entrance_refuses_a_recording_beyond_the_capacity_until_it_is_free(node, monkeypatch):
    monkeypatch.setattr(recorders, "STARTING_SECONDS", 3600)
    await leave_memory_for(1, node, monkeypatch)
    assert (await create_recorded_room(node, "first")).code == "ok"  # only reserves the memory

    async with joined_client(node, "alice", role="owner") as alice:
        error = (await alice.ask("startRecording"))["error"]
        assert error["message"] == f"{NO_MEMORY}: try again later"
        assert error["data"] == {"reason": "unavailable", "retry": "same", "afterMs": 5000}
        answer = await node.ask("/v1/rooms/room/recording", "POST", {})
        assert (answer.status, answer.json["error"]) == (503, error)
        for reply in (
            await call_api(node, server_token(**TOKEN), "StartRoomCompositeEgress", audio_egress("room")),
            await create_recorded_room(node, "second"),
        ):
            assert (reply.code, NO_MEMORY.encode() in reply.body) == ("unavailable", True)
    assert [mix.room for mix in node.node.recorders.mixes.current()] == ["first"]
    assert any(NO_MEMORY in issue.summary for issue in check_recording(node.node._parts))

    await node.ask("/v1/rooms/first/recording", "DELETE")
    assert (await create_recorded_room(node, "second")).code == "ok"


async def test_accepted_audio_egress_waits_for_memory_and_then_stores_no_video(node, monkeypatch, tmp_path):
    assert (await create_recorded_room(node, "room")).code == "ok"
    await leave_memory_for(0, node, monkeypatch)
    async with connect(node.url, node.token("alice", "room", role="owner"), addresses=LOOPBACK) as alice:
        problems: list[str] = []
        alice.on("recordingProblem", lambda event: problems.append(event.get("problem", "")))
        await alice.join("room")
        await alice.publish(TestPicture())
        await alice.publish(TestTone())
        await wait_until(lambda: problems == [f"the recording waits, because {NO_MEMORY}"], "the moderator is notified")
        (mix,) = node.node.recorders.mixes.current()
        await wait_until(lambda: mix.parts, "the wait is part of the recording, and so counts as a gap")
        assert not node.node.recorders._processes

        await leave_memory_for(1, node, monkeypatch)
        await wait_until(lambda: media_files(tmp_path / mix.id), "alice is recorded")
        assert problems[1] == ""
        assert CHILDREN.read().memory_bytes > RECORDER_BYTES / 4
        (recorder,) = node.node.recorders._processes.values()
        await alice.call("stopRecording")
        await recorder.wait()
    (path,) = media_files(tmp_path / mix.id)
    with av.open(str(path)) as file:
        assert [stream.type for stream in file.streams] == ["audio"]


def test_audio_mix_of_the_admin_api_keeps_the_participants_video():
    assert Mix("id", "room", 1, "audio", Mp4Options(file="call.ogg"), "starting", 0, 0).needs_video
