"""Common ticks of a process. Periodic work runs at multiples of its interval, so that it wakes the event loop together."""

import asyncio
import math
import os
from typing import Final

TICK_SECONDS: Final = 0.1
"""Interval of the tick of a node with clients, in seconds. It is also the longest wait of a routine request."""
EARLY_SECONDS: Final = 0.002
"""Time by which a timer may fire early, in seconds. The clock of uvloop counts whole milliseconds."""


def seconds_until_tick(interval: float) -> float:
    """Return the time until the next multiple of `interval` on the clock of the running event loop.

    Each process has its own phase, so that the workers of a machine do not compete for the cores.
    """
    now = asyncio.get_running_loop().time() + os.getpid() * 0.037 % 1
    return (math.floor((now + EARLY_SECONDS) / interval) + 1) * interval - now


async def next_tick(interval: float) -> None:
    """Sleep until the next multiple of `interval`, which may be much sooner than after a whole interval."""
    await asyncio.sleep(seconds_until_tick(interval))
