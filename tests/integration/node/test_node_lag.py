"""A node with a stalled event loop temporarily refuses statistics requests, and no others."""

import asyncio
import time

import pytest

from harness.processes.node import running_node

pytestmark = pytest.mark.uvloop


async def test_node_sheds_load_after_an_event_loop_stall_and_recovers() -> None:
    limits = {"shed_lag_ms": 400}
    async with running_node(limits=limits, media={"embedded": False}) as node:
        admission = node.node.plane.admission
        assert admission.shedding == 0
        await asyncio.sleep(0)  # the ticker begins
        time.sleep(1.0)  # the stall itself
        while admission.shedding == 0:
            await asyncio.sleep(0)
        assert node.node.lag.longest > 0.8
        while admission.shedding:
            await asyncio.sleep(0.01)
        assert node.node.lag.seconds <= 0.4
