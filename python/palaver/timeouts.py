"""Timeouts that raise TimeoutError on every supported Python. The package uses them in place of those of asyncio.

Before Python 3.11.3, and so on Debian 12, `asyncio.timeout` raises CancelledError in a task with an earlier cancellation on
record (CPython's issue 102780). Handling the error of a TaskGroup can leave such a record.
"""

from __future__ import annotations

import asyncio
import sys
from types import TracebackType
from typing import Final, Self


class _CountingTimeout(asyncio.Timeout):  # type: ignore[misc]  # only type checkers treat the class as final
    """Timeout that ignores the cancellations which its task had before the block."""

    async def __aenter__(self) -> Self:
        self._earlier_cancellations = _cancellations()
        await super().__aenter__()
        return self

    async def __aexit__(
        self, kind: type[BaseException] | None, error: BaseException | None, traceback: TracebackType | None
    ) -> None:
        await super().__aexit__(kind, error, traceback)
        if kind is asyncio.CancelledError and self.expired() and _cancellations() <= self._earlier_cancellations:
            raise TimeoutError from error


_Timeout: Final = asyncio.Timeout if sys.version_info >= (3, 11, 3) else _CountingTimeout


def _cancellations() -> int:
    task = asyncio.current_task()
    return 0 if task is None else task.cancelling()


def timeout_after(seconds: float | None) -> asyncio.Timeout:
    """Return a context manager that ends its block with TimeoutError after `seconds`, or never for None."""
    return _Timeout(None if seconds is None else asyncio.get_running_loop().time() + seconds)


def timeout_at(deadline: float | None) -> asyncio.Timeout:
    """Return a context manager that ends its block with TimeoutError at a time of the event loop's clock, or never for None."""
    return _Timeout(deadline)
