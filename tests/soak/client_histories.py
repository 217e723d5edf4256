"""Soak test of the shipped clients in simulated faults. Exits with 1 after a violation of their laws.

python tests/soak/client_histories.py --count 1000              # prints the first violations of each seed
python tests/soak/client_histories.py --seed 7 --client python  # prints one history
"""

import argparse
import sys
from pathlib import Path

sys.path.insert(0, str(Path(__file__).parent.parent))

from harness.histories.shipped.history import trace
from harness.histories.shipped.judge import judge
from harness.histories.shipped.testbed import ROOT, client_processes
from harness.histories.shipped.workload import LANGUAGES, record_history, scenario_of


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--seed", type=int, default=0, help="the first seed")
    parser.add_argument("--count", type=int, default=1)
    parser.add_argument("--client", choices=LANGUAGES, help="the client of all people; by default, rooms are mixed")
    parser.add_argument("--tree", type=Path, default=ROOT, help="the source tree that has the clients")
    options, failures = parser.parse_args(), 0
    with client_processes(options.tree) as processes:
        for seed in range(options.seed, options.seed + options.count):
            scenario = scenario_of(seed, [options.client] if options.client else LANGUAGES)
            entries = record_history(scenario, processes)
            if options.count == 1:
                print(*trace(entries), sep="\n")
            if violations := judge(entries):
                failures += 1
                print(scenario)
                for law, time, text in {violation.law: violation for violation in reversed(violations)}.values():
                    print(f"  law {law} at {time:.3f}: {text}", flush=True)
    print(f"{failures} of {options.count} histories have violations")
    return int(failures > 0)


if __name__ == "__main__":
    sys.exit(main())
