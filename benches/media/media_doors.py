"""Connection of callers to media servers: to palaver through its signaling protocol, to other servers through their own.

Git ignores the directory .peers, which has the other servers. Servers that this machine cannot install are skipped with a note.
"""

import asyncio
import ssl
from collections.abc import Callable
from contextlib import AsyncExitStack
from itertools import count
from typing import Any, Final, NamedTuple, Protocol

from aiohttp import ClientSession, ClientWebSocketResponse

from benches import program
from benches.common.page import ROOT
from benches.common.server import Server
from benches.media import janus
from benches.media.media_callers import Callers, Refused
from harness.networks.ports import free_port
from palaver.client import Client, connect
from palaver.protocol.sdp import Description
from palaver.settings.addresses import host_addresses

PEERS: Final = ROOT / ".peers" / "media"
SOURCES: Final = ROOT / "benches" / "peers" / "media"
ROOM: Final = "meeting"
NATIVE: Final = (
    *("--set", "media.embedded=true", "--set", "media.engine=native"),
    *("--set", "media.port=0", "--set", "media.addresses=127.0.0.1"),
)
"""Settings of a node with an embedded native media engine on a free port."""


LOOPBACK: Final = "127.0.0.1"
ENCODINGS: Final = [{"rid": rid, "scaleResolutionDownBy": scale} for rid, scale in (("q", 4), ("h", 2), ("f", 1))]
"""Simulcast layers that the callers send."""


def own_address() -> str:
    """Return the first IPv4 address that is not a loopback address. Packets to it do not leave this machine."""
    return next(each for each in host_addresses() if ":" not in each)


class MediaSignaling(Protocol):
    """Signaling with a media server. A caller is the number of a peer connection."""

    pid: int
    """Process ID of the server."""

    async def send(self, caller: int, *kinds: str) -> None:
        """Let a caller send tracks of the given kinds: `audio`, `video`, or `layers` for a video with simulcast layers."""

    async def receive(self, caller: int) -> None:
        """Let a caller receive all tracks that other callers send at this time."""


