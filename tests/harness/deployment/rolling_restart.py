"""Rolling restart of three nodes behind HAProxy, as for an upgrade, under load and while participants are in calls."""

import asyncio
import json
import signal
import subprocess
import sys
import time
import tomllib
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any, NamedTuple

from harness.clients.operator import metrics
from harness.processes.cluster import ClusterNode
from harness.services.proxies import ProxiedCluster, proxied_cluster, proxy
from harness.services.tls import trusting
from harness.suite.waiting import poll_until
from palaver.client import ClientError, connect

IN_CALLS = 9
"""Number of Python clients that are in calls beside the load."""
LISTED = 1000
"""Maximum number of sessions in one answer of the admin API."""
SMALL_LOAD = """
about = "`palaver bench mixed` for a machine that has other work"

[[stage]]
kind = "idle"
sessions = 60

[[stage]]
kind = "joins"
clients = 20
room-size = 4
rate = 5

[[stage]]
kind = "relay"
pairs = 10
rate = 20

[[stage]]
kind = "trickle"
pairs = 10
rate = 5

[[stage]]
kind = "fanout"
rooms = 2
room-size = 10
rate = 2
"""


class People:
    """Participants in calls. `refused` holds their errors, and `waits` the duration of each request in seconds."""

    def __init__(self, nodes: ProxiedCluster) -> None:
        self.refused: list[str] = []
        self.waits: list[float] = []
        self.is_over = False
        self._url = nodes.place.url
        self._tls = trusting(nodes.authority)
        self._token = nodes.cluster.nodes["a"].running.token

    async def stay(self, number: int) -> None:
        """Join a call of three, and send requests until `is_over` is set."""
        async with connect(self._url, self._token(f"guest {number}"), tls=self._tls) as client:
            await client.join(f"call {number // 3}")
            while not self.is_over:
                began = time.monotonic()
                try:
                    await client.call("roomInfo")
                except ClientError as error:  # includes a lost session
                    self.refused.append(repr(error))
                self.waits.append(time.monotonic() - began)
                await asyncio.sleep(0.1)


@contextmanager
def run_load(nodes: ProxiedCluster, load: str, directory: Path) -> Iterator[subprocess.Popen[str]]:
    authority = directory / "authority.pem"
    nodes.authority.cert_pem.write_to_path(authority)
    scenario = directory / "mixed.toml"
    scenario.write_text("seconds = 300\n" + load)
    command = [sys.executable, "-m", "palaver.cli", "bench", str(scenario), "--json"]
    command += ["--url", nodes.place.url, "--ca", str(authority)]
    command += ["--config", str(nodes.cluster.directory / "a" / "palaver.toml")]
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as process:
        try:
            yield process
        finally:
            process.kill()


def sessions(nodes: ProxiedCluster) -> int:
    return len(nodes.cluster.nodes["a"].get(f"/v1/sessions?cluster=true&limit={LISTED}")["sessions"])


def has_clients(nodes: ProxiedCluster, node: ClusterNode) -> bool:
    """Return whether the proxy has sent a client to the node since the node started.

    First connect a client without a room, because the proxy may send all rooms of the load to other nodes.
    """

    async def visit() -> None:
        async with connect(nodes.place.url, "", tls=trusting(nodes.authority)):
            pass

    asyncio.run(visit())
    return metrics(node.http)["palaver_gateway_connections_accepted_total"] > 0


def candidates(nodes: ProxiedCluster) -> float:
    """Return the number of ICE candidates that the load has sent. Candidates follow their offers."""
    counted = 'palaver_signaling_requests_total{method="iceCandidate"}'
    return sum(metrics(node.http).get(counted, 0) for node in nodes.cluster.nodes.values())


def restart_all(nodes: ProxiedCluster, staying: int) -> None:
    poll_until(lambda: sessions(nodes) >= min(LISTED, IN_CALLS + staying))
    poll_until(lambda: candidates(nodes) >= 10)
    for name, before in [*nodes.cluster.nodes.items()]:
        before.running.stop()
        node = nodes.start(name)
        poll_until(lambda node=node: has_clients(nodes, node))


class Outcome(NamedTuple):
    people: People
    staying: int
    """Number of the load's clients that stay in their rooms throughout."""
    report: dict[str, Any]
    """Output of `palaver bench --json`."""


def count_staying(load: str) -> int:
    stages = {stage["kind"]: stage for stage in tomllib.loads(load)["stage"]}
    return int(
        stages["idle"]["sessions"]
        + 2 * (stages["relay"]["pairs"] + stages["trickle"]["pairs"])
        + stages["fanout"]["rooms"] * stages["fanout"]["room-size"]
    )


async def restart_under_load(
    directory: Path, load: str, *, drain_seconds: int, python: str = sys.executable
) -> Outcome:
    """Restart all nodes under `load`, a scenario of `palaver bench`. Before their restart, the nodes run with `python`."""
    staying = count_staying(load)
    with (
        proxied_cluster(directory, "abc", drain_seconds=drain_seconds, python=python, tolerates_stalls=False) as nodes,
        proxy("haproxy", nodes.place, directory),
        run_load(nodes, load, directory) as bench,
    ):
        people = People(nodes)
        async with asyncio.TaskGroup() as group:
            for number in range(IN_CALLS):
                group.create_task(people.stay(number))
            await asyncio.to_thread(restart_all, nodes, staying)
            people.is_over = True
        bench.send_signal(signal.SIGINT)
        return Outcome(people, staying, json.loads((await asyncio.to_thread(bench.communicate))[0]))
