"""Simulated cluster with the shipped clients, which run in other processes and in lockstep with the virtual time.

A step is a line `[now, inputs]` to a process, which runs until it is idle, and answers `[time of its next timer, outputs]`.

| message | from | purpose |
|---|---|---|
| `begin`, `end` | testbed | the start of a history with its seed, and its end |
| `act` | testbed | a call of a method of a person's program |
| `see` | program | an entry of the history |
| `connect`, `send`, `close` | program | use of a WebSocket |
| `opened`, `message`, `closed` | testbed | events of a WebSocket |
| `bind`, `endpoint`, `frame` | program | a gathered candidate, negotiated parameters and media of a peer connection |
| `link`, `unlink`, `receive` | testbed | events of a peer connection |
"""

import math
import os
import random
import subprocess
import sys
from collections.abc import Callable, Coroutine, Iterator, Mapping
from contextlib import contextmanager, suppress
from functools import partial
from pathlib import Path
from typing import Any, Final
from urllib.parse import parse_qs, urlsplit

import msgspec

from harness.histories.shipped.history import Entry, Language, Scenario
from harness.histories.shipped.media_network import MediaNetwork
from harness.histories.simulated_histories import HistoryCluster, Outcome
from harness.processes.settings import node_settings
from harness.simulation.nodes import ClusterClient, Node
from palaver.cluster.links.port import NodeIncarnation
from palaver.node import room_directory
from palaver.protocol.close_codes import CLOSING_METHOD, RESET_METHOD, CloseCode
from palaver.settings import Settings
from palaver.settings.groups import SILENT_PINGS
from palaver.signaling.plane import NodePressure

ROOT: Final = Path(__file__).parents[4]
HEALTH_CHECK_SECONDS: Final = 3.0
"""Time for which a proxy still passes new sockets to a silent node."""
TCP_TIMEOUT_SECONDS: Final = 5.0
"""Time after which the TCP options of the Python client end a connection whose packets are lost."""
NEGOTIATION: Final = ("sdpOffer", "sdpAnswer", "sdpReject", "iceRestart")

Processes = Mapping[Language, subprocess.Popen[bytes]]


@contextmanager
def client_processes(tree: Path = ROOT) -> Iterator[Processes]:
    """Start a process for each client of a source tree. The processes serve one history after another."""
    start = partial(subprocess.Popen, stdin=subprocess.PIPE, stdout=subprocess.PIPE)
    paths = os.pathsep.join(map(str, (tree / "python", ROOT / "tests")))
    environment = {name: value for name, value in os.environ.items() if not name.lower().endswith("_proxy")}
    environment |= {"PYTHONPATH": paths, "PYTHONHASHSEED": "0", "OPENBLAS_NUM_THREADS": "1"}
    with (
        start(("node", Path(__file__).with_name("page.mjs"), tree / "clients/js/dist")) as pages,
        start((sys.executable, "-m", "harness.histories.shipped.robot"), env=environment) as robots,
    ):
        yield {"typescript": pages, "python": robots}


class Runtime:
    """Scheduler of the steps of one process in one history."""

    def __init__(self, testbed: Testbed, process: subprocess.Popen[bytes]) -> None:
        self.sockets: dict[int, Socket] = {}
        self._testbed, self._process = testbed, process
        self._inputs: list[tuple[Any, ...]] = [("begin", testbed.scenario.seed)]
        self._wake_at = math.inf
        self._exchange()

    def send(self, *message: Any) -> None:
        self._inputs.append(message)
        self._wake(self._testbed.clock.now)

    def end(self) -> None:
        self._inputs = [("end",)]
        self._exchange()

    def _wake(self, at: float) -> None:
        if at < self._wake_at:
            self._wake_at, clock = at, self._testbed.clock
            clock.later(at - clock.now, lambda: self._step() if self._wake_at == at else None)

    def _exchange(self) -> tuple[float | None, list[list[Any]]]:
        self._process.stdin.write(msgspec.json.encode([self._testbed.clock.now, self._inputs]) + b"\n")
        self._process.stdin.flush()
        self._inputs, self._wake_at = [], math.inf
        return msgspec.json.decode(self._process.stdout.readline())

    def _step(self) -> None:
        testbed = self._testbed
        wake_at, outputs = self._exchange()
        for message in outputs:
            match message:
                case "see", person, name, details:
                    testbed.record(person, name, **details)
                case "connect", id, person, url:
                    self.sockets[id] = Socket(testbed, person, url, partial(self._send_to_socket, id))
                case "send", id, text:
                    self.sockets[id].submit(text.encode())
                case "close", id, code:
                    self.sockets[id].hang_up(code)
                case name, *arguments:
                    media = testbed.media
                    {"bind": media.bind, "endpoint": media.update, "frame": media.forward}[name](*arguments)
        if wake_at is not None:
            self._wake(wake_at + 1e-6)  # later than any rounding error

    def _send_to_socket(self, id: int, name: str, *arguments: Any) -> None:
        self.send(name, id, *arguments)


