"""Detection of a worker with a stalled event loop."""

import asyncio
import time

import pytest

from palaver.cli.service_manager import SystemdNotifier
from palaver.cli.workers import MAX_MISSED_MESSAGES, WorkerWatchdog

TICK = 0.05


@pytest.fixture
def watch() -> WorkerWatchdog:
    return WorkerWatchdog(TICK)


async def test_supervisor_measures_a_worker_stall_from_the_last_heartbeat(watch: WorkerWatchdog) -> None:
    beats = asyncio.create_task(SystemdNotifier(watch.environ).send_heartbeat(str))
    silence = asyncio.create_task(watch.wait_for_stall())
    await asyncio.wait({silence}, timeout=2 * MAX_MISSED_MESSAGES * TICK)
    assert not silence.done()
    beats.cancel()
    ended = time.monotonic()
    await silence
    assert time.monotonic() - ended >= (MAX_MISSED_MESSAGES - 1) * TICK
    watch.close()


async def test_supervisor_does_not_take_a_stall_of_the_whole_machine_for_a_worker_stall(watch: WorkerWatchdog) -> None:
    silence = asyncio.create_task(watch.wait_for_stall())
    await asyncio.sleep(0)
    time.sleep(2 * MAX_MISSED_MESSAGES * TICK)  # all processes stand, this one too
    beats = asyncio.create_task(SystemdNotifier(watch.environ).send_heartbeat(str))
    await asyncio.wait({silence}, timeout=MAX_MISSED_MESSAGES * TICK)
    assert not silence.done()
    for each in (beats, silence):
        each.cancel()
    watch.close()
