"""Benchmark of participants who are mostly silent: their cost for one node, and for a cluster whose rooms span nodes.

    make bench-people                    # some minutes; prints the table
    make bench-people ARGS="--write"     # and writes docs/load-testing.md

The workloads are presets of `palaver bench`, with TLS. Real processes communicate over loopback: nodes share core 0,
clients are on core 1.
"""

from __future__ import annotations

import os
import sys
from contextlib import ExitStack

from benches.common.loaded_node import LoadedNode, print_progress, require_delivery, run_to_end
from benches.common.page import Row, Section, describe_origin, options, report
from benches.common.pairs import LOAD_CORE
from benches.rooms.room_nodes import LoadedCluster, RedirectServer
from palaver.bench.load_test import LoadTestRun, raise_file_limit
from palaver.bench.plan import PhaseDurations
from palaver.bench.results import LoadTestResults, results_of
from palaver.bench.scenario import Scenario, load_preset, with_options
from palaver.bench.server_process import ServerProcess

CLUSTER_SIZE = 4
"""Number of nodes in the cluster.

Clients connect to all nodes equally, so three in four are not connected to their room's owner.
"""


def measure_one_node(stack: ExitStack, name: str, scenario: Scenario, is_strict: bool) -> LoadTestResults:
    return LoadedNode(stack, tls=True).measure(name, scenario, is_strict=is_strict)[0]


def measure_cluster(stack: ExitStack, name: str, scenario: Scenario, is_strict: bool) -> LoadTestResults:
    nodes = LoadedCluster(stack, CLUSTER_SIZE, tls=True)
    door, pids = RedirectServer(stack, nodes), [node.pid for node in nodes.all]
    timing = PhaseDurations(scenario.connect_seconds, warm_up=scenario.warm_up, measure=scenario.seconds)
    plan = door.plan(scenario, timing, lambda client, owner: client % CLUSTER_SIZE)
    measured = run_to_end(LoadTestRun(plan, ServerProcess(*pids)))
    return require_delivery(results_of(name, door.url, scenario, measured, pids), is_strict=is_strict)


WORKLOADS = (
    ("1,000 people at one node", "people-1k", measure_one_node),
    ("15,000 people at one node", "people-15k", measure_one_node),
    (f"15,000 people at a cluster of {CLUSTER_SIZE} nodes", "people-15k", measure_cluster),
)
QUICK_WORKLOADS = (WORKLOADS[0], (f"1,000 people at a cluster of {CLUSTER_SIZE} nodes", "people-1k", measure_cluster))


def main() -> int:
    chosen = options("Measure the cost of participants who are mostly silent.").parse_args()
    os.sched_setaffinity(0, {LOAD_CORE})
    raise_file_limit(17_000)
    rows = []
    for what, name, measure in QUICK_WORKLOADS if chosen.quick else WORKLOADS:
        scenario = load_preset(name)
        if chosen.quick:
            scenario = with_options(scenario, name, warm_up=0.5, seconds=2)
        with ExitStack() as stack:
            server = measure(stack, name, scenario, is_strict=not chosen.quick).server
        assert server is not None and server.cpu_share is not None, "the nodes are on this machine"
        rows.append(Row(what, f"{server.cpu_share:.3f} cores"))
        print_progress(" | ".join(rows[-1].cells))
    return report(Section("people", describe_origin("bench-people"), rows), chosen)


if __name__ == "__main__":
    sys.exit(main())
