"""Adaptation of sent video to the receiver's bandwidth estimate (REMB).

aiortc gives each video the estimate of the whole connection, and leaves nothing for audio. Its encoders restart with a key frame
whenever the estimate changes by a tenth, and exceed a bitrate that is too low for the picture.
"""

import math
import time
from collections.abc import Iterable
from typing import Any, Final

from aiortc import MediaStreamTrack, RTCRtpCodecParameters, RTCRtpSender
from aiortc.rtcrtpsender import RTCEncodedFrame
from av import VideoFrame

from palaver.rtc.timeline import Media

BITRATE_ATTRIBUTE: Final = "_RTCRtpSender__target_bitrate"
"""Name of the private attribute in which an aiortc sender keeps its encoder's bitrate, which is None at first."""
MIN_BITRATE: Final = 100_000
"""Lowest bitrate of a video, in bits per second. With aiortc's 250 or 500 kbit/s, a call does not fit into 400 kbit/s."""
MIN_VIDEO_SHARE: Final = 0.7
"""Share of an estimate that video gets despite audio. A browser's estimate omits audio, and grows only up to 1.5 times the
received video, so a share below two thirds could never recover."""
DECREASE_STEP: Final = 0.89
INCREASE_STEP: Final = 1.3
"""Factors by which the allowed bitrate must differ from the encoder's to be worth a key frame at once."""
SETTLE_SECONDS: Final = 3.0
"""Time after a change of the encoder's bitrate from which smaller steps are taken, too, in seconds."""
MAX_BACKLOG_SECONDS: Final = 0.25
"""Time that the encoded video may need at the allowed bitrate before frames are skipped, in seconds."""
MAX_SKIP_SECONDS: Final = 1.0
"""Longest time for which frames are skipped in a row, in seconds."""


class SendBudget:
    """Allowed and used bitrate of one sender, in bits per second. Times are monotonic, in seconds."""

    def __init__(self) -> None:
        self.allowed = math.inf
        self._used = 0.0
        self._sent_at = 0.0
        self._drained_at = 0.0
        """Time at which a link of the allowed bitrate would have carried all frames."""
        self._changed_at = -math.inf

    def used(self, now: float) -> float:
        """Return the sent bitrate as an exponential mean over about a second."""
        return self._used * math.exp(self._sent_at - now)

    def record_frame(self, size: int, now: float) -> None:
        self._used = self.used(now) + 8 * size
        self._sent_at = now
        drained_at = max(self._drained_at, now) + 8 * size / self.allowed
        self._drained_at = min(drained_at, now + MAX_BACKLOG_SECONDS + MAX_SKIP_SECONDS)

    def is_exceeded(self, now: float) -> bool:
        return self._drained_at - now > MAX_BACKLOG_SECONDS

    def choose_bitrate(self, current: int, now: float) -> int:
        """Return the next bitrate of an encoder whose bitrate is `current`."""
        is_small_step = DECREASE_STEP < self.allowed / current < INCREASE_STEP
        if is_small_step and now - self._changed_at < SETTLE_SECONDS:
            return current
        self._changed_at = now
        return round(self.allowed)


class _BudgetedSource(MediaStreamTrack):
    """View of a track that skips raw video frames while a budget is exceeded. Encoded frames cannot be skipped."""

    def __init__(self, track: MediaStreamTrack, budget: SendBudget) -> None:
        super().__init__()
        self.kind = track.kind
        self.track = track
        self._budget = budget

    async def recv(self) -> Media:
        while True:
            frame = await self.track.recv()
            if not (isinstance(frame, VideoFrame) and self._budget.is_exceeded(time.monotonic())):
                return frame


class AdaptiveSender(RTCRtpSender):
    """RTP sender that keeps its video within the bitrate that `share_estimate` allows."""

    def __init__(self, *arguments: Any) -> None:
        super().__init__(*arguments)
        self.budget = SendBudget()
        self._source: _BudgetedSource | None = None

    def allow(self, bitrate: float, now: float) -> None:
        self.budget.allowed = max(bitrate, MIN_BITRATE)
        current = getattr(self, BITRATE_ATTRIBUTE) or round(self.budget.allowed)
        setattr(self, BITRATE_ATTRIBUTE, self.budget.choose_bitrate(current, now))

    async def _next_encoded_frame(
        self, codec: RTCRtpCodecParameters, track: MediaStreamTrack
    ) -> RTCEncodedFrame | None:
        if self._source is None or self._source.track is not track:
            self._source = _BudgetedSource(track, self.budget)
        self._source.contentHint = track.contentHint
        frame = await super()._next_encoded_frame(codec, self._source)
        if frame is not None:
            self.budget.record_frame(sum(map(len, frame.payloads)), time.monotonic())
        return frame


def share_estimate(estimate: float, senders: Iterable[AdaptiveSender], now: float) -> None:
    """Divide a connection's bitrate: audio first, then equal shares for the videos, and what one leaves for the others."""
    used = {sender: sender.budget.used(now) for sender in senders}
    videos = {sender: bitrate for sender, bitrate in used.items() if sender.kind == "video"}
    audio = sum(used.values()) - sum(videos.values())
    remaining = max(estimate - audio, MIN_VIDEO_SHARE * estimate)
    for position, sender in enumerate(sorted(videos, key=videos.__getitem__)):
        share = remaining / (len(videos) - position)
        sender.allow(share, now)
        remaining -= min(share, videos[sender])
