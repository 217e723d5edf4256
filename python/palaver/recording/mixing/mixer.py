"""Mixer that turns the folder of a recording into one file: MP4 with H.264 and AAC, OGG with Opus, or MP3.

The mixer reads all files once, side by side, in blocks of BLOCK_SECONDS. Its time is proportional to the recorded media, and its
memory to the number of simultaneous streams. The file begins with the first recorded media and ends with the last.
"""

import functools
import math
import os
import shutil
from collections import deque
from collections.abc import Callable, Iterable, Iterator
from contextlib import suppress
from fractions import Fraction
from itertools import count, cycle
from pathlib import Path
from typing import Any, Final

import av
from av.error import FFmpegError
from msgspec import Struct

from palaver.base.net.cpu_usage import CpuQuotas
from palaver.base.storage.media_files import create_private_file, create_private_folder, open_private
from palaver.client.recording import RecordingError
from palaver.protocol.mixes import RESERVED_BYTES, Channels, EgressOptions, Format, Layout, Mp4Options, format_of
from palaver.recording import part_folder, part_images
from palaver.recording.mixing.audio_decoder import RATE
from palaver.recording.mixing.audio_mixer import AudioMixer, Side, level
from palaver.recording.mixing.canvas import Canvas
from palaver.recording.mixing.cpu_pacer import CpuPacer
from palaver.recording.mixing.image_writer import ImageWriter
from palaver.recording.mixing.labels import render_label
from palaver.recording.mixing.layout import Box, SpeakerSelector, arrange
from palaver.recording.mixing.stream_reader import StreamReader
from palaver.recording.recording_folder import (
    INDEX,
    LiveStream,
    RecordedFile,
    Scene,
    read_index,
    read_scenes,
)

BLOCK_SAMPLES: Final = RATE // 5
BLOCK_SECONDS: Final = BLOCK_SAMPLES / RATE
REPORT_BLOCKS: Final = 25
"""Number of blocks after which progress is reported and the free disk space is checked."""
BT_601: Final = "smpte170m"
"""FFmpeg's name for the color matrix of WebRTC video. Without the tag, players assume BT.709 for large pictures."""
AUDIO_ENCODERS: Final[dict[Format, str]] = {"mp4": "aac", "ogg": "libopus", "mp3": "libmp3lame"}


class NothingRecorded(RecordingError):
    """Error raised for a recording without media."""


class MixResult(Struct, frozen=True, rename="camel", omit_defaults=True):
    path: str
    bytes: int
    first_media: float
    """Time that the beginning of the file shows, in seconds since the Unix epoch."""
    seconds: float
    missing: list[str]
    """Messages about media that the file lacks."""
    images: list[int] = []
    """Number of images of each image output."""


def mix_recording(
    folder: Path,
    target: Path,
    layout: Layout,
    options: Mp4Options,
    report_progress: Callable[[float], None] = lambda part: None,
    *,
    channels: Channels = "mixed",
    labels: bool = True,
    for_node: bool = False,
    egress: EgressOptions | None = None,
) -> MixResult:
    """Mix a recording into `target`, or into a numbered file beside it if `target` exists. Raise RecordingError.

    The suffix of `target` selects the format, with which the options must have no `encoding_problem`.
    `report_progress` gets the part of the work that is done, from 0 to 1. The file gets its name only when it is complete.
    With `for_node`, the mix replaces that of an earlier run, whose node has stopped before it stored the name.
    """
    try:
        index = read_index(folder)
    except (OSError, ValueError) as error:
        raise RecordingError(f"{folder / INDEX} cannot be read: {getattr(error, 'strerror', error)}") from error
    missing = dict.fromkeys(index.missing)
    pacer = CpuPacer(CpuQuotas().read)
    files = [*_readable_files(folder, index.files, missing.setdefault, pacer.pace)]
    if not files:
        raise NothingRecorded("; ".join(["the recording has no media", *missing]))
    partial = part_folder.draft_of_mix(folder, target, str(os.getpid()))
    try:
        create_private_folder(target.parent)
        part_folder.discard_drafts(folder, target)
        if for_node:
            part_folder.discard_unstored_mix(folder)
            part_images.delete_originals(folder)
        format = format_of(target.name)
        muxer_options = {"movflags": "+faststart"} if format == "mp4" else {}
        create_private_file(partial)
        with av.open(str(partial), "w", format=format, container_options=muxer_options) as output:
            mixer = _Mixer(
                folder,
                files,
                output,
                layout=layout,
                options=options,
                channels=channels,
                labels=labels,
                egress=egress or EgressOptions(),
                pacer=pacer,
                report_missing=missing.setdefault,
            )
            for part in mixer.run():
                if (free := shutil.disk_usage(target.parent).free) < RESERVED_BYTES:
                    raise RecordingError(f"the disk is full: {free // 1_000_000} MB free")
                report_progress(part)
        path = _reserve_name(
            target, lambda name: part_folder.write_receipt(folder, partial, name) if for_node else None
        )
        try:
            partial.replace(path)
        except OSError:
            path.unlink()
            raise
        first_media = index.started.timestamp() + mixer.start
        images = [writer.count for writer in mixer.image_writers]
        return MixResult(str(path.absolute()), path.stat().st_size, first_media, mixer.seconds, [*missing], images)
    except (FFmpegError, OSError) as error:
        raise RecordingError(f"{target} cannot be written: {error.strerror or error}") from error
    finally:
        with suppress(OSError):
            partial.unlink()


