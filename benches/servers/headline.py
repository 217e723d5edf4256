"""The figures of the README on this machine: costs and rates of one node, workers and three nodes beside Centrifugo.

    make bench                                             # writes target/bench/report.md, with the chart
    make bench-machines                                    # also compares workers and the cluster with separate nodes
    make bench-machines ARGS=--write                       # and puts the tables and the chart into the manual
    make bench ARGS=--alone                                # builds no rival
    make bench ARGS="--only workers --rounds 5"            # one part, with more rounds
    make bench ARGS=--baselines                            # also costs beside plain baselines in C and Python
    make bench ARGS=--all                                  # also those of fan-outs, workers, large rooms and small broadcasts
    make bench-machines EARLIER=../old/.venv/bin/python    # adds the deployments of another checkout

The run ends with the short form of `make bench-doors`, unless it has `--alone` or `--scaling`.

The clients need Go. Without Go, the program measures the costs beside plain baselines. Rates on several cores need a machine with
eight, and Centrifugo's cluster needs `redis-server`. The program names what it leaves out, and exits with 1 if a server refuses a
request, if a message, event or track does not arrive, or if Palaver has not steered its sockets or not taken its fast path.
"""

import argparse
import os
import shutil
import signal
import sys
import time
from pathlib import Path
from typing import Final

from benches.common.loaded_node import print_progress
from benches.common.page import (
    ROOT,
    Section,
    busy_seconds,
    describe_origin,
    has_debug_build,
    options,
    other_processes_share,
    report,
    terminal_table,
)
from benches.common.pairs import LOAD_CORE
from benches.media.compare_media import CALLERS
from benches.program import Skipped, WorkMissing, reason_of
from benches.servers import baselines, compare_doors
from benches.servers.compare_machines import QUICK, ROOM_PARTS, Effort, MachineRun
from benches.servers.deployments import Machine, physical_cores
from benches.servers.load_curve import BOUNDS_MS, draw_curves
from benches.servers.machine_figures import COST_RIVALS, COSTS_HEAD, RATES_HEAD, SCALING_ONLY
from palaver.cli.bench.load_test import raise_file_limit

REPORT: Final = ROOT / "target" / "bench"
"""Directory of the tables and the charts. Git ignores it."""
CHART: Final = "load.svg"
DOORS: Final = "doors"
"""Name for `--only` of the comparison with peerjs-server and y-webrtc's server."""
PARTS: Final = {**{part: part for part in (*ROOM_PARTS, "calls")}, "burst": "node"}
"""Parts by their names for `--only`. The highest loads of the part `node` are bursts."""
RULE: Final = (
    f"Each rate is the highest measured with a p99 delay below {BOUNDS_MS['messages']} ms for messages,"
    f" and {BOUNDS_MS['joins']} ms for joins."
)
FEW_CORES: Final = "Rates of workers and clusters need a machine with eight cores."
INTERRUPTED: Final = "ended before it was measured"
QUICK_RUN: Final = "**This is a run with `--quick`**, whose figures mean nothing."
DEBUG_BUILD: Final = "**This is a debug build**, whose figures mean nothing. `make bench` installs the optimized one."
CENTRIFUGO_GAP: Final = "close 3010"
"""Text of the close by which Centrifugo reports a gap in a channel's messages. The benchmark's clients cannot reconnect."""
BUSY_SHARE: Final = 0.1
"""Share of the processors that other processes may use while a machine counts as quiet."""


def describe_disturbance(began: float, busy: float) -> str:
    """Return a warning if other processes have been busy since `began`, or else an empty string."""
    if (share := other_processes_share(began, busy)) <= BUSY_SHARE:
        return ""
    return (
        f"**This machine was busy**: other processes used {share:.0%} of its processors. Run it again on a quiet one."
    )


def measure_baselines(callers: Path, amount: baselines.WorkAmount, folder: Path) -> str:
    """Print the costs beside plain baselines, draw their chart, and return their part of the report."""
    os.sched_setaffinity(0, {LOAD_CORE})
    began, busy, skipped = time.monotonic(), busy_seconds(), Skipped()
    figures = list(baselines.measure_all(callers, amount, skipped))
    text = f"{baselines.describe(figures, skipped)}\n\n{describe_disturbance(began, busy)}".strip()
    print(f"\n{text}")
    baselines.draw_chart(figures, describe_origin("bench").replace("`", ""), folder / "report.png")
    return f"\n## Costs beside plain baselines\n\n{text}\n\n![ratios](report.png)\n"


