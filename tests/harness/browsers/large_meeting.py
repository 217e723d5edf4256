"""Cheap participants for meetings with many cameras, and checks of what a page plays of them."""

import asyncio
from collections.abc import Collection, Iterable, Iterator
from contextlib import contextmanager
from fractions import Fraction
from functools import cache
from typing import Any

import av
import numpy as np
from aiortc import MediaStreamTrack
from playwright.async_api import Page

from harness.browsers.meeting_page import ROOM, Meeting
from harness.processes.node import RunningNode
from harness.suite.waiting import TIMEOUT_SECONDS, wait_until
from palaver.client import Client

FRAMES_PER_SECOND = 2
OPUS_RATE = 48_000
OPUS_SAMPLES = 960
"""Number of samples in one audio packet."""

_TILES = """[...(document.querySelector("palaver-call")?.shadowRoot ?? document).querySelectorAll("palaver-tile, .tile")]
    .map((tile) => ({ tile, identity: tile.who?.identity ?? tile.dataset.identity }))"""
# Resolves with a participant's tile. The page may hear of a join later than the participant does.
_TILE_OF = f"""async (wanted) => {{
    const find = () => {_TILES}.find(({{ identity }}) => identity === wanted);
    while (!find()) await new Promise((done) => setTimeout(done, 100));
    return find().tile;
}}"""
# Returns the identities of the tiles in the viewport.
VISIBLE = f"""() => new Promise((done) => {{
    const identities = new Map({_TILES}.map(({{ tile, identity }}) => [tile.querySelector("video"), identity]));
    const observer = new IntersectionObserver((entries) => {{
        observer.disconnect();
        done(entries.filter(({{ isIntersecting }}) => isIntersecting).map(({{ target }}) => identities.get(target)));
    }});
    for (const video of identities.keys()) observer.observe(video);
}})"""
# Resolves after two more frames in a participant's tile.
PLAYS = f"""async (wanted) => {{
    const video = (await ({_TILE_OF})(wanted)).querySelector("video");
    for (let frames = 0; frames < 2; frames++) await new Promise((done) => video.requestVideoFrameCallback(done));
}}"""
SCROLL_TO = f"""async (wanted) => (await ({_TILE_OF})(wanted)).scrollIntoView()"""
# Resolves when the audio in a participant's tile has gained energy, which Chromium counts only while an element plays it.
IS_HEARD = f"""async (wanted) => {{
    const video = (await ({_TILE_OF})(wanted)).querySelector("video");
    const energy = async () => {{
        const tracks = video.srcObject?.getAudioTracks() ?? [];
        const receivers = kept.flatMap((pc) => pc.getReceivers()).filter(({{ track }}) => tracks.includes(track));
        const reports = await Promise.all(receivers.map((receiver) => receiver.getStats()));
        return reports.flatMap((report) => [...report.values()]).reduce((sum, one) => sum + (one.totalAudioEnergy ?? 0), 0);
    }};
    const before = await energy();
    while (await energy() < before + 0.001) await new Promise((done) => setTimeout(done, 100));
}}"""


async def wait_for(page: Page, script: str, number: int) -> None:
    """Run one of the scripts above for the participant "p<number>"."""
    async with asyncio.timeout(TIMEOUT_SECONDS):
        await page.evaluate(script, f"p{number}")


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


@cache
def _tone_packet() -> bytes:
    encoder = av.CodecContext.create("libopus", "w")
    assert isinstance(encoder, av.AudioCodecContext)
    encoder.sample_rate, encoder.layout, encoder.format, encoder.bit_rate = OPUS_RATE, "mono", "s16", 24_000
    samples = (8000 * np.sin(np.arange(OPUS_SAMPLES) * 2 * np.pi * 400 / OPUS_RATE)).astype(np.int16)
    frame = av.AudioFrame.from_ndarray(samples.reshape(1, -1), format="s16", layout="mono")
    frame.sample_rate = OPUS_RATE
    return [bytes(packet) for _ in range(5) for packet in encoder.encode(frame)][-1]


class Voice(MediaStreamTrack):
    """Open microphone that repeats one encoded packet of a tone while `speaks` is set, and otherwise sends nothing."""

    kind = "audio"

    def __init__(self) -> None:
        super().__init__()
        self.speaks = asyncio.Event()
        self.packets = 0
        self._start, self._sent = asyncio.get_running_loop().time(), 0

    async def recv(self) -> av.Packet[Any]:
        now = asyncio.get_running_loop().time
        if not self.speaks.is_set():
            await self.speaks.wait()
            self._sent = max(self._sent, int((now() - self._start) * OPUS_RATE / OPUS_SAMPLES))
        self._sent += 1
        await asyncio.sleep(self._start + self._sent * OPUS_SAMPLES / OPUS_RATE - now())
        self.packets += 1
        packet = av.Packet(_tone_packet())
        packet.pts, packet.time_base = self._sent * OPUS_SAMPLES, Fraction(1, OPUS_RATE)
        return packet


class Speakers:
    """Participants "p<number>" with a camera and an open microphone, who speak only on request."""

    def __init__(self, meeting: Meeting) -> None:
        self._meeting = meeting
        self.clients: dict[int, Client] = {}
        self._voices: dict[int, Voice] = {}

    async def join(self, number: int) -> None:
        client = self.clients[number] = await self._meeting.bot(f"p{number}")
        self._voices[number] = Voice()
        await asyncio.gather(client.publish(self._voices[number]), client.publish(StillCamera(number)))

    @contextmanager
    def speaking(self, numbers: Iterable[int]) -> Iterator[None]:
        voices = [self._voices[number] for number in numbers]
        for voice in voices:
            voice.speaks.set()
        yield
        for voice in voices:
            voice.speaks.clear()

    async def speak(self, numbers: Collection[int], packets: int) -> None:
        """Let these participants speak until each one has sent a number of further packets."""
        goals = {self._voices[number]: self._voices[number].packets + packets for number in numbers}
        with self.speaking(numbers):
            await wait_until(lambda: all(voice.packets >= goal for voice, goal in goals.items()), "the audio is sent")


async def announce_tracks(client: Client) -> None:
    """Create the producers of a camera and an open microphone, without a media connection."""
    for kind, source in ("audio", "microphone"), ("video", "camera"):
        await client.call("createProducer", transport="idle", kind=kind, source=source)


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
