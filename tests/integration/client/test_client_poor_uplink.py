"""A Python client that publishes over a poor link: its bitrate, and the recording of its room."""

import asyncio
import random
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack, closing
from itertools import pairwise
from pathlib import Path
from typing import Any

import av
import pytest

from harness.clients.barrier import catch_up
from harness.networks import shaped_link
from harness.networks.host_network import HostNetwork, needs_hosts
from harness.processes.process import KEY_ID, SECRET, serving_process
from harness.suite.waiting import TIMEOUT_SECONDS, wait_until
from palaver.base.token_issuing import issue_token
from palaver.client import Client, connect
from palaver.recording import stream_recorder
from palaver.recording.room_recorder import RoomRecorder
from palaver.rtc import fanout
from palaver.rtc.patterns import TestPicture, TestTone, read_number

pytestmark = [
    needs_hosts(),
    pytest.mark.skipif(shaped_link.missing_requirement() is not None, reason="no shaped links"),
    pytest.mark.shaped_link,
]
NODE, SHAPED = 1, 2
GATEWAY_PORT = 7880
FPS = 15


class NoisyPicture(TestPicture):
    """Test picture with noise in its lower half, which uses up any bitrate."""

    def _draw(self, luma: bytearray, stride: int) -> None:
        super()._draw(luma, stride)
        half = len(luma) // 2
        contrast = bytes(96 + value // 8 for value in range(256))
        luma[-half:] = random.Random(self.frames).randbytes(half).translate(contrast)


class Hosts:
    """A node's host, and a second host behind `link`."""

    def __init__(self, stack: AsyncExitStack, folder: Path) -> None:
        self.stack = stack
        self.network = stack.enter_context(closing(HostNetwork()))
        self.network.add(NODE)
        self.link = self.network.add_shaped(SHAPED)
        flags = ("--port", str(GATEWAY_PORT), "--set", "gateway.host=0.0.0.0", "--set", "media.embedded=true")
        flags += ("--set", "media.engine=native")
        stack.enter_context(serving_process(folder, "", *flags, before=self.network.command(NODE)))

    def client(self, name: str, **grants: Any) -> Client:
        url = f"ws://{self.network.address(NODE)}:{GATEWAY_PORT}/v1"
        return connect(url, issue_token(KEY_ID, SECRET, name, "garden", 3600, grants), decode=False)

    async def publish(self, host: int, name: str, picture: TestPicture) -> str:
        """Publish a tone and a picture from a host, and return the id of the picture's producer."""
        with self.network.inside(host):
            client = await self.stack.enter_async_context(self.client(name))
            await client.join("garden", call="node")
            camera, _ = await asyncio.gather(client.publish(picture), client.publish(TestTone()))
        return camera.id


@pytest.fixture
async def hosts(tmp_path: Path) -> AsyncIterator[Hosts]:
    async with AsyncExitStack() as stack:
        yield Hosts(stack, tmp_path)


async def play(picture: TestPicture, seconds: float) -> None:
    last = picture.frames + seconds * FPS
    await wait_until(lambda: picture.frames >= last)


def frames_after_gaps(path: Path) -> list[av.VideoFrame]:
    """Return the frames of a file whose number does not follow that of the previous frame."""
    with av.open(str(path)) as file:
        pairs = pairwise(file.decode(video=0))
        return [frame for previous, frame in pairs if read_number(frame) != read_number(previous) + 1]


@pytest.mark.measured_gaps
async def test_dropout_leaves_no_damaged_picture_and_spares_the_recordings_of_others(
    hosts: Hosts, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(stream_recorder, "SETTLE_SECONDS", 0.5)
    monkeypatch.setitem(fanout._BACKLOG, "video", 500)  # a busy encoder must not skip frames
    picture, events = TestPicture(160, 120), []
    await hosts.publish(SHAPED, "ada", TestPicture(160, 120))
    await hosts.publish(NODE, "ben", picture)
    client = hosts.client("recorder", hidden=True, recorder=True)
    recorder = RoomRecorder(client, tmp_path / "call", report=lambda name, _: events.append(name))
    with hosts.network.inside(NODE):
        async with asyncio.TaskGroup() as group:
            group.create_task(recorder.run("garden"))
            await wait_until(lambda: events.count("file") == 2, "both files")
            hosts.link.shape_towards("far", loss=100)
            await play(picture, 1.5)
            hosts.link.shape()
            await play(picture, 4)
            recorder.stop()
    assert all(frame.key_frame for frame in frames_after_gaps(tmp_path / "call" / "ada.webm"))
    assert frames_after_gaps(tmp_path / "call" / "ben.webm") == []
    for name in "ada", "ben":
        with av.open(str(tmp_path / "call" / f"{name}.webm")) as file:
            assert max(map(read_number, file.decode(video=0))) > picture.frames - 2 * FPS


@pytest.mark.soak
@pytest.mark.measured_gaps
async def test_video_bitrate_rises_on_a_free_link_fits_into_a_narrow_one_and_recovers(hosts: Hosts) -> None:
    picture, sizes = NoisyPicture(), []
    hosts.link.shape(round_trip_ms=100)
    producer = await hosts.publish(SHAPED, "ada", picture)
    with hosts.network.inside(NODE):
        viewer = await hosts.stack.enter_async_context(hosts.client("ben"))
        await viewer.join("garden")
        await catch_up(viewer)
        track = (await viewer.subscribe(producer)).track

    async def receive() -> None:
        while True:
            sizes.append((await track.recv()).size)

    async def wait_for_steady_video(seconds: int, kbit: int) -> None:
        """Wait until this many seconds in a row have at least this bitrate and a moving picture."""
        steady = 0
        async with asyncio.timeout(TIMEOUT_SECONDS):
            while steady < seconds:
                sizes.clear()
                await play(picture, 1)
                print(f"{len(sizes)} frames, {sum(sizes) // 125} kbit/s")
                steady = steady + 1 if len(sizes) >= 2 and sum(sizes) > 125 * kbit else 0

    hosts.stack.callback(asyncio.create_task(receive()).cancel)
    await wait_for_steady_video(2, kbit=1200)
    hosts.link.shape(round_trip_ms=100, kbit=400)
    await wait_for_steady_video(8, kbit=50)
    hosts.link.shape(round_trip_ms=100)
    await wait_for_steady_video(2, kbit=1200)