def measure_doors(chosen: argparse.Namespace) -> tuple[int, str]:
    """Print the costs at the doors for PeerJS and y-webrtc. Return the exit status and their part of the report."""
    os.sched_setaffinity(0, {LOAD_CORE})
    effort = compare_doors.QUICK if chosen.quick else compare_doors.SHORT
    doors = compare_doors.DoorComparison(effort._replace(rounds=chosen.rounds or effort.rounds), settings=chosen.set)
    try:
        doors.measure()
    except KeyboardInterrupt:
        doors.skipped["the rest of the doors"] = INTERRUPTED
    section = doors.section("bench")
    print()
    status = report(section, chosen, is_complete=False)
    table = terminal_table(section.rows) if section.rows else ""
    text = "\n\n".join(filter(None, ["\n## Doors for PeerJS and y-webrtc", section.origin, table, section.notes]))
    if INTERRUPTED in doors.skipped.values():
        status = 128 + signal.SIGINT
    elif doors.failures or (chosen.only and not section.rows):
        status = 1
    return status, f"{text}\n"


def measure_staying(run: MachineRun) -> None:
    """Measure the running calls, and do so once more if Centrifugo has closed a socket to make its client recover messages."""
    try:
        run.staying()
    except WorkMissing as error:
        if CENTRIFUGO_GAP not in str(error):
            raise
        print_progress(f"staying is repeated ({reason_of(error)})")
        run.staying()


def measure_part(run: MachineRun, part: str) -> None:
    if part == "calls":
        run.calls()
        return
    if part == "staying":
        measure_staying(run)
        return
    run.costs(part)
    if part == "node" or run.machine.has_core_per_process:
        run.rates(part)


def measure_parts(run: MachineRun, parts: list[str]) -> list[str]:
    """Measure the parts, and return a sentence for each one whose work did not arrive.

    A part that this machine cannot run is skipped, and so are those after Ctrl-C or the time limit.
    """
    failures = []
    for index, part in enumerate(parts):
        print_progress(f"part {index + 1} of {len(parts)}: {part}")
        try:
            with run.skipped.unless_possible(part):
                measure_part(run, part)
        except WorkMissing as error:
            failures.append(f"**Failed**: {part} ({reason_of(error)}).")
            print_progress(failures[-1])
        except KeyboardInterrupt:
            run.skipped |= dict.fromkeys(parts[index:], INTERRUPTED)
            break
    return failures


def publish(run: MachineRun, chosen: argparse.Namespace, notes: list[str], *, is_complete: bool) -> tuple[int, str]:
    """Print the tables, draw the chart, and write both to the manual if asked. Return the exit status and the report."""
    results = run.results
    method = f"Rounds: {run.effort.rounds}."
    origin = " ".join([describe_origin("bench-machines" if chosen.scaling else "bench"), *run.versions, method])
    (rates, rate_doubts), (others, other_doubts) = results.rates_table(), results.machines_table()
    costs, remarks = results.costs_table(), "\n\n".join(filter(None, notes))
    rate_notes = [RULE, rate_doubts, "" if run.machine.has_core_per_process else FEW_CORES]
    sections = [
        Section("costs", origin, costs, remarks, COSTS_HEAD),
        Section("rates", origin, rates, "\n".join(filter(None, rate_notes)), RATES_HEAD),
        Section("machines", origin, others, other_doubts),
    ]
    status, text = 0, f"# Benchmark\n\n{origin}\n"
    for section in sections:
        if section.rows:
            print()
            status = max(status, report(section, chosen, is_complete=is_complete))
            text += f"\n{terminal_table(section.rows, section.head)}\n\n{section.notes}\n"
    if not costs:
        print(remarks)
        text += f"\n{remarks}\n"
    if panels := results.panels():
        draw_curves(panels, chosen.folder / CHART)
        text += f"\n![delay against served rate]({CHART})\n"
        if chosen.write and is_complete and not chosen.quick:
            shutil.copy(chosen.folder / CHART, ROOT / "docs" / CHART)
    return status, text


