"""Measurements of `make bench`: one node, workers and three nodes, beside Centrifugo and separate nodes.

Costs are the CPU time of all processes of a deployment, which share one core. Rates are measured only if each process has a
core of its own. docs/benchmarks.md describes the method.
"""

import json
import time
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager
from functools import cached_property, partial
from itertools import islice
from math import inf
from pathlib import Path
from statistics import median
from typing import Final, NamedTuple

from benches.common.loaded_node import PROGRAM, print_progress
from benches.program import Skipped, WorkMissing, reason_of
from benches.servers.deployments import SERVER_CORES, Launcher, Machine, Servers, pin
from benches.servers.load_curve import LoadPoint
from benches.servers.machine_figures import (
    CALL,
    CENTRIFUGO_1,
    CENTRIFUGO_2,
    CENTRIFUGO_4,
    CENTRIFUGO_CLUSTER,
    CLUSTER,
    DEFAULT_PINGS,
    EARLIER_SUFFIX,
    FOUR_SEPARATE,
    JOIN,
    LEAVE,
    MESSAGE,
    NODE,
    RANDOM_CLUSTER,
    SCALING_ONLY,
    STAY,
    THREE_SEPARATE,
    TWO_WORKERS,
    WHOLE_CALL,
    WHOLE_CALL_SECONDS,
    WORKERS,
    Results,
    find_doubts,
)
from benches.servers.rival_servers import (
    CALL_FLAGS,
    CENTRIFUGO_PINGS,
    DETECTION_MS,
    Side,
    Step,
    build_clients,
    find_centrifugo,
    isolated_network,
    module_version,
)
from benches.servers.server_turns import CALLERS_PER_SECOND, CENTRIFUGO, SET_UP_PAUSE_MS
from palaver.cli.bench.sample_sdp import browser_description

ROOM_PARTS: Final = {
    "node": (NODE, CENTRIFUGO_1),
    "workers": (WORKERS, CENTRIFUGO_4, FOUR_SEPARATE),
    "cluster": (CLUSTER, CENTRIFUGO_CLUSTER, THREE_SEPARATE, RANDOM_CLUSTER),
    "staying": (DEFAULT_PINGS, TWO_WORKERS, CENTRIFUGO_2),
}
"""Deployments that take turns. The parts run one after the other, because idle nodes use some of the core."""
PART_CORES: Final = {"node": 1, "workers": SERVER_CORES, "cluster": 3}
ROOM_SIZE: Final = 4
SDP_FLAGS: Final = (
    f"-offer={json.dumps(browser_description('sendrecv'))}",
    f"-answer={json.dumps(browser_description('sendrecv', setup='active'))}",
)
CLIENT_FLAGS: Final = {RANDOM_CLUSTER: ["-random"], TWO_WORKERS: ["-keepalives"]}
LANES: Final = 12
"""Number of groups of rooms that the clients give equal shares of the messages in flight."""
UNPACED: Final = 1_000_000
"""Leaves a second at which the clients never wait for the clock."""


class Effort(NamedTuple):
    rounds: int = 3
    in_flight: int = 256
    """Number of operations in flight while costs are measured. There are about twice as many rooms, so that each is quiet."""
    rooms: int = 250
    """Number of rooms for each core while rates are measured."""
    join_loads: Sequence[float] = (0.1, 0.3, 0.9)
    """Numbers of joins in flight, as multiples of the number of rooms."""
    message_loads: Sequence[float] = (0.25, 0.5, 1, 1.5, 2, 3, 4, 6, 16, 64)
    """Numbers of messages in flight, as multiples of the number of rooms. The highest ones let a server batch many."""
    message_ms: int = 600
    calls: int = 12
    """Number of calls of a turn, which all workers can share evenly, and also all but the first."""
    idle_seconds: float = 3
    """Time for which the CPU use of event loops without calls is measured."""
    staying_calls: int = 1000
    warm_up_seconds: float = 12
    """Time until new nodes have settled, or until every call has a speaker and heartbeats have acknowledged the set-up."""
    stay_seconds: float = 6
    """Duration of a turn in which people stay: two intervals of Centrifugo's pings."""
    silence_ms: float = DETECTION_MS
    """Limit of the p99 of the silences on the sockets of people who stay."""


QUICK: Final = Effort(
    1,
    in_flight=6,
    rooms=12,
    join_loads=(0.2,),
    message_loads=(1, 2),
    message_ms=100,
    calls=4,
    idle_seconds=0.2,
    staying_calls=4,
    warm_up_seconds=0.1,
    stay_seconds=0.1,
    silence_ms=inf,
)


