"""Common timeline for all media of a node or client.

The timestamps of a media section must increase, even if its source changes or was paused (RFC 3550 § 5.1). This is
guaranteed by moving each frame to a common timeline when it arrives.
"""

import math
import time
from collections.abc import Callable, Iterator
from fractions import Fraction
from typing import Any, Final

from av import AudioFrame, AudioResampler, Packet
from av.frame import Frame

type Media = Frame | Packet[Any]  # return type of MediaStreamTrack.recv

VIDEO_RATE = 90_000
VIDEO_BASE = Fraction(1, VIDEO_RATE)
AUDIO_RATE = 48_000
BYTES_PER_SAMPLE = 4
"""Size of a 16-bit stereo sample."""
MAX_DRIFT_SECONDS = 1.0
"""Maximum distance of a frame's converted timestamp from the current time before the source is resynchronized, in seconds."""
WINDOW_SECONDS: Final = 10.0
TOLERANCE_SECONDS: Final = 0.01
"""Minimum change of a source's estimated clock offset that is applied, in seconds. Smaller changes are ignored."""


class ClockOffsetEstimator:
    """Estimator of the offset between a source's RTP clock and the local timeline, from the minimum recent packet delay."""

    def __init__(self) -> None:
        self._offset: float | None = None
        self._min_delay = self._previous_min_delay = math.inf
        """Minimum of arrival time minus RTP time, in seconds, in the current and in the previous window of WINDOW_SECONDS."""
        self._window_start = 0.0

    def offset(self, source: float, now: float) -> float:
        """Return the seconds to add to a source's timestamps for timeline time, given a packet's timestamp and arrival."""
        if now - self._window_start > WINDOW_SECONDS:
            self._previous_min_delay, self._min_delay, self._window_start = self._min_delay, math.inf, now
        self._min_delay = min(self._min_delay, now - source)
        least = min(self._min_delay, self._previous_min_delay)
        if self._offset is None or abs(least - self._offset) > TOLERANCE_SECONDS:
            self._offset = least
        return self._offset


class MediaTimeline:
    """Common clock for the timestamps of all media of a node or client, in seconds since the clock was created."""

    def __init__(self, clock: Callable[[], float] = time.monotonic) -> None:
        self._clock = clock
        self._start = clock()

    def now(self) -> float:
        return self._clock() - self._start


class FrameTimestampConverter:
    """Converter that moves the frames of one source to a timeline and keeps their intervals.

    Audio is converted to 48 kHz 16-bit stereo, the only format that the Opus encoder accepts. A change of the format
    would break it.
    """

    def __init__(self, kind: str, timeline: MediaTimeline) -> None:
        self._rate = AUDIO_RATE if kind == "audio" else VIDEO_RATE
        self._base = Fraction(1, self._rate)
        self._timeline = timeline
        self._offset: float | None = None
        self._last_pts = -1
        self._offset_estimator = ClockOffsetEstimator()
        self._resampler: AudioResampler | None = None
        self._resampler_input = ("", "", 0)
        """Sample format, channel layout and sample rate for which the resampler was built. Other audio needs a new resampler."""

    def convert(self, media: Media) -> Iterator[Media]:
        """Yield the converted frames, usually the same object with new `pts` and `time_base`."""
        for frame in self._to_opus_format(media) if isinstance(media, AudioFrame) else (media,):
            pts, base = frame.pts, frame.time_base
            now = self._timeline.now()
            source = now if pts is None or not base else float(pts * base)
            if isinstance(frame, Packet):
                self._offset = self._offset_estimator.offset(source, now)
            elif self._offset is None or abs(source + self._offset - now) > MAX_DRIFT_SECONDS:
                self._offset = max(now, (self._last_pts + 1) / self._rate) - source
            frame.pts = self._last_pts = max(round((source + self._offset) * self._rate), self._last_pts + 1)
            frame.time_base = self._base
            yield frame

    def move_after_pause(self, frame: Media) -> None:
        """Set the timestamp of the cached last frame to now if the source has been idle for more than MAX_DRIFT_SECONDS."""
        now = round(self._timeline.now() * self._rate)
        if now - self._last_pts > MAX_DRIFT_SECONDS * self._rate:
            frame.pts = self._last_pts = now

    def move_to_now(self, frame: Media) -> None:
        """Set the timestamp of a repeated frame to the current time, so that the same receivers accept the frame again."""
        frame.pts = self._last_pts = max(round(self._timeline.now() * self._rate), self._last_pts + 1)

    def _to_opus_format(self, frame: AudioFrame) -> list[AudioFrame]:
        input_format = frame.format.name, frame.layout.name, frame.sample_rate
        if input_format == ("s16", "stereo", AUDIO_RATE):
            return [_trim(frame)]
        if self._resampler is None or input_format != self._resampler_input:  # a telephone may change its codec
            self._resampler = AudioResampler(format="s16", layout="stereo", rate=AUDIO_RATE)
            self._resampler_input = input_format
        return list(self._resampler.resample(frame))


def _trim(frame: AudioFrame) -> AudioFrame:
    """Return the frame without unused buffer space, which decoders reserve and which would distort the measured level."""
    (plane,) = frame.planes
    size = frame.samples * BYTES_PER_SAMPLE
    if plane.buffer_size == size:
        return frame
    trimmed = AudioFrame("s16", "stereo", frame.samples)
    trimmed.planes[0].update(bytes(plane)[:size])
    trimmed.sample_rate, trimmed.pts = frame.sample_rate, frame.pts
    if frame.time_base is not None:  # PyAV can return None here but does not accept it
        trimmed.time_base = frame.time_base
    return trimmed
