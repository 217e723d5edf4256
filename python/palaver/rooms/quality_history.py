"""Quality of one participant's connection over time, in constant memory. Times are monotonic, in seconds."""

from typing import Final, NamedTuple

from palaver.protocol.methods.media_control import NetworkQualityParams
from palaver.protocol.webhooks import WebhookQuality

MAX_INTERVALS: Final = 24
"""Maximum number of intervals. When a call outgrows them, neighbouring intervals are merged."""
FIRST_INTERVAL_SECONDS: Final = 10
POOR_SCORE: Final = 3.5
"""Score below which an interval makes a call poor: about 10 % of loss, or 700 ms of round-trip time."""


class QualitySample(NamedTuple):
    """Quality at one moment. Losses are ratios from 0 to 1, and `loss` also covers measurements without a direction."""

    score: float
    loss: float
    loss_up: float
    loss_down: float
    rtt_ms: float


class QualityHistory:
    """Time-weighted means of a participant's samples. Each sample holds until the next one, because sources only report changes.

    The history is not replicated, so a room's next owner starts a new one.
    """

    def __init__(self) -> None:
        self.report = NetworkQualityParams()
        """Latest report of the client."""
        self.path = ""
        self.latest: QualitySample | None = None
        self._started_at = self._seconds = 0.0
        """Time of the first sample, and the duration from then on that `_sums` covers."""
        self._interval = FIRST_INTERVAL_SECONDS
        self._sums: list[list[float]] = []
        """For each interval, the integral of each field of QualitySample, followed by the covered time."""

    def add(self, sample: QualitySample, now: float) -> None:
        if self.latest is None:
            self._started_at = now
        else:
            self._hold(self.latest, now - self._started_at)
        self.latest = sample

    def summarize(self, now: float) -> WebhookQuality | None:
        """Return the summary of the call up to now, or None if nothing was measured."""
        if self.latest is None:
            return None
        self.add(self.latest, now)
        means = [QualitySample(*(value / seconds for value in sums)) for *sums, seconds in self._sums] or [self.latest]
        scores = [round(mean.score, 1) for mean in means]
        _, loss, loss_up, loss_down, rtt_ms = (round(max(values), 3) for values in zip(*means, strict=True))
        return WebhookQuality(
            poor=min(scores) < POOR_SCORE,
            scores=scores,
            seconds=round(self._seconds),
            loss=loss,
            loss_up=loss_up,
            loss_down=loss_down,
            rtt_ms=round(rtt_ms),
            path=self.path,
            relay=self.report.relay or "",
            browser=self.report.browser or "",
        )

    def _hold(self, sample: QualitySample, until: float) -> None:
        """Count a sample for the time from `_seconds` to `until`."""
        while until > MAX_INTERVALS * self._interval:
            self._interval *= 2
            pairs = (self._sums[index : index + 2] for index in range(0, len(self._sums), 2))
            self._sums = [[sum(values) for values in zip(*pair, strict=True)] for pair in pairs]
        while self._seconds < until:
            index = int(self._seconds // self._interval)
            end = min(until, (index + 1) * self._interval)
            if index == len(self._sums):
                self._sums.append([0.0] * (len(sample) + 1))
            for position, value in enumerate((*sample, 1.0)):
                self._sums[index][position] += value * (end - self._seconds)
            self._seconds = end
