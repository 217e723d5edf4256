"""No iterator or wait of the asynchronous API keeps other tasks from running, although its next item is always ready."""

import asyncio
import time
from contextlib import suppress

import pytest

from palaver.base.time_slice import SLICE_SECONDS, TimeSlice
from palaver.client.events import Event, EventStream
from palaver.core import AsyncCluster

STEPS = 20


async def echo(origin, payload):
    return payload


async def changes(ada, ben):
    shared, other = await ada.shared_map(), await ben.shared_map()
    for number in range(STEPS):
        other.set(str(number), b"")
    await ben.flush()
    async for key, value in shared.changes():
        other.set(key, value + b"+")
        yield


async def events(ada, ben):
    for _ in range(STEPS):
        await ben.broadcast(b"news")
    await ben.request(ada.node_id, b"")
    async for _ in ada:
        ben.driver.broadcast(b"news")
        yield


async def shards(ada, ben):
    ada.set_tags({"role": "worker"})
    async for gained, _ in ada.shards(["key"], tags={"role": "worker"}):
        ada.set_tags({"role": "idle" if gained else "worker"})
        yield


async def client_events(ada, ben):
    (stream := EventStream()).put(Event("message", {}))
    async for event in stream:
        stream.put(event)
        yield


def repeating(call):
    async def steps(ada, ben):
        while True:
            await call(ada, ben)
            yield

    return steps


LOOPS = {
    "changes": changes,
    "events": events,
    "shards": shards,
    "client events": client_events,
    "broadcast": repeating(lambda ada, ben: ada.broadcast(b"")),
    "send": repeating(lambda ada, ben: ada.send(ben.node_id, b"")),
    "send to itself": repeating(lambda ada, ben: ada.send(ada.node_id, b"")),
    "request": repeating(lambda ada, ben: ada.request(ben.node_id, b"")),
    "request_all": repeating(lambda ada, ben: ada.request_all(b"", tags={"role": "nobody"})),
    "flush": repeating(lambda ada, ben: ada.flush()),
    "shared_map": repeating(lambda ada, ben: ada.shared_map()),
}


def work_for_a_slice():
    end = time.monotonic() + SLICE_SECONDS
    while time.monotonic() <= end:
        pass


@pytest.mark.parametrize("name", LOOPS)
async def test_the_loop_runs_between_slow_steps(name):
    async with AsyncCluster(on_request=echo) as ada, AsyncCluster(seeds=[ada.address], on_request=echo) as ben:
        steps, turns = LOOPS[name](ada, ben), []
        for step in range(STEPS):
            await anext(steps)
            assert len(turns) >= step - 1
            asyncio.get_running_loop().call_soon(turns.append, step)
            work_for_a_slice()
        await steps.aclose()


async def test_a_cancelled_pause_loses_no_change():
    async with AsyncCluster() as ada:
        shared, keys = await ada.shared_map(), []
        for number in range(STEPS):
            shared.set(str(number), b"")
        reader = shared.changes()
        for _ in range(STEPS):
            with suppress(TimeoutError):
                async with asyncio.timeout(0):
                    async for key, _ in reader:
                        keys.append(key)
                        work_for_a_slice()
        assert sorted(keys) == sorted(shared)


async def test_a_task_that_has_waited_is_not_suspended_again():
    time_slice, turns = TimeSlice(), []
    await time_slice.share()
    work_for_a_slice()
    await asyncio.sleep(0)
    asyncio.get_running_loop().call_soon(turns.append, 1)
    await time_slice.share()
    assert not turns
