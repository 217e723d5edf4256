"""A large room in a cluster with a node of release 0.2, whose owner is killed while messages are on their way.

    pytest tests/soak/upgrade_rooms.py

The test is not part of `make test-all`, because building the earlier release takes minutes.
"""

from __future__ import annotations

import asyncio
from contextlib import AsyncExitStack
from itertools import count
from pathlib import Path

import pytest

from harness.cluster import ProcessCluster, poll_until, process_cluster, wait_until_clients_know_all_nodes
from harness.earlier_release import earlier_python
from harness.media import eventually
from palaver.client import Client, connect

RELEASE_0_2 = "f638f1e6"
PEOPLE = 240
"""Number of participants besides the host, enough for an audience that gets batches."""
LISTED = 5
MESSAGES = 40
SETTINGS = "[limits]\naddress_factor = 1000\n"

pytestmark = pytest.mark.timeout(1_800)


def open_room(cluster: ProcessCluster, owner: str, successor: str) -> str:
    """Open rooms until one has this owner and this successor, and return its name."""
    node = cluster.nodes["a"]
    for room in map("hall-{}".format, count()):
        node.post(f"/v1/rooms/{room}/open")
        view = poll_until(lambda room=room: "successor" in (view := node.get(f"/v1/rooms/{room}")) and view)
        if (view["node"]["name"], view["successor"]["name"]) == (owner, successor):
            return room
    raise AssertionError("the names never end")


@pytest.mark.parametrize(
    ("owner", "successor", "has_audience"), [("a", "b", True), ("a", "c", False), ("c", "a", False)]
)
async def test_nobody_misses_a_message(tmp_path: Path, owner: str, successor: str, has_audience: bool) -> None:
    earlier = earlier_python(RELEASE_0_2)
    with process_cluster(tmp_path) as cluster:
        for name in "ab":
            cluster.start(name, "--set", f"rooms.listed_peers={LISTED}", more=SETTINGS)
        cluster.start("c", more=SETTINGS, python=earlier)
        await wait_until_clients_know_all_nodes(cluster)
        room = open_room(cluster, owner, successor)
        async with AsyncExitStack() as stack:

            async def join(name: str, identity: str, role: str = "participant") -> Client:
                node = cluster.nodes[name].running
                client = await stack.enter_async_context(connect(node.url, node.token(identity, role=role)))
                await client.join(room)
                return client

            host = await join(successor, "host", role="owner")
            received: list[list[int]] = []
            for number in range(PEOPLE):
                received.append(numbers := [])
                guest = await join("abc"[number % 3], f"guest-{number}")
                guest.on("message", lambda event, numbers=numbers: numbers.append(event["data"]))
            assert len(guest.room.peers) == (LISTED if has_audience else PEOPLE)

            for number in range(MESSAGES):
                await host.say(number, topic="chat")
                if number == MESSAGES // 2:
                    cluster.nodes[owner].process.kill()
                await asyncio.sleep(0.05)  # keeps the host below its rate limit
            await eventually(lambda: all(len(numbers) >= MESSAGES for numbers in received), "all messages arrive", 90)
            assert received == [[*range(MESSAGES)]] * PEOPLE
