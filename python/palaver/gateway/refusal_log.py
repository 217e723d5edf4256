"""Rate-limited warnings about refused clients, so that strangers cannot fill the log."""

from __future__ import annotations

import logging
from collections.abc import Callable
from typing import Final

_log = logging.getLogger("palaver.gateway")

WINDOW_SECONDS: Final = 600.0
"""Period in which the same warning is logged only once, in seconds. A reload of the settings resets the period."""
MAX_WARNINGS: Final = 8
"""Maximum number of different warnings of one kind within WINDOW_SECONDS."""

REFUSED: Final = "handshakes are refused: %s"
ONE_PROXY_ADDRESS: Final = "all clients of a proxy count as one address: %s"
FIRST_MESSAGE: Final = "clients are disconnected because of their first message: %s"


class RefusalLog:
    """Rate-limited log with one warning for each cause of refused or misrouted clients."""

    def __init__(self, clock: Callable[[], float]) -> None:
        self._clock = clock
        self._warnings: dict[str, tuple[float, set[str]]] = {}

    def warn(self, kind: str, advice: str, client: str, event: str = REFUSED) -> None:
        """Log `advice` for the operator about a refused client, unless the advice is empty or was logged recently.

        Each `kind` of refusal has its own rate limit. `client` is the IP address, and `event` the log message with %s for the
        advice.
        """
        if not advice:
            return
        now = self._clock()
        since, causes = self._warnings.get(kind, (now, set()))
        if now - since >= WINDOW_SECONDS:
            since, causes = now, set()
        if (cause := event % advice) not in causes and len(causes) < MAX_WARNINGS:
            causes.add(cause)
            _log.warning(event, advice, extra={"client": client})
        self._warnings[kind] = since, causes

    def recent_warnings(self) -> list[str]:
        """Return the warnings of the last WINDOW_SECONDS."""
        now = self._clock()
        recent = (causes for since, causes in self._warnings.values() if now - since < WINDOW_SECONDS)
        return [cause for causes in recent for cause in sorted(causes)]

    def reset(self) -> None:
        """Allow all warnings again, after a change of the settings."""
        self._warnings.clear()
