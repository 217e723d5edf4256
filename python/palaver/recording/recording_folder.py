"""Folder of a recording with its media files, their index `recording.json`, and the scenes for a mix in `scenes.jsonl`.

A folder with a recording of the same room is continued: new files are added, with the same time base. Two recorders
can use a folder at once, during a replacement or a network partition; the index then lists the files of both.
"""

import fcntl
import heapq
import os
import shutil
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from datetime import UTC, datetime
from pathlib import Path
from typing import Final

import msgspec
from msgspec import Struct

from palaver.base.storage.documents import with_version
from palaver.base.storage.media_files import create_private_file, create_private_folder, open_private
from palaver.base.storage.unreadable import set_aside
from palaver.base.text.file_names import replace_unsafe, shorten
from palaver.client.recording import RecordingError
from palaver.protocol.mixes import RESERVED_BYTES
from palaver.recording.media_file import MediaFile
from palaver.recording.part_folder import check_format, open_lock

INDEX: Final = "recording.json"
SCENES: Final = "scenes.jsonl"


class RecordedFile(Struct, rename="camel", kw_only=True):
    file: str
    identity: str
    name: str = ""
    """Display name; may be empty."""
    sources: list[str]
    """Recorded sources: camera and microphone, or screen and screenAudio."""
    start: float
    """Start of the file in seconds since the start of the recording."""
    seconds: float = 0.0
    codec: str = ""
    """Video codec by its name in SDP: VP8, VP9, AV1 or H264. Empty for audio only. Audio is always Opus."""
    width: int = 0
    height: int = 0
    """Height of the first frame; 0: audio only."""
    stream: str = ""
    """Id that the consecutive files of one camera or screen share. Empty in recordings of release 0.2."""


class LiveStream(Struct, frozen=True, rename="camel"):
    """Camera with microphone, or screen with its audio, that a participant publishes."""

    id: str
    identity: str
    name: str
    source: str
    """Video source: camera or screen."""
    has_video: bool
    """Whether video is published and not paused. The files cannot tell, because a still screen sends no frames either."""
    is_agent: bool = False


class Scene(Struct, frozen=True):
    """Line of `scenes.jsonl`: the streams that are published from a time until the next scene."""

    at: float
    """Time in seconds since the start of the recording."""
    streams: list[LiveStream]


class RecordingIndex(Struct, rename="camel"):
    """Content of `recording.json`."""

    room: str
    started: datetime
    files: list[RecordedFile] = []
    seconds: float = 0.0
    ended: str = ""
    """Reason for the end. Empty while the recording continues, or after a crash."""
    missing: list[str] = []
    """Messages about tracks that could not be recorded."""
    spans: list[tuple[float, float]] = []
    """Start and end of the periods in which a recorder got the room's media, in seconds since the Unix epoch."""


def read_index(folder: Path) -> RecordingIndex:
    """Return the index of a recording. Raise OSError, also for a newer format, or msgspec.DecodeError (a ValueError)."""
    check_format(folder)
    return msgspec.json.decode((folder / INDEX).read_bytes(), type=RecordingIndex)


def read_scenes(folder: Path) -> Iterator[Scene]:
    """Yield the scenes of a recording, if it has any. Skip lines that a crash has left incomplete."""
    with suppress(FileNotFoundError), (folder / SCENES).open("rb") as lines:
        for line in lines:
            with suppress(msgspec.DecodeError):
                yield msgspec.json.decode(line, type=Scene)


@contextmanager
def _lock(folder: Path) -> Iterator[None]:
    """Lock the folder for the `with` block, so that no other recorder writes `recording.json` at the same time."""
    descriptor = os.open(folder, os.O_RDONLY)
    try:
        with suppress(OSError):  # some network file systems have no locks
            fcntl.flock(descriptor, fcntl.LOCK_EX)
        yield
    finally:
        os.close(descriptor)


