"""Videos of the senders of impaired_legs.py. A swaying texture with sensor noise makes an encoder use its whole bitrate."""

import json
import math
from collections.abc import Iterator
from fractions import Fraction
from pathlib import Path
from typing import Final

import av
import numpy as np

CLIP_SECONDS: Final = 2
"""Length of a clip, and so the distance between the key frames of the encoded one."""
CAMERA_FRAME_RATE: Final = 20
ENCODED_FRAME_RATE: Final = 30
ENCODED_KBIT: Final = 6000
SWAY_PIXELS: Final = 16


def draw_frames(height: int, frame_rate: int, grain_pixels: int = 8) -> Iterator[av.VideoFrame]:
    """Yield the frames of a clip that can be repeated without a cut. A finer grain makes key frames larger."""
    width, count = height * 16 // 9, CLIP_SECONDS * frame_rate
    texture_width = width + 2 * SWAY_PIXELS
    random = np.random.default_rng(0)
    grains = random.integers(60, 190, (height // grain_pixels, texture_width // grain_pixels), np.uint8)
    texture = av.VideoFrame.from_ndarray(grains, "gray").reformat(texture_width, height).to_ndarray()
    for number in range(count):
        left = round(SWAY_PIXELS * (1 + math.sin(math.tau * number / count)))
        planes = np.full((height * 3 // 2, width), 128, np.uint8)
        planes[:height] = texture[:, left : left + width] + random.integers(0, 8, (height, width), np.uint8)
        frame = av.VideoFrame.from_ndarray(planes, "yuv420p")
        frame.pts, frame.time_base = number, Fraction(1, frame_rate)
        yield frame


def write_camera_clip(file: Path) -> None:
    """Write 720 lines of raw video for Chromium's fake camera."""
    with file.open("wb") as output:
        output.write(f"YUV4MPEG2 W1280 H720 F{CAMERA_FRAME_RATE}:1 Ip A1:1 C420jpeg\n".encode())
        for frame in draw_frames(720, CAMERA_FRAME_RATE, grain_pixels=16):
            output.write(b"FRAME\n" + frame.to_ndarray().tobytes())


def write_encoded_clip(file: Path) -> None:
    """Write 720 lines of H.264 in Annex B with one key frame, and the size of each frame to `FILE.json`."""
    encoder = av.VideoCodecContext.create("libx264", "w")
    encoder.width, encoder.height, encoder.pix_fmt = 1280, 720, "yuv420p"
    encoder.time_base, encoder.framerate = Fraction(1, ENCODED_FRAME_RATE), Fraction(ENCODED_FRAME_RATE)
    encoder.bit_rate, encoder.thread_count = 1000 * ENCODED_KBIT, 1
    rate_limit = {"maxrate": f"{ENCODED_KBIT}k", "bufsize": "4000k"}
    encoder.options = {"profile": "baseline", "preset": "veryfast", "sc_threshold": "0", **rate_limit}
    frames = (*draw_frames(720, ENCODED_FRAME_RATE, grain_pixels=4), None)
    packets = [bytes(packet) for frame in frames for packet in encoder.encode(frame)]
    file.write_bytes(b"".join(packets))
    Path(f"{file}.json").write_text(json.dumps([len(packet) for packet in packets]))