def parse_arguments() -> argparse.Namespace:
    parser = options(__doc__)
    parser.add_argument("--alone", action="store_true", help="measure without Centrifugo, and leave out the doors")
    parser.add_argument("--scaling", action="store_true", help="also measure separate nodes, as bench-machines does")
    parser.add_argument("--baselines", action="store_true", help="also measure costs beside plain baselines")
    parser.add_argument("--all", action="store_true", help="as --baselines, with fan-outs, workers and large rooms")
    parser.add_argument(
        "--only", nargs="+", choices=[*PARTS, DOORS], help="measure these parts; `calls` runs only if it is named"
    )
    parser.add_argument("--rounds", type=int, metavar="N", help=f"number of rounds (default: {Effort().rounds})")
    parser.add_argument("--calls", type=int, help=f"number of calls in the part staying ({Effort().staying_calls:,})")
    parser.add_argument("--earlier", type=Path, metavar="PYTHON", help="Python of another checkout, which takes turns")
    parser.add_argument("--set", action="append", default=[], metavar="NAME=VALUE", help="setting of all nodes")
    parser.add_argument("--folder", type=Path, default=REPORT, help="directory for the tables and the charts")
    parser.add_argument("--callers", type=Path, default=CALLERS, help="path of the WebRTC clients of --baselines")
    chosen = parser.parse_args()
    if chosen.rounds is not None and chosen.rounds < 1:
        parser.error("--rounds must be at least 1")
    if chosen.calls is not None and chosen.calls < 1:
        parser.error("--calls must be at least 1")
    chosen.scaling |= chosen.write  # all tables of the manual are from one run
    chosen.has_doors = DOORS in chosen.only if chosen.only else not (chosen.alone or chosen.scaling)
    return chosen


def main() -> int:
    chosen = parse_arguments()
    folder: Path = chosen.folder
    folder.mkdir(parents=True, exist_ok=True)
    effort, machine = QUICK if chosen.quick else Effort(), Machine.of(physical_cores())
    raise_file_limit(max(20_000 if machine.has_core_per_process else 10_000, 5 * (chosen.calls or 0)))
    omitted = {rival for _, rival in COST_RIVALS if chosen.alone}
    if not chosen.scaling:
        omitted |= SCALING_ONLY
    run = MachineRun(
        effort._replace(rounds=chosen.rounds or effort.rounds, staying_calls=chosen.calls or effort.staying_calls),
        machine,
        settings=chosen.set,
        earlier=chosen.earlier,
        omitted=omitted,
    )
    parts = [*dict.fromkeys(PARTS[name] for name in chosen.only or ROOM_PARTS if name != DOORS)]
    began, busy = time.monotonic(), busy_seconds()
    os.sched_setaffinity(0, machine.client_cpus)
    failures = measure_parts(run, parts)
    warnings = [describe_disturbance(began, busy), QUICK_RUN * chosen.quick, DEBUG_BUILD * has_debug_build()]
    is_complete = not (chosen.only or chosen.set or chosen.calls or chosen.alone or failures or run.skipped)
    status, text = publish(run, chosen, [*failures, str(run.skipped), *warnings], is_complete=is_complete)
    was_interrupted = INTERRUPTED in run.skipped.values()
    if chosen.has_doors and not was_interrupted:
        door_status, door_text = measure_doors(chosen)
        status, text = door_status or status, text + door_text
        was_interrupted = door_status == 128 + signal.SIGINT
    (folder / "report.md").write_text(text, "utf-8")
    lacks_clients = not chosen.only and "node" in run.skipped
    if (chosen.baselines or chosen.all or lacks_clients) and not was_interrupted:
        amount = (baselines.QUICK if chosen.quick else baselines.WorkAmount())._replace(has_all_figures=chosen.all)
        (folder / "report.md").write_text(text + measure_baselines(chosen.callers, amount, folder), "utf-8")
    print(f"\nThe report is {folder / 'report.md'}")
    if was_interrupted:
        return 128 + signal.SIGINT
    lacks_requested_part = (chosen.write and run.skipped) or (chosen.only and run.skipped.keys() & {*parts})
    return 1 if failures or lacks_requested_part else status


if __name__ == "__main__":
    sys.exit(main())
