"""Benchmarks of rooms that span nodes: the effect of a failed node on clients, and the cost of a second node.

    make bench-rooms                        # the pauses after a failure; prints the table
    make bench-rooms ARGS=--write           # and puts it into docs/benchmarks/
    make bench-rooms ARGS=--all             # also the cost of replicas, of workers and of large rooms
    make bench-rooms ARGS="--only workers"  # one of these parts

Real processes communicate over loopback: the nodes share core 0, and all clients are on core 1.
"""

import asyncio
import os
import signal
import sys
import time
from collections.abc import Callable, Coroutine, Iterator
from contextlib import ExitStack
from functools import partial
from itertools import islice
from statistics import median
from typing import Any, Final, NamedTuple

import uvloop
from msgspec.structs import replace

from benches.common.loaded_node import LoadedNode, print_progress
from benches.common.page import (
    Row,
    Section,
    add_part_options,
    check_bars,
    describe_origin,
    options,
    report,
    row_with_verdict,
)
from benches.common.pairs import LOAD_CORE, MIN_QUIET_PAIRS, TIMING, Effort, MeasuredServer, Outcome, measure
from benches.common.pairs import QUICK as QUICK_EFFORT
from benches.common.ratio import format_ratio
from benches.gateway.scaling import AUDIENCE_SIZE_SECONDS, compare_room_sizes, compare_workers
from benches.overload.overload_lab import wait_until_linked
from benches.program import WorkMissing
from benches.rooms.call_load import CallLoad
from benches.rooms.room_nodes import LoadedCluster, RedirectServer
from benches.rooms.room_seats import RoomClient, connect_all
from harness.clients.operator import metrics
from harness.networks.ports import free_port
from harness.suite.waiting import poll_until
from palaver.cli.bench.load_test import LoadTestRun, raise_file_limit
from palaver.cli.bench.results import latency_of
from palaver.cli.bench.scenario import CallsStage, JoinsStage, RelayStage, Scenario
from palaver.cli.bench.server_process import ServerProcess

HOSTS: Final = ("127.0.0.1", "127.0.0.2", "127.0.0.3")
ROOM_SIZE = 10
EVENTS_PER_ROOM = 5
"""Number of events in each room. One of them is in flight when the node is killed."""
SETTLE_SECONDS = 10.0
"""Time after which an event that has not arrived counts as lost, in seconds."""


class WorkAmount(NamedTuple):
    """Amounts of work of one run."""

    effort: Effort = Effort(pairs=MIN_QUIET_PAIRS, warm_up=3)
    seats: int = 1_000
    """Number of clients while a node is killed."""
    burst_seconds: float = TIMING.measure
    audiences: tuple[int, int] = (1_500, 100)
    """Numbers of people in the large and in the small room."""
    audience_seconds: float = AUDIENCE_SIZE_SECONDS


QUICK: Final = WorkAmount(QUICK_EFFORT, 40, 1.0, (60, 3), 1.0)


# --- a node fails ---


class Failure(NamedTuple):
    """Failure of the last of three nodes. `owner` and `homes` index the nodes with the rooms and with the clients."""

    what: str
    owner: int
    homes: tuple[int, ...]
    cause: signal.Signals
    bars: tuple[float, float]


FAILURES: Final = (
    Failure("owner killed", 2, (0, 1), signal.SIGKILL, (1.0, 0.25)),
    Failure("owner frozen", 2, (0, 1), signal.SIGSTOP, (3.0, 2.0)),
    Failure("home killed", 0, (2,), signal.SIGKILL, (2.0, 1.0)),
    Failure("owner and home killed", 2, (2,), signal.SIGKILL, (2.0, 1.0)),
)


class Outage(NamedTuple):
    pauses: list[float]
    """Time from the failure to the reply to each client's next request, in seconds."""
    client_seconds: float
    """CPU time of all clients during the longest pause."""
    lost: int
    duplicated: int


