"""Recorder of one media stream of a participant: camera and microphone, or screen and its audio.

A recorded stream consists of one file or several. A new file starts when video begins after the audio, changes its codec, or
gets larger. Players and FFmpeg take the size of the whole file from its first frame, and a simulcast camera begins with the
smallest layer.
"""

from collections import deque
from collections.abc import Callable
from fractions import Fraction
from typing import Any, Final, cast

import av
from av import AudioFifo, AudioResampler, Packet

from palaver.recording.media_file import MediaFile, frame_size

VIDEO_WAIT_SECONDS: Final = 5.0
"""Maximum time for which audio is buffered while a published video has sent no key frame yet, in seconds."""
SETTLE_SECONDS: Final = 3.0
"""Time for which the video size must be stable before a file starts, in seconds. The media node switches a subscriber
to the next larger simulcast layer within this time."""
OPUS_RATE: Final = 48_000
OPUS_FRAME_SAMPLES: Final = 960
"""Number of samples per channel in an Opus frame of 20 ms."""
DECODERS: Final = {"PCMU": ("pcm_mulaw", 8_000), "PCMA": ("pcm_alaw", 8_000), "G722": ("g722", 16_000)}
"""FFmpeg decoders and sample rates by codec name in SDP."""

OpenFile = Callable[[float, str, tuple[int, int]], MediaFile]
"""Function that creates a media file, given its start time in seconds, its video codec, and its video width and height."""


class StreamRecorder:
    """Writer that interleaves one audio track and one video track by timestamp, into one or more files.

    All calls must come from one thread. The caller must call `flush_overdue` regularly, and `close` at the end. Every
    method raises OSError if the disk is full.
    """

    def __init__(self, open_file: OpenFile) -> None:
        self.expects_video = False
        """Whether the participant publishes unpaused video, so that audio waits up to VIDEO_WAIT_SECONDS for a key frame."""
        self._unmatched: deque[tuple[Packet[Any], bool]] = deque()
        """Interleaving queue of (packet, is_video) pairs: audio that is ahead of the video, or video ahead of the audio."""
        self._overdue = 0
        """Number of packets at the front of the interleaving queue that the next `flush_overdue` writes, even if unmatched."""
        self._open_file = open_file
        self._file: MediaFile | None = None
        self._buffered: list[tuple[Packet[Any], bool]] = []
        """Pairs of (packet, is_video) that are buffered until the codec and video size of their file are known."""
        self._converter: OpusConverter | None = None
        """Transcoder to Opus, for audio in other codecs."""
        self._codec = ""
        """Codec of the video that is buffered for the next file, or an empty string if no video is buffered."""
        self._size = (0, 0)
        """Width and height of the largest video frame that is buffered for the next file, in pixels."""
        self._size_changed_at = 0.0
        """Timestamp at which the buffered video last changed its size, in seconds. A file starts once the size is stable."""

    def write(self, packet: Packet[Any], is_video: bool) -> None:
        """Add an encoded packet. The packets of each kind must come in the order of their timestamps."""
        if self._unmatched and self._unmatched[0][1] != is_video:
            self._overdue = 0
            while self._unmatched and packet_seconds(self._unmatched[0][0]) <= packet_seconds(packet):
                self._write(*self._unmatched.popleft())
            if self._unmatched:
                self._write(packet, is_video)
                return
        self._unmatched.append((packet, is_video))

    def flush_overdue(self) -> None:
        """Write the packets that have waited since the previous call for a packet of the other kind (audio or video)."""
        for _ in range(self._overdue):
            self._write(*self._unmatched.popleft())
        self._overdue = len(self._unmatched)

    def _write(self, packet: Packet[Any], is_video: bool) -> None:
        if is_video:
            self._write_video(packet)
        else:
            self._write_audio(packet)

    def _write_video(self, packet: Packet[Any]) -> None:
        codec = str(packet.opaque)
        if packet.is_keyframe:
            self._check_size(codec, packet)
        if self._codec == codec:
            self._buffer(packet, is_video=True)
        elif self._file is not None and self._file.codec == codec:
            self._file.write(packet, is_video=True)

    def _write_audio(self, packet: Packet[Any]) -> None:
        codec = str(packet.opaque)
        if codec not in DECODERS:
            self._write_opus(packet)
            return
        if self._converter is None or self._converter.codec != codec:
            self._converter = OpusConverter(codec)
        for converted in self._converter.convert(packet):
            self._write_opus(converted)

    def _write_opus(self, packet: Packet[Any]) -> None:
        if self._file is not None and not self._codec:
            self._file.write(packet, is_video=False)
        else:
            self._buffer(packet, is_video=False)

    def close(self) -> None:
        """Write all buffered packets and close the file. A later `write` starts a new file."""
        while self._unmatched:
            self._write(*self._unmatched.popleft())
        self._overdue = 0
        if self._buffered:
            self._start_file()
        if self._file is not None:
            self._file.close()
            self._file = None

    def _check_size(self, codec: str, key_frame: Packet[Any]) -> None:
        """Prepare a new file if a key frame has a different codec or a larger size than the current file."""
        try:
            size = frame_size(codec, bytes(key_frame))
        except ValueError:  # damaged in transit: the next key frame decides
            return
        fits = self._file is not None and self._file.codec == codec and _area(size) <= _area(self._file.size)
        if self._codec == codec:
            if fits:
                self._write_buffered()
            elif _area(size) > _area(self._size):
                self._end_smaller_video()
                self._set_expected_size(codec, size, key_frame)
        elif not fits:
            if self._codec:
                self._start_file()
            self._set_expected_size(codec, size, key_frame)

    def _set_expected_size(self, codec: str, size: tuple[int, int], key_frame: Packet[Any]) -> None:
        self._codec, self._size, self._size_changed_at = codec, size, packet_seconds(key_frame)

    def _end_smaller_video(self) -> None:
        """Write the buffered packets to the current file, because the video has switched to a larger size.

        If no file with the same codec is open, discard the buffered video and keep the audio.
        """
        if self._file is not None and self._file.codec == self._codec:
            self._write_buffered()
        else:
            self._buffered = [(packet, is_video) for packet, is_video in self._buffered if not is_video]

    def _buffer(self, packet: Packet[Any], is_video: bool) -> None:
        """Buffer a packet, and start a file once the video size is stable or no video is expected any more."""
        self._buffered.append((packet, is_video))
        now = packet_seconds(packet)
        if self._codec:
            is_known = now - self._size_changed_at >= SETTLE_SECONDS
        else:
            is_known = not self.expects_video or now - packet_seconds(self._buffered[0][0]) > VIDEO_WAIT_SECONDS
        if is_known:
            self._start_file()

    def _start_file(self) -> None:
        """Start a file with the buffered packets."""
        if self._file is not None:
            self._file.close()
        start = min(packet_seconds(packet) for packet, _ in self._buffered)
        self._file = self._open_file(start, self._codec, self._size)
        self._write_buffered()

    def _write_buffered(self) -> None:
        """Write the buffered packets in the order of their timestamps."""
        assert self._file is not None, "the caller has checked or started the file"
        packets, self._buffered, self._codec, self._size = self._buffered, [], "", (0, 0)
        for packet, is_video in sorted(packets, key=lambda entry: packet_seconds(entry[0])):
            self._file.write(packet, is_video)


