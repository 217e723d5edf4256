"""Workers: several node processes behind one port, each with its own additional ports, name and state directory."""

import math
import socket
from collections.abc import Iterator
from pathlib import Path
from typing import Annotated, Final

from msgspec import Meta, Struct
from msgspec.structs import replace

from palaver.base.net.cpu_usage import available_cores
from palaver.base.net.host_and_port import parse_seed
from palaver.base.net.platform import IS_LINUX
from palaver.settings.addresses import InvalidSetting, invalid_value, url_host
from palaver.settings.cluster_rules import parse_advertised
from palaver.settings.groups import MAX_WORKERS, ClusterSettings, GatewaySettings, Settings

PORT_STRIDE: Final = 10
"""Distance between the port numbers of consecutive worker processes, for the ports that workers do not share."""
MAX_PORT: Final = 65_535
GOSSIP_HOST: Final = "127.0.0.1"
"""Gossip address of worker processes that form a cluster among themselves, because the settings configure none."""
MAX_SIBLING_SEEDS: Final = 8
"""Maximum number of workers that are seeds for the others. A node uses 64 seeds, and needs some of them for other machines."""


class Worker(Struct):
    """Number (from 1), ports and inherited sockets that the supervisor assigns to one worker process."""

    number: Annotated[int, Meta(ge=1)]
    port: int
    """Gateway port that all workers share."""
    own_ports: tuple[int, ...]
    """Additional gateway port of each worker process, in order, at which a redirected client reaches exactly that worker."""
    side_ports: tuple[int, ...]
    """HTTP port (admin API, health, metrics) of each worker, in order."""
    gossip_ports: tuple[int, ...] = ()
    """Gossip port of each worker, in order."""
    invitation: str = ""
    """Invitation to a cluster that consists of these workers only. Empty if they join the cluster in the settings."""
    inboxes: tuple[int, ...] = ()
    """Unix socket descriptor for each worker, for messages between workers. A worker reads its own and writes to the others."""
    listeners: tuple[int, ...] = ()
    """Descriptors of listening sockets at the gateway's port, which a service manager has opened for all workers."""
    shared_sockets: tuple[int, ...] = ()
    """Without `listeners`: descriptors of sockets that are bound to the gateway's port. For each address, one for each worker."""
    in_web_server: bool = False
    first_number: int = 1
    """Number of the worker that starts what a machine has only once, such as its media engine. 0: some other worker.
    Changes when a web server's worker takes that role over."""
    ticket_secrets: int = -1
    """Descriptor of the shared memory with the secrets for TLS session tickets, or -1."""
    client_queues: tuple[int, ...] = ()
    """Descriptors of the Unix sockets in which clients wait for a worker: for each worker, the reading and the writing end."""

    @property
    def is_first(self) -> bool:
        return self.number == self.first_number

    def become_first(self) -> None:
        self.first_number = self.number


def is_auto(value: object) -> bool:
    return isinstance(value, str) and value.lower() == "auto"


def auto_workers() -> int:
    """Return the number of workers for "auto": one for each usable core, where a fraction of a CPU quota counts as a core."""
    return min(math.ceil(available_cores()), MAX_WORKERS) if IS_LINUX else 1


def broken_worker_rules(settings: Settings) -> Iterator[InvalidSetting]:
    """Yield the validation errors of gateway.worker_url, and of settings that conflict with several workers."""
    workers, url = settings.gateway.workers, settings.gateway.worker_url
    if url and not (url.startswith(("ws://", "wss://")) and ("{worker}" in url or "{port}" in url)):
        yield invalid_value("gateway.worker_url", "a ws:// or wss:// URL with {worker} or {port} in it", url)
    if workers == 1:
        return
    ports = [("gateway.port", settings.gateway.port, workers)] if url else []
    if settings.cluster.enabled:
        _, advertised_port = parse_advertised(settings.cluster.advertise) or ("", 0)
        ports.append(("cluster.port", settings.cluster.port, workers - 1))
        ports.append(("cluster.advertise", advertised_port or 0, workers - 1))
    for path, port, steps in ports:
        if port and port + PORT_STRIDE * steps > MAX_PORT:
            message = f"{path} ({port}) leaves no room for {workers} workers, whose ports are {PORT_STRIDE} apart"
            yield InvalidSetting((path, "gateway.workers"), message)


def machine_directory(settings: Settings, worker: Worker | None) -> Path:
    """Return the state directory that the operator has chosen. For a worker, that is the parent of its own directory."""
    directory = Path(settings.node.state_dir)
    return directory if worker is None else directory.parent


