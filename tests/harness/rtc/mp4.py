"""Encoded colors and tones for recordings, and a reader that finds them in a mix."""

import shutil
import subprocess
from ctypes.util import find_library
from fractions import Fraction
from pathlib import Path
from typing import Any

import av
import numpy as np
import pytest

Color = tuple[int, int, int]
RED, GREEN, BLUE = (220, 20, 20), (20, 200, 20), (20, 20, 220)
ENCODERS = {
    "VP8": ("libvpx", {"lag-in-frames": "0"}),
    "VP9": ("libvpx-vp9", {"lag-in-frames": "0", "deadline": "realtime"}),
    "H264": ("libx264", {"tune": "zerolatency", "profile": "baseline"}),
    "AV1": ("libsvtav1", {"preset": "12", "svtav1-params": "pred-struct=1:lp=1"}),
}


def _has_fonts() -> bool:
    if not (shutil.which("fc-list") and find_library("pangocairo-1.0")):
        return False
    families = subprocess.check_output(["fc-list", ":", "family"])
    return b"Noto Sans CJK" in families and b"Noto Sans Arabic" in families


needs_fonts = pytest.mark.skipif(
    not _has_fonts(), reason="needs fonts: apt-get install libpangocairo-1.0-0 fonts-noto-core fonts-noto-cjk"
)


def encoded_video(codec: str, color: Color, start: float, end: float, size: tuple[int, int] = (96, 54)) -> list[Any]:
    """Return packets of one color, ten per second, with timestamps in milliseconds."""
    name, options = ENCODERS[codec]
    encoder: Any = av.CodecContext.create(name, "w")
    encoder.width, encoder.height, encoder.pix_fmt, encoder.options = *size, "yuv420p", options
    encoder.time_base, encoder.framerate = Fraction(1, 10), Fraction(10)
    frame = av.VideoFrame.from_ndarray(np.full((size[1], size[0], 3), color, np.uint8)).reformat(format="yuv420p")
    packets = []
    for number in range(round((end - start) * 10)):
        frame.pts = number
        packets += encoder.encode(frame)
    return _stamped([*packets, *encoder.encode(None)], start, 100)


def encoded_tone(hertz: int, start: float, end: float) -> list[Any]:
    """Return Opus packets of a tone with the amplitude 0.3, with timestamps in milliseconds."""
    encoder: Any = av.CodecContext.create("libopus", "w")
    encoder.sample_rate, encoder.layout, encoder.format = 48_000, "mono", "flt"
    samples = 0.3 * np.sin(np.arange(round((end - start) * 48_000)) * 2 * np.pi * hertz / 48_000)
    frame = av.AudioFrame.from_ndarray(samples.astype(np.float32)[None], "flt", "mono")
    frame.sample_rate = 48_000
    return _stamped(encoder.encode(frame), start, 20)


def _stamped(encoded: list[Any], start: float, step_ms: int) -> list[Any]:
    packets: list[Any] = [av.Packet(bytes(packet)) for packet in encoded]
    for number, packet in enumerate(packets):
        packet.pts, packet.time_base = round(start * 1000) + number * step_ms, Fraction(1, 1000)
        packet.is_keyframe = encoded[number].is_keyframe
    return packets


class Mp4:
    """Decoded content of a small MP4, OGG, MP3 or JPEG file. Times are seconds."""

    def __init__(self, path: Path) -> None:
        self.path = path
        with av.open(str(path)) as file:
            self.container = file.format.name
            self.codecs = [stream.codec_context.name for stream in file.streams]
            self.seconds = (file.duration or 0) / av.time_base
            frames: list[Any] = [*file.decode()]
        self._pictures = [frame for frame in frames if isinstance(frame, av.VideoFrame)]
        self.size = (self._pictures[0].width, self._pictures[0].height) if self._pictures else None
        audio = [frame for frame in frames if isinstance(frame, av.AudioFrame)]
        self._rate = audio[0].sample_rate if audio else 0
        self._samples = np.concatenate([frame.to_ndarray() for frame in audio] or [[[]]], axis=1)

    def picture(self, time: float) -> Any:
        return min(self._pictures, key=lambda frame: abs(frame.time - time)).to_ndarray(format="rgb24")

    def share(self, color: Color, time: float) -> float:
        """Return the part of the picture that has a color."""
        return float((abs(self.picture(time).astype(int) - color).max(axis=2) < 45).mean())

    def volume(self, hertz: int, start: float, end: float, channel: int = 0) -> float:
        """Return the mean amplitude of a tone, measured in pieces of 10 ms so that a jump of its phase does not matter."""
        size = self._rate // 100
        samples = self._samples[channel, round(start * self._rate) : round(end * self._rate)]
        pieces = samples[: len(samples) // size * size].reshape(-1, size)
        return float(abs(pieces @ np.exp(-2j * np.pi * hertz * np.arange(size) / self._rate)).mean() * 2 / size)

    def audible_seconds(self, hertz: int) -> float:
        """Return for how long a tone is heard."""
        tenths = 10 * self._samples.shape[1] // self._rate if self._rate else 0
        return sum(self.volume(hertz, tenth / 10, (tenth + 1) / 10) > 0.02 for tenth in range(tenths)) / 10
