"""Media file with the packets that one participant has sent, without transcoding (except for telephone audio).

H.264 is written to Matroska files, all other video to WebM files. If the process crashes, both are playable except for the last
seconds, and `file_repair` adds the duration.

Missing audio is replaced by silence, so that players and editors keep audio and video in sync.
"""

import fcntl
from contextlib import suppress
from fractions import Fraction
from pathlib import Path
from typing import Any, Final

import av
from av import Packet

from palaver.base.storage.media_files import open_private

SUFFIXES: Final = {"": ".webm", "VP8": ".webm", "VP9": ".webm", "AV1": ".webm", "H264": ".mkv"}
"""File suffixes by video codec; empty: audio only."""
DECODERS: Final = {"VP8": "vp8", "VP9": "libvpx-vp9", "AV1": "libdav1d", "H264": "h264"}
"""FFmpeg decoders by video codec. FFmpeg's own VP9 decoder would return every spatial layer as a frame."""
OPTIONS: Final = {"cluster_time_limit": "2000", "flush_packets": "1", "max_interleave_delta": "1000000"}
"""FFmpeg muxer options that write data to disk within 2 s, even if only audio or only video arrives.
`cluster_time_limit` is in milliseconds, `max_interleave_delta` in microseconds."""
MILLISECONDS: Final = Fraction(1, 1000)
SILENCE: Final = b"\xf8\xff\xfe"
"""Silent Opus frame of 20 ms (RFC 6716 § 3.1)."""
FRAME_MS: Final = 20
GAP_MS: Final = 150
"""Minimum gap in the audio that is filled with silence, in milliseconds. An Opus packet lasts at most 120 ms."""
MAX_AUDIO_DELAY_MS: Final = 1000
"""Maximum time by which audio may lag behind video before silence is written instead, in milliseconds."""


class MediaFile:
    """WebM or Matroska file with one participant's audio and, optionally, video.

    `start` is the timestamp of the first packet, in seconds. `path` has no suffix, because the video codec determines
    the suffix. `codec` and `size` describe the video; an empty `codec` means audio only. The caller must `close` the
    file. Every method raises OSError if the disk is full.
    """

    def __init__(self, path: Path, start: float, codec: str = "", size: tuple[int, int] = (0, 0)) -> None:
        self.path = path.with_name(path.name + SUFFIXES[codec])
        self.start = start
        self.codec = codec
        self.size = size
        """Width and height of the first video frame, in pixels."""
        self.length_ms = 0
        self._video_ms = -1
        self._audio_end_ms = 0
        """End time of the audio written so far, in milliseconds since the start of the file."""
        # The lock lasts as long as the process, and keeps `file_repair` away from the file.
        self._lock = open(self.path, "wb", opener=open_private)  # noqa: SIM115
        with suppress(OSError):  # some network file systems have no locks
            fcntl.flock(self._lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
        self._container = av.open(str(self.path), "w", container_options=OPTIONS)
        self._video: Any = None
        if codec:
            width, height = size
            self._video = self._container.add_mux_stream(codec.lower(), rate=30, width=width, height=height)
        # This idle encoder writes the Opus header, without which browsers do not play the file.
        self._audio: Any = self._container.add_stream("libopus", rate=48_000)
        self._audio.cctx.layout = "stereo"

    def write(self, packet: Packet[Any], is_video: bool) -> None:
        seconds = float((packet.pts or 0) * packet.time_base) - self.start
        time_ms = round(seconds * 1000)
        if is_video:
            self._fill_with_silence(time_ms - MAX_AUDIO_DELAY_MS)
            self._video_ms = time_ms = max(time_ms, self._video_ms + 1)
            self._mux(self._video, packet, time_ms)
        elif time_ms > self._audio_end_ms - GAP_MS:
            if time_ms > self._audio_end_ms + GAP_MS:
                self._fill_with_silence(time_ms)
            time_ms = max(time_ms, self._audio_end_ms - FRAME_MS + 1, 0)
            self._audio_end_ms = time_ms + FRAME_MS
            self._mux(self._audio, packet, time_ms)

    def close(self) -> None:
        try:
            self._fill_with_silence(self._video_ms)
            self._container.close()
        finally:
            self._lock.close()

    def _fill_with_silence(self, until_ms: int) -> None:
        """Pad the audio with silent frames up to this time since the start of the file."""
        while self._audio_end_ms + FRAME_MS <= until_ms:
            self._mux(self._audio, Packet(SILENCE), self._audio_end_ms)
            self._audio_end_ms += FRAME_MS

    def _mux(self, stream: Any, packet: Packet[Any], time_ms: int) -> None:
        packet.pts = packet.dts = time_ms
        packet.time_base = MILLISECONDS
        packet.stream = stream
        self._container.mux_one(packet)
        self.length_ms = max(self.length_ms, time_ms)


def video_decoder(codec: str) -> Any:
    """Create a decoder with a single thread, which needs the least memory and returns each frame at once."""
    decoder = av.CodecContext.create(DECODERS[codec], "r")
    decoder.thread_count = 1
    return decoder


def frame_size(codec: str, key_frame: bytes) -> tuple[int, int]:
    """Return the width and height of a key frame, in pixels. Raise ValueError if the frame cannot be decoded."""
    decoder = video_decoder(codec)
    for frame in [*decoder.decode(Packet(key_frame)), *decoder.decode(None)]:
        return frame.width, frame.height
    raise ValueError("a key frame without a picture")