def rulings_file(settings: Settings, worker: Worker | None = None) -> Path:
    """Return the file with bans and token revocations. Workers share one file in the parent of their state directories."""
    return machine_directory(settings, worker) / "rulings.sqlite"


def worker_port(settings: Settings, number: int) -> int:
    """Return the gateway port at which only worker process `number` listens, beside the shared port. 0 selects a free port."""
    return settings.gateway.port and settings.gateway.port + PORT_STRIDE * number


def side_port(settings: Settings, number: int) -> int:
    """Return the HTTP port (admin API, health, metrics) of a worker. 0 selects a free port."""
    return settings.http.port and settings.http.port + PORT_STRIDE * (number - 1)


def worker_url(gateway: GatewaySettings, worker: Worker, number: int) -> str:
    """Return the URL of one worker according to gateway.worker_url, or an empty string without this setting."""
    return gateway.worker_url.replace("{worker}", str(number)).replace("{port}", str(worker.own_ports[number - 1]))


def worker_urls(settings: Settings, worker: Worker, host: str) -> list[str]:
    """Return the URL of each worker for clients that have connected to `host`."""
    return [
        worker_url(settings.gateway, worker, number) or settings.gateway_url_at(f"{host}:{port}")
        for number, port in enumerate(worker.own_ports, 1)
    ]


def gossip_port(cluster: ClusterSettings, number: int) -> int:
    """Return the gossip port of worker process `number`, derived from cluster.port. 0 selects a free port."""
    return cluster.port and cluster.port + PORT_STRIDE * (number - 1)


def worker_advertise(cluster: ClusterSettings, number: int) -> str:
    """Return the announced address of a worker. A port in cluster.advertise is that of the first worker, like cluster.port."""
    host, port = parse_advertised(cluster.advertise) or ("", None)
    return f"{url_host(host)}:{port + PORT_STRIDE * (number - 1)}" if port else cluster.advertise


def worker_settings(settings: Settings, worker: Worker) -> Settings:
    """Return the settings of one worker, with its own name, state directory, ports, and cluster membership."""
    http, node = settings.http, settings.node
    return replace(
        settings,
        gateway=replace(settings.gateway, port=worker.port),
        http=replace(http, port=worker.side_ports[worker.number - 1]),
        cluster=(_own_cluster if worker.invitation else _shared_cluster)(settings.cluster, worker),
        node=replace(
            node,
            name=f"{node.name or socket.gethostname()}-{worker.number}",
            state_dir=node.state_dir and f"{node.state_dir}/node-{worker.number}",
        ),
    )


def _own_cluster(cluster: ClusterSettings, worker: Worker) -> ClusterSettings:
    """Return the cluster settings with which the worker processes form a cluster among themselves, on loopback.

    No seeds are needed, because the worker's invitation contains the addresses of the workers.
    """
    return replace(
        cluster,
        enabled=True,
        host=GOSSIP_HOST,
        port=worker.gossip_ports[worker.number - 1],
        advertise="",
        seeds=(),
        authorities=(),
        invitation=worker.invitation,
        nats="",
    )


def _shared_cluster(cluster: ClusterSettings, worker: Worker) -> ClusterSettings:
    """Return the settings with which a worker process joins the configured cluster, with the other workers as extra seeds."""
    ports = worker.gossip_ports or tuple(gossip_port(cluster, number) for number in range(1, worker.number + 1))
    own = ports[worker.number - 1]
    others = (f"{url_host(cluster.host)}:{port}" for port in ports[:MAX_SIBLING_SEEDS] if port not in (0, own))
    counterparts = _counterparts(cluster, own) if worker.in_web_server else ()
    seeds = tuple(dict.fromkeys((*cluster.seeds, *others, *counterparts))) if cluster.enabled else cluster.seeds
    return replace(cluster, port=own, seeds=seeds, advertise=worker_advertise(cluster, worker.number))


def _counterparts(cluster: ClusterSettings, own_port: int) -> Iterator[str]:
    """Yield the addresses of the seeds' workers that have the same number as this one.

    A reload starts N workers beside N old ones, so nobody may have cluster.port afterwards. Two such machines each have N of the
    numbers from 2 to 2N, and therefore at least one in common.
    """
    for host, port in (parse_seed(seed) for seed in cluster.seeds if not seed.startswith("file:")):
        if (shifted := port + own_port - cluster.port) <= MAX_PORT:
            yield f"{url_host(host)}:{shifted}"
