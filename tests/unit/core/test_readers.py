"""Several readers of one member's events."""

import asyncio
import random
from collections.abc import AsyncIterable

import pytest

from harness.suite.waiting import wait_until
from palaver.core import AsyncCluster, BroadcastReceived, Joined, MessageReceived, Stopped, event_log
from unit.core.test_async_cluster import Join
from unit.core.test_async_cluster import join as join

pytestmark = pytest.mark.timeout(120)


async def collect(events: AsyncIterable, into: list, pauses: random.Random | None = None) -> list:
    async for event in events:
        into.append(event)
        for _ in range(pauses.choice([0, 0, 0, 1, 30]) if pauses else 0):
            await asyncio.sleep(0)
    return into


def payloads(events: list) -> list[bytes]:
    return [event.payload for event in events if isinstance(event, BroadcastReceived | MessageReceived)]


async def fill(member: AsyncCluster, count: int) -> list[bytes]:
    sent = [b"%d" % number for number in range(count)]
    for payload in sent:
        await member.send(member.node_id, payload)
    return sent


@pytest.mark.parametrize("seed", range(3))
async def test_tasks_that_start_together_get_the_same_events_at_any_speed(join: Join, seed: int) -> None:
    sender = await join(wait_for_readers=True)
    member = await join(sender, queue=16)
    await fill(member, 3)
    speeds = [None, random.Random(seed), random.Random(-seed - 1)]
    readers = asyncio.gather(*(collect(member, [], pauses) for pauses in speeds))
    sent = [b"broadcast %d" % number for number in range(4 * event_log.MAX_LEAD)]
    for payload in sent:
        await sender.broadcast(payload)
    assert await sender.flush(None) == []
    await member.leave()
    first, *others = await readers
    assert others == [first, first]
    assert Joined() in first and isinstance(first[-1], Stopped)
    assert payloads(first) == [b"0", b"1", b"2", *sent]


async def test_successive_loops_continue_where_the_previous_one_has_stopped(join: Join) -> None:
    member, received = await join(), []
    sent = await fill(member, 9)
    while len(payloads(received)) < len(sent):
        async for event in member:
            received.append(event)
            break
        if len(payloads(received)) < len(sent):
            received.append(await anext(member))
    assert payloads(received) == sent


async def test_idle_reader_holds_up_the_others_with_a_warning_and_loses_nothing(
    join: Join, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    monkeypatch.setattr(event_log, "STALL_SECONDS", 0.01)
    member, fast = await join(), []
    idle, sent = aiter(member), await fill(member, 2 * event_log.MAX_LEAD)
    reading = asyncio.create_task(collect(member, fast))
    await wait_until(lambda: "one that does not read" in caplog.text)
    assert len(fast) == event_log.MAX_LEAD
    late = aiter(member)
    await member.leave()
    assert await asyncio.gather(collect(idle, []), collect(late, [])) == [await reading] * 2
    assert payloads(fast) == sent


@pytest.mark.parametrize("ending", ["dropped", "cancelled", "failed"])
async def test_reader_that_has_ended_holds_up_nobody(join: Join, ending: str) -> None:
    member, received = await join(), []
    reading = asyncio.create_task(collect(member, received))

    async def fail() -> None:
        async for event in member:
            assert not isinstance(event, MessageReceived)

    other = aiter(member) if ending == "dropped" else asyncio.create_task(fail())
    await wait_until(lambda: received)
    if ending == "cancelled":
        other.cancel()
    sent = await fill(member, 2 * event_log.MAX_LEAD)
    if ending == "dropped":
        await wait_until(lambda: len(received) > event_log.MAX_LEAD // 2)
        del other
    await wait_until(lambda: payloads(received) == sent)
    assert ending == "dropped" or other.cancelled() or other.exception()
    reading.cancel()


async def test_anext_of_the_cluster_is_refused_beside_another_reader(join: Join) -> None:
    member, received = await join(), []
    reading = asyncio.create_task(collect(member, received))
    await wait_until(lambda: received)
    with pytest.raises(RuntimeError, match=r"keep `events = aiter\(cluster\)`"):
        await anext(member)
    reading.cancel()
    await member.send(member.node_id, b"next")
    assert await anext(member) == MessageReceived(member.node_id, b"next")
