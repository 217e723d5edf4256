"""Cluster of nodes under load, with rooms that a chosen node owns."""

import asyncio
import re
import ssl
import threading
from collections.abc import Callable, Iterator
from contextlib import ExitStack
from functools import partial
from itertools import count

from aiohttp import web
from msgspec.structs import replace

from benches.common.gateway_tls import issue_certificate
from benches.common.loaded_node import LoadedNode
from benches.common.server import PEERS
from benches.rooms.room_seats import RoomClient
from harness.suite.waiting import wait_until
from palaver.cli.bench.plan import Client, PhaseDurations, Plan
from palaver.cli.bench.plan_builder import build_plan
from palaver.cli.bench.scenario import Scenario
from palaver.cli.bench.target import parse_target
from palaver.core import rendezvous
from palaver.protocol.close_codes import CloseCode

IN_A_CLUSTER = ("--set", "cluster.enabled=true", "--set", "cluster.port=0")


class LoadedCluster:
    """Cluster of `size` new nodes, which end with the stack."""

    def __init__(self, stack: ExitStack, size: int, *flags: str, tls: bool = False) -> None:
        self.has_tls = tls
        self._stack = stack
        self._flags = (*IN_A_CLUSTER, *flags)
        self.all: list[LoadedNode] = []
        for _ in range(size):
            self.start()

    def start(self, *flags: str) -> LoadedNode:
        seeds = ("--join", self.all[0].where["gossip"]) if self.all else ()
        log = PEERS / f"palaver-{len(self.all)}.log"
        node = LoadedNode(self._stack, *self._flags, *flags, *seeds, log=log, tls=self.has_tls)
        self.all.append(node)
        return node

    async def wait_until_linked(self) -> None:
        """Wait until every node names all nodes to its clients. Before that, `owner_of` may be wrong."""

        async def names_all(node: LoadedNode) -> bool:
            client = RoomClient([node.url], "lobby", node.token("visitor", "lobby", "participant"), node.client_tls)
            await client.connect()
            await client.join()
            await client.leave()
            return len(client.nodes) == len(self.all)

        for node in self.all:
            await wait_until(partial(names_all, node))

    def owner_of(self, room: str) -> int:
        """Return the index of the node that will own a new room."""
        ids = [node.where["nodeId"] for node in self.all]
        return ids.index(rendezvous(room, dict.fromkeys(ids, 1))[0])

    def rooms_of(self, owner: int, prefix: str) -> Iterator[str]:
        """Generate names of rooms that the node with the index `owner` will own."""
        return (room for number in count() if self.owner_of(room := f"{prefix}-{number}") == owner)


class RedirectServer:
    """Server that redirects each client of the load generator to the node whose index is the path of the client's URL."""

    def __init__(self, stack: ExitStack, nodes: LoadedCluster) -> None:
        self._nodes = nodes
        self._loop = asyncio.new_event_loop()
        self._runs = count()
        self._trust = context = None
        if nodes.has_tls:
            file, self._trust, _ = issue_certificate(stack)
            context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
            context.load_cert_chain(file)
        self._loop.run_until_complete(nodes.wait_until_linked())
        self.url = self._loop.run_until_complete(self._open(context))
        thread = threading.Thread(target=self._loop.run_forever, daemon=True)
        thread.start()
        stack.callback(thread.join)
        stack.callback(self._loop.call_soon_threadsafe, self._loop.stop)

    def plan(self, scenario: Scenario, timing: PhaseDurations, home: Callable[[int, int], int]) -> Plan:
        """Return the plan of a scenario for this cluster.

        `home` returns the index of the node that a client connects to, given the client's index and that of its room's owner.
        """
        run = f"d{next(self._runs)}"
        plan = build_plan(scenario, parse_target(self.url)._replace(tls=self._trust), self._nodes.all[0].token, run)
        clients = tuple(
            replace(client, target=f"/{home(number, self._nodes.owner_of(room_of(client)))}")
            for number, client in enumerate(plan.clients)
        )
        return replace(plan, timing=timing, clients=clients)

    async def _open(self, context: ssl.SSLContext | None) -> str:
        app = web.Application()
        app.router.add_get("/{node}", self._redirect)
        runner = web.AppRunner(app, access_log=None)
        await runner.setup()
        await web.TCPSite(runner, "127.0.0.1", 0, ssl_context=context).start()
        host, port = runner.addresses[0]
        return f"ws://{host}:{port}/"

    async def _redirect(self, request: web.Request) -> web.WebSocketResponse:
        socket = web.WebSocketResponse(protocols=["palaver.v1"])
        await socket.prepare(request)
        url = self._nodes.all[int(request.match_info["node"])].url
        await socket.close(code=CloseCode.SHUTDOWN, message=url.encode())
        return socket


def room_of(client: Client) -> str:
    """Return the room that a client of a plan joins."""
    message = client.opening[0].send
    assert message is not None, "it says that it joins"
    said = b"".join(part for part in message.parts if isinstance(part, bytes))
    found = re.search(rb'"room":"([^"]+)"', said)
    assert found is not None, "a join names its room"
    return found[1].decode()
