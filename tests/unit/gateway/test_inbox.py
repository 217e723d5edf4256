import asyncio

import pytest

from palaver.gateway.inbox import MAX_INBOX_MESSAGES, ClosableQueue, Inbox


async def test_closable_queue_yields_items_in_order_and_none_after_close() -> None:
    queue: ClosableQueue[int] = ClosableQueue()
    queue.put(1)
    queue.put(2)
    queue.close()
    assert [await queue.get() for _ in range(4)] == [1, 2, None, None]


async def test_closable_queue_hands_the_next_item_to_a_waiting_task() -> None:
    queue: ClosableQueue[int] = ClosableQueue()
    taker = asyncio.ensure_future(queue.get())
    await asyncio.sleep(0)
    queue.put(7)
    assert await taker == 7


async def test_closing_a_closable_queue_wakes_all_waiting_tasks() -> None:
    queue: ClosableQueue[int] = ClosableQueue()
    waiting = [asyncio.ensure_future(queue.get()) for _ in range(3)]
    await asyncio.sleep(0)
    queue.put(7)
    queue.close()
    assert await asyncio.gather(*waiting) == [7, None, None]


async def test_closable_queue_loses_no_item_when_a_get_is_cancelled() -> None:
    queue: ClosableQueue[int] = ClosableQueue()
    with pytest.raises(TimeoutError):
        async with asyncio.timeout(0.01):
            await queue.get()
    queue.put(1)
    assert await queue.get() == 1


async def test_connection_inbox_pauses_socket_reads_when_full_and_resumes_when_half_empty() -> None:
    calls: list[str] = []
    inbox = Inbox(lambda: calls.append("pause"), lambda: calls.append("resume"))
    for _ in range(MAX_INBOX_MESSAGES):
        inbox.put(b"x")
    assert calls == ["pause"]
    while len(inbox) > MAX_INBOX_MESSAGES // 2 + 1:
        await inbox.get()
    assert calls == ["pause"]
    await inbox.get()
    assert calls == ["pause", "resume"]
