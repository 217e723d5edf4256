"""Agents in a cluster of real processes, whose workers are killed and frozen again and again.

unit/features/agents/test_agents.py checks the time of a takeover on a simulated clock, and `make soak-agents` measures it.
"""

import asyncio
import random
import signal
import time
from contextlib import AsyncExitStack
from pathlib import Path

import pytest

from harness.clients.agent_worker import Caller, agent_worker, list_workers
from harness.processes.cluster import process_cluster
from harness.services.nats import also_over_nats_for_soak
from harness.suite.waiting import poll_until
from palaver.client import connect

ROOMS = 6
WORKERS = 5


async def test_killed_and_frozen_agents_are_replaced_before_their_sessions_expire(tmp_path: Path) -> None:
    rng = random.Random(1)
    forgiving = ("--set", "agents.max_attempts=100", "--set", "agents.healthy_seconds=0.1")
    # Sessions outlast the wait for the next agent, so only the missing reports of an agent can end its job.
    with process_cluster(tmp_path, "abc", "--set", "rooms.grace_ms=60000", *forgiving) as cluster:
        async with AsyncExitStack() as stack:
            nodes = [node.running for node in cluster.alive]
            await asyncio.to_thread(cluster.nodes["a"].post, "/v1/rooms/agents:counter/open")
            workers = [stack.enter_context(agent_worker(nodes[number % 3].url)) for number in range(WORKERS)]
            # Otherwise the first worker could get all jobs.
            await asyncio.to_thread(poll_until, lambda: len(list_workers(cluster)) == WORKERS)
            callers = []
            for number in range(ROOMS):
                node = nodes[number % 3]
                client = connect(node.url, node.token(f"caller-{number}"))
                await stack.enter_async_context(client)
                await client.join(f"room-{number}")
                callers.append(Caller(client))
                await asyncio.to_thread(cluster.alive[0].post, f"/v1/rooms/room-{number}/agents", {"agent": "counter"})
            for caller in callers:
                await caller.wait_for_message(0)
            for how in 3 * ("killed", "frozen"):
                victim = workers.pop(rng.randrange(len(workers)))
                lost = [caller for caller in callers if caller.messages[-1]["pid"] == victim.pid]
                counts = [len(caller.messages) for caller in lost]
                victim.send_signal(signal.SIGKILL if how == "killed" else signal.SIGSTOP)
                for caller, count in zip(lost, counts, strict=True):
                    agent = await caller.wait_for_message(count)
                    assert agent["pid"] != victim.pid
                workers.append(stack.enter_context(agent_worker(rng.choice(nodes).url)))
                victim.send_signal(signal.SIGCONT)  # a thawed worker must not return to its jobs
            for caller in callers:
                states = [agent["state"] for agent in caller.messages]
                assert states == ["".join(map(str, range(1, n + 1))) for n in range(1, len(states) + 1)]
                assert len(caller.client.room.peers) == 1


@pytest.mark.soak  # combines the loss of an agent with the loss of nodes, as test_failure_table.py does
@also_over_nats_for_soak
async def test_agent_is_replaced_if_its_worker_its_node_and_the_room_owner_node_are_killed_together(
    tmp_path: Path,
    transport: tuple[str, ...],
) -> None:
    with process_cluster(tmp_path, "abc", *transport) as cluster:
        async with AsyncExitStack() as stack:
            caller_node = cluster.nodes["a"].running
            client = connect(caller_node.url, caller_node.token("caller"))
            await stack.enter_async_context(client)
            # Any room that another node than the caller's owns.
            for number in range(100):
                await asyncio.to_thread(cluster.nodes["a"].post, f"/v1/rooms/room-{number}/open")
                (owner,) = await asyncio.to_thread(cluster.owners, f"room-{number}")
                if owner.name != "a":
                    break
            room = f"room-{number}"
            await client.join(room)
            caller = Caller(client)
            victim = stack.enter_context(agent_worker(owner.running.url))
            await asyncio.to_thread(cluster.nodes["a"].post, f"/v1/rooms/{room}/agents", {"agent": "counter"})
            first = await caller.wait_for_message(0)
            assert first["pid"] == victim.pid
            other = stack.enter_context(agent_worker(caller_node.url))
            await asyncio.to_thread(poll_until, lambda: len(list_workers(cluster)) == 2)
            peers = [*client.room.peers]
            owner.process.kill()
            victim.kill()
            began = time.monotonic()
            second = await caller.wait_for_message(1)
            print(f"the room was without an agent for {second['at'] - began:.2f} s")
            assert (second["pid"], second["state"]) == (other.pid, "12")
            assert [*client.room.peers] == peers
