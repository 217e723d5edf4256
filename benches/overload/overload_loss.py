"""Case `loss` of `make bench-overload`: one of three busy nodes fails."""

import os
import signal
import time
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, suppress
from typing import Final

from benches.common.cpu_quota import CpuQuota
from benches.common.loaded_node import print_progress
from benches.common.page import check_condition
from benches.overload.overload_lab import (
    CALL_SIZE,
    CLIENTS,
    Crowd,
    Monitor,
    Node,
    Presence,
    Result,
    Setup,
    client_addresses,
    door_flags,
    temporary_folder,
    threads_named,
    udp_ports,
    wait_until_linked,
)
from benches.rooms.room_nodes import IN_A_CLUSTER
from harness.services.nats import nats_server

NODES: Final = 3
CORES: Final = 0.1
"""Quota of each event loop."""
LOAD: Final = 0.6
"""Share of its quota that an event loop uses before the failure."""
LOAD_TOLERANCE: Final = 0.05
PEOPLE_PER_CORE: Final = 6_000
"""First guess of the number of people that make this load."""
PEOPLE_WITH_MEDIA: Final = {"sfu": 100, "livekit": 40}
"""Number of people at each node in the variants with peer connections. The generator cannot run enough of them for `LOAD`."""
CALIBRATION_ROUNDS: Final = 5
LOAD_SECONDS: Final = 5
"""Duration of a measurement of the load: two intervals of a quiet client's heartbeats."""
CHAT_SECONDS: Final = 120
"""Mean time between two chat messages of one person."""
MIN_WATCH_SECONDS: Final = 12
"""Shortest observation after a failure, which outlasts the grace period of a session."""
CALM_SECONDS: Final = 4
"""Time for which nobody must be away to end the observation."""
MAX_WATCH_SECONDS: Final = 60
HEAD: Final = ("", "people", "load", "seats lost", "bystanders disconnected", "everybody back")
FAILURES: Final = {"kill": "killed", "freeze": "frozen", "restart": "rolling restart"}
CIRCUMSTANCES: Final = {
    **CLIENTS,
    "nats": "over NATS",
    "workers": "workers",
    "sfu": "with SFU connections",
}
VARIANTS: Final = FAILURES | CIRCUMSTANCES
EXCLUSIVE: Final = (FAILURES, CLIENTS, ("restart", "workers", "livekit"), ("sfu", "livekit"))
"""Groups of variants of which a run can have only one. Workers and LiveKit's load balancer need a single, sudden failure."""


class SmallCluster:
    """Three nodes, or three workers of one node, whose event loops have a quota each."""

    def __init__(self, stack: ExitStack, setup: Setup, variants: Sequence[str]) -> None:
        self._stack = stack
        self._cores = setup.cores or CORES
        self._has_gossip = "nats" not in variants
        flags = [*IN_A_CLUSTER, *door_flags(variants)]
        if not self._has_gossip:
            flags.append(f"--set=cluster.nats={stack.enter_context(nats_server(temporary_folder(stack))).url}")
        if "workers" in variants:
            self.nodes = [Node(stack, setup, "a", *flags, "--workers", str(NODES))]
            workers = self.nodes[0].running.where["workers"]
            pids, side_ports = [worker["pid"] for worker in workers], [worker["http"] for worker in workers]
        else:
            first = Node(stack, setup, "a", *flags)
            self.nodes = [first, *(Node(stack, setup, name, *flags, *self._seed(first)) for name in "bc")]
            pids, side_ports = [node.pid for node in self.nodes], [node.running.http for node in self.nodes]
        wait_until_linked(side_ports)
        self.urls = [node.url for node in self.nodes]
        self.quotas: list[CpuQuota] = []
        for pid in pids:
            self._limit(pid)

    def _seed(self, node: Node) -> tuple[str, ...]:
        return ("--join", node.running.where["gossip"]) if self._has_gossip else ()

    def _limit(self, pid: int) -> None:
        self.quotas.append(self._stack.enter_context(CpuQuota(pid, self._cores)))

    def enforce_quotas(self, is_enforced: bool) -> None:
        for quota in self.quotas:
            quota.enforce(is_enforced)

    def limit_new_workers(self) -> None:
        """Give a quota to each worker that the supervisor has restarted, once the worker has imported its modules."""
        with suppress(FileNotFoundError, ProcessLookupError):  # a worker has just ended
            for pid in {*self.nodes[0].workers()} - {quota.thread for quota in self.quotas}:
                if threads_named(pid, "palaver-gossip"):
                    self._limit(pid)

    def restart_all(self, ended_ports: list[int]) -> None:
        """Stop and start each node in turn, as soon as the previous one is linked. Add their media ports to `ended_ports`."""
        for index, node in enumerate(self.nodes):
            ports = udp_ports(node.pid)
            node.running.process.terminate()
            node.running.process.wait()
            ended_ports += ports
            node.start_again(*self._seed(self.nodes[index - 1]))
            self._limit(node.pid)
            wait_until_linked([node.running.http for node in self.nodes])


