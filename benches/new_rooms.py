"""Benchmark of how a new room depends on the other nodes: joins while one node is paused, and messages as the cluster grows.

make bench-claims                  # prints the table
make bench-claims ARGS="--write"   # and puts it into docs/benchmarks/
"""

from __future__ import annotations

import asyncio
import io
import random
import signal
import sys
import tempfile
from contextlib import AsyncExitStack, redirect_stdout
from pathlib import Path
from typing import NamedTuple

sys.path.append(str(Path(__file__).parents[1] / "tests"))

from page import Check, Row, Section, check_bars, check_condition, describe_origin, format_ratio, options, report

from harness.cluster import ClusterNode, process_cluster, wait_until_clients_know_all_nodes
from harness.nodes import Cluster
from harness.settings import node_settings
from palaver.client import connect
from palaver.sharing import wire
from palaver.sharing.census import REFRESH_SECONDS


class WorkAmount(NamedTuple):
    processes: str = "abcdefgh"
    """Names of the real nodes, each of which is paused once."""
    joins_per_node: int = 10
    """Number of joins at each running node during one pause."""
    simulated_sizes: tuple[int, int] = (4, 32)
    simulated_seconds: float = REFRESH_SECONDS
    """Duration of a simulation, which includes one periodic round of the census."""


QUICK = WorkAmount("abc", 1, (2, 3), 1.0)
PAUSE_SECONDS = 0.9
"""Length of a pause, which is too short for a takeover."""
ROOMS_PER_NODE_SECOND = 5
WAITING_BARS = 45, 25
MAX_GROWTH = 1.2


async def count_waiting_joins(paused: ClusterNode, homes: list[ClusterNode]) -> int:
    """Join a new room at each of the homes, and return how many joins are unanswered at the end of the pause."""
    async with AsyncExitStack() as stack:
        clients = [
            await stack.enter_async_context(connect(home.running.url, home.running.token(f"guest{number}")))
            for number, home in enumerate(homes)
        ]
        paused.process.send_signal(signal.SIGSTOP)
        try:
            joins = [
                asyncio.create_task(client.join(f"{paused.name}-{number}")) for number, client in enumerate(clients)
            ]
            _, waiting = await asyncio.wait(joins, timeout=PAUSE_SECONDS)
        finally:
            paused.process.send_signal(signal.SIGCONT)
        await asyncio.gather(*joins)
    return len(waiting)


async def measure_pauses(amount: WorkAmount) -> Row:
    waiting = total = 0
    with tempfile.TemporaryDirectory() as folder, process_cluster(Path(folder), amount.processes) as cluster:
        await wait_until_clients_know_all_nodes(cluster)
        for paused in cluster.alive:
            await asyncio.sleep(1.0)  # A node that took its pause for a stall has started a round of the census.
            homes = [node for node in cluster.alive if node is not paused] * amount.joins_per_node
            waiting += await count_waiting_joins(paused, homes)
            total += len(homes)
    percent = 100 * waiting / total
    what = f"new rooms that wait for one paused node of {len(amount.processes)}"
    return Row(what, f"{percent:.0f} % ({waiting} of {total})", check=check_bars(percent, WAITING_BARS))


def messages_per_room(size: int, seconds: float, *, has_census: bool) -> float:
    """Return the messages between simulated nodes for a room that one client joins at a random node and leaves.

    The messages of an idle cluster are subtracted. An idle cluster has no names, and so no rounds of the census.
    """
    cluster = Cluster(*(f"node{number}" for number in range(size)), settings=node_settings())
    if not has_census:
        cluster.nodes["node0"].router.roster.set_status(features=wire.FEATURES - {wire.CENSUS})
    cluster.advance(1.0)
    rng, rooms = random.Random(1), round(size * seconds * ROOMS_PER_NODE_SECOND)
    network = cluster.network
    network.sent_messages = 0
    cluster.advance(seconds)
    idle, network.sent_messages = network.sent_messages, 0
    for number in range(rooms):
        client = cluster.enter_at(rng.choice(cluster.others()), f"guest{number}", f"room{number}")
        client.call("leave")
        client.lose(1000)
        cluster.advance(seconds / rooms)
    return (network.sent_messages - idle) / rooms


def measure_messages(amount: WorkAmount, *, has_census: bool) -> Row:
    small, large = amount.simulated_sizes
    seconds = amount.simulated_seconds if has_census else min(amount.simulated_seconds, 10.0)
    few, many = (messages_per_room(size, seconds, has_census=has_census) for size in (small, large))
    return Row(
        f"messages between {large} nodes for a new room" if has_census else "… if claims ask all members",
        f"{many:.1f}",
        f"{small} nodes: {few:.1f}",
        format_ratio(many / few),
        check_condition(f"≤ {MAX_GROWTH}", many / few <= MAX_GROWTH) if has_census else Check(),
    )


def main() -> int:
    chosen = options("Measure how a new room depends on the other nodes of a cluster.").parse_args()
    amount = QUICK if chosen.quick else WorkAmount()
    with redirect_stdout(io.StringIO()):  # The harness prints the log of each node.
        pauses = asyncio.run(measure_pauses(amount))
    rows = [
        pauses,
        measure_messages(amount, has_census=True),
        measure_messages(amount, has_census=False),
    ]
    return report(Section("claims", describe_origin("bench-claims"), rows), chosen)


if __name__ == "__main__":
    sys.exit(main())
