"""Bandwidth estimates of a receiver on a simulated network path."""

from collections.abc import Callable, Iterator

import pytest

from palaver.rtc.bandwidth import MAX_ESTIMATE, BandwidthEstimator

SIZE = 1000
SEND_CLOCK = 1 << 18


class Line:
    """Packets of a sender at `bitrate`, through a router that passes `limit` bits per second on."""

    def __init__(self, start: float = 60.0) -> None:
        self.estimator = BandwidthEstimator()
        self.estimates: list[int] = []
        self._now = start
        """Clock of the sender; abs-send-time wraps at 64 s."""
        self._free = 0.0

    def send(
        self,
        bitrate: float,
        seconds: float,
        *,
        limit: float = 1e9,
        audio: int = 0,
        handled: Callable[[float], float] = lambda at: at,
    ) -> None:
        """`audio` bytes come with each packet. `handled` tells when the event loop takes what has arrived."""
        for at in self._times(bitrate, seconds):
            self._free = max(self._free, at) + 8 * SIZE / limit
            arrival = round(1000 * handled(self._free + 0.02))
            self.estimator.count(audio)
            found = self.estimator.add(arrival, round(at * SEND_CLOCK) % (1 << 24), SIZE, ssrc=1)
            if found is not None:
                self.estimates.append(found[0])

    def pause(self, seconds: float) -> None:
        self._now = self._free + seconds

    def _times(self, bitrate: float, seconds: float) -> Iterator[float]:
        end = self._now + seconds
        while self._now < end:
            self._now += 8 * SIZE / bitrate
            yield self._now


def test_receiver_bandwidth_estimate_is_not_capped_by_a_low_send_rate() -> None:
    line = Line()
    for bitrate in (2e6, 1e5, 5e5, 4e6):
        line.send(bitrate, 10)
    assert len(line.estimates) > 60
    assert set(line.estimates) == {int(MAX_ESTIMATE)}


def test_bandwidth_estimator_does_not_take_a_busy_event_loop_for_congestion() -> None:
    line = Line()
    line.send(2e6, 20, handled=lambda at: max(at, int(at) + 0.4))  # it stands still for 0.4 s of every second
    assert set(line.estimates) == {int(MAX_ESTIMATE)}


def test_video_that_continues_after_a_pause_is_not_limited_by_the_estimate_that_caused_the_pause() -> None:
    """A node pauses a video that exceeds the estimate, tries it again after 4 s, and waits longer after each failure."""
    line = Line()
    line.send(1e6, 5)
    line.send(1e6, 2, limit=5e5)
    assert line.estimates[-1] < 5e5
    line.pause(4)
    line.estimates.clear()
    line.send(1e6, 2)
    assert min(line.estimates) > 1e6
    line.send(1e6, 2, limit=5e5)
    assert line.estimates[-1] < 5e5


def test_congestion_lowers_the_bandwidth_estimate_until_it_clears() -> None:
    line = Line()
    line.send(1e6, 5)
    line.send(2e6, 2, limit=1e6)
    assert line.estimates[-1] == pytest.approx(0.85e6, rel=0.1)
    line.send(0.5e6, 30, limit=1e6)
    assert line.estimates[-1] > 5e6


def test_bandwidth_estimator_counts_audio_toward_the_received_bitrate() -> None:
    alone, with_audio = Line(), Line()
    for line, audio in (alone, 0), (with_audio, SIZE):
        line.send(1e6, 5, audio=audio)
        line.send(2e6, 2, limit=1e6, audio=audio)
    assert with_audio.estimates[-1] == pytest.approx(2 * alone.estimates[-1], rel=0.05)


def test_estimate_follows_a_bitrate_that_arrives_without_delay_and_falls_at_the_next_congestion() -> None:
    line = Line()
    line.send(1e6, 5)
    line.send(4e5, 2, limit=3e5)
    line.send(1e5, 2, limit=3e5)
    line.send(1e6, 2)
    before = line.estimates[-1]
    assert before > 0.95e6
    line.send(2e6, 2, limit=1e6)
    assert line.estimates[-1] < before
