"""Benchmark of what the history of a room or cluster costs: replicated bytes, writes and memory. It measures no times.

make bench-records                                    # prints the table
make bench-records EARLIER=../old/.venv/bin/python    # adds an earlier release
"""

import asyncio
import io
import re
import sqlite3
import sys
import time
from collections.abc import Callable
from contextlib import closing, redirect_stdout
from pathlib import Path
from statistics import median
from tempfile import TemporaryDirectory
from typing import Final, NamedTuple

import msgspec

from benches.common.page import Row, add_part_options, check_bars, options, print_results
from benches.program import WorkMissing
from harness.clients.operator import ADMIN_SETTINGS, ask, metrics
from harness.inputs.old_records import session_ends, store_entries
from harness.processes.cluster import ClusterNode, ProcessCluster, open_room_at, process_cluster
from harness.processes.process import TOLERATES_STALLS, serving_process
from harness.suite.waiting import poll_until
from palaver.client import connect

SETTLE_SECONDS: Final = 1.0
"""Time within which all workers have written a record, in seconds."""
FETCH_SECONDS: Final = 300.0
TRACE_TRANSACTIONS: Final = """
import sqlite3

def trace(statement):
    if statement == "BEGIN IMMEDIATE":
        with open(__file__ + ".count", "a") as file:
            file.write(".")

def connect(path, *arguments, connect=sqlite3.connect, **options):
    database = connect(path, *arguments, **options)
    if str(path).endswith("rulings.sqlite"):
        database.set_trace_callback(trace)
    return database

sqlite3.connect = connect
"""
"""Module `sitecustomize` that appends a byte to a file for each write transaction on the records, also for an empty one."""


class Sizes(NamedTuple):
    attributes: int = 800
    records: int = 99_000
    workers: int = 16


class Lab(NamedTuple):
    """Empty cluster for one measurement of one release."""

    cluster: ProcessCluster
    python: str
    sizes: Sizes

    def start(self, name: str, *, forms: bool = True) -> ClusterNode:
        return self.cluster.start(name, join=True, forms=forms, python=self.python, **TOLERATES_STALLS)

    def store_records(self, name: str) -> int:
        """Give a node that does not run ended records, and return their size in bytes."""
        entries = session_ends(self.sizes.records, time.time())
        store_entries(self.cluster.directory / name / "state", entries)
        return sum(len(msgspec.msgpack.encode(entry)) for entry in entries)

    def fetch_records(self, name: str) -> ClusterNode:
        """Start a new node, and wait until all records are on its disk."""
        node = self.start(name, forms=False)
        with closing(sqlite3.connect(self.cluster.directory / name / "state/rulings.sqlite")) as file:
            query = "SELECT coalesce(max(number), 0) FROM entries"
            poll_until(lambda: file.execute(query).fetchall()[0][0] >= self.sizes.records, seconds=FETCH_SECONDS)
        return node


def process_figure(node: ClusterNode, file: str, name: str) -> int:
    return int(re.findall(rf"^{name}:\s*(\d+)", Path(f"/proc/{node.process.pid}/{file}").read_text(), re.MULTILINE)[0])


def measure_attribute(lab: Lab) -> float:
    owner, _ = lab.start("owner"), lab.start("successor")
    path = f"/v1/rooms/{open_room_at(owner)}"

    def sent_bytes() -> float:
        return sum(value for name, value in metrics(owner.http).items() if name.startswith("palaver_links_sent_bytes"))

    def cost(value: int) -> float:
        before = sent_bytes()
        owner.patch(path, {"attributes": {"topic": str(value)}})
        time.sleep(0.1)
        return sent_bytes() - before

    when_new = min(map(cost, range(9)))  # the least has no heartbeat
    for number in range(lab.sizes.attributes):
        for value in ("x", None):
            owner.patch(path, {"attributes": {f"key-{number}": value}})
    return min(map(cost, range(9))) / when_new


def measure_fetch(lab: Lab) -> float:
    size = lab.store_records("first")
    lab.start("first")
    return process_figure(lab.fetch_records("new"), "io", "wchar") / size


def measure_kick(lab: Lab) -> float:
    folder = lab.cluster.directory
    (folder / "sitecustomize.py").write_text(TRACE_TRANSACTIONS)
    turn = ("--set", "turn.enabled=true", "--set", "turn.port=0", "--set", "media.addresses=127.0.0.1")
    flags, variables = (*turn, "--workers", str(lab.sizes.workers)), {**TOLERATES_STALLS, "PYTHONPATH": str(folder)}

    async def kick(room: str) -> int:
        async with connect(node.url, node.token("eve")) as client:
            await client.join(room)
            (count := folder / "sitecustomize.py.count").write_text("")
            answer = ask(node.http, f"/v1/rooms/{room}/kick", "POST", {"identity": "eve"})
            if answer.status != 200:
                raise WorkMissing(f"a kick has failed: {answer}")
            await asyncio.sleep(SETTLE_SECONDS)
            return count.stat().st_size

    with serving_process(folder, ADMIN_SETTINGS, *flags, python=lab.python, **variables) as node:
        return median(asyncio.run(kick(f"room-{number}")) for number in range(5))


def measure_memory(lab: Lab) -> float:
    """Return the greater ratio of a process that has loaded the records, and of one that has fetched them."""
    empty = lab.start("first")
    without = process_figure(empty, "status", "VmRSS")
    empty.running.stop()
    lab.store_records("first")
    nodes = lab.start("first"), lab.fetch_records("new")
    time.sleep(SETTLE_SECONDS)
    return max(process_figure(node, "status", "VmRSS") for node in nodes) / without


class Part(NamedTuple):
    label: str
    measure: Callable[[Lab], float]
    bar: float


PARTS: Final = {
    "attribute": Part(
        "bytes replicated for an attribute, after {attributes} deleted ones ÷ in a new room", measure_attribute, 1.2
    ),
    "fetch": Part("bytes written by a new node ÷ those of the {records:,} records that it fetches", measure_fetch, 3),
    "kick": Part("write transactions for one kick, at {workers} workers", measure_kick, 1),
    "memory": Part("memory of a process with {records:,} ended records ÷ without", measure_memory, 1.2),
}


def run(part: Part, python: str, sizes: Sizes) -> float:
    logs = redirect_stdout(io.StringIO())  # each node prints its log at its end
    with TemporaryDirectory(prefix="palaver-") as folder, logs, process_cluster(Path(folder)) as cluster:
        return part.measure(Lab(cluster, python, sizes))


def main() -> int:
    parser = options("Count what old attributes and records cost real nodes.", has_table=False)
    parser.add_argument("--earlier", metavar="PYTHON", help="Python of an earlier release, which is measured as well")
    add_part_options(parser, PARTS, [*PARTS])
    chosen = parser.parse_args()
    sizes = Sizes(attributes=20, records=5000, workers=2) if chosen.quick else Sizes()
    rows = []
    for part in map(PARTS.__getitem__, chosen.parts):
        figure = run(part, sys.executable, sizes)
        baseline = f"earlier release: {run(part, chosen.earlier, sizes):.3g}" if chosen.earlier else ""
        check = check_bars(figure, (part.bar, part.bar))
        rows.append(Row(part.label.format(**sizes._asdict()), f"{figure:.3g}", baseline, check=check))
    return print_results(rows, chosen)


if __name__ == "__main__":
    sys.exit(main())
