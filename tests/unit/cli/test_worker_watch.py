"""A worker whose loop stands still is missed, and one that was slow once is not."""

from __future__ import annotations

import asyncio
import time

import pytest

from palaver.cli.service_manager import SystemdNotifier
from palaver.cli.workers import MAX_MISSED_MESSAGES, WorkerWatchdog

TICK = 0.05


@pytest.fixture
def watch() -> WorkerWatchdog:
    return WorkerWatchdog(TICK)


async def test_silence_is_that_after_the_last_beat(watch: WorkerWatchdog) -> None:
    beats = asyncio.create_task(SystemdNotifier(watch.environ).send_heartbeat(str))
    silence = asyncio.create_task(watch.wait_for_stall())
    await asyncio.wait({silence}, timeout=2 * MAX_MISSED_MESSAGES * TICK)
    assert not silence.done()
    beats.cancel()
    ended = time.monotonic()
    await silence
    assert time.monotonic() - ended >= (MAX_MISSED_MESSAGES - 1) * TICK
    watch.close()


async def test_a_machine_that_stood_still_is_no_silence(watch: WorkerWatchdog) -> None:
    silence = asyncio.create_task(watch.wait_for_stall())
    await asyncio.sleep(0)
    time.sleep(2 * MAX_MISSED_MESSAGES * TICK)  # all processes stand, this one too
    beats = asyncio.create_task(SystemdNotifier(watch.environ).send_heartbeat(str))
    await asyncio.wait({silence}, timeout=MAX_MISSED_MESSAGES * TICK)
    assert not silence.done()
    for each in (beats, silence):
        each.cancel()
    watch.close()
