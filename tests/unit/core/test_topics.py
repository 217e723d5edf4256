"""Broadcasts by topic on loopback. The simulator's `stream_promises` checks their order and completeness under faults."""

import asyncio
from concurrent.futures import ThreadPoolExecutor

import pytest

from harness.suite.waiting import TIMEOUT_SECONDS, poll_until
from palaver.core import (
    ArgumentError,
    AsyncCluster,
    BlockingCluster,
    BroadcastReceived,
    BroadcastsLost,
    StoppedError,
    StreamInterrupted,
    Subscribed,
    Subscription,
)
from unit.core.conftest import CLUSTER
from unit.core.test_async_cluster import LARGEST, Join, read
from unit.core.test_async_cluster import join as join

pytestmark = pytest.mark.timeout(120)


async def take(subscription: Subscription, count: int) -> list[bytes]:
    return [(await anext(subscription)).payload for _ in range(count)]


async def test_each_subscriber_gets_its_topic_in_order_and_other_readers_get_none(join: Join) -> None:
    member = await join()
    sender, longest = await join(member), "ü" * 127 + "x"
    first, second, empty, long, own = *map(member.subscribe, ["a", "a", "", longest]), sender.subscribe("a")
    sent = [b"", LARGEST, *(b"%d" % number for number in range(300))]
    for payload in sent:
        for topic in ("ab", "a", longest):
            await sender.broadcast(bytearray(payload), topic=topic)
    await sender.broadcast(b"empty", topic="")
    assert await sender.flush(None) == []
    await sender.broadcast(b"plain")
    assert [await take(subscription, len(sent)) for subscription in (first, second, long)] == [sent] * 3
    assert await anext(empty) == BroadcastReceived(sender.node_id, False, b"empty")
    assert [(event.payload, event.number) for event in await read(member, BroadcastReceived)] == [(b"plain", 0)]
    assert await sender.leave() and await member.leave()
    assert [event for subscription in (first, second, empty, long, own) async for event in subscription] == []


async def test_newcomer_gets_no_gap_for_earlier_broadcasts_but_the_last_ones_of_a_leaving_sender(join: Join) -> None:
    sender = await join()
    await join(sender)
    await sender.broadcast(b"early", topic="a")
    await sender.flush(None)
    member = await join(sender)
    subscription = member.subscribe("a")
    assert await read(member, Subscribed) == [Subscribed((), ())]
    await sender.broadcast(b"last", topic="a")
    assert await sender.leave()
    assert await take(subscription, 1) == [b"last"]


async def test_unread_events_and_unwanted_topics_do_not_hold_up_a_subscriber(join: Join) -> None:
    member = await join(queue=4)
    sender, subscription = await join(member), member.subscribe("wanted")
    dropped, closed = member.subscribe("other"), member.subscribe("other")
    del dropped
    closed.close()
    for _ in range(40):
        await sender.broadcast(LARGEST, topic="other")
        await sender.broadcast(bytes(4096))
    await sender.broadcast(b"here", topic="wanted")
    assert await take(subscription, 1) == [b"here"]
    assert [event async for event in closed] == []
    await read(member, BroadcastReceived, 40)


async def test_sender_waits_for_a_slow_subscriber(join: Join) -> None:
    member = await join(queue=64)
    sender, subscription = await join(member, wait_for_readers=True), member.subscribe("a")
    sent = [bytes([number]) * len(LARGEST) for number in range(80)]

    async def send_all() -> None:
        for payload in sent:
            await sender.broadcast(payload, topic="a")

    sending = asyncio.create_task(send_all())
    while await sender.flush(0.05) != [member.node_id]:
        pass
    assert not sending.done()
    assert await take(subscription, len(sent)) == sent
    await sending


@pytest.mark.slow
async def test_subscriber_that_never_reads_is_told_of_its_loss_and_the_others_lose_nothing(join: Join) -> None:
    member = await join(queue=4)
    sender, idle, busy = await join(member), member.subscribe("a"), member.subscribe("a")
    sent = [bytes([number]) * 4096 for number in range(40)]
    for payload in sent:
        await sender.broadcast(payload, topic="a")
    assert await take(busy, len(sent)) == sent
    await member.leave()
    *received, lost = [event async for event in idle]
    assert [event.payload for event in received] == sent[: len(received)]
    assert lost == BroadcastsLost(len(sent) - len(received))


async def test_all_subscribers_are_told_of_a_crashed_sender(join: Join) -> None:
    member = await join(settings={"probe_interval": 0.2, "probe_timeout_max": 0.1})
    sender, subscriptions = await join(member), [member.subscribe(topic) for topic in "ab"]
    sender.driver.close()
    for subscription in subscriptions:
        assert isinstance(event := await anext(subscription), StreamInterrupted) and event.origin == sender.node_id
    with pytest.raises(StoppedError, match="closed"):
        sender.subscribe("a")


async def test_invalid_topics_are_refused_with_the_cause() -> None:
    member = AsyncCluster()
    with pytest.raises(StoppedError, match="not been started"):
        member.subscribe("a")
    async with member:
        for topic, error, text in (("ü" * 128, ArgumentError, "at most 255 bytes, not 256"), (b"a", TypeError, "str")):
            with pytest.raises(error, match=text):
                member.subscribe(topic)
            with pytest.raises(error, match=text):
                await member.broadcast(b"", topic=topic)
        with pytest.raises(ArgumentError, match="cannot be urgent"):
            await member.broadcast(b"", topic="a", urgent=True)
        with pytest.raises(ArgumentError, match="at most 65536 bytes, not 65537"):
            await member.broadcast(LARGEST + b"x", topic="a")
        with pytest.raises(TypeError, match="use `async for`"):
            next(member.subscribe("a"))


def test_threads_read_topics_of_a_blocking_cluster_until_they_are_closed_or_the_member_leaves() -> None:
    with ThreadPoolExecutor() as threads, BlockingCluster(cluster=CLUSTER) as member:
        subscriptions, received = [member.subscribe("a") for _ in range(2)], [[], []]
        reads = [
            threads.submit(into.extend, (event.payload for event in subscription))
            for into, subscription in zip(received, subscriptions, strict=True)
        ]
        with BlockingCluster(cluster=CLUSTER, seeds=[member.address], join_timeout=TIMEOUT_SECONDS) as sender:
            sent = [b"%d" % number for number in range(2_000)]
            for payload in sent:
                sender.broadcast(payload, topic="a")
        poll_until(lambda: received == [sent, sent])
        subscriptions[0].close()
        reads[0].result(TIMEOUT_SECONDS)
        assert not reads[1].done()
        member.leave()
        reads[1].result(TIMEOUT_SECONDS)
