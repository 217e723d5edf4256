"""The package behaves alike on all supported Pythons, among them 3.11.2 of Debian 12."""

from __future__ import annotations

import asyncio
import re
from contextlib import suppress
from pathlib import Path

import pytest

from palaver.core import AsyncCluster
from palaver.timeouts import timeout_after

PACKAGE = Path(__file__).parents[2] / "python/palaver"


@pytest.mark.parametrize(
    ("construct", "example", "advice"),
    [
        (r"asyncio(\.| import .*)timeout(_at)?\b(?!`)", "asyncio.timeout(1)", "can raise CancelledError before 3.11.3"),
        (r"asyncio(\.| import .*)wait_for\b", "from asyncio import wait_for", "can swallow a cancellation before 3.12"),
        (r"\)(?<![\\(]\))([*+?]|\{[\d,]+\})\+", "(?:a&)*+b", "3.11.2 can miss matches of possessive groups"),
        (r"\(\?>", "(?>a&)b", "3.11.2 can miss matches of atomic groups"),
    ],
    ids=["timeout", "wait_for", "possessive group", "atomic group"],
)
def test_package_uses_no_construct_that_differs_between_pythons(construct: str, example: str, advice: str) -> None:
    assert re.search(construct, example)
    assert [path for path in PACKAGE.rglob("*.py") if re.search(construct, path.read_text("utf-8"))] == [], advice


async def handle_error_of_task_group() -> None:
    """Leave a cancellation on the record of the current task, as Python does before 3.13."""

    async def fail() -> None:
        raise ValueError

    with suppress(ExceptionGroup):
        async with asyncio.TaskGroup() as group:
            group.create_task(fail())


async def never_answer(*_: object) -> bytes:
    return await asyncio.Future()


async def test_request_of_the_core_times_out_after_a_handled_error_of_a_task_group() -> None:
    async def ask(cluster: AsyncCluster) -> None:
        await handle_error_of_task_group()
        await cluster.request(cluster.node_id, b"", timeout=0.01)

    async with AsyncCluster(on_request=never_answer) as cluster:
        with pytest.raises(TimeoutError):
            await asyncio.create_task(ask(cluster))


@pytest.mark.parametrize("seconds", [0, None])
async def test_cancellation_from_outside_is_no_timeout_even_if_both_arrive_together(seconds: float | None) -> None:
    async def wait() -> None:
        await handle_error_of_task_group()
        async with timeout_after(seconds):
            asyncio.get_running_loop().call_soon(task.cancel)
            await never_answer()

    task = asyncio.create_task(wait())
    await asyncio.wait([task])
    assert task.cancelled()
