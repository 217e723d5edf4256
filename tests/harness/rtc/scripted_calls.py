"""Calls of scripted participants, who negotiate as the real clients do in Chromium but send no media.

Each participant publishes a microphone and a camera, and receives the tracks of everybody else.
"""

import asyncio
import base64
import gzip
import ssl
import time
from abc import ABC, abstractmethod
from collections import Counter
from collections.abc import AsyncIterator, Callable, Coroutine
from contextlib import asynccontextmanager, closing
from dataclasses import dataclass, field
from itertools import count
from typing import Any, Final

import msgspec
from aiohttp import ClientSession, ClientWebSocketResponse, TCPConnector, WSMsgType
from livekit.protocol import models, rtc

from harness.processes.settings import KEY_ID, SECRET
from harness.rtc.scripted_connection import ScriptedConnection
from harness.suite.waiting import TIMEOUT_SECONDS
from palaver.auth.tokens import mint
from palaver.client.placement import Limits, spare_sections

SOURCES: Final = {"audio": "microphone", "video": "camera"}
LAYERS: Final = (("q", 4, 150_000), ("h", 2, 500_000), ("f", 1, 1_700_000))
"""Rid, downscaling factor and bitrate of each simulcast layer of a camera with 1280 by 720 pixels."""
TRACKS_PER_CONNECTION: Final = 32
"""Number of tracks that Palaver's browser client receives on one connection."""
GATHER_SECONDS: Final = 0.05
"""Time for which Palaver's browser client gathers new producers before it subscribes."""
DEBOUNCE_SECONDS: Final = 0.02
"""Delay of livekit-client before an offer."""
SPARE_SECTIONS: Final = 3
"""Number of receiving sections of each kind in the first offer of livekit-client."""


class CallFailed(ConnectionError):
    """Refused request, lost connection or missing track of a scripted participant."""


@dataclass
class ScriptedCall:
    """Room at a node, with its scripted participants and the totals of their negotiations. Create it with `scripted_call`."""

    url: str
    """HTTP URL of the node's gateway, without a path."""
    room: str
    http: ClientSession
    group: asyncio.TaskGroup
    callers: list[Caller] = field(default_factory=list)
    tasks: list[asyncio.Task[None]] = field(default_factory=list)
    offers: int = 0
    """Number of offers, by participants and by the node."""
    sdp_bytes: int = 0
    """Total size of all offers and answers."""

    def start(self, work: Coroutine[Any, Any, None]) -> None:
        """Run `work` until the call ends. An exception in it ends the call."""
        self.tasks.append(self.group.create_task(work))

    def count_negotiation(self, offer: str, answer: str) -> None:
        self.offers += 1
        self.sdp_bytes += len(offer) + len(answer)

    async def add(self, make_caller: CallerFactory) -> Caller:
        """Let one more person join and publish. Return when everybody receives all tracks of the others. Raise CallFailed."""
        newcomer = make_caller(self)
        self.callers.append(newcomer)
        try:
            async with asyncio.timeout(TIMEOUT_SECONDS):
                await newcomer.enter()
                published = {track for caller in self.callers for track in caller.published}
                for caller in self.callers:
                    await caller.wait_for_tracks(published - caller.published)
        except TimeoutError:
            fewest = min(len(caller.received) for caller in self.callers)
            people = len(self.callers)
            raise CallFailed(f"one of {people} people receives {fewest} of {2 * people - 2} tracks") from None
        return newcomer

    async def fill(self, make_caller: CallerFactory, size: int) -> None:
        """Add people one by one until the call has `size` of them. Raise CallFailed."""
        while len(self.callers) < size:
            await self.add(make_caller)


@asynccontextmanager
async def scripted_call(gateway: str, room: str, tls: ssl.SSLContext | None = None) -> AsyncIterator[ScriptedCall]:
    """Yield an empty call at the node with this WebSocket URL. Everybody leaves after the block. Raise CallFailed."""
    url = gateway.removesuffix("/v1").replace("ws", "http", 1)
    try:
        async with (
            ClientSession(connector=TCPConnector(limit=0, ssl=tls or True)) as http,
            asyncio.TaskGroup() as group,
        ):
            call = ScriptedCall(url, room, http, group)
            yield call
            for task in call.tasks:
                task.cancel()
            await asyncio.gather(*call.tasks, return_exceptions=True)
            async with asyncio.timeout(TIMEOUT_SECONDS):
                await asyncio.gather(*(caller.leave() for caller in call.callers))
    except ExceptionGroup as errors:
        raise errors.exceptions[0] from None


