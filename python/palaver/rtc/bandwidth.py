"""Estimator of the available bandwidth of a connection, for the REMB messages of an aiortc receiver.

aiortc has one estimator per video, which follows the current bitrate. A sender that limits its total bitrate, or a delayed
event loop at the receiver, looks like congestion to it. This estimator combines all sources, and lowers the estimate only after
queuing delay has persisted for a second.
"""

from collections import deque
from typing import Final

MAX_ESTIMATE: Final = 30_000_000.0
"""Estimate before any congestion, in bits per second."""
MIN_ESTIMATE: Final = 50_000.0
INTERVAL_MS: Final = 500
"""Length of the measurement interval after which the bandwidth estimate is updated, in milliseconds."""
CONGESTED_INTERVALS: Final = 2
"""Number of consecutive intervals with increased delay that count as congestion. A stalled event loop recovers sooner."""
BASELINE_INTERVALS: Final = 20
"""Number of recent intervals whose minimum one-way delay is the baseline for an uncongested path."""
QUEUE_MS: Final = 100
"""One-way delay above the baseline that indicates queuing in the network, in milliseconds. Routers buffer about 300 ms."""
DECREASE: Final = 0.85
"""Fraction of the received bitrate to which the estimate drops under congestion, so that network queues drain."""
INCREASE: Final = 1.05
"""Factor by which the bandwidth estimate grows after each interval without congestion."""
PAUSE_MS: Final = 3_000
"""Length of an interval from which video counts as having been paused, in milliseconds. A node pauses for at least 4 s."""
SEND_TIME_WRAPS_MS: Final = 64_000
"""Period of abs-send-time, in milliseconds: 24 bits, 18 of them for fractions of a second."""
MAX_SOURCES: Final = 255
"""Maximum number of sources in a REMB message (draft-alvestrand-rmcat-remb-03 § 2.2)."""


class BandwidthEstimator:
    """Replacement for aiortc's `RemoteBitrateEstimator`, shared by all receivers of a connection."""

    def __init__(self) -> None:
        self._estimate = MAX_ESTIMATE
        self._interval_start: int | None = None
        """Arrival time at which the current measurement interval began, in milliseconds; None before the first packet."""
        self._bytes = 0
        self._sources: dict[int, None] = {}
        self._first_delay: float | None = None
        self._min_delay = 0.0
        """Minimum one-way delay in this measurement interval, relative to the connection's first packet, in milliseconds."""
        self._delays: deque[float] = deque(maxlen=BASELINE_INTERVALS)
        self._delayed_intervals = 0
        """Number of consecutive intervals in which the one-way delay exceeded the baseline by more than QUEUE_MS."""

    def count(self, size: int) -> None:
        """Add a packet without abs-send-time, such as audio, to the received bitrate. Its delay cannot be measured."""
        self._bytes += size

    def add(
        self, arrival_time_ms: int, abs_send_time: int, payload_size: int, ssrc: int
    ) -> tuple[int, list[int]] | None:
        """Process a packet. At the end of an interval, return the estimate in bits per second and the SSRCs it applies to."""
        delay = self._delay(arrival_time_ms, abs_send_time)
        if self._interval_start is None:
            self._interval_start, self._min_delay = arrival_time_ms, delay
        elapsed = arrival_time_ms - self._interval_start
        result = None
        if elapsed >= INTERVAL_MS:
            self._update(elapsed)
            result = int(self._estimate), list(self._sources)[:MAX_SOURCES]
            self._interval_start, self._min_delay, self._bytes, self._sources = arrival_time_ms, delay, 0, {}
        self._min_delay = min(self._min_delay, delay)
        self._bytes += payload_size
        self._sources[ssrc] = None
        return result

    def _delay(self, arrival_time_ms: int, abs_send_time: int) -> float:
        """Return how much longer a packet's one-way delay is than that of the connection's first packet, in milliseconds."""
        delay = arrival_time_ms - abs_send_time * 1000 / (1 << 18)
        if self._first_delay is None:
            self._first_delay = delay
        half = SEND_TIME_WRAPS_MS / 2
        return (delay - self._first_delay + half) % SEND_TIME_WRAPS_MS - half

    def _update(self, elapsed_ms: int) -> None:
        if elapsed_ms >= PAUSE_MS:
            # The estimate cannot grow without video. Its old value would make the sender pause again at once, and for longer.
            self._estimate, self._delayed_intervals = MAX_ESTIMATE, 0
            return
        self._delays.append(self._min_delay)
        self._delayed_intervals = self._delayed_intervals + 1 if self._min_delay - min(self._delays) > QUEUE_MS else 0
        received = self._bytes * 8000 / elapsed_ms
        if self._delayed_intervals >= CONGESTED_INTERVALS:
            self._estimate = max(min(self._estimate, DECREASE * received), MIN_ESTIMATE)
        elif not self._delayed_intervals:
            # An estimate that lags behind the received bitrate would not fall at the next congestion.
            self._estimate = min(max(self._estimate * INCREASE, received), MAX_ESTIMATE)
