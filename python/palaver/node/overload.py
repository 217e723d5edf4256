"""Report of a node's overload for its operator: one episode in the log, the health issues and the metrics."""

import logging
from collections.abc import Collection, Mapping
from dataclasses import dataclass, field
from typing import Final, Literal

from palaver.signaling.admission import OverloadCause

log = logging.getLogger(__name__)

ReportedCause = OverloadCause | Literal["media_thread", "socket_drops"]

_MORE_LOOPS: Final = "add nodes, or workers (gateway.workers) if the machine has idle cores"
_MORE_MEDIA: Final = "add media nodes or cores, lower the bitrates, or stop programs that compete for the cores"
CAUSES: Final[dict[ReportedCause, tuple[str, str]]] = {
    "memory": ("memory is nearly used up", "raise the memory limit of the container or service, or add nodes"),
    "requests": ("requests wait for the event loop", _MORE_LOOPS),
    "offers": ("calls arrive faster than they can be set up", _MORE_LOOPS),
    "takeover": ("rooms or connections wait after a node has failed or stopped", "if this lasts, add a node"),
    "media_threads": ("all media nodes are overloaded", _MORE_MEDIA),
    "media_thread": ("a media thread is behind or reduces video", _MORE_MEDIA),
    "socket_drops": ("the kernel drops media packets", "raise net.core.rmem_max, or add media nodes"),
}
"""Description and advice for each cause. The causes of admission make newcomers wait; the others affect running calls."""

BEGIN_SECONDS: Final = 5.0
"""Minimum duration of an episode before it is reported, in seconds."""
MIN_OVERLOADED_SECONDS: Final = 2.0
"""Minimum time within an episode in which the node was overloaded or had waiting joins, in seconds."""
MAX_TICK_SECONDS: Final = 0.5
"""Maximum weight of one measurement, in seconds, so that a single stall of the process is no overload."""
GAP_SECONDS: Final = 3.0
"""Calm time after which an unreported episode is forgotten, in seconds. Admission ends and repeats an overload about once a
second."""
END_SECONDS: Final = 10.0
"""Calm time after which a reported episode ends, in seconds."""


@dataclass
class _Episode:
    began_at: float
    totals: Mapping[str, int]
    """Counters before the episode."""
    overloaded_at: float
    overloaded_seconds: float = 0.0
    seen_at: dict[ReportedCause, float] = field(default_factory=dict)
    """Latest time of each cause."""
    is_reported: bool = False


class OverloadMonitor:
    """Combination of flickering causes of overload into episodes, each of which is logged at its beginning and at its end.

    The caller must call `record` several times a second.
    """

    def __init__(self) -> None:
        self._episode: _Episode | None = None
        self._totals: Mapping[str, int] = {}

    @property
    def causes(self) -> list[ReportedCause]:
        """Recent causes of the reported overload, in the order of CAUSES. Empty without one."""
        episode = self._episode
        if episode is None or not episode.is_reported:
            return []
        recent = max(episode.seen_at.values()) - END_SECONDS
        return [cause for cause in CAUSES if episode.seen_at.get(cause, recent) > recent]

    @property
    def summary(self) -> str:
        return f"the node is overloaded ({'; '.join(CAUSES[cause][0] for cause in self.causes)})"

    @property
    def advice(self) -> str:
        return "; ".join(dict.fromkeys(CAUSES[cause][1] for cause in self.causes))

    def record(
        self,
        now: float,
        elapsed: float,
        causes: Collection[ReportedCause],
        *,
        has_waiting_joins: bool,
        totals: Mapping[str, int],
    ) -> None:
        """Record the state of the last `elapsed` seconds. The increases of the counters in `totals` are logged at the end."""
        if self._episode is None and causes:
            self._episode = _Episode(now, self._totals, now)
        self._totals = totals
        if (episode := self._episode) is None:
            return
        if causes or has_waiting_joins:
            episode.overloaded_at = now
            episode.overloaded_seconds += min(elapsed, MAX_TICK_SECONDS)
            episode.seen_at.update(dict.fromkeys(causes, now))
            is_lasting = now - episode.began_at >= BEGIN_SECONDS
            if not episode.is_reported and is_lasting and episode.overloaded_seconds >= MIN_OVERLOADED_SECONDS:
                episode.is_reported = True
                log.warning("%s: %s", self.summary, self.advice, extra={"causes": ",".join(self.causes)})
        elif now - episode.overloaded_at >= (END_SECONDS if episode.is_reported else GAP_SECONDS):
            self._episode = None
            if episode.is_reported:
                counts = {name: total - episode.totals.get(name, 0) for name, total in totals.items()}
                seconds = round(episode.overloaded_at - episode.began_at)
                log.info(
                    "the overload has ended", extra={"causes": ",".join(episode.seen_at), "seconds": seconds, **counts}
                )
