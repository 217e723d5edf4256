"""Recordings of real calls with both engines, without transcoding, read back from their files."""

import asyncio
import json
import os
import signal
import sys
from collections.abc import AsyncIterator, Callable, Iterator
from contextlib import asynccontextmanager, contextmanager
from functools import partial
from itertools import pairwise
from pathlib import Path
from typing import Any

import av
import pytest
from aiortc import RTCPeerConnection, RTCRtpReceiver, RTCRtpSender, RTCRtpTransceiver
from aiortc.rtp import RtpPacket
from msgspec.structs import replace

from harness.clients.operator import ADMIN_TOKEN
from harness.networks.host_cluster import HostNode, host_cluster
from harness.networks.host_network import needs_hosts
from harness.processes.cluster import ClusterNode, process_cluster
from harness.processes.failing_disk import FailingDisk
from harness.processes.node import RunningNode, running_node
from harness.processes.process import serving_process
from harness.processes.settings import KEY_ID, SECRET, node_settings
from harness.rtc.media import LOOPBACK, Reports, no_tasks_left
from harness.rtc.video_measurements import NATIVE
from harness.suite.suites import for_soak
from harness.suite.waiting import poll_until, wait_until
from palaver.client import Client, Event, connect
from palaver.client.recording import RecordingError
from palaver.protocol.close_codes import CloseCode
from palaver.recording import recording_folder, room_recorder, stream_recorder
from palaver.recording.room_recorder import RoomRecorder
from palaver.rtc import fanout, peer_connection
from palaver.rtc.patterns import TestPicture, TestTone, read_number


@pytest.fixture(params=[*for_soak("aiortc"), "native"])
async def node(request: pytest.FixtureRequest) -> AsyncIterator[RunningNode]:
    async with no_tasks_left(), running_node(media={"engine": request.param, "port": 0}) as running:
        yield running


@asynccontextmanager
async def participant(node: RunningNode, name: str, **options: Any) -> AsyncIterator[Client]:
    async with connect(node.url, node.token(name, "r"), addresses=LOOPBACK, **options) as client:
        await client.join("r")
        yield client


@asynccontextmanager
async def recorder(node: RunningNode, folder: Path) -> AsyncIterator[Reports]:
    """Records the room while the block runs."""
    reports = Reports()
    token = node.token("recorder", "r", hidden=True, recorder=True)
    client = connect(node.url, token, addresses=LOOPBACK, decode=False)
    recording = RoomRecorder(client, folder, report=reports)
    async with asyncio.TaskGroup() as group:
        group.create_task(recording.run("r"))
        try:
            yield reports
        finally:
            recording.stop()


def pictures(path: Path) -> list[tuple[float, int, int]]:
    """Time, number and width of each picture in a file."""
    with av.open(str(path)) as file:
        return [(frame.time, read_number(frame), frame.width) for frame in file.decode(video=0)]


def duration(path: Path) -> float | None:
    """Return the length that players show, in seconds."""
    with av.open(str(path)) as file:
        return None if file.duration is None else file.duration / 1_000_000


def sound(path: Path) -> tuple[float, float]:
    """When the last sound of a file ends, and the longest hole in it."""
    with av.open(str(path)) as file:
        frames = [(frame.time, frame.samples / frame.sample_rate) for frame in file.decode(audio=0)]
    ends = [time + length for time, length in frames]
    return ends[-1], max(later - end for end, (later, _) in zip(ends, frames[1:], strict=False))


@pytest.fixture(autouse=True)
def senders_skip_nothing(monkeypatch: pytest.MonkeyPatch) -> None:
    """Keep senders from skipping frames that wait for a busy encoder, so that a missing frame is the recorder's fault."""
    for kind in "audio", "video":
        monkeypatch.setitem(fanout._BACKLOG, kind, 500)


@pytest.fixture(autouse=True)
def short_delays(monkeypatch: pytest.MonkeyPatch) -> None:
    """Let recorders in this process begin files and save their index sooner. No camera here has simulcast layers to settle."""
    monkeypatch.setattr(stream_recorder, "SETTLE_SECONDS", 0.5)
    monkeypatch.setattr(room_recorder, "SAVE_SECONDS", 0.5)


