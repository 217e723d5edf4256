"""Detection of published media that do not reach a recorder, and of the periods that a recording covers. Reads no clock."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final, NamedTuple

from palaver.protocol.mixes import MIN_GAP_SECONDS

STALL_SECONDS: Final = 6.0
"""Time without a packet after which a track counts as missing, in seconds. Connecting and a first key frame take less."""
FORWARDED_MICROPHONES: Final = 5
"""Number of microphones that a media node forwards. With more in the room, the softer ones deliver nothing."""
MAX_NAMED_TRACKS: Final = 3


class LiveTrack(NamedTuple):
    """Track that is published and not paused."""

    identity: str
    source: str


class MediaWatch:
    """Record of the packets that a recorder gets. Call `check` at least twice in MIN_GAP_SECONDS."""

    def __init__(self) -> None:
        self.spans: list[tuple[float, float]] = []
        """Start and end of the periods in which media arrived, or in which nobody published any."""
        self._waiting_since: dict[str, float] = {}
        """Time of the latest packet of each live track, or at which the track became live, by producer id."""
        self._started: set[str] = set()

    def record_packet(self, producer: str, now: float) -> None:
        self._waiting_since[producer] = now
        self._started.add(producer)
        self._cover(now)

    def check(self, live: Mapping[str, LiveTrack], is_joined: bool, now: float) -> str:
        """Return which of the live tracks, given by producer id, do not arrive. Return an empty string if all do."""
        self._waiting_since = {id: self._waiting_since.get(id, now) for id in live}
        self._started &= live.keys()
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
        names = [f"{due[id].identity}'s {due[id].source}" for id in stalled[:MAX_NAMED_TRACKS]]
        more = " and more tracks" if len(stalled) > MAX_NAMED_TRACKS else ""
        return f"no media arrive from {', '.join(names)}{more}" if stalled else ""

    def _cover(self, now: float) -> None:
        is_continued = self.spans and now - self.spans[-1][1] < MIN_GAP_SECONDS
        self.spans.append((self.spans.pop()[0] if is_continued else now, now))
