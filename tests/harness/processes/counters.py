"""Assertions about counters and metrics, which wait for the expected values.

A thread or process updates its counters after it has acted, so a test can see an effect before the effect is counted.
"""

import asyncio
import inspect
from collections import Counter
from collections.abc import Awaitable, Callable, Mapping
from dataclasses import dataclass
from typing import Any

from harness.clients.operator import metrics
from harness.suite.waiting import TIMEOUT_SECONDS, wait_until

Counters = Mapping[Any, Any]


@dataclass(eq=False)
class Above:
    """Expected value that equals every greater number."""

    limit: float

    def __eq__(self, value: object) -> bool:
        return isinstance(value, int | float) and value > self.limit


async def assert_counters(
    read: Callable[[], Counters | Awaitable[Counters]], expected: Counters, seconds: float = TIMEOUT_SECONDS
) -> Counters:
    """Wait until one reading has all expected values, and return that reading. The error shows the last values."""
    reading: Counters = {}

    def selected() -> Counters:
        return {name: reading.get(name) for name in expected}

    async def has_values() -> bool:
        nonlocal reading
        result = read()
        reading = await result if inspect.isawaitable(result) else result
        return selected() == expected

    await wait_until(has_values, lambda: f"the counters are {expected}, and not {selected()}", seconds)
    return reading


async def assert_metrics(side_ports: str | list[str], expected: Counters) -> Counters:
    """Apply `assert_counters` to the metrics of one side port, or to the sums of several."""

    def read() -> Counters:
        sums: Counter[str] = Counter()
        for side_port in [side_ports] if isinstance(side_ports, str) else side_ports:
            sums.update(metrics(side_port))
        return dict(sums)

    return await assert_counters(lambda: asyncio.to_thread(read), expected)
