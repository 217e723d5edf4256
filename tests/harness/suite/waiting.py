"""The timeout of all tests and benchmarks, and the functions that wait for a condition or a file.

A timeout only guards against hanging, so one generous value serves everywhere. On a slow machine, or under a profiler, the
environment variable `TEST_TIMEOUT_FACTOR` multiplies the value. A test that must finish before a timer of the product keeps a
limit of its own, and says why.
"""

import asyncio
import inspect
import os
import select
import time
from collections.abc import Callable
from typing import Any

TIMEOUT_FACTOR = float(os.environ.get("TEST_TIMEOUT_FACTOR", "1"))
TIMEOUT_SECONDS = 60.0 * TIMEOUT_FACTOR
"""Longest wait for one step, in seconds. An idle machine needs a small fraction of this time."""

MEMORY_PAUSES = (0.001, 0.01)
"""Shortest and longest pause between polls of a condition that only reads memory, in seconds."""
REQUEST_PAUSES = (0.02, 0.1)
"""Shortest and longest pause between polls of a condition that may send requests or run commands, in seconds."""

Condition = Callable[[], Any]
Description = str | Callable[[], str]
"""Text for the error of a wait that times out, or a function that returns the text at that moment."""


async def wait_until(
    condition: Condition, what: Description = "", seconds: float = TIMEOUT_SECONDS, *, pause: float | None = None
) -> Any:
    """Poll a condition while the event loop runs, and return its first true result. The condition may be asynchronous.

    `pause` is a fixed time between polls in seconds, for a condition that is rate-limited or has side effects.
    Raises AssertionError after `seconds`, even if an asynchronous condition hangs. The error names `what`, or else the source
    line of the condition.
    """
    clock = asyncio.get_running_loop().time
    began = clock()
    while True:
        result, limits = condition(), MEMORY_PAUSES
        if inspect.isawaitable(result):
            limits = REQUEST_PAUSES
            try:
                async with asyncio.timeout_at(began + seconds) as timeout:
                    result = await result
            except TimeoutError as error:
                if not timeout.expired():
                    raise
                raise _timeout_error(condition, what, seconds) from error
        if result:
            return result
        if (waited := clock() - began) >= seconds:
            raise _timeout_error(condition, what, seconds)
        await asyncio.sleep(_growing_pause(waited, *limits) if pause is None else pause)


def poll_until(
    condition: Condition, what: Description = "", seconds: float = TIMEOUT_SECONDS, *, pause: float | None = None
) -> Any:
    """Do the same as `wait_until` in code without an event loop. A condition that can block needs a timeout of its own."""
    began = time.monotonic()
    while not (result := condition()):
        if (waited := time.monotonic() - began) >= seconds:
            raise _timeout_error(condition, what, seconds)
        time.sleep(_growing_pause(waited, *REQUEST_PAUSES) if pause is None else pause)
    return result


def is_readable(*files: Any, within: float = TIMEOUT_SECONDS) -> bool:
    """Wait up to `within` seconds, and return whether any of the files or descriptors can be read."""
    return _is_ready(files, select.POLLIN, within)


def is_writable(*files: Any, within: float = TIMEOUT_SECONDS) -> bool:
    """Wait up to `within` seconds, and return whether any of the files or descriptors can be written."""
    return _is_ready(files, select.POLLOUT, within)


def _is_ready(files: tuple[Any, ...], event: int, seconds: float) -> bool:
    poller = select.poll()
    for file in files:
        poller.register(file, event)
    ready = poller.poll(seconds * 1000)
    assert not any(events & select.POLLNVAL for _, events in ready), f"one of these files is closed: {files}"
    return bool(ready)


def _growing_pause(waited: float, shortest: float, longest: float) -> float:
    """Return a tenth of the time waited so far. Short waits end promptly, and long ones leave the processor to the nodes."""
    return min(max(waited / 10, shortest), longest)


def _timeout_error(condition: Condition, what: Description, seconds: float) -> AssertionError:
    code = getattr(condition, "__code__", None)
    place = f"{code.co_filename}:{code.co_firstlineno}" if code else repr(condition)
    return AssertionError(f"not within {seconds:g} s: {what() if callable(what) else what or place}")
