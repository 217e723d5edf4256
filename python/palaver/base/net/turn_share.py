"""Limit on the part of each turn of the event loop that one kind of work, such as requests at the doors, may use."""

import asyncio
import heapq
import time
from collections.abc import Callable
from itertools import count
from typing import Final

SHARE_SECONDS: Final = 0.005
"""Default time after which no further work begins in the same turn of the event loop, in seconds."""
MAX_POLLING: Final = 32
"""Maximum number of waiting tasks that check in each turn whether they may continue. The others sleep, at no cost."""


class TurnShare:
    """Share of each turn of the event loop for a group of tasks. Await `wait` before each piece of work.

    Tasks run until they have to wait, so without this limit, a client with buffered requests would hold up all other clients.
    """

    def __init__(self, clock: Callable[[], float] = time.perf_counter, seconds: float = SHARE_SECONDS) -> None:
        self._clock = clock
        self._seconds = seconds
        self._began: float | None = None
        """Time of the first `wait` that returned in this turn, or None."""
        self._polling = 0
        self._sleeping: list[tuple[int, int, asyncio.Future[None]]] = []
        """Heap of the tasks that wait for a place among the polling ones, by rank and order of arrival."""
        self._next_number = count().__next__

    async def wait(self, rank: int = 0) -> None:
        """Return at once if this turn's share has time left, and otherwise in a later turn. Tasks of lower `rank` go first."""
        if not self._sleeping and self.try_enter():
            return
        place: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        heapq.heappush(self._sleeping, (rank, self._next_number(), place))
        self._fill_places()
        try:
            await place
            while not self.try_enter():  # noqa: ASYNC110 — waits for the next turn, for which there is no event
                await asyncio.sleep(0)
        finally:
            if not place.cancelled():
                self._polling -= 1
                self._fill_places()

    def _fill_places(self) -> None:
        """Wake the next group of tasks, once the previous group has continued.

        A task that was woken earlier would run before the polling ones in every turn, and could starve them.
        """
        if self._polling:
            return
        while self._sleeping and self._polling < MAX_POLLING:
            *_, place = heapq.heappop(self._sleeping)
            if not place.cancelled():
                self._polling += 1
                place.set_result(None)

    def try_enter(self) -> bool:
        """Return whether this turn's share has time left, for work that cannot wait."""
        now = self._clock()
        if self._began is None:
            self._began = now
            asyncio.get_running_loop().call_soon(self._end_turn)
        return now - self._began < self._seconds

    def _end_turn(self) -> None:
        self._began = None
