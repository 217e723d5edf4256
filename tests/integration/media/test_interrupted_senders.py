"""Senders that change their SSRC or lose packets for good, with node processes and decoded frames."""

import asyncio
import struct
import time
from itertools import pairwise
from pathlib import Path

import av
import pytest

from harness.livekit.client import python_client
from harness.processes.settings import KEY_ID, SECRET
from harness.rtc.media_room import subscribe_and_wait
from harness.rtc.spanning_rooms import media_nodes, room_in_regions, wait_for_video
from harness.rtc.video_measurements import ROOM, joined_client, without_congestion
from harness.suite.waiting import wait_until
from palaver.auth.tokens import mint
from palaver.client import Client
from palaver.rtc.patterns import TestPicture, TestTone, read_number

FPS = 15
HEADER = struct.Struct("!BBHII")


class Uplink:
    """Link of a client's only sender of one kind, which changes packets before their encryption and drops retransmissions."""

    def __init__(self, client: Client, kind: str) -> None:
        senders = [sender for transport in client.media._transports for sender in transport.pc.getSenders()]
        (self._sender,) = [sender for sender in senders if sender.track and sender.kind == kind]
        self._transport = self._sender.transport
        self._send, self._transport._send_rtp = self._transport._send_rtp, self._carry
        self._send_key_frame, self._sender._send_keyframe = self._sender._send_keyframe, self._answer_request
        self._number_offset = self._time_offset = self._time = 0
        self._lost_time: int | None = None
        self.key_frame_requests = 0
        self.loses_padding = False
        """Whether to skip a sequence number before the next frame."""
        self.loses_frame = False
        """Whether to drop the next frame, and to send a key frame two frames later."""
        self.restarts = False
        """Whether the next frame begins a new SSRC with lower numbers."""

    def _answer_request(self) -> None:
        self.key_frame_requests += 1
        self._send_key_frame()

    def _begin_frame(self, timestamp: int) -> None:
        if self._time == self._lost_time:
            self._send_key_frame()
        self._time = timestamp
        self._number_offset += self.loses_padding
        if self.loses_frame:
            self._lost_time = timestamp
        if self.restarts:
            self._sender._ssrc ^= 1
            self._transport._rtp_router.register_sender(self._sender, self._sender._ssrc)
            self._number_offset, self._time_offset = -5_000, -100_000
        self.loses_padding = self.loses_frame = self.restarts = False

    async def _carry(self, data: bytes) -> None:
        flags, payload_type, number, timestamp, ssrc = HEADER.unpack_from(data.ljust(HEADER.size))
        if ssrc == self._sender._ssrc:
            if timestamp != self._time:
                self._begin_frame(timestamp)
            numbers = (number + self._number_offset) % 2**16, (timestamp + self._time_offset) % 2**32
            data = HEADER.pack(flags, payload_type, *numbers, self._sender._ssrc) + data[HEADER.size :]
        if timestamp != self._lost_time and ssrc != self._sender._rtx_ssrc:
            await self._send(data)


def assert_continuous(times: list[float]) -> None:
    """Assert that frames have ascending times, less than a second apart."""
    steps = [later - earlier for earlier, later in pairwise(times)]
    assert 0 <= min(steps) <= max(steps) < 1


@pytest.mark.measured_gaps
@without_congestion
async def test_viewers_at_two_nodes_and_a_recording_continue_when_a_sender_changes_its_ssrcs(tmp_path: Path) -> None:
    folder, picture = tmp_path / "calls", TestPicture(160, 120, FPS)
    async with (
        room_in_regions(tmp_path, "ab", "--set", f"recording.folder={folder}") as cluster,
        joined_client(cluster.nodes["a"], "alice") as alice,
        joined_client(cluster.nodes["a"], "near") as near,
        joined_client(cluster.nodes["b"], "far") as far,
    ):
        owner = cluster.nodes["a"]
        tracks = [await alice.publish(TestTone(), source="microphone"), await alice.publish(picture)]
        await asyncio.to_thread(owner.post, f"/v1/rooms/{ROOM}/recording")
        sinks = [await subscribe_and_wait(viewer, track) for viewer in (near, far) for track in tracks]
        assert (await media_nodes(owner))["far"] == "b"
        await wait_until(lambda: any(file.stat().st_size for file in folder.glob("*/*.webm")), "the recording runs")
        restarted_at, counts = picture.frames, [sink.frames for sink in sinks]
        Uplink(alice, "audio").restarts = Uplink(alice, "video").restarts = True
        await wait_for_video(sinks, 2 * FPS)
        for sink, count in zip(sinks, counts, strict=True):
            assert_continuous(sink.times[count - 1 :])
        await asyncio.to_thread(owner.delete, f"/v1/rooms/{ROOM}/recording")
        (index,) = folder.glob("*/recording.json")
        await wait_until(lambda: '"ended": "stopped"' in index.read_text(), "the file is complete")

    (file,) = folder.glob("*/*.webm")
    with av.open(str(file)) as container:
        frames = [*container.decode()]
    pictures = [frame for frame in frames if isinstance(frame, av.VideoFrame)]
    assert read_number(pictures[0]) < restarted_at < read_number(pictures[-1]) - FPS
    assert_continuous([frame.time for frame in pictures])
    assert max(frame.time for frame in frames if isinstance(frame, av.AudioFrame)) > pictures[-1].time - 1


@pytest.mark.soak  # another test here interrupts a sender
@pytest.mark.measured_gaps
@without_congestion
async def test_libwebrtc_continues_behind_lost_padding_and_at_a_key_frame_without_a_request(tmp_path: Path) -> None:
    async with (
        room_in_regions(tmp_path, "a", "--set", "doors.livekit=true") as cluster,
        joined_client(cluster.nodes["a"], "alice") as alice,
        python_client() as viewer,
    ):
        picture, url = TestPicture(160, 120, FPS), cluster.nodes["a"].running.url.removesuffix("/v1")
        await viewer.join(url, mint(KEY_ID, SECRET, identity="viewer", room=ROOM, now=time.time()))
        await alice.publish(picture)

        async def watch() -> None:
            """Outlast a repair, and check that the viewer still decodes frames."""
            goal = picture.frames + FPS * 3 // 2
            await wait_until(lambda: picture.frames > goal)
            await viewer.receives("alice", "video")

        await watch()
        uplink = Uplink(alice, "video")
        uplink.loses_frame = True
        await watch()
        assert uplink.key_frame_requests == 0
        uplink.loses_padding = True
        await watch()
        assert uplink.key_frame_requests == 0
