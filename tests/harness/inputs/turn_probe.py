"""Wrapper for `python -m palaver.cli serve` that measures the CPU time of the turns of the node's event loop.

    python turn_probe.py python -m palaver.cli serve …

On SIGUSR1, the node prints a line with the longest turn since the last such line, in seconds. CPU time does not include the time
in which other processes have the core, so the result hardly depends on the load of the machine.
"""

import asyncio
import runpy
import signal
import sys
import time
from typing import Any

from palaver.node import SignalingNode

TICK_SECONDS = 0.002


class TurnProbe:
    def __init__(self) -> None:
        self._loop = asyncio.get_running_loop()
        self._last, self._longest = time.thread_time(), 0.0
        self._loop.add_signal_handler(signal.SIGUSR1, self._report)
        self._tick()

    def _tick(self) -> None:
        self._measure()
        self._loop.call_later(TICK_SECONDS, self._tick)

    def _measure(self) -> None:
        now = time.thread_time()
        self._last, self._longest = now, max(self._longest, now - self._last)

    def _report(self) -> None:
        self._measure()
        print(self._longest, flush=True)
        self._longest = 0.0


async def start(node: SignalingNode, *arguments: Any, original: Any = SignalingNode.start, **options: Any) -> None:
    await original(node, *arguments, **options)
    TurnProbe()


if __name__ == "__main__":
    SignalingNode.start = start
    sys.argv = sys.argv[3:]
    runpy.run_module("palaver.cli", run_name="__main__")
