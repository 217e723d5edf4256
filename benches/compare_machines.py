"""Rates of saturated deployments: one node, four workers and three nodes, beside separate nodes and Centrifugo.

    make bench-machines                                    # prints the table
    make bench-machines ARGS=--write                       # and puts it into docs/benchmarks/
    make bench-machines ARGS="--only workers --rounds 3"   # one part, with fewer rounds
    make bench-machines EARLIER=../old/.venv/bin/python    # adds the deployments of another checkout

A machine with fewer than eight cores imitates them with CPU quotas, which need root or a delegated cgroup. Centrifugo's cluster
is measured if `redis-server` is on the PATH. The program exits with 1 if a server refuses a request, or if a message, event or
track does not arrive. docs/benchmarks/machines.md describes the method.
"""

from __future__ import annotations

import argparse
import os
import sys
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import ExitStack
from functools import cache, cached_property, partial
from itertools import islice
from pathlib import Path
from statistics import median
from typing import Final, NamedTuple, TypeVar

from deployments import SERVER_CORES, Launcher, Machine, Servers, physical_cores
from loaded_node import PROGRAM, print_progress
from machine_figures import EARLIER_SUFFIX, Series, find_doubts
from page import Row, Section, describe_origin, options, report, table
from program import Skipped, WorkMissing, reason_of
from rival_servers import (
    CALL_FLAGS,
    WITHOUT_ADMIN_API,
    Side,
    Step,
    build_clients,
    find_centrifugo,
    isolated_network,
    module_version,
)
from server_turns import CALLERS_PER_SECOND, CENTRIFUGO, SET_UP_PAUSE_MS

from palaver.bench.load_test import raise_file_limit

NODE, NODE_WITHOUT_ADMIN, WORKERS = "one node", "one node without the admin API", "four workers"
CLUSTER, RANDOM_CLUSTER = "cluster of three", "cluster of three with random nodes"
FOUR_SEPARATE, THREE_SEPARATE = "four separate nodes", "three separate nodes"
CENTRIFUGO_1, CENTRIFUGO_4 = "Centrifugo on one core", "Centrifugo on four cores"
CENTRIFUGO_CLUSTER: Final = "three Centrifugos with Redis"
ROOM_PARTS: Final = {
    "node": (CENTRIFUGO_1, NODE, NODE_WITHOUT_ADMIN),
    "workers": (CENTRIFUGO_4, WORKERS, FOUR_SEPARATE, NODE),
    "cluster": (CENTRIFUGO_CLUSTER, CLUSTER, THREE_SEPARATE, RANDOM_CLUSTER, NODE),
}
"""Deployments that take turns, in their order. The parts run one after the other, because an idle node uses 1 % of a core.
The cluster never has two turns in a row, which would make its nodes count as full and change the placement of rooms."""
WITH_EARLIER: Final = {"node": (NODE, NODE_WITHOUT_ADMIN), "workers": (WORKERS,), "cluster": (CLUSTER,)}
"""Deployments of each part that another checkout runs, too."""
PARTS: Final = (*ROOM_PARTS, "calls", "burst")
RATIOS: Final[Mapping[tuple[str, str], Mapping[str, tuple[float, float] | None]]] = {
    (NODE, CENTRIFUGO_1): {"joins": None, "messages": None, "leaves": None},
    (WORKERS, NODE): {"joins": None, "messages": None},
    (WORKERS, FOUR_SEPARATE): {"joins": (0.7, 0.9), "messages": (0.85, 0.95), "leaves": None},
    (WORKERS, CENTRIFUGO_4): {"joins": (0.7, 1.2), "messages": (2.3, 3), "leaves": None},
    (CLUSTER, NODE): {"joins": None, "messages": None},
    (CLUSTER, THREE_SEPARATE): {"joins": (0.7, 0.85), "messages": (0.75, 0.85), "leaves": None},
    (CLUSTER, CENTRIFUGO_CLUSTER): {"joins": None, "messages": None, "leaves": None},
    (RANDOM_CLUSTER, THREE_SEPARATE): {"joins": None, "messages": None},
    (FOUR_SEPARATE, NODE): {"joins": None, "messages": None},
}
"""Rates that are compared for each deployment and baseline, with the bar and the goal of the ratio."""
ADMIN_BARS, CALL_BARS, BURST_BARS = (1.1, 1), (2.5, 3.5), (0.9, 1)
EARLIER_BARS: Final = (1.05, 1)
"""Bar and goal of a cost divided by that of another checkout. Paired rounds of the same checkout differ by some percent."""

