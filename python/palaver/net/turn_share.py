"""Limit on the part of each turn of the event loop that one kind of work, such as requests at the doors, may use."""

from __future__ import annotations

import asyncio
import time
from collections.abc import Callable
from typing import Final

SHARE_SECONDS: Final = 0.005
"""Time after which no further work begins in the same turn of the event loop, in seconds."""
MAX_POLLING: Final = 32
"""Maximum number of waiting tasks that check in each turn whether they may continue. The others sleep, at no cost."""


class TurnShare:
    """Share of each turn of the event loop for a group of tasks. Await `wait` before each piece of work.

    Tasks run until they have to wait, so without this limit, a client with buffered requests would hold up all other clients.
    """

    def __init__(self, clock: Callable[[], float] = time.perf_counter) -> None:
        self._clock = clock
        self._began: float | None = None
        """Time of the first `wait` that returned in this turn, or None."""
        self._polling = asyncio.Semaphore(MAX_POLLING)

    async def wait(self) -> None:
        """Return at once if this turn's share has time left, and otherwise in a later turn."""
        if not self._try_enter():
            async with self._polling:
                while not self._try_enter():  # noqa: ASYNC110 — waits for the next turn, for which there is no event
                    await asyncio.sleep(0)

    def _try_enter(self) -> bool:
        now = self._clock()
        if self._began is None:
            self._began = now
            asyncio.get_running_loop().call_soon(self._end_turn)
        return now - self._began < SHARE_SECONDS

    def _end_turn(self) -> None:
        self._began = None
