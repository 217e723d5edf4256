"""Transcoding of telephone audio (G.711 and G.722) to Opus for recordings.

Browsers play no other audio in WebM or Matroska files.
"""

from __future__ import annotations

from fractions import Fraction
from typing import Any, Final, cast

import av
from av import AudioFifo, AudioResampler, Packet

RATE: Final = 48_000
FRAME_SAMPLES: Final = 960
"""Number of samples per channel in an Opus frame of 20 ms."""
DECODERS: Final = {"PCMU": ("pcm_mulaw", 8_000), "PCMA": ("pcm_alaw", 8_000), "G722": ("g722", 16_000)}
"""FFmpeg decoders and sample rates by codec name in SDP."""


class OpusConverter:
    """Transcoder of one G.711 or G.722 audio stream to Opus. `codec` is the SDP name of the input codec (see `DECODERS`)."""

    def __init__(self, codec: str) -> None:
        name, rate = DECODERS[codec]
        self.codec = codec
        self._decoder = cast("Any", av.CodecContext.create(name, "r"))
        self._decoder.sample_rate, self._decoder.layout = rate, "mono"
        self._resampler = AudioResampler(format="s16", layout="stereo", rate=RATE)
        self._fifo = AudioFifo()
        self._encoder: Any = av.CodecContext.create("libopus", "w")
        self._encoder.sample_rate, self._encoder.layout, self._encoder.format = RATE, "stereo", "s16"

    def convert(self, packet: Packet[Any]) -> list[Packet[Any]]:
        """Return the complete Opus frames, each with the timestamp of its audio."""
        start = Fraction((packet.pts or 0) * packet.time_base) - Fraction(self._fifo.samples, RATE)
        for frame in self._decoder.decode(Packet(bytes(packet))):
            for resampled in self._resampler.resample(frame):
                resampled.pts = None  # the fifo requires continuous timestamps, which a pause would interrupt
                self._fifo.write(resampled)
        converted: list[Packet[Any]] = []
        while (frame := self._fifo.read(FRAME_SAMPLES)) is not None:
            for encoded in self._encoder.encode(frame):
                opus: Any = Packet(bytes(encoded))
                opus.pts = opus.dts = round(start * RATE) + len(converted) * FRAME_SAMPLES
                opus.time_base, opus.opaque, opus.is_keyframe = Fraction(1, RATE), "opus", True
                converted.append(opus)
        return converted
