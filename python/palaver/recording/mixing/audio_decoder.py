"""Decoding of recorded Opus packets to continuous audio, with concealment of lost packets."""

from collections.abc import Iterator
from typing import Any, Final

import av
from av import Packet

from palaver.recording.media_file import GAP_MS, SILENCE

RATE: Final = 48_000
SAMPLE_BYTES: Final = 8
"""Size of one sample: a float for the left channel, and one for the right."""
MILLISECOND: Final = RATE // 1000
MAX_LAG: Final = 15 * MILLISECOND
"""Maximum delay of audio behind its timestamp, in samples. A sender whose clock is fast loses a packet beyond this delay."""
ROUNDING: Final = 2 * MILLISECOND
"""Uncertainty of the length of a gap, in samples. Files store whole milliseconds."""
EMPTY_FRAMES: Final = {20 * MILLISECOND: 0xF8, 10 * MILLISECOND: 0xF0}
"""Headers of Opus packets by their samples. A header without data marks a lost frame (RFC 6716 § 3.2.1)."""
STEREO_FLAG: Final = 0x04


class AudioDecoder:
    """Decoder of the audio of one file. Positions are numbers of samples since the start of the recording."""

    def __init__(self) -> None:
        self._decoder: Any = av.CodecContext.create("libopus", "r")  # FFmpeg's own Opus decoder conceals nothing
        self._decoder.layout, self._decoder.options = "stereo", {"request_sample_fmt": "flt"}
        self._position: int | None = None
        """End of the decoded audio."""
        self._previous = SILENCE

    def decode(self, packet: bytes, position: int) -> Iterator[tuple[int, bytes]]:
        """Yield positions and samples: for a short gap before a packet, and for the packet. Raise FFmpegError.

        The results never overlap. Silence yields nothing, apart from a first frame in which the previous sound fades out.
        """
        if packet == self._previous == SILENCE:
            return
        if self._position is None:
            self._position = position
        if position < self._position - MAX_LAG:
            return
        if self._previous == SILENCE or position - self._position > GAP_MS * MILLISECOND:
            self._position = max(self._position, position)
        for samples, header in EMPTY_FRAMES.items():
            for _ in range((position - self._position + ROUNDING) // samples):
                yield self._append(bytes([header | self._previous[0] & STEREO_FLAG]), self._position)
        yield self._append(packet, self._position)
        self._previous = packet

    def _append(self, packet: bytes, position: int) -> tuple[int, bytes]:
        frames = self._decoder.decode(Packet(packet))
        samples = b"".join(memoryview(frame.planes[0])[: frame.samples * SAMPLE_BYTES] for frame in frames)
        self._position = position + len(samples) // SAMPLE_BYTES
        return position, samples
