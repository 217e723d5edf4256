"""CPU time and memory of the recorder that a node starts for a call.

    make bench-recording                # prints the table
    make bench-recording ARGS=--write   # and puts it into docs/load-testing.md

Participants send real Opus and VP8 over loopback. Node and recorder share one core, and the participants have the other. The
benchmark fails unless every participant's file decodes, and has the participant's tone and frames.
"""

import asyncio
import os
import random
import sys
import time
from contextlib import AsyncExitStack, ExitStack
from fractions import Fraction
from functools import cache
from pathlib import Path
from statistics import fmean
from tempfile import TemporaryDirectory
from typing import Any, Final, NamedTuple

import av
import numpy as np
import uvloop
from aiortc import MediaStreamTrack

from benches.common.loaded_node import LoadedNode, print_progress
from benches.common.page import Check, Section, describe_origin, options, report
from benches.common.pairs import LOAD_CORE
from benches.media.media_doors import LOOPBACK, NATIVE
from harness.suite.waiting import wait_until
from palaver.cli.bench.server_process import ServerProcess
from palaver.client import TestTone, connect
from palaver.observe.memory_usage import private_bytes
from palaver.recording.part_folder import media_files, read_index

WIDTH, HEIGHT, FPS = 1280, 720, 30
VIDEO_BITRATE: Final = 1_500_000
CLIP_FRAMES: Final = 2 * FPS
"""Length of the clip that each camera repeats, and so the distance of its key frames."""
HERTZ: Final = 400
MIN_RECORDED: Final = 0.95
"""Part of the measured time for which each file must have audio, and video if there is a camera."""
HEAD: Final = ("recorded call", "CPU of the recorder", "CPU for its start", "memory", "disk")


class Call(NamedTuple):
    name: str
    people: int
    has_video: bool


CALLS: Final = (
    Call("two people, audio", 2, False),
    Call("two people, 720p", 2, True),
    Call("four people, 720p", 4, True),
)


class CostRow(NamedTuple):
    cells: tuple[str, ...]
    check: Check = Check()
    is_published: bool = True


@cache
def encode_clip() -> list[bytes]:
    """Return the VP8 frames of a moving texture, which has enough detail to use up VIDEO_BITRATE."""
    encoder: Any = av.CodecContext.create("libvpx", "w")
    encoder.width, encoder.height, encoder.pix_fmt = WIDTH, HEIGHT, "yuv420p"
    encoder.bit_rate, encoder.time_base, encoder.gop_size = VIDEO_BITRATE, Fraction(1, FPS), CLIP_FRAMES
    rate = str(VIDEO_BITRATE)
    encoder.options = {"deadline": "realtime", "cpu-used": "8", "lag-in-frames": "0", "minrate": rate, "maxrate": rate}
    texture = np.frombuffer(random.Random(0).randbytes(64 * 64 * 3), np.uint8).reshape(64, 64, 3)
    packets = []
    for number in range(3 * CLIP_FRAMES):  # the encoder needs some seconds to reach its bitrate
        view = av.VideoFrame.from_ndarray(np.roll(texture, number, axis=1)[:9, :16].copy(), format="rgb24")
        frame = view.reformat(WIDTH, HEIGHT, "yuv420p")
        frame.pts = number
        packets += encoder.encode(frame)
    assert packets[-CLIP_FRAMES].is_keyframe, "the clip is one group of pictures"
    return [bytes(packet) for packet in packets[-CLIP_FRAMES:]]


class ClipCamera(MediaStreamTrack):
    """Camera that repeats an encoded clip, because one core cannot encode the video of several participants."""

    kind = "video"

    def __init__(self) -> None:
        super().__init__()
        self._clip, self._sent, self._began = encode_clip(), 0, 0.0

    async def recv(self) -> av.Packet[Any]:
        self._began = self._began or time.monotonic()
        await asyncio.sleep(self._began + self._sent / FPS - time.monotonic())
        packet: av.Packet[Any] = av.Packet(self._clip[self._sent % len(self._clip)])
        packet.pts, packet.time_base = self._sent, Fraction(1, FPS)
        self._sent += 1
        return packet


