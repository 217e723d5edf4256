"""watch_tasks: observation of the tasks that a third-party coroutine spawns."""

import asyncio
from typing import Any

from palaver.rtc.connection import Task, watch_tasks


async def _nothing() -> None:
    await asyncio.sleep(0)


async def _leaves_one_behind() -> None:
    await asyncio.sleep(0)
    asyncio.ensure_future(_has_a_child())  # noqa: RUF006 (to leave it behind is the point)


async def _has_a_child() -> None:
    await asyncio.create_task(_nothing(), name="grandchild")


async def test_asyncio_task_watcher_sees_a_spawned_task_before_it_runs_but_not_its_subtasks() -> None:
    seen: list[Task] = []
    with watch_tasks(seen.append):
        await _leaves_one_behind()
    assert len(seen) == 1
    assert not seen[0].done()
    await seen[0]
    assert len(seen) == 1


async def test_asyncio_task_watcher_ignores_tasks_spawned_by_other_tasks() -> None:
    seen: list[Task] = []

    async def other() -> None:
        await asyncio.create_task(_nothing())

    outside = asyncio.create_task(other())
    with watch_tasks(seen.append):
        await asyncio.sleep(0)
        await asyncio.sleep(0)
    await outside
    await asyncio.create_task(_nothing())
    assert seen == []


async def test_asyncio_task_watcher_keeps_the_existing_task_factory_and_wraps_it_only_once() -> None:
    loop = asyncio.get_running_loop()
    made: list[asyncio.Task[Any]] = []

    def factory(loop: asyncio.AbstractEventLoop, coro: Any, **options: Any) -> asyncio.Task[Any]:
        made.append(asyncio.Task(coro, loop=loop, **options))
        return made[-1]

    loop.set_task_factory(factory)
    seen: list[Task] = []
    with watch_tasks(seen.append):
        wrapped = loop.get_task_factory()
        with watch_tasks(seen.append):
            assert loop.get_task_factory() is wrapped
            task = asyncio.create_task(_nothing())
    assert seen == made == [task]
    await task
