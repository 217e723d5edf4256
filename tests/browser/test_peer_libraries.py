"""The published PeerJS and y-webrtc in Chromium, on a static page of another origin.

Both libraries have their default options, except for the server's address and the ICE servers. Each user has a browser profile
of their own, so y-webrtc cannot use a BroadcastChannel instead of WebRTC.
"""

import asyncio
import shutil
import time
from collections.abc import AsyncIterator, Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from itertools import combinations, count, permutations
from pathlib import Path
from typing import Any
from uuid import UUID

import pytest
import pytest_asyncio
import trustme
from aiohttp import web
from playwright.async_api import Error, Page
from yarl import URL

from harness.apps.web_app import serve_application
from harness.browsers.browser import KEPT
from harness.browsers.meeting_page import Meeting
from harness.processes.cluster import ClusterNode, ProcessCluster
from harness.processes.counters import assert_metrics
from harness.processes.process import serving_process
from harness.processes.settings import KEY_ID, SECRET
from harness.programs.npm import CLIENT, installed, needs_npm, run
from harness.services.proxies import proxied_cluster, proxy
from harness.services.tls import certificate
from harness.suite.suites import for_soak
from harness.suite.waiting import TIMEOUT_SECONDS, wait_until
from palaver.auth.tokens import mint
from palaver.core import rendezvous
from palaver.doors.relay.socket import name_prefix

pytestmark = needs_npm

PROJECT = CLIENT.parents[1] / "tests/harness/peer_libraries"
PAGE = '<!doctype html><link rel="icon" href="data:,"><video autoplay></video><script src="page.js"></script>'
RECOVERY_MS = 2_000
"""Longest time from reconnecting until a client has its id or its topic again."""


@dataclass(frozen=True)
class Server:
    """Address of a node or a balancer, and the static page that uses it."""

    url: URL
    page: str
    is_relayed: bool = False


@dataclass(frozen=True)
class User:
    """Visitor of the static page."""

    page: Page
    server: Server
    token: str | None

    async def run(self, function: str, *arguments: Any) -> Any:
        """Return the result of a function of the page."""
        async with asyncio.timeout(TIMEOUT_SECONDS):
            return await self.page.evaluate(f"(given) => {function}(...given)", arguments)

    async def seen(self, name: str) -> Any:
        return await self.page.evaluate(f"seen.{name}")

    async def open_peer(self, peer_id: str | None = None) -> str:
        url = self.server.url
        options: dict[str, Any] = {"host": url.host, "port": url.port}
        if url.scheme == "wss":
            options["secure"] = True
        if self.token:
            options["token"] = self.token
        return str(await self.run("openPeer", peer_id, options))

    async def open_document(self, topic: str, **options: str) -> None:
        url = self.server.url.with_path("/y-webrtc").with_query({"token": self.token} if self.token else {})
        await self.run("openDocument", topic, {"signaling": [str(url)], **options})


async def visit(meeting: Meeting, server: Server, token: str | None = None) -> User:
    page = (await meeting.open(server.page, scripts=[KEPT], ignore_https_errors=True)).page
    user = User(page, server, token)
    if server.is_relayed:
        await user.run("useOnlyRelay", str(server.url.with_scheme("http").with_path("/ice-servers")), token)
    return user


def token_for(identity: str, room: str = "garden") -> str:
    return mint(KEY_ID, SECRET, identity=identity, room=room, now=time.time())


def name_owned_by(owner: ClusterNode, cluster: ProcessCluster, door: str, stem: str) -> str:
    """Return an id or a topic of the default application, whose messages pass through `owner`."""
    prefix, weights = name_prefix(door, door, has_token=False), {node.node_id: 1 for node in cluster.alive}
    names = (f"{stem}-{number}" for number in count())
    return next(name for name in names if rendezvous(prefix + name, weights)[0] == owner.node_id)


async def assert_messages_arrive(text: str, *users: User) -> None:
    """Send a text in both directions on the PeerJS connection of each pair."""

    async def assert_arrives(sender: User, receiver: User) -> None:
        await sender.run("send", await receiver.run("ownId"), text)
        message = [await sender.run("ownId"), text]

        async def has_arrived() -> bool:
            return message in await receiver.seen("messages")

        await wait_until(has_arrived, f"{message} arrives")

    for sender, receiver in permutations(users, 2):
        await assert_arrives(sender, receiver)