class Caller(ABC):
    """Scripted participant, apart from its signaling protocol."""

    socket: ClientWebSocketResponse

    def __init__(self, call: ScriptedCall) -> None:
        self.call = call
        self.identity = f"p{len(call.callers)}"
        self.token = mint(KEY_ID, SECRET, identity=self.identity, room=call.room, ttl_seconds=3_600, now=time.time())
        self.published: set[str] = set()
        """Ids of the own tracks."""
        self.received: set[str] = set()
        """Ids of the tracks for which the node's SDP has a sending section."""
        self.connections: list[ScriptedConnection] = []
        self._progress = asyncio.Event()

    @abstractmethod
    async def enter(self) -> None:
        """Join, start to receive, and publish a microphone and a camera."""

    @abstractmethod
    async def _send_leave(self) -> None: ...

    async def leave(self) -> None:
        await self._send_leave()
        async for _ in self.socket:
            pass

    async def wait_for_tracks(self, tracks: set[str]) -> None:
        """Wait until exactly these tracks are received, and all connections have completed DTLS."""
        await self._wait_until(lambda: self.received == tracks)
        for connection in self.connections:
            await connection.connected.wait()

    async def _wait_until(self, condition: Callable[[], bool]) -> None:
        while not condition():
            self._progress.clear()
            await self._progress.wait()

    def _connect(self) -> ScriptedConnection:
        connection = ScriptedConnection()
        self.connections.append(connection)
        self.call.start(connection.run())
        return connection

    async def _receive(self) -> Any:
        message = await self.socket.receive()
        if message.type not in (WSMsgType.TEXT, WSMsgType.BINARY):
            raise CallFailed(f"the node closed the WebSocket of {self.identity} with {self.socket.close_code}")
        return message.data


CallerFactory = Callable[[ScriptedCall], Caller]


