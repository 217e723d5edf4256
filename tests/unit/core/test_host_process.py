"""Cluster members follow their process through forks, signals and its exit. Each program joins a member of the test."""

from __future__ import annotations

import asyncio
import secrets
import textwrap
from collections.abc import AsyncIterator
from pathlib import Path

import pytest

from harness.manual import run_example
from harness.waiting import TIMEOUT_SECONDS
from palaver.core import AsyncCluster, BroadcastReceived

SECRET = secrets.token_hex(32)
PRELUDE = f"""
import asyncio, atexit, multiprocessing, os, signal, subprocess, sys, threading
from palaver.core import *
OPTIONS = dict(seeds=sys.argv[1:], secret="{SECRET}", join_timeout=None)
"""

pytestmark = pytest.mark.timeout(120)


@pytest.fixture
async def observer() -> AsyncIterator[AsyncCluster]:
    async with AsyncCluster(secret=SECRET) as member:
        yield member


async def run(program: str, observer: AsyncCluster, folder: Path) -> list[str]:
    """Run a program, which must end without errors or warnings, and return the words of its output."""
    async with run_example(PRELUDE + textwrap.dedent(program), observer.address, folder=folder) as process:
        output, errors = await asyncio.wait_for(process.communicate(), TIMEOUT_SECONDS)
    assert (process.returncode, errors.decode()) == (0, "")
    return output.decode().split()


async def check_departures(observer: AsyncCluster, ids: list[str]) -> None:
    """Check that exactly these members have joined, and that each has broadcast once and left."""
    assert len(set(ids)) == len(ids)
    senders = []
    async with asyncio.timeout(TIMEOUT_SECONDS):
        while len(senders) < len(ids) or observer.peers():
            if isinstance(event := await anext(observer), BroadcastReceived):
                senders.append(event.origin)
    assert sorted(senders) == sorted(ids)
    statuses = {member.node_id: member.status for member in observer.members()}
    assert statuses == {observer.node_id: "alive", **dict.fromkeys(ids, "left")}


async def test_async_cluster_has_a_new_key_in_each_child_and_at_each_start(
    observer: AsyncCluster, tmp_path: Path
) -> None:
    program = """
        cluster = AsyncCluster(**OPTIONS)

        async def work(expected_id=None):
            async with cluster:
                assert expected_id in (None, cluster.node_id)
                print(cluster.node_id)
                await cluster.broadcast(b"")

        def fork(child):
            if not (pid := os.fork()):
                child()
                sys.exit()
            assert os.waitpid(pid, 0)[1] == 0

        first_id = cluster.node_id
        fork(lambda: asyncio.run(work()))
        fork(lambda: asyncio.run(work(cluster.driver.node_id)))
        asyncio.run(work(first_id))
        asyncio.run(work())
    """
    ids = await run(program, observer, tmp_path)
    assert len(ids) == 4
    await check_departures(observer, ids)


async def test_async_cluster_leaves_from_a_thread_and_from_atexit_at_interpreter_shutdown(
    observer: AsyncCluster, tmp_path: Path
) -> None:
    program = """
        async def work():
            async with AsyncCluster("localhost:0", **OPTIONS) as cluster:
                print(cluster.node_id)
                await cluster.broadcast(b"")

        threading.Thread(target=lambda: (threading.main_thread().join(), asyncio.run(work()))).start()
        atexit.register(lambda: asyncio.run(work()))
    """
    ids = await run(program, observer, tmp_path)
    assert len(ids) == 2
    await check_departures(observer, ids)
