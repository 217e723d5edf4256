"""Testbed for `history_workload` with node processes on simulated hosts, default timers and Palaver's Python client."""

import asyncio
import os
import signal
import subprocess
import time
import uuid
from collections.abc import AsyncIterator, Awaitable, Callable, Collection, Coroutine
from contextlib import ExitStack, asynccontextmanager, suppress
from itertools import permutations
from pathlib import Path
from typing import Any, Final
from urllib.parse import urlsplit

from harness.apps.webhook_receiver import WebhookReceiver, webhook_receiver
from harness.clients.operator import metrics
from harness.histories.history import Grant, History, Seen
from harness.histories.history_faults import FAULTS
from harness.histories.history_testbed import RENEW_SECONDS, REQUEST_SECONDS, Failed, Scenario
from harness.histories.history_workload import record_histories
from harness.networks.host_cluster import HostCluster
from harness.networks.host_network import HostNetwork
from harness.processes.settings import KEY_ID
from harness.suite.waiting import wait_until
from palaver.client import Client, ClientError, RequestRefused, connect

CLIENT_HOST: Final = 100
"""Host of the clients and of the application that receives the webhooks."""
WORKERS: Final = 2
"""Number of workers of the first machine, in a scenario with workers."""
GATEWAY_PORT, NATS_PORT, NATS_ROUTE_PORT = 7880, 4222, 6222
VISIT_SECONDS: Final = 6.0
"""Timeout of a client that joins only once."""
MERGE_SECONDS: Final = 2.5
"""Time that rooms get to merge once all links are open."""
POLL_SECONDS: Final = 0.02
CLUSTERS: Final = 24
"""Number of different clusters: 2 to 5 machines, `serve` or `refuse`, and plain, with workers or over NATS."""


def real_scenario_of(seed: int) -> Scenario:
    """Return a cell of the matrix. Each `CLUSTERS` seeds have every cluster and every fault, and 432 have every pair of them."""
    turn, cell = divmod(seed, CLUSTERS)
    shape, partition = divmod(cell, 2)
    fault = FAULTS[(cell + turn) % len(FAULTS)]
    has_workers, over_nats = shape // 4 == 1, shape // 4 == 2
    return Scenario(seed, 2 + shape % 4, ("serve", "refuse")[partition], (fault,), has_workers, over_nats, calls=3)


async def run_on_hosts(directory: Path, scenario: Scenario) -> list[History]:
    """Start a cluster, run a scenario, and return the history of each room."""
    async with host_testbed(directory, scenario) as testbed:
        return await record_histories(testbed, scenario)


@asynccontextmanager
async def host_testbed(directory: Path, scenario: Scenario) -> AsyncIterator[HostTestbed]:
    """Start the cluster of a scenario. The block runs on the host of the clients."""
    with ExitStack() as stack:
        network = HostNetwork()
        stack.callback(network.close)
        network.add(CLIENT_HOST)
        stack.enter_context(network.inside(CLIENT_HOST))
        async with webhook_receiver(host=network.address(CLIENT_HOST)) as application:
            testbed = HostTestbed(HostCluster(directory, network, stack), stack, scenario, application)
            try:
                await testbed.start()
                yield testbed
            finally:
                await testbed.close()