async def measure_outage(nodes: LoadedCluster, failure: Failure, clients: int) -> Outage:
    """Let a node fail, and measure the effect on the clients."""
    rooms, homes = list(islice(nodes.rooms_of(failure.owner, "room"), clients // ROOM_SIZE)), failure.homes
    token = nodes.all[0].token
    seats = []
    for number in range(clients):
        room, home = rooms[number // ROOM_SIZE], nodes.all[homes[number % len(homes)]]
        seats.append(RoomClient([home.url], room, token(f"client-{number}", room, "participant"), home.client_tls))
    await nodes.wait_until_linked()
    await connect_all(seats)
    if (owned := metrics(nodes.all[failure.owner].where["http"])["palaver_rooms_decided"]) < len(rooms):
        raise RuntimeError(f"the intended owner has only {owned:g} of {len(rooms)} rooms")
    speakers = seats[::ROOM_SIZE]

    async def speak(word: int) -> None:
        await asyncio.gather(*(each.announce_id(f"{each.room}-{word}") for each in speakers))

    for word in range(EVENTS_PER_ROOM - 2):
        await speak(word)
    speaking = asyncio.create_task(speak(EVENTS_PER_ROOM - 2))
    await asyncio.sleep(0)
    os.kill(nodes.all[-1].pid, failure.cause)
    began, cpu_before = time.monotonic(), time.process_time()
    pauses = [at - began for at in await asyncio.gather(*(each.ask() for each in seats))]
    client_seconds = time.process_time() - cpu_before
    await speaking
    await speak(EVENTS_PER_ROOM - 1)
    words = [(each, f"{each.room}-{word}") for each in seats if each not in speakers for word in range(EVENTS_PER_ROOM)]
    await asyncio.wait([asyncio.create_task(each.wait_for_id(word)) for each, word in words], timeout=SETTLE_SECONDS)
    for each in seats:
        each.close()
    lost = sum(word not in each.heard for each, word in words)
    return Outage(pauses, client_seconds, lost, sum(each.heard[word] > 1 for each, word in words))


def pause_row(what: str, p99: float, typical: float, client_seconds: float, bars: tuple[float, float]) -> Row:
    more = f" s (median {typical:.2f} s; CPU time of the clients {client_seconds:.2f} s)"
    return row_with_verdict(f"{what}, p99", p99, ".2f", *bars, more)


def measure_resumes(amount: WorkAmount) -> Row:
    """Kill one of three nodes with people in calls. The clients are native, because TLS handshakes in Python would dominate."""
    calls = CallsStage(sessions=amount.seats * len(HOSTS))
    with ExitStack() as stack:
        nodes = LoadedCluster(stack, 0, "--port", str(free_port()), tls=True)
        for host in HOSTS:
            nodes.start("--set", f"gateway.host={host}")
        wait_until_linked([node.where["http"] for node in nodes.all])
        load = CallLoad(stack, nodes.all[0], calls, seconds=1, other_hosts=HOSTS[1:])
        load.prepare(calls.sessions)
        load.join()
        load.measure()
        cpu_before = load.count("cpu")
        os.kill(nodes.all[-1].pid, signal.SIGKILL)
        poll_until(lambda: load.count("closed") >= amount.seats and load.count("ready") == calls.sessions)
        client_seconds = (load.count("cpu") - cpu_before) / 1e9
        (found,) = load.measure()
        load.leave()
    if found.anew or not (pauses := latency_of(found.pauses)):
        raise WorkMissing(f"{found.anew:,} people have lost their seats")
    what = "home killed: time until sessions resume"
    return pause_row(what, pauses.p99 / 1000, pauses.p50 / 1000, client_seconds, (2.0, 1.0))


def measure_killed_node(amount: WorkAmount) -> Iterator[Row]:
    yield measure_resumes(amount)
    wrong = events = 0
    for failure in FAILURES:
        # One Python process may need longer for a thousand TLS handshakes than the nodes keep the sessions.
        keeps_sockets = len(HOSTS) - 1 not in failure.homes
        with ExitStack() as stack:
            nodes = LoadedCluster(stack, len(HOSTS), tls=keeps_sockets)
            stack.callback(os.kill, nodes.all[-1].pid, signal.SIGKILL)  # a frozen process does not react to SIGTERM
            found = run(measure_outage(nodes, failure, amount.seats))
        # After a silent failure, clients get a snapshot instead of the missed events.
        if failure.cause == signal.SIGKILL:
            wrong += found.lost + found.duplicated
            events += (amount.seats - amount.seats // ROOM_SIZE) * EVENTS_PER_ROOM
        pauses = sorted(found.pauses)
        p99 = pauses[len(pauses) * 99 // 100]
        row = pause_row(f"{failure.what}: pause of requests", p99, median(pauses), found.client_seconds, failure.bars)
        yield row._replace(is_published=keeps_sockets)
    yield row_with_verdict("events lost or duplicated by the kills", wrong, "d", 0, 0, f" of {events:,}")


# --- what a second node costs ---


class Workload(NamedTuple):
    """Workload that runs on a cluster of two nodes and on one node without a cluster."""

    what: str
    scenario: Scenario
    home: Callable[[int, int], int]
    """Function that returns the index of the node a client connects to, given the client's index and that of its room's owner."""
    bar: float
    goal: float


def at_owner(client: int, owner: int) -> int:
    return owner


def split_pairs(client: int, owner: int) -> int:
    """Return the room's owner for the second client of each pair, and the other node for the first client."""
    return owner if client % 2 else 1 - owner


ONE, BURSTS = Scenario([RelayStage(pairs=1)]), Scenario([RelayStage(pairs=64, window=8)])
WORKS = {
    "relay": Workload("relay across two nodes, one in flight", ONE, split_pairs, 2.6, 2.0),
    "relays": Workload("relay across two nodes, 512 in flight", BURSTS, split_pairs, 1.6, 1.3),
    "copy": Workload("replicated relay, 512 in flight", BURSTS, at_owner, 1.6, 1.3),
    "join": Workload("replicated join", Scenario([JoinsStage(clients=32)]), at_owner, 1.5, 1.3),
}


def compare_cost(work: Workload, amount: WorkAmount) -> Iterator[Row]:
    timing = replace(TIMING, measure=amount.burst_seconds)
    with ExitStack() as stack:
        alone, nodes = LoadedNode(stack), LoadedCluster(stack, 2)
        door = RedirectServer(stack, nodes)
        pids = [node.pid for node in nodes.all]
        two = MeasuredServer(LoadTestRun(door.plan(work.scenario, timing, work.home), ServerProcess(*pids)), *pids)
        one = MeasuredServer(
            LoadTestRun(alone.plan(work.scenario, timing, amount.effort.join_tokens), ServerProcess(alone.pid)),
            alone.pid,
        )
        found = Outcome(measure(two, one, amount.effort))
        two.close()
        one.close()
        yield cost_row(work.what, "one node", found, work.bar, work.goal)


def cost_row(what: str, baseline: str, outcome: Outcome, bar: float, goal: float) -> Row:
    ratio, check = str(outcome.ratio), check_bars(outcome.ratio.value, (bar, goal))
    return Row(what, f"{outcome.ours:,.0f} µs", baseline, ratio, check)


# --- workers and large rooms ---

WORKER_BARS = {
    False: {"join": (1.35, 1.1), "relay": (1.3, 1.1)},
    True: {"join": (1.6, 1.5), "relay": (1.8, 1.5)},
}
"""Bar and goal of the CPU time of two workers over that of one process, by use of replicas and by workload."""
LARGE_ROOM_BARS = (2.0, 1.2)


def measure_workers(amount: WorkAmount) -> Iterator[Row]:
    for has_replicas, bars in WORKER_BARS.items():
        flag = f"--set=gateway.worker_replicas={str(has_replicas).lower()}"
        for name, pairs in compare_workers(2, amount.burst_seconds, amount.effort, flag):
            what = f"{name} at 2 workers, {'with' if has_replicas else 'without'} replicas"
            yield cost_row(what, "one process", Outcome(pairs), *bars["relay" if name == "relay" else "join"])


def measure_large_room(amount: WorkAmount) -> Iterator[Row]:
    many, few = amount.audiences
    pairs = compare_room_sizes(many, few, amount.effort._replace(warm_up=1), amount.audience_seconds)
    yield cost_row(f"join of a room of {many:,}", f"room of {few}", Outcome(pairs), *LARGE_ROOM_BARS)
    large, small = (median(burst.received_bytes for burst in bursts) for bursts in zip(*pairs, strict=True))
    ratio, check = format_ratio(large / small), check_bars(large / small, LARGE_ROOM_BARS)
    yield Row("… bytes to all clients", f"{large:,.0f}", f"room of {few}: {small:,.0f}", ratio, check)


PARTS: dict[str, Callable[[WorkAmount], Iterator[Row]]] = {
    "killed": measure_killed_node,
    **{name: partial(compare_cost, work) for name, work in WORKS.items()},
    "large": measure_large_room,
    "workers": measure_workers,
}
PUBLISHED: Final = ["killed"]


def run[T](work: Coroutine[Any, Any, T]) -> T:
    with asyncio.Runner(loop_factory=uvloop.new_event_loop) as runner:
        return runner.run(work)


def main() -> int:
    parser = options("Measure rooms that span nodes.")
    add_part_options(parser, PARTS, PUBLISHED)
    chosen = parser.parse_args()
    os.sched_setaffinity(0, {LOAD_CORE})
    amount = QUICK if chosen.quick else WorkAmount()
    raise_file_limit(2 * amount.seats + 100)
    rows = []
    for part in chosen.parts:
        for row in PARTS[part](amount):
            print_progress(" | ".join(row.cells))
            rows.append(row)
    return report(Section("rooms", describe_origin("bench-rooms"), rows), chosen, is_complete=chosen.parts == PUBLISHED)


if __name__ == "__main__":
    sys.exit(main())
