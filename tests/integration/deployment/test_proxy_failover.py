"""The files of deploy/proxies/ with nodes that are frozen, slow or refusing.

These tests wait for the real timeouts of the proxies, so each test runs all installed proxies at the same time.
"""

import asyncio
import re
import shutil
import signal
import ssl
from collections import Counter
from collections.abc import Awaitable, Callable, Iterator
from contextlib import AsyncExitStack, ExitStack, contextmanager
from itertools import count
from pathlib import Path

import aiohttp
import pytest
import trustme
from aiohttp import web
from livekit import api
from livekit.protocol.rtc import SignalResponse

from harness.clients.raw_client import RawClient
from harness.livekit.client import python_client
from harness.networks.ports import free_port
from harness.processes.cluster import ClusterNode
from harness.processes.settings import KEY_ID, SECRET
from harness.rtc.video_measurements import NATIVE, ROOM, media_node_of
from harness.rtc.whip import ENCODER
from harness.services.proxies import (
    FILES,
    HOSTS,
    PROXIES,
    SDK_CONNECT_SECONDS,
    ProxiedCluster,
    ProxyAddresses,
    proxied_cluster,
    proxy,
)
from harness.services.tls import trusting
from harness.suite.waiting import TIMEOUT_SECONDS
from palaver.client import Client, connect
from palaver.server import ANY_ROOM, make_token

pytestmark = pytest.mark.usefixtures("programs")


HANG_SECONDS = 25
"""Time after which an unanswered request counts as stuck at a frozen node, in seconds. nginx's read timeout is 30 s."""
SLOW_SECONDS = 6
"""Duration of a slow call, in seconds. It exceeds the handshake timeout of every proxy."""
JOIN_SECONDS = 1.5
"""Duration of a slow handshake, in seconds. It exceeds the timeout of every health check."""
RETRYABLE = (502, 503, 504)


@pytest.fixture
def site(tmp_path: Path) -> Iterator[ProxiedCluster]:
    with proxied_cluster(
        tmp_path, "ab", "--set", "doors.whip=true", "--set", "doors.livekit=true", *NATIVE, tolerates_stalls=False
    ) as cluster:
        yield cluster


def start_proxies(stack: ExitStack, place: ProxyAddresses, directory: Path) -> dict[str, str]:
    """Start each installed proxy on a port of its own, and return the URLs by name. Skip the test if none is installed."""
    urls = {}
    for name in filter(shutil.which, PROXIES):
        port = free_port()
        (directory / name).mkdir()
        stack.enter_context(proxy(name, place._replace(port=port), directory / name))
        urls[name] = f"https://localhost:{port}"
    if not urls:
        pytest.skip("no proxy is installed")
    return urls


@contextmanager
def frozen(node: ClusterNode) -> Iterator[None]:
    """Freeze a node during the block, and kill it afterwards."""
    node.process.send_signal(signal.SIGSTOP)
    try:
        yield
    finally:
        node.process.kill()
        node.process.wait()


def http_session(tls: ssl.SSLContext) -> aiohttp.ClientSession:
    return aiohttp.ClientSession(connector=aiohttp.TCPConnector(ssl=tls), raise_for_status=True)


def livekit_token(identity: str, room: str) -> str:
    grants = api.VideoGrants(room_join=True, room=room)
    return api.AccessToken(KEY_ID, SECRET).with_identity(identity).with_grants(grants).to_jwt()


async def retry_if_refused[T](attempt: Callable[[], Awaitable[T]], what: str) -> T:
    """Repeat a request while the proxy refuses it, as after a health check that was slow on a busy machine."""
    try:
        async with asyncio.timeout(HANG_SECONDS):
            while True:
                try:
                    return await attempt()
                except aiohttp.ClientResponseError as error:
                    if error.status not in RETRYABLE:
                        raise
                await asyncio.sleep(0.1)
    except TimeoutError:
        raise AssertionError(f"{what} did not reach a healthy node") from None


