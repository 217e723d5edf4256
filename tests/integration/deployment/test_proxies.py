"""The configurations of deploy/proxies/ in real proxies, in front of two nodes of a cluster."""

import asyncio
import re
import shutil
import socket
from collections.abc import AsyncIterator, Iterator
from contextlib import AsyncExitStack, asynccontextmanager
from functools import partial
from pathlib import Path
from typing import Any
from urllib.parse import urljoin

import aiohttp
import pytest
from livekit import api
from livekit.protocol.agent import RegisterWorkerRequest, ServerMessage, WorkerMessage
from livekit.protocol.rtc import SignalResponse
from yarl import URL

from harness.clients.raw_client import RawClient
from harness.processes.settings import KEY_ID, SECRET
from harness.rtc.video_measurements import NATIVE
from harness.rtc.whip import CREDENTIALS, ENCODER, FRAGMENT, ask
from harness.services.proxies import FILES, PROXIES, ProxiedCluster, proxied_cluster, proxy
from harness.services.tls import trusting
from harness.suite.waiting import TIMEOUT_SECONDS, wait_until
from palaver.client import Client, connect
from palaver.doors.websocket import HEARTBEAT_SECONDS
from palaver.http.pages import PAGE_FILES, load_page
from palaver.server import ANY_ROOM, make_token
from palaver.settings import GatewaySettings

PHONE = "127.0.0.99"
"""Address of a client that is not the proxy's."""
AT_ONE_PROCESS = 15_000
"""People: docs/load-testing.md."""
LONG = 3_600
"""Seconds of a drain in which nobody has to leave yet."""


class Proxied:
    """Two nodes behind a proxy, as their clients and an operator see them."""

    def __init__(self, site: ProxiedCluster) -> None:
        self.nodes = site.cluster.nodes
        self.url = site.place.url
        self.tls = trusting(site.authority)

    def token(self, identity: str) -> str:
        return self.nodes["a"].running.token(identity)

    async def sessions(self) -> dict[str, dict[str, Any]]:
        """Identity → what the admin API shows."""
        found = await asyncio.to_thread(self.nodes["a"].get, "/v1/sessions?cluster=true")
        return {each["identity"]: each for each in found["sessions"]}

    async def homes(self, *identities: str) -> dict[str, str]:
        """Return the name of the node that has the socket, by identity.

        Wait for a list with all the identities, because a room that moves between nodes can be missing from a list.
        """
        async with asyncio.timeout(TIMEOUT_SECONDS):
            while True:
                sessions = await self.sessions()
                if all("node" in sessions.get(identity, ()) for identity in identities):
                    return {identity: sessions[identity]["node"]["name"] for identity in identities}
                await asyncio.sleep(0.05)

    @asynccontextmanager
    async def people(self, *identities: str) -> AsyncIterator[list[Client]]:
        """Come through the proxy, one after the other, each to a room of their own, and stay while the block runs."""
        async with AsyncExitStack() as stack:
            here = []
            for each in identities:
                client = connect(self.url, self.token(each), tls=self.tls)
                here.append(await stack.enter_async_context(client))
                await client.join(each)
            yield here

    @asynccontextmanager
    async def draining(self, name: str, seconds: float) -> AsyncIterator[None]:
        node = self.nodes[name]
        await asyncio.to_thread(node.post, "/v1/drain", {"deadlineS": seconds})
        try:
            yield
        finally:
            await asyncio.to_thread(node.post, "/v1/undrain")


@pytest.fixture(scope="module")
def nodes(tmp_path_factory: pytest.TempPathFactory) -> Iterator[ProxiedCluster]:
    with proxied_cluster(
        tmp_path_factory.mktemp("site"), "ab", "--set", "doors.whip=true", "--set", "doors.livekit=true", *NATIVE
    ) as found:
        yield found


@pytest.fixture(params=PROXIES)
def proxied(request: pytest.FixtureRequest, nodes: ProxiedCluster, programs: str, tmp_path: Path) -> Iterator[Proxied]:
    if shutil.which(request.param) is None:
        pytest.skip(f"{request.param} is not installed")
    with proxy(request.param, nodes.place, tmp_path):
        yield Proxied(nodes)


