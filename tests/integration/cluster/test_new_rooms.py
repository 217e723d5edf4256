"""Real nodes complete their census over each kind of link, and then claim new rooms from one member."""

import asyncio
from collections.abc import Callable
from itertools import count
from pathlib import Path

from harness.clients.operator import metrics
from harness.clients.raw_client import connected_client
from harness.processes.cluster import process_cluster
from harness.processes.process import serving_process
from harness.services.nats import nats_server, needs_nats
from harness.suite.waiting import wait_until
from integration.cluster.test_nats_nodes import two_nodes

JOIN_PAUSE_SECONDS = 0.05
"""Time between joins, in seconds, which keeps the client within its rate limit."""
ASKED_ONE = 'palaver_rooms_claims_total{asked="one"}'


async def join_until_each_node_asks_one_member(url: str, token: Callable[[str], str], side_ports: list[str]) -> None:
    async def read_counts() -> list[float]:
        return [(await asyncio.to_thread(metrics, side_port))[ASKED_ONE] for side_port in side_ports]

    async def has_each_count_risen() -> bool:
        name = next(names)
        async with connected_client(url) as client:
            await client.call("join", room=name, token=token(name))
        return all(now > then for now, then in zip(await read_counts(), before, strict=True))

    names, before = map("new-{}".format, count()), await read_counts()
    await wait_until(has_each_count_risen, pause=JOIN_PAUSE_SECONDS)


async def test_new_rooms_ask_one_member_of_a_gossip_cluster(tmp_path: Path) -> None:
    with process_cluster(tmp_path, "ab") as cluster:
        home = cluster.nodes["a"].running
        await join_until_each_node_asks_one_member(home.url, home.token, [node.http for node in cluster.alive])


@needs_nats
async def test_new_rooms_ask_one_member_over_nats(tmp_path: Path) -> None:
    with nats_server(tmp_path) as server:
        async with two_nodes(server) as (a, b):
            await join_until_each_node_asks_one_member(a.url, a.token, [a.http, b.http])


async def test_new_rooms_ask_one_worker(tmp_path: Path) -> None:
    with serving_process(tmp_path, "", "--workers", "2") as node:
        side_ports = [worker["http"] for worker in node.where["workers"]]
        await join_until_each_node_asks_one_member(node.url, node.token, side_ports)
