"""The command `palaver`, with a meter of its event loop's longest stall.

    python -m benches.interfaces.stall_meter FILE serve …

SIGUSR2 starts the meter once the loop runs. FILE holds the longest stall as a double, which its reader resets.
"""

import asyncio
import mmap
import signal
import sys
import time
from pathlib import Path
from typing import Final

PERIOD_SECONDS: Final = 0.005
"""Interval of the meter's timer, and so its precision."""


def shared_stall(path: Path) -> memoryview[float]:
    """Return a view whose only item is the stall in the file, in seconds."""
    with path.open("r+b") as file:
        return memoryview(mmap.mmap(file.fileno(), 8)).cast("d")


def start_meter(stall: memoryview[float]) -> None:
    """Record the most CPU time that the running loop's thread uses between two ticks. Waits for a core or a disk do not count."""
    loop = asyncio.get_running_loop()

    def tick(previous: float) -> None:
        now = time.thread_time()
        stall[0] = max(stall[0], now - previous)
        loop.call_later(PERIOD_SECONDS, tick, now)

    loop.call_soon_threadsafe(tick, time.thread_time())


if __name__ == "__main__":
    from palaver.cli.entry import main

    longest = shared_stall(Path(sys.argv.pop(1)))
    signal.signal(signal.SIGUSR2, lambda *_: start_meter(longest))
    main()
