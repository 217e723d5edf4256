"""Transcoded recordings of the bot. The file's suffix determines the codecs.

Video keeps its timestamps. Gaps in the audio are filled with silence to keep both in sync. Encoding runs in a separate thread.
The owner must `await close()`, or the file is incomplete.
"""

import asyncio
from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor
from fractions import Fraction
from pathlib import Path
from typing import Any, Literal

import av
from av import AudioFrame, VideoFrame
from msgspec import Struct

from palaver.base.storage.media_files import create_private_file
from palaver.base.tasks import TaskSet
from palaver.errors import PalaverError
from palaver.rtc.timeline import AUDIO_RATE, Media

Kind = Literal["audio", "video"]

FORMATS: dict[str, dict[str, tuple[str, dict[str, str]]]] = {
    ".mp4": {"video": ("libx264", {"preset": "veryfast", "tune": "zerolatency"}), "audio": ("aac", {})},
    ".mkv": {"video": ("libx264", {"preset": "veryfast", "tune": "zerolatency"}), "audio": ("libopus", {})},
    ".webm": {"video": ("libvpx", {"deadline": "realtime", "cpu-used": "8"}), "audio": ("libopus", {})},
    ".wav": {"audio": ("pcm_s16le", {})},
}
"""Encoders and their options by file suffix and kind."""
MILLISECONDS = Fraction(1, 1000)
GAP_SAMPLES = AUDIO_RATE // 10
"""Minimum gap in the audio that is filled with silence, in samples. Shorter gaps are treated as jitter."""
EARLY_AUDIO_SECONDS = 5.0
"""Maximum time for which audio waits for the first video frame, which determines the size of the video, in seconds."""
DEFAULT_SIZE = 1280, 720
"""Video width and height, in pixels, used if no video frame arrives within EARLY_AUDIO_SECONDS."""
TRACK_WAIT_SECONDS = 1.0
"""Time for which a new file waits for a participant's other track, so that audio and video share the file, in seconds."""


class RecordingError(PalaverError):
    """Error raised when a recording cannot be written."""


def check_path(path: Path) -> None:
    """Raise RecordingError if the path has an unknown suffix, or if its parent directory does not exist."""
    if path.suffix.lower() not in FORMATS:
        raise RecordingError(f"{path}: the suffix must be one of {', '.join(FORMATS)}")
    if not path.parent.is_dir():
        raise RecordingError(f"{path}: there is no directory {path.parent}")


class Recording:
    """Media file into which decoded frames are encoded.

    `kinds` (audio, video or both) cannot change later, because a container lists its streams in its header.
    """

    def __init__(self, path: Path, kinds: Sequence[Kind]) -> None:
        check_path(path)
        self.path = path
        self.frames = 0
        """Number of frames received for this file."""
        self._thread = ThreadPoolExecutor(1, thread_name_prefix=f"recording {path.name}")
        self._start: float | None = None
        self._video: Any = None
        self._audio: Any = None
        self._last_ms = -1
        self._samples = 0
        self._early_audio: list[tuple[AudioFrame, float]] = []
        """Audio frames that arrived before the first video frame, each with its time in the file, in seconds."""
        self._closed = False
        try:
            self._container = av.open(str(path), "w")
        except (OSError, ValueError) as error:
            raise RecordingError(f"{path}: {error}") from error
        codecs = FORMATS[path.suffix.lower()]
        for kind in kinds:
            if kind in codecs:
                self._add_stream(kind, *codecs[kind])

    async def write(self, frame: Media) -> None:
        """Encode a frame at its timestamp. Drop the frame if the file has no stream of that kind (audio or video)."""
        if not self._closed:
            self.frames += 1
            await asyncio.get_running_loop().run_in_executor(self._thread, self._encode, frame)

    async def close(self) -> None:
        """Finish the file and ignore later frames. Further calls have no effect."""
        if self._closed:
            return
        self._closed = True
        await asyncio.get_running_loop().run_in_executor(self._thread, self._finish)
        self._thread.shutdown(wait=False)

    # --- in the thread, except for `_add_stream` ---

    def _add_stream(self, kind: Kind, codec: str, options: dict[str, str]) -> None:
        if kind == "video":
            self._video = self._container.add_stream(codec, rate=30, options=options)
            self._video.cctx.pix_fmt = "yuv420p"
            self._video.cctx.time_base = MILLISECONDS
            # The size is known at the first frame. The container cannot write any stream before.
            self._video.cctx.width = self._video.cctx.height = 0
        else:
            self._audio = self._container.add_stream(codec, rate=AUDIO_RATE, options=options)
            self._audio.cctx.layout = "stereo"

    def _encode(self, frame: Media) -> None:
        seconds = float((frame.pts or 0) * (frame.time_base or 0))
        if self._start is None:
            self._start = seconds
            if not self.path.exists():  # FFmpeg creates the file at its first packet
                create_private_file(self.path)
        if isinstance(frame, VideoFrame) and self._video is not None:
            self._write_video(frame, seconds - self._start)
        elif isinstance(frame, AudioFrame) and self._audio is not None:
            self._write_or_buffer_audio(frame, seconds - self._start)

    def _write_video(self, frame: VideoFrame, seconds: float) -> None:
        stream = self._video
        if not stream.cctx.width:
            self._begin_video(frame.width & ~1, frame.height & ~1)  # encoders for 4:2:0 require even sizes
        scaled = frame.reformat(width=stream.cctx.width, height=stream.cctx.height, format="yuv420p")
        self._last_ms = max(round(seconds * 1000), self._last_ms + 1)
        scaled.pts, scaled.time_base = self._last_ms, MILLISECONDS
        self._container.mux(stream.encode(scaled))

    def _begin_video(self, width: int, height: int) -> None:
        """Set the video size, and write the audio that was buffered while the size was unknown."""
        self._video.cctx.width, self._video.cctx.height = width, height
        early, self._early_audio = self._early_audio, []
        for frame, seconds in early:
            self._write_audio(frame, seconds)

    def _write_or_buffer_audio(self, frame: AudioFrame, seconds: float) -> None:
        if self._video is None or self._video.cctx.width:
            self._write_audio(frame, seconds)
            return
        self._early_audio.append((frame, seconds))
        if seconds - self._early_audio[0][1] > EARLY_AUDIO_SECONDS:
            self._begin_video(*DEFAULT_SIZE)

    def _write_audio(self, frame: AudioFrame, seconds: float) -> None:
        gap = round(seconds * AUDIO_RATE) - self._samples
        if gap > GAP_SAMPLES:
            while gap > 0:
                silence = AudioFrame("s16", "stereo", min(gap, AUDIO_RATE))
                silence.sample_rate = AUDIO_RATE
                silence.planes[0].update(bytes(silence.planes[0].buffer_size))
                gap -= silence.samples
                self._encode_audio(silence)
        self._encode_audio(frame)

    def _encode_audio(self, frame: AudioFrame) -> None:
        frame.pts, frame.time_base = self._samples, Fraction(1, AUDIO_RATE)
        self._samples += frame.samples
        self._container.mux(self._audio.encode(frame))

    def _finish(self) -> None:
        if self._early_audio:
            self._begin_video(*DEFAULT_SIZE)
        if self._video is not None and self._last_ms >= 0:
            self._container.mux(self._video.encode(None))
        if self._audio is not None and self._samples:
            self._container.mux(self._audio.encode(None))
        self._container.close()