def fill(cluster: SmallCluster, crowd: Crowd, setup: Setup, people: int | None) -> float:
    """Seat people until the event loops have the load `LOAD`, or `people` for each node. Return the measured load."""
    calls = max(1, round(NODES * (people or PEOPLE_PER_CORE * (setup.cores or CORES)) / CALL_SIZE))
    for _ in range(CALIBRATION_ROUNDS):
        cluster.enforce_quotas(False)
        crowd.seat(cluster.urls, calls, width=8)
        crowd.ask("chat", rate=calls * CALL_SIZE / CHAT_SECONDS)
        time.sleep(0.5)  # lets the nodes finish the work of the joins
        cluster.enforce_quotas(True)
        monitor = Monitor([crowd], cluster.quotas)
        monitor.wait(1 if setup.is_quick else LOAD_SECONDS)
        load = monitor.load()
        print_progress(f"  {calls * CALL_SIZE:,} people: load {load:.0%}")
        if people or abs(load - LOAD) <= LOAD_TOLERANCE:
            break
        calls = round(calls * min(3, LOAD / load))
    return load


def watch(cluster: SmallCluster, crowd: Crowd, monitor: Monitor, setup: Setup) -> Presence:
    """Wait until everybody has been back for a while or the time is over, and return what has happened."""
    began = time.monotonic()
    shortest, calm = (1, 1) if setup.is_quick else (MIN_WATCH_SECONDS, CALM_SECONDS)
    while True:
        monitor.wait(0.5)
        cluster.limit_new_workers()
        presence, now = crowd.presence(), time.monotonic()
        if not presence.away and now >= max(began + shortest, presence.back_at + calm):
            # A client cannot tell that its room is gone until it sends something.
            cluster.enforce_quotas(False)
            crowd.ask("checkRooms", width=32)
            return crowd.presence()
        if now >= began + MAX_WATCH_SECONDS:
            return presence


def measure(setup: Setup, variants: Sequence[str]) -> Iterator[Result]:
    failure = next((name for name in FAILURES if name in variants), "kill")
    media_people = [people for name, people in PEOPLE_WITH_MEDIA.items() if name in variants]
    has_media = bool(media_people)
    people = setup.people or (8 if setup.is_quick else min(media_people, default=None))
    with ExitStack() as stack:
        cluster = SmallCluster(stack, setup, variants)
        crowd = Crowd(stack, setup, "silent" if has_media else "none", variants)
        load = fill(cluster, crowd, setup, people)
        if failure == "restart":
            crowd.mark()
            monitor = Monitor([crowd], cluster.quotas)
            ended_ports: list[int] = []
            with ThreadPoolExecutor(1) as pool:
                restart = pool.submit(cluster.restart_all, ended_ports)
                while not restart.done():
                    monitor.wait(0.5)
                    while ended_ports:
                        crowd.ask("cut", ports=[ended_ports.pop()])
                restart.result()
        else:
            victim = cluster.quotas[-1]
            ports = udp_ports(victim.thread)
            crowd.mark(client_addresses(victim.thread))
            monitor = Monitor([crowd], cluster.quotas)
            os.kill(victim.thread, signal.SIGKILL if failure == "kill" else signal.SIGSTOP)
            victim.enforce(False)  # otherwise the kernel closes the sockets of the killed process slowly
            crowd.ask("cut", ports=ports, urls=[node.url for node in cluster.nodes if node.pid == victim.thread])
        presence = watch(cluster, crowd, monitor, setup)
        doubts = monitor.doubts()
    if not people and abs(load - LOAD) > 2 * LOAD_TOLERANCE:
        doubts.append(f"the load was {load:.0%} instead of {LOAD:.0%}")
    print_progress(f"  longest wait for a chat message: {presence.chat_wait}")
    label = ", ".join([FAILURES[failure], *(text for name, text in CIRCUMSTANCES.items() if name in variants)])
    yield result_of(label, load, presence, None if failure == "restart" else monitor.began, doubts)


def result_of(label: str, load: float, presence: Presence, failed_at: float | None, doubts: Sequence[str]) -> Result:
    """Return the row of a run. `failed_at` is None for a rolling restart, which has no bystanders and no single failure."""
    seconds = presence.longest_absence if failed_at is None else max(0, presence.back_at - failed_at)
    back = f"{presence.away:,} still out after {MAX_WATCH_SECONDS} s" if presence.away else f"{seconds:.1f} s"
    share = presence.disconnected / presence.bystanders
    disconnected = "" if failed_at is None else f"{presence.disconnected:,} ({100 * share:.1f} %)"
    cells = (label, f"{presence.people:,}", f"{100 * load:.0f} %", f"{presence.seats_lost:,}", disconnected, back)
    has_all_seats = not presence.seats_lost and not presence.away
    if label in (FAILURES["kill"], FAILURES["freeze"]):
        return Result(
            cells, check_condition("0, ≤ 1 %, ≤ 20 s", has_all_seats and share <= 0.01 and seconds <= 20), doubts
        )
    return Result(cells, check_condition("no seat lost", has_all_seats), doubts)
