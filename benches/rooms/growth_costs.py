"""Benchmark of how a member's cost grows with the cluster, in bytes and messages. It measures no times.

make bench-growth                       # prints the table
make bench-growth ARGS="--only stop"    # only the simulated stop of a machine
"""

import io
import logging
import sys
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, redirect_stdout
from pathlib import Path
from statistics import median
from tempfile import TemporaryDirectory
from typing import Final, NamedTuple

from benches.common.page import Row, add_part_options, options, print_results, row_with_verdict
from benches.program import WorkMissing
from harness.clients.operator import ask, metrics
from harness.livekit.server_api import server_token
from harness.processes.cluster import ClusterNode, open_room_at, process_cluster
from harness.simulation.machine_stop import Machines

SENT_BYTES: Final = ("palaver_links_sent_bytes", "palaver_cluster_sent_bytes")
"""Prefixes of the metrics of links and of gossip."""
LIST_CALLS: Final = 20


class Sizes(NamedTuple):
    rooms: tuple[int, int] = 1000, 8000
    nodes: tuple[int, int] = 8, 32
    idle_seconds: float = 10.0
    machines: int = 10
    workers: int = 16


@contextmanager
def real_nodes(count: int) -> Iterator[list[ClusterNode]]:
    logs = redirect_stdout(io.StringIO())  # each node prints its log at its end
    flags = "--set", "media.embedded=false", "--set", "doors.livekit=true"
    with TemporaryDirectory(prefix="palaver-") as folder, logs, process_cluster(Path(folder), "", *flags) as cluster:
        cluster.start_all(f"node-{number}" for number in range(count))
        yield cluster.alive


def total(node: ClusterNode, *prefixes: str) -> float:
    return sum(value for name, value in metrics(node.http).items() if name.startswith(prefixes))


def bytes_of_list(node: ClusterNode, names: list[str], expected: int, calls: int) -> float:
    """Return the bytes that a node receives from the others for one call of ListRooms."""
    url = node.running.url.replace("ws", "http", 1).removesuffix("/v1")
    headers = {"Authorization": f"Bearer {server_token(roomList=True)}"}
    before = total(node, "palaver_links_received_bytes")
    for _ in range(calls):
        answer = ask(url, "/twirp/livekit.RoomService/ListRooms", "POST", {"names": names}, headers)
        if len(answer.json.get("rooms", ())) != expected:
            raise WorkMissing(f"ListRooms has not returned {expected} rooms: {answer.text[:200]}")
    return (total(node, "palaver_links_received_bytes") - before) / calls


def measure_list(sizes: Sizes) -> Iterator[Row]:
    named, full = [], []
    with real_nodes(3) as (asked, owner, _), ThreadPoolExecutor(8) as pool:
        room = open_room_at(owner)
        for count in sizes.rooms:
            numbers = range(asked.get("/v1/rooms?cluster=true")["total"], count)
            list(pool.map(lambda number: asked.post(f"/v1/rooms/room-{number}/open", {"waitS": 600}), numbers))
            # The least of three has no round of the census.
            named.append(min(bytes_of_list(asked, [room], 1, LIST_CALLS) for _ in range(3)))
            full.append(min(bytes_of_list(asked, [], count, 1) for _ in range(3)) / count)
    for what, (few, many) in {"for one name": named, "for each room of a full list": full}.items():
        label = f"bytes of ListRooms {what}, {sizes.rooms[1]:,} rooms ÷ {sizes.rooms[0]:,}"
        yield row_with_verdict(label, many / few, ".2f", 1.5, 1.5, f" ({many:,.0f} ÷ {few:,.0f})")


def idle_rate(count: int, seconds: float) -> float:
    """Return the bytes that a member sends each second, as the median of three members."""
    with real_nodes(count) as nodes:
        time.sleep(3 * seconds)  # members announce their load until its average has forgotten the start
        starts = [(node, total(node, *SENT_BYTES), time.monotonic()) for node in nodes[-3:]]
        time.sleep(seconds)
        return median((total(node, *SENT_BYTES) - sent) / (time.monotonic() - at) for node, sent, at in starts)


def measure_idle(sizes: Sizes) -> Iterator[Row]:
    few, many = (idle_rate(count, sizes.idle_seconds) for count in sizes.nodes)
    label = f"idle bytes of a member each second, {sizes.nodes[1]} nodes ÷ {sizes.nodes[0]}"
    yield row_with_verdict(label, many / few, ".2f", 1.5, 1, f" ({many:,.0f} ÷ {few:,.0f})")


def measure_stop(sizes: Sizes) -> Iterator[Row]:
    logging.disable(logging.WARNING)
    cluster, rooms = Machines(sizes.machines, sizes.workers), sizes.machines * sizes.workers
    cluster.open_rooms(rooms)
    cluster.stop_machine()
    if cluster.room_count != rooms:
        raise WorkMissing(f"{cluster.room_count} of {rooms} rooms have outlasted the stop")
    counts = cluster.take_counts()
    cluster.complete_census()
    counts.update({kind: count for kind, count in cluster.take_counts().items() if kind.startswith("Census")})
    label = (
        f"simulated messages when one of {sizes.machines} machines of {sizes.workers} workers stops, with {rooms} rooms"
    )
    yield row_with_verdict(label, counts.total(), ",", 50_000, 50_000)
    census = sum(count for kind, count in counts.items() if kind.startswith("Census"))
    yield Row("of these, the next round of the census", f"{census:,}")


PARTS: Final = {"list": measure_list, "idle": measure_idle, "stop": measure_stop}


def main() -> int:
    parser = options("Count how the cost of lists, idle links and stops grows with a cluster.", has_table=False)
    add_part_options(parser, PARTS, [*PARTS])
    chosen = parser.parse_args()
    sizes = Sizes(rooms=(30, 60), nodes=(2, 3), idle_seconds=0.5, machines=4, workers=3) if chosen.quick else Sizes()
    return print_results([row for part in chosen.parts for row in PARTS[part](sizes)], chosen)


if __name__ == "__main__":
    sys.exit(main())
