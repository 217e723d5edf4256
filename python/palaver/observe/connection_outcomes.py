"""Outcomes of media connections: counters, log lines, and the participants whose recent connections had a problem.

Nothing here reads a clock. Times are monotonic, in seconds. `node/connection_checks.py` derives the health issues.
"""

import logging
import math
from collections import Counter
from collections.abc import Container
from typing import Final, Literal, NamedTuple

from palaver.settings.addresses import is_address, is_private

log = logging.getLogger(__name__)

Outcome = Literal["connected", "failed", "abandoned"]
Path = Literal["udp", "tcp", "relay", "p2p", "none"]
"""Way of a connection's packets. "relay" is the TURN server of a node, and "none" means that no packet has arrived."""

GIVE_UP_SECONDS: Final = 4.0
"""Age from which a connection that is closed before it was established counts as failed, in seconds. FFmpeg gives up after
5 s, and livekit-client after 15 s."""
PEER_REPORT_SECONDS: Final = 12.0
"""Time for which a client tries to reach a peer before it reports a failure, in seconds."""
RECENT_SECONDS: Final = 3600.0
"""Time for which a participant's problem counts, in seconds. An operator often looks only after the call."""
MAX_AFFECTED: Final = 100
"""Maximum number of participants in a streak. A few are enough for a diagnosis."""
MAX_PAIRS: Final = 10_000
"""Maximum number of pairs of peers whose outcome is remembered. The two reports of a pair arrive within seconds."""
LOG_SECONDS: Final = 60.0
MAX_LOGGED: Final = 20
"""Maximum number of participants whose failure is logged within LOG_SECONDS, each of them once."""

_FAILURE_REASONS: Final[dict[Path, str]] = {
    "none": "none of its packets has arrived",
    "p2p": "its client reports that it cannot reach a peer",
}


class Attempt(NamedTuple):
    """Attempt of a participant to establish a media connection."""

    room: str
    identity: str
    address: str
    """IP address of the participant's signaling connection. Empty if unknown."""
    started_at: float
    path: Path
    other: str = ""
    """Identity of the other end of a peer-to-peer connection."""
    cause: str = ""
    """Error for which the node has ended the attempt, such as a refused certificate."""

    @property
    def is_public(self) -> bool:
        return is_address(self.address) and not is_private(self.address)


class Streak:
    """Participants who have had one kind of problem since the last connection without it.

    An identity counts once, however often it tries. A client in a private network, such as a recorder, proves nothing about
    clients on the internet, and so does not end their streak.
    """

    def __init__(self) -> None:
        self._affected: dict[str, tuple[Attempt, float]] = {}
        """Latest attempt of each identity, with the time of its outcome. The oldest entry comes first."""
        self._ended_at = {False: -math.inf, True: -math.inf}
        """Time of the last connection without the problem, by whether the connection counts for public clients."""

    def add(self, attempt: Attempt, now: float) -> None:
        """Add a participant, unless another connection has been without the problem during the attempt."""
        if self.ended_at(attempt) < attempt.started_at:
            self._affected.pop(attempt.identity, None)
            self._affected[attempt.identity] = attempt, now
            if len(self._affected) > MAX_AFFECTED:
                del self._affected[next(iter(self._affected))]

    def end(self, attempt: Attempt, now: float) -> None:
        """Record a connection without the problem."""
        self._ended_at[False] = now
        if attempt.is_public:
            self._ended_at[True] = now
            self._affected.clear()
        elif self._affected:
            self._affected = {identity: entry for identity, entry in self._affected.items() if entry[0].is_public}

    def ended_at(self, attempt: Attempt) -> float:
        """Return the time of the last connection without the problem, from a network like that of the attempt."""
        return self._ended_at[attempt.is_public]

    def recent(self, now: float) -> list[Attempt]:
        return [attempt for attempt, when in self._affected.values() if now - when < RECENT_SECONDS]


class ConnectionOutcomes:
    """Record of the outcomes of connections with a media node, or between peers."""

    def __init__(self) -> None:
        self.counts: Counter[tuple[Outcome, Path]] = Counter()
        self.failures = Streak()
        self.detours = Streak()
        """Participants who have connected over TCP or the TURN relay since the last connection over UDP."""
        self._pairs: dict[tuple[str, str, str], Outcome] = {}
        """Latest counted outcome by room and two peer ids. The oldest entry comes first."""
        self._logged: set[str] = set()
        self._logged_since = -math.inf

    def record(self, outcome: Outcome, attempt: Attempt, now: float) -> None:
        """Record the outcome of a connection with the media node. Must be called once for each connection."""
        self.counts[outcome, attempt.path] += 1
        if outcome == "failed":
            self._record_failure(attempt, now)
        elif outcome == "connected":
            self.failures.end(attempt, now)
            self.record_path(attempt, now)

    def record_path(self, attempt: Attempt, now: float) -> None:
        """Record the path of an established connection, at first and after each change."""
        if attempt.path == "udp":
            self.detours.end(attempt, now)
        else:
            self.detours.add(attempt, now)

    def record_report(self, outcome: Outcome, attempt: Attempt, peers: tuple[str, str], now: float) -> None:
        """Record a client's report of a peer-to-peer connection. A pair counts at most once as failed, and once as connected."""
        pair = attempt.room, min(peers), max(peers)
        counted = self._pairs.get(pair)
        if counted == "connected":
            return
        if outcome != counted:
            self.counts[outcome, "p2p"] += 1
            self._pairs[pair] = outcome
            if len(self._pairs) > MAX_PAIRS:
                del self._pairs[next(iter(self._pairs))]
        if outcome == "failed":
            self._record_failure(attempt, now)
        else:
            self.failures.end(attempt, now)

    def forget_closed_rooms(self, open_rooms: Container[str]) -> None:
        self._pairs = {pair: outcome for pair, outcome in self._pairs.items() if pair[0] in open_rooms}

    def _record_failure(self, attempt: Attempt, now: float) -> None:
        self.failures.add(attempt, now)
        if now - self._logged_since >= LOG_SECONDS:
            self._logged, self._logged_since = set(), now
        if attempt.identity not in self._logged and len(self._logged) < MAX_LOGGED:
            self._logged.add(attempt.identity)
            log.info(
                "the media connection of a participant was never established: %s",
                attempt.cause
                or _FAILURE_REASONS.get(attempt.path, "its packets arrive, but the DTLS handshake did not complete"),
                extra={"room": attempt.room, "identity": attempt.identity, "address": attempt.address},
            )