class Deployment(NamedTuple):
    servers: Servers
    clients: Side

    def join(self, rooms: int, *arguments: int, command: str = "join") -> Step:
        """Fill new rooms. `arguments` follow the number of rooms in the command of the clients."""
        return self.clients.run(command, rooms, *arguments, *islice(self.servers.room_numbers, rooms))


class MachineRun:
    """One run of the benchmark. Each public method measures a part, and adds to `results`.

    All nodes get `settings`, and `earlier` is the Python of another checkout that takes turns with this one. The deployments in
    `omitted` are not started.
    """

    def __init__(
        self,
        effort: Effort,
        machine: Machine,
        *,
        settings: Sequence[str],
        earlier: Path | None,
        omitted: Collection[str],
    ) -> None:
        self.effort, self.machine = effort, machine
        self.results = Results()
        self.versions: list[str] = []
        self.skipped = Skipped()
        self._omitted = omitted
        self._flags = [f"--set={setting}" for setting in settings]
        self._programs = {"": PROGRAM}
        """Command `palaver` of each checkout, by the suffix of the names of its deployments."""
        if earlier:
            self._programs[EARLIER_SUFFIX] = earlier.absolute().with_name(PROGRAM.name)

    def costs(self, part: str) -> None:
        """Measure the CPU time of each operation, and the memory of a session, at the deployments of one of `ROOM_PARTS`."""
        in_flight = self.effort.in_flight
        rooms = in_whole_lanes(2 * in_flight)

        def set_up_calls(deployment: Deployment) -> Step:
            step = deployment.join(in_flight, ROOM_SIZE, in_flight, command="call")
            deployment.clients.run("leave", in_flight, UNPACED)
            return step

        schedule: dict[str, Callable[[Deployment], Step]] = {
            JOIN: lambda deployment: deployment.join(rooms, ROOM_SIZE, in_flight),
            MESSAGE: lambda deployment: deployment.clients.run("talk", self.effort.message_ms, in_flight),
            LEAVE: lambda deployment: deployment.clients.run("leave", rooms, UNPACED, in_flight),
        }
        with self._deployed(part, self.machine.with_one_server_core()) as deployments:
            memory = {name: [run_named(name, warm_up, deployments[name], rooms) / 1024] for name in deployments}
            measured = dict(zip(schedule, self._take_turns(deployments, [*schedule.values()]), strict=True))
            # Calls come last, because Centrifugo keeps their SDP for a minute, which changes the pace of its garbage collector.
            compared = {name: deployments[name] for name in deployments if name not in SCALING_ONLY}
            (measured[CALL],) = self._take_turns(compared, [set_up_calls])
            for name, deployment in deployments.items():
                methods = ("sendMessage", "sdpOffer", "iceCandidate") if name in compared else ("sendMessage",)
                run_named(name, deployment.servers.require_tuned_paths, *methods)
        self.results.memory |= memory
        for operation, steps_by_name in measured.items():
            for name, steps in steps_by_name.items():
                self.results.cpu_micros[operation][name] = [step.cpu / step.units * 1e6 for step in steps]

    def staying(self) -> None:
        """Measure the CPU time of an idle node and of a person's second in a call, and calculate that of a whole call."""
        effort, calls = self.effort, self.effort.staying_calls
        with self._deployed("staying", self.machine.with_one_server_core()) as deployments:

            def run_all[T](work: Callable[[Deployment], T]) -> dict[str, T]:
                return {name: run_named(name, work, deployment) for name, deployment in deployments.items()}

            time.sleep(effort.warm_up_seconds)
            nodes = {name: deployments[name] for name in deployments if name.startswith(TWO_WORKERS)}
            (idle,) = self._take_turns(nodes, [partial(self._load_alone, deployments.values(), effort.idle_seconds)])
            self.results.idle_millis |= {name: [load * 1e3 for load in loads] for name, loads in idle.items()}
            set_ups = run_all(lambda deployment: deployment.join(calls, ROOM_SIZE, effort.in_flight, command="call"))
            time.sleep(effort.idle_seconds)  # a node refuses quality reports just after a rush
            run_all(lambda deployment: deployment.clients.run("stay"))
            time.sleep(effort.warm_up_seconds)
            (loads,) = self._take_turns(
                deployments, [partial(self._load_alone, deployments.values(), effort.stay_seconds)]
            )
            for name, step in run_all(lambda deployment: deployment.clients.run("stop")).items():
                check_silences(name, step, inf if name == DEFAULT_PINGS else effort.silence_ms)
            run_all(lambda deployment: deployment.servers.require_tuned_paths("iceCandidate"))
            leaves = run_all(lambda deployment: deployment.clients.run("leave", calls, UNPACED, effort.in_flight))
        for name in deployments:
            per_second = [load / calls * 1e6 for load in loads[name]]
            once = (set_ups[name].cpu + leaves[name].cpu) / calls * 1e6
            self.results.cpu_micros[STAY][name] = [micros / ROOM_SIZE for micros in per_second]
            self.results.cpu_micros[WHOLE_CALL][name] = [once + WHOLE_CALL_SECONDS * micros for micros in per_second]

    def _load_alone(self, deployments: Collection[Deployment], seconds: float, measured: Deployment) -> float:
        """Return the share of the servers' core that a deployment uses during a turn.

        The others cannot pause their pings, so they move to a core of the clients.
        """
        others = [pid for deployment in deployments if deployment is not measured for pid in deployment.servers.pids]
        pin(others, max(self.machine.client_cpus))
        began, before = time.monotonic(), measured.clients.cpu_seconds()
        time.sleep(seconds)
        load = (measured.clients.cpu_seconds() - before) / (time.monotonic() - began)
        pin(others, self.machine.server_cpus[0])
        return load

    def rates(self, part: str) -> None:
        """Measure rates and delays under a series of loads at the deployments of one of `ROOM_PARTS`."""
        effort = self.effort
        rooms = in_whole_lanes(effort.rooms * PART_CORES[part])
        joins = [("join", max(1, round(load * rooms))) for load in effort.join_loads]
        talks = [("talk", in_whole_lanes(load * rooms)) for load in effort.message_loads]
        # The rooms of the last joins carry the messages.
        schedule = [command for join in joins for command in (join, ("leave", 0))]
        schedule[-1:-1] = talks

        def run(command: str, in_flight: int, deployment: Deployment) -> Step:
            if command == "join":
                return deployment.join(rooms, ROOM_SIZE, in_flight)
            arguments = (effort.message_ms, in_flight) if command == "talk" else (rooms, UNPACED)
            return deployment.clients.run(command, *arguments)

        with self._deployed(part, self.machine) as deployments:
            for name, deployment in deployments.items():
                run_named(name, warm_up, deployment, rooms)
            measured = self._take_turns(deployments, [partial(run, *command) for command in schedule])
            for name, deployment in deployments.items():
                run_named(name, deployment.servers.require_tuned_paths, "sendMessage")
        for operation, wanted in ("messages", "talk"), ("joins", "join"):
            loads = [steps for (command, _), steps in zip(schedule, measured, strict=True) if command == wanted]
            for name in deployments:
                self.results.curves[operation][name] = [load_point(steps[name]) for steps in loads]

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
                    deployments[name + suffix] = Deployment(servers, side)

            def turn(deployment: Deployment, calls: int = effort.calls, size: int = ROOM_SIZE) -> Step:
                step = deployment.join(calls, size, CALLERS_PER_SECOND, SET_UP_PAUSE_MS)
                deployment.clients.run("leave")
                return step

            for name, deployment in deployments.items():  # the first call of each worker imports modules
                run_named(name, turn, deployment, SERVER_CORES, 2)
            idle = idle_loads(deployments, effort.idle_seconds)
            (joins,) = self._take_turns(deployments, [turn])
            for name, deployment in deployments.items():
                run_named(name, deployment.servers.require_tuned_paths)
        for name, steps in joins.items():
            self.results.set_ups[name] = [1 / max(loop_seconds(step, idle[name])) for step in steps]
            self.results.set_up_millis[name] = [step.cpu / step.units * 1e3 for step in steps]

    @cached_property
    def _centrifugo(self) -> Path | None:
        with self.skipped.unless_possible(CENTRIFUGO):
            program = find_centrifugo()
            self.versions.append(f"{CENTRIFUGO} {module_version(program)}.")
            return program
        return None

    @contextmanager
    def _deployed(self, part: str, machine: Machine) -> Iterator[dict[str, Deployment]]:
        clients = build_clients("rooms")
        # The first build downloads modules, which the isolated network does not allow.
        centrifugo = None if CENTRIFUGO_1 in self._omitted else self._centrifugo
        with isolated_network(), ExitStack() as stack:
            yield dict(self._deploy_rooms(Launcher(stack, machine, self._flags), part, clients, centrifugo))

    def _deploy_rooms(
        self, launcher: Launcher, part: str, clients: Path, centrifugo: Path | None
    ) -> Iterator[tuple[str, Deployment]]:
        """Start the deployments with their clients, and skip those of Centrifugo that this machine cannot run."""
        cluster = partial(launcher.cluster, size=3)
        nodes: dict[str, Callable[[Path], Servers]] = {
            NODE: lambda palaver: launcher.separate_nodes(palaver, 1),
            WORKERS: launcher.workers,
            TWO_WORKERS: partial(launcher.workers, size=2),
            FOUR_SEPARATE: lambda palaver: launcher.separate_nodes(palaver, 4),
            THREE_SEPARATE: lambda palaver: launcher.separate_nodes(palaver, 3),
            CLUSTER: cluster,
            RANDOM_CLUSTER: cluster,
        }
        rivals: dict[str, Callable[[Path], Servers]] = {
            CENTRIFUGO_1: partial(launcher.centrifugo, cores=1),
            CENTRIFUGO_2: partial(launcher.centrifugo, cores=2, pings=CENTRIFUGO_PINGS),
            DEFAULT_PINGS: partial(launcher.centrifugo, cores=2),
            CENTRIFUGO_4: partial(launcher.centrifugo, cores=SERVER_CORES),
            CENTRIFUGO_CLUSTER: partial(launcher.centrifugo_cluster, size=3),
        }
        for name in ROOM_PARTS[part]:
            if name in self._omitted:
                continue
            started = {}
            if name in nodes:
                suffixes = [""] if name in SCALING_ONLY else self._programs
                started = {name + suffix: nodes[name](self._programs[suffix]) for suffix in suffixes}
            elif centrifugo is not None:
                with self.skipped.unless_possible(name):
                    started = {name: rivals[name](centrifugo)}
            for label, servers in started.items():
                flags = [*CLIENT_FLAGS.get(name, ()), *SDP_FLAGS]
                side = launcher.connect(servers, clients, *flags, servers.protocol, ",".join(servers.urls))
                yield label, Deployment(servers, side)

    def _take_turns[T](
        self, deployments: Mapping[str, Deployment], schedule: Sequence[Callable[[Deployment], T]]
    ) -> list[dict[str, list[T]]]:
        """Run the schedule in each round, and return the results of each of its steps.

        The deployments take turns at every step, so that a change of the machine's speed affects all of them. The pauses also
        keep the nodes of a cluster from counting as full, which would change the placement of rooms.
        """
        results: list[dict[str, list[T]]] = [{name: [] for name in deployments} for _ in schedule]
        for number in range(self.effort.rounds):
            print_progress(f"round {number + 1} of {self.effort.rounds}")
            for step, steps in zip(schedule, results, strict=True):
                for name in list(deployments)[:: -1 if number % 2 else 1]:
                    steps[name].append(run_named(name, step, deployments[name]))
        return results


