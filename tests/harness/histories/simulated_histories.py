"""Testbed for `history_workload` in virtual time, with clients that follow the rules of Palaver's own."""

import random
from collections.abc import Callable, Collection, Coroutine, Generator
from contextlib import suppress
from functools import partial
from itertools import count
from string import ascii_lowercase
from typing import Any, Final

import msgspec

from harness.histories.history import Grant, History, Seen
from harness.histories.history_faults import FAULTS, INTRUSION
from harness.histories.history_testbed import RENEW_SECONDS, REQUEST_SECONDS, Failed, Scenario
from harness.histories.history_workload import record_histories
from harness.processes.settings import node_settings
from harness.simulation.nodes import Cluster, ClusterClient
from harness.simulation.virtual_time import VirtualTime
from palaver.client.codec import Codec
from palaver.client.message_order import LateMessages, SentMessages
from palaver.protocol.methods.lease import MAX_HOLD_MS
from palaver.rooms.observer import Observer, RoomChangeEvent
from palaver.settings import Settings

JOIN_SECONDS: Final = 6.0
"""Time after which a client tries its join at another node."""
HEARTBEAT_SECONDS: Final = 10.0
NOTICE_SECONDS: Final = (1.5, 4.0)
"""Range of the time that a client needs to notice a silent node."""
RETRANSMISSION_SECONDS: Final = 0.2
"""First retransmission timeout of TCP, which doubles with each further loss."""
SETTLE_SECONDS: Final = 4.0


def scenario_of(seed: int) -> Scenario:
    """Return a scenario. Consecutive seeds take turns with their first fault."""
    rng = random.Random(f"scenario {seed}")
    faults = [FAULTS[seed % len(FAULTS)]]
    if rng.random() < 0.3:
        faults.append(rng.choice(FAULTS))
    if seed % 7 == 1:
        faults.append(INTRUSION)
    return Scenario(seed, rng.randint(2, 5), rng.choice(["serve", "refuse"]), tuple(faults), rng.random() < 0.25)


def simulate(scenario: Scenario, testbed: SimulatedTestbed | None = None) -> list[History]:
    """Run a scenario, and return the history of each room. The same scenario gives the same histories."""
    if testbed is None:
        testbed = SimulatedTestbed(scenario)
    histories: list[History] = []

    async def run() -> None:
        histories.extend(await record_histories(testbed, scenario))

    testbed.spawn(run())
    while not histories:
        testbed.clock.run(0.5)
    return histories


class Outcome:
    """Awaitable result in virtual time. The first `set` counts, and an exception as the result is raised."""

    def __init__(self) -> None:
        self.is_set = False
        self.waiter: Callable[[], None] | None = None
        self._result: Any = None

    def set(self, result: Any = None) -> None:
        if not self.is_set:
            self.is_set, self._result = True, result
            if self.waiter is not None:
                self.waiter()

    def __await__(self) -> Generator[Outcome, None, Any]:
        if not self.is_set:
            yield self
        if isinstance(self._result, Exception):
            raise self._result
        return self._result


class ProcessClock:
    """Timers of one process, which wait while it is frozen and never fire after its end."""

    def __init__(self, clock: VirtualTime) -> None:
        self.postponed: list[Callable[[], None]] | None = None
        """Calls that have become due since the process stopped; None while it runs."""
        self._clock = clock

    @property
    def now(self) -> float:
        return self._clock.now

    def later(self, seconds: float, call: Callable[[], None]) -> None:
        self._clock.later(seconds, lambda: call() if self.postponed is None else self.postponed.append(call))


class Socket(ClusterClient):
    """Connection of a `SimulatedSession`, with a delay in both directions."""

    session: SimulatedSession
    is_offline = False
    """Whether the client's packets are lost."""

    def send(self, message: bytes, droppable: bool = False) -> bool:
        if self.is_open:
            self.node.write_later(partial(self._transmit, partial(self.session.receive, self, message)))
        return self.is_open

    def close(self, code: int, reason: str = "") -> None:
        if self.is_open:
            self.node.write_later(partial(self._transmit, partial(self.session.disconnected, self, code)))
            super().close(code, reason)

    def submit(self, message: bytes) -> None:
        self._transmit(lambda: self.receive(message) if self.is_open else None)

    def hang_up(self) -> None:
        self._transmit(self.lose)

    def _transmit(self, arrive: Callable[[], None]) -> None:
        if not self.is_offline:
            self._stage.clock.later(self.session.delay, arrive)


