"""Limit on the time for which a task keeps its event loop, because each of its waits ends at once."""

import asyncio
from time import monotonic
from typing import Final

SLICE_SECONDS: Final = 0.005
"""Time after which such a task lets others run, in seconds. The task's work between its waits counts, too."""


class TimeSlice:
    """Time slice of the tasks that use one iterator or sender.

    Await `share` before taking or sending an item, so that a cancellation loses nothing. A task that has waited recently is not
    suspended. Frequent callers can skip the call while `time.monotonic()` is below `ends_at`.
    """

    def __init__(self) -> None:
        self.ends_at = 0.0
        self._has_loop_run = True

    async def share(self) -> None:
        if monotonic() < self.ends_at:
            return
        if not self._has_loop_run:
            await asyncio.sleep(0)
        self.ends_at, self._has_loop_run = monotonic() + SLICE_SECONDS, False
        asyncio.get_running_loop().call_soon(self._note_turn)

    def _note_turn(self) -> None:
        self._has_loop_run = True