class WorkerNode(Node):
    def _hand_over(self, owner: NodeIncarnation, *arguments: Any) -> bool:
        """Keep a socket whose owner is frozen. Real workers take such a socket back from the owner's queue."""
        is_running = any(node.member == owner and node.runs for node in self._stage.nodes.values())
        return is_running and super()._hand_over(owner, *arguments)


class GatewayCluster(HistoryCluster):
    node_class = WorkerNode


class Connection(ClusterClient):
    """Node's end of a socket, with the rules of the gateway: size limits, notifications of closes, and resets."""

    socket: Socket
    may_reset = accepts_keepalives = True
    awaits_join = False

    def send(self, message: bytes, droppable: bool = False) -> bool:
        if self.is_open:
            self.node.write_later(partial(self.socket.deliver, message))
        return self.is_open

    def close(self, code: int, reason: str = "") -> None:
        if not self.is_open:
            return
        if code == CloseCode.STATE_GAP and self.node.name not in self.socket.testbed.draining:
            self._notify(RESET_METHOD, reason=reason)
            self.node.write_later(self.socket.reset)
        else:
            if self.authenticated and (code >= CloseCode.BAD_TOKEN or 1002 <= code <= CloseCode.TOO_BIG):
                self._notify(CLOSING_METHOD, code=code, reason=reason)
            self.node.write_later(partial(self.socket.end, code, reason))
        super().close(code, reason)

    def read(self, message: bytes) -> None:
        gateway = self._stage.settings.gateway
        limit = (
            gateway.max_message_bytes
            if self.authenticated or self.awaits_join
            else gateway.max_message_bytes_before_auth
        )
        self.awaits_join &= b'"method":"join"' not in message
        if len(message) > limit:
            self.close(CloseCode.TOO_BIG, f"message of more than {limit} bytes")
        elif self.is_open and not self.awaits_join:
            self.node.plane.messages.received_together(self, [message])

    def _notify(self, method: str, **params: Any) -> None:
        self.send(msgspec.json.encode({"jsonrpc": "2.0", "method": method, "params": params}))