async def assert_documents_converge(word: str, *users: User) -> None:
    """Let each user add a word to their Yjs document, and wait until all documents are equal and have all these words."""
    for user in users:
        await user.run("append", word)

    async def have_converged() -> bool:
        first, *others = [await user.run("words") for user in users]
        return first.count(word) == len(users) and all(other == first for other in others)

    await wait_until(have_converged, f"all documents have {word!r} from everybody")


async def assert_route(*users: User) -> None:
    """Assert that the users have peer connections, which use TURN if they have to."""
    for user in users:
        types = set(await user.run("candidateTypes"))
        assert types
        assert types <= ({"relay"} if user.server.is_relayed else {"host", "prflx"})


@pytest_asyncio.fixture(scope="module", loop_scope="package")
async def origin() -> AsyncIterator[str]:
    """Serve the static page, and provide its origin."""
    installed("", PROJECT)
    script = run(installed(".bin/esbuild"), "page.js", "--bundle", "--format=iife", cwd=PROJECT)

    async def serve_page(request: web.Request) -> web.Response:
        return web.Response(text=PAGE, content_type="text/html")

    async def serve_script(request: web.Request) -> web.Response:
        return web.Response(text=script, content_type="text/javascript")

    async with serve_application(web.get("/", serve_page), web.get("/page.js", serve_script)) as url:
        yield url


@pytest.fixture(scope="module", params=["one process", *for_soak("two workers", "TLS", "TURN")])
def variant(request: pytest.FixtureRequest) -> str:
    return str(request.param)


@contextmanager
def serving(directory: Path, variant: str, origin: str, settings: dict[str, str]) -> Iterator[Server]:
    if variant == "two workers":
        settings = settings | {"gateway.workers": "2"}
    elif variant == "TLS":
        settings = settings | {f"gateway.{name}": file for name, file in certificate(directory, trustme.CA()).items()}
    elif variant == "TURN":
        settings = settings | {"turn.enabled": "true", "turn.port": "0", "media.addresses": "127.0.0.1"}
    flags = (part for name, value in settings.items() for part in ("--set", f"{name}={value}"))
    with serving_process(directory, "", *flags) as node:
        yield Server(URL(node.url), origin, is_relayed=variant == "TURN")


@pytest.fixture(scope="module")
def open_node(tmp_path_factory: pytest.TempPathFactory, variant: str, origin: str) -> Iterator[Server]:
    """Provide a node that admits the page's visitors without tokens."""
    with serving(tmp_path_factory.mktemp("open"), variant, origin, {"anonymous.origins": origin}) as server:
        yield server


@pytest.fixture(scope="module")
def closed_node(tmp_path_factory: pytest.TempPathFactory, variant: str, origin: str) -> Iterator[Server]:
    """Provide a node at which the page's visitors need tokens."""
    with serving(tmp_path_factory.mktemp("closed"), variant, origin, {"gateway.origins": origin}) as server:
        yield server


async def test_peerjs_peers_with_a_chosen_and_a_random_id_exchange_data_and_media(
    meeting: Meeting, open_node: Server
) -> None:
    anna, ben = await visit(meeting, open_node), await visit(meeting, open_node)
    assert await anna.open_peer("anna") == "anna"
    ben_id = await ben.open_peer()
    assert str(UUID(ben_id)) == ben_id

    await anna.run("connect", ben_id)
    await assert_messages_arrive("hello", anna, ben)
    await ben.run("call", "anna")
    await asyncio.gather(anna.run("seesAndHears"), ben.run("seesAndHears"))
    await assert_route(anna, ben)


async def test_peerjs_reports_a_taken_id_and_an_absent_peer(meeting: Meeting, open_node: Server) -> None:
    holder, other = await visit(meeting, open_node), await visit(meeting, open_node)
    await holder.open_peer("taken")
    with pytest.raises(Error, match='unavailable-id: ID "taken" is taken'):
        await other.open_peer("taken")

    await other.open_peer("free")
    await other.run("connect", "taken")
    await assert_messages_arrive("hello", other, holder)
    with pytest.raises(Error, match="peer-unavailable: Could not connect to peer nobody"):
        await other.run("connect", "nobody")


