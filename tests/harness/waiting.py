"""The timeout of all tests and benchmarks, and the function that waits for a condition.

A timeout only guards against hanging, so one generous value serves everywhere. On a slow machine, or under a profiler, the
environment variable `TEST_TIMEOUT_FACTOR` multiplies the value.
"""

from __future__ import annotations

import asyncio
import inspect
import os
import time
from collections.abc import Callable, Iterator
from typing import Any

TIMEOUT_FACTOR = float(os.environ.get("TEST_TIMEOUT_FACTOR", "1"))
TIMEOUT_SECONDS = 60.0 * TIMEOUT_FACTOR
"""Longest wait for one step, in seconds. An idle machine needs a small fraction of this time."""

SHORTEST_PAUSE_SECONDS = 0.001
LONGEST_PAUSE_SECONDS = 0.1


async def wait_until(condition: Callable[[], Any], what: str = "", seconds: float = TIMEOUT_SECONDS) -> Any:
    """Poll a condition while the event loop runs, and return its first true result. The condition may be asynchronous.

    Raises AssertionError after `seconds`. The error names `what`, or else the source line of the condition.
    """
    pauses = _pauses(condition, what, seconds, asyncio.get_running_loop().time)
    while True:
        result = condition()
        if inspect.isawaitable(result):
            result = await result
        if result:
            return result
        await asyncio.sleep(next(pauses))


def poll_until(condition: Callable[[], Any], what: str = "", seconds: float = TIMEOUT_SECONDS) -> Any:
    """Do the same as `wait_until` in code without an event loop."""
    pauses = _pauses(condition, what, seconds, time.monotonic)
    while not (result := condition()):
        time.sleep(next(pauses))
    return result


def _pauses(condition: Callable[[], Any], what: str, seconds: float, clock: Callable[[], float]) -> Iterator[float]:
    """Yield the pauses between polls, and raise AssertionError at the deadline.

    A pause is a tenth of the time waited so far. Short waits end promptly, and long ones leave the processor to the nodes.
    """
    began = clock()
    while (waited := clock() - began) < seconds:
        yield min(max(waited / 10, SHORTEST_PAUSE_SECONDS), LONGEST_PAUSE_SECONDS)
    code = getattr(condition, "__code__", None)
    place = f"{code.co_filename}:{code.co_firstlineno}" if code else repr(condition)
    raise AssertionError(f"not within {seconds:g} s: {what or place}")
