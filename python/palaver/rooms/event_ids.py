"""Epochs and sequence numbers that no other process uses for the same room, chosen without a message to any other."""

from collections.abc import Callable
from typing import Final

from palaver.rooms.term_history import TAKEOVER_SEQ_GAP

SLOTS: Final = 256
"""Number of processes that can have different slots. Each room that a process opens uses up to as many microseconds of epochs."""
BLOCK: Final = 1 << 32
"""Sequence numbers of one slot in one generation. A takeover starts in the first half, so at least 2^31 events fit."""
GENERATION: Final = SLOTS * BLOCK
"""Sequence numbers of one generation. The first generation belongs to the process that opens the room."""
LAST_GENERATION: Final = 1 << 12
"""Generation in which takeovers only add TAKEOVER_SEQ_GAP, so that the sum of epoch and sequence number stays below 2^53."""
MAX_REMEMBERED_ROOMS: Final = 100_000
"""Maximum number of rooms whose last generation a process remembers. The oldest are dropped first."""


class EventIdAllocator:
    """Source of this process's epochs and blocks of sequence numbers. `wall()` returns seconds since the Unix epoch.

    Both contain the process's slot, and the process hands out each block of a room only once.
    """

    def __init__(self, wall: Callable[[], float]) -> None:
        self.slot: int | None = None
        """Number below SLOTS that no member has. None before the first link."""
        self._wall = wall
        self._generations: dict[int, int] = {}
        """Generation of the last block that was handed out, by the room's epoch."""

    def next_epoch(self, lowest: int) -> int:
        return lowest if self.slot is None else lowest + (self.slot - lowest) % SLOTS

    def skip(self, epoch: int, seq: int) -> int:
        """Return the number after which to continue a copy of a room, if another copy may continue after `seq`."""
        lowest = seq + TAKEOVER_SEQ_GAP
        if self.slot is None:
            return lowest
        generation = self._generations[epoch] = max(lowest // GENERATION, self._generations.pop(epoch, 0)) + 1
        if len(self._generations) > MAX_REMEMBERED_ROOMS:
            del self._generations[next(iter(self._generations))]
        offset = int(self._wall() * 1e6) % (BLOCK // 2)  # separates processes that have the same slot and never met
        return max(lowest, min(generation, LAST_GENERATION) * GENERATION + self.slot * BLOCK + offset)


def fencing_floor(epoch: int, seq: int) -> int:
    """Return the number that a room's next fencing token must exceed.

    The numbers of later generations do not count: tokens would overtake the clock, and so the epoch of the room's next opening.
    """
    return epoch + seq if seq < GENERATION else epoch
