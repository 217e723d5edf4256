"""Benchmark of whole calls without media: the CPU time for a person who joins and negotiates, stays, and leaves.

    make bench-people                                            # prints the table; --write puts it into docs/load-testing.md
    make bench-people ARGS="--earlier ../old/.venv/bin/python"   # in turns with the nodes and the client of 0.6
    make bench-people ARGS=--resume                              # the time to resume after a killed worker; takes --earlier
    make bench-hold                                              # holds up to 100,000 for five minutes, then kills a worker

The load is the scenario `calls` of `palaver bench`, over loopback, with TLS, the admin API and default replicas. Nodes share one
core and clients have another, except with --hold and --resume, where all processes use all cores. Calls cannot pause, so
the sides of a comparison take turns with new nodes.
"""

import argparse
import math
import os
import signal
import sys
import time
from collections import defaultdict
from collections.abc import Collection, Iterator, Sequence
from contextlib import ExitStack
from pathlib import Path
from statistics import median
from typing import Any, Final, NamedTuple

from msgspec.structs import replace

from benches.common.loaded_node import PROGRAM, LoadedNode, print_progress
from benches.common.page import (
    Row,
    Section,
    add_part_options,
    check_bars,
    check_condition,
    describe_origin,
    options,
    report,
)
from benches.common.pairs import LOAD_CORE, describe_losses
from benches.common.ratio import Ratio
from benches.common.server import PEERS, SERVER_CORE
from benches.media.media_doors import NATIVE
from benches.overload.overload_lab import wait_until_linked
from benches.program import WorkMissing
from benches.rooms.call_load import POLL_SECONDS, CallLoad
from palaver.cli.bench.call_script import HEARTBEAT_SECONDS, RECONNECT_SECONDS
from palaver.cli.bench.load_test import Buckets, LoadGeneratorReport
from palaver.cli.bench.results import LatencyDistribution, latency_of
from palaver.cli.bench.scenario import CallsStage
from palaver.cli.bench.server_process import ServerProcess

PEOPLE: Final = 6_000
"""Number of people in a comparison. Two workers of 0.6 need half a core for them."""
PLANNED_PEOPLE: Final = 100_000
CALL_SECONDS: Final = 1800
"""Duration of the calls for which the cores of PLANNED_PEOPLE are calculated."""
PEOPLE_PER_WORKER: Final = 12_500
"""Default for --hold, which leaves room for the clients of a killed worker below a limit of 20,000 open files."""
PEOPLE_PER_STEP: Final = 5_000
MAX_BUSY_SHARE: Final = 0.7
"""Share of the cores that node and clients may use before --hold adds no more people. A takeover needs the rest."""
PROBE_SECONDS: Final = 3
HOLD_SECONDS: Final = 300
RECOVERY_SECONDS: Final = 3 * RECONNECT_SECONDS
"""Time from the kill until seats are counted. Longer than a node keeps the seat of an absent client."""
RESUME_PEOPLE: Final = 4_000
QUICK_RESUME_PEOPLE: Final = 80
"""Number of people with which the killed worker almost certainly has a call."""
RESUME_BARS: Final = 0.6, 0.3
"""Bar and goal for the median time to resume after a kill, divided by that of 0.8."""


class Workload(NamedTuple):
    calls: CallsStage
    workers: int = 2
    program: Path = PROGRAM

    def at_earlier_release(self, python: Path) -> Workload:
        calls = replace(self.calls, client="0.6") if self.calls.client == "current" else self.calls
        return Workload(calls, self.workers, python.absolute().with_name("palaver"))


class Part(NamedTuple):
    what: str
    workload: Workload
    phases: Sequence[str] = ("staying",)
    """Fields of `Costs` that get a row."""
    bars: tuple[float, float] | None = None
    """Bar and goal for the cost of staying, divided by that of 0.6."""


