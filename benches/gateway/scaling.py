"""Cost of a second worker and of a large room, each compared in alternating bursts with a node that lacks it."""

from collections.abc import Iterator, Mapping
from contextlib import ExitStack, closing, suppress

from msgspec.structs import replace

from benches.common.loaded_node import LoadedNode
from benches.common.pairs import TIMING, Effort, MeasuredServer, NoMessages, Pair, measure
from benches.common.server import PEERS
from palaver.cli.bench.load_test import LoadTestRun
from palaver.cli.bench.plan import PhaseDurations
from palaver.cli.bench.scenario import JoinsStage, RelayStage, Scenario
from palaver.cli.bench.server_process import select_node
from palaver.settings import LimitSettings

CLIENTS_PER_PROCESS = 64
"""Number of joining clients, or of relaying pairs, that saturates one process."""
REOPENED_ROOM = "join of a reopened room"
VISITORS = 16
"""Number of clients that repeatedly join and leave a large room."""
AUDIENCE_SIZE_SECONDS = 2.0
"""Interval of the event `audienceSize`, in seconds. A shorter burst would leave out the only cost that grows with a room."""


def workloads(processes: int) -> Mapping[str, Scenario]:
    """Return the scenarios that saturate a node with this many workers, by name."""
    clients = CLIENTS_PER_PROCESS * processes
    return {REOPENED_ROOM: Scenario([JoinsStage(clients=clients)]), "relay": Scenario([RelayStage(pairs=clients)])}


def compare_workers(workers: int, seconds: float, effort: Effort, *flags: str) -> Iterator[tuple[str, list[Pair]]]:
    """Yield the name of each workload, with its cost at a node with workers (`ours`) and at one process. All share one core."""
    timing = replace(TIMING, measure=seconds)
    with ExitStack() as stack:
        node = LoadedNode(stack, "--workers", str(workers), *flags, log=PEERS / "palaver-workers.log")
        single = LoadedNode(stack)
        for name, scenario in workloads(workers).items():
            with (
                closing(_connect(node, scenario, timing, effort)) as ours,
                closing(_connect(single, workloads(1)[name], timing, effort)) as baseline,
            ):
                if name == "relay" and effort.warm_up:
                    _fill_logs(ours, CLIENTS_PER_PROCESS * workers, timing)
                    _fill_logs(baseline, CLIENTS_PER_PROCESS, timing)
                pairs = measure(ours, baseline, effort)
            yield name, pairs
        for server in node, single:
            server.require_tuned_paths("sdpOffer")


def _fill_logs(server: MeasuredServer, rooms: int, timing: PhaseDurations) -> None:
    """Relay until the rooms' logs have their full size.

    A growing log costs page faults. Workers have more rooms on the same core, so their logs would still grow when those of
    the single process are full.
    """
    remaining = float(rooms * LimitSettings().log_events)
    while remaining > 0:
        with suppress(NoMessages):
            remaining -= server.burst()[0].rate * (timing.warm_up + timing.measure)


def compare_room_sizes(large: int, small: int, effort: Effort, seconds: float = AUDIENCE_SIZE_SECONDS) -> list[Pair]:
    """Return the cost of joining and leaving a room of `large` people (`ours`), and one of `small` people at another node."""
    timing = replace(TIMING, settle=0.5, measure=seconds)
    with ExitStack() as stack:
        servers = []
        for size in (large, small):
            node = LoadedNode(stack, log=PEERS / f"palaver-room-{size}.log")
            scenario = Scenario([JoinsStage(clients=VISITORS, room_size=VISITORS, audience=size)])
            servers.append(stack.enter_context(closing(_connect(node, scenario, timing, effort))))
        return measure(servers[0], servers[1], effort)


def _connect(node: LoadedNode, scenario: Scenario, timing: PhaseDurations, effort: Effort) -> MeasuredServer:
    processes, _ = select_node([node.pid])
    return MeasuredServer(LoadTestRun(node.plan(scenario, timing, effort.join_tokens), processes), *processes.pids)
