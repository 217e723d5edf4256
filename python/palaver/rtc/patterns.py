"""Test video and test tone in real time, which need no device or file and can be recognized by tests."""

import array
import asyncio
import math
import time
from fractions import Fraction

from aiortc import MediaStreamTrack
from aiortc.mediastreams import MediaStreamError
from av import AudioFrame, VideoFrame

_BARS = (
    (235, 128, 128),  # white
    (210, 16, 146),  # yellow
    (170, 166, 16),  # cyan
    (145, 54, 34),  # green
    (106, 202, 222),  # magenta
    (81, 90, 240),  # red
    (41, 240, 110),  # blue
    (16, 128, 128),  # black
)
"""Color bars of ITU-R BT.471 as Y, Cb, Cr (BT.601)."""
_FONT = {
    "0": "111101101101111",
    "1": "010110010010111",
    "2": "111001111100111",
    "3": "111001111001111",
    "4": "101101111001001",
    "5": "111100111001111",
    "6": "111100111101111",
    "7": "111001010010010",
    "8": "111101111101111",
    "9": "111101111001111",
}
"""Bitmaps of the digits, with five rows of three pixels."""
_BITS = 16


class _RealTimeTrack(MediaStreamTrack):
    """Track that returns frames in real time. Late frames are returned at once."""

    def __init__(self, rate: int, step: int) -> None:
        super().__init__()
        self._base = Fraction(1, rate)
        self._rate, self._step = rate, step
        self._next = 0
        self._start = 0.0

    async def _tick(self) -> int:
        """Wait for the next frame and return its timestamp."""
        if self.readyState != "live":
            raise MediaStreamError
        due, self._next = self._next, self._next + self._step
        if due == 0:
            self._start = time.monotonic()
        await asyncio.sleep(max(0.0, self._start + due / self._rate - time.monotonic()))
        return due


class TestPicture(_RealTimeTrack):
    """Video with color bars, a moving box and the frame number.

    The number is visible as digits, and encoded in black and white cells at the upper edge for `read_number`.
    """

    __test__ = False  # not a test class for pytest
    kind = "video"

    def __init__(self, width: int = 320, height: int = 240, fps: int = 15) -> None:
        super().__init__(90_000, 90_000 // fps)
        self.frames = 0
        self._size = (width, height)
        self._background: list[bytes] = []

    async def recv(self) -> VideoFrame:
        pts = await self._tick()
        frame = VideoFrame(*self._size, "yuv420p")
        if not self._background:
            self._background = [_bars(frame, plane) for plane in range(3)]
        luma = bytearray(self._background[0])
        self._draw(luma, frame.planes[0].line_size)
        for plane, data in zip(frame.planes, [bytes(luma), *self._background[1:]], strict=True):
            plane.update(data)
        frame.pts, frame.time_base = pts, self._base
        self.frames += 1
        return frame

    def _draw(self, luma: bytearray, stride: int) -> None:
        width, height = self._size
        cell = width // _BITS
        for bit in range(_BITS):
            _fill(luma, stride, bit * cell, 0, cell, cell, 235 if self.frames >> bit & 1 else 16)
        side, travel = height // 6, width - height // 6
        position = self.frames * 4 % (2 * travel)
        _fill(luma, stride, min(position, 2 * travel - position), height * 2 // 3, side, side, 16)
        dot = max(1, width // 80)
        _fill(luma, stride, dot, height // 3 - dot, 21 * dot, 7 * dot, 16)  # the bars behind the digits are bright
        for place, digit in enumerate(f"{self.frames % 100_000:05}"):
            for i, on in enumerate(_FONT[digit]):
                x, y = (place * 4 + i % 3 + 2) * dot, height // 3 + i // 3 * dot
                _fill(luma, stride, x, y, dot, dot, 235 if on == "1" else 16)


def read_number(frame: VideoFrame) -> int:
    """Return the number (modulo 65536) of a `TestPicture` frame, even after lossy compression."""
    plane = frame.planes[0]
    luma = memoryview(plane)
    cell = frame.width // _BITS
    return sum((luma[cell // 2 * plane.line_size + bit * cell + cell // 2] > 125) << bit for bit in range(_BITS))


class TestTone(_RealTimeTrack):
    """Quiet sine wave, 48 kHz stereo in frames of 20 ms."""

    __test__ = False  # not a test class for pytest
    kind = "audio"

    def __init__(self, hertz: int = 440, volume: float = 0.1) -> None:
        super().__init__(48_000, 960)
        # With a whole number of hertz, one second can be repeated without a gap.
        samples = array.array("h")
        for i in range(48_000):
            samples.extend([int(32767 * volume * math.sin(2 * math.pi * hertz * i / 48_000))] * 2)
        self._second = samples.tobytes()

    async def recv(self) -> AudioFrame:
        pts = await self._tick()
        frame = AudioFrame("s16", "stereo", 960)
        start = pts % 48_000 * 4
        frame.planes[0].update(self._second[start : start + 960 * 4])
        frame.pts, frame.time_base, frame.sample_rate = pts, self._base, 48_000
        return frame


def _bars(frame: VideoFrame, plane: int) -> bytes:
    """Return one plane (0 is Y) of the static background, padded to the line size."""
    shape = frame.planes[plane]
    row = bytes(_BARS[x * len(_BARS) // shape.width][plane] for x in range(shape.width))
    return row.ljust(shape.line_size, b"\0") * shape.height


def _fill(luma: bytearray, stride: int, x: int, y: int, width: int, height: int, value: int) -> None:
    row = bytes([value]) * width
    for line in range(max(y, 0), min(y + height, len(luma) // stride)):
        luma[line * stride + x : line * stride + x + width] = row