class OpusConverter:
    """Transcoder of one stream of telephone audio (G.711 or G.722) to Opus.

    Browsers play only Opus in WebM or Matroska files. `codec` is the SDP name of the input codec (see `DECODERS`).
    """

    def __init__(self, codec: str) -> None:
        name, rate = DECODERS[codec]
        self.codec = codec
        self._decoder = cast("Any", av.CodecContext.create(name, "r"))
        self._decoder.sample_rate, self._decoder.layout = rate, "mono"
        self._resampler = AudioResampler(format="s16", layout="stereo", rate=OPUS_RATE)
        self._fifo = AudioFifo()
        self._encoder: Any = av.CodecContext.create("libopus", "w")
        self._encoder.sample_rate, self._encoder.layout, self._encoder.format = OPUS_RATE, "stereo", "s16"

    def convert(self, packet: Packet[Any]) -> list[Packet[Any]]:
        """Return the complete Opus frames, each with the timestamp of its audio."""
        start = Fraction((packet.pts or 0) * packet.time_base) - Fraction(self._fifo.samples, OPUS_RATE)
        for frame in self._decoder.decode(Packet(bytes(packet))):
            for resampled in self._resampler.resample(frame):
                resampled.pts = None  # the fifo requires continuous timestamps, which a pause would interrupt
                self._fifo.write(resampled)
        converted: list[Packet[Any]] = []
        while (frame := self._fifo.read(OPUS_FRAME_SAMPLES)) is not None:
            for encoded in self._encoder.encode(frame):
                opus: Any = Packet(bytes(encoded))
                opus.pts = opus.dts = round(start * OPUS_RATE) + len(converted) * OPUS_FRAME_SAMPLES
                opus.time_base, opus.opaque, opus.is_keyframe = Fraction(1, OPUS_RATE), "opus", True
                converted.append(opus)
        return converted


def packet_seconds(packet: Packet[Any]) -> float:
    return float((packet.pts or 0) * packet.time_base)


def _area(size: tuple[int, int]) -> int:
    return size[0] * size[1]