@pytest.mark.default_timeouts
async def test_new_connections_reach_the_healthy_node_while_another_is_frozen(
    site: ProxiedCluster, tmp_path: Path
) -> None:
    """The requests start before any health check has failed, two of each kind, so that some go to the frozen node first."""
    healthy = site.cluster.nodes["b"].running

    async def participant(url: str, name: str, query: str = "") -> None:
        socket = await retry_if_refused(lambda: http.ws_connect(f"{url}/v1{query}"), name)
        assert "result" in await RawClient(socket).ask("auth", token=healthy.token(name))

    async def participant_with_room(url: str, name: str) -> None:
        await participant(url, name, f"?room={name}")

    async def livekit_client(url: str, name: str) -> None:
        query = {"access_token": livekit_token(name, name)}
        socket = await retry_if_refused(lambda: http.ws_connect(f"{url}/rtc/v1", params=query), name)
        response = SignalResponse.FromString(await socket.receive_bytes(timeout=HANG_SECONDS))
        # On a busy machine, the healthy node may refuse the join before it has noticed the freeze.
        assert response.WhichOneof("message") in ("join", "leave")

    async def agent_worker(url: str, name: str) -> None:
        headers = {"Authorization": f"Bearer {make_token(KEY_ID, SECRET, name, ANY_ROOM, agent=True)}"}
        socket = await retry_if_refused(lambda: http.ws_connect(f"{url}/agent", headers=headers), name)
        assert not socket.closed

    async def encoder(url: str, name: str) -> None:
        headers = {"Authorization": f"Bearer {healthy.token(name)}", "Content-Type": "application/sdp"}
        async with await retry_if_refused(
            lambda: http.post(f"{url}/whip/{name}", data=ENCODER, headers=headers), name
        ) as response:
            assert response.status == 201

    async def page(url: str, name: str) -> None:
        async with await retry_if_refused(lambda: http.get(url, headers={"Accept": "text/html"}), name) as response:
            assert "demo-bundle.js" in await response.text()

    async def open_idle_connection(url: str) -> None:
        async with http.get(f"{url}/unknown", raise_for_status=False) as response:
            await response.read()

    kinds = (encoder, livekit_client, agent_worker, participant, participant_with_room, page) * 2
    with ExitStack() as stack:
        urls = await asyncio.to_thread(start_proxies, stack, site.place, tmp_path)
        async with http_session(trusting(site.authority)) as http:
            # On a busy machine, TLS handshakes after the freeze would take longer than the health checks.
            await asyncio.gather(*(open_idle_connection(url) for url in urls.values() for _ in kinds))
            with frozen(site.cluster.nodes["a"]):
                async with asyncio.TaskGroup() as clients:
                    for name, url in urls.items():
                        for number, enter in enumerate(kinds):
                            clients.create_task(enter(url, f"{name}-{enter.__name__}-{number}"))


@pytest.mark.default_timeouts
async def test_people_of_a_room_arrive_at_its_owner_and_resume_after_it_is_killed(
    site: ProxiedCluster, tmp_path: Path
) -> None:
    tls, first = trusting(site.authority), site.cluster.nodes["a"]
    people: list[Client] = []

    async def fill_room(url: str, room: str) -> str:
        """Let three people join, and return the name of the room's owner."""
        for seat in range(3):
            token = make_token(KEY_ID, SECRET, f"{room}/{seat}", room)
            people.append(await clients.enter_async_context(connect(f"{url}/v1", token, tls=tls)))
            await people[-1].join(room)
        (owner,) = await asyncio.to_thread(site.cluster.owners, room)
        sessions = (await asyncio.to_thread(first.get, "/v1/sessions?cluster=true"))["sessions"]
        homes = [session["node"]["name"] for session in sessions if session["identity"].startswith(f"{room}/")]
        assert homes == [owner.name] * 3, room
        return owner.name

    with ExitStack() as stack:
        urls = await asyncio.to_thread(start_proxies, stack, site.place, tmp_path)
        async with AsyncExitStack() as clients, asyncio.timeout(TIMEOUT_SECONDS):
            for name, url in urls.items():
                owners, numbers = set(), count()
                while len(owners) < len(site.cluster.nodes):
                    owners.add(await fill_room(url, f"{name}-{next(numbers)}"))
            peers = [client.room.you.id for client in people]
            first.running.kill()
            await asyncio.gather(*(client.call("roomInfo") for client in people))
            assert [client.room.you.id for client in people] == peers


