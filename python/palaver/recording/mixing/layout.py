"""Positions of the tiles in a mix, and the choice of the speaker who is shown large."""

import math
from collections.abc import Mapping, Sequence
from typing import Final, NamedTuple

from palaver.recording.recording_folder import LiveStream

MAX_TILES: Final = 25
"""Maximum number of tiles in a grid. Further participants are only heard."""
MAX_SIDE_TILES: Final = 6
"""Maximum number of small tiles beside a shared screen or the speaker."""
SIDE_SHARE: Final = 0.2
"""Part of the picture that the small tiles take."""
SPEECH_LEVEL: Final = 0.005
"""Minimum mean amplitude that counts as speech, where 1 is full scale."""
SPEAKER_SECONDS: Final = 1.0
"""Time for which a participant must be the loudest to replace the speaker, in seconds, so that a cough changes nothing."""


class Box(NamedTuple):
    """Rectangle in pixels. All values are even, because a chroma sample covers two by two pixels."""

    x: int
    y: int
    width: int
    height: int

    def fit(self, width: int, height: int) -> Box:
        """Return the largest centred box inside this box that has the aspect ratio of `width` and `height`."""
        scale = min(self.width / width, self.height / height)
        width, height = max(2, _even(width * scale + 0.5)), max(2, _even(height * scale + 0.5))
        return Box(self.x + _even((self.width - width) / 2), self.y + _even((self.height - height) / 2), width, height)


class SpeakerSelector:
    """Tracker of the current and the recent speakers, by the audio levels of the streams."""

    def __init__(self) -> None:
        self.speaker = ""
        """Stream of the current speaker. Empty until somebody has spoken."""
        self.recent: tuple[str, ...] = ()
        """Streams that have been the loudest, however briefly, from the latest to the earliest."""
        self._challenger_seconds = 0.0

    def update(self, levels: Mapping[str, float], seconds: float) -> None:
        """Account for the mean amplitude of each stream during the next `seconds`."""
        loudest = max(levels, key=levels.__getitem__, default="")
        if levels.get(loudest, 0) < SPEECH_LEVEL:
            return
        if loudest not in self.recent[:1]:
            self.recent = loudest, *(id for id in self.recent if id != loudest)
            self._challenger_seconds = 0.0
        self._challenger_seconds += seconds
        if not self.speaker or self._challenger_seconds >= SPEAKER_SECONDS:
            self.speaker = loudest


def arrange(
    streams: Sequence[LiveStream], speaker: str | None, width: int, height: int, recent: Sequence[str] = ()
) -> dict[LiveStream, Box]:
    """Return the tile of each visible stream. Shared screens are large; without one, so is the `speaker` unless it is None.

    `recent` has the ids of the streams that have spoken, the latest first.
    """
    cameras = [stream for stream in streams if stream.source == "camera"]
    large = [stream for stream in streams if stream.source == "screen" and stream.has_video][:MAX_TILES]
    presenters = {stream.identity for stream in large}
    if not large and cameras and speaker is not None:
        large = [max(cameras, key=lambda stream: (stream.id == speaker, stream.has_video))]
        cameras.remove(large[0])
    if not large or not cameras:
        return _grid(large or _most_relevant(cameras, recent, presenters, MAX_TILES), Box(0, 0, width, height))
    if width >= height:
        side = _even(width * SIDE_SHARE)
        main, strip = Box(0, 0, width - side, height), Box(width - side, 0, side, height)
    else:
        side = _even(height * SIDE_SHARE)
        main, strip = Box(0, 0, width, height - side), Box(0, height - side, width, side)
    return _grid(large, main) | _grid(_most_relevant(cameras, recent, presenters, MAX_SIDE_TILES), strip)


def _most_relevant(
    cameras: list[LiveStream], recent: Sequence[str], presenters: set[str], count: int
) -> list[LiveStream]:
    """Return at most `count` streams in their order: the latest speaker, presenters, earlier speakers, cameras that are on."""
    ranks = {id: rank for rank, id in enumerate(recent)}

    def priority(stream: LiveStream) -> tuple[float, ...]:
        rank = ranks.get(stream.id, math.inf)
        return rank > 0, stream.identity not in presenters, rank, not stream.has_video

    chosen = sorted(cameras, key=priority)[:count]
    return [stream for stream in cameras if stream in chosen]


def _grid(streams: list[LiveStream], area: Box) -> dict[LiveStream, Box]:
    """Divide an area into equal tiles, with the number of columns that shows video of 16:9 largest."""
    if not streams:
        return {}
    count = len(streams)
    columns = max(range(count, 0, -1), key=lambda n: min(area.width / n / 16, area.height / math.ceil(count / n) / 9))
    rows = math.ceil(count / columns)
    width, height = _even(area.width / columns), _even(area.height / rows)
    tiles = {}
    for index, stream in enumerate(streams):
        row, column = divmod(index, columns)
        indent = _even((area.width - min(columns, count - row * columns) * width) / 2)
        tiles[stream] = Box(area.x + indent + column * width, area.y + row * height, width, height)
    return tiles


def _even(value: float) -> int:
    return int(value) & ~1
