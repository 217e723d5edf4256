"""The bot against a real node, as a library and as a command."""

import asyncio
import json
import signal
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Any

import av
import pytest

from harness.networks.unreachable_addresses import UNUSED_ADDRESS
from harness.processes.command import run, start_palaver
from harness.processes.node import RunningNode, running_node
from harness.rtc.media import LOOPBACK, Reports, no_tasks_left
from harness.suite.waiting import TIMEOUT_SECONDS, wait_until
from palaver.client import RequestRefused, connect
from palaver.client.bot import Bot, UnplayableMedia, file_tracks
from palaver.client.recording import Recording, RecordingError
from palaver.rtc.patterns import TestPicture, TestTone
from palaver.rtc.timeline import FrameTimestampConverter, MediaTimeline


@asynccontextmanager
async def bots(node: RunningNode, *names: str, **options: Any) -> AsyncIterator[list[Bot]]:
    """Runs so many bots until the block ends, then lets them leave."""
    made = [Bot(connect(node.url, node.token(name, "r"), addresses=LOOPBACK), room="r", **options) for name in names]
    async with asyncio.TaskGroup() as group:
        for bot in made:
            group.create_task(bot.run())
        try:
            yield made
        finally:
            for bot in made:
                bot.stop()


@pytest.mark.parametrize("mode", ["media", "p2p"])
async def test_two_bot_clients_receive_each_others_video_and_audio(mode: str) -> None:
    async with no_tasks_left(), running_node() as node:
        async with bots(node, "ann", "ben", mode=mode) as (ann, ben):
            for bot, other in (ann, "ben"), (ben, "ann"):
                for source in "camera", "microphone":
                    await wait_until(
                        lambda bot=bot, key=f"{other}/{source}": bot.received.get(key, 0) >= 10, f"{other} {source}"
                    )
        assert min(ann.sent.values()) >= 10


async def test_bot_uses_peer_to_peer_mode_by_default_if_its_room_does() -> None:
    async with no_tasks_left(), running_node() as node, bots(node, "ann", mode="p2p"):
        await wait_until(lambda: "r" in node.node.plane.sessions.rooms, "ann is there")
        async with bots(node, "ben") as (ben,):
            await wait_until(lambda: ben.received.get("ann/camera", 0) >= 5, "ann's picture")
        assert ben.client.room.call == "p2p"


@pytest.mark.parametrize("suffix", [".mp4", ".webm"])
async def test_bot_recording_contains_the_received_video_and_audio(tmp_path: Path, suffix: str) -> None:
    path = tmp_path / f"out{suffix}"
    reports = Reports()
    async with (
        no_tasks_left(),
        running_node() as node,
        bots(node, "ann"),
        bots(node, "rec", record=path, report=reports) as (recorder,),
    ):
        await wait_until(lambda: "recording" in reports, "the file is opened")
        seen = recorder.received.get("ann/camera", 0)
        await wait_until(lambda: recorder.received.get("ann/camera", 0) >= seen + 15, "pictures")
    with av.open(str(path)) as file:
        kinds = [type(frame).__name__ for frame in file.decode()]
    assert kinds.count("VideoFrame") >= 10
    assert kinds.count("AudioFrame") >= 10


async def test_bot_recording_includes_a_camera_that_a_participant_publishes_late_before_leaving(tmp_path: Path) -> None:
    reports = Reports()

    async def recorded(track: TestPicture | TestTone, files: int) -> None:
        await ann.publish(track)
        await wait_until(lambda: reports.count("recording") == files, f"{files} files")
        frames = sum(recorder.received.values())
        await wait_until(lambda: sum(recorder.received.values()) > frames + 20, "more is recorded")

    async with (
        no_tasks_left(),
        running_node() as node,
        bots(node, "rec", record=tmp_path / "out.mkv", report=reports) as (recorder,),
    ):
        async with connect(node.url, node.token("ann", "r"), addresses=LOOPBACK) as ann:
            await ann.join("r")
            await recorded(TestTone(), 1)
            await recorded(TestPicture(), 2)
        await wait_until(lambda: "peerLeft" in reports, "she has left")
        await wait_until(lambda: not recorder._recorder._closing, "the files are finished")
        for name, kind in ("out", "AudioFrame"), ("out-2", "VideoFrame"):
            with av.open(str(tmp_path / f"{name}.mkv")) as file:
                assert file.duration
                assert {type(frame).__name__ for frame in file.decode()} == {kind}


async def test_bot_records_a_camera_and_a_screen_share_in_separate_files(tmp_path: Path) -> None:
    reports = Reports()
    async with (
        no_tasks_left(),
        running_node() as node,
        bots(node, "rec", record=tmp_path / "out.webm", report=reports) as (recorder,),
        connect(node.url, node.token("ann", "r"), addresses=LOOPBACK) as ann,
    ):
        await ann.join("r")
        await ann.publish(TestPicture())
        await ann.publish(TestPicture(), source="screen")
        await wait_until(lambda: reports.count("recording") == 2, "two files")
        seen = recorder.received["ann/screen"]
        await wait_until(lambda: recorder.received["ann/screen"] > seen + 30, "two seconds")
    for name in "out", "out-2":
        with av.open(str(tmp_path / f"{name}.webm")) as file:
            times = [frame.time for frame in file.decode(video=0)]
        assert len(times) / times[-1] < 20, "15 pictures a second, and not those of both"