class _Mixer:
    """Encoder of the streams of a recording into an open container. Times are seconds since the start of the recording."""

    def __init__(
        self,
        folder: Path,
        files: list[RecordedFile],
        output: Any,
        *,
        layout: Layout,
        options: Mp4Options,
        channels: Channels,
        labels: bool,
        egress: EgressOptions,
        pacer: CpuPacer,
        report_missing: Callable[[str], Any],
    ) -> None:
        self.start = min(entry.start for entry in files)
        self._blocks = max(1, math.ceil((max(_end(entry) for entry in files) - self.start) / BLOCK_SECONDS))
        self.seconds = round(self._blocks * BLOCK_SECONDS, 3)
        self._layout, self._options, self._output, self._pacer = layout, options, output, pacer
        by_stream: dict[str, list[RecordedFile]] = {}
        for entry in files:
            by_stream.setdefault(entry.stream or entry.file, []).append(entry)
        self._readers = {
            id: StreamReader(folder, entries, report_missing, pacer.pace) for id, entries in by_stream.items()
        }
        self._scenes = deque(_scenes(folder, files))
        self._sides = _sides(by_stream, self._scenes, channels)
        if channels == "agent" and "left" not in self._sides.values():
            report_missing("the left channel is silent, because the recording names no agent")
        self._streams: list[LiveStream] = []
        self._tiles: dict[LiveStream, Box] = {}
        self._has_single_tile = egress.single_tile
        self._speakers = SpeakerSelector()
        self._arranged_for = self._speakers.speaker, self._speakers.recent
        """Speakers for whom `_tiles` was computed."""
        render = functools.partial(render_label, report_missing=report_missing)
        self._canvas = Canvas(options.width, options.height, render if labels else None, is_light=egress.light)
        self.image_writers = [
            ImageWriter(folder, position, images, report_missing) for position, images in enumerate(egress.images)
        ]
        self._audio_mixer = AudioMixer()
        self._frames = 0
        self._video = None if layout == "audio" else _add_video(output, options, pacer.threads)
        self._audio = _add_audio(output, options) if options.audio else None

    def run(self) -> Iterator[float]:
        """Encode the whole recording, and regularly yield the part that is done."""
        try:
            for block in range(self._blocks):
                if block % REPORT_BLOCKS == 0:
                    yield block / self._blocks
                start = self.start + block * BLOCK_SECONDS
                for reader in self._readers.values():
                    reader.advance(start, start + BLOCK_SECONDS)
                self._encode_audio(round(self.start * RATE) + block * BLOCK_SAMPLES)
                while self._video and self._frames * RATE < (block + 1) * BLOCK_SAMPLES * self._options.fps:
                    self._encode_picture(self._video)
        finally:
            for reader in self._readers.values():
                reader.close()
        if self._audio:
            for frame in (*self._audio_mixer.flush(), None):
                self._output.mux(self._audio.encode(frame))
        if self._video:
            self._output.mux(self._video.encode(None))

    def _encode_audio(self, start: int) -> None:
        blocks = {
            id: block for id, reader in self._readers.items() if (block := reader.audio_block(start, BLOCK_SAMPLES))
        }
        if self._video:
            voices = (stream.id for stream in self._streams if stream.source == "camera" and stream.id in blocks)
            self._speakers.update({id: level(blocks[id]) for id in voices}, BLOCK_SECONDS)
        if self._audio:
            placed = [(block, self._sides.get(id)) for id, block in blocks.items()]
            for frame in self._audio_mixer.mix(placed, BLOCK_SAMPLES):
                self._output.mux(self._audio.encode(frame))
        self._pacer.pace()

    def _encode_picture(self, video: Any) -> None:
        # The middle of the frame's interval, so that jitter in a camera of the same rate does not drop frames.
        time = self.start + (self._frames + 0.5) / self._options.fps
        self._update_layout(time)
        for stream in self._tiles:
            reader = self._readers.get(stream.id)
            self._canvas.draw(stream, reader.picture(time) if reader and stream.has_video else None)
            self._pacer.pace()
        frame = self._canvas.to_frame()
        frame.pts, frame.time_base = self._frames, Fraction(1, self._options.fps)
        for writer in self.image_writers:
            writer.add(frame, self._frames / self._options.fps, self._canvas.count_videos())
        self._frames += 1
        self._output.mux(video.encode(frame))
        self._pacer.pace()

    def _update_layout(self, time: float) -> None:
        previous = self._streams
        while self._scenes and self._scenes[0].at <= time:
            self._streams = self._scenes.popleft().streams
        speakers = self._speakers.speaker, self._speakers.recent
        if self._streams is previous and speakers == self._arranged_for:
            return
        with_video = {stream.id for stream in self._streams if stream.has_video}
        for stream in previous:
            if stream.id not in with_video and stream.id in self._readers:
                self._readers[stream.id].forget_picture()
        self._arranged_for = speakers
        speaker = self._speakers.speaker if self._layout == "speaker" else None
        self._tiles = arrange(self._streams, speaker, self._options.width, self._options.height, self._speakers.recent)
        if self._has_single_tile and self._tiles:
            largest = max(self._tiles, key=lambda stream: self._tiles[stream].width)
            self._tiles = {largest: Box(0, 0, self._options.width, self._options.height)}
        self._canvas.set_layout(self._tiles)


