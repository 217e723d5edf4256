"""Detection of published media that do not reach a recorder, and of the periods that a recording covers. Reads no clock."""

import math
from collections.abc import Mapping
from typing import Final, NamedTuple

from palaver.protocol.mixes import MIN_GAP_SECONDS

STALL_SECONDS: Final = 6.0
"""Time without a packet after which a track counts as missing, in seconds. Connecting and a first key frame take less."""
FORWARDED_MICROPHONES: Final = 5
"""Number of microphones that a media node forwards. With more in the room, the softer ones deliver nothing."""
MAX_NAMED_TRACKS: Final = 3
CONCEALED_LOSS: Final = 0.1
"""Number of lost audio packets for each received one that leave speech intelligible."""
MAX_LOST_PACKETS: Final = 50
"""Number of lost audio packets beyond CONCEALED_LOSS from which a track counts as incomplete: one second of Opus."""


class LiveTrack(NamedTuple):
    """Track that is published and not paused."""

    identity: str
    source: str


class MediaWatch:
    """Record of the packets that a recorder gets. Call `check` at least twice in MIN_GAP_SECONDS."""

    def __init__(self) -> None:
        self.spans: list[tuple[float, float]] = []
        """Start and end of the periods in which media arrived, or in which nobody published any."""
        self.incomplete: dict[str, None] = {}
        """Messages about tracks that lack media although the spans may cover that time."""
        self._arrived_at = -math.inf
        self._excess_loss: dict[str, float] = {}
        """Number of recently lost packets beyond CONCEALED_LOSS, by producer id."""
        self._waiting_since: dict[str, float] = {}
        """Time of the latest packet of each live track, or at which the track became live, by producer id."""
        self._started: set[str] = set()

    def record_packet(self, producer: str, now: float, timestamp: float) -> None:
        """Note a packet. Its `timestamp` counts for the spans, because a recorder that lags gets old packets until its end."""
        self._waiting_since[producer] = self._arrived_at = now
        self._started.add(producer)
        self._cover(timestamp)

    def record_loss(self, producer: str, track: LiveTrack, lost: int) -> None:
        """Note how many audio packets were lost since the previous one. Call this method for each audio packet."""
        excess = self._excess_loss.get(producer, 0.0) + lost
        self._excess_loss[producer] = max(0.0, excess - CONCEALED_LOSS)
        if excess >= MAX_LOST_PACKETS:
            self._excess_loss[producer] = 0.0
            self._note_incomplete(track, "audio packets were lost")

    def check(self, live: Mapping[str, LiveTrack], is_joined: bool, now: float) -> str:
        """Return which of the live tracks, given by producer id, do not arrive. Return an empty string if all do."""
        self._waiting_since = {id: self._waiting_since.get(id, now) for id in live}
        self._started &= live.keys()
        self._excess_loss = {id: excess for id, excess in self._excess_loss.items() if id in live}
        # A still screen sends nothing after its first frame.
        due = {
            id: track for id, track in live.items() if not (track.source.startswith("screen") and id in self._started)
        }
        if is_joined and not due:
            self._cover(now)
        stalled = [id for id in due if now - self._waiting_since[id] >= STALL_SECONDS]
        microphones = {id for id, track in due.items() if track.source == "microphone"}
        if len(microphones) > FORWARDED_MICROPHONES and not microphones.issubset(stalled):
            stalled = [id for id in stalled if id not in microphones]
        if now - self._arrived_at < MIN_GAP_SECONDS:  # otherwise the spans have a gap
            for id in stalled:
                self._note_incomplete(due[id], f"nothing arrived for {STALL_SECONDS:.0f} s or more")
        names = [f"{due[id].identity}'s {due[id].source}" for id in stalled[:MAX_NAMED_TRACKS]]
        more = " and more tracks" if len(stalled) > MAX_NAMED_TRACKS else ""
        return f"no media arrive from {', '.join(names)}{more}" if stalled else ""

    def _note_incomplete(self, track: LiveTrack, cause: str) -> None:
        self.incomplete[f"{track.identity}'s {track.source} is missing in whole or in part, because {cause}"] = None

    def _cover(self, time: float) -> None:
        is_continued = self.spans and time - self.spans[-1][1] < MIN_GAP_SECONDS
        start, end = self.spans.pop() if is_continued else (time, time)
        self.spans.append((start, max(end, time)))