class HistoryCluster(Cluster):
    client = Socket
    delay = (0.0002, 0.005)
    tick = 0.1

    def __init__(self, names: list[str], workers: tuple[str, ...], seed: int, settings: Settings) -> None:
        self.workers = workers
        self.overruled: list[RoomChangeEvent] = []
        super().__init__(*names, seed=seed, settings=settings)

    def clock_at(self, name: str) -> Any:
        return ProcessClock(self.clock)

    def observer_at(self, name: str) -> Observer:
        return lambda event: self.overruled.append(event) if event.event == "decision_overruled" else None

    def pump(self) -> None:
        """Do nothing: clients act within timers, so the clock is running already."""


class SimulatedTestbed:
    """Machines "a", "b" and so on. With workers, machine "a" has the nodes "a1" and "a2"."""

    def __init__(self, scenario: Scenario) -> None:
        self.machines = [*"abcde"[: scenario.machines]]
        self.rng = random.Random(f"testbed {scenario.seed}")
        workers = ("a1", "a2") if scenario.has_workers else ()
        timeout = {"link_timeout_seconds": Settings().cluster.link_timeout_seconds}
        settings = node_settings(rooms={"partition": scenario.partition}, cluster=timeout)
        self.cluster = HistoryCluster([*(workers or "a"), *self.machines[1:]], workers, scenario.seed, settings)
        self.clock = self.cluster.clock
        self._began = self.clock.now
        self._sides: list[Collection[str]] = []
        self._lossy_links: set[tuple[str, str]] = set()

    def now(self) -> float:
        return self.clock.now - self._began

    def sleep(self, seconds: float) -> Outcome:
        outcome = Outcome()
        self.clock.later(seconds, outcome.set)
        return outcome

    def spawn(self, work: Coroutine[Any, Any, None]) -> None:
        def step() -> None:
            with suppress(StopIteration):
                work.send(None).waiter = step

        step()

    async def join(
        self, machine: str, room: str, identity: str, role: str, seen: list[Seen] | None
    ) -> SimulatedSession:
        session = SimulatedSession(self, room, identity, role, seen)
        await session.enter(machine)
        return session

    def connect(self, machine: str) -> Socket:
        name = self.rng.choice(self._nodes(machine))
        if not self.cluster.nodes[name].runs:
            raise Failed("no connection")
        return self.cluster.connect_at(name)

    async def find_owner(self, room: str) -> str:
        return self.cluster.owner(room)[0]

    def overruled(self, room: str) -> list[dict[str, Any]]:
        events = [{"by": event.by, "decision": event.details} for event in self.cluster.overruled if event.room == room]
        return msgspec.to_builtins(events)

    def split(self, *sides: Collection[str]) -> None:
        self._sides = [*sides]
        self.cluster.partition(*([name for machine in side for name in self._nodes(machine)] for side in sides))

    def lose_packets(self, machine: str, share: float) -> None:
        """Interrupt each link of a machine as lost packets interrupt a TCP connection."""
        network, nodes = self.cluster.network, self.cluster.nodes

        async def disturb(link: tuple[str, str]) -> None:
            while link in self._lossy_links:
                seconds = RETRANSMISSION_SECONDS
                while self.rng.random() < 1 - (1 - share) ** 2:  # the packet or its acknowledgement
                    seconds = 2 * seconds + RETRANSMISSION_SECONDS
                network.cut(*(nodes[name].member for name in self.rng.sample(link, 2)), one_way=True)
                await self.sleep(seconds)
                if link in self._lossy_links:
                    network.heal(*(nodes[name].member for name in link))
                    await self.sleep(self.rng.uniform(0.05, 0.8))

        for name in self._nodes(machine):
            for other in self.cluster.others(*self._nodes(machine)):
                self._lossy_links.add((name, other))
                self.spawn(disturb((name, other)))

    def heal(self) -> None:
        for link in sorted(self._lossy_links):
            self.cluster.network.heal(*(self.cluster.nodes[name].member for name in link))
        self._lossy_links, self._sides = set(), []
        self.cluster.heal_partition()

    def freeze(self, machine: str) -> None:
        for name in self._nodes(machine):
            self.cluster.stop(name)
            self._stop_process(name, is_silent=True)

    def thaw(self, machine: str) -> None:
        for name in self._nodes(machine):
            node = self.cluster.nodes[name]
            postponed, node.clock.postponed = node.clock.postponed, None
            for call in postponed:
                if call != node._tick:  # which `resume` starts again
                    node.clock.later(0.0, call)
            self.cluster.resume(name, clients_first=self.rng.random() < 0.5)

    def kill(self, machine: str, is_power_loss: bool) -> None:
        for name in self._nodes(machine):
            self._stop_process(name, is_silent=is_power_loss)
            self.cluster.kill(name, with_machine=is_power_loss)

    async def restart(self, machine: str) -> None:
        for name in self._nodes(machine):
            self.cluster.start(name)

    async def add_machine(self, side: Collection[str]) -> str:
        machine = ascii_lowercase[len(self.machines)]
        self.machines.append(machine)
        self._sides = [[*other, machine] if {*other} == {*side} else other for other in self._sides]
        self.cluster.start_on_side(machine, self._nodes(next(iter(side)))[0])
        return machine

    async def settle(self) -> None:
        await self.sleep(SETTLE_SECONDS)

    def _nodes(self, machine: str) -> list[str]:
        return [name for name in self.cluster.nodes if name[0] == machine]

    def _stop_process(self, name: str, is_silent: bool) -> None:
        """Stop a node's timers, and let its clients notice unless the node continues in time."""
        node = self.cluster.nodes[name]
        node.clock.postponed = []

        def notice(socket: Socket) -> None:
            if not node.runs:
                socket.session.disconnected(socket, 1006)

        for socket in node.clients:
            seconds = self.rng.uniform(*NOTICE_SECONDS) if is_silent else 2 * socket.session.delay
            self.clock.later(seconds, partial(notice, socket))