class Socket:
    """WebSocket between a client and a node, with a delay in both directions."""

    def __init__(self, testbed: Testbed, person: str, url: str, tell: Callable[..., None]) -> None:
        self.testbed, self.person = testbed, person
        self.connection: Connection | None = None
        self.is_open = True
        self.is_silent = False
        """Whether all packets are lost."""
        self._url, self._tell = urlsplit(url), tell
        self._negotiating: set[int] = set()
        """Ids of the offers and answers whose replies go into the history."""
        testbed.sockets.append(self)
        testbed.record(person, "dials", url=url)
        self._transmit(self._shake_hands)

    def submit(self, message: bytes) -> None:
        request = msgspec.json.decode(message)
        if request["method"] in NEGOTIATION:
            self._negotiating.add(request.get("id"))
            self.testbed.record_negotiation(self.person, request["method"], request["params"])
        self._transmit(lambda: self._at_node(lambda connection: connection.read(message)))

    def hang_up(self, code: int) -> None:
        if self.is_open:
            self._transmit(partial(self._lose, code))
            self.end(code if self.connection else 1006, "")

    def deliver(self, message: bytes) -> None:
        self._transmit(partial(self._arrive, message))

    def end(self, code: int, reason: str) -> None:
        """Let the client notice the end of the socket."""
        self._transmit(partial(self._notice, code, reason))

    def reset(self) -> None:
        self._attach(self.connection.node, self.connection.bearer)
        self.connection.awaits_join = True

    def break_off(self) -> None:
        """End the socket at both ends, and lose the messages on their way."""
        self._lose(1006)
        self._notice(1006, "")

    def silence(self) -> None:
        """Lose all packets from now on. Each end notices by its own timeouts."""
        self.is_silent, testbed = True, self.testbed
        testbed.clock.later(SILENT_PINGS * testbed.cluster.settings.gateway.ping_ms / 1000, partial(self._lose, 1006))
        if self.connection and testbed.scenario.people[self.person] == "python":
            testbed.clock.later(TCP_TIMEOUT_SECONDS, partial(self._notice, 1006, ""))

    def _transmit(self, arrive: Callable[[], None]) -> None:
        self.testbed.clock.later(self.testbed.delays[self.person], lambda: None if self.is_silent else arrive())

    def _shake_hands(self) -> None:
        testbed = self.testbed
        node = testbed.choose_node(self.person, self._url.hostname)
        if node is None:
            self.end(1006, "")
        elif node.runs and self.is_open:  # a silent node never answers
            users = parse_qs(self._url.query).get("user", [f"guest-{len(testbed.sockets)}"])
            self._attach(node, testbed.cluster.token(users[0]) if testbed.scenario.logs_in_by_query else None)
            self._transmit(partial(self._tell, "opened"))

    def _attach(self, node: Node, bearer: str | None) -> None:
        connection = self.connection = Connection(self.testbed.cluster, next(node.connections), bearer, False)
        connection.node, connection.socket = node, self
        node.clients.append(connection)
        node.plane.messages.connected(connection)

    def _at_node(self, handle: Callable[[Connection], None]) -> None:
        if (connection := self.connection) and connection.closed is None:
            connection.node.receive_input(partial(handle, connection))

    def _lose(self, code: int) -> None:
        if self.connection and self.connection.is_open:
            self.connection.lose(code)

    def _notice(self, code: int, reason: str) -> None:
        if self.is_open:
            self.is_open = False
            if self.connection:
                self.testbed.record(self.person, "socket closed", code=int(code), reason=reason)
            self._tell("closed", code, reason)

    def _arrive(self, data: bytes) -> None:
        if not self.is_open:
            return
        testbed, decoded = self.testbed, msgspec.json.decode(data)
        for message in decoded if isinstance(decoded, list) else [decoded]:
            result, method = message.get("result") or {}, message.get("method", "")
            if method.startswith("transport") and method != "transportIce":
                testbed.record_negotiation(self.person, method, message["params"])
            elif "error" in message and message["id"] in self._negotiating:
                testbed.record(self.person, "refused", error=message["error"]["message"])
            elif "you" in result and "session" in result:
                testbed.identities[result["you"]["peer"]] = self.person
                if not isinstance(result.get("missed"), list):
                    testbed.record(self.person, "snapshot", since=testbed.heard_at.get(self.person, 0.0))
            if "seq" in message.get("params", result):
                testbed.heard_at[self.person] = testbed.now
        self._tell("message", data.decode())