@pytest.mark.default_timeouts
@pytest.mark.soak
@pytest.mark.skipif(shutil.which("nginx") is None, reason="nginx is not installed")
async def test_caller_behind_nginx_is_heard_again_after_the_media_node_froze(
    site: ProxiedCluster, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    site.authority.cert_pem.write_to_path(tmp_path / "authority.pem")
    monkeypatch.setenv("SSL_CERT_FILE", str(tmp_path / "authority.pem"))
    with proxy("nginx", site.place, tmp_path):
        async with python_client() as caller, python_client() as listener, AsyncExitStack() as stack:
            await caller.join(site.place.url.removesuffix("/v1"), livekit_token("caller", ROOM))
            await caller.run("speak")
            (owner,) = await asyncio.to_thread(site.cluster.owners, ROOM)
            media_node = site.cluster.nodes[await asyncio.to_thread(media_node_of, owner)]
            (healthy,) = (node for node in site.cluster.alive if node is not media_node)
            await listener.join(healthy.running.url.removesuffix("/v1"), livekit_token("listener", ROOM))
            await listener.hears("caller")
            # Another client connects to the healthy node, so that least_conn would prefer the frozen one.
            other = connect(site.place.url, healthy.running.token("other"), tls=trusting(site.authority))
            await stack.enter_async_context(other)
            await other.join("other")
            with frozen(media_node):
                await caller.until(lambda state: "reconnected" in state["log"], "reconnected")
                await listener.hears("caller", frames=50)


class StubNodes:
    """Two HTTP servers in place of nodes. They accept WebSockets slowly, and end each call with a late 503."""

    def __init__(self) -> None:
        self.calls: Counter[str] = Counter()
        """Number of received requests to the server API, by body."""
        self.schemes: set[str | None] = set()

    async def handle(self, request: web.Request) -> web.StreamResponse:
        if request.path in ("/", "/readyz"):
            return web.Response()
        if request.path.startswith("/twirp/"):
            self.schemes.add(request.headers.get("X-Forwarded-Proto"))
            self.calls[await request.text()] += 1
            await asyncio.sleep(SLOW_SECONDS)
            return web.Response(status=503, text="the recipient has disconnected")
        socket = web.WebSocketResponse()
        if not socket.can_prepare(request):
            return web.Response(status=426)
        await asyncio.sleep(JOIN_SECONDS)
        await socket.prepare(request)
        async for message in socket:
            await socket.send_str(message.data)
        return socket


async def test_reverse_proxy_allows_slow_joins_never_retries_a_slow_rpc_and_keeps_idle_websockets_open(
    tmp_path: Path,
) -> None:
    """PerformRpc can take long, and can end with 503 after the participant has run the method."""
    authority, certificate = trustme.CA(), tmp_path / "localhost.pem"
    authority.issue_cert("localhost").private_key_and_cert_chain_pem.write_to_path(certificate)
    nodes, port = StubNodes(), free_port()

    async def call(name: str, url: str) -> None:
        while not nodes.calls[name]:  # the proxy itself refuses after a slow health check
            response = await http.post(f"{url}/twirp/livekit.RoomService/PerformRpc", data=name, raise_for_status=False)
            answer = (response.status, await response.text())
        assert answer == (503, "the recipient has disconnected"), name

    async def check(name: str, url: str) -> None:
        async with await retry_if_refused(lambda: http.ws_connect(f"{url}/rtc"), name) as socket:
            await call(name, url)
            await socket.send_str("still open")
            assert await socket.receive_str() == "still open", name

    async with AsyncExitStack() as servers:
        runner = web.ServerRunner(web.Server(nodes.handle))
        await runner.setup()
        servers.push_async_callback(runner.cleanup)
        for name in "ab":
            await web.TCPSite(runner, HOSTS[name], port).start()
        with ExitStack() as stack:
            place = ProxyAddresses(0, port, port, certificate, 2)
            urls = await asyncio.to_thread(start_proxies, stack, place, tmp_path)
            async with http_session(trusting(authority)) as http, asyncio.timeout(TIMEOUT_SECONDS):
                await asyncio.gather(*(check(name, url) for name, url in urls.items()))
    assert nodes.calls == dict.fromkeys(urls, 1)
    assert nodes.schemes == {"https"}


@pytest.mark.parametrize(
    ("file", "pattern"),
    [
        ("nginx.conf", r"internal;[^}]*proxy_read_timeout ([\d.]+)(m?s)"),
        ("haproxy.cfg", r"(?s)\nbackend nodes.*?\n +timeout server ([\d.]+)(m?s)"),
        ("haproxy.cfg", r"(?s)\nbackend rooms.*?\n +timeout server ([\d.]+)(m?s)"),
        ("Caddyfile", r"\(handshakes\) \{[^}]*response_header_timeout ([\d.]+)(m?s)"),
        ("traefik.toml", r'responseHeaderTimeout = "([\d.]+)(m?s)"'),
    ],
    ids=["nginx", "haproxy", "haproxy-rooms", "caddy", "traefik"],
)
def test_reverse_proxy_times_out_on_a_node_before_the_livekit_sdks_do(file: str, pattern: str) -> None:
    ((value, unit),) = re.findall(pattern, (FILES / file).read_text())
    assert float(value) / (1000 if unit == "ms" else 1) <= SDK_CONNECT_SECONDS - 1