@pytest.mark.parametrize("node", [*for_soak("aiortc"), "native"], indirect=True)
@pytest.mark.measured_gaps(seconds=0.05)
async def test_recording_contains_the_media_of_a_participant_unchanged(node: RunningNode, tmp_path: Path) -> None:
    async with participant(node, "alice") as alice, recorder(node, tmp_path / "call") as reports:
        picture = TestPicture()
        await alice.publish(TestTone())
        await alice.publish(picture)
        await wait_until(lambda: reports.count("file") == 1, "a file is begun")
        begun = picture.frames
        await wait_until(lambda: picture.frames > begun + 45, "three seconds")
    index = json.loads((tmp_path / "call" / "recording.json").read_text())
    (file,) = index["files"]
    assert (index["room"], index["ended"], file["identity"]) == ("r", "stopped", "alice")
    assert (file["file"], file["sources"], file["width"]) == ("alice.webm", ["camera", "microphone"], 320)
    assert file["codec"] == "VP8"
    seen = pictures(tmp_path / "call" / "alice.webm")
    numbers = [number for _, number, _ in seen]
    assert numbers == list(range(numbers[0], numbers[0] + len(numbers))), "no picture is missing"
    assert len(numbers) >= 40
    for (time, number, _), (later, following, _) in pairwise(seen[10:]):  # the first ones settle
        assert later - time == pytest.approx((following - number) / 15, abs=0.05)
    end, hole = sound(tmp_path / "call" / "alice.webm")
    assert end == pytest.approx(seen[-1][0], abs=0.3)
    assert hole < 0.05


async def test_recording_keeps_timestamps_across_a_camera_pause(node: RunningNode, tmp_path: Path) -> None:
    async with participant(node, "alice") as alice, recorder(node, tmp_path) as reports:
        picture = TestPicture()
        camera = await alice.publish(picture)
        await wait_until(lambda: reports.count("file") == 1, "a file is begun")
        for step in camera.pause, camera.resume:
            begun = picture.frames
            await wait_until(lambda begun=begun: picture.frames > begun + 25, "it goes on")
            await step()
        begun = picture.frames
        await wait_until(lambda: picture.frames > begun + 25, "it is on again")
    seen = {number: time for time, number, _ in reversed(pictures(tmp_path / "alice.webm"))}
    before, after = next((a, b) for a, b in pairwise(sorted(seen)) if b - a > 10)
    if node.node.settings.media.engine == "native":
        assert seen[after] - seen[before] == pytest.approx((after - before) / 15, abs=0.2)
        return
    first, last = min(seen), max(seen)  # aiortc's node stamps pictures anew where its loop has stood still
    assert seen[last] - seen[first] == pytest.approx((last - first) / 15, abs=0.5), "and that time is in the file"


async def test_recorder_writes_a_separate_file_for_each_participant_and_screen_share(
    node: RunningNode, tmp_path: Path
) -> None:
    async with participant(node, "al/ice") as alice, participant(node, "bob") as bob:
        await alice.publish(TestPicture())
        async with recorder(node, tmp_path) as reports:
            await bob.publish(TestTone())
            await bob.publish(TestPicture(width=160, height=120), source="screen")
            await wait_until(lambda: reports.count("file") == 3, "three files")
            await wait_until(lambda: reports.count("progress") > 1, "they have some length")
    index = json.loads((tmp_path / "recording.json").read_text())
    files = {each["file"]: each["sources"] for each in index["files"]}
    assert files == {
        "al_ice.webm": ["camera", "microphone"],
        "bob.webm": ["microphone"],
        "bob-screen.webm": ["screen", "screenAudio"],
    }
    assert pictures(tmp_path / "bob-screen.webm")[0][2] == 160


async def test_recorder_writes_separate_files_for_two_cameras_and_microphones_of_one_participant(
    node: RunningNode, tmp_path: Path
) -> None:
    async with participant(node, "robot") as robot, recorder(node, tmp_path) as reports:
        small, large = TestPicture(width=160, height=120), TestPicture()
        front = await robot.publish(small)
        await robot.publish(TestTone())
        await wait_until(lambda: reports.count("file") == 1, "a file is begun")
        await robot.publish(large)
        await robot.publish(TestTone())
        await wait_until(lambda: reports.count("file") == 2, "so is that of the other camera")
        await front.close()
        await robot.publish(small)  # continues in the first file
        begun = small.frames
        await wait_until(lambda: small.frames > begun + 30, "two seconds")
    assert reports.count("file") == 2
    index = json.loads((tmp_path / "recording.json").read_text())
    assert {each["file"]: each["width"] for each in index["files"]} == {"robot.webm": 160, "robot-2.webm": 320}
    for name, width in (("robot.webm", 160), ("robot-2.webm", 320)):
        assert {each for _, _, each in pictures(tmp_path / name)} == {width}
        assert sound(tmp_path / name)[1] < 0.16, "longer holes are filled"