async def test_node_gets_the_client_address_from_the_proxy_and_ignores_forged_ones(proxied: Proxied) -> None:
    connector = aiohttp.TCPConnector(family=socket.AF_INET, local_addr=(PHONE, 0), ssl=proxied.tls)
    false = {"X-Forwarded-For": "192.0.2.7"}
    async with aiohttp.ClientSession(connector=connector) as http, http.ws_connect(proxied.url, headers=false) as phone:
        await RawClient(phone).call("join", room="room", token=proxied.token("phone"))
        assert (await proxied.sessions())["phone"]["address"] == PHONE


async def test_reverse_proxy_refuses_no_client_while_a_node_drains(proxied: Proxied) -> None:
    """Newcomers go to the other one, and so does who is sent away, through the proxy; the others stay until then."""
    newcomers = ("eve", "fay", "gus", "hal")
    async with proxied.people(*(earlier := ("ann", "bob", "cem", "dot"))) as old:
        before = await proxied.homes(*earlier)
        assert sorted(before.values()) == ["a", "a", "b", "b"]
        async with proxied.draining("a", LONG), proxied.people(*newcomers):
            now = await proxied.homes(*earlier, *newcomers)
            assert {now[each] for each in newcomers} == {"b"}
            assert "a" in {now[each] for each in earlier}
            async with proxied.draining("a", 0), asyncio.timeout(TIMEOUT_SECONDS):
                while set((await proxied.homes(*earlier, *newcomers)).values()) != {"b"}:
                    await asyncio.sleep(0.05)
        assert all(each.state == "joined" for each in old)


async def test_whip_encoders_publish_through_the_reverse_proxy_while_a_node_drains(proxied: Proxied) -> None:
    url, token = proxied.url.replace("wss", "https").replace("/v1", "/whip/studio"), proxied.token("encoder")
    for _ in range(4):
        begun = await ask(url, body=ENCODER, token=token, tls=proxied.tls)
        session = urljoin(url, begun.headers["Location"])
        tag = {"content_type": FRAGMENT, "If_Match": begun.headers["ETag"]}
        assert (await ask(session, "PATCH", CREDENTIALS, tls=proxied.tls, **tag)).status == 204
        assert (await ask(session, "DELETE", tls=proxied.tls)).status == 200
    async with proxied.draining("a", LONG), asyncio.timeout(TIMEOUT_SECONDS):
        while (await ask(url, body=ENCODER, token=token, tls=proxied.tls)).status != 201:
            await asyncio.sleep(0.1)


async def test_applications_with_livekits_sdks_work_through_the_proxy(proxied: Proxied) -> None:
    url = proxied.url.removesuffix("/v1")
    async with aiohttp.ClientSession(connector=aiohttp.TCPConnector(ssl=proxied.tls)) as http:
        async with api.LiveKitAPI(url, KEY_ID, SECRET, session=http) as livekit:
            await livekit.room.create_room(api.CreateRoomRequest(name="garden"))
            request = api.CreateIngressRequest(
                input_type=api.WHIP_INPUT, room_name="garden", participant_identity="obs"
            )
            assert (await livekit.ingress.create_ingress(request)).url == f"{url.replace('wss', 'https')}/whip"
        grants = api.VideoGrants(room_join=True, room="garden")
        token = api.AccessToken(KEY_ID, SECRET).with_identity("ada").with_grants(grants).to_jwt()
        async with http.ws_connect(f"{url}/rtc/v1", params={"access_token": token}) as socket:
            response = SignalResponse.FromString(await socket.receive_bytes(timeout=TIMEOUT_SECONDS))
            assert response.join.room.name == "garden"
        headers = {"Authorization": f"Bearer {make_token(KEY_ID, SECRET, 'worker', ANY_ROOM, agent=True)}"}
        async with http.ws_connect(f"{url}/agent", headers=headers) as socket:
            await socket.send_bytes(WorkerMessage(register=RegisterWorkerRequest()).SerializeToString())
            assert ServerMessage.FromString(await socket.receive_bytes(timeout=TIMEOUT_SECONDS)).register.worker_id