class HostTestbed:
    """Machines that are named after their hosts, "1", "2" and so on.

    Over NATS, each machine has a server of one NATS cluster, so that each side of a partition keeps its links.
    """

    def __init__(
        self, cluster: HostCluster, stack: ExitStack, scenario: Scenario, application: WebhookReceiver
    ) -> None:
        self.machines = [str(host) for host in range(1, scenario.machines + 1)]
        self._cluster = cluster
        self._network = cluster.network
        self._stack = stack
        self._scenario = scenario
        self._application = application
        self._began = time.monotonic()
        self._tasks: list[asyncio.Task[None]] = []
        self._clients: list[Client] = []
        self._nats_pids: set[int] = set()
        self._sides: list[set[int]] = []
        self._loss: dict[int, float] = {}
        """Share of the packets between a host and the other nodes that is lost."""
        self._powered_off: set[int] = set()

    async def start(self) -> None:
        hosts = [*map(int, self.machines)]
        for host in hosts:
            self._add_host(host)
        await asyncio.to_thread(self._cluster.launch_all, hosts)
        self._began = time.monotonic()

    async def close(self) -> None:
        """End all clients and nodes. Raise the exception of a failed task."""
        for task in self._tasks:
            task.cancel()
        results = await asyncio.gather(*self._tasks, return_exceptions=True)
        await asyncio.gather(*(client.leave(keeps_seat=True) for client in self._clients))
        for host in self._cluster.nodes:
            self._signal(host, signal.SIGKILL)
        for result in results:
            if isinstance(result, Exception):
                raise result

    def now(self) -> float:
        return time.monotonic() - self._began

    def sleep(self, seconds: float) -> Awaitable[None]:
        return asyncio.sleep(seconds)

    def spawn(self, work: Coroutine[Any, Any, None]) -> None:
        self._tasks.append(asyncio.create_task(work))

    def url(self, machine: str) -> str:
        return f"ws://{self._network.address(int(machine))}:{GATEWAY_PORT}/v1"

    def token(self, identity: str, role: Any = "participant") -> str:
        return self._cluster.nodes[1].running.token(identity, role)

    async def join(self, machine: str, room: str, identity: str, role: Any, seen: list[Seen] | None) -> ClientSession:
        options = {"reconnect": False, "timeout": VISIT_SECONDS} if seen is None else {}
        self._clients.append(client := connect(self.url(machine), self.token(identity, role), **options))
        session = ClientSession(self.now, client)
        try:
            await client.join(room)
        except ClientError as error:
            self.spawn(client.leave(keeps_seat=True))
            raise failure_of(error) from error
        if seen is not None:
            self.spawn(session.record_events(identity, seen))
        return session

    async def find_owner(self, room: str) -> str:
        for host, node in self._cluster.nodes.items():
            if room in await asyncio.to_thread(node.rooms):
                return str(host)
        (host,) = self._cluster.workers  # only the first worker has listed its rooms
        return str(host)

    def overruled(self, room: str) -> list[dict[str, Any]]:
        events = self._application.taken
        return [event for event in events if (event["event"], event["room"]["name"]) == ("decision_overruled", room)]

    def split(self, *sides: Collection[str]) -> None:
        self._sides = [{*map(int, side)} for side in sides]
        self._apply_faults()

    def lose_packets(self, machine: str, share: float) -> None:
        self._loss[int(machine)] = share
        self._apply_faults()

    def heal(self) -> None:
        self._sides, self._loss = [], {}
        self._apply_faults()

    def freeze(self, machine: str) -> None:
        self._signal(int(machine), signal.SIGSTOP)

    def thaw(self, machine: str) -> None:
        self._signal(int(machine), signal.SIGCONT)

    def kill(self, machine: str, is_power_loss: bool) -> None:
        if is_power_loss:
            self._powered_off.add(int(machine))
            self._apply_faults()
        self._signal(int(machine), signal.SIGKILL)

    async def restart(self, machine: str) -> None:
        host = int(machine)
        await wait_until(lambda: not self._node_pids(host), "the killed processes end", pause=0.05)
        self._powered_off.discard(host)
        self._apply_faults()
        await asyncio.to_thread(self._cluster.launch, host)

    async def add_machine(self, side: Collection[str]) -> str:
        host, neighbour = len(self.machines) + 1, int(next(iter(side)))
        next(hosts for hosts in self._sides if neighbour in hosts).add(host)
        self._apply_faults()
        self._add_host(host)
        self._cluster.prepare(host, seed=neighbour)
        await asyncio.to_thread(self._cluster.launch, host)
        self.machines.append(str(host))
        return str(host)

    async def settle(self) -> None:
        await self._wait_for_links()
        await asyncio.sleep(MERGE_SECONDS)

    async def _wait_for_links(self) -> None:
        others = len(self.machines) - 1 + (WORKERS - 1) * self._scenario.has_workers

        def count_links() -> list[float]:
            counts = []
            for host, node in self._cluster.nodes.items():
                with self._network.inside(host):
                    counts.append(metrics(node.http).get("palaver_links_open", 0))
            return counts

        async def has_all_links() -> bool:
            return min(await asyncio.to_thread(count_links)) >= others

        await wait_until(has_all_links, lambda: f"each node has {others} links: {count_links()}", pause=0.25)

    def _add_host(self, host: int) -> None:
        self._network.add(host)
        settings = {
            "gateway.host": self._network.address(host),
            "rooms.partition": self._scenario.partition,
            "webhooks.urls": self._application.url,
            "webhooks.key": KEY_ID,
        }
        if self._scenario.over_nats:
            self._start_nats(host)
            settings |= {"cluster.nats": f"nats://127.0.0.1:{NATS_PORT}"}
        if self._scenario.has_workers and host == 1:
            self._cluster.workers[host] = WORKERS
        flags = (f"--set={name}={value}" for name, value in settings.items())
        self._cluster.flags[host] = (*flags, "--port", str(GATEWAY_PORT))

    def _start_nats(self, host: int) -> None:
        """Start the NATS server of a host, and give the host the boot id by which nodes over NATS tell machines apart."""
        routes = [f"nats://{self._network.address(other)}:{NATS_ROUTE_PORT}" for other in range(1, host + 1)]
        command = (
            *("nats-server", "--addr", "127.0.0.1", "--port", str(NATS_PORT), "--no_advertise"),
            *("--cluster_name", "hosts", "--cluster", routes[-1], "--routes", ",".join(routes)),
            *("--connect_retries", "100", "--log", self._cluster.directory / f"nats-{host}.log"),
        )
        server = self._stack.enter_context(subprocess.Popen([*self._network.command(host), *command]))
        self._stack.callback(server.kill)
        self._nats_pids.add(server.pid)
        boot_id = self._cluster.directory / f"boot-id-{host}"
        boot_id.write_text(f"{uuid.uuid4()}\n")
        # `ip netns exec` gives each command a mount namespace of its own.
        script = 'mount --bind "$0" /proc/sys/kernel/random/boot_id && exec "$@"'
        self._cluster.prefixes[host] = ("sh", "-c", script, str(boot_id))

    def _node_pids(self, host: int) -> set[int]:
        return self._network.pids(host) - self._nats_pids - {os.getpid()}

    def _signal(self, host: int, number: signal.Signals) -> None:
        for pid in sorted(self._node_pids(host)):
            with suppress(ProcessLookupError):
                os.kill(pid, number)

    def _apply_faults(self) -> None:
        hosts = {*map(int, self.machines)}.union(*self._sides)
        shares = {}
        for pair in permutations([*hosts, CLIENT_HOST], 2):
            if self._powered_off.intersection(pair):
                shares[pair] = 1.0
            elif CLIENT_HOST not in pair:
                is_split = any((pair[0] in side) != (pair[1] in side) for side in self._sides)
                shares[pair] = 1.0 if is_split else max(self._loss.get(host, 0.0) for host in pair)
        self._network.drop_between(shares)