def _add_video(output: Any, options: Mp4Options, threads: int) -> Any:
    settings = {"preset": "veryfast", "profile": options.profile, "colorspace": BT_601}
    settings["g"] = str(max(1, round(options.key_frame_s * options.fps)))
    if kbps := options.video_kbps:
        settings |= {"b": f"{kbps}k", "maxrate": f"{kbps}k", "bufsize": f"{2 * kbps}k"}
    else:
        settings["crf"] = "23"
    stream = output.add_stream("libx264", rate=options.fps, options=settings)
    stream.cctx.width, stream.cctx.height, stream.cctx.pix_fmt = options.width, options.height, "yuv420p"
    stream.cctx.thread_count = threads
    return stream


def _add_audio(output: Any, options: Mp4Options) -> Any:
    stream = output.add_stream(AUDIO_ENCODERS[output.format.name], rate=options.sample_rate)
    stream.cctx.layout, stream.cctx.bit_rate = "stereo", options.audio_kbps * 1000
    return stream


def _sides(by_stream: dict[str, list[RecordedFile]], scenes: Iterable[Scene], channels: Channels) -> dict[str, Side]:
    """Return the side on which each stream is heard, or nothing if all streams keep both channels."""
    if channels == "mixed":
        return {}
    if channels == "agent":
        agents = {stream.id for scene in scenes for stream in scene.streams if stream.is_agent}
        return {id: "left" if id in agents else "right" for id in by_stream}
    first_files = sorted((entries[0] for entries in by_stream.values()), key=lambda entry: entry.start)
    turns: Iterator[Side] = cycle(("left", "right"))
    by_identity = dict(zip(dict.fromkeys(entry.identity for entry in first_files), turns, strict=False))
    return {id: by_identity[entries[0].identity] for id, entries in by_stream.items()}


def _readable_files(
    folder: Path, files: list[RecordedFile], report_missing: Callable[[str], Any], pace: Callable[[], None]
) -> Iterator[RecordedFile]:
    """Yield the files that can be opened, with their true lengths. After a crash, the index lacks the last seconds."""
    for entry in files:
        pace()
        try:
            with av.open(str(folder / entry.file)) as file:
                if file.duration is not None:
                    entry.seconds = file.duration / av.time_base
                else:
                    entry.seconds = 0.0
                    for packet in file.demux():
                        pace()
                        entry.seconds = max(entry.seconds, float((packet.pts or 0) * packet.time_base))
        except (FFmpegError, OSError) as error:
            report_missing(f"{entry.file} cannot be read: {error.strerror}")
        else:
            yield entry


def _scenes(folder: Path, files: list[RecordedFile]) -> list[Scene]:
    """Return the scenes of a recording. Recorders of release 0.2 stored none, so each of their files is a tile while it lasts."""
    unlisted = [entry for entry in files if not entry.stream]
    tiles = [
        LiveStream(
            entry.file,
            entry.identity,
            entry.name,
            "screen" if "screenAudio" in entry.sources else "camera",
            bool(entry.codec),
        )
        for entry in unlisted
    ]
    times = {time for entry in unlisted for time in (entry.start, _end(entry))}
    derived = [
        Scene(time, [tile for tile, entry in zip(tiles, unlisted, strict=True) if entry.start <= time < _end(entry)])
        for time in times
    ]
    return sorted([*derived, *read_scenes(folder)], key=lambda scene: scene.at)


def _end(entry: RecordedFile) -> float:
    return entry.start + entry.seconds


def _reserve_name(target: Path, note: Callable[[Path], None]) -> Path:
    """Create an empty file with the name of `target`, or with the first free number after that name, and return its path.

    `note` gets the path before the file is created.
    """
    for number in count(1):
        path = target if number == 1 else target.with_stem(f"{target.stem}-{number}")
        if os.path.lexists(path):
            continue
        note(path)
        with suppress(FileExistsError):
            os.close(open_private(path, os.O_CREAT | os.O_EXCL))
            break
    return path
