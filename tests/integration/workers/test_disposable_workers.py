"""Clusters of real worker processes that are killed and replaced, with the default timeouts."""

import asyncio
import secrets
import sys
from contextlib import AsyncExitStack

import pytest

from harness.suite.waiting import wait_until
from palaver.core import AsyncCluster, PartitionSuspected

pytestmark = pytest.mark.soak

WORKER = """
import asyncio, sys
from palaver.core import AsyncCluster

async def answer(origin, payload):
    return b"here"

async def main():
    async with AsyncCluster(sys.argv[1], seeds=[sys.argv[2]], cluster=sys.argv[3], on_request=answer) as cluster:
        print(cluster.node_id, cluster.address, flush=True)
        async for event in cluster:
            pass

asyncio.run(main())
"""
WORKERS = 3
KILLS = 20


async def answer(origin, payload):
    return b"here"


async def kill(process):
    if process.returncode is None:
        process.kill()
    await process.wait()


@pytest.mark.parametrize("keeps_port", [False, True], ids=["new ports", "same ports"])
async def test_workers_killed_in_a_crash_loop_are_absent_from_request_all_flush_and_leave(keeps_port):
    name = secrets.token_hex(8)
    # On a loopback address of its own, no other test takes the port of a killed worker.
    host = ".".join(map(str, (127, *(1 + secrets.randbelow(254) for _ in range(3)))))
    async with AsyncExitStack() as stack:
        seed = await stack.enter_async_context(AsyncCluster(cluster=name, on_request=answer))

        async def start_worker(bind):
            arguments = ("-c", WORKER, bind, seed.address, name)
            process = await asyncio.create_subprocess_exec(sys.executable, *arguments, stdout=asyncio.subprocess.PIPE)
            stack.push_async_callback(kill, process)
            node_id, address = (await process.stdout.readline()).decode().split()
            return process, node_id, address

        workers = [await start_worker(f"{host}:0") for _ in range(WORKERS)]
        for _ in range(KILLS):
            process, _, address = workers.pop(0)
            await kill(process)
            workers.append(await start_worker(address if keeps_port else f"{host}:0"))

        # The latest member has seen none of the failures itself.
        latest = await stack.enter_async_context(AsyncCluster(seeds=[seed.address], cluster=name, on_request=answer))
        running = {seed.node_id, latest.node_id, *(node_id for _, node_id, _ in workers)}

        def statuses(cluster):
            return {member.node_id: member.status for member in cluster.members() if member.status != "dead"}

        expected = dict.fromkeys(running, "alive")
        await wait_until(lambda: statuses(seed) == statuses(latest) == expected, "the deaths")
        for cluster in (seed, latest):
            assert await cluster.request_all(b"who") == dict.fromkeys(running, b"here")
            await cluster.broadcast(b"news")
            assert await cluster.flush() == []
        for cluster in (latest, seed):
            assert await cluster.leave()
            assert [event async for event in cluster if isinstance(event, PartitionSuspected)] == []