PARTS: Final = {
    "current": Part(
        "two workers", Workload(CallsStage(sessions=PEOPLE)), ("staying", "joining", "leaving"), (0.25, 0.1)
    ),
    "0.6": Part("two workers, client of 0.6", Workload(CallsStage(sessions=PEOPLE, client="0.6")), bars=(0.5, 0.1)),
    "livekit": Part("two workers, LiveKit's client", Workload(CallsStage(sessions=PEOPLE, client="livekit"))),
    "alone": Part("one process", Workload(CallsStage(sessions=PEOPLE), workers=1), ("staying", "joining")),
    "sfu": Part("one process, through the SFU", Workload(CallsStage(sessions=400, call="node"), 1), ("joining",)),
}
PHASE_LABELS: Final = {"staying": "a second in a call", "joining": "join and negotiation", "leaving": "leave"}


class Costs(NamedTuple):
    """CPU time of all processes of a node for one person, in µs."""

    joining: float
    staying: float
    """CPU time for each second."""
    leaving: float


class CallNode:
    """New node for a workload, which ends with the stack."""

    def __init__(self, stack: ExitStack, workload: Workload, cores: Collection[int]) -> None:
        flags = [f"--workers={workload.workers}"]
        if workload.calls.client == "livekit":
            flags += [*NATIVE, "--set=doors.livekit=true"]
        elif workload.calls.call == "node":
            flags += NATIVE
        self.node = LoadedNode(stack, *flags, log=PEERS / "people.log", cores=cores, tls=True, program=workload.program)
        workers: Any = self.node.where.get("workers", [])
        wait_until_linked([worker["http"] for worker in workers])
        self.worker_pids: list[int] = [worker["pid"] for worker in workers]
        self.processes = ServerProcess(self.node.pid, *self.worker_pids)
        self._cpu = self._time = 0.0

    def lap(self) -> tuple[float, float]:
        """Return the CPU time of all processes and the elapsed time since the previous call, in seconds."""
        cpu, now = self.processes.cpu_seconds(), time.monotonic()
        if cpu is None:
            raise WorkMissing("a process of the node has ended")
        used = cpu - self._cpu, now - self._time
        self._cpu, self._time = cpu, now
        return used


def losses_of(reports: Sequence[LoadGeneratorReport]) -> str:
    return "; ".join(filter(None, map(describe_losses, reports)))


def measure_costs(workload: Workload, warm_up: float, seconds: float) -> Costs:
    """Run whole calls at a new node. Raise WorkMissing if anything was refused or lost."""
    with ExitStack() as stack:
        server = CallNode(stack, workload, [SERVER_CORE])
        load = CallLoad(stack, server.node, workload.calls, seconds)
        load.prepare(workload.calls.sessions)
        server.lap()
        load.join()
        joining, _ = server.lap()
        time.sleep(warm_up)
        server.lap()
        reports = load.measure()
        staying, elapsed = server.lap()
        load.leave()
        leaving, _ = server.lap()
        server.node.require_tuned_paths()
    if losses := losses_of(reports):
        raise WorkMissing(losses)
    people = workload.calls.sessions
    costs = Costs(*(cpu / people * 1e6 for cpu in (joining, staying / elapsed, leaving)))
    requests = sum(generator.stages[0].sent for generator in reports) / people / seconds
    figures = ", ".join(f"{phase} {cost:,.1f} µs" for phase, cost in costs._asdict().items())
    print_progress(f"{workload.program}, client {workload.calls.client}: {figures}, {requests:.2f} requests a second")
    return costs


