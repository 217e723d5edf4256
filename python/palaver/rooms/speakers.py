"""Active speakers of a room, as detected by the media node or reported by clients about once a second."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from msgspec import Struct

HOLD_SECONDS: Final = 2.0
"""Time that a participant counts as speaking after reporting an audio level, in seconds. Bridges short pauses."""
MAX_SPEAKERS: Final = 16
"""Maximum number of announced speakers. The loudest come first."""


class SpeakerTracker(Struct, rename={"levels": "heard", "detected": "named", "heard_by_node": "known"}):
    levels: dict[str, tuple[float, float]] = {}
    """Reported audio level and its expiry time, by peer id."""
    detected: list[str] = []
    """Speakers detected by the media node, loudest first."""
    heard_by_node: set[str] = set()
    """Peers that the media node has detected as speakers before. The audio levels that they report themselves are ignored."""

    def report_level(self, peer: str, level: float, now: float) -> bool:
        """Process a report that a participant is speaking. Return whether they have just started."""
        if peer in self.heard_by_node:
            return False
        has_started = peer not in self.levels
        self.levels[peer] = level, now + HOLD_SECONDS
        return has_started

    def set_detected(self, peers: Sequence[str]) -> bool:
        """Set the speakers that the media node has detected. Return whether the announced list has changed."""
        before = self.loudest
        self.detected = [*peers]
        self.heard_by_node.update(peers)
        for peer in peers:
            self.levels.pop(peer, None)
        return self.loudest != before

    def expire(self, now: float) -> bool:
        """Remove participants whose last report has expired. Return whether there were any."""
        silent = [peer for peer, (_, until) in self.levels.items() if until <= now]
        for peer in silent:
            del self.levels[peer]
        return bool(silent)

    def remove(self, peer: str) -> bool:
        """Remove a peer whose audio the media node no longer receives. Return whether the peer was speaking."""
        was_speaking = peer in self.levels or peer in self.detected
        self.levels.pop(peer, None)
        self.heard_by_node.discard(peer)
        self.detected = [speaker for speaker in self.detected if speaker != peer]
        return was_speaking

    def shift_clock(self, now: float, offset: float) -> SpeakerTracker:
        """Return a copy for the node that takes the room over, with `offset` seconds added to the expiry times.

        Speakers that the old media node had detected are kept for HOLD_SECONDS, until the new media node reports its own.
        """
        levels = {peer: (level, until + offset) for peer, (level, until) in self.levels.items()}
        return SpeakerTracker(levels | dict.fromkeys(self.detected, (1.0, now + HOLD_SECONDS)))

    @property
    def loudest(self) -> list[str]:
        return [*self.detected, *sorted(self.levels, key=lambda peer: -self.levels[peer][0])][:MAX_SPEAKERS]

    @property
    def next_expiry(self) -> float | None:
        return min((until for _, until in self.levels.values()), default=None)
