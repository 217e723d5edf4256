"""Soak test of sessions, decisions, leases and locks: a judge checks what clients saw during faults of 2 to 5 nodes.

    make soak-histories                                     # 4,000 simulated histories
    make soak-histories ARGS="--seed 4711"                  # print one history
    make soak-histories ARGS="--count 200 --fault freeze --nodes 3 --partition refuse"
    make soak-histories ARGS=--real                         # 48 runs with real nodes; --count 432 has all combinations
    make soak-histories ARGS="--real --seed 0 --nodes 5 --variant nats --fault halve"

Real nodes need root, `ip`, `nft` and `nats-server`. The program prints the seeds of each kind of violation, and how often the
judge has used each excuse. It exits with 1 after a violation.
To repeat a seed, pass the same options that choose the cluster and the faults.
"""

import argparse
import asyncio
import io
import logging
import os
import sys
import tempfile
import time
import traceback
from collections import Counter, defaultdict
from contextlib import redirect_stdout
from dataclasses import replace
from functools import partial
from multiprocessing import Pool
from pathlib import Path

sys.path.insert(0, str(Path(__file__).parent.parent))

from harness.histories.history import History
from harness.histories.history_excuses import Excuse, describe_excuses
from harness.histories.history_faults import FAULTS, INTRUSION
from harness.histories.history_judge import Verdict, Violation, judge
from harness.histories.history_testbed import Scenario
from harness.histories.simulated_histories import scenario_of, simulate

EXAMPLES = 6
"""Number of scenarios that are printed for each kind of violation."""


def choose_scenario(options: argparse.Namespace, seed: int) -> Scenario:
    if options.real:
        from harness.histories.real_histories import real_scenario_of

        scenario = real_scenario_of(seed)
    else:
        scenario = scenario_of(seed)
    if options.variant:
        scenario = replace(scenario, has_workers=options.variant == "workers", over_nats=options.variant == "nats")
    chosen = {"machines": options.nodes, "partition": options.partition, "faults": tuple(options.fault)}
    return replace(scenario, **{name: value for name, value in chosen.items() if value})


def run(is_real: bool, scenario: Scenario) -> list[History]:
    if not is_real:
        return simulate(scenario)
    from harness.histories.real_histories import run_on_hosts

    with tempfile.TemporaryDirectory(prefix="palaver-histories-") as directory:
        return asyncio.run(run_on_hosts(Path(directory), scenario))


def describe(scenario: Scenario, histories: list[History]) -> str:
    violations = [
        f"{history.room}: {kind}: {detail}" for history in histories for kind, detail in judge(history).violations
    ]
    excuses = f"excused losses:\n{describe_excuses(judge(*histories).excuses)}"
    parts = [
        str(scenario),
        *(history.describe() for history in histories),
        excuses,
        "\n".join(violations) or "no violation",
    ]
    return "\n\n".join(parts)


def check(is_real: bool, scenario: Scenario) -> tuple[Scenario, Verdict]:
    """Run and judge a scenario. A run with real nodes cannot be repeated exactly, so a violation saves its history and logs."""
    with redirect_stdout(io.StringIO()) as output:
        try:
            histories = run(is_real, scenario)
        except Exception as error:
            verdict = Verdict([Violation("exception", repr(error))], Counter())
            print(traceback.format_exc())
        else:
            verdict = judge(*histories)
            print(describe(scenario, histories) if is_real else "")
    if is_real and verdict.violations:
        file = Path(__file__).parents[2] / "target" / "histories" / f"{scenario.seed}.txt"
        file.parent.mkdir(parents=True, exist_ok=True)
        file.write_text(output.getvalue())
        print(f"seed {scenario.seed} violated a guarantee: see {file}", flush=True)
    return scenario, verdict


def check_all(is_real: bool, scenarios: list[Scenario], processes: int) -> int:
    logging.disable(logging.WARNING)
    began = time.monotonic()
    found: dict[str, dict[Scenario, str]] = defaultdict(dict)
    excuses: Counter[Excuse] = Counter()
    with Pool(processes) as pool:
        for scenario, verdict in pool.imap(partial(check, is_real), scenarios):
            excuses += verdict.excuses
            for kind, detail in verdict.violations:
                found[kind].setdefault(scenario, detail)
    print(f"excused losses:\n{describe_excuses(excuses)}")
    for kind, details in found.items():
        print(f"{kind}: {len(details)} histories")
        for scenario, detail in [*details.items()][:EXAMPLES]:
            variant = " with workers" * scenario.has_workers + " over NATS" * scenario.over_nats
            cluster = f"{scenario.machines} nodes{variant}, {scenario.partition}"
            print(f"  --seed {scenario.seed}  # {cluster}, {' + '.join(scenario.faults)}: {detail[:200]}")
    broken = len({scenario for details in found.values() for scenario in details})
    print(f"{broken} of {len(scenarios)} histories violated a guarantee ({time.monotonic() - began:.0f} s)")
    return 1 if broken else 0


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--real", action="store_true", help="run node processes in network namespaces")
    parser.add_argument("--seed", type=int, help="print the history of this seed")
    parser.add_argument("--count", type=int)
    parser.add_argument("--first", type=int, default=0)
    parser.add_argument("--processes", type=int, default=os.cpu_count())
    parser.add_argument("--nodes", type=int, choices=range(2, 6))
    parser.add_argument("--partition", choices=("serve", "refuse"))
    parser.add_argument("--variant", choices=("plain", "workers", "nats"))
    parser.add_argument(
        "--fault", choices=[*FAULTS, INTRUSION], action="append", default=[], help="repeat for faults in a row"
    )
    options = parser.parse_args()
    if options.variant == "nats" and not options.real:
        parser.error("--variant nats needs --real")
    if options.seed is not None:
        scenario = choose_scenario(options, options.seed)
        histories = run(options.real, scenario)
        print(describe(scenario, histories))
        return 1 if judge(*histories).violations else 0
    seeds = range(options.first, options.first + (options.count or (48 if options.real else 4_000)))
    return check_all(options.real, [choose_scenario(options, seed) for seed in seeds], options.processes)


if __name__ == "__main__":
    if "PYTHONHASHSEED" not in os.environ:  # the order of sets decides which message gets which delay
        os.execve(sys.executable, sys.orig_argv, os.environ | {"PYTHONHASHSEED": "0"})
    sys.exit(main())
