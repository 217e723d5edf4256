"""Soak test of decisions, leases and locks: a judge checks what clients saw during faults of 2 to 5 simulated nodes.

    make soak-histories                                     # ten thousand histories
    make soak-histories ARGS="--seed 4711"                  # print one history
    make soak-histories ARGS="--count 200 --fault freeze --nodes 3 --partition refuse"

The program prints the seeds of each kind of violation, and exits with 1 if there was one.
"""

from __future__ import annotations

import argparse
import logging
import os
import sys
import time
import traceback
from collections import defaultdict
from dataclasses import replace
from functools import partial
from multiprocessing import Pool
from pathlib import Path

sys.path.insert(0, str(Path(__file__).parent.parent))

from harness.history import Violation, judge
from harness.history_workload import FAULTS, Scenario
from harness.simulated_histories import scenario_of, simulate

EXAMPLES = 6
"""Number of scenarios that are printed for each kind of violation."""


def choose_scenario(options: argparse.Namespace, seed: int) -> Scenario:
    chosen = {"machines": options.nodes, "partition": options.partition, "faults": tuple(options.fault)}
    return replace(scenario_of(seed), **{name: value for name, value in chosen.items() if value})


def check(scenario: Scenario) -> tuple[Scenario, list[Violation]]:
    try:
        return scenario, [violation for history in simulate(scenario) for violation in judge(history)]
    except Exception:
        return scenario, [Violation("exception", traceback.format_exc().strip().splitlines()[-1])]


def print_history(scenario: Scenario) -> int:
    histories = simulate(scenario)
    violations = [f"{history.room}: {kind}: {detail}" for history in histories for kind, detail in judge(history)]
    print(scenario, *(history.describe() for history in histories), "\n".join(violations) or "no violation", sep="\n\n")
    return 1 if violations else 0


def check_all(scenarios: list[Scenario], processes: int) -> int:
    logging.disable(logging.WARNING)
    began = time.monotonic()
    found: dict[str, dict[Scenario, str]] = defaultdict(dict)
    with Pool(processes) as pool:
        for scenario, violations in pool.imap(check, scenarios, chunksize=8):
            for kind, detail in violations:
                found[kind].setdefault(scenario, detail)
    for kind, details in found.items():
        print(f"{kind}: {len(details)} histories")
        for scenario, detail in [*details.items()][:EXAMPLES]:
            cluster = f"{scenario.machines} nodes{' with workers' * scenario.has_workers}, {scenario.partition}"
            print(f"  --seed {scenario.seed}  # {cluster}, {' + '.join(scenario.faults)}: {detail[:200]}")
    broken = len({scenario for details in found.values() for scenario in details})
    print(f"{broken} of {len(scenarios)} histories broke a promise ({time.monotonic() - began:.0f} s)")
    return 1 if broken else 0


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--seed", type=int, help="print the history of this seed")
    parser.add_argument("--count", type=int, default=10_000)
    parser.add_argument("--first", type=int, default=0)
    parser.add_argument("--processes", type=int, default=os.cpu_count())
    parser.add_argument("--nodes", type=int, choices=range(2, 6))
    parser.add_argument("--partition", choices=("serve", "refuse"))
    parser.add_argument("--fault", choices=FAULTS, action="append", default=[], help="repeat for faults in a row")
    options = parser.parse_args()
    if options.seed is not None:
        return print_history(choose_scenario(options, options.seed))
    seeds = range(options.first, options.first + options.count)
    return check_all([*map(partial(choose_scenario, options), seeds)], options.processes)


if __name__ == "__main__":
    sys.exit(main())