def played_seconds(path: Path) -> tuple[float, float]:
    """Decode a file, and return for how long it has the participant's tone, and for how long it has frames."""
    tone = video = 0.0
    with av.open(str(path)) as file:
        for frame in file.decode():
            if isinstance(frame, av.VideoFrame):
                video += 1 / FPS
            elif isinstance(frame, av.AudioFrame):
                spectrum = abs(np.fft.rfft(frame.to_ndarray()[0]))
                if abs(spectrum.argmax() * frame.sample_rate / frame.samples - HERTZ) < HERTZ / 4:
                    tone += frame.samples / frame.sample_rate
    return tone, video


def check_files(folder: Path, call: Call, seconds: float) -> float:
    """Return the mean length of the participants' audio in seconds. Exit unless all files play for the measured time."""
    lengths = []
    for number in range(call.people):
        played = [played_seconds(file) for file in media_files(folder) if file.name.startswith(f"person{number}")]
        tone, video = sum(tone for tone, _ in played), sum(video for _, video in played)
        if min(tone, video if call.has_video else tone) < MIN_RECORDED * seconds:
            sys.exit(f"{call.name}: of {seconds:g} s, a file has {tone:.1f} s of audio and {video:.1f} s of video")
        lengths.append(tone)
    return fmean(lengths)


def recorder_pid(node: int) -> int | None:
    children = Path(f"/proc/{node}/task/{node}/children").read_text().split()
    return next((int(pid) for pid in children if b"--for-node" in Path(f"/proc/{pid}/cmdline").read_bytes()), None)


def find_folder(root: Path, room: str) -> Path | None:
    return next((index.parent for index in root.glob(f"*-{room}-*/recording.json")), None)


def stored_bytes(folder: Path) -> int:
    return sum(file.stat().st_size for file in media_files(folder))


async def measure_call(node: LoadedNode, root: Path, call: Call, seconds: float) -> CostRow:
    room = f"call{CALLS.index(call)}"
    async with AsyncExitStack() as stack:
        for number in range(call.people):
            token = node.token(f"person{number}", room=room, role="moderator")
            client = await stack.enter_async_context(connect(node.url, token, addresses=(LOOPBACK,)))
            await client.join(room, call="node")
            await client.publish(TestTone(HERTZ))
            if call.has_video:
                await client.publish(ClipCamera())
        await client.call("startRecording")
        await wait_until(lambda: find_folder(root, room), "the recorder has joined", pause=0.05)
        folder, pid = find_folder(root, room), recorder_pid(node.pid)
        assert folder is not None and pid is not None, "the recorder has written its index"
        recorder = ServerProcess(pid)
        start = recorder.cpu_seconds()
        await wait_until(lambda: len(media_files(folder)) >= call.people, "each participant has a file", pause=0.05)
        await asyncio.sleep(CLIP_FRAMES / FPS)  # until every camera has sent a key frame
        began, before = time.monotonic(), recorder.cpu_seconds()
        await asyncio.sleep(seconds)
        elapsed, after = time.monotonic() - began, recorder.cpu_seconds()
        memory = private_bytes(Path(f"/proc/{pid}"))
        if start is None or before is None or after is None:
            sys.exit(f"{call.name}: the recorder has ended")
        await client.call("stopRecording")
        await wait_until(lambda: read_index(folder).get("ended"), "the files are complete", pause=0.05)
    rate = stored_bytes(folder) / check_files(folder, call, seconds)  # open files grow in steps
    cpu, disk = f"{100 * (after - before) / elapsed:.0f} % of a core", f"{rate * 60 / 1e6:.1f} MB a minute"
    return CostRow((call.name, cpu, f"{start:.1f} s", f"{memory / 2**20:.0f} MiB", disk))


async def measure(seconds: float) -> list[CostRow]:
    encode_clip()
    rows = []
    with ExitStack() as stack:
        root = Path(stack.enter_context(TemporaryDirectory(prefix="palaver-")))
        node = LoadedNode(stack, *NATIVE, "--set", f"recording.folder={root}")
        for call in CALLS:
            rows.append(await measure_call(node, root, call, seconds))
            print_progress(" | ".join(rows[-1].cells))
    return rows


def main() -> int:
    chosen = options("Measure the CPU time and memory of a recorded call.").parse_args()
    os.sched_setaffinity(0, {LOAD_CORE})
    rows = uvloop.run(measure(1 if chosen.quick else 10))
    return report(Section("recording", describe_origin("bench-recording"), rows, head=HEAD), chosen)


if __name__ == "__main__":
    sys.exit(main())
