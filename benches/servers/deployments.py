"""Deployments of Palaver and Centrifugo on one or several cores, each with its clients."""

import os
import shutil
from collections.abc import Collection, Iterator, Mapping, Sequence
from contextlib import ExitStack, suppress
from http import HTTPStatus
from itertools import count, cycle
from pathlib import Path
from typing import Any, Final, NamedTuple, Self

from benches.common.gateway_tls import HOST
from benches.common.loaded_node import ADMIN_TOKEN, LoadedNode, check_tuned_paths
from benches.common.server import PEERS, Server
from benches.overload.overload_lab import wait_until_linked
from benches.rooms.room_nodes import IN_A_CLUSTER
from benches.servers.rival_servers import Side, start_centrifugo
from harness.clients.operator import ask
from harness.networks.ports import free_port
from palaver.core import rendezvous

SERVER_CORES: Final = 4
"""Number of cores of the largest deployment."""

_logs = count()


class Machine(NamedTuple):
    """Division of this machine's processors between servers and clients."""

    server_cpus: Sequence[int]
    """Processor for each of `SERVER_CORES` processes. On a small machine, they all share one."""
    client_cpus: Collection[int]

    @classmethod
    def of(cls, cores: Sequence[Sequence[int]]) -> Self:
        """Divide physical cores, each given by its hardware threads. Clients need as many cores as the servers."""
        taken = SERVER_CORES if len(cores) >= 2 * SERVER_CORES else 1
        server_cpus = [threads[0] for threads in cores[:taken]] * (SERVER_CORES // taken)
        return cls(server_cpus, {cpu for threads in cores[taken:] or cores for cpu in threads})

    @property
    def has_core_per_process(self) -> bool:
        return len(set(self.server_cpus)) == SERVER_CORES

    def with_one_server_core(self) -> Self:
        return self._replace(server_cpus=[self.server_cpus[0]] * SERVER_CORES)


def physical_cores() -> list[list[int]]:
    """Return the processors that this process may use, grouped by the core whose hardware threads they are."""
    cores: dict[str, list[int]] = {}
    for cpu in sorted(os.sched_getaffinity(0)):
        siblings = Path(f"/sys/devices/system/cpu/cpu{cpu}/topology/thread_siblings_list")
        cores.setdefault(siblings.read_text() if siblings.exists() else str(cpu), []).append(cpu)
    return list(cores.values())


def pin(pids: Sequence[int], cpu: int) -> None:
    """Move all threads of running processes to one processor."""
    for pid in pids:
        for thread in os.listdir(f"/proc/{pid}/task"):
            with suppress(ProcessLookupError):  # the thread has ended
                os.sched_setaffinity(int(thread), {cpu})


class Servers(NamedTuple):
    """Running processes of a deployment."""

    protocol: str
    urls: Sequence[str]
    pids: Sequence[int]
    room_numbers: Iterator[int]
    """Source of the numbers in the names of new rooms."""
    side_ports: Sequence[str] = ()
    """Side port of each process that counts its tuned paths."""

    def require_tuned_paths(self, *methods: str) -> None:
        """Raise WorkMissing unless workers have steered their sockets, and these methods have taken the fast path."""
        check_tuned_paths(self.side_ports, methods, has_workers=len(self.side_ports) > len(self.urls))


def evenly_spread_rooms(side_port: str) -> Iterator[int]:
    """Generate the numbers of rooms that belong to each worker in turn. Raise OSError if the workers have no admin API.

    Many rooms spread evenly by themselves, but chance would give the busiest worker a tenth more of 200 rooms, and more of 12.
    The second choices take turns, too, because they get the rooms of a worker that is busy with media.
    """
    answer = ask(side_port, "/v1/cluster/members", headers={"Authorization": f"Bearer {ADMIN_TOKEN}"})
    if answer.status != HTTPStatus.OK:
        raise OSError(f"the names of rooms need the workers' admin API, which answered with {answer.status}")
    numbers, weights = count(), {member["nodeId"]: 1 for member in answer.json["members"]}
    workers = [*weights]
    for distance in cycle(range(1, len(workers))):
        for index, worker in enumerate(workers):
            ranking = [worker, workers[(index + distance) % len(workers)]]
            yield next(number for number in numbers if rendezvous(f"room-{number}", weights, count=2) == ranking)


class Launcher:
    """Starter of deployments with TLS, which end with the stack.

    All nodes get `flags`. The argument `palaver` of the methods is the command of this or another checkout.
    """

    def __init__(self, stack: ExitStack, machine: Machine, flags: Sequence[str] = ()) -> None:
        self._stack, self._machine, self._flags = stack, machine, flags

    def separate_nodes(self, palaver: Path, size: int, *flags: str) -> Servers:
        return self._servers_of([self._node(palaver, [cpu], *flags) for cpu in self._machine.server_cpus[:size]])

    def cluster(self, palaver: Path, size: int) -> Servers:
        nodes: list[LoadedNode] = []
        for index, cpu in enumerate(self._machine.server_cpus[:size]):
            # With addresses of their own, the nodes take each other for separate machines.
            host = f"--set=cluster.host=127.0.0.{11 + index}"
            seeds = ("--join", nodes[0].where["gossip"]) if nodes else ()
            nodes.append(self._node(palaver, [cpu], *IN_A_CLUSTER, host, *seeds))
        wait_until_linked([node.where["http"] for node in nodes])
        return self._servers_of(nodes)

    def workers(self, palaver: Path, size: int = SERVER_CORES) -> Servers:
        cpus = self._machine.server_cpus[:size]
        node = self._node(palaver, cpus, f"--workers={size}")
        workers: Any = node.where["workers"]
        wait_until_linked([worker["http"] for worker in workers])
        for worker, cpu in zip(workers, cpus, strict=True):
            pin([worker["pid"]], cpu)
        pids = [node.pid, *(worker["pid"] for worker in workers)]
        return Servers("palaver", [node.url], pids, evenly_spread_rooms(node.where["http"]), node.side_ports)

    def centrifugo(self, program: Path, cores: int, pings: Mapping[str, str] | None = None) -> Servers:
        pid, url = start_centrifugo(self._stack, program, self._machine.server_cpus[:cores], pings)
        return Servers("centrifugo", [url], [pid], count())

    def centrifugo_cluster(self, program: Path, size: int) -> Servers:
        """Start Centrifugos, and Redis on a further core. Raise OSError if Redis is not installed."""
        if (redis := shutil.which("redis-server")) is None:
            raise OSError("redis-server is not on the PATH")
        port, cpus = free_port(), self._machine.server_cpus
        command = (redis, "--bind", HOST, "--port", str(port), "--save", "", "--logfile", os.devnull)
        broker = self._stack.enter_context(Server(command, cores=[cpus[size]]))
        broker.wait_for(port)
        engine = {"type": "redis", "redis": {"address": f"{HOST}:{port}"}}
        urls = dict(start_centrifugo(self._stack, program, [cpu], engine=engine) for cpu in cpus[:size])
        return Servers("centrifugo", [*urls.values()], [*urls, broker.pid], count())

    def connect(self, servers: Servers, *clients: str | Path) -> Side:
        """Start a program of clients for a deployment."""
        return Side(self._stack, servers.pids, *clients, cores=self._machine.client_cpus)

    def _node(self, palaver: Path, cpus: Collection[int], *flags: str) -> LoadedNode:
        log = PEERS / f"machines-{next(_logs)}.log"
        return LoadedNode(self._stack, *self._flags, *flags, log=log, cores=cpus, tls=True, program=palaver)

    @staticmethod
    def _servers_of(nodes: Sequence[LoadedNode]) -> Servers:
        side_ports = [side_port for node in nodes for side_port in node.side_ports]
        return Servers("palaver", [node.url for node in nodes], [node.pid for node in nodes], count(), side_ports)
