"""Soak test that records and mixes a long call of generated media whose clocks drift.

Each of two senders flashes and beeps every ten seconds. One has a fast microphone and a slow camera, the other the reverse. Their
packets pass through the recorder's timeline and files on a simulated clock, with jitter and audio loss.
"""

import argparse
import heapq
import json
import random
import re
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from fractions import Fraction
from functools import partial
from itertools import count, takewhile
from pathlib import Path
from typing import Any

import av
import numpy as np

sys.path.insert(0, str(Path(__file__).parents[1]))

from harness.rtc.mp4 import encoded_tone, encoded_video
from palaver.recording.recording_folder import LiveStream, RecordingFolder
from palaver.recording.stream_recorder import StreamRecorder
from palaver.rtc.timeline import FrameTimestampConverter, MediaTimeline

DRIFT = 100e-6
AUDIO_LOSS = 0.01
MAX_OFFSET_SECONDS = 0.1
PERIOD_FRAMES, FLASH_FRAMES = 100, 10
"""Number of camera frames, at ten per second, from one flash to the next and of one flash."""
FPS, SAMPLE_RATE = 20, 16_000
INDEX_BYTES_PER_SECOND = 64 * (FPS + SAMPLE_RATE / 1024)
"""Growth of the MP4 index, which has an entry for each video and AAC frame, and which FFmpeg can only write at the end."""
MAX_GROWTH_BYTES = 2_000_000
"""Maximum growth of the mixer's memory after the first quarter, apart from the index."""

Sent = tuple[float, Any]
"""True time of capture in seconds, and the packet with the sender's timestamp."""


def stamp(encoded: Any, codec: str, number: int, rate: int) -> Any:
    packet: Any = av.Packet(bytes(encoded))
    packet.pts, packet.time_base = number, Fraction(1, rate)
    packet.opaque, packet.is_keyframe = codec, encoded.is_keyframe
    return packet


def camera(speed: float) -> Iterator[Sent]:
    period = encoded_video("VP8", (0, 0, 0), FLASH_FRAMES / 10, PERIOD_FRAMES / 10)
    period += encoded_video("VP8", (255, 255, 255), 0, FLASH_FRAMES / 10)
    for number in count():
        yield number / 10 / speed, stamp(period[number % PERIOD_FRAMES], "VP8", number, 10)


def microphone(speed: float, camera_speed: float, rng: random.Random) -> Iterator[Sent]:
    """Yield a beep during each flash, and a hum in between, because silence would let the mixer start afresh."""
    hum, beep = encoded_tone(200, 0, 2)[-50:], encoded_tone(2000, 0, 2)[-50:]
    for number in count():
        time = number / 50 / speed
        is_flashing = (time + 0.01) * camera_speed * 10 % PERIOD_FRAMES >= PERIOD_FRAMES - FLASH_FRAMES
        if speed > 1 or rng.random() >= AUDIO_LOSS:  # losses would make up for a fast clock
            yield time, stamp((beep if is_flashing else hum)[number % 50], "opus", number, 50)


def record(folder: RecordingFolder, id: str, drift: float, seconds: float) -> None:
    now, rng = 0.0, random.Random(id)
    timeline = MediaTimeline(lambda: now)
    converters = {"opus": FrameTimestampConverter("audio", timeline), "VP8": FrameTimestampConverter("video", timeline)}
    recorder = StreamRecorder(partial(folder.open_file, id, "", ["camera", "microphone"], stream=id))
    recorder.expects_video = True
    packets = heapq.merge(camera(1 - drift), microphone(1 + drift, 1 - drift, rng), key=lambda sent: sent[0])
    for time, packet in takewhile(lambda sent: sent[0] < seconds, packets):
        now = max(now, time + rng.uniform(0, 0.03))
        for converted in converters[packet.opaque].convert(packet):
            recorder.write(converted, is_video=packet.opaque == "VP8")
    recorder.close()


def mix(folder: Path) -> list[int]:
    """Run `palaver mix`, and return the bytes of its heap at each report of progress."""
    options = json.dumps({"width": 256, "height": 128, "fps": FPS, "sampleRate": SAMPLE_RATE, "audioKbps": 32})
    command = [sys.executable, "-m", "palaver", "mix", str(folder), "--json", "--channels", "agent", "--mp4", options]
    memory = []
    with subprocess.Popen(command, stdout=subprocess.PIPE) as process:
        for line in process.stdout or ():
            resident = re.search(r"RssAnon:\s*(\d+)", Path(f"/proc/{process.pid}/status").read_text())
            if resident and json.loads(line).get("progress", 1) < 0.99:
                memory.append(int(resident[1]) * 1024)
    if process.returncode:
        sys.exit("the mixer has failed")
    return memory


def find_onsets(path: Path) -> dict[tuple[str, int], list[float]]:
    """Return the times at which flashes and beeps begin, by kind and side."""
    onsets: dict[tuple[str, int], list[float]] = {(kind, side): [] for kind in ("flash", "beep") for side in (0, 1)}
    size = 128
    tone = np.exp(-2j * np.pi * 2000 * np.arange(size) / SAMPLE_RATE) * 2 / size

    def note(kind: str, side: int, time: float) -> None:
        if not onsets[kind, side] or time > onsets[kind, side][-1] + 5:
            onsets[kind, side].append(time)

    with av.open(str(path)) as file:
        for frame in file.decode():
            if isinstance(frame, av.VideoFrame):
                luma = frame.planes[0]
                for side in 0, 1:
                    if memoryview(luma)[50 * luma.line_size + 64 + 128 * side] > 128:
                        note("flash", side, frame.time)
            elif frame.samples % size == 0:
                for side, piece in np.argwhere(abs(frame.to_ndarray().reshape(2, -1, size) @ tone) > 0.02):
                    note("beep", side, frame.time + piece * size / SAMPLE_RATE)
    return onsets


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--minutes", type=int, default=120)
    seconds = parser.parse_args().minutes * 60 + 5
    with tempfile.TemporaryDirectory() as directory:
        folder = RecordingFolder(Path(directory), "soak", 0)
        folder.add_scene(0, [LiveStream(id, id, "", "camera", True, id == "agent") for id in ("agent", "caller")])
        record(folder, "agent", DRIFT, seconds)
        record(folder, "caller", -DRIFT, seconds)
        folder.save(seconds)
        folder.close()
        memory = mix(folder.path)
        onsets = find_onsets(folder.path / "room.mp4")
    if (counts := {len(times) for times in onsets.values()}) != {seconds // 10}:
        sys.exit(f"expected {seconds // 10} flashes and beeps on each side, found {counts}")
    offset = max(abs(np.subtract(onsets["flash", side], onsets["beep", side])).max() for side in (0, 1))
    early, index = max(memory[: len(memory) // 4]), INDEX_BYTES_PER_SECOND * seconds * 3 / 4
    print(f"largest offset between audio and video: {offset:.3f} s")
    print(f"memory: {early / 1e6:.1f} MB after a quarter, {max(memory) / 1e6:.1f} MB at most")
    print(f"growth of the MP4 index in that time: {index / 1e6:.1f} MB")
    if offset > MAX_OFFSET_SECONDS:
        sys.exit("audio and video are out of sync")
    if max(memory) - early - index > MAX_GROWTH_BYTES:
        sys.exit("the mixer's memory grows")


if __name__ == "__main__":
    main()