async def test_proxy_forwards_peerjs_y_webrtc_and_their_ice_servers(proxied: Proxied) -> None:
    site, token = proxied.url.replace("wss", "https").removesuffix("/v1"), proxied.token("ada")
    connector = aiohttp.TCPConnector(ssl=proxied.tls)
    async with asyncio.timeout(TIMEOUT_SECONDS), aiohttp.ClientSession(site, connector=connector) as http:
        for path, key in (("/", "peerjs"), ("/games/chess/", "secret")):
            async with http.get(f"{path}{key}/id", raise_for_status=True) as response:
                query = {"key": key, "id": await response.text(), "token": token}
            async with http.ws_connect(f"{path}peerjs", params=query) as socket:
                assert await socket.receive_json() == {"type": "OPEN"}
        for path in ("/y-webrtc", "/y-webrtc/editor"):
            async with http.ws_connect(path, params={"token": token}) as socket:
                await socket.send_json({"type": "ping"})
                assert await socket.receive_json() == {"type": "pong"}
        async with http.get("/ice-servers", headers={"Authorization": f"Bearer {token}"}) as response:
            assert "iceServers" in await response.json()


async def test_proxy_serves_the_meeting_page_but_no_other_route_of_the_side_port(proxied: Proxied) -> None:
    site = proxied.url.replace("wss", "https").removesuffix("/v1")

    async def get(path: str) -> tuple[int, bytes]:
        async with http.get(URL(site + path, encoded=True), headers={"Accept": "text/html"}) as response:
            return response.status, await response.read()

    async def serves(path: str, content: bytes) -> bool:
        return content in (await get(path))[1]

    async with aiohttp.ClientSession(connector=aiohttp.TCPConnector(ssl=proxied.tls)) as http:
        for path in PAGE_FILES:
            await wait_until(partial(serves, path, load_page(path).body), path)
        await wait_until(partial(serves, "/config.json", f'"gateway":"{proxied.url}"'.encode()))
        await wait_until(partial(serves, "/recordings?room=garden", b"a token is missing"))
        for path in ("/metrics", "/console", "/v1/rooms", "/v1/rooms/a.js", "/v1/rooms/..%2F..%2Fa.js"):
            status, body = await get(path)
            assert status in (400, 404) or (status, body) == (200, b""), path  # Caddy's answer without a route is empty


def test_nginx_worker_limits_allow_as_many_clients_as_a_node() -> None:
    """Each of them takes two connections, and so two files."""
    found = re.findall(r"^#     .*\bworker_\w+ (\d+);", (FILES / "nginx.conf").read_text(), re.MULTILINE)
    files, connections = map(int, found)
    assert files >= connections >= 2 * AT_ONE_PROCESS


def test_reverse_proxy_idle_timeouts_exceed_the_ping_intervals_of_all_client_protocols() -> None:
    """The pings of the node are the only traffic of an idle client. The timeout of nginx's probe applies to no client."""
    nginx = (FILES / "nginx.conf").read_text().partition("location = /palaver-probe")[0]
    timeouts = re.findall(
        r"(?:proxy_read_timeout|timeout client|timeout tunnel) +(\d+)s", nginx + (FILES / "haproxy.cfg").read_text()
    )
    assert len(timeouts) == 7
    assert min(map(int, timeouts)) >= 2 * max(GatewaySettings().ping_ms / 1_000, HEARTBEAT_SECONDS)


def test_traefik_config_matches_the_other_proxy_configs() -> None:
    """It names the same nodes and checks, also where no Traefik is installed to read it."""
    traefik, caddy = (FILES / "traefik.toml").read_text(), (FILES / "Caddyfile").read_text()
    (nodes,) = re.findall(r'\$nodes := splitList " " "(.*)"', traefik)
    ((path, port),) = set(re.findall(r'healthCheck = { path = "(.*?)", port = (\d+)', traefik))
    assert f"to {{$NODES:{nodes}}}\n" in caddy
    assert f"health_uri {path}\n\thealth_port {port}\n" in caddy
    assert f'rule = "Host(`call.example.org`) && Path(`{GatewaySettings().path}`)"' in traefik