ROOM_SIZE: Final = 4
UNPACED: Final = 1_000_000
"""Leaves a second at which the clients never wait for the clock."""
BURST_FACTOR: Final = 3
BURST_CORE_SHARE: Final = 0.5
"""Quota of the node in a burst, unless the clients have several cores. One core cannot offer three times what another serves."""
MIN_OFFERED: Final = 0.9
"""Share of a burst's rate below which the clients have not offered the burst."""
COST_HEAD: Final = ("all processes of", "CPU per join", "CPU per message", "CPU per leave", "memory per session")
RATE, MICROS, MILLIS = "{:,.0f}", "{:,.0f} µs", "{:.1f} ms"

T = TypeVar("T")
Steps = Mapping[str, Sequence[Step]]
"""Results of one command in each round, by the name of the deployment."""


class Effort(NamedTuple):
    rounds: int = 7
    rooms: int = 180
    """Number of rooms that a turn fills on imitated cores. Real cores are so much faster that they get five times as many."""
    message_ms: int = 750
    calls: int = 12
    """Number of calls of a turn, which all workers can share evenly, and also all but the first."""
    idle_seconds: float = 2
    """Time for which the CPU use of event loops without calls is measured."""
    burst_rooms: int = 510
    """Number of rooms in a burst, as in `make bench`. With half as many sockets to read, a node has a much easier task."""
    burst_ms: int = 2_000


QUICK: Final = Effort(rounds=1, rooms=12, message_ms=200, calls=4, idle_seconds=0.2, burst_rooms=8, burst_ms=400)


class Deployment(NamedTuple):
    servers: Servers
    clients: Side
    core_share: float
    """Share of a real core that stands for one core."""

    @property
    def capacities(self) -> list[float]:
        """Number of real cores that each process may use."""
        return [cores * self.core_share for cores in self.servers.cores.values()]

    def join(self, rooms: int, *arguments: int) -> Step:
        """Fill new rooms. `arguments` follow the number of rooms in the command of the clients."""
        return self.clients.run("join", rooms, *arguments, *islice(self.servers.room_numbers, rooms))