class PalaverSignaling:
    """Signaling with a palaver node.

    Callers 2n and 2n + 1 are the two connections of one participant, for sending and receiving.
    """

    def __init__(
        self, stack: AsyncExitStack, callers: Callers, url: str, pid: int, token: Callable[[str], str], room: str
    ) -> None:
        self._stack, self._callers = stack, callers
        self.pid = pid
        self._url, self._token, self._room = url, token, room
        self._people: dict[int, Client] = {}
        self.tls: ssl.SSLContext | None = None
        self._layers: dict[int, dict[str, int]] = {}
        """Simulcast layer that each video consumer receives, by caller and consumer id. -1: none was reported."""

    async def participant(self, caller: int) -> Client:
        """Return the client of the participant with this connection. The first call joins the room."""
        number = caller // 2
        if number not in self._people:
            token = self._token(f"person-{number}")
            client = await self._stack.enter_async_context(connect(self._url, token, timeout=60, tls=self.tls))
            await client.join(self._room, call="node")
            self._people[number] = client
        return self._people[number]

    async def send(self, caller: int, *kinds: str) -> None:
        person = await self.participant(caller)
        offer = self._callers.ask("offer", caller, "send", *kinds)
        await self._negotiate(person, caller, "send", offer)
        for kind, section in zip(kinds, Description.parse(offer).sections, strict=True):
            source = "camera" if section.kind == "video" else "microphone"
            track = {"kind": section.kind, "source": source, "encodings": ENCODINGS if kind == "layers" else []}
            await person.call("createProducer", transport="send", mid=section.mid, **track)

    async def receive(self, caller: int) -> None:
        person = await self.participant(caller)
        wanted = [each for each in person.room.producers.values() if each.peer != person.room.you.id]
        items = [{"producer": each.id} for each in wanted]
        made = await person.call("createConsumer", transport="receive", items=items)
        videos = [item["id"] for item, each in zip(made["items"], wanted, strict=True) if each.kind == "video"]
        layers = self._layers[caller] = dict.fromkeys(videos, -1)
        person.on("consumerLayers", lambda event: layers.update({event["id"]: event["spatial"]}))
        offer = self._callers.ask("offer", caller, "receive", *(each.kind for each in wanted))
        await self._negotiate(person, caller, "recv", offer)
        await person.call("resumeConsumer", ids=[each["id"] for each in made["items"]])

    async def prefer_layer(self, caller: int, layer: int) -> None:
        """Ask for a simulcast layer of all videos that a caller receives."""
        for consumer in self._layers[caller]:
            await self._people[caller // 2].call("preferredLayers", id=consumer, spatial=layer)

    def received_layers(self, caller: int) -> set[int]:
        return {*self._layers[caller].values()}

    async def leave(self, caller: int) -> None:
        """Let the participant with this connection leave the room."""
        await self._people.pop(caller // 2).leave()
        self._callers.ask("hang-up", caller)

    async def _negotiate(self, person: Client, caller: int, direction: str, offer: str) -> None:
        transport = "send" if direction == "send" else "receive"
        answer = await person.call("sdpOffer", transport=transport, direction=direction, sdp=offer, generation=1)
        self._callers.ask("accept", caller, answer["sdp"])


class PionSignaling:
    """Signaling with `peers/media/pion`, which forwards one video to all receivers."""

    def __init__(self, stack: AsyncExitStack, callers: Callers, *flags: str) -> None:
        self._callers, self._stack = callers, stack
        server = stack.enter_context(Server((PEERS / "pion_sfu", *flags)))
        self.pid = server.pid
        self._url = f"http://127.0.0.1:{int(server.first_line())}"
        self._http: ClientSession | None = None

    async def send(self, caller: int, *kinds: str) -> None:
        await self._negotiate(caller, "send", *kinds)

    async def receive(self, caller: int) -> None:
        await self._negotiate(caller, "receive", "video")

    async def _negotiate(self, caller: int, direction: str, *kinds: str) -> None:
        if self._http is None:
            self._http = await self._stack.enter_async_context(ClientSession(self._url))
        offer = self._callers.ask("offer", caller, direction, *kinds)
        async with self._http.post(f"/{direction}", data=offer) as reply:
            text = await reply.text()
            if not reply.ok:
                raise Refused(f"pion: {text}")
        self._callers.ask("accept", caller, text)


class JanusSignaling:
    """Signaling with Janus's plugin for meetings over WebSocket. Janus sends the offers to receivers."""

    def __init__(self, stack: AsyncExitStack, callers: Callers) -> None:
        self._callers, self._stack = callers, stack
        self._port = free_port()
        root = program.fetch_package("janus", PEERS)
        started = janus.start(root, PEERS, self._port, "videoroom")
        self._server = stack.enter_context(Server(*started))
        self.pid = self._server.pid
        self._socket: ClientWebSocketResponse | None = None
        self._session = self._feed = 0
        self._numbers = count(1)
        self._waiting: dict[str, asyncio.Future[dict[str, Any]]] = {}

    async def send(self, caller: int, *kinds: str) -> None:
        handle = await self._handle()
        if not self._feed:
            await self._ask(handle, {"request": "create", "room": 1, "publishers": 100, "bitrate": 0})
        joined = await self._ask(handle, {"request": "join", "ptype": "publisher", "room": 1})
        self._feed = joined["plugindata"]["data"]["id"]
        offer = self._callers.ask("offer", caller, "send", *kinds)
        answer = await self._ask(handle, {"request": "publish"}, {"type": "offer", "sdp": offer})
        self._callers.ask("accept", caller, answer["jsep"]["sdp"])

    async def receive(self, caller: int) -> None:
        handle = await self._handle()
        wanted = {"request": "join", "ptype": "subscriber", "room": 1, "streams": [{"feed": self._feed}]}
        offer = await self._ask(handle, wanted)
        answer = self._callers.ask("answer", caller, offer["jsep"]["sdp"])
        await self._ask(handle, {"request": "start"}, {"type": "answer", "sdp": answer})

    async def _handle(self) -> int:
        if self._socket is None:
            self._server.wait_for(self._port)
            http = await self._stack.enter_async_context(ClientSession())
            url = f"ws://127.0.0.1:{self._port}"
            self._socket = await self._stack.enter_async_context(http.ws_connect(url, protocols=["janus-protocol"]))
            reading = asyncio.create_task(self._read(self._socket))
            self._stack.callback(reading.cancel)
            self._session = (await self._send({"janus": "create"}))["data"]["id"]
        attached = await self._send({"janus": "attach", "plugin": "janus.plugin.videoroom"})
        return int(attached["data"]["id"])

    async def _ask(self, handle: int, body: dict[str, Any], jsep: dict[str, str] | None = None) -> dict[str, Any]:
        message = {"janus": "message", "handle_id": handle, "body": body} | ({"jsep": jsep} if jsep else {})
        said = await self._send(message)
        data = said["plugindata"]["data"]
        if "error" in data:
            raise Refused(f"Janus: {data['error']}")
        return said

    async def _send(self, message: dict[str, Any]) -> dict[str, Any]:
        assert self._socket is not None
        name = str(next(self._numbers))
        reply = self._waiting[name] = asyncio.get_running_loop().create_future()
        session = {"session_id": self._session} if self._session else {}
        await self._socket.send_json({"transaction": name, **session, **message})
        said: dict[str, Any] = await asyncio.wait_for(reply, 20)
        if said["janus"] == "error":
            raise Refused(f"Janus: {said['error']['reason']}")
        return said

    async def _read(self, socket: ClientWebSocketResponse) -> None:
        async for message in socket:
            said: dict[str, Any] = message.json()
            waiting = self._waiting.get(said.get("transaction", ""))
            if said["janus"] != "ack" and waiting is not None and not waiting.done():
                waiting.set_result(said)


class Rival(NamedTuple):
    door: Callable[[AsyncExitStack, Callers], MediaSignaling]
    address: Callable[[], str]
    """Function that returns the address of the callers. Janus offers no loopback address."""
    bars: tuple[float, float]
    """Bar and goal of the ratio between palaver's processor time per packet and that of this server."""


RIVALS: Final = {
    "pion": Rival(PionSignaling, lambda: LOOPBACK, (0.25, 0.10)),
    "Janus": Rival(JanusSignaling, own_address, (0.2, 0.08)),
}


def install(rival: Rival) -> None:
    """Build or fetch a server. Raise OSError if this machine cannot do so."""
    PEERS.mkdir(parents=True, exist_ok=True)
    if rival.door is JanusSignaling:
        program.fetch_package("janus", PEERS)
        return
    program.install("go", "build", "-o", PEERS / "pion_sfu", ".", folder=SOURCES / "pion")
