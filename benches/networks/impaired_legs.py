"""Testbed of poor_senders.py: calls from a real sender to a viewer in Chromium, with one impaired leg.

| route | path of the media, with the impaired leg as ~~ |
|---|---|
| uplink | sender ~~ node -- viewer |
| pipe | sender -- node on the sender's host ~~ node -- viewer |
| downlink | sender -- node ~~ viewer |
| direct | sender ~~ viewer |
"""

import asyncio
import socket
from collections.abc import AsyncIterator, Mapping
from contextlib import AsyncExitStack, ExitStack, asynccontextmanager, closing, suppress
from itertools import count
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any, Final, Literal, NamedTuple

import msgspec
from aiohttp import web
from playwright.async_api import JSHandle, Page
from yarl import URL

from benches.networks.impaired_calls import (
    PRIORITY,
    SERVERS,
    Sample,
    check_node_load,
    grant_access,
    join_in_page,
    open_page,
    run_on_host,
    write_voice,
)
from benches.networks.impaired_senders import Access, Capture, Sender
from benches.networks.sender_clips import write_camera_clip, write_encoded_clip
from benches.program import WorkMissing
from harness.clients.operator import ADMIN_TOKEN, ask
from harness.networks.host_cluster import HostCluster
from harness.networks.host_network import HostNetwork
from harness.networks.shaped_link import ShapedLink
from harness.processes.process import NodeProcess, serving_process
from harness.suite.waiting import TIMEOUT_SECONDS

GOOD_LINK: Final = {"delay_ms": 50, "kbit": 50_000}
"""Each direction of the impaired leg before its impairment."""
NODE_SETTINGS: Final = (
    'gateway.origins=["http://localhost"]',
    f"http.admin_token={ADMIN_TOKEN}",
    "doors.livekit=true",
    "doors.whip=true",
    "media.embedded=true",
    "media.engine=native",
    "media.port=0",
)
POLL_SECONDS: Final = 0.5

Route = Literal["uplink", "pipe", "downlink", "direct"]


class Host(NamedTuple):
    number: int
    link: ShapedLink
    page: Page


class HostPair(NamedTuple):
    """Hosts of one call at a time."""

    sender: Host
    viewer: Host

    def impair(self, route: Route, forward: Mapping[str, float], backward: Mapping[str, float] | None = None) -> None:
        """Shape the leg of a route. `forward` and `backward` change `GOOD_LINK` for the media and for their feedback."""
        if route == "downlink":
            impaired, clean, ends = self.viewer, self.sender, ("near", "far")
        else:
            impaired, clean, ends = self.sender, self.viewer, ("far", "near")
        clean.link.shape()
        for end, changes in zip(ends, (forward, backward or {}), strict=True):
            shape: dict[str, Any] = {**GOOD_LINK, **changes}
            impaired.link.shape_towards(end, **shape)


class RunningCall(NamedTuple):
    room: str
    viewer: JSHandle

    async def sample(self) -> Sample:
        return msgspec.json.decode(await self.viewer.evaluate("(viewer) => viewer.sample()"), type=Sample)

    async def poll(self) -> AsyncIterator[Sample]:
        """Yield samples for `TIMEOUT_SECONDS`."""
        for _ in range(round(TIMEOUT_SECONDS / POLL_SECONDS)):
            yield await self.sample()
            await asyncio.sleep(POLL_SECONDS)

    async def wait_for_media(self, sender: Sender) -> None:
        async for sample in self.poll():
            if any(sample.videos) if sender.has_video else sample.audio_packets:
                return
        raise WorkMissing(f"no media of {sender.title} arrived on the good link")