class MachineRun:
    """One run of the benchmark. Each public method measures a part, and adds to `rows` and `notes`."""

    def __init__(self, chosen: argparse.Namespace) -> None:
        effort = QUICK if chosen.quick else Effort()
        self.effort = effort._replace(rounds=chosen.rounds or effort.rounds)
        self.machine = Machine.of(physical_cores())
        self.rows: list[Row] = []
        self.notes: list[str] = []
        self.versions: list[str] = []
        self.skipped = Skipped()
        self._costs: dict[str, list[str]] = {}
        """Cells of the table of costs, by the name of the deployment."""
        self._client_load = self._foreign_load = 0.0
        """Highest medians of `Step.client_load` and `Step.foreign_load` during joins and messages."""
        self._flags = [f"--set={setting}" for setting in chosen.set]
        self._programs = {"": PROGRAM}
        """Command `palaver` of each checkout, by the suffix of the names of its deployments."""
        if chosen.earlier:
            self._programs[EARLIER_SUFFIX] = chosen.earlier.absolute().with_name(PROGRAM.name)

    def rooms(self, part: str) -> None:
        """Measure joins, messages and leaves at the deployments of one of `ROOM_PARTS`."""
        clients, rooms = build_clients("rooms"), self.effort.rooms * (5 if self.machine.has_real_cores else 1)
        with isolated_network(), ExitStack() as stack:
            launcher = Launcher(stack, self.machine, self._flags)
            deployments = dict(self._deploy_rooms(launcher, part, clients))
            growth = {name: run_named(name, warm_up, deployment, rooms) for name, deployment in deployments.items()}
            for deployment in deployments.values():
                launcher.limit(deployment.servers, deployment.core_share)

            def turn(deployment: Deployment) -> list[Step]:
                return [
                    deployment.join(rooms, ROOM_SIZE),
                    deployment.clients.run("talk", self.effort.message_ms),
                    deployment.clients.run("leave", rooms, UNPACED),
                ]

            joins, messages, leaves = self._take_turns(deployments, turn)
        self._add_rates(deployments, {"joins": joins, "messages": messages, "leaves": leaves})
        growth.pop(RANDOM_CLUSTER, None)  # its processes had grown before
        self._add_costs({"join": joins, "message": messages, "leave": leaves}, growth)

    def calls(self) -> None:
        """Calculate the rate of set-ups from the CPU time of the busiest event loop, because the clients cannot saturate it."""
        clients, effort = build_clients("calls"), self.effort
        with isolated_network() as address, ExitStack() as stack:
            if address is None:
                raise OSError("WebRTC clients need root or a network interface besides loopback")
            launcher = Launcher(stack, self.machine, [*CALL_FLAGS, f"--set=media.addresses={address}", *self._flags])
            deployments = {}
            for suffix, palaver in self._programs.items():
                for name, servers in (NODE, launcher.separate_nodes(palaver, 1)), (WORKERS, launcher.workers(palaver)):
                    side = launcher.connect(servers, clients, servers.urls[0].removesuffix("/v1"))
                    deployments[name + suffix] = Deployment(servers, side, 1)

            def turn(deployment: Deployment, calls: int = effort.calls, size: int = ROOM_SIZE) -> list[Step]:
                step = deployment.join(calls, size, CALLERS_PER_SECOND, SET_UP_PAUSE_MS)
                deployment.clients.run("leave")
                return [step]

            for name, deployment in deployments.items():  # the first call of each worker imports modules
                run_named(name, turn, deployment, SERVER_CORES, 2)
            idle = idle_loads(deployments, effort.idle_seconds)
            (joins,) = self._take_turns(deployments, turn)
        loops = {name: [loop_seconds(step, idle[name]) for step in steps] for name, steps in joins.items()}
        rates = {name: [1 / max(seconds) for seconds in rounds] for name, rounds in loops.items()}
        rate = Series("set-ups of a person in a video call, per second", RATE, rates)
        cost = Series(
            "CPU of all threads per set-up", MILLIS, measured(joins, lambda step: step.cpu / step.units * 1e3)
        )
        self.rows += [*rate.compare(WORKERS, NODE, CALL_BARS), *cost.compare(WORKERS, NODE)]
        self.rows += [*rate.compare_with_earlier(), *cost.compare_with_earlier()]
        for name, rounds in loops.items():
            by_loop = islice(zip(*rounds, strict=True), len(deployments[name].servers.cores))
            millis = (MILLIS.format(1e3 * median(loop)) for loop in by_loop)
            self.rows.append(Row(f"CPU of each event loop per set-up, {name}", ", ".join(millis), is_published=False))

    def burst(self) -> None:
        """Measure the last point of the chart of `make bench` in paired rounds."""
        clients, effort = build_clients("rooms"), self.effort
        core_share = 1 if self.machine.has_real_cores else BURST_CORE_SHARE
        with isolated_network(), ExitStack() as stack:
            launcher, deployments = Launcher(stack, self.machine, self._flags), {}
            for suffix, palaver in self._programs.items():
                servers = launcher.separate_nodes(palaver, 1)
                side = launcher.connect(servers, clients, servers.protocol, *servers.urls)
                side.run("join", effort.burst_rooms, ROOM_SIZE)
                side.run("send", effort.message_ms, 0)
                launcher.limit(servers, core_share)
                deployments[NODE + suffix] = Deployment(servers, side, core_share)

            def turn(deployment: Deployment) -> list[Step]:
                peak = deployment.clients.run("talk", effort.message_ms)
                rate = max(1, round(BURST_FACTOR * peak.reply["served"]))
                return [peak, deployment.clients.run("offer", effort.burst_ms, rate)]

            peaks, bursts = self._take_turns(deployments, turn)
        for name, deployment in deployments.items():
            offered = median(
                burst.reply["offered"] / max(1, peak.reply["served"])
                for peak, burst in zip(peaks[name], bursts[name], strict=True)
            )
            burst, peak = name.replace(NODE, f"{NODE} in a burst"), "its peak" + name.removeprefix(NODE)
            steps = {burst: bursts[name], peak: peaks[name]}
            doubts = {label: find_doubts(each, deployment.capacities) for label, each in steps.items()}
            if offered < MIN_OFFERED * BURST_FACTOR:
                doubts[burst] = f"the clients offered only {offered:.1f} times the peak"
            series = Series(
                "messages per second", RATE, measured(steps, lambda step: per_second(step) / core_share), doubts
            )
            self.rows += series.compare(burst, peak, BURST_BARS if name == NODE else None)
            self.notes += series.describe_doubts(steps if name == NODE else ())

    def describe_costs(self) -> Iterator[str]:
        """Yield the table of costs and a sentence on disturbances, if a part with rooms was measured."""
        if self._costs:
            yield table(COST_HEAD, [[name, *cells] for name, cells in self._costs.items()])
            yield (
                f"During joins and messages, the clients used up to {100 * self._client_load:.0f} % of their cores."
                f" Idle deployments and other processes used up to {100 * self._foreign_load:.0f} % of one core."
            )

    @cached_property
    def _centrifugo(self) -> Path | None:
        with self.skipped.unless_possible(CENTRIFUGO):
            program = find_centrifugo()
            self.versions.append(f"{CENTRIFUGO} {module_version(program)}.")
            return program
        return None

    def _deploy_rooms(self, launcher: Launcher, part: str, clients: Path) -> Iterator[tuple[str, Deployment]]:
        """Start the deployments with their clients, and skip those of Centrifugo that this machine cannot run."""
        cluster = cache(partial(launcher.cluster, size=3))
        nodes: dict[str, Callable[[Path], Servers]] = {
            NODE: lambda palaver: launcher.separate_nodes(palaver, 1),
            NODE_WITHOUT_ADMIN: lambda palaver: launcher.separate_nodes(palaver, 1, WITHOUT_ADMIN_API),
            WORKERS: launcher.workers,
            FOUR_SEPARATE: lambda palaver: launcher.separate_nodes(palaver, 4),
            THREE_SEPARATE: lambda palaver: launcher.separate_nodes(palaver, 3),
            CLUSTER: cluster,
            RANDOM_CLUSTER: cluster,
        }
        rivals: dict[str, Callable[[Path], Servers]] = {
            CENTRIFUGO_1: partial(launcher.centrifugo, cores=1),
            CENTRIFUGO_4: partial(launcher.centrifugo, cores=SERVER_CORES),
            CENTRIFUGO_CLUSTER: partial(launcher.centrifugo_cluster, size=3),
        }
        for name in ROOM_PARTS[part]:
            started = {}
            if name in nodes:
                suffixes = self._programs if name in WITH_EARLIER[part] else [""]
                started = {name + suffix: nodes[name](self._programs[suffix]) for suffix in suffixes}
            elif self._centrifugo is not None:
                with self.skipped.unless_possible(name):
                    started = {name: rivals[name](self._centrifugo)}
            for label, servers in started.items():
                flags = ["-random"] if name == RANDOM_CLUSTER else []
                side = launcher.connect(servers, clients, *flags, servers.protocol, ",".join(servers.urls))
                yield label, Deployment(servers, side, self.machine.core_share(sum(servers.cores.values())))

    def _take_turns(
        self, deployments: Mapping[str, Deployment], turn: Callable[[Deployment], Sequence[Step]]
    ) -> list[Steps]:
        """Give each deployment a turn in each round, in alternating order. Return the results of each step of a turn."""
        turns: dict[str, list[Sequence[Step]]] = {name: [] for name in deployments}
        for number in range(self.effort.rounds):
            print_progress(f"round {number + 1} of {self.effort.rounds}")
            for name in list(deployments)[:: -1 if number % 2 else 1]:
                turns[name].append(run_named(name, turn, deployments[name]))
        by_step = (zip(*rounds, strict=True) for rounds in turns.values())
        return [dict(zip(turns, steps, strict=True)) for steps in zip(*by_step, strict=True)]

    def _add_rates(self, deployments: Mapping[str, Deployment], operations: Mapping[str, Steps]) -> None:
        for operation, steps in operations.items():
            rates = {name: [per_second(step) / deployments[name].core_share for step in steps[name]] for name in steps}
            doubts = {name: find_doubts(steps[name], deployments[name].capacities) for name in steps}
            series = Series(f"{operation} per second", RATE, rates, doubts)
            pairs = [pair for pair, bars in RATIOS.items() if operation in bars and steps.keys() >= {*pair}]
            for pair in pairs:
                self.rows += series.compare(*pair, RATIOS[pair][operation])
            self.rows += series.compare_with_earlier()
            self.notes += series.describe_doubts({name for pair in pairs for name in pair})
        for rounds in (*operations["joins"].values(), *operations["messages"].values()):
            self._client_load = max(self._client_load, median(step.client_load for step in rounds))
            self._foreign_load = max(self._foreign_load, median(step.foreign_load for step in rounds))

    def _add_costs(self, operations: Mapping[str, Steps], growth: Mapping[str, float]) -> None:
        costs = [
            Series(f"CPU per {operation}", MICROS, measured(steps, lambda step: step.cpu / step.units * 1e6))
            for operation, steps in operations.items()
        ]
        costs.append(Series("memory per session", "{:.1f} KiB", {name: [size / 1024] for name, size in growth.items()}))
        self.rows += costs[0].compare(NODE, NODE_WITHOUT_ADMIN, ADMIN_BARS)
        for cost in costs:
            self.rows += cost.compare_with_earlier(EARLIER_BARS)
        for name in costs[0].values:
            if not name.endswith(EARLIER_SUFFIX):
                self._costs.setdefault(name, [cost.text(name) if name in cost.values else "" for cost in costs])


