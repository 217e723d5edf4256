"""Decoding of a recorded stream in the order of time, across the files that the stream consists of."""

from collections import deque
from collections.abc import Callable, Generator, Iterable
from pathlib import Path
from typing import Any, Final

import av
from av import VideoFrame
from av.error import FFmpegError

from palaver.recording.media_file import video_decoder
from palaver.recording.mixing.audio_decoder import RATE, SAMPLE_BYTES, AudioDecoder
from palaver.recording.recording_folder import RecordedFile

DEMUXER_OPTIONS: Final = {"indexmem": "4096"}
"""Limit of FFmpeg's index for seeking, in bytes. The index would grow with every audio packet, and a mix never seeks."""
LINGER_SECONDS: Final = 1.0
"""Time for which a file stays open after its end, in seconds, so that a mix with one frame per second gets its last frame."""


class _FileReader:
    """Decoder of one file. Opens the file on demand. Times are seconds since the start of the recording."""

    def __init__(
        self, folder: Path, entry: RecordedFile, report_missing: Callable[[str], None], pace: Callable[[], None]
    ) -> None:
        self.entry = entry
        self.end = entry.start + entry.seconds
        self._path = folder / entry.file
        self._report_missing = report_missing
        self._pace = pace
        # Each kind has its own demuxer, so that a long pause of the video does not pile up audio in memory.
        self._video = self._decode_video()
        self._audio = self._decode_audio()
        self._next_picture: tuple[float, VideoFrame] | None = None
        self._samples = bytearray()
        """Decoded audio that follows the last block."""
        self._next_audio: tuple[int, bytes] | None = None

    def newest_picture(self, time: float) -> VideoFrame | None:
        """Return the last video frame up to `time`, or None if there has been no frame since the previous call."""
        picture = None
        while self.entry.codec:
            self._next_picture = self._next_picture or next(self._video, None)
            if self._next_picture is None or self._next_picture[0] > time:
                break
            picture, self._next_picture = self._next_picture[1], None
        return picture

    def audio_block(self, start: int, count: int) -> bytearray | None:
        """Return `count` samples from the sample number `start`, or None for silence. Blocks must follow each other."""
        samples, size = self._samples, count * SAMPLE_BYTES
        while len(samples) < size:
            self._next_audio = self._next_audio or next(self._audio, None)
            if self._next_audio is None or self._next_audio[0] >= start + count:
                break
            (position, decoded), self._next_audio = self._next_audio, None
            gap = (position - start) * SAMPLE_BYTES - len(samples)
            samples += bytes(gap) + decoded if gap > 0 else decoded[-gap:]
        self._samples = samples[size:]
        return samples[:size].ljust(size, b"\0") if samples else None

    def close(self) -> None:
        self._video.close()
        self._audio.close()

    def _decode_video(self) -> Generator[tuple[float, VideoFrame]]:
        """Yield each frame with its time. Skip damaged frames."""
        decoder = video_decoder(self.entry.codec)
        for packet in self._demux("video"):
            if not decoder.is_open:
                decoder.extradata = packet.stream.codec_context.extradata
            try:
                for frame in decoder.decode(packet):
                    yield self.entry.start + float((frame.pts or 0) * packet.stream.time_base), frame
            except FFmpegError:
                self._report_missing(f"some video frames of {self.entry.file} cannot be decoded")

    def _decode_audio(self) -> Generator[tuple[int, bytes]]:
        """Yield pieces of audio, each after the number of its first sample. Treat damaged packets as lost."""
        decoder = AudioDecoder()
        for packet in self._demux("audio"):
            if packet.size:
                time = self.entry.start + (packet.pts or 0) * float(packet.time_base)
                try:
                    yield from decoder.decode(bytes(packet), round(time * RATE))
                except FFmpegError:
                    self._report_missing(f"some audio frames of {self.entry.file} cannot be decoded")

    def _demux(self, kind: str) -> Generator[Any]:
        """Yield the packets of one kind, and end where the file breaks off."""
        try:
            with av.open(str(self._path), container_options=DEMUXER_OPTIONS) as file:
                for stream in getattr(file.streams, kind)[:1]:
                    for packet in file.demux(stream):
                        self._pace()  # a camera that gets a tile late has many frames to catch up on
                        yield packet
        except (FFmpegError, OSError) as error:
            self._report_missing(f"{self.entry.file} cannot be read to its end: {error.strerror}")


class StreamReader:
    """Reader of a participant's camera and microphone, or screen and its audio. Keeps only the current files open.

    Call `advance` with increasing times before reading, and `close` at the end. Files overlap while one recorder replaces
    another; the file that began last is used then.
    """

    def __init__(
        self,
        folder: Path,
        files: Iterable[RecordedFile],
        report_missing: Callable[[str], None],
        pace: Callable[[], None],
    ) -> None:
        ordered = sorted(files, key=lambda entry: entry.start)
        self._waiting = deque(_FileReader(folder, entry, report_missing, pace) for entry in ordered)
        self._open: list[_FileReader] = []
        self._picture: VideoFrame | None = None

    def advance(self, start: float, end: float) -> None:
        """Select the files that have media between two times of the recording, in seconds."""
        for reader in [reader for reader in self._open if reader.end + LINGER_SECONDS < start]:
            self._open.remove(reader)
            reader.close()
        while self._waiting and self._waiting[0].entry.start < end:
            self._open.append(self._waiting.popleft())

    def picture(self, time: float) -> VideoFrame | None:
        """Return the frame that is visible at a time. A frame stays until the next one, because a still screen sends none."""
        for reader in reversed(self._open):
            if reader.entry.start <= time:
                self._picture = reader.newest_picture(time) or self._picture
                break
        return self._picture

    def forget_picture(self) -> None:
        """Drop the last frame, so that it does not reappear when the video is turned on again."""
        self._picture = None

    def audio_block(self, start: int, count: int) -> bytearray | None:
        """Return `count` samples from the sample number `start`, or None for silence."""
        blocks = [block for reader in self._open if (block := reader.audio_block(start, count))]
        if len(blocks) < 2:
            return blocks[0] if blocks else None
        # The newer file takes over in the middle of a block.
        split = max(0, round(self._open[-1].entry.start * RATE) - start) * SAMPLE_BYTES
        older, newer = blocks[-2:]
        return older[:split] + newer[split:]

    def close(self) -> None:
        for reader in self._open:
            reader.close()