def cost_rows(part: Part, ours: Sequence[Costs], earlier: Sequence[Costs]) -> Iterator[Row]:
    for phase in part.phases:
        own, other = ([getattr(costs, phase) for costs in side] for side in (ours, earlier))
        digits = 1 if phase == "staying" else 0
        what = f"{PHASE_LABELS[phase]}; {part.workload.calls.sessions:,} people, {part.what}"
        row = Row(what, f"{median(own):,.{digits}f} µs")
        yield row
        if other:
            ratio = Ratio(own, other)
            yield row._replace(
                is_published=False,
                baseline=f"earlier release: {median(other):,.{digits}f} µs",
                ratio=str(ratio),
                check=check_bars(ratio.value, part.bars if phase == "staying" else None),
            )
    if "leaving" in part.phases:
        micros = median(costs.staying + (costs.joining + costs.leaving) / CALL_SECONDS for costs in ours)
        what = f"**estimate** for {PLANNED_PEOPLE:,} people in calls of {CALL_SECONDS // 60} minutes"
        yield Row(what, f"{micros * PLANNED_PEOPLE / 1e6:.1f} cores busy")


def resized(part: Part, people: int | None) -> Part:
    calls = replace(part.workload.calls, sessions=people or part.workload.calls.sessions)
    return part._replace(workload=part.workload._replace(calls=calls))


def compare(chosen: argparse.Namespace) -> Iterator[Row]:
    """Measure the chosen parts and their baselines in rounds of alternating order."""
    os.sched_setaffinity(0, {LOAD_CORE})
    parts = [resized(PARTS[name], 8 if chosen.quick else chosen.people) for name in chosen.parts]
    baselines = {part: chosen.earlier and part.workload.at_earlier_release(chosen.earlier) for part in parts}
    workloads = [*dict.fromkeys(side for part in parts for side in (part.workload, baselines[part]) if side)]
    costs: dict[Workload, list[Costs]] = defaultdict(list)
    for turn in range(1 if chosen.quick else chosen.rounds):
        for workload in workloads[:: -1 if turn % 2 else 1]:
            is_brief = chosen.quick or workload.calls.call == "node"  # without media, only the SFU's setup is realistic
            warm_up, seconds = (0, 1) if is_brief else (HEARTBEAT_SECONDS, chosen.seconds or HEARTBEAT_SECONDS)
            costs[workload].append(measure_costs(workload, warm_up, seconds))
    for part in parts:
        yield from cost_rows(part, costs[part.workload], costs[baselines[part]])


def describe_durations(histograms: Iterator[Buckets]) -> str:
    durations = latency_of(sorted(bucket for histogram in histograms for bucket in histogram))
    if durations is None:
        return "none"
    if durations.p50 >= 1000:
        return "; ".join(f"{ms / 1000:.1f}" for ms in (durations.p50, durations.p99, durations.max)) + " s"
    return f"{durations.p50:,.1f}; {durations.p99:,.0f}; {durations.max:,.0f} ms"


def busy_share(server: CallNode, load: CallLoad) -> float:
    """Return the share of the cores that node and clients use for the running calls."""
    time.sleep(HEARTBEAT_SECONDS / 2)  # newcomers send extra heartbeats until they get keepalives
    server.lap()
    generators_before = load.count("cpu")
    time.sleep(PROBE_SECONDS)
    cpu, elapsed = server.lap()
    return (cpu + (load.count("cpu") - generators_before) / 1e9) / elapsed / len(os.sched_getaffinity(0))


def fill(server: CallNode, load: CallLoad, people: int) -> float:
    """Add people in steps until all have joined or the machine is busy. Return the duration of the joins, in seconds."""
    seconds = share = 0.0
    while load.people < people and share < MAX_BUSY_SHARE:
        load.prepare(min(PEOPLE_PER_STEP, people - load.people))
        server.lap()
        load.join()
        seconds += server.lap()[1]
        if load.people < people:
            share = busy_share(server, load)
            print_progress(f"  {load.people:,} people have joined in {seconds:.0f} s, and use {share:.0%} of the cores")
    return seconds