class SimulatedSession:
    """Client that resumes at any node, repeats its unanswered requests there, and sometimes loses its own network."""

    def __init__(self, testbed: SimulatedTestbed, room: str, identity: str, role: Any, seen: list[Seen] | None) -> None:
        self.delay = testbed.rng.choice([0.001, 0.01, 0.05])
        self.joined: dict[str, Any] = {}
        self.peer = self.home = ""
        self._testbed = testbed
        self._identity = identity
        self._join_params = {"room": room, "token": testbed.cluster.token(identity, role)}
        self._reconnects = seen is not None
        self._seen = [] if seen is None else seen
        self._socket: Socket | None = None
        self._is_joined = self._has_ended = False
        self._resume: dict[str, Any] = {}
        self._ids = count(1)
        self._pending: dict[int, tuple[bytes, Outcome]] = {}
        self._join_reply = Outcome()
        self._message_ids: set[str] = set()
        self._sent_messages, self._late_messages = SentMessages(Codec("json")), LateMessages()
        self._held: tuple[Grant, Outcome] | None = None
        """Current lease, and the outcome that wakes its holder."""

    async def enter(self, machine: str) -> None:
        self.joined = await self._join(machine)
        if self._reconnects:
            self._testbed.spawn(self._send_heartbeats())
            self._testbed.clock.later(self._testbed.rng.uniform(2.0, 40.0), self._lose_network)

    async def call(self, method: str, seconds: float = REQUEST_SECONDS, **params: Any) -> dict[str, Any]:
        if self._has_ended:
            raise Failed("closed")
        id, outcome = next(self._ids), Outcome()
        message = msgspec.json.encode({"jsonrpc": "2.0", "id": id, "method": method, "params": params})
        self._pending[id] = message, outcome
        if self._is_joined:
            self._socket.submit(message)
        self._testbed.clock.later(seconds, lambda: outcome.is_set or outcome.set(Failed("timeout")))
        try:
            result = await outcome
        finally:
            del self._pending[id]
        if method == "sendMessage":
            self._sent_messages.add(message, result)
        return result

    async def hold(self, lease: str, ttl_seconds: float, seconds: float, grants: list[Grant]) -> None:
        now, ttl = self._testbed.now, min(ttl_seconds, MAX_HOLD_MS / 1000)
        claim = partial(self.call, "claim", name=lease, ttlMs=round(ttl * 1000))
        while True:
            sent = now()
            grant = Grant(self._identity, lease, (await claim())["number"], sent, now(), sent + ttl)
            grants.append(grant)
            if now() < grant.until:
                break
        end = now() + seconds
        while now() < min(end, grant.until):
            self._held = grant, self._testbed.sleep(min(RENEW_SECONDS, end - now(), grant.until - now()) + 1e-6)
            await self._held[1]
            if (sent := now()) >= min(end, grant.until):
                break
            try:
                renewal = await claim(seconds=grant.until - sent, number=grant.number)
            except Failed as failure:
                if str(failure) == "not_found":
                    break
            else:
                if renewal["number"] != grant.number:  # a node that ignores `number`
                    break
                if now() < grant.until:
                    grant.until = sent + ttl
        self._held, grant.until = None, min(grant.until, now())
        await self.call("release", name=lease, number=grant.number)

    async def leave(self) -> None:
        self._reconnects = False
        if self._is_joined:
            self._socket.submit(b'{"jsonrpc": "2.0", "method": "leave", "params": {}}')
        self._end()

    def receive(self, socket: Socket, data: bytes) -> None:
        if socket is not self._socket:
            return
        message = msgspec.json.decode(data)
        if "method" in message:
            params = message["params"]
            if "seq" in params and (params["epoch"], params["prev"]) != (
                self._resume["epoch"],
                self._resume["lastSeq"],
            ):
                self.disconnected(socket, 4010)
            else:
                self._see(message["method"], params)
            return
        result = Failed(message["error"]["data"]["reason"]) if "error" in message else message["result"]
        if message["id"] == 0:
            self._join_reply.set(result)
        elif message["id"] in self._pending:
            self._pending[message["id"]][1].set(result)

    def disconnected(self, socket: Socket, code: int, offline_seconds: float = 0.0) -> None:
        if socket is not self._socket:
            return
        was_joined = self._is_joined
        self._drop_socket()
        if not was_joined:
            self._join_reply.set(Failed(f"closed with {code}"))
            return
        self._see("disconnected", {"code": int(code)})
        if self._reconnects and code not in (4502, 4503):
            self._testbed.spawn(self._reconnect(offline_seconds))
        else:
            self._see("closed", {"code": int(code)})
            self._end()

    async def _join(self, machine: str) -> dict[str, Any]:
        """Resume at a machine, or join there if it says that the session is over."""
        socket = self._socket = self._testbed.connect(machine)
        socket.session, self.home = self, machine
        try:
            try:
                reply = await self._request_join({"resume": self._resume} if self._resume else {})
            except Failed as failure:
                if str(failure) != "not_found":
                    raise
                reply = await self._request_join({"previous": self._resume})
        except Failed:
            self._drop_socket()
            raise
        is_first, missed = not self._resume, reply.get("missed")
        self._sent_messages.follow_resume(None, None)
        for event in missed if isinstance(missed, list) else ():
            self._see(event["method"], event["params"])
        self._late_messages.correct(reply.get("messages", ()))
        for message in reply.get("messages", ()):
            if message["id"] not in self._message_ids:
                self._see("message", message)
        self._resume = {"ticket": reply["session"]["ticket"], "lastSeq": reply["seq"], "epoch": reply["room"]["epoch"]}
        self.peer, self._is_joined = reply["you"]["peer"], True
        if reply["resumed"]:
            self._see("resumed", {"at": machine, "snapshot": missed == "snapshot"})
            self._sent_messages.follow_resume(reply["you"]["lastMessage"], reply["room"].get("chat"))
            for repetition in self._sent_messages.repeat_after(reply["you"]["lastMessage"]):
                socket.submit(Codec("json").notification("sendMessage", repetition))
            for message, _ in self._pending.values():
                socket.submit(message)
        elif not is_first:
            self._see("rejoined", {"at": machine})
            self._sent_messages = SentMessages(Codec("json"))
            self._give_up_lease()
            self._fail_pending("session lost")
        return reply

    def _request_join(self, params: dict[str, Any]) -> Outcome:
        outcome = self._join_reply = Outcome()
        request = {"jsonrpc": "2.0", "id": 0, "method": "join", "params": self._join_params | params}
        self._socket.submit(msgspec.json.encode(request))
        self._testbed.clock.later(JOIN_SECONDS, lambda: outcome.is_set or outcome.set(Failed("timeout")))
        return outcome

    async def _reconnect(self, offline_seconds: float) -> None:
        testbed = self._testbed
        await testbed.sleep(offline_seconds)
        machine = testbed.rng.choice(testbed.machines) if offline_seconds else self.home
        for attempt in count(1):
            if self._has_ended:
                return
            try:
                await self._join(machine)
                return
            except Failed as failure:
                if str(failure) in ("session_ended", "banned"):
                    self._see("closed", {"error": str(failure)})
                    self._end()
                    return
                machine = testbed.machines[(testbed.machines.index(machine) + 1) % len(testbed.machines)]
                await testbed.sleep(min(0.1 * attempt, 1.0))

    async def _send_heartbeats(self) -> None:
        await self._testbed.sleep(self._testbed.rng.uniform(0.0, HEARTBEAT_SECONDS))
        while not self._has_ended:
            if self._is_joined:
                heartbeat = {"t": 0, "seqSeen": self._resume["lastSeq"]}
                request = {"jsonrpc": "2.0", "id": next(self._ids), "method": "heartbeat", "params": heartbeat}
                self._socket.submit(msgspec.json.encode(request))
            await self._testbed.sleep(HEARTBEAT_SECONDS)

    def _lose_network(self) -> None:
        """Go offline, with or without the node's notice, and return at any machine."""
        if self._is_joined:
            self._socket.is_offline = self._testbed.rng.random() < 0.5
            self.disconnected(self._socket, 1006, self._testbed.rng.choice([0.05, 0.05, 1.5, 4.0]))

    def _see(self, name: str, params: dict[str, Any]) -> None:
        id = None
        if "seq" in params:
            id = params.pop("epoch"), params.pop("seq")
            self._resume["lastSeq"] = id[1]
            del params["prev"]
        self._seen.append(Seen(self._testbed.now(), self._identity, name, params, id))
        if name == "message" and params["id"] not in self._message_ids:
            self._message_ids.add(params["id"])
            if self._late_messages.record(params, id is None):
                params["late"] = True
        elif name == "roomUpdated":
            for repetition in self._sent_messages.follow_chat(params.get("chat")):
                self._socket.submit(Codec("json").notification("sendMessage", repetition))
        elif name == "leaseEnded" and self._held is not None:
            grant = self._held[0]
            if (params["name"], params["number"]) == (grant.lease, grant.number):
                self._give_up_lease()

    def _give_up_lease(self) -> None:
        if self._held is not None:
            grant, pause = self._held
            grant.until = min(grant.until, self._testbed.now())
            pause.set()

    def _drop_socket(self) -> None:
        if self._socket is not None:
            self._socket.hang_up()
        self._socket, self._is_joined = None, False

    def _fail_pending(self, reason: str) -> None:
        for _, outcome in [*self._pending.values()]:
            outcome.set(Failed(reason))

    def _end(self) -> None:
        self._has_ended = True
        self._drop_socket()
        self._fail_pending("closed")
