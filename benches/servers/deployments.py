"""Deployments of Palaver and Centrifugo on several cores, which are real ones or CPU quotas, each with its clients."""

from __future__ import annotations

import os
import shutil
from collections.abc import Collection, Iterator, Mapping, Sequence
from contextlib import ExitStack, suppress
from http import HTTPStatus
from itertools import count, cycle
from pathlib import Path
from typing import Any, Final, NamedTuple, Self

from benches.common.cpu_quota import CpuQuota
from benches.common.gateway_tls import HOST
from benches.common.loaded_node import ADMIN_TOKEN, LoadedNode
from benches.common.server import PEERS, Server
from benches.overload.overload_lab import wait_until_linked
from benches.rooms.room_nodes import IN_A_CLUSTER
from benches.servers.rival_servers import Side, start_centrifugo
from harness.operator import ask
from harness.ports import free_port
from palaver.core import rendezvous

SERVER_CORES: Final = 4
"""Number of cores of the largest deployment."""
QUOTA_CORES: Final = 0.72
"""Share of one real core that the quotas of a deployment add up to at most. The rest is for the idle deployments, and
clients on one core could not saturate much more."""

_logs = count()


class Machine(NamedTuple):
    """Division of this machine's processors between servers and clients."""

    server_cpus: Sequence[int]
    """Processor for each of the `SERVER_CORES` cores. Imitated cores are all on the same processor."""
    client_cpus: Collection[int]
    has_quotas: bool = True
    """Whether this process may set CPU quotas. Without them, a small machine has only the deployments of one core."""

    @classmethod
    def of(cls, cores: Sequence[Sequence[int]]) -> Self:
        """Divide physical cores, each given by its hardware threads. Clients need as many cores as the servers."""
        taken = SERVER_CORES if len(cores) >= 2 * SERVER_CORES else 1
        server_cpus = [threads[0] for threads in cores[:taken]] * (SERVER_CORES // taken)
        return cls(server_cpus, {cpu for threads in cores[taken:] or cores for cpu in threads})

    @property
    def has_real_cores(self) -> bool:
        return len(set(self.server_cpus)) == SERVER_CORES

    def core_share(self, cores: int) -> float:
        """Return the share of a real core that each core of a deployment gets. Three cores get the same share as four."""
        return 1 if self.has_real_cores or not self.has_quotas else QUOTA_CORES / (1 if cores == 1 else SERVER_CORES)


def quota_obstacle() -> str:
    """Return why this process cannot set CPU quotas, or "" if it can."""
    with Server(("sleep", "infinity")) as child:
        try:
            with CpuQuota(child.pid, QUOTA_CORES, is_whole_process=True):
                return ""
        except OSError as error:
            return str(error)


def physical_cores() -> list[list[int]]:
    """Return the processors that this process may use, grouped by the core whose hardware threads they are."""
    cores: dict[str, list[int]] = {}
    for cpu in sorted(os.sched_getaffinity(0)):
        siblings = Path(f"/sys/devices/system/cpu/cpu{cpu}/topology/thread_siblings_list")
        cores.setdefault(siblings.read_text() if siblings.exists() else str(cpu), []).append(cpu)
    return list(cores.values())


class Servers(NamedTuple):
    """Running processes of a deployment."""

    protocol: str
    urls: Sequence[str]
    cores: Mapping[int, int]
    """Number of cores of each process that serves clients, by process ID."""
    room_numbers: Iterator[int]
    """Source of the numbers in the names of new rooms."""
    supervisors: Sequence[int] = ()
    """IDs of the processes that only add their CPU time and memory."""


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
    """Starter of deployments with TLS, which end with the stack. They run at full speed until `limit` gives them their quotas.

    All nodes get `flags`. The argument `palaver` of the methods is the command of this or another checkout.
    """

    def __init__(self, stack: ExitStack, machine: Machine, flags: Sequence[str] = ()) -> None:
        self._stack, self._machine, self._flags = stack, machine, flags
        self._limited: set[int] = set()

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

    def workers(self, palaver: Path, *flags: str) -> Servers:
        node = self._node(palaver, self._machine.server_cpus, f"--workers={SERVER_CORES}", *flags)
        workers: Any = node.where["workers"]
        wait_until_linked([worker["http"] for worker in workers])
        for worker, cpu in zip(workers, self._machine.server_cpus, strict=True):
            for thread in os.listdir(f"/proc/{worker['pid']}/task"):
                with suppress(ProcessLookupError):  # the thread has ended
                    os.sched_setaffinity(int(thread), {cpu})
        cores = {worker["pid"]: 1 for worker in workers}
        return Servers("palaver", [node.url], cores, evenly_spread_rooms(node.where["http"]), [node.pid])

    def centrifugo(self, program: Path, cores: int) -> Servers:
        pid, url = start_centrifugo(self._stack, program, self._machine.server_cpus[:cores])
        return Servers("centrifugo", [url], {pid: cores}, count())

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
        return Servers("centrifugo", [*urls.values()], dict.fromkeys([*urls, broker.pid], 1), count())

    def connect(self, servers: Servers, *clients: str | Path) -> Side:
        """Start a program of clients for a deployment."""
        return Side(self._stack, [*servers.cores, *servers.supervisors], *clients, cores=self._machine.client_cpus)

    def limit(self, servers: Servers, core_share: float) -> None:
        """Give each process this share of a real core for each of its cores. Raise OSError if quotas are not permitted."""
        for pid in servers.cores.keys() - self._limited if core_share < 1 else ():
            self._stack.enter_context(CpuQuota(pid, servers.cores[pid] * core_share, is_whole_process=True))
            self._limited.add(pid)

    def _node(self, palaver: Path, cpus: Collection[int], *flags: str) -> LoadedNode:
        log = PEERS / f"machines-{next(_logs)}.log"
        return LoadedNode(self._stack, *self._flags, *flags, log=log, cores=cpus, tls=True, program=palaver)

    @staticmethod
    def _servers_of(nodes: Sequence[LoadedNode]) -> Servers:
        return Servers("palaver", [node.url for node in nodes], {node.pid: 1 for node in nodes}, count())
