"""Benchmark of the operations of a `ProductionNode` in a small and a large cluster.

    make bench-node                                     # prints the table
    make bench-node EARLIER=../old/.venv/bin/python     # adds `gossip_to` of an earlier release

The two sides of a ratio take turns. A figure is the CPU time of the calling thread, as the median of the rounds.
"""

import statistics
import subprocess
import sys
import time
from collections.abc import Callable, Iterable
from functools import partial
from pathlib import Path
from typing import Final

from benches.common.page import ROOT, Row, check_bars, options, print_results
from benches.common.ratio import format_ratio
from benches.program import WorkMissing
from palaver.core import KeyManager, NodeRecord, ProductionNode, Status

WALL: Final = 1_800_000_000
"""Unix time of all nodes and records, in seconds."""
CALLS: Final = 50
"""Number of calls in one round, each for another member."""
ROW_BARS: Final = 3, 1.5
EQUAL_VIEW_BARS: Final = 0.01, 0.001


def measure_calls(calls: Iterable[Callable[[], object]]) -> float:
    """Return the mean CPU time of the calls, in microseconds."""
    prepared = list(calls)
    began = time.thread_time()
    for call in prepared:
        call()
    return (time.thread_time() - began) / len(prepared) * 1e6


class NodePair:
    """Two nodes with equal views of `size` members. Each `measure_` method runs one round, and returns microseconds per call."""

    def __init__(self, size: int) -> None:
        self._keys = [KeyManager(number.to_bytes(32, "little")) for number in range(size - 2)]
        self._ids = [keys.node_id for keys in self._keys[:CALLS]]
        self._incarnation = 0
        self._node, self._peer = (ProductionNode(name, now=0.0, unix_time=WALL) for name in ("ada", "ben"))
        self._node.membership.merge_bytes(b"".join(self._sign_records(size)), now=0.0)
        self._node.gossip_to(self._peer, now=0.0)
        self._require_rows(self._peer, "alive", size)

    def measure_read(self) -> float:
        return measure_calls(partial(self._read, node_id) for node_id in self._ids)

    def measure_heartbeat(self) -> float:
        return measure_calls(partial(self._update, node_id, "alive") for node_id in self._ids)

    def measure_suspicion(self) -> float:
        self._node.membership.merge_bytes(b"".join(self._sign_records(CALLS)), now=0.0)  # ends the earlier suspicions
        cost = measure_calls(partial(self._update, node_id, "suspect") for node_id in self._ids)
        self._require_rows(self._node, "suspect")
        return cost

    def measure_known_row(self) -> float:
        rows = [{node_id: self._read(node_id)} for node_id in self._ids]
        return measure_calls(partial(self._merge, row) for row in rows)

    def measure_new_record(self) -> float:
        cost = measure_calls(partial(self._merge_bytes, record) for record in self._sign_records(CALLS))
        self._require_rows(self._node, "alive")
        return cost

    def measure_equal_views(self, calls: int = CALLS) -> float:
        self._gossip()
        return measure_calls([self._gossip] * calls)

    def measure_differing_views(self) -> float:
        self._gossip()
        costs = []
        for record in self._sign_records(CALLS):
            self._merge_bytes(record)
            costs.append(measure_calls([self._gossip]))
        self._require_rows(self._peer, "alive")
        return statistics.mean(costs)

    def _require_rows(self, node: ProductionNode, status: Status, count: int = CALLS) -> None:
        """Raise WorkMissing unless a node has the latest incarnation of the first `count` members, with this status."""
        for keys in self._keys[:count]:
            if (row := node.membership[keys.node_id])[:2] != (self._incarnation, status):
                raise WorkMissing(f"a member has the row {row}, and is not {status} in incarnation {self._incarnation}")

    def _sign_records(self, count: int) -> list[bytes]:
        """Return records of the first `count` members with a new incarnation."""
        self._incarnation += 1
        return [
            NodeRecord(keys, self._incarnation, WALL * 1000, address=f"127.0.0.1:{1024 + number}").encode()
            for number, keys in enumerate(self._keys[:count])
        ]

    def _read(self, node_id: str) -> tuple[int, Status, float]:
        return self._node.membership[node_id]

    def _update(self, node_id: str, status: Status) -> None:
        self._node.membership.update(node_id, status=status, now=0.0)

    def _merge(self, rows: dict[str, tuple[int, Status, float]]) -> None:
        self._node.membership.merge(rows, now=0.0)

    def _merge_bytes(self, record: bytes) -> None:
        self._node.membership.merge_bytes(record, now=0.0)

    def _gossip(self) -> None:
        self._node.gossip_to(self._peer, now=0.0)


OPERATIONS: Final = {
    "`membership[id]`": NodePair.measure_read,
    "`update` with a heartbeat": NodePair.measure_heartbeat,
    "`update` with a suspicion": NodePair.measure_suspicion,
    "`merge` of one known row": NodePair.measure_known_row,
    "`merge_bytes` of one new signed record": NodePair.measure_new_record,
    "`gossip_to`, equal views": NodePair.measure_equal_views,
    "`gossip_to`, one differing row": NodePair.measure_differing_views,
}


def compare(
    what: str, name: str, sides: list[Callable[[], float]], rounds: int, bars: tuple[float, float] | None
) -> Row:
    """Return the row of two sides that take turns. `name` is that of the second side, which is the baseline."""
    ours, theirs = map(statistics.median, zip(*([side() for side in sides] for _ in range(rounds)), strict=True))
    ratio = ours / theirs
    return Row(what, f"{ours:,.1f} µs", f"{name}: {theirs:,.1f} µs", format_ratio(ratio), check_bars(ratio, bars))


def measure_in_process(python: Path, size: int) -> float:
    """Return the microseconds of `gossip_to` with equal views in the release of another interpreter."""
    program = f"from {__spec__.name} import NodePair; print(NodePair({size}).measure_equal_views(5))"
    return float(subprocess.check_output([python.absolute(), "-c", program], cwd=ROOT))


def main() -> int:
    parser = options(__doc__, has_table=False)
    parser.add_argument(
        "--earlier", type=Path, metavar="PYTHON", help="Python of an earlier release, which takes turns"
    )
    chosen = parser.parse_args()
    small, medium, large, rounds = (60, 60, 120, 1) if chosen.quick else (100, 1_000, 10_000, 15)
    pairs = NodePair(large), NodePair(small)
    rows = []
    for what, measure in OPERATIONS.items():
        sides: list[Callable[[], float]] = [partial(measure, pair) for pair in pairs]
        rows.append(compare(f"{what}, {large:,} members", f"{small} members", sides, rounds, ROW_BARS))
    if chosen.earlier:
        sides = [partial(measure_in_process, python, medium) for python in (Path(sys.executable), chosen.earlier)]
        what = f"`gossip_to`, equal views, {medium:,} members"
        rows.append(compare(what, "earlier release", sides, min(rounds, 3), EQUAL_VIEW_BARS))
    return print_results(rows, chosen)


if __name__ == "__main__":
    sys.exit(main())