class ClientSession:
    """Palaver's client as a `Session`. The client itself decides for how long a lease is its own."""

    def __init__(self, now: Callable[[], float], client: Client) -> None:
        self.joined: dict[str, Any] = {}
        self._now = now
        self._client = client
        on_joined = client._session._on_joined

        def read_reply(reply: dict[str, Any]) -> None:
            self.joined = self.joined or reply
            on_joined(reply)

        client._session._on_joined = read_reply

    @property
    def peer(self) -> str:
        return self._client.room.you.id

    @property
    def home(self) -> str:
        return urlsplit(self._client.url).hostname.rpartition(".")[2]

    @property
    def is_closed(self) -> bool:
        return self._client.state == "closed"

    async def record_events(self, identity: str, seen: list[Seen]) -> None:
        try:
            async for event in self._client.events():
                id = None if event.seq is None else (event.epoch, event.seq)
                params = {"at": self.home} if event.name in ("resumed", "rejoined") else dict(event.params)
                seen.append(Seen(self._now(), identity, event.name, params, id))
        except ClientError as error:
            seen.append(Seen(self._now(), identity, "closed", {"error": str(error)}))

    async def call(self, method: str, seconds: float = REQUEST_SECONDS, **params: Any) -> dict[str, Any]:
        try:
            return await self._client.call(method, params, seconds=seconds)
        except ClientError as error:
            raise failure_of(error) from error

    async def hold(self, lease: str, ttl_seconds: float, seconds: float, grants: list[Grant]) -> None:
        now, claim = self._now, {"name": lease, "ttlMs": round(ttl_seconds * 1000)}
        sent = now()
        number = (await self.call("claim", **claim))["number"]
        grants.append(grant := Grant(self.joined["you"]["identity"], lease, number, sent, now()))

        async def renew() -> None:
            while True:
                await asyncio.sleep(RENEW_SECONDS)
                with suppress(Failed):
                    await self.call("claim", **claim, number=number)

        renewal = asyncio.create_task(renew())
        try:
            while (at := now()) < grant.replied + seconds and self._shows_as_own(lease, number):
                grant.until = at
                await asyncio.sleep(POLL_SECONDS)
        finally:
            renewal.cancel()
        await self.call("release", name=lease, number=number)

    async def leave(self) -> None:
        await self._client.leave()

    def _shows_as_own(self, name: str, number: int) -> bool:
        lease = self._client.room.leases.get(name)
        return lease is not None and (lease.peer, lease.number) == (self.peer, number)


def failure_of(error: ClientError) -> Failed:
    return Failed(error.reason if isinstance(error, RequestRefused) else type(error).__name__)