def hold(chosen: argparse.Namespace) -> Iterator[Row]:
    """Keep people in calls, and then kill a worker. Raise WorkMissing if somebody cannot join."""
    people, seconds = chosen.hold, 1 if chosen.quick else chosen.seconds or HOLD_SECONDS
    workers = chosen.workers or max(3, math.ceil(people / PEOPLE_PER_WORKER))
    workload = Workload(CallsStage(sessions=people), workers)
    round_seconds = min(seconds, HEARTBEAT_SECONDS)
    with ExitStack() as stack:
        server = CallNode(stack, workload, os.sched_getaffinity(0))
        load = CallLoad(stack, server.node, workload.calls, round_seconds)
        joining = fill(server, load, people)
        server.node.require_tuned_paths()
        check = check_condition(f"{people:,}", load.people == people)
        yield Row(f"people in calls at {workers} workers", f"{load.people:,}", check=check)
        yield Row("time to join and negotiate", f"{joining:.0f} s")
        server.lap()
        generators_before = load.count("cpu")
        reports: list[LoadGeneratorReport] = []
        for _ in range(math.ceil(seconds / round_seconds)):
            reports += (latest := load.measure())
            if losses := losses_of(latest):
                print_progress(f"  {losses}")
        cpu, elapsed = server.lap()
        generators = (load.count("cpu") - generators_before) / 1e9
        yield Row(f"cores busy for {elapsed:.0f} s: node; clients", f"{cpu / elapsed:.2f}; {generators / elapsed:.2f}")
        yield Row("memory of the node", f"{(server.processes.memory() or 0) / 2**30:.1f} GiB")
        yield Row(
            "replies: median; p99; longest", describe_durations(generator.stages[0].latency for generator in reports)
        )
        unanswered = sum(generator.stages[0].undrained for generator in reports)
        faults = load.count("errors") + unanswered, load.count("closed")
        check = check_condition("0; 0", not any(faults))
        yield Row("requests refused or unanswered; connections ended", "{:,}; {:,}".format(*faults), check=check)
        os.kill(server.worker_pids[-1], signal.SIGKILL)
        time.sleep(RECONNECT_SECONDS if chosen.quick else RECOVERY_SECONDS - round_seconds)
        yield from recovery_rows(load.people, load.measure())
        load.leave()


def recovery_rows(people: int, reports: Sequence[LoadGeneratorReport]) -> Iterator[Row]:
    print_progress(f"  after the kill: {losses_of(reports)}")
    closed = sum(count for generator in reports for _, count in generator.closes)
    yield Row("connections that end after a worker is killed", f"{closed:,}")
    yield Row(
        "time until they resume: median; p99; longest", describe_durations(generator.pauses for generator in reports)
    )
    lost = people - sum(generator.ready - generator.anew for generator in reports)
    yield Row("seats lost", f"{lost:,}", check=check_condition("0", lost == 0))


class Recovery(NamedTuple):
    """Outcome of one kill of a worker."""

    pauses: LatencyDistribution
    """Times from the end of a client's connection until its resume."""
    lost_seats: int


def measure_recovery(workload: Workload) -> Recovery:
    """Fill a new node, kill its last worker, and wait for the clients. Raise WorkMissing if none of them resumes."""
    with ExitStack() as stack:
        server = CallNode(stack, workload, os.sched_getaffinity(0))
        load = CallLoad(stack, server.node, workload.calls, POLL_SECONDS)
        load.prepare(workload.calls.sessions)
        load.join()
        time.sleep(PROBE_SECONDS)
        os.kill(server.worker_pids[-1], signal.SIGKILL)
        deadline = time.monotonic() + RECOVERY_SECONDS
        while time.monotonic() < deadline and not (load.count("closed") and load.count("ready") == load.people):
            time.sleep(POLL_SECONDS)
        reports = load.measure()
        load.leave()
    if (pauses := latency_of(sorted(bucket for generator in reports for bucket in generator.pauses))) is None:
        raise WorkMissing(f"nobody has resumed: {losses_of(reports)}")
    durations = describe_durations(generator.pauses for generator in reports)
    print_progress(f"{workload.program}: resumed after {durations}; {losses_of(reports)}")
    return Recovery(pauses, load.people - sum(generator.ready - generator.anew for generator in reports))