class Testbed:
    """Nodes "a", "b" and so on, with default settings, and the people of a scenario. Call `close` at the end."""

    def __init__(self, scenario: Scenario, processes: Processes) -> None:
        random.seed(scenario.seed)  # nodes shuffle their URLs
        room_directory._shuffled_urls.cache_clear()
        self.scenario = scenario
        self.rng = random.Random(f"testbed {scenario.seed}")
        names = [*"abc"[: scenario.nodes]]
        settings = node_settings(cluster={"link_timeout_seconds": Settings().cluster.link_timeout_seconds})
        self.cluster = GatewayCluster(
            names, (*names,) if scenario.entrance == "workers" else (), scenario.seed, settings
        )
        self.clock = self.cluster.clock
        self.entries: list[Entry] = []
        self.sockets: list[Socket] = []
        self.media = MediaNetwork(self.clock, self._send, self.record)
        self.delays = {person: self.rng.choice([0.002, 0.02, 0.06]) for person in scenario.people}
        self.unreachable: set[str] = set()
        """People whose new sockets are refused."""
        self.draining: set[str] = set()
        self.identities: dict[str, str] = {}
        """Person of each peer id."""
        self.heard_at: dict[str, float] = {}
        """Time at which each person has received the last event."""
        self._silent_since: dict[str, float] = {}
        for name in names:
            self._configure(name)
        self.clock.run(1.0)
        self._began = self.clock.now
        self._runtimes = {
            language: Runtime(self, processes[language]) for language in sorted({*scenario.people.values()})
        }

    def close(self) -> None:
        for runtime in self._runtimes.values():
            runtime.end()

    @property
    def now(self) -> float:
        return round(self.clock.now - self._began, 4)

    def run(self, work: Coroutine[Any, Any, None]) -> None:
        """Advance the time until a coroutine has returned."""
        with suppress(StopIteration):
            while True:
                outcome = work.send(None)
                while not outcome.is_set:
                    self.clock.step()

    def sleep(self, seconds: float) -> Outcome:
        outcome = Outcome()
        self.clock.later(seconds, outcome.set)
        return outcome

    def record(self, person: str, name: str, /, **details: Any) -> None:
        self.entries.append(Entry(self.now, person, name, details))

    def record_negotiation(self, person: str, method: str, params: dict[str, Any]) -> None:
        other = self.identities.get(params.get("to") or params.get("from"))
        self.record(person, method, peer=other, generation=params.get("generation"))

    def act(self, person: str, action: str, *arguments: Any) -> None:
        self._send(person, "act", person, action, *arguments)

    # --- entrances ---

    def url_of(self, node: str) -> str:
        return f"ws://{node if self.scenario.entrance == 'urls' else 'proxy'}.test/v1"

    def sockets_of(self, *people: str) -> list[Socket]:
        return [
            socket for socket in self.sockets if socket.person in people and socket.is_open and not socket.is_silent
        ]

    def choose_node(self, person: str, host: str) -> Node | None:
        """Return the node that gets a new socket, or None if the socket is refused."""
        names = [
            name for name in self.cluster.nodes if host in (f"{name}.test", "proxy.test") and name not in self.draining
        ]
        patience = HEALTH_CHECK_SECONDS if host == "proxy.test" else math.inf
        silent = [name for name, since in self._silent_since.items() if self.now < since + patience]
        names = [name for name in names if self.cluster.nodes[name].runs or name in silent]
        return self.cluster.nodes[self.rng.choice(names)] if names and person not in self.unreachable else None

    # --- nodes ---

    def freeze(self, name: str) -> None:
        self.cluster.stop(name)
        self.cluster.nodes[name].clock.postponed, self._silent_since[name] = [], self.now

    def thaw(self, name: str) -> None:
        node = self.cluster.nodes[name]
        postponed, node.clock.postponed = node.clock.postponed, None
        for call in postponed:
            if call != node._tick:  # which `resume` starts again
                node.clock.later(0.0, call)
        del self._silent_since[name]
        self.cluster.resume(name, clients_first=self.rng.random() < 0.5)

    def kill(self, name: str, *, is_power_loss: bool = False) -> None:
        node = self.cluster.nodes[name]
        node.clock.postponed = []
        self.cluster.kill(name, with_machine=is_power_loss)
        if is_power_loss:
            self._silent_since[name] = self.now
        for socket in self.sockets:
            if socket.connection and socket.connection.node is node:
                socket.silence() if is_power_loss else socket.end(1006, "")

    async def stop(self, name: str) -> None:
        """Drain a node and end it, in the steps of `node/drain.py`."""
        node, seconds = self.cluster.nodes[name], self.cluster.settings.gateway.drain_seconds
        self.draining.add(name)
        node.plane.sessions.capacity.is_draining = True
        node.router.roster.set_status(weight=0)
        for room in [*node.router.rooms.open_rooms]:
            node.router.rooms.hand_over(room)
            await self.sleep(seconds / 2)
        for connection in (connections := [client for client in node.clients if client.is_open]):
            connection.close(CloseCode.SHUTDOWN, "the node shuts down")
            await self.sleep(seconds / 2 / len(connections))
        for _ in node.router.rooms.finish_handovers(node.router.may_read):
            await self.sleep(0.05)
        self.kill(name)

    def start(self, name: str) -> None:
        self.draining.discard(name)
        self._silent_since.pop(name, None)
        self.cluster.start(name)
        self._configure(name)

    async def wait_for_replica(self) -> None:
        """Wait until all nodes are linked and the room has one owner and a replica, as an operator does before a restart."""
        nodes = self.cluster.nodes.values()
        for _ in range(300):
            owners = [node for node in nodes if "room" in node.plane.sessions.rooms]
            is_formed = all(len(node.router.roster.eligible) == len(nodes) for node in nodes)
            if (
                is_formed
                and len(owners) == 1
                and (len(nodes) == 1 or any(node.router.replicas.get("room") for node in nodes))
            ):
                break
            await self.sleep(0.1)
        await self.sleep(0.1)

    def _configure(self, name: str) -> None:
        self.cluster.nodes[name].router.roster.set_status(client_url=self.url_of(name))
        self.cluster.nodes[name].pressure = NodePressure()  # so that ticks send keepalives and new URLs

    def _send(self, person: str, *message: Any) -> None:
        self._runtimes[self.scenario.people[person]].send(*message)
