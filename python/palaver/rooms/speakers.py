"""Active speakers of a room, as detected by the media node or reported by clients."""

from collections.abc import Collection, Mapping, Sequence
from heapq import merge
from operator import itemgetter
from typing import Final

from msgspec import Struct

from palaver.protocol.events import ActiveSpeakers

HOLD_SECONDS: Final = 2.0
"""Default time that a participant counts as speaking after reporting an audio level, in seconds. Bridges short pauses."""
MAX_SPEAKERS: Final = 16
"""Maximum number of announced speakers. The loudest come first."""
LEVEL_INTERVAL: Final = 0.4
"""Minimum time between two events that only update audio levels, in seconds."""
LEVEL_DELIVERIES_PER_SECOND: Final = 100
"""Maximum rate at which a room's participants, all together, receive such events. Larger rooms get fewer updates."""
LEVEL_CHANGE: Final = 1.4
"""Factor by which an audio level must change to be announced again: 3 dB."""
LEVEL_DIGITS: Final = 3
"""Number of decimal places of an announced audio level."""


def merge_speakers(
    previous: Sequence[str], kept: Collection[str], reported: Sequence[str], levels: Mapping[str, float]
) -> list[str]:
    """Merge the speakers that one source has `reported` with the `kept` ones of the `previous` list, loudest first.

    A speaker overtakes one of another source only if clearly louder, so that the order does not change with each report.
    """
    others = [peer for peer in previous if peer in kept]
    if not others:
        return [*reported]
    bonus = {peer: LEVEL_CHANGE ** (len(previous) - rank) for rank, peer in enumerate(previous)}
    return [*merge(others, reported, key=lambda peer: -levels.get(peer, 0.0) * bonus.get(peer, 1.0))]


def _is_similar(level: float, other: float) -> bool:
    return level <= LEVEL_CHANGE * other and other <= LEVEL_CHANGE * level


class SpeakerTracker(
    Struct, omit_defaults=True, rename={"levels": "heard", "detected": "named", "heard_by_node": "known"}
):
    levels: dict[str, tuple[float, float]] = {}
    """Reported audio level and its expiry time, by peer id."""
    detected: list[str] = []
    """Speakers detected by the media nodes, loudest first."""
    heard_by_node: set[str] = set()
    """Peers that the media node has detected as speakers before. The audio levels that they report themselves are ignored."""
    detected_levels: dict[str, float] = {}
    """Audio levels that the media node has measured, by peer id."""
    announced_levels: list[float] = []
    """Audio levels in the latest event."""
    levels_updated_at: float | None = None
    """Time of the latest event that only updated audio levels, or None if there was none."""
    longest_hold: float = HOLD_SECONDS
    """Longest time for which a report has been valid since `levels` was last empty, in seconds."""

    def report_level(self, peer: str, level: float, now: float, seconds: float = HOLD_SECONDS) -> bool:
        """Count a participant outside `heard_by_node` as speaking for `seconds`. Return whether they have just started."""
        has_started = peer not in self.levels
        self.longest_hold = max(seconds, self.longest_hold if self.levels else HOLD_SECONDS)
        self.levels[peer] = level, now + seconds
        return has_started

    def extend_steady(self, peer: str, level: float, now: float, seconds: float = HOLD_SECONDS) -> bool:
        """Do what `report_level` does if `peer` is the only speaker, and needs no event or earlier timer. Return whether so."""
        if peer not in self.levels or self.detected or not len(self.levels) == len(self.announced_levels) == 1:
            return False
        until = now + seconds
        if until < self.levels[peer][1] or seconds > self.longest_hold:
            return False
        if not _is_similar(round(level, LEVEL_DIGITS), self.announced_levels[0]):
            return False
        self.levels[peer] = level, until
        return True

    def set_detected(self, peers: Sequence[str], levels: Mapping[str, float], elsewhere: Collection[str] = ()) -> bool:
        """Set the speakers that a media node has detected, and their levels. Return whether the announced list has changed.

        `elsewhere` are the current speakers at other media nodes, who remain speakers.
        """
        before = self.loudest
        levels = {**{peer: level for peer, level in self.detected_levels.items() if peer in elsewhere}, **levels}
        self.detected = merge_speakers(self.detected, elsewhere, peers, levels)
        self.detected_levels = levels
        self.heard_by_node.update(peers)
        for peer in peers:
            self.levels.pop(peer, None)
        return self.loudest != before

    def announce(self) -> ActiveSpeakers:
        """Return the event with the current speakers, and record their levels as announced."""
        loudest = self.loudest
        self.announced_levels = self._levels_of(loudest)
        return ActiveSpeakers(loudest, self.announced_levels)

    def claim_level_update(self, participants: int, now: float) -> bool:
        """Return whether an event with new audio levels is due in a room of this size. If so, the caller must send the event."""
        interval = max(LEVEL_INTERVAL, participants / LEVEL_DELIVERIES_PER_SECOND)
        if self.levels_updated_at is not None and now < self.levels_updated_at + interval:
            return False
        current, announced = self._levels_of(self.loudest), self.announced_levels
        if len(current) == len(announced) and all(map(_is_similar, current, announced, strict=False)):
            return False
        self.levels_updated_at = now
        return True

    def _levels_of(self, peers: list[str]) -> list[float]:
        """Return the audio level of each of `peers`, or an empty list if one of the levels is unknown."""
        known = [self.levels[peer][0] if peer in self.levels else self.detected_levels.get(peer) for peer in peers]
        return [] if None in known else [round(level or 0.0, LEVEL_DIGITS) for level in known]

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
        if was_speaking:
            self.detected = [speaker for speaker in self.detected if speaker != peer]
        return was_speaking

    def after_takeover(self, now: float, latest: ActiveSpeakers | None, listed: Collection[str]) -> SpeakerTracker:
        """Return a copy for the node that takes the room over. Repeated reports are not replicated, so all start anew.

        `latest` is the newest event in the replicated log, which may be newer than this tracker. Only `listed` peers remain.
        Speakers that the old media node had detected are kept for HOLD_SECONDS, until the new media node reports its own.
        """
        shown = latest or ActiveSpeakers(self.loudest, self._levels_of(self.loudest))
        known = dict(zip(shown.peers, shown.levels, strict=False))
        levels = {
            peer: (known.get(peer, 1.0), now + (HOLD_SECONDS if peer in self.detected else self.longest_hold))
            for peer in shown.peers
            if peer in listed
        }
        return SpeakerTracker(levels, announced_levels=shown.levels, longest_hold=self.longest_hold)

    @property
    def loudest(self) -> list[str]:
        levels = self.levels
        reported = sorted(levels, key=lambda peer: -levels[peer][0]) if len(levels) > 1 else levels
        return [*self.detected, *reported][:MAX_SPEAKERS]

    @property
    def next_expiry(self) -> float | None:
        return min(map(itemgetter(1), self.levels.values()), default=None)
