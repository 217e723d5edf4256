"""Backoff of the Python client between rounds of reconnection attempts."""

import asyncio
import random

import pytest

from palaver.client import ConnectionLost
from palaver.client.node_selector import NodeSelector
from palaver.client.reconnector import BACKOFF_LIMIT_SECONDS, Reconnector


@pytest.mark.parametrize("rounds", [10, 1_025, 1_000_000])
async def test_backoff_stays_within_its_limit_after_a_long_outage(rounds: int) -> None:
    attempts = asyncio.Queue()
    reconnector = Reconnector(NodeSelector("ws://node"), None, attempts.put_nowait, random.Random(1), rounds=rounds)
    opening = asyncio.create_task(reconnector.open(ConnectionLost("gone")))
    attempt = asyncio.create_task(attempts.get())
    await asyncio.wait([opening, attempt], return_when=asyncio.FIRST_COMPLETED)
    assert opening.cancel(), opening.exception()
    assert 1 < (await attempt)["waitSeconds"] <= BACKOFF_LIMIT_SECONDS