def run_named(name: str, work: Callable[..., T], *arguments: object) -> T:
    """Return the result of a deployment's work. Raise WorkMissing with the name of the deployment."""
    try:
        return work(*arguments)
    except WorkMissing as error:
        raise WorkMissing(f"{name}: {reason_of(error)}") from error


def warm_up(deployment: Deployment, rooms: int) -> float:
    """Run a turn at full speed, and return the growth of the servers' memory per session, in bytes.

    Only new processes grow. The first rooms stay open meanwhile, so that later sessions do not reuse their memory.
    """
    first_rooms = max(1, rooms // 4)
    deployment.join(first_rooms, ROOM_SIZE)
    joins = deployment.join(rooms, ROOM_SIZE)
    deployment.clients.run("talk", 1)
    deployment.clients.run("leave", first_rooms + rooms, UNPACED)
    return joins.memory / joins.units


def idle_loads(deployments: Mapping[str, Deployment], seconds: float) -> dict[str, list[float]]:
    """Return the share of a core that each event loop of each deployment uses without clients."""
    before = {name: deployment.clients.main_thread_seconds() for name, deployment in deployments.items()}
    time.sleep(seconds)
    after = {name: deployment.clients.main_thread_seconds() for name, deployment in deployments.items()}
    return {
        name: [(end - start) / seconds for start, end in zip(before[name], after[name], strict=True)] for name in before
    }


def loop_seconds(step: Step, idle: Sequence[float]) -> list[float]:
    """Return the CPU time of each event loop per person, without the periodic work that a saturated loop would hardly notice."""
    return [(used - load * step.seconds) / step.units for used, load in zip(step.main_thread_cpu, idle, strict=True)]


def per_second(step: Step) -> float:
    """Return the rate that the clients have measured themselves, or else that of the whole step."""
    rate: float = step.reply.get("served", step.units / step.seconds)
    return rate


def measured(steps: Steps, value: Callable[[Step], float]) -> dict[str, list[float]]:
    return {name: [*map(value, rounds)] for name, rounds in steps.items()}


def main() -> int:
    parser = options(__doc__)
    parser.add_argument("--only", nargs="+", choices=PARTS, help="measure only these parts")
    parser.add_argument("--rounds", type=int, metavar="N", help=f"number of rounds (default: {Effort().rounds})")
    parser.add_argument("--earlier", type=Path, metavar="PYTHON", help="Python of another checkout, which takes turns")
    parser.add_argument("--set", action="append", default=[], metavar="NAME=VALUE", help="setting of all nodes")
    chosen = parser.parse_args()
    if chosen.rounds is not None and chosen.rounds < 1:
        parser.error("--rounds must be at least 1")
    raise_file_limit(10_000)
    run, has_failed = MachineRun(chosen), False
    parts = {part: partial(run.rooms, part) for part in ROOM_PARTS} | {"calls": run.calls, "burst": run.burst}
    os.sched_setaffinity(0, run.machine.client_cpus)
    for part in chosen.only or PARTS:
        began = time.monotonic()
        try:
            parts[part]()
            print_progress(f"{part} took {time.monotonic() - began:.0f} s")
        except OSError as error:
            has_failed = True
            run.notes.append(f"**Failed**: {part} ({reason_of(error)}).")
            print_progress(run.notes[-1])
    cores = "Real cores" if run.machine.has_real_cores else "Imitated cores"
    origin = " ".join([describe_origin("bench-machines"), *run.versions, f"{cores}. Rounds: {run.effort.rounds}."])
    section = Section(
        "machines", origin, run.rows, "\n\n".join(filter(None, [*run.notes, *run.describe_costs(), str(run.skipped)]))
    )
    is_complete = not (chosen.only or chosen.set or has_failed or run.skipped.keys() - {CENTRIFUGO_CLUSTER})
    status = report(section, chosen, is_complete=is_complete)
    return 1 if has_failed else status


if __name__ == "__main__":
    sys.exit(main())
