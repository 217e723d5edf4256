"""Choice of a node by the real proxies with the files of deploy/proxies/, in front of three servers that tell their address."""

import asyncio
import shutil
from collections import Counter
from collections.abc import AsyncIterator, Iterable
from contextlib import AsyncExitStack
from pathlib import Path

import aiohttp
import pytest
import trustme
from aiohttp import web
from yarl import URL

from harness.networks.ports import free_port
from harness.processes.settings import KEY_ID, SECRET
from harness.services.proxies import HOSTS, PROXIES, ProxyAddresses, proxy
from harness.services.tls import trusting
from harness.suite.suites import first_in_ci
from palaver.client.node_selector import with_room_hint
from palaver.server import make_token

ROOMS = [f"team-{number * 7919}-standup" for number in range(40)] + ["Ann's room (1/2) & café"]
"""Names that differ only in the middle, and one that needs escaping."""
HASHED_CONNECTIONS = 100
"""Number of a room's connections that nginx and HAProxy send to one node."""


class Site:
    """Three servers in place of nodes, and a client of the proxy in front of them."""

    def __init__(self, http: aiohttp.ClientSession, place: ProxyAddresses) -> None:
        self.http = http
        self.place = place
        self.draining = ""
        """Address of the server that answers 503."""

    async def handle(self, request: web.Request) -> web.StreamResponse:
        host = request.get_extra_info("sockname")[0]
        if host == self.draining:
            return web.Response(status=503)
        socket = web.WebSocketResponse()
        if not socket.can_prepare(request):
            return web.Response(status=426 if request.path == "/v1" else 200, text=host)
        await socket.prepare(request)
        await socket.send_str(host)
        await socket.receive()
        return socket

    async def nodes_of(self, targets: Iterable[str]) -> list[str]:
        """Open a WebSocket for each target, keep all open until the last has connected, and return the servers' addresses."""
        async with AsyncExitStack() as stack:
            urls = (URL(self.place.url.removesuffix("/v1") + target, encoded=True) for target in targets)
            sockets = [await stack.enter_async_context(self.http.ws_connect(url)) for url in urls]
            return [await socket.receive_str() for socket in sockets]

    async def nodes_of_rooms(self) -> list[str]:
        return await self.nodes_of(with_room_hint("/v1", room) for room in ROOMS)

    async def node_of_encoder(self, path: str, token: str = "token") -> str:
        url = self.place.url.replace("wss", "https").replace("/v1", path)
        async with self.http.post(url, data="offer", headers={"Authorization": f"Bearer {token}"}) as response:
            return await response.text()


@pytest.fixture
async def site(tmp_path: Path) -> AsyncIterator[Site]:
    authority, certificate, port = trustme.CA(), tmp_path / "localhost.pem", free_port()
    authority.issue_cert("localhost").private_key_and_cert_chain_pem.write_to_path(certificate)
    async with aiohttp.ClientSession(connector=aiohttp.TCPConnector(ssl=trusting(authority), limit=0)) as http:
        site = Site(http, ProxyAddresses(free_port(), port, port, certificate, len(HOSTS)))
        runner = web.ServerRunner(web.Server(site.handle))
        await runner.setup()
        for host in HOSTS.values():
            await web.TCPSite(runner, host, port).start()
        yield site
    await runner.cleanup()


@pytest.mark.usefixtures("programs")
@pytest.mark.measured_gaps(seconds=1)  # a health check that is answered later moves the rooms of a node
@pytest.mark.parametrize("name", first_in_ci(2, PROXIES))
async def test_proxy_keeps_a_room_at_one_node_and_spreads_rooms_and_audiences(
    name: str, site: Site, tmp_path: Path
) -> None:
    if shutil.which(name) is None:
        pytest.skip(f"{name} is not installed")

    async def start_proxy(stack: AsyncExitStack) -> None:
        running = proxy(name, site.place, tmp_path)
        await asyncio.to_thread(stack.enter_context, running)

    async with AsyncExitStack() as stack:
        await start_proxy(stack)
        nodes = await site.nodes_of_rooms()
        assert set(nodes) == set(HOSTS.values())
        assert await site.nodes_of([f"/v1?tenant=1&room={ROOMS[0]}&x=2"] * 8) == nodes[:1] * 8
        assert [await site.node_of_encoder(f"/whip/{room}") for room in ROOMS[:8]] == nodes[:8]
        if name == "haproxy":
            tokens = [make_token(KEY_ID, SECRET, "ada", room) for room in ROOMS[:8]]
            assert await site.nodes_of(f"/rtc/v1?access_token={token}" for token in tokens) == nodes[:8]
            assert [await site.node_of_encoder("/whip", token) for token in tokens] == nodes[:8]

        for target in ("/v1", "/v1?room=", with_room_hint("/v1", "webinar", spreads=True)):
            assert set(await site.nodes_of([target] * 24)) == set(HOSTS.values()), target
        if name in ("nginx", "haproxy"):
            audience = await site.nodes_of(["/v1?room=webinar"] * (HASHED_CONNECTIONS + 21))
            assert len(set(audience[:HASHED_CONNECTIONS])) == 1
            assert list(Counter(audience[HASHED_CONNECTIONS:]).values()) == [7, 7, 7]

    async with AsyncExitStack() as stack:
        await start_proxy(stack)  # another load balancer agrees with the first, also while a node refuses
        site.draining = nodes[0]
        for before, now in zip(nodes, await site.nodes_of_rooms(), strict=True):
            assert now != before if before == site.draining else now == before
