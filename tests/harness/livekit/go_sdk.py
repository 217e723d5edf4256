"""Participants with LiveKit's Go SDK: the program in `go/`, and the media files that the program publishes."""

from fractions import Fraction
from pathlib import Path

import av
import numpy as np
import pytest

from harness.livekit.client import HERE
from harness.programs.go import GO, go_program, upgraded_module

needs_go = pytest.mark.skipif(GO is None, reason="go is not installed (Debian: golang)")
RATE = 48_000
SECONDS = 150
"""Duration of the media files, in seconds. The SDK plays a file once."""


def build_go_participant(directory: Path, *, has_newest_pion: bool = False) -> list[Path]:
    """Build the program, and write its media files into a directory. Return the command line for `process_client`."""
    tone, small, large = directory / "tone.ogg", directory / "small.ivf", directory / "large.ivf"
    write_tone(tone)
    write_picture(small, 160, 90)
    write_picture(large, 320, 180)
    module = upgraded_module(HERE / "go", "github.com/pion/webrtc/v4") if has_newest_pion else HERE / "go"
    return [go_program(module), tone, small, large]


def write_tone(path: Path) -> None:
    second = (np.sin(np.arange(RATE) * 2 * np.pi * 400 / RATE) * 10_000).astype(np.int16)
    frame = av.AudioFrame.from_ndarray(np.tile(second, (1, SECONDS)), format="s16", layout="mono")
    frame.sample_rate, frame.pts = RATE, 0
    # The SDK's README asks for pages of 20 ms.
    with av.open(path, "w", options={"page_duration": "20000"}) as file:
        stream = file.add_stream("libopus", RATE, layout="mono")
        file.mux([*stream.encode(frame), *stream.encode(None)])


def write_picture(path: Path, width: int, height: int, fps: int = 5) -> None:
    with av.open(path, "w") as file:
        # The SDK cannot answer a keyframe request from a file, so each second has a keyframe.
        stream = file.add_stream("libvpx", fps, {"g": str(fps), "deadline": "realtime"}, width=width, height=height)
        second = []
        for number in range(fps):
            frame = av.VideoFrame.from_ndarray(np.full((height, width, 3), 40 * number, np.uint8))
            frame.pts = number
            second += map(bytes, stream.encode(frame))
        second += map(bytes, stream.encode(None))
        for number, data in enumerate(second * SECONDS):  # encoding all frames would take seconds
            packet = av.Packet(data)
            packet.stream, packet.pts, packet.time_base = stream, number, Fraction(1, fps)
            file.mux(packet)