class _TrackGroup(Struct):
    """Tracks of one participant that share a file: at most one live audio track and one live video track."""

    files: dict[Kind, asyncio.Future[Recording]] = {}
    live: set[Kind] = set()


class Recorder:
    """Recordings of a room, with one file per participant.

    Additional tracks of the same kind, or tracks that start later, get further files. The owner must `await close()`.
    """

    def __init__(self, path: Path, opened: Callable[[Path], None]) -> None:
        check_path(path)
        self._path = path
        self._on_open = opened
        self._track_groups: dict[str, list[_TrackGroup]] = {}
        """Each participant's tracks by peer id, in groups of one audio and one video track that share a file."""
        self._closing = TaskSet()
        self._file_count = 0

    async def join(self, peer: str, kind: Kind) -> Recording | None:
        """Return the file for a participant's new track, or None if the file format cannot store that kind of media.

        The caller must call `free_file` when the track ends. A new file opens only after TRACK_WAIT_SECONDS, because
        audio and video may start separately.
        """
        if kind not in FORMATS[self._path.suffix.lower()]:
            return None
        groups = self._track_groups.setdefault(peer, [])
        group = next((other for other in groups if kind not in other.live), None)
        if group is None:
            groups.append(group := _TrackGroup())
        group.live.add(kind)
        files = group.files
        if kind not in files:
            waiting = next((file for file in files.values() if not file.done()), None)
            files[kind] = waiting or asyncio.get_running_loop().create_future()
            if waiting is None:
                await asyncio.sleep(TRACK_WAIT_SECONDS)
                self._open(files[kind], [other for other in files if files[other] is files[kind]])
        return await files[kind]

    def _open(self, file: asyncio.Future[Recording], kinds: list[Kind]) -> None:
        self._file_count += 1
        path = self._path
        if self._file_count > 1:
            path = path.with_stem(f"{path.stem}-{self._file_count}")
        try:
            file.set_result(Recording(path, kinds))
        except RecordingError as error:
            file.set_exception(error)
        else:
            self._on_open(path)

    def free_file(self, peer: str, kind: Kind, recording: Recording) -> None:
        """Mark a track as ended, so that the participant's next track of the same kind continues in the same file."""
        for group in self._track_groups.get(peer, ()):
            file = group.files.get(kind)
            if file is not None and file.done() and file.result() is recording:
                group.live.discard(kind)

    def close_files_of(self, peer: str) -> None:
        """Finish the files of a participant who has left. A file that is still being opened is left for `close`."""
        for group in self._track_groups.get(peer, ()):
            for kind, file in list(group.files.items()):
                if file.done():
                    del group.files[kind]
                    group.live.discard(kind)
                    if not file.cancelled() and file.exception() is None:
                        self._closing.start(file.result().close(), "finishing a recording")

    async def close(self) -> None:
        for peer in list(self._track_groups):
            self.close_files_of(peer)
        await asyncio.gather(*self._closing)