@contextmanager
def only_codec(name: str) -> Iterator[None]:
    """Connections that are made meanwhile offer one codec."""
    kind = type(peer_connection())
    original = kind.addTransceiver

    def add_transceiver(pc: RTCPeerConnection, *arguments: Any, **options: Any) -> RTCRtpTransceiver:
        transceiver = original(pc, *arguments, **options)
        capabilities = RTCRtpSender.getCapabilities(transceiver.kind)
        assert capabilities is not None
        transceiver.setCodecPreferences([each for each in capabilities.codecs if each.name == name])
        return transceiver

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(kind, "addTransceiver", add_transceiver)
        yield


async def test_recording_index_lists_tracks_with_unsupported_codecs(tmp_path: Path) -> None:
    async with running_node(media={"engine": "native", "port": 0}) as node, participant(node, "alice") as alice:
        with only_codec("H264"):
            await alice.publish(TestPicture())
        with only_codec("VP8"):
            async with recorder(node, tmp_path) as reports:
                await wait_until(lambda: "problem" in reports, "the recorder reports it")
    index = json.loads((tmp_path / "recording.json").read_text())
    assert index["missing"] == ["the codec of alice's camera cannot be recorded"]


async def test_recording_index_names_a_microphone_that_loses_most_packets_without_a_gap(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    receive = RTCRtpReceiver._handle_rtp_packet

    async def overflow(receiver: RTCRtpReceiver, packet: RtpPacket, arrival_time_ms: int) -> None:
        """Drop packets as does the full socket buffer of a recorder that lacks CPU time."""
        if packet.sequence_number % 4 == 0:
            await receive(receiver, packet, arrival_time_ms)

    monkeypatch.setattr(RTCRtpReceiver, "_handle_rtp_packet", overflow)
    async with running_node(media={"engine": "native", "port": 0}) as node, participant(node, "alice") as alice:
        await alice.publish(TestTone())
        async with recorder(node, tmp_path):
            await wait_until((tmp_path / "recording.json").exists, "the recorder has joined")
            missing = await wait_until(lambda: recording_folder.read_index(tmp_path).missing, "the loss is noted")
    assert missing == ["alice's microphone is missing in whole or in part, because audio packets were lost"]


async def test_audio_in_the_pcmu_codec_is_recorded(node: RunningNode, tmp_path: Path) -> None:
    async with participant(node, "telephone") as telephone:
        with only_codec("PCMU"):
            await telephone.publish(TestTone())
        async with recorder(node, tmp_path) as reports:
            await wait_until(lambda: reports.count("file") == 1, "a file is begun")
            file = tmp_path / "telephone.webm"
            await wait_until(lambda: file.stat().st_size > 10_000, "it grows")
    with av.open(str(file)) as recorded:
        loudest = max(abs(frame.to_ndarray()).max() for frame in recorded.decode(audio=0))
    assert loudest > 0.01, "it is no silence"


async def test_restarted_node_finalizes_the_recording_files_that_its_crash_left_unfinished(tmp_path: Path) -> None:
    folder = tmp_path / "calls" / "monday"
    async with running_node() as node, participant(node, "alice") as alice:
        await alice.publish(TestPicture())
        process = await asyncio.create_subprocess_exec(
            *(sys.executable, "-m", "palaver", "record", "--room", "r", "--to", str(folder), "--url", node.url),
            env=os.environ | {"PALAVER_TOKEN": node.token("recorder", "r", hidden=True, recorder=True)},
        )
        file = folder / "alice.webm"
        await wait_until(lambda: file.exists() and file.stat().st_size > 20_000, "it grows")
        process.kill()
        await process.wait()
    assert duration(file) is None
    async with running_node(recording={"folder": str(folder.parent)}):
        await wait_until(lambda: duration(file) is not None, "the node has finished the file")
    assert duration(file) == pytest.approx(pictures(file)[-1][0], abs=0.2)


@pytest.mark.soak  # the tests of a restarted node and of a replaced recorder also kill a recorder
async def test_killed_record_command_leaves_playable_files_and_the_next_run_continues(tmp_path: Path) -> None:
    async with running_node() as node, participant(node, "alice") as alice:
        await alice.publish(TestPicture())
        token = node.token("recorder", "r", hidden=True, recorder=True)
        command = "record", "--room", "r", "--to", str(tmp_path), "--url", node.url, "--json"
        for number, end in enumerate((signal.SIGKILL, signal.SIGINT), 1):
            process = await asyncio.create_subprocess_exec(
                *(sys.executable, "-m", "palaver", *command),
                env=os.environ | {"PALAVER_TOKEN": token},
                stdout=asyncio.subprocess.PIPE,
            )
            assert process.stdout is not None
            said: list[dict[str, Any]] = []
            while len(said) < 2 or said[-1].get("files") != number or said[-1]["bytes"] < 20_000 * number:
                said.append(json.loads(await process.stdout.readline()))
            process.send_signal(end)
            rest = await process.stdout.read()
            assert await process.wait() == (0 if end == signal.SIGINT else -end)
            assert (b"ended" in rest) == (end == signal.SIGINT)
            index = json.loads((tmp_path / "recording.json").read_text())
            assert [each["file"] for each in index["files"]] == ["alice.webm", "alice-2.webm"][:number]
        first, second = index["files"]
        assert second["start"] > first["start"] + first["seconds"] > 0
        assert len(pictures(tmp_path / "alice.webm")) > 15
        assert duration(tmp_path / "alice.webm") is not None, "the second command has finished the first file"


@pytest.mark.soak  # test_recording_problems.py freezes a recorder
async def test_a_stalled_recorder_keeps_the_audio_that_arrives_meanwhile(tmp_path: Path) -> None:
    async with running_node(media={"engine": "native", "port": 0}) as node, participant(node, "alice") as alice:
        picture = TestPicture()
        await alice.publish(TestTone())
        await alice.publish(picture)

        async def seconds(count: int) -> None:
            begun = picture.frames
            await wait_until(lambda: picture.frames > begun + 15 * count, f"{count} s of pictures")

        command = "record", "--room", "r", "--to", str(tmp_path), "--url", node.url
        process = await asyncio.create_subprocess_exec(
            *(sys.executable, "-m", "palaver", *command),
            env=os.environ | {"PALAVER_TOKEN": node.token("recorder", "r", hidden=True, recorder=True)},
        )
        file = tmp_path / "alice.webm"
        await wait_until(lambda: file.exists() and file.stat().st_size > 20_000, "it grows")
        process.send_signal(signal.SIGSTOP)
        await seconds(3)
        process.send_signal(signal.SIGCONT)
        await seconds(2)
        process.send_signal(signal.SIGINT)
        await process.wait()
    with av.open(str(file)) as recorded:
        loud = [frame.time for frame in recorded.decode(audio=0) if abs(frame.to_ndarray()).max() > 0.01]
    assert max(later - time for time, later in pairwise(loud)) < 0.2, "there is no silence in the tone"


async def test_recorder_whose_token_lacks_the_recorder_grant_fails_and_writes_no_file(tmp_path: Path) -> None:
    folder = tmp_path / "call"
    async with running_node() as node, participant(node, "alice"):
        client = connect(node.url, node.token("recorder", "r"), addresses=LOOPBACK, decode=False)
        with pytest.raises(RecordingError, match="lacks the grant recorder"):
            await RoomRecorder(client, folder).run("r")
        assert client.state == "closed"
        command = "record", "--room", "r", "--to", str(folder), "--url", node.url
        process = await asyncio.create_subprocess_exec(
            *(sys.executable, "-m", "palaver", *command),
            env=os.environ | {"PALAVER_TOKEN": node.token("recorder", "r", hidden=True)},
            stderr=asyncio.subprocess.PIPE,
        )
        _, complaint = await process.communicate()
    assert process.returncode == 1
    assert b"lacks the grant recorder" in complaint
    assert not folder.exists()


async def test_a_full_disk_ends_the_recording_and_not_the_call(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    async with running_node() as node, participant(node, "alice") as alice:
        picture = TestPicture()
        await alice.publish(picture)
        client = connect(
            node.url, node.token("recorder", "r", hidden=True, recorder=True), addresses=LOOPBACK, decode=False
        )
        reports = Reports()
        recording = asyncio.create_task(RoomRecorder(client, tmp_path, report=reports).run("r"))
        await wait_until(lambda: reports.count("file") == 1, "a file is begun")
        monkeypatch.setattr(recording_folder, "RESERVED_BYTES", 10**18)
        with pytest.raises(RecordingError, match="the disk is full"):
            await recording
        assert "is full" in json.loads((tmp_path / "recording.json").read_text())["ended"]
        assert len(pictures(tmp_path / "alice.webm")) > 15
        assert alice.state == "joined"


async def test_participant_with_the_owner_role_starts_a_recording_and_participants_are_notified(tmp_path: Path) -> None:
    settings = {"recording": {"folder": str(tmp_path)}, "media": {"engine": "native", "port": 0}}
    async with (
        no_tasks_left(),
        running_node(**settings) as node,
        participant(node, "bob") as bob,
        connect(node.url, node.token("alice", "r", role="owner"), addresses=LOOPBACK) as alice,
    ):
        await alice.join("r")
        await alice.publish(TestPicture())
        assert await alice.call("startRecording") == {"changed": True}
        await wait_until(lambda: bob.room.recorded, "the recorder is there")
        await wait_until(lambda: any(tmp_path.glob("*/alice.webm")), "a file is begun")
        (file,) = tmp_path.glob("*/alice.webm")
        await wait_until(lambda: file.stat().st_size > 20_000, "it grows")
        assert await alice.call("stopRecording") == {"changed": True}
        await wait_until(lambda: not bob.room.recorded, "it has ended")
        index = file.with_name("recording.json")
        await wait_until(lambda: '"ended": "stopped"' in index.read_text(), "files are whole")
    assert len(pictures(file)) > 15


async def test_operator_starts_and_stops_a_recording_and_sees_its_location(tmp_path: Path) -> None:
    (tmp_path / "disk").mkdir()
    (tmp_path / "calls").symlink_to("disk")
    recording, media = {"folder": str(tmp_path / "calls")}, {"engine": "native", "port": 0}
    async with (
        running_node(http={"admin_token": ADMIN_TOKEN}, recording=recording, media=media) as node,
        participant(node, "alice") as alice,
    ):
        assert (await node.ask("/v1/rooms/nobody/recording", "POST")).status == 404
        assert (await node.ask("/v1/rooms/r/recording", "POST")).json == {"changed": True}
        await wait_until(lambda: alice.room.recorded, "it has begun")
        room = (await node.ask("/v1/rooms/r")).json
        assert room["recorded"]
        index = tmp_path / "disk" / room["recording"] / "recording.json"
        await wait_until(index.exists, "it is there")
        assert (await node.ask("/v1/rooms/r/recording", "DELETE")).json == {"changed": True}
        await wait_until(lambda: not alice.room.recorded, "it has ended")
        await wait_until(lambda: '"ended": "stopped"' in index.read_text(), "files are whole")
        # In one step: the node makes the folder again as soon as it is missing.
        (tmp_path / "elsewhere").symlink_to("nowhere")
        (tmp_path / "elsewhere").replace(tmp_path / "calls")
        await wait_until(lambda: node.node.recorders.storage_problem, "the node has seen it")
        refused = await node.ask("/v1/rooms/r/recording", "POST")
        assert refused.status == 503
        assert "the node cannot record right now: recording.folder cannot be used (" in refused.text


async def test_node_that_cannot_start_a_recorder_says_so_at_its_start_and_recovers(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    """The node's Python is missing, as while its virtual environment is replaced."""
    monkeypatch.setattr(sys, "executable", str(tmp_path / "python"))
    async with (
        running_node(http={"admin_token": ADMIN_TOKEN}, recording={"folder": str(tmp_path)}) as node,
        participant(node, "alice"),
    ):

        def issues() -> list[str]:
            return [issue.message for issue, _ in node.node.health.current_issues() if issue.kind == "recording"]

        (issue,) = await wait_until(issues)
        assert "a recorder cannot be started" in issue and "No such file or directory" in issue
        (warning,) = (record for record in caplog.records if record.message == "this node cannot record")
        assert warning.why == "a recorder cannot be started (No such file or directory)"
        refused = await node.ask("/v1/rooms/r/recording", "POST")
        assert (refused.status, warning.why in refused.text) == (503, True)
        monkeypatch.undo()
        await wait_until(lambda: not issues())


@pytest.mark.soak  # waits 10 s for the end of the recorder's token
async def test_recording_continues_with_another_recorder_after_its_secret_is_replaced(tmp_path: Path) -> None:
    settings = {"http": {"admin_token": ADMIN_TOKEN}, "recording": {"folder": str(tmp_path)}}
    before = node_settings(auth={"leeway_seconds": 0.0, "keys": {"own": SECRET[::-1], KEY_ID: SECRET}}, **settings)
    after = replace(before, auth=replace(before.auth, keys={"own": SECRET.upper(), KEY_ID: SECRET}))
    async with running_node(before, lambda: after) as node, participant(node, "alice") as alice:
        ends: list[Event] = []
        alice.on("recordingEnded", ends.append)
        await alice.publish(TestTone())
        await node.ask("/v1/rooms/r/recording", "POST")
        await wait_until(lambda: [*tmp_path.glob("*/alice.*")], "the first recorder writes")
        assert await node.node.reload()
        await wait_until(lambda: [*tmp_path.glob("*/alice-2.*")], "the second recorder writes")
        assert (alice.room.recorded, ends) == (True, [])


@pytest.mark.soak  # other tests here restart a node and replace a recorder
async def test_recording_survives_killed_and_stopped_nodes_and_the_loss_of_its_recorder_process(tmp_path: Path) -> None:
    """Nobody in the room notices, and nothing is missing but seconds."""
    folder = tmp_path / "calls"
    flags = ("--set", "media.embedded=true", "--set", "media.addresses=127.0.0.1")
    long_drain = ("--set", "gateway.drain_seconds=3600")  # only a second signal ends a node

    def recorders(node: ClusterNode) -> list[int]:
        return [each["pid"] for each in node.running.logged("recording")]

    def seconds() -> float:
        """What there is of alice's pictures."""
        indices = [json.loads(each.read_text()) for each in folder.glob("*/recording.json")]
        return sum(file["seconds"] for index in indices for file in index["files"])

    async def it_goes_on() -> None:
        before = seconds()
        await wait_until(lambda: seconds() > before + 2, "there is more of it")

    with process_cluster(tmp_path, "abc", *flags, *long_drain, "--set", f"recording.folder={folder}") as cluster:
        running = cluster.nodes["a"].running
        async with connect(running.url, running.token("alice", role="owner"), addresses=LOOPBACK) as alice:
            ends: list[Event] = []
            alice.on("recordingEnded", ends.append)
            await alice.join("r", call="node")
            await alice.publish(TestPicture())
            (first,) = cluster.owners("r")
            await alice.call("startRecording", mix="audio")
            await it_goes_on()
            (recorder,) = recorders(first)

            first.running.kill()
            await wait_until(lambda: cluster.owners("r"), "another node takes over")
            await it_goes_on()
            (second,) = cluster.owners("r")
            assert recorders(second) == [], "the same recorder goes on"

            os.kill(recorder, signal.SIGKILL)
            await wait_until(lambda: len(recorders(second)) == 1, "the node has started another")
            await it_goes_on()

            second.process.send_signal(signal.SIGTERM)
            (third,) = (each for each in cluster.alive if each is not second)
            await wait_until(lambda: len(recorders(third)) == 1, "the last node does so while the recorder still runs")
            await wait_until(lambda: not Path(f"/proc/{recorders(second)[0]}").exists(), "the replaced recorder ends")
            await asyncio.to_thread(second.running.stop)
            await it_goes_on()
            assert (alice.room.recorded, ends) == (True, [])
            await alice.call("stopRecording")
            await wait_until(lambda: third.running.logged("a mix has ended"), "the last owner has mixed the files")
            assert not alice.room.recorded
            (mix,) = third.get("/v1/mixes")["mixes"]
            assert (mix["state"], mix["seconds"] > 8) == ("complete", True)
    for file in folder.glob("*/alice*.webm"):
        assert pictures(file)


async def wait_for_more_video(folder: Path) -> None:
    """Wait until alice's files have grown three times. A recorder that is ending writes only once more."""

    def size() -> int:
        return sum(file.stat().st_size for file in folder.glob("*/alice*.webm"))

    for _ in range(3):
        await wait_until(partial(lambda before: size() > before + 1_500, size()), "the recording goes on")


async def drain_until(nodes: list[ClusterNode], condition: Callable[[], bool]) -> None:
    """Drain the nodes until the condition holds, so slowly that their clients stay."""

    def drain() -> bool:
        for node in nodes:  # repeated, because a drain skips a room while no other node is known to accept rooms
            node.post("/v1/drain", {"deadlineS": 3600})
        return condition()

    await asyncio.to_thread(poll_until, drain, pause=0.1)
    for node in nodes:
        node.post("/v1/undrain")


@pytest.mark.default_timeouts
@pytest.mark.soak
async def test_recording_continues_when_its_room_moves_away_from_a_draining_or_frozen_node(tmp_path: Path) -> None:
    """The node of the recorder drains and gets the room back. Then it is frozen until another node has taken over."""
    folder = tmp_path / "calls"
    flags = ("--set", "media.embedded=true", "--set", "media.addresses=127.0.0.1")
    with process_cluster(
        tmp_path, "abc", *flags, "--set", f"recording.folder={folder}", tolerates_stalls=False
    ) as cluster:
        home = cluster.nodes["a"].running
        async with connect(home.url, home.token("alice", role="owner"), addresses=LOOPBACK) as alice:
            ends: list[Event] = []
            alice.on("recordingEnded", ends.append)
            await alice.join("r", call="node")
            await alice.publish(TestPicture())
            await alice.call("startRecording")
            await wait_for_more_video(folder)
            (owner,) = cluster.owners("r")
            others = [node for node in cluster.alive if node is not owner]
            await drain_until([owner], lambda: any("r" in node.rooms() for node in others))
            await wait_for_more_video(folder)
            assert sum(len(node.running.logged("recording")) for node in cluster.alive) == 1, (
                "the same recorder goes on"
            )
            await drain_until(others, lambda: cluster.owners("r") == [owner])
            await wait_until(lambda: "successor" in owner.get("/v1/rooms/r"), "the room has a replica")
            os.kill(owner.running.process.pid, signal.SIGSTOP)
            await wait_until(lambda: any("r" in node.rooms() for node in others), "another node takes over")
            os.kill(owner.running.process.pid, signal.SIGCONT)
            given_up = "one of both has given the room up"
            await wait_until(lambda: len(cluster.owners("r")) == 1, given_up)
            await wait_for_more_video(folder)
            assert (alice.room.recorded, ends) == (True, [])


@pytest.mark.soak  # unit/features/recording/test_recordings.py has a recording through a partition
@pytest.mark.default_timeouts
@needs_hosts()
async def test_recording_continues_during_and_after_a_partition(tmp_path: Path) -> None:
    """The recorder is cut off with the room's owner, and the sender is on the other side."""
    folder, people = tmp_path / "calls", 4
    flags = {
        host: (
            *NATIVE,
            *("--set", f"media.addresses=10.77.0.{host}", "--set", f"gateway.host=10.77.0.{host}"),
            *("--set", f"recording.folder={folder}"),
        )
        for host in (1, 2, 3)
    }
    with host_cluster(tmp_path, 3, flags) as cluster:
        network = cluster.network
        network.add(people)

        def owners() -> list[HostNode]:
            return [node for node in cluster.alive if "r" in node.rooms()]

        with network.inside(people):
            home = cluster.nodes[1].running
            async with connect(home.url, home.token("alice", "owner"), addresses=(network.address(people),)) as alice:
                ends: list[Event] = []
                alice.on("recordingEnded", ends.append)
                await alice.join("r", call="node")
                await alice.publish(TestPicture())
                await alice.call("startRecording")
                await wait_for_more_video(folder)
                (owner,) = owners()
                network.isolate(owner.host, people, *(node.host for node in cluster.others(owner)))
                await wait_until(lambda: len(owners()) == 2, "each side has an owner")
                (other,) = (node for node in owners() if node is not owner)
                await wait_until(lambda: other.running.logged("recording"), "the other side starts a recorder")
                assert not other.running.logged("a member is dead"), "it does not wait until the owner counts as dead"
                await wait_for_more_video(folder)
                network.remove_faults()
                await wait_until(lambda: len(owners()) == 1, "the two halves are merged")
                await wait_for_more_video(folder)
                assert (alice.room.recorded, ends) == (True, [])
                await alice.call("stopRecording")
                await wait_until(lambda: not alice.room.recorded, "no recorder of either side is left")
        (index,) = folder.glob("*/recording.json")
        listed = {file["file"] for file in json.loads(index.read_text())["files"]}
        assert listed >= {"alice.webm", "alice-2.webm"}


async def test_recording_index_has_the_final_duration_of_the_files_of_a_replaced_recorder(tmp_path: Path) -> None:
    async with running_node() as node, participant(node, "alice") as alice:
        picture = TestPicture()
        await alice.publish(picture)
        async with recorder(node, tmp_path) as first:
            await wait_until(lambda: "file" in first, "a file is begun")
            begun = picture.frames
            await wait_until(lambda: picture.frames > begun + 15, "a second of video")
            async with recorder(node, tmp_path) as second:
                await wait_until(lambda: "ended" in first and "file" in second, "the second recorder has taken over")
    index = json.loads((tmp_path / "recording.json").read_text())
    assert [file["file"] for file in index["files"]] == ["alice.webm", "alice-2.webm"]
    assert index["files"][0]["seconds"] == pytest.approx(duration(tmp_path / "alice.webm"), abs=0.2)


async def test_stale_recorder_that_shuts_down_does_not_end_the_recording_of_its_replacement(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A recorder whose machine was frozen can decide to stop before it learns that it has been replaced."""
    async with running_node() as node, participant(node, "alice") as alice:
        ends: list[Event] = []
        alice.on("recordingEnded", ends.append)
        token = node.token("recorder", "r", hidden=True, recorder=True)
        stale, reports = connect(node.url, token, addresses=LOOPBACK, decode=False), Reports()
        recording, call = RoomRecorder(stale, tmp_path, report=reports), stale.call

        async def call_after_replacement(method: str, **params: Any) -> Any:
            if method == "networkQuality":  # is sent by a timer
                return await call(method, **params)
            session = node.node.plane.sessions.index.sessions_covered_by("recorder")[0]
            socket, session.sink = session.sink, None  # the room's new owner cannot close this socket
            assert socket is not None
            await replacement.join("r")
            socket.close(CloseCode.STATE_GAP, "the room continues on another node: resume")
            return await call(method, **params)

        async with connect(node.url, token) as replacement, asyncio.TaskGroup() as group:
            running = group.create_task(recording.run("r"))
            await wait_until(lambda: "progress" in reports, "the recorder runs")
            monkeypatch.setattr(stale, "call", call_after_replacement)
            recording.stop("everybody has left")
            await running
            await alice.call("heartbeat", t=0)  # the reply follows all earlier events
            assert (alice.room.recorded, ends) == (True, [])


@pytest.mark.soak  # unit/features/recording/test_recordings.py has the event, and another test here a full disk
async def test_participants_get_the_reason_why_a_recording_ended(tmp_path: Path, failing_disk_library: Path) -> None:
    disk = FailingDisk.make(failing_disk_library, tmp_path / "calls", tmp_path / "disk")
    flags = ("--set", "media.embedded=true", "--set", "media.addresses=127.0.0.1")
    folder = ("--set", f"recording.folder={disk.files}")
    with serving_process(tmp_path, "", *flags, *folder, **disk.environ) as node:
        async with (
            connect(node.url, node.token("alice", role="owner"), addresses=LOOPBACK) as alice,
            connect(node.url, node.token("bob"), addresses=LOOPBACK) as bob,
        ):
            ends: list[Event] = []
            bob.on("recordingEnded", ends.append)
            await alice.join("r", call="node")
            await bob.join("r")
            await alice.publish(TestPicture())
            await alice.call("startRecording")
            await wait_until(lambda: any(disk.files.glob("*/alice.webm")), "a file is begun")
            disk.start_failing("write")
            await wait_until(lambda: ends, "it has ended")
            assert ends[0]["reason"] == "the disk does not accept more data: Input/output error"
            assert (alice.state, alice.room.recorded) == ("joined", False)
            disk.stop_failing("write")
            assert await alice.call("startRecording") == {"changed": True}
            await wait_until(lambda: bob.room.recorded, "it is recorded again")
            await alice.call("stopRecording")
            await wait_until(lambda: not bob.room.recorded, "and not any more")
