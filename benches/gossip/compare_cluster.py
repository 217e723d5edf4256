"""Comparison of a palaver cluster with one of Serf: time to detect a crash, and cost of an idle node.

    make bench-cluster                       # some minutes; prints the table
    make bench-cluster ARGS="--write"        # and writes it to docs/benchmarks/

Each cluster has twenty nodes, each on a host of its own (a network namespace on a bridge). A round first measures traffic, CPU
and memory of idle nodes. Then it kills some nodes one after the other (SIGKILL), and reads from the logs of the survivors when
they detected the crash. The program needs root, ip and nft. Serf comes from Debian's package; without this package, only palaver
is measured.
"""

import argparse
import subprocess
import sys
import time
from collections import defaultdict
from contextlib import redirect_stdout
from io import StringIO
from statistics import median
from typing import NamedTuple

from benches.common.page import Row, Section, describe_origin, options, report
from benches.common.ratio import format_ratio
from benches.gossip.cluster_sides import CLUSTERS, ClusterUnderTest, serf_program
from benches.program import Skipped
from harness.networks.host_network import missing_requirement
from palaver.cli.bench.server_process import ServerProcess

NODES = 20
SETTLE_SECONDS = 10.0
"""Time after which a complete cluster counts as idle, in seconds."""

Samples = dict[tuple[str, str], list[float]]
"""Measurements by cluster and figure: one value per round, or for detection times one per survivor and crash."""


class Comparison(NamedTuple):
    label: str
    ours: str
    theirs: str
    unit: str
    form: str
    share: float = 0.5
    """Quantile of the samples that the table shows. 0.5 is the median."""


ROWS = (
    Comparison("unreachable (Serf: failed) after, median", "unreachable", "failed", "s", ".2f"),
    Comparison("… slowest", "unreachable", "failed", "s", ".2f", 1.0),
    Comparison("dead (Serf: failed) after, median", "dead", "failed", "s", ".2f"),
    Comparison("… slowest", "dead", "failed", "s", ".2f", 1.0),
    Comparison("bytes sent per node, link layer included", "traffic", "traffic", "bytes/s", ",.0f"),
    Comparison("CPU per node, whole process", "cpu", "cpu", "ms/s", ".2f"),
    Comparison("CPU per node, gossip thread (Serf: whole process)", "gossip cpu", "cpu", "ms/s", ".2f"),
    Comparison("memory per node, whole process", "memory", "memory", "MiB", ".1f"),
)


QUICK = {"nodes": 4, "settle": 0.0, "kills": 1, "idle": 1.0}
"""Defaults of the options with `--quick`."""


def measure(side: ClusterUnderTest, name: str, arguments: argparse.Namespace, samples: Samples) -> None:
    """Measure one round of one cluster, and add the results to `samples`."""
    nodes = len(side.pids)
    time.sleep(arguments.settle)
    server = ServerProcess(*side.pids.values())
    before = side.network.sent_bytes(), server.cpu_seconds() or 0.0, side.gossip_cpu(), time.monotonic()
    time.sleep(arguments.idle)
    after = side.network.sent_bytes(), server.cpu_seconds() or 0.0, side.gossip_cpu(), time.monotonic()
    seconds = after[3] - before[3]
    samples[name, "traffic"].append((sum(after[0]) - sum(before[0])) / nodes / seconds)
    samples[name, "cpu"].append((after[1] - before[1]) / nodes / seconds * 1e3)
    if before[2] is not None and after[2] is not None:
        samples[name, "gossip cpu"].append((after[2] - before[2]) / nodes / seconds * 1e3)
    memory = median(ServerProcess(pid).memory() or 0 for pid in side.pids.values())
    samples[name, "memory"].append(memory / 2**20)
    for host in range(nodes, nodes - arguments.kills, -1):
        at = side.kill(host)
        for belief, times in side.learned(host).items():
            samples[name, belief] += [when - at for when in times]


def quantile(values: list[float], share: float) -> float:
    return median(values) if share == 0.5 else sorted(values)[min(len(values) - 1, int(len(values) * share))]


def row_of(row: Comparison, samples: Samples) -> Row:
    ours = quantile(samples["palaver", row.ours], row.share)
    if ("serf", row.theirs) not in samples:
        return Row(row.label, f"{ours:{row.form}} {row.unit}")
    theirs = quantile(samples["serf", row.theirs], row.share)
    figure, baseline = (f"{value:{row.form}} {row.unit}" for value in (ours, theirs))
    return Row(row.label, figure, baseline, format_ratio(ours / theirs))


def describe_serf() -> str:
    version = subprocess.run([serf_program(), "version"], capture_output=True, text=True, check=True).stdout
    return f"Serf {version.split()[0]} of Debian, `-profile=lan`, encrypted."


def main() -> int:
    parser = options(__doc__)
    parser.add_argument("--rounds", type=int, default=1, help="number of rounds for each cluster")
    parser.add_argument("--kills", type=int, default=3, help="number of killed nodes in each round")
    parser.add_argument(
        "--idle", type=float, default=10.0, help="duration of the measurement of idle nodes, in seconds"
    )
    parser.set_defaults(**QUICK if parser.parse_args().quick else {"nodes": NODES, "settle": SETTLE_SECONDS})
    arguments = parser.parse_args()
    if problem := missing_requirement():
        sys.exit(f"bench-cluster: {problem}")
    skipped, notes = Skipped(), ""
    with skipped.unless_possible("serf"):
        notes = describe_serf()
    samples: Samples = defaultdict(list)
    for turn in range(arguments.rounds):
        for name, start in CLUSTERS.items():
            if name in skipped:
                continue
            with redirect_stdout(StringIO()), start(arguments.nodes) as side:  # hides the logs of the nodes
                measure(side, name, arguments, samples)
            print(f"round {turn + 1}: {name} done", file=sys.stderr, flush=True)
    rows = [row_of(row, samples) for row in ROWS]
    head = (f"{arguments.nodes} nodes", "Palaver", "Serf", "ratio")
    section = Section("serf", describe_origin("bench-cluster"), rows, notes or str(skipped), head)
    return report(section, arguments, is_complete=not skipped)


if __name__ == "__main__":
    sys.exit(main())
