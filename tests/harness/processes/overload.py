"""Forced overload of a node in this process."""

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

import pytest

from harness.processes.node import RunningNode
from harness.suite.waiting import wait_until
from palaver.signaling.admission import OVERLOAD_LIMITS


@asynccontextmanager
async def overloaded(node: RunningNode) -> AsyncIterator[None]:
    """Make all joins wait during the block, because any use of memory counts as too much."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setitem(OVERLOAD_LIMITS, "memory", (0.0, 0.0))
        await wait_until(lambda: node.node.plane.admission.overload, "the node is overloaded")
        yield