def in_whole_lanes(count: float) -> int:
    return LANES * max(1, round(count / LANES))


def load_point(steps: Sequence[Step]) -> LoadPoint:
    """Return the point of one load from its step in each round."""
    return LoadPoint(
        rates=[step.reply.get("served", step.units / step.seconds) for step in steps],
        delays_ms=[step.reply["p99Milliseconds"] for step in steps],
        doubt=find_doubts(median(step.client_load for step in steps), median(step.foreign_load for step in steps)),
    )


def run_named[T](name: str, work: Callable[..., T], *arguments: object) -> T:
    """Return the result of a deployment's work. Raise WorkMissing with the name of the deployment."""
    try:
        return work(*arguments)
    except WorkMissing as error:
        raise WorkMissing(f"{name}: {reason_of(error)}") from error


def warm_up(deployment: Deployment, rooms: int) -> float:
    """Run a turn, and return the growth of the servers' memory per session, in bytes.

    Only new processes grow. The first rooms stay open meanwhile, so that later sessions do not reuse their memory.
    """
    first_rooms = max(1, rooms // 4)
    deployment.join(first_rooms, ROOM_SIZE, first_rooms)
    joins = deployment.join(rooms, ROOM_SIZE, first_rooms)
    deployment.clients.run("talk", 100, rooms)
    deployment.clients.run("leave", first_rooms + rooms, UNPACED)
    return joins.memory / joins.units


def check_silences(name: str, stop: Step, limit_ms: float) -> None:
    """Print the reply to the command `stop`. Raise WorkMissing if clients would have suspected their server."""
    silence_ms, early = stop.reply["p99Milliseconds"], stop.reply["earlyHeartbeats"]
    silences = f"the p99 of the silences on a socket was {silence_ms:,} ms"
    if silence_ms > limit_ms:
        raise WorkMissing(f"{name}: {silences}")
    print_progress(f"  {name}: {stop.units:,} changes of speakers; {early:,} early heartbeats; {silences}")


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
