"""Cheap participants for meetings with many cameras."""

from __future__ import annotations

import asyncio
from fractions import Fraction
from functools import cache
from typing import Any

import av
from aiortc import MediaStreamTrack

from harness.meeting_page import ROOM, Meeting
from harness.node import RunningNode
from palaver.client import Client

FRAMES_PER_SECOND = 2


@cache
def _key_frame(colour: int) -> bytes:
    encoder = av.CodecContext.create("libvpx", "w")
    assert isinstance(encoder, av.VideoCodecContext)
    encoder.width, encoder.height, encoder.pix_fmt = 160, 90, "yuv420p"
    encoder.time_base, encoder.options = Fraction(1, FRAMES_PER_SECOND), {"deadline": "realtime", "lag-in-frames": "0"}
    picture = av.VideoFrame(encoder.width, encoder.height, "yuv420p")
    for plane, value in zip(picture.planes, (120, 64 + colour * 37 % 128, 64 + colour * 59 % 128), strict=True):
        plane.update(bytes([value]) * plane.buffer_size)
    return bytes(encoder.encode(picture)[0])


class StillCamera(MediaStreamTrack):
    """Video that repeats one encoded key frame of a plain colour, and so costs no encoding."""

    kind = "video"

    def __init__(self, colour: int) -> None:
        super().__init__()
        self._frame, self._sent = _key_frame(colour), 0

    async def recv(self) -> av.Packet[Any]:
        await asyncio.sleep(1 / FRAMES_PER_SECOND)
        packet = av.Packet(self._frame)
        self._sent += 1
        packet.pts, packet.time_base = self._sent * 90_000 // FRAMES_PER_SECOND, Fraction(1, 90_000)
        return packet


async def join_with_camera(meeting: Meeting, number: int, *, sends_frames: bool) -> Client:
    """Join as "p<number>" with a camera and a muted microphone. Without `sends_frames`, there is no media connection."""
    bot = await meeting.bot(f"p{number}")
    if sends_frames:
        await bot.publish(StillCamera(number))
    else:
        await bot.call("createProducer", id=f"camera-{number}", transport="idle", kind="video", source="camera")
    await bot.call(
        "createProducer", id=f"mic-{number}", transport="idle", kind="audio", source="microphone", paused=True
    )
    return bot


def received_cameras(node: RunningNode, identity: str) -> set[str]:
    """Return the identities whose cameras have a consumer of this participant at the node."""
    room = node.node.plane.sessions.rooms[ROOM]
    consumers = room.participants[room.peer_of[identity]].consumers.values()
    return {consumer.source.identity for consumer in consumers if consumer.source.source == "camera"}
