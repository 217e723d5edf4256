"""HostCluster: node processes in separate network namespaces, with invitations from an authority."""

import sys
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import Any

from harness.clients.operator import ADMIN_TOKEN
from harness.networks.host_network import HostNetwork
from harness.processes.cluster import ClusterNode
from harness.processes.formation import poll_until_formed
from harness.processes.process import NodeProcess, serving_process
from palaver.cluster.membership.authority import Authority

TICKET_SECONDS = 3_600
MINIMAL_SETTINGS = ("--set", "media.embedded=false", "--set", "cluster.port=7882")


class HostNode(ClusterNode):
    """Node whose admin API is on the loopback interface of its own host. The first worker stands for a node with several."""

    def __init__(self, host: int, process: NodeProcess, network: HostNetwork) -> None:
        super().__init__(f"host-{host}", process, process.where.get("workers", [process.where])[0])
        self.host = host
        self._network = network

    def _ask(self, method: str, path: str, body: Any = None) -> Any:
        with self._network.inside(self.host):
            return super()._ask(method, path, body)


class HostCluster:
    """Nodes by host number. Host 1 has host 2 as its seed, and all others have host 1."""

    def __init__(self, directory: Path, network: HostNetwork, stack: ExitStack) -> None:
        self.directory = directory
        self.network = network
        self._stack = stack
        self._authority = Authority.create(directory / "authority", "hosts")
        self.flags: dict[int, tuple[str, ...]] = {}
        """Additional flags for the node by host."""
        self.pythons: dict[int, Path] = {}
        """Interpreter by host, for nodes of another release."""
        self.workers: dict[int, int] = {}
        """Number of workers by host, for nodes with several."""
        self.prefixes: dict[int, tuple[str, ...]] = {}
        """Command by host that prepares the node's process, and then becomes the node."""
        self.variables: dict[str, str] = {}
        """Additional environment variables of all nodes."""
        self.tolerates_stalls = False
        """Whether nodes get a long link timeout. Only silence reveals a failed network, so the default is off."""
        self.nodes: dict[int, HostNode] = {}

    def start_all(self, hosts: Sequence[int]) -> None:
        """Create these hosts, and start a node on each."""
        for host in hosts:
            self.network.add(host)
        self.launch_all(hosts)

    def launch_all(self, hosts: Sequence[int]) -> None:
        """Start nodes on existing hosts in parallel, and wait until the cluster has formed."""
        for host in hosts:
            self.prepare(host)
        with ThreadPoolExecutor(4) as pool:
            list(pool.map(self.launch, hosts))
        self.wait_until_formed()

    def restart(self, host: int) -> None:
        """Start the next process of a node that has ended, and wait until the cluster has formed."""
        self.launch(host)
        self.wait_until_formed()

    def prepare(self, host: int, seed: int = 0) -> None:
        """Create the node's directory with an invitation. `seed` replaces the usual host of its seed."""
        directory = self.directory / str(host)
        directory.mkdir()
        seeds = [f"{self.network.address(seed or (2 if host == 1 else 1))}:7882"]
        workers = self.workers.get(host, 1)
        invitation = self._authority.invite(
            name=f"host-{host}", ttl_seconds=TICKET_SECONDS, seeds=seeds, workers=workers
        )
        (directory / "invitation").write_text(invitation.token())

    def launch(self, host: int) -> HostNode:
        """Start a prepared node without waiting for the others, which a fault may keep away."""
        directory = self.directory / str(host)
        process = self._stack.enter_context(
            serving_process(
                directory,
                "",
                *MINIMAL_SETTINGS,
                *("--set", "cluster.enabled=true", "--set", f"cluster.host={self.network.address(host)}"),
                *("--set", f"cluster.invitation=file:{directory / 'invitation'}"),
                *("--set", f"node.name=host-{host}", "--set", f"http.admin_token={ADMIN_TOKEN}"),
                *(("--workers", str(self.workers[host])) if host in self.workers else ()),
                *self.flags.get(host, ()),
                before=(*self.network.command(host), *self.prefixes.get(host, ())),
                python=self.pythons.get(host, sys.executable),
                tolerates_stalls=self.tolerates_stalls,
                **self.variables,
            )
        )
        node = self.nodes[host] = HostNode(host, process, self.network)
        return node

    @property
    def alive(self) -> list[HostNode]:
        return [node for node in self.nodes.values() if node.process.poll() is None]

    def others(self, *but: HostNode) -> list[HostNode]:
        return [node for node in self.alive if node not in but]

    def wait_until_formed(self) -> None:
        """Wait until the running nodes have formed a cluster. Tests need this only after they have ended a fault."""
        poll_until_formed(lambda: [node.running for node in self.alive])


@contextmanager
def host_cluster(directory: Path, hosts: int, flags: dict[int, tuple[str, ...]] | None = None) -> Iterator[HostCluster]:
    """Run a cluster on the hosts 1 to `hosts`. `flags` are additional ones by host."""
    with ExitStack() as stack:
        network = HostNetwork()
        stack.callback(network.close)
        cluster = HostCluster(directory, network, stack)
        cluster.flags = flags or {}
        cluster.start_all(range(1, hosts + 1))
        yield cluster