class RecordingFolder:
    """Writer for a recording's folder.

    All methods must be called in one thread; the constructor may run in another. `now` is the time on the packets'
    clock, in seconds. Methods raise RecordingError or OSError. Call `close` when all files are complete.
    """

    def __init__(self, path: Path, room: str, now: float) -> None:
        self.path = path
        started = datetime.now(UTC)
        try:
            create_private_folder(path)
            self.index = read_index(path)
        except FileNotFoundError:
            self.index = RecordingIndex(room, started)
        except OSError as error:
            raise RecordingError(f"{path} cannot be used for a recording: {error}") from error
        except ValueError as error:
            raise RecordingError(f"{path} cannot be used for a recording: {INDEX} is damaged: {error}") from error
        if self.index.room != room:
            raise RecordingError(f"{path} contains a recording of room {self.index.room}: choose another directory")
        self.was_interrupted = bool(self.index.files) and not self.index.ended
        """Whether an earlier recorder has crashed and left unfinished files."""
        self.index.ended = ""
        self._start = now - (started - self.index.started).total_seconds()
        self._open_files: list[tuple[RecordedFile, MediaFile]] = []
        self.save(now)
        self._in_use = open_lock(path)
        with suppress(OSError):  # some network file systems have no locks
            fcntl.flock(self._in_use, fcntl.LOCK_SH | fcntl.LOCK_NB)

    def close(self) -> None:
        """Release the folder, so that a node may mix the recording."""
        self._in_use.close()

    @property
    def size(self) -> dict[str, float]:
        """Size of the recording: seconds, files, bytes."""
        files = [self.path / entry.file for entry in self.index.files]
        return {
            "seconds": self.index.seconds,
            "files": len(files),
            "bytes": sum(file.stat().st_size for file in files if file.exists()),
        }

    def open_file(
        self,
        identity: str,
        name: str,
        sources: list[str],
        start: float,
        codec: str,
        size: tuple[int, int],
        stream: str = "",
    ) -> MediaFile:
        """Create the next file of a participant. `sources` names the video source and the audio source that the file records."""
        stem = shorten(replace_unsafe(identity).strip("._")) or "participant"
        if sources[0] != "camera":
            stem += f"-{sources[0]}"
        file = MediaFile(self._unused_path(stem), start, codec, size)
        entry = RecordedFile(
            file=file.path.name,
            identity=identity,
            name=name,
            sources=sources if codec else sources[1:],
            start=round(start - self._start, 3),
            codec=codec,
            width=size[0],
            height=size[1],
            stream=stream,
        )
        self.index.files.append(entry)
        self._open_files.append((entry, file))
        self._write_index()  # after a crash, only the files in the index are repaired and mixed
        return file

    def add_scene(self, now: float, streams: list[LiveStream]) -> None:
        with open(self.path / SCENES, "ab", opener=open_private) as file:
            file.write(msgspec.json.encode(Scene(round(now - self._start, 3), streams)) + b"\n")

    def add_missing(self, message: str) -> None:
        """Add a message about missing media to the index. The next `save` writes it."""
        if message not in self.index.missing:
            self.index.missing.append(message)

    def add_spans(self, spans: list[tuple[float, float]]) -> None:
        """Add recorded periods to the index, in place of shorter ones with the same start. The next `save` writes them."""
        offset = self.index.started.timestamp() - self._start
        self._merge_spans([(round(start + offset, 3), round(end + offset, 3)) for start, end in spans if end > start])

    def _merge_spans(self, spans: list[tuple[float, float]]) -> None:
        self.index.spans = [*dict(sorted([*self.index.spans, *spans])).items()]

    def save(self, now: float) -> dict[str, float]:
        """Write the index and return the recording's size. Raise RecordingError if the disk is nearly full."""
        free = shutil.disk_usage(self.path).free
        for entry, file in self._open_files:
            entry.seconds = file.length_ms / 1000
        self.index.seconds = round(now - self._start, 3)
        self._write_index()
        if free < RESERVED_BYTES and not self.index.ended:
            raise RecordingError(f"the disk is full: {free // 1_000_000} MB free")
        return self.size

    def _write_index(self) -> None:
        temporary = self.path / f".{INDEX}"
        with _lock(self.path):
            self._merge_stored_index()
            create_private_file(temporary)
            temporary.write_bytes(msgspec.json.format(msgspec.json.encode(with_version(self.index)), indent=2) + b"\n")
            temporary.replace(self.path / INDEX)

    def _merge_stored_index(self) -> None:
        """Merge the index on disk into the index in memory, to keep the entries of other recorders in the same folder."""
        try:
            stored = read_index(self.path)
        except FileNotFoundError:
            return
        except ValueError as error:
            set_aside(self.path / INDEX, error)
            return
        own = [entry for entry, _ in self._open_files]
        own_names = {entry.file for entry in own}
        others = {entry.file: entry for entry in (*self.index.files, *stored.files) if entry.file not in own_names}
        # A replaced recorder can store its last file after this recorder has begun its first.
        self.index.files = [*heapq.merge(others.values(), own, key=lambda entry: entry.start)]
        self.index.missing = [*dict.fromkeys((*stored.missing, *self.index.missing))]
        self._merge_spans(stored.spans)

    def _unused_path(self, stem: str) -> Path:
        """Return a path without suffix for a new media file: `stem`, numbered if a file with any suffix already has that name."""
        used_names = {path.stem for path in self.path.iterdir()}
        number = 1
        name = stem
        while name in used_names:
            number += 1
            name = f"{stem}-{number}"
        return self.path / name
