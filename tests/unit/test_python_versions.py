"""The package behaves alike on all supported Pythons, among them 3.11.2 of Debian 12."""

from __future__ import annotations

import ast
import asyncio
import re
from contextlib import suppress
from pathlib import Path

import pytest

from palaver.core import AsyncCluster
from palaver.timeouts import timeout_after

PACKAGE = Path(__file__).parents[2] / "python/palaver"
DIFFERING = {
    "asyncio.timeout": "can raise CancelledError before 3.11.3: use palaver.timeouts",
    "asyncio.timeout_at": "can raise CancelledError before 3.11.3: use palaver.timeouts",
    "asyncio.wait_for": "can swallow a cancellation before 3.12: use palaver.timeouts",
}
POSSESSIVE_GROUP = re.compile(r"(?<![\\(])(?:\)(?:[*+?]|\{[\d,]+\})\+|\(\?>)")
"""Possessive quantifier after a group, or an atomic group. Python 3.11.2 can miss matches of either."""


def differing_constructs(source: str) -> list[str]:
    found = []
    for node in ast.walk(ast.parse(source)):
        if isinstance(node, ast.Attribute) and isinstance(node.value, ast.Name):
            found.append(f"{node.value.id}.{node.attr}")
        elif isinstance(node, ast.ImportFrom):
            found += [f"{node.module}.{alias.name}" for alias in node.names]
        elif isinstance(node, ast.Constant) and isinstance(node.value, str | bytes):
            text = node.value if isinstance(node.value, str) else node.value.decode("latin-1")
            found += POSSESSIVE_GROUP.findall(text)
    return [f"{name} {DIFFERING.get(name, 'is possessive')}" for name in found if name in DIFFERING or name[0] in "()"]


def test_package_uses_no_construct_that_differs_between_pythons() -> None:
    assert len(differing_constructs('asyncio.timeout(1)\nfrom asyncio import wait_for\nrb"(?:a&)*+b"\nr"\\)++"')) == 3
    found = {path: differing_constructs(path.read_text("utf-8")) for path in PACKAGE.rglob("*.py")}
    assert {name: constructs for name, constructs in found.items() if constructs} == {}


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
