"""A group of tasks gets a bounded share of each turn of the event loop, however many requests wait."""

import asyncio

import pytest

from palaver.base.net.turn_share import MAX_POLLING, SHARE_SECONDS, TurnShare


@pytest.mark.parametrize(("tasks", "requests"), [(1, 300), (300, 1), (40, 10)])
async def test_protocol_adapters_handle_few_requests_per_loop_iteration_and_serve_all_eventually(
    tasks: int, requests: int
) -> None:
    handled, per_turn = 0, []
    share = TurnShare(clock=lambda: handled * SHARE_SECONDS * 0.3)

    async def client() -> None:
        nonlocal handled
        for _ in range(requests):
            await share.wait()
            handled += 1

    clients = asyncio.gather(*(client() for _ in range(tasks)))
    while not clients.done():
        before = handled
        await asyncio.sleep(0)
        per_turn.append(handled - before)
    assert handled == tasks * requests
    assert max(per_turn) == 4
    assert len(per_turn) < handled, "waiting costs no further turns"


async def test_waiting_tasks_of_lower_rank_go_first_and_cancelled_ones_free_their_places() -> None:
    handled = []
    share = TurnShare(clock=lambda: len(handled) * SHARE_SECONDS)

    async def client(rank: int) -> None:
        await share.wait(rank)
        handled.append(rank)

    tasks = [asyncio.create_task(client(rank)) for rank in [9] * 4 * MAX_POLLING + [5, 1]]
    await asyncio.sleep(0)
    for task in tasks[1 : 2 * MAX_POLLING]:
        task.cancel()
    await asyncio.wait(tasks)
    assert len(handled) == 2 * MAX_POLLING + 3
    assert max(handled.index(1), handled.index(5)) <= MAX_POLLING + 1


@pytest.mark.parametrize("per_turn", [1, 2, 5])
async def test_no_waiting_task_is_overtaken_while_further_ones_keep_arriving(per_turn: int) -> None:
    handled, numbers = [], iter(range(20 * MAX_POLLING))
    share = TurnShare(clock=lambda: len(handled), seconds=per_turn)

    async def client() -> None:
        for number in numbers:
            await share.wait()
            handled.append(number)
            await asyncio.sleep(0)

    await asyncio.gather(*(client() for _ in range(3 * MAX_POLLING)))
    assert handled == sorted(handled)
