"""Participants with LiveKit's Go SDK: the program in `go/`, and the media files that the program publishes."""

from __future__ import annotations

from pathlib import Path

import av
import numpy as np
import pytest

from harness.go import GO, go_program
from harness.livekit.client import HERE

needs_go = pytest.mark.skipif(GO is None, reason="go is not installed (Debian: golang)")
RATE = 48_000
SECONDS = 150
"""Duration of the media files, in seconds. The SDK plays a file once."""


def build_go_participant(directory: Path) -> list[Path]:
    """Build the program, and write its media files into a directory. Return the command line for `process_client`."""
    program, tone, picture = go_program(HERE / "go"), directory / "tone.ogg", directory / "picture.ivf"
    _write_tone(tone)
    _write_picture(picture)
    return [program, tone, picture]


def _write_tone(path: Path) -> None:
    second = (np.sin(np.arange(RATE) * 2 * np.pi * 400 / RATE) * 10_000).astype(np.int16)
    frame = av.AudioFrame.from_ndarray(np.tile(second, (1, SECONDS)), format="s16", layout="mono")
    frame.sample_rate, frame.pts = RATE, 0
    # The SDK's README asks for pages of 20 ms.
    with av.open(path, "w", options={"page_duration": "20000"}) as file:
        stream = file.add_stream("libopus", RATE, layout="mono")
        file.mux([*stream.encode(frame), *stream.encode(None)])


def _write_picture(path: Path, fps: int = 5) -> None:
    with av.open(path, "w") as file:
        # The SDK cannot answer a keyframe request from a file, so each second has a keyframe.
        stream = file.add_stream("libvpx", fps, {"g": str(fps), "deadline": "realtime"}, width=160, height=90)
        for number in range(SECONDS * fps):
            frame = av.VideoFrame.from_ndarray(np.full((90, 160, 3), number % 256, np.uint8))
            frame.pts = number
            file.mux(stream.encode(frame))
        file.mux(stream.encode(None))
