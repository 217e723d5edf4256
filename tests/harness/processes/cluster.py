"""Clusters of node processes on loopback, and their membership views."""

import signal
import sys
from collections.abc import Iterable, Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from functools import partial
from pathlib import Path
from typing import Any

from harness.clients.operator import ADMIN_TOKEN, ask
from harness.processes.command import palaver_in_process
from harness.processes.formation import poll_until_formed
from harness.processes.process import NodeProcess, serving_process


class ClusterNode:
    """Node process with a client for its admin API."""

    def __init__(self, name: str, process: NodeProcess, where: Mapping[str, Any]) -> None:
        self.name = name
        self.process = process.process
        self.running = process
        self.http: str = where["http"]
        first = where.get("workers", [where])[0]
        self.gossip: str = first.get("gossip", "")  # a node that uses NATS has no gossip address
        self.node_id: str = first["nodeId"]

    def get(self, path: str) -> Any:
        return self._ask("GET", path)

    def post(self, path: str, body: Any = None) -> Any:
        return self._ask("POST", path, body or {})

    def patch(self, path: str, body: Any) -> Any:
        return self._ask("PATCH", path, body)

    def delete(self, path: str) -> Any:
        return self._ask("DELETE", path)

    def _ask(self, method: str, path: str, body: Any = None) -> Any:
        answer = ask(self.http, path, method, body)
        assert answer.status < 300, answer
        return answer.json

    def statuses(self) -> dict[str, str]:
        """Return the status of each member by name, as this node sees it. Names must be unique."""
        return {one["name"]: one["status"] for one in self.members()}

    def member_statuses(self) -> set[tuple[str, str]]:
        """Return (node id, status) of each member."""
        return {(one["nodeId"], one["status"]) for one in self.members()}

    def members(self) -> list[dict[str, Any]]:
        return self.get("/v1/cluster/members")["members"]

    def events(self) -> list[dict[str, Any]]:
        return self.get("/v1/cluster/events?limit=1000")["events"]

    def observed_statuses(self, member: str, after: int = 0) -> list[str]:
        """Return the statuses of a member that this node has observed after the event with this number, in order."""
        kinds = ("alive", "unreachable", "dead", "left", "banned")
        return [
            event["kind"]
            for event in self.events()
            if event["number"] > after and event["kind"] in kinds and event["facts"]["member"] == member
        ]

    def view(self) -> dict[str, Any]:
        return self.get("/v1/cluster")

    def rooms(self) -> list[str]:
        """Return the rooms that this node owns."""
        return [room["id"] for room in self.get("/v1/rooms")["rooms"]]


class ProcessCluster:
    """Cluster whose nodes join the first one. `flags` and `tolerates_stalls` of `serving_process` apply to all nodes."""

    def __init__(
        self, directory: Path, stack: ExitStack, flags: tuple[str, ...] = (), tolerates_stalls: bool = True
    ) -> None:
        self.directory = directory
        self._stack = stack
        self._flags = flags
        self._tolerates_stalls = tolerates_stalls
        self.nodes: dict[str, ClusterNode] = {}

    def start(
        self,
        name: str,
        *flags: str,
        join: bool = True,
        forms: bool = True,
        state: str | None = None,
        more: str = "",
        python: Path | str = sys.executable,
        **variables: str,
    ) -> ClusterNode:
        """Start a node, and wait until the cluster has formed. A previous node of this name must have ended.

        A test turns `forms` off if the cluster cannot form yet, as when the node is to be refused.
        Nodes with the same `state` share a state directory. `more` is TOML for the settings, and `python` may belong to another
        release. `variables` are added to the environment.
        """
        others = [node for node in self.alive if node.name != name]
        seeds = ("--join", others[0].gossip) if join and others and others[0].gossip else ()
        directory = self.directory / (state or name)
        directory.mkdir(exist_ok=True)
        process = self._stack.enter_context(
            serving_process(
                directory,
                more,
                *("--set", "cluster.enabled=true", "--set", "cluster.port=0", "--set", f"node.name={name}"),
                *("--set", f"http.admin_token={ADMIN_TOKEN}", *seeds, *self._flags, *flags),
                python=python,
                tolerates_stalls=self._tolerates_stalls,
                **variables,
            )
        )
        node = self.nodes[name] = ClusterNode(name, process, process.where)
        if forms:
            self.wait_until_formed()
        return node

    def invite(self, name: str, authority: Path, *seeds: str, more: str = "", forms: bool = True) -> ClusterNode:
        """Start a node with an invitation from the authority and these seeds."""
        flags = [part for seed in seeds for part in ("--seed", seed)]
        token = palaver_in_process("cluster", "invite", "--name", name, "--authority", str(authority), *flags)
        file = self.directory / f"{name}.token"
        file.write_text(token)
        return self.start(name, "--set", f"cluster.invitation=file:{file}", join=False, more=more, forms=forms)

    def start_all(self, names: Iterable[str], at_once: int = 4) -> None:
        """Start the first node, then all others in parallel, because imports take half a second each."""
        first, *others = names
        launch = partial(self.start, forms=False)
        launch(first)
        with ThreadPoolExecutor(at_once) as pool:
            list(pool.map(launch, others))
        self.wait_until_formed()

    @property
    def alive(self) -> list[ClusterNode]:
        return [node for node in list(self.nodes.values()) if node.process.poll() is None]

    def owners(self, room: str) -> list[ClusterNode]:
        """Return the nodes that claim to own a room. Except during a takeover, that is one."""
        return [node for node in self.alive if room in node.rooms()]

    def wait_until_formed(self) -> None:
        """Wait until the running nodes have formed a cluster. Tests need this only after they have ended a fault."""
        poll_until_formed(lambda: [node.running for node in self.alive])


def open_room_at(node: ClusterNode) -> str:
    """Open rooms until a node owns one, and return the name of that room."""
    for room in map("call-{}".format, range(100)):
        node.post(f"/v1/rooms/{room}/open", {"waitS": 600})
        if room in node.rooms():
            return room
    raise AssertionError(f"{node.name} owns no room")


def kill_together(nodes: Sequence[NodeProcess]) -> None:
    """Kill nodes so that none can vote for the removal of another one, however long the signals are apart."""
    for node in nodes:
        node.process.send_signal(signal.SIGSTOP)
    for node in nodes:
        node.kill()


def alive_members(node: ClusterNode) -> set[str]:
    return {one["name"] for one in node.members() if one["status"] == "alive"}


@contextmanager
def process_cluster(
    directory: Path, names: str = "", *flags: str, tolerates_stalls: bool = True
) -> Iterator[ProcessCluster]:
    """Run a cluster of nodes with these one-letter names. Yield the cluster when it has formed."""
    with ExitStack() as stack:
        cluster = ProcessCluster(directory, stack, flags, tolerates_stalls)
        if names:
            cluster.start_all(names)
        yield cluster