async def test_peerjs_peers_connect_with_tokens_in_the_option_token(meeting: Meeting, closed_node: Server) -> None:
    anna, ben = [await visit(meeting, closed_node, token_for(identity)) for identity in ("anna", "ben")]
    with pytest.raises(Error, match=r"server-error: .*anonymous\.origins"):
        await User(ben.page, closed_node, token=None).open_peer("ben")
    with pytest.raises(Error, match=r"server-error: .*identity"):
        await ben.open_peer("anna")

    assert await anna.open_peer("anna") == "anna"
    await anna.run("connect", await ben.open_peer())
    await assert_messages_arrive("hello", anna, ben)
    await assert_route(anna, ben)


async def test_y_webrtc_documents_converge_with_a_password(meeting: Meeting, open_node: Server) -> None:
    users = await visit(meeting, open_node), await visit(meeting, open_node)
    for user in users:
        await user.open_document("notes", password="open sesame")
    await assert_documents_converge("hello", *users)
    await assert_route(*users)


async def test_y_webrtc_documents_converge_among_the_tokens_of_one_room(meeting: Meeting, closed_node: Server) -> None:
    stranger = await visit(meeting, closed_node, token_for("carl", room="cellar"))
    anna, ben = [await visit(meeting, closed_node, token_for(identity)) for identity in ("anna", "ben")]
    for user in (stranger, anna, ben):
        await user.open_document("notes")
    await assert_documents_converge("hello", anna, ben)
    await assert_route(anna, ben)
    assert await stranger.run("words") == []


@pytest.mark.soak  # test_relay_doors.py kills the node that owns ids and topics
@pytest.mark.default_timeouts
@pytest.mark.parametrize("balancer", ["haproxy"])
async def test_peers_keep_their_channels_and_regain_ids_and_topics_after_a_node_is_killed(
    meeting: Meeting, origin: str, tmp_path: Path, balancer: str
) -> None:
    """The killed node has one socket of each library, and owns the topic and all ids."""
    if shutil.which(balancer) is None:
        pytest.skip(f"{balancer} is not installed")
    with ExitStack() as stack:
        nodes = proxied_cluster(tmp_path, "abc", "--set", f"anonymous.origins={origin}", tolerates_stalls=False)
        site = await asyncio.to_thread(stack.enter_context, nodes)
        await asyncio.to_thread(stack.enter_context, proxy(balancer, site.place, tmp_path))
        *users, newcomer = [await visit(meeting, Server(URL(site.place.url), origin)) for _ in range(4)]
        victim = site.cluster.nodes["a"]
        ids = [name_owned_by(victim, site.cluster, "peerjs", stem) for stem in ("anna", "ben", "carl")]
        topic = name_owned_by(victim, site.cluster, "y-webrtc", "notes")

        # The balancer gives each socket to the node that has the fewest.
        for user, peer_id in zip(users, ids, strict=True):
            await user.open_peer(peer_id)
        for user in users:
            await user.open_document(topic)
        for node in site.cluster.alive:
            await assert_metrics(node.http, {"palaver_gateway_connections": 2})
        for caller, callee in combinations(users, 2):
            await caller.run("connect", await callee.run("ownId"))
        await assert_messages_arrive("before", *users)
        await assert_documents_converge("before", *users)

        victim.running.kill()

        async def recoveries_ms() -> list[float] | None:
            of_ids = [ms for user in users for ms in await user.seen("idRecoveriesMs")]
            of_topics = [ms for user in users for ms in await user.seen("topicRecoveriesMs")]
            return of_ids + of_topics if of_ids and of_topics else None

        times_ms = await wait_until(recoveries_ms)
        print(f"the id and the topic were back after {times_ms} ms")
        assert max(times_ms) < RECOVERY_MS
        assert [await user.run("ownId") for user in users] == ids
        await assert_messages_arrive("after", *users)
        await assert_documents_converge("after", *users)

        await newcomer.open_peer()
        await newcomer.open_document(topic)
        for peer_id in ids:
            await newcomer.run("connect", peer_id)
        await assert_messages_arrive("welcome", newcomer, *users)
        await assert_documents_converge("welcome", newcomer, *users)

        # A document also converges through third peers, so only the number of connections shows that the newcomer reached all.
        async def has_all_connections() -> bool:
            return len(await newcomer.run("candidateTypes")) == 2 * len(users)

        await wait_until(has_all_connections)
        assert [await user.seen("closedConnections") for user in users] == [0, 0, 0]
        assert len(await recoveries_ms() or ()) == 2
