"""Our two clients, and one written from docs/protocol.md alone, lose no message when nodes or networks fail."""

import asyncio
import json
import signal
import socket
from asyncio.subprocess import PIPE
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import AsyncExitStack, asynccontextmanager
from pathlib import Path
from urllib.parse import urlsplit

import pytest
from aiohttp import ClientSession

from harness.clients.documented_client import DocumentedClient
from harness.networks.host_cluster import host_cluster
from harness.networks.host_network import needs_hosts
from harness.processes.cluster import ClusterNode, process_cluster
from harness.programs.npm import node_command
from harness.services.nats import also_over_nats_for_soak
from harness.suite.waiting import poll_until, wait_until
from palaver.client import connect

pytestmark = pytest.mark.default_timeouts


class Uplink:
    """TCP proxy to the node at `target`, which simulates a change of the client's network. Clients connect to `url`."""

    def __init__(self, target: str = "ws://127.0.0.1/v1") -> None:
        self.url = target
        self.lead_to(target, lambda host, port: socket.create_connection((host, port)))
        self._lost = asyncio.Event()
        self._carrying: set[asyncio.Task[None]] = set()

    def lead_to(self, target: str, connect: Callable[[str, int], socket.socket]) -> None:
        """Change the node. `connect(host, port)` opens a connection, for example to another simulated host."""
        self.target, self._connect = target, connect

    def change(self) -> None:
        """Change the network, as from Wi-Fi to mobile. Existing connections go silent without being closed, and new ones work."""
        self._lost.set()
        self._lost = asyncio.Event()

    async def _carry(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        lost = self._lost
        node = urlsplit(self.target)
        assert node.hostname and node.port, "the node runs"
        there, back = await asyncio.open_connection(
            sock=await asyncio.to_thread(self._connect, node.hostname, node.port)
        )

        async def pass_on(source: asyncio.StreamReader, target: asyncio.StreamWriter) -> None:
            while (data := await source.read(65_536)) and not lost.is_set():
                target.write(data)
            if not lost.is_set():
                target.close()

        try:
            await asyncio.gather(pass_on(reader, back), pass_on(there, writer), return_exceptions=True)
            await asyncio.Event().wait()  # neither side gets a notice of the loss
        finally:
            back.close()
            writer.close()

    @asynccontextmanager
    async def serving(self) -> AsyncIterator[Uplink]:
        def carry(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
            task = asyncio.create_task(self._carry(reader, writer))
            self._carrying.add(task)
            task.add_done_callback(self._carrying.discard)

        server = await asyncio.start_server(carry, "127.0.0.1", 0)
        port = server.sockets[0].getsockname()[1]
        self.url = urlsplit(self.target)._replace(netloc=f"127.0.0.1:{port}").geturl()
        try:
            yield self
        finally:
            server.close()
            for each in [*self._carrying]:
                each.cancel()
            await asyncio.gather(*self._carrying, return_exceptions=True)


ROOM = "garden"
TEMPO_SECONDS = 0.2
"""From one number of a person to the next."""
STILL_SECONDS = 5.0
JS_TALKER = Path(__file__).parents[2] / "harness/clients/js_talker.mjs"


class Evening:
    """What all do together, each when its event is set."""

    def __init__(self) -> None:
        self.talk = asyncio.Event()
        self.fall_silent = asyncio.Event()
        self.leave = asyncio.Event()


class Person:
    """Says one number after the other, and writes down what the others say."""

    def __init__(self, node: ClusterNode, client: str, uplink: Uplink) -> None:
        self.identity = f"{client}-{node.name}"
        self.uplink = uplink
        self.token = node.running.token(self.identity)
        self.peers: list[str] = []
        """Its peer id after each join and resume."""
        self.said = 0
        """The last number that was acknowledged."""
        self.read: dict[str, list[int]] = {}
        """Identity → its numbers, as they came."""
        self.is_silent = False

    @property
    def url(self) -> str:
        return self.uplink.url

    def hear(self, identity: str, number: int) -> None:
        self.read.setdefault(identity, []).append(number)

    async def talk(self, say: Callable[[int], Awaitable[object]], evening: Evening) -> None:
        await evening.talk.wait()
        while not evening.fall_silent.is_set():
            await say(self.said + 1)
            self.said += 1
            await asyncio.sleep(TEMPO_SECONDS)
        self.is_silent = True
        await evening.leave.wait()


async def with_python(person: Person, evening: Evening) -> None:
    async with connect(person.url, person.token) as client:
        client.on("message", lambda event: person.hear(event["identity"], event["data"]))
        for name in ("resumed", "rejoined"):
            client.on(name, lambda event: person.peers.append(client.room.you.id))
        await client.join(ROOM)
        person.peers.append(client.room.you.id)
        await person.talk(client.say, evening)


async def with_page(person: Person, evening: Evening) -> None:
    async with ClientSession() as http, asyncio.TaskGroup() as group:
        client = DocumentedClient(
            http, person.url, person.token, ROOM, lambda told: person.hear(told["identity"], told["data"])
        )
        person.peers = client.peers
        staying = group.create_task(client.stay_connected())
        await person.talk(lambda number: client.send_message(number, f"{person.identity}-{number}"), evening)
        staying.cancel()


async def with_typescript(person: Person, evening: Evening) -> None:
    pause = str(TEMPO_SECONDS * 1000)
    process = await asyncio.create_subprocess_exec(
        *(*node_command(), JS_TALKER, person.url, person.token, ROOM, pause), stdin=PIPE, stdout=PIPE
    )
    assert process.stdin is not None and process.stdout is not None

    async def listen() -> None:
        async for line in process.stdout:
            match json.loads(line):
                case ["joined", peer]:
                    person.peers.append(peer)
                case ["read", identity, number]:
                    person.hear(identity, number)
                case ["said", number]:
                    person.said = number
                case ["done"]:
                    person.is_silent = True
        assert evening.leave.is_set(), "the process has ended by itself"

    try:
        async with asyncio.TaskGroup() as group:
            group.create_task(listen())
            await evening.talk.wait()
            process.stdin.write(b"talk\n")
            await evening.fall_silent.wait()
            process.stdin.close()
            await evening.leave.wait()
            process.kill()
    finally:
        if process.returncode is None:
            process.kill()
        await process.wait()


CLIENTS = {"python": with_python, "page": with_page} | ({"typescript": with_typescript} if node_command() else {})


async def all_are_heard(people: list[Person], numbers: dict[str, int] | None = None) -> None:
    """Waits until everybody has read these numbers (by identity) of the others, or else something that is begun from now on."""
    numbers = numbers or {each.identity: each.said + 2 for each in people}

    def are_heard() -> bool:
        return all(
            max(each.read.get(identity, [0])) >= number
            for each in people
            for identity, number in numbers.items()
            if identity != each.identity
        )

    await wait_until(are_heard, "everybody reads everybody")


@asynccontextmanager
async def talking(people: list[Person]) -> AsyncIterator[None]:
    """All talk while the block runs. Afterwards each has read every number of the others once, and has the seat of before."""
    evening = Evening()
    async with asyncio.TaskGroup() as group:
        for each in people:
            group.create_task(CLIENTS[each.identity.partition("-")[0]](each, evening))
        await wait_until(lambda: all(each.peers for each in people), "all are in")
        evening.talk.set()
        await all_are_heard(people)
        yield
        await all_are_heard(people)
        evening.fall_silent.set()
        await wait_until(lambda: all(each.is_silent for each in people), "all is said")
        await all_are_heard(people, {each.identity: each.said for each in people})
        evening.leave.set()
    said = {each.identity: [*range(1, each.said + 1)] for each in people}
    for each in people:
        read = {identity: sorted(numbers) for identity, numbers in each.read.items()}
        assert {each.identity: said[each.identity]} | read == said
        assert len({*each.peers}) == 1, f"{each.identity} lost its seat"


@also_over_nats_for_soak
async def test_clients_keep_messages_and_sessions_through_node_failures_and_a_network_change(
    tmp_path: Path, transport: tuple[str, ...]
) -> None:
    with process_cluster(tmp_path, "abc", *transport, tolerates_stalls=False) as cluster:
        async with AsyncExitStack() as uplinks:
            people = [
                Person(node, client, await uplinks.enter_async_context(Uplink(node.running.url).serving()))
                for node in cluster.nodes.values()
                for client in CLIENTS
            ]
            async with talking(people):
                (owner,) = await asyncio.to_thread(cluster.owners, ROOM)
                owner.process.kill()
                await all_are_heard(people)
                port = owner.running.url.rpartition(":")[2].removesuffix("/v1")
                await asyncio.to_thread(cluster.start, owner.name, "--port", port)

                (frozen,) = await asyncio.to_thread(cluster.owners, ROOM)
                frozen.process.send_signal(signal.SIGSTOP)
                await asyncio.sleep(STILL_SECONDS)
                frozen.process.send_signal(signal.SIGCONT)
                await asyncio.to_thread(poll_until, lambda: frozen not in cluster.owners(ROOM))
                await all_are_heard(people)

                for each in people:
                    each.uplink.change()
                async with asyncio.timeout(25):  # three heartbeats without an answer take 30 s
                    await all_are_heard(people)


@needs_hosts()
async def test_clients_keep_messages_and_sessions_through_a_cluster_partition(tmp_path: Path) -> None:
    """Clients reach all nodes, and the nodes of two sides do not reach each other for a while."""
    async with AsyncExitStack() as uplinks:
        doors = {host: await uplinks.enter_async_context(Uplink().serving()) for host in (1, 2, 3)}
        flags = {host: ("--set", f"gateway.url={door.url}") for host, door in doors.items()}
        with host_cluster(tmp_path, len(doors), flags) as cluster:
            for host, door in doors.items():
                door.lead_to(
                    cluster.nodes[host].running.url, lambda _, port, host=host: cluster.network.connect(host, port)
                )
            people = [Person(node, client, doors[host]) for host, node in cluster.nodes.items() for client in CLIENTS]
            async with talking(people):
                (owner,) = (node for node in cluster.alive if ROOM in node.rooms())
                cluster.network.partition([owner.host], [node.host for node in cluster.others(owner)])
                await asyncio.sleep(STILL_SECONDS)
                cluster.network.remove_faults()
