"""Event loop with virtual time and real sockets. When nothing else is pending, its clock jumps to the next timer."""

import asyncio
import selectors
from collections.abc import Callable, Coroutine
from typing import Any, Final

from harness.suite.delays import without_delays

SETTLE_SECONDS: Final = 0.005
"""Real time in seconds to wait for data on loopback before the clock jumps. A longer time only makes tests slower."""


class _SettlingSelector(selectors.DefaultSelector):
    """Selector that advances the virtual time instead of waiting for a timer."""

    skipped = 0.0

    def select(self, timeout: float | None = None) -> list[tuple[selectors.SelectorKey, int]]:
        if timeout is None or timeout <= 0:
            return super().select(timeout)
        events = super().select(SETTLE_SECONDS)
        if not events:
            self.skipped += timeout
        return events


class SkippedTime(asyncio.SelectorEventLoop):
    """Event loop in which an hour takes a moment. Sockets and signals are real, and `time()` is virtual.

    Only for code that uses the clock of the loop and no other threads, because the clock does not wait for threads.
    The functions for an executor, such as `getaddrinfo`, therefore run in the thread of the loop.
    """

    def __init__(self) -> None:
        self._settling = _SettlingSelector()
        super().__init__(self._settling)

    def time(self) -> float:
        return self._settling.skipped

    def run_in_executor(self, executor: object, function: Callable[..., Any], *arguments: Any) -> asyncio.Future[Any]:
        future = self.create_future()
        try:
            future.set_result(function(*arguments))
        except Exception as error:
            future.set_exception(error)
        return future


def run(scene: Coroutine[Any, Any, None]) -> None:
    """Run a coroutine on such a loop."""
    with without_delays(), asyncio.Runner(loop_factory=SkippedTime) as runner:
        runner.run(scene)