class PalaverCaller(Caller):
    """Participant that follows `MediaNodeCall` of the browser client: one connection sends, and others receive.

    Without `gathers`, it behaves like release 0.3.0, which announces its tracks one after the other and subscribes at once.
    Without `is_frugal`, it behaves like releases up to 0.4.0, which offer all codecs and no spare sections, send their
    candidates to every node, and resume every consumer.
    """

    def __init__(self, call: ScriptedCall, *, gathers: bool = True, is_frugal: bool = True) -> None:
        super().__init__(call)
        self._gathers = gathers
        self._is_frugal = is_frugal
        self._carried: dict[str, list[dict[str, Any]]] = {}
        """Producers that each receiving connection carries, by its name."""
        self._ids = count(1)
        self._replies: dict[int, asyncio.Future[dict[str, Any]]] = {}
        self._transports: dict[str, ScriptedConnection] = {}
        self._generations: dict[str, int] = {}
        self._wanted: list[dict[str, Any]] = []
        """Producers of others that have no consumer yet."""
        self._has_wanted = asyncio.Event()

    async def enter(self) -> None:
        self.socket = await self.call.http.ws_connect(f"{self.call.url}/v1", protocols=["palaver.v1"])
        self.call.start(self._read())
        joined = await self.request("join", room=self.call.room, token=self.token)
        self._wanted[:0] = joined["producers"]
        self.call.start(self._consume())
        send = self._transport("send")
        mids = {kind: send.add_track(kind)[0] for kind in SOURCES}
        await self._negotiate("send", "send")
        if self._gathers:
            await asyncio.gather(*(self._produce(kind, mid) for kind, mid in mids.items()))
        else:
            for kind, mid in mids.items():
                await self._produce(kind, mid)

    async def request(self, method: str, **params: Any) -> Any:
        """Return the result of a request. Raise CallFailed."""
        id = next(self._ids)
        future = self._replies[id] = asyncio.get_running_loop().create_future()
        await self._send(id, method, params)
        if "error" in (reply := await future):
            raise CallFailed(f"{method} of {self.identity} was refused: {reply['error']['message']}")
        return reply["result"]

    async def _send(self, id: int, method: str, params: dict[str, Any]) -> None:
        request = {"jsonrpc": "2.0", "id": id, "method": method, "params": params}
        await self.socket.send_frame(msgspec.json.encode(request), WSMsgType.TEXT)

    async def _send_leave(self) -> None:
        await self._send(next(self._ids), "leave", {})

    async def _read(self) -> None:
        while True:
            message = msgspec.json.decode(await self._receive())
            if "method" not in message:
                if not (future := self._replies.pop(message["id"])).cancelled():
                    future.set_result(message)
            elif message["method"] == "producerAdded" and message["params"]["id"] not in self.published:
                self._wanted.append(message["params"])
                self._has_wanted.set()

    def _transport(self, name: str) -> ScriptedConnection:
        if name not in self._transports:
            self._transports[name] = self._connect()
        return self._transports[name]

    async def _negotiate(self, name: str, direction: str) -> dict[str, str]:
        """Send an offer and apply its answer. Return the mid of each consumer."""
        connection = self._transports[name]
        generation = self._generations[name] = self._generations.get(name, 0) + 1
        if generation == 1 and connection is self.connections[0]:
            connection.add_data_channel()
        offer, address = connection.offer(), {"transport": name, "generation": generation}
        answer = await self.request("sdpOffer", **address, direction=direction, sdp=offer)
        connection.accept_answer(answer["sdp"])
        self.call.count_negotiation(offer, answer["sdp"])
        if generation == 1 and not (self._is_frugal and "a=ice-lite" in answer["sdp"]):
            candidate = {"candidate": connection.candidate, "sdpMid": "0", "sdpMLineIndex": 0}
            await self.request("iceCandidate", **address, candidates=[candidate], end=True)
        mids: dict[str, str] = answer.get("consumers", {})
        return mids

    async def _produce(self, kind: str, mid: str) -> None:
        id = f"{self.identity}-{kind}"
        encodings = [
            {"rid": rid, "scaleResolutionDownBy": scale, "maxBitrate": bitrate}
            | {"scaleResolutionDownTo": {"maxWidth": 1280 // scale, "maxHeight": 720 // scale}}
            for rid, scale, bitrate in (LAYERS if kind == "video" else ())
        ]
        self.published.add(id)
        await self.request(
            "createProducer", id=id, kind=kind, source=SOURCES[kind], transport="send", mid=mid, encodings=encodings
        )

    async def _consume(self) -> None:
        while True:
            while self._wanted:
                index, used = divmod(len(self.received), TRACKS_PER_CONNECTION)
                batch = self._wanted[: TRACKS_PER_CONNECTION - used]
                del self._wanted[: len(batch)]
                await self._subscribe(f"recv{index}", batch)
            self._has_wanted.clear()
            await self._has_wanted.wait()
            if self._gathers:
                await asyncio.sleep(GATHER_SECONDS)

    async def _subscribe(self, name: str, producers: list[dict[str, Any]]) -> None:
        connection, carried = self._transport(name), self._carried.setdefault(name, [])
        carried += producers
        missing = Counter(producer["kind"] for producer in carried) - connection.sections
        peers, sections = len({producer["peer"] for producer in carried}), (connection.sections + missing).total()
        spare = spare_sections(peers, sections, missing, Limits()) if self._is_frugal else []
        for kind in (*missing.elements(), *spare):
            connection.add_receiver(kind, has_all_codecs=not self._is_frugal)
        paused = name in self._generations or not self._is_frugal
        tracks = {f"{self.identity}-{producer['id']}": producer["id"] for producer in producers}
        items = [
            {"id": id, "producer": producer, "transport": name, "paused": paused} for id, producer in tracks.items()
        ]
        creation = self.request("createConsumer", items=items)
        created, mids = (
            await asyncio.gather(creation, self._negotiate(name, "recv")) if missing else (await creation, {})
        )
        for item in created["items"]:
            if "error" in item or mids.get(item["id"], item.get("mid")) not in connection.receiving:
                raise CallFailed(f"{self.identity} has no section for the consumer {item}")
        if paused:
            await self.request("resumeConsumer", ids=[*tracks])
        self.received.update(tracks.values())
        self._progress.set()


def _add_first_livekit_sections(connection: ScriptedConnection) -> None:
    """Add the sections of the first offer of livekit-client with one connection."""
    for kind in SOURCES:
        for _ in range(SPARE_SECTIONS):
            connection.add_receiver(kind)
    connection.add_data_channel()


def first_livekit_offer() -> str:
    """Return the first offer of livekit-client with one connection, for a client that never connects."""
    with closing(ScriptedConnection()) as connection:
        _add_first_livekit_sections(connection)
        return connection.offer()


def encode_join_request(request: rtc.JoinRequest) -> str:
    """Return the value of the query parameter `join_request`."""
    packed = gzip.compress(request.SerializeToString())
    wrapped = rtc.WrappedJoinRequest(compression=rtc.WrappedJoinRequest.GZIP, join_request=packed)
    return base64.urlsafe_b64encode(wrapped.SerializeToString()).decode()


class LiveKitCaller(Caller):
    """Participant that follows livekit-client, with one peer connection or with a second one on which the node offers."""

    def __init__(self, call: ScriptedCall, *, has_subscriber: bool = False) -> None:
        super().__init__(call)
        self._publisher = self._connect()
        self._subscriber = self._connect() if has_subscriber else None
        self._offer = rtc.SessionDescription()
        """Last offer of the publisher connection."""
        self._answered = asyncio.Event()
        self._needs_offer = asyncio.Event()
        self.omitted: set[str] = set()
        """Ids of the tracks for which the node has reported a failed subscription, and which have not been received since."""
        self._announced: set[str] = set()
        """Ids of the own tracks that the node lists in its updates of this participant."""

    async def enter(self) -> None:
        query = {"access_token": self.token}
        if self._subscriber is None:
            _add_first_livekit_sections(self._publisher)
            client = models.ClientInfo(sdk=models.ClientInfo.JS, protocol=17, browser="Chrome")
            request = rtc.JoinRequest(client_info=client, publisher_offer=self._next_offer())
            path, query["join_request"] = "/rtc/v1", encode_join_request(request)
        else:
            self._publisher.add_data_channel()
            path, query = "/rtc", query | {"sdk": "js", "protocol": "17", "auto_subscribe": "1"}
        self.socket = await self.call.http.ws_connect(self.call.url + path, params=query)
        if self._subscriber is not None:
            await self._send(offer=self._next_offer())
        self.call.start(self._read())
        self.call.start(self._negotiate())
        await self._trickle(self._publisher, rtc.PUBLISHER)
        await self._publisher.connected.wait()
        for kind in SOURCES:
            await self._add_track(kind)
        self._needs_offer.set()
        await self._wait_until(lambda: len(self.published & self._announced) == len(SOURCES))

    async def _send(self, **request: Any) -> None:
        await self.socket.send_bytes(rtc.SignalRequest(**request).SerializeToString())

    async def _send_leave(self) -> None:
        await self._send(leave={})

    async def _trickle(self, connection: ScriptedConnection, target: rtc.SignalTarget.ValueType) -> None:
        candidate = msgspec.json.encode({"candidate": connection.candidate, "sdpMid": "0", "sdpMLineIndex": 0})
        await self._send(trickle=rtc.TrickleRequest(candidateInit=candidate.decode(), target=target))

    async def _add_track(self, kind: str) -> None:
        _, track = self._publisher.add_track(kind)
        request = rtc.AddTrackRequest(cid=track, type=kind.upper(), source=SOURCES[kind].upper())
        if kind == "video":
            request.width, request.height = 1280, 720
            request.simulcast_codecs.add(codec="vp8", cid=track)
            for quality, (_, scale, bitrate) in zip(("LOW", "MEDIUM", "HIGH"), LAYERS, strict=True):
                request.layers.add(quality=quality, width=1280 // scale, height=720 // scale, bitrate=bitrate)
        await self._send(add_track=request)

    def _next_offer(self) -> rtc.SessionDescription:
        self._answered.clear()
        self._offer = rtc.SessionDescription(type="offer", sdp=self._publisher.offer(), id=self._offer.id + 1)
        return self._offer

    async def _negotiate(self) -> None:
        while True:
            await self._needs_offer.wait()
            await asyncio.sleep(DEBOUNCE_SECONDS)
            await self._answered.wait()
            self._needs_offer.clear()
            await self._send(offer=self._next_offer())

    async def _ping(self, interval: float) -> None:
        while True:
            await asyncio.sleep(interval)
            await self._send(ping_req=rtc.Ping(timestamp=int(time.time() * 1000)))

    async def _read(self) -> None:  # noqa: PLR0912
        while True:
            message = rtc.SignalResponse.FromString(await self._receive())
            match message.WhichOneof("message"):
                case "join":
                    self.call.start(self._ping(message.join.ping_interval))
                case "answer":
                    self._publisher.accept_answer(message.answer.sdp)
                    self.call.count_negotiation(self._offer.sdp, message.answer.sdp)
                    self._answered.set()
                    if self._subscriber is None:
                        self._read_tracks(message.answer, self._publisher)
                case "offer" if self._subscriber is not None:
                    await self._answer(message.offer, self._subscriber)
                case "media_sections_requirement":
                    required = message.media_sections_requirement
                    for kind in ["audio"] * required.num_audios + ["video"] * required.num_videos:
                        self._publisher.add_receiver(kind)
                    self._needs_offer.set()
                case "subscription_response":
                    self.omitted.add(message.subscription_response.track_sid)
                case "track_published":
                    self.published.add(message.track_published.track.sid)
                case "update":
                    for participant in message.update.participants:
                        if participant.identity == self.identity:
                            self._announced = {track.sid for track in participant.tracks}
                case "leave":
                    raise CallFailed(f"the node told {self.identity} to leave: {message.leave}")
            self._progress.set()

    async def _answer(self, offer: rtc.SessionDescription, subscriber: ScriptedConnection) -> None:
        sdp = subscriber.answer(offer.sdp)
        await self._send(answer=rtc.SessionDescription(type="answer", sdp=sdp, id=offer.id))
        self.call.count_negotiation(offer.sdp, sdp)
        if not subscriber.connected.is_set():
            await self._trickle(subscriber, rtc.SUBSCRIBER)
        self._read_tracks(offer, subscriber)

    def _read_tracks(self, description: rtc.SessionDescription, connection: ScriptedConnection) -> None:
        received = {sid for mid, sid in description.mid_to_track_id.items() if mid in connection.receiving}
        self.omitted -= received - self.received
        self.received = received