class LegTestbed:
    """Nodes and pairs of hosts, which end with the stack. Call `start` first."""

    def __init__(self, stack: AsyncExitStack) -> None:
        self._stack = stack
        self._folder = Path(stack.enter_context(TemporaryDirectory(prefix="palaver-")))
        self._network = stack.enter_context(closing(HostNetwork()))
        self._room_numbers = count()
        self._nodes: dict[int, NodeProcess] = {}
        self.pairs: list[HostPair] = []

    async def start(self, pairs: int, *, has_pipes: bool = False) -> None:
        """Start the nodes and browsers. With `has_pipes`, each sender's host has a node in a region of its own."""
        write_voice(self._folder / "voice.wav")
        write_camera_clip(self._folder / "camera.y4m")
        write_encoded_clip(self._folder / "clip.h264")
        self._network.add(SERVERS)
        for number in range(SERVERS + 1, SERVERS + 1 + 2 * pairs, 2):
            self.pairs.append(HostPair(*await asyncio.gather(self._add_host(number), self._add_host(number + 1))))
        if has_pipes:
            self._start_cluster([SERVERS, *(pair.sender.number for pair in self.pairs)])
        else:
            before = (*PRIORITY, *self._network.command(SERVERS))
            node = serving_process(self._folder, "", *self._list_flags(SERVERS), before=before)
            self._nodes[SERVERS] = self._stack.enter_context(node)

    @asynccontextmanager
    async def call(self, pair: HostPair, sender: Sender, route: Route) -> AsyncIterator[RunningCall]:
        """Run a call in a new room during the block, which begins when media arrive on the good link."""
        room = f"call-{next(self._room_numbers)}"
        pair.impair(route, {})
        async with AsyncExitStack() as stack:
            if route == "direct" and sender.protocol == "whip":
                viewer = await stack.enter_async_context(join_in_page(pair.viewer.page, "watch", "whipEndpoint"))
                access = {"url": await stack.enter_async_context(self._serve_whip(pair.viewer))}
            else:
                kind = {"call": "p2p" if route == "direct" else "node"}
                request = grant_access("palaver", self._origin(SERVERS, "ws"), room, "viewer") | kind
                viewer = await stack.enter_async_context(join_in_page(pair.viewer.page, "watch", "palaver", request))
                access = self._admit(sender, pair.sender.number if route == "pipe" else SERVERS, room) | kind
            await stack.enter_async_context(self._send(pair.sender, sender, access))
            stack.callback(pair.impair, route, {})  # lets the participants leave quickly
            call = RunningCall(room, viewer)
            await call.wait_for_media(sender)
            yield call

    def check_route(self, room: str, route: Route) -> None:
        """Raise WorkMissing if a node is overloaded, or if the media of a call do not take their route."""
        if route == "direct":
            return
        for host, node in self._nodes.items():
            check_node_load(self._network, host, int(node.http.rpartition(":")[2]))
        participants = self._ask(f"/v1/rooms/{room}/participants")["participants"]
        media_nodes = [participant.get("mediaNode") for participant in participants]
        if len(media_nodes) != 2 or (media_nodes[0] != media_nodes[1]) != (route == "pipe"):
            raise WorkMissing(f"the participants on the route {route} have the media nodes {media_nodes}")

    async def read_ratings(self, room: str) -> dict[str, bool]:
        """Return whether `sender` and `viewer` are rated poor, once both have left."""
        async with asyncio.timeout(TIMEOUT_SECONDS):
            while True:
                events = self._ask(f"/v1/rooms/{room}/log?quality=true")["events"]
                if len(events) >= 2:
                    return {event["participant"]["identity"]: event["quality"]["poor"] for event in events}
                await asyncio.sleep(POLL_SECONDS)

    async def _add_host(self, number: int) -> Host:
        link = self._network.add_shaped(number)
        camera = f"--use-file-for-fake-video-capture={self._folder / 'camera.y4m'}"
        page = await self._stack.enter_async_context(open_page(self._network, number, self._folder, camera))
        # Without these permissions, Chromium has no ICE candidates on a host without a default route.
        await page.context.grant_permissions(["camera", "microphone"])
        return Host(number, link, page)

    def _list_flags(self, host: int) -> tuple[str, ...]:
        address = self._network.address(host)
        settings = (*NODE_SETTINGS, f"gateway.host={address}", f"media.addresses={address}", f"node.region=site-{host}")
        return tuple(f"--set={setting}" for setting in settings)

    def _start_cluster(self, hosts: list[int]) -> None:
        cluster = HostCluster(self._folder, self._network, self._stack.enter_context(ExitStack()))
        cluster.tolerates_stalls = True  # a dropout must not become a failover
        cluster.flags = {host: self._list_flags(host) for host in hosts}
        cluster.prefixes = dict.fromkeys(hosts, PRIORITY)
        cluster.launch_all(hosts)
        self._nodes = {host: node.running for host, node in cluster.nodes.items()}

    def _origin(self, host: int, scheme: str) -> str:
        return str(URL(self._nodes[host].url).origin().with_scheme(scheme))

    def _ask(self, path: str, method: str = "GET", body: object = None) -> Any:
        with self._network.inside(SERVERS):
            answer = ask(self._nodes[SERVERS].http, path, method, body)
        if answer.status >= 300:
            raise WorkMissing(f"{method} {path}: {answer}")
        return answer.json

    def _admit(self, sender: Sender, host: int, room: str) -> dict[str, str]:
        """Return a sender's access to a room at the node of a host."""
        if sender.protocol != "whip":
            return grant_access(sender.protocol, self._origin(host, "ws"), room, "sender")
        code = self._ask(f"/v1/rooms/{room}/invitations", "POST", {})["code"]
        return {"url": f"{self._origin(host, 'http')}/whip/{code}"}

    @asynccontextmanager
    async def _send(self, host: Host, sender: Sender, access: Access) -> AsyncIterator[None]:
        if isinstance(sender.source, Capture):
            async with join_in_page(host.page, "send", sender.protocol, access, sender.source._asdict()):
                yield
            return
        command = sender.source(access, self._folder / "clip.h264")
        async with run_on_host(self._network, host.number, *command) as process:
            try:
                yield
                if process.returncode is not None:
                    raise WorkMissing(f"{sender.title} ended with {process.returncode}")
            finally:
                with suppress(ProcessLookupError):
                    process.kill()

    @asynccontextmanager
    async def _serve_whip(self, viewer: Host) -> AsyncIterator[str]:
        """Run a WHIP endpoint whose answers come from the viewer's page, and yield its URL."""
        headers = {"Access-Control-Allow-Origin": "*", "Access-Control-Allow-Headers": "*"}

        async def respond(request: web.BaseRequest) -> web.Response:
            if request.method != "POST":
                return web.Response(headers=headers)
            answer = await viewer.page.evaluate("(offer) => answerOffer(offer)", await request.text())
            return web.Response(status=201, text=answer, content_type="application/sdp", headers=headers)

        with self._network.inside(viewer.number):
            listener = socket.create_server((self._network.address(viewer.number), 0))
        runner = web.ServerRunner(web.Server(respond))
        await runner.setup()
        try:
            site = web.SockSite(runner, listener)
            await site.start()
            yield site.name
        finally:
            await runner.cleanup()
