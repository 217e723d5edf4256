"""Runs of the simulated gossip scenarios with many seeds, as a table with bars.

make sim                      # all scenarios, in several hours
make sim ARGS="--seeds 2 crash-100 idle"
make sim ARGS=--report        # only the results so far

Each result is stored in target/simulated, so an interrupted program continues where it stopped.
"""

import argparse
import sys
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import NamedTuple

from benches.common.page import ROOT, Check, check_condition, options, print_results
from benches.gossip.simulated_runs import Run, Scenario

ORDER = [
    "crash-100", "crash-1000", "crash-4500", "crash-most", "lone-survivor", "crash-loop", "rumour", "rumour-lossy",
    "blocked", "stopped", "one-way", "lossy-members", "flip-flop", "semi-detached", "chaos", "partition", "mass-restart",
    "disposable", "bootstrap", "idle",
]  # fmt: skip
QUICK_SCENARIO = "crash-100"
HEAD = ["scenario", "measured", "Palaver", "memberlist's rules", "plain SWIM"]
NOTES = "Times are simulated seconds. With fewer than 100 seeds, p99 is the largest value."
MEASURE_LABELS = {
    "unreachable_99": "time until 99 % know",
    "out_for_good": "time until faulty members stay excluded",
    "one_view": "time until all views are complete",
    "rumour_99": "time until 99 % know",
    "rumour_all": "time until all know",
    "bytes_per_node": "bytes a second per node, with headers",
    "evicted": "healthy members considered dead by most",
    "false_dead": "healthy members declared dead",
}

Runs = dict[str, dict[str, list[Run]]]
"""Stored results by scenario and protocol (`ours` or that of a rival), ordered by seed."""


class ScenarioRow(NamedTuple):
    """Row of the table, with the columns of `HEAD`."""

    cells: list[str]
    check: Check
    is_published: bool = True


def missing(scenarios: list[Scenario], seeds: int) -> Iterator[tuple[Scenario, str, int]]:
    """Generate the runs that have no result yet, seed by seed, so that all scenarios have equally many at any time."""
    for seed in range(1, seeds + 1):
        for scenario in scenarios:
            for whose in scenario.all:
                if not scenario.stored_run(whose, seed):
                    yield scenario, whose, seed


def collect(scenarios: list[Scenario], seeds: int) -> Runs:
    """Return the stored results."""
    runs: Runs = {}
    for scenario in scenarios:
        for whose in scenario.all:
            found = (scenario.stored_run(whose, seed) for seed in range(1, seeds + 1))
            runs.setdefault(scenario.name, {})[whose] = [run for run in found if run]
    return runs


def values(runs: list[Run], measure: str) -> list[float]:
    """Return the values of a measure from all seeds that have one."""
    return [run["measures"][measure] for run in runs if measure in run["measures"]]


def combine(of: str, values: list[float]) -> float | None:
    """Combine the values of all seeds into one, in the same way as the simulator does for its bars."""
    if not values:
        return None
    ordered = sorted(values)
    if of == "sum":
        return sum(ordered)
    if of == "median":
        return (ordered[(len(ordered) - 1) // 2] + ordered[len(ordered) // 2]) / 2
    return ordered[-1] if of == "max" else ordered[-(-len(ordered) * 99 // 100) - 1]


def figure(runs: list[Run], measure: str, of: str) -> str:
    """Format the combined value of a measure for the table."""
    got = values(runs, measure)
    value = combine(of, got)
    if value is None:
        return "never"
    text = f"{value:,.0f}" if value >= 100 or value == int(value) else f"{value:.2f}"
    return text if len(got) == len(runs) else f"{text}, in {len(got)} of {len(runs)} seeds"


def rows(scenario: Scenario, runs: dict[str, list[Run]]) -> list[ScenarioRow]:
    """Return a row for each bar of a scenario."""
    ours = runs["ours"]
    title = f"{scenario.title} (`{scenario.name}`, {len(ours)} seeds)"
    if not ours:
        return [ScenarioRow([title, "not run", "", "", ""], Check())]
    lines = []
    for bar in [*scenario.bars, *scenario.compared]:
        measure, of = bar["measure"], bar["of"]
        got = combine(of, values(ours, measure))
        cells = [figure(ours, measure, of)]
        for rival in ("memberlist", "swim"):
            theirs = runs.get(rival, [])
            fewer = f" ({len(theirs)} seeds)" if len(theirs) != len(ours) else ""
            cells.append(figure(theirs, measure, of) + fewer if theirs else "–")
        if "at_most" in bar:
            # A seed without a value counts as missed, because the expected event did not happen.
            met = len(values(ours, measure)) == len(ours) and got is not None and got <= bar["at_most"]
            told = f"≤ {bar['at_most']:g}"
        else:
            theirs = runs.get(bar["rival"], [])
            both = min(len(ours), len(theirs))
            mine, their = (sum(values(some[:both], measure)) for some in (ours, theirs))
            met, told = (mine * bar["times"] <= their and both > 0, f"≥ {bar['times']:g}× fewer than {bar['rival']}")
        what = f"{MEASURE_LABELS.get(measure, measure)}, {of}"
        lines.append(ScenarioRow([title, what, *cells], check_condition(told, met)))
    return lines


def main() -> int:
    parser = options(__doc__, has_table=False)
    parser.add_argument("scenarios", nargs="*", help="names of files in rust/lab/sim/scenarios; the default is all")
    parser.add_argument("--seeds", type=int, default=20, help="number of seeds per scenario")
    parser.add_argument(
        "--jobs", type=int, default=1, help="number of parallel runs; a run with 4,500 members needs up to 8 GB"
    )
    parser.add_argument("--report", action="store_true", help="only show stored results")
    arguments = parser.parse_args()
    if not arguments.quick:
        return simulate([Scenario(name) for name in arguments.scenarios or ORDER], arguments)
    # One seed, in the debug build of the tests, and without stored results.
    arguments.scenarios, arguments.seeds = arguments.scenarios or [QUICK_SCENARIO], 1
    with TemporaryDirectory() as results:
        simulator = ROOT / "target/debug/palaver-sim"
        return simulate([Scenario(name, Path(results), simulator) for name in arguments.scenarios], arguments)


def simulate(scenarios: list[Scenario], arguments: argparse.Namespace) -> int:
    """Run the seeds that have no result yet, report all results, and return the exit status."""
    with ThreadPoolExecutor(arguments.jobs) as pool:
        if not arguments.report:
            wanted = missing(scenarios, arguments.seeds)
            list(pool.map(lambda one: one[0].run_seed(*one[1:]), wanted))
    runs = collect(scenarios, arguments.seeds)
    lines = [row for scenario in scenarios for row in rows(scenario, runs[scenario.name])]
    return print_results(lines, arguments, HEAD, NOTES)


if __name__ == "__main__":
    sys.exit(main())