def compare_recoveries(chosen: argparse.Namespace) -> Iterator[Row]:
    """Kill a worker of this release and of the earlier one, in rounds of alternating order."""
    calls = CallsStage(sessions=QUICK_RESUME_PEOPLE if chosen.quick else chosen.people or RESUME_PEOPLE)
    own = Workload(calls, chosen.workers or 2)
    sides = [own]
    if chosen.earlier:
        sides.append(own._replace(program=chosen.earlier.absolute().with_name("palaver")))
    recoveries: list[list[Recovery]] = [[] for _ in sides]
    for turn in range(1 if chosen.quick else chosen.rounds):
        for workload, results in [*zip(sides, recoveries, strict=True)][:: -1 if turn % 2 else 1]:
            results.append(measure_recovery(workload))
    for label, field, bars in ("median", "p50", RESUME_BARS), ("p99", "p99", None):
        ours, *earlier = ([getattr(recovery.pauses, field) / 1000 for recovery in side] for side in recoveries)
        row = Row(f"time to resume, {label}; {calls.sessions:,} people, {own.workers} workers", f"{median(ours):.2f} s")
        if earlier:
            ratio, baseline = Ratio(ours, earlier[0]), f"earlier release: {median(earlier[0]):.2f} s"
            row = row._replace(baseline=baseline, ratio=str(ratio), check=check_bars(ratio.value, bars))
        yield row
    lost = sum(recovery.lost_seats for recovery in recoveries[0])
    yield Row("seats lost", f"{lost:,}", check=check_condition("0", lost == 0))


def parse_options() -> argparse.Namespace:
    parser = options(__doc__)
    add_part_options(parser, PARTS, [*PARTS])
    parser.add_argument("--earlier", type=Path, metavar="PYTHON", help="Python of release 0.6, which takes turns")
    parser.add_argument("--rounds", type=int, default=3, help="number of measurements of each side (3)")
    parser.add_argument("--people", type=int, help=f"number of people in each part ({PEOPLE:,})")
    parser.add_argument("--seconds", type=float, help=f"duration of a measurement (10; {HOLD_SECONDS} with --hold)")
    parser.add_argument("--hold", type=int, metavar="PEOPLE", help="hold up to so many people, and then kill a worker")
    parser.add_argument("--workers", type=int, help=f"for --hold (one for {PEOPLE_PER_WORKER:,} people, at least 3)")
    parser.add_argument("--resume", action="store_true", help=f"kill one of two workers with {RESUME_PEOPLE:,} people")
    chosen = parser.parse_args()
    if chosen.resume and (chosen.hold or chosen.write):
        parser.error("--resume excludes --hold and --write")
    if (chosen.hold or chosen.people or 0) % CallsStage().room_size:
        parser.error("the number of people must fill calls of four")
    if chosen.hold and (chosen.earlier or chosen.people):
        parser.error("--hold excludes --earlier and --people")
    if chosen.workers is not None and (chosen.workers < 2 or not (chosen.hold or chosen.resume)):
        parser.error("--workers needs --hold or --resume, and at least two workers")
    return chosen


def main() -> int:
    chosen = parse_options()
    if chosen.resume:
        return report(Section("", describe_origin("bench-people ARGS=--resume"), [*compare_recoveries(chosen)]), chosen)
    if not chosen.hold:
        origin = f"{describe_origin('bench-people')} Rounds: {chosen.rounds}."
        section = Section("people", origin, [*compare(chosen)])
        return report(section, chosen, is_complete="current" in chosen.parts)
    rows = []
    for row in hold(chosen):
        print_progress(f"{row.what}: {row.figure}")
        rows.append(row)
    return report(Section("held-people", describe_origin(f"bench-hold ARGS=--hold={chosen.hold}"), rows), chosen)


if __name__ == "__main__":
    sys.exit(main())
