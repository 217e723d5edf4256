"""The two clusters that compare_cluster measures: palaver nodes and agents of Serf, each on a host of its own."""

import base64
import os
import shutil
import subprocess
import tempfile
import threading
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import AbstractContextManager, ExitStack, contextmanager
from pathlib import Path
from typing import Protocol

from benches.common.page import ROOT
from benches.program import fetch_package
from harness.networks.host_cluster import HostCluster, host_cluster
from harness.networks.host_network import HostNetwork
from harness.suite.waiting import poll_until

PEERS = ROOT / ".peers"


class ClusterUnderTest(Protocol):
    """Running cluster of one kind, on hosts 1 to n."""

    network: HostNetwork
    pids: dict[int, int]
    """Process IDs of the running nodes, by host."""

    def kill(self, host: int) -> float:
        """Kill the node of a host with SIGKILL, and return the Unix time of the kill."""
        ...

    def learned(self, host: int) -> dict[str, list[float]]:
        """Return when the survivors noticed the crash of a host: Unix times by the state that they gave the host's node.

        Wait until each survivor has reached all states.
        """
        ...

    def gossip_cpu(self) -> float | None:
        """Return the CPU seconds of the gossip threads of all nodes, or None if the program has no separate figure for gossip."""
        ...


class PalaverCluster:
    """Cluster of `palaver serve` without media."""

    def __init__(self, cluster: HostCluster) -> None:
        self._cluster = cluster
        self.network = cluster.network
        self.pids = {host: node.process.pid for host, node in cluster.nodes.items()}

    def kill(self, host: int) -> float:
        process = self._cluster.nodes[host].process
        at = time.time()
        process.kill()
        process.wait()
        del self.pids[host]
        return at

    def learned(self, host: int) -> dict[str, list[float]]:
        gone = self._cluster.nodes[host].node_id
        found: dict[str, list[float]] = {"unreachable": [], "dead": []}
        for node in self._cluster.alive:
            times: dict[str, float] = {}

            def complete(node=node, times=times) -> bool:  # type: ignore[no-untyped-def]
                for event in node.events():
                    if event["facts"].get("member") == gone:
                        times[event["kind"]] = event["time"]
                return found.keys() <= times.keys()

            poll_until(complete)
            for belief, at in found.items():
                at.append(times[belief])
        return found

    def gossip_cpu(self) -> float:
        return sum(node.get("/v1/cluster/diagnostics")["counters"]["cpu_seconds"] for node in self._cluster.alive)


class SerfCluster:
    """Cluster of `serf agent` with the profile for local networks, encrypted like the cluster of palaver."""

    def __init__(self, program: Path, network: HostNetwork, hosts: Sequence[int], directory: Path) -> None:
        self.network = network
        self._lines: dict[int, list[tuple[float, str]]] = {}
        self._processes: dict[int, subprocess.Popen[str]] = {}
        key = base64.b64encode(os.urandom(32)).decode()
        for host in hosts:
            network.add(host)
            command = [
                *network.command(host),
                *(str(program), "agent", f"-bind={network.address(host)}:7946", f"-node=host-{host}"),
                *(f"-encrypt={key}", "-profile=lan", f"-snapshot={directory / str(host)}"),
                *("-retry-interval=1s", f"-retry-join={network.address(1)}:7946"),
            ]
            process = subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)
            self._processes[host] = process
            lines = self._lines[host] = []
            threading.Thread(target=_collect, args=(process, lines), daemon=True).start()
        self.pids = {host: process.pid for host, process in self._processes.items()}
        for host in hosts:
            poll_until(
                lambda host=host: self._first_logged(host, "EventMemberJoin").keys() >= {f"host-{n}" for n in hosts}
            )

    def kill(self, host: int) -> float:
        at = time.time()
        self._processes[host].kill()
        self._processes[host].wait()
        del self.pids[host]
        return at

    def learned(self, host: int) -> dict[str, list[float]]:
        name = f"host-{host}"
        return {
            "failed": [
                poll_until(lambda other=other: self._first_logged(other, "EventMemberFailed").get(name))
                for other in self.pids
            ]
        }

    def gossip_cpu(self) -> None:
        return None

    def close(self) -> None:
        for process in self._processes.values():
            process.kill()
            process.wait()

    def _first_logged(self, host: int, event: str) -> dict[str, float]:
        """Return when the agent of a host first logged an event, by the member that the event is about."""
        found: dict[str, float] = {}
        for at, line in list(self._lines[host]):
            _, there, rest = line.partition(f"{event}: ")
            if there:
                found.setdefault(rest.split()[0], at)
        return found


def _collect(process: subprocess.Popen[str], lines: list[tuple[float, str]]) -> None:
    assert process.stdout is not None, "it was asked for"
    for line in process.stdout:
        lines.append((time.time(), line))
    process.stdout.close()


@contextmanager
def palaver_cluster(nodes: int) -> Iterator[ClusterUnderTest]:
    with tempfile.TemporaryDirectory() as directory, host_cluster(Path(directory), nodes) as cluster:
        yield PalaverCluster(cluster)


def serf_program() -> Path:
    """Return the path of Serf, and download its package if necessary. Raise OSError if that fails."""
    return Path(shutil.which("serf") or fetch_package("serf", PEERS) / "usr/bin/serf")


@contextmanager
def serf_cluster(nodes: int) -> Iterator[ClusterUnderTest]:
    with ExitStack() as stack:
        directory = stack.enter_context(tempfile.TemporaryDirectory())
        network = HostNetwork()
        stack.callback(network.close)
        side = SerfCluster(serf_program(), network, range(1, nodes + 1), Path(directory))
        stack.callback(side.close)
        yield side


CLUSTERS: dict[str, Callable[[int], AbstractContextManager[ClusterUnderTest]]] = {
    "palaver": palaver_cluster,
    "serf": serf_cluster,
}