@pytest.mark.measured_gaps  # the watcher must connect before the short file ends
async def test_bot_plays_a_media_file_once_and_leaves_the_room(tmp_path: Path) -> None:
    path = tmp_path / "show.mp4"
    await film(path)
    async with no_tasks_left(), running_node() as node, bots(node, "watcher") as (watcher,):
        client = connect(node.url, node.token("player", "r"), addresses=LOOPBACK)
        async with asyncio.timeout(TIMEOUT_SECONDS):
            await Bot(client, room="r", file=path).run()
        assert watcher.received["player/camera"] > 0


async def test_bot_raises_on_a_refused_join_and_leaks_no_tasks() -> None:
    async with no_tasks_left(), running_node() as node:
        client = connect(node.url, node.token("x", "another-room"), addresses=LOOPBACK)
        with pytest.raises(RequestRefused):
            await Bot(client, room="r").run()


def test_unusable_playback_or_recording_file_raises_a_clear_error(tmp_path: Path) -> None:
    junk = tmp_path / "junk.mp4"
    junk.write_bytes(b"no film")
    with pytest.raises(UnplayableMedia, match=r"junk\.mp4"):
        file_tracks(junk)
    with pytest.raises(RecordingError, match="suffix"):
        Recording(tmp_path / "x.txt", ["video"])
    with pytest.raises(RecordingError, match="no directory"):
        Recording(tmp_path / "nowhere" / "x.mp4", ["video"])


async def test_bot_recording_fills_an_audio_gap_with_silence(tmp_path: Path) -> None:
    path = tmp_path / "sound.wav"
    clock = [0.0]
    stamper = FrameTimestampConverter("audio", MediaTimeline(lambda: clock[0]))
    recording = Recording(path, ["audio"])
    tone = TestTone()
    for number in range(10):
        if number == 5:
            clock[0] += 2.0
        (frame,) = stamper.convert(await tone.recv())
        await recording.write(frame)
    await recording.close()
    with av.open(str(path)) as file:
        samples = sum(frame.samples for frame in file.decode(audio=0))
    assert 2.0 <= samples / 48_000 <= 2.3


async def test_bot_command_joins_reports_and_leaves_on_ctrl_c(tmp_path: Path) -> None:
    async with running_node() as node, bots(node, "ann"):
        where = ("--room", "r", "--url", node.url, "--token", node.token("cmd", "r"))
        process = await start_palaver("bot", *where, "--address", "127.0.0.1", "--json")
        assert process.stdout is not None
        seen: list[dict[str, Any]] = []
        expected = ["sending", "watching", "watching"]
        async with asyncio.timeout(TIMEOUT_SECONDS):
            # It publishes and subscribes at the same time: which is told first is chance.
            while sorted(line["event"] for line in seen if line["event"] != "joined") != expected:
                line = await process.stdout.readline()
                assert line, (await process.communicate())[1].decode()
                seen.append(json.loads(line))
            process.send_signal(signal.SIGINT)
            out, err = await process.communicate()
        seen += [json.loads(line) for line in out.splitlines()]
        assert process.returncode == 0, err.decode()
        assert seen[0]["event"] == "joined"
        assert seen[0]["peers"] == ["ann"]
        assert seen[-1]["event"] == "left"
        assert seen[-1]["received"]["ann/camera"] > 0
        assert err.decode() == ""


def test_bot_command_reports_errors_without_a_traceback() -> None:
    for arguments, code, words in (
        (["--url", f"ws://{UNUSED_ADDRESS}/v1", "--token", "x"], 1, "start a node with `palaver dev`"),
        (["--duration", "soon"], 2, "is not a duration"),
        (["--record", "x.txt"], 2, "suffix"),
        (["--address", "here"], 2, "IP address"),
        (["--token", "x", "--count", "2"], 2, "one participant"),
    ):
        done = run("bot", "--room", "r", *arguments)
        assert done.returncode == code, done.stderr
        assert words in done.stderr
        assert "Traceback" not in done.stderr


async def test_bot_command_asks_for_a_token_if_the_node_has_production_keys(tmp_path: Path) -> None:
    async with running_node() as node:
        where = ("--room", "r", "--url", node.url, "--state-dir", str(tmp_path))
        done = await asyncio.to_thread(run, "bot", *where)
    assert done.returncode == 1
    assert "pass a token from `palaver token --config` with --token" in done.stderr


async def film(path: Path) -> None:
    """Writes a second of test picture and tone."""
    recording = Recording(path, ["video", "audio"])
    timeline = MediaTimeline()

    async def feed(track: TestPicture | TestTone, count: int) -> None:
        stamper = FrameTimestampConverter(track.kind, timeline)
        for _ in range(count):
            for frame in stamper.convert(await track.recv()):
                await recording.write(frame)

    await asyncio.gather(feed(TestPicture(), 15), feed(TestTone(), 50))
    await recording.close()
