"""Journal of recent cluster events, for monitoring."""

from __future__ import annotations

from collections import deque
from collections.abc import Mapping
from typing import Any, Final

from msgspec import Struct

MAX_ENTRIES: Final = 1_000
"""Number of recent cluster events that the journal keeps. Each takes about 500 bytes."""


class JournalEntry(Struct, frozen=True):
    """Event of the cluster. `number` increases by one with each entry, starting at 1. `time` is Unix time in seconds."""

    number: int
    time: float
    kind: str
    facts: Mapping[str, Any]


class EventJournal:
    """Ring buffer of recent cluster events."""

    def __init__(self, bound: int = MAX_ENTRIES) -> None:
        self._entries: deque[JournalEntry] = deque(maxlen=bound)
        self._next = 1

    def add(self, time: float, kind: str, facts: Mapping[str, Any]) -> None:
        self._entries.append(JournalEntry(self._next, time, kind, facts))
        self._next += 1

    def after(self, number: int, limit: int) -> list[JournalEntry]:
        """Return the oldest entries with a number greater than `number`, at most `limit`."""
        return [entry for entry in self._entries if entry.number > number][:limit]
