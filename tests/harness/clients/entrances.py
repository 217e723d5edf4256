"""Every kind of client that can enter a node at the gateway's port, and a raw connection that enters as any of them.

The tests of the promises run against each row of `CLIENTS`, and fail if a route of a door has no row.
"""

import asyncio
import contextlib
import json
import struct
import time
from collections.abc import AsyncIterator, Mapping
from dataclasses import dataclass, field
from typing import Any, NamedTuple
from urllib.parse import urlsplit

from livekit.protocol.agent import WorkerMessage
from livekit.protocol.room import ListParticipantsRequest
from livekit.protocol.rtc import SignalRequest, SignalResponse

from harness.processes.settings import KEY_ID, SECRET
from harness.rtc.whip import ENCODER, PLAYER
from harness.services.tls import trusting_anybody
from harness.suite.waiting import TIMEOUT_SECONDS
from palaver.auth.tokens import mint

ROOM = "garden"
DOORS = {"livekit": True, "whip": True}
TEXT, BINARY, CLOSE, PING, PONG = 1, 2, 8, 9, 10
UPGRADE = {
    "Upgrade": "websocket",
    "Connection": "Upgrade",
    "Sec-WebSocket-Key": "dGhlIHNhbXBsZSBub25jZQ==",
    "Sec-WebSocket-Version": "13",
}
END_SECONDS = 15
"""Longest wait for a node to end a session, in seconds. Later, the timers for silent clients would end the session anyway."""


def rpc(method: str, **params: Any) -> bytes:
    return json.dumps({"jsonrpc": "2.0", "id": 1, "method": method, "params": params}).encode()


def signal(**request: Any) -> bytes:
    return SignalRequest(**request).SerializeToString()


def from_worker(**message: Any) -> bytes:
    return WorkerMessage(**message).SerializeToString()


def frame(payload: bytes, opcode: int = BINARY, *, is_final: bool = True) -> bytes:
    """Return a client's WebSocket frame. Its mask is zero, which leaves the payload unchanged."""
    size = len(payload)
    length = (
        bytes([0x80 | size])
        if size < 126
        else struct.pack("!BQ" if size >> 16 else "!BH", 0xFE + (size > 0xFFFF), size)
    )
    return bytes([is_final << 7 | opcode]) + length + bytes(4) + payload


def http_request(method: str, target: str, headers: Mapping[str, object], body: bytes = b"") -> bytes:
    """Return the bytes of a request. Lone surrogates in the target and the headers become bytes that are not UTF-8."""
    length = {"Content-Length": len(body)} if body and "Transfer-Encoding" not in headers else {}
    lines = [f"{name}: {value}\r\n" for name, value in {"Host": "localhost", **length, **headers}.items()]
    return f"{method} {target} HTTP/1.1\r\n{''.join(lines)}\r\n".encode(errors="surrogateescape") + body


@dataclass(frozen=True)
class Client:
    """Kind of client, with the request and the token with which it enters."""

    name: str
    method: str
    target: str
    needs: str
    """Grant without which the client is refused."""
    other_routes: tuple[str, ...] = ()
    """Further routes of the same entrances, as "METHOD path"."""
    room: str | None = ROOM
    grants: Mapping[str, object] = field(default_factory=dict)
    body: bytes = b""
    content_type: str = ""
    opcode: int = 0
    """Opcode of the client's WebSocket messages, or 0 if it has no WebSocket."""
    greeting: bytes = b""
    """First WebSocket message."""
    ping: bytes = b""
    """WebSocket message that the node answers."""
    is_participant: bool = True

    def token(self, identity: str = "mallory", *, age: float = 5, ttl_seconds: float = 3600, **changes: Any) -> str:
        """Return a token that was issued `age` seconds ago. `changes` are grants, or `room` and `secret`."""
        room, secret = changes.pop("room", self.room), changes.pop("secret", SECRET)
        now, grants = time.time() - age, {**self.grants, **changes}
        return mint(KEY_ID, secret, identity=identity, room=room, now=now, ttl_seconds=ttl_seconds, grants=grants)

    def request(
        self, token: str, headers: Mapping[str, object] = {}, body: bytes | None = None, query: str = ""
    ) -> bytes:
        usual = UPGRADE if self.opcode else {"Content-Type": self.content_type} if self.body else {}
        if not token:
            credentials = {}
        elif self.opcode == TEXT:
            credentials = {"Sec-WebSocket-Protocol": f"palaver.v1, bearer.{token}"}
        else:
            credentials = {"Authorization": f"Bearer {token}"}
        body = self.body if body is None else body
        return http_request(self.method, self.target + query, {**usual, **credentials, **headers}, body)


PARTICIPANT = Client(
    "participant", "GET", "/v1", "roomJoin", opcode=TEXT, greeting=rpc("join", room=ROOM), ping=rpc("heartbeat", t=1)
)
LIVEKIT = Client("LiveKit participant", "GET", "/rtc/v1", "roomJoin", ("GET /rtc",), opcode=BINARY, ping=signal(ping=1))
VALIDATION = Client(
    "LiveKit validation",
    "GET",
    "/rtc/validate",
    "roomJoin",
    ("HEAD /rtc/validate", "GET /rtc/v1/validate", "HEAD /rtc/v1/validate"),
    is_participant=False,
)
WHIP = Client(
    "encoder",
    "POST",
    "/whip",
    "canPublish",
    ("POST /whip/garden",),
    body=ENCODER.encode(),
    content_type="application/sdp",
)
WHEP = Client(
    "player",
    "POST",
    "/whep",
    "canSubscribe",
    ("POST /whep/garden",),
    body=PLAYER.encode(),
    content_type="application/sdp",
)
WORKER = Client(
    "worker",
    "GET",
    "/agent",
    "agent",
    room=None,
    grants={"agent": True},
    opcode=BINARY,
    greeting=from_worker(register={"agent_name": "bot"}),
    ping=from_worker(ping={"timestamp": 1}),
    is_participant=False,
)
_LIST = "/twirp/livekit.RoomService/ListParticipants"
_ADMIN: dict[str, Any] = {"grants": {"roomAdmin": True}, "is_participant": False}
API_CALLER = Client(
    "API caller",
    "POST",
    _LIST,
    "roomAdmin",
    body=ListParticipantsRequest(room=ROOM).SerializeToString(),
    content_type="application/protobuf",
    **_ADMIN,
)
JSON_API_CALLER = Client(
    "API caller with JSON",
    "POST",
    _LIST,
    "roomAdmin",
    body=b'{"room": "garden"}',
    content_type="application/json",
    **_ADMIN,
)
CLIENTS = (PARTICIPANT, LIVEKIT, VALIDATION, WHIP, WHEP, WORKER, API_CALLER, JSON_API_CALLER)

TURN_GREETING = struct.pack("!HH4s12sHH4s", 0x0003, 8, b"\x21\x12\xa4\x42", bytes(range(12)), 0x0019, 4, b"\x11\0\0\0")
"""First message of a TURN client: an Allocate request without credentials. This client sends no HTTP, so its row is apart."""


def turn_url(url: str) -> str:
    """Return the URL of the TURN server at the port of a gateway's URL."""
    address = urlsplit(url)
    return f"{'turns' if address.scheme == 'wss' else 'turn'}:{address.netloc}?transport=tcp"


WITHOUT_TOKEN = (
    *(
        (method, f"{path}/{ROOM}/-unknown")
        for path in ("/whip", "/whep")
        for method in ("OPTIONS", "GET", "PATCH", "DELETE")
    ),
    ("OPTIONS", _LIST),
)
"""Method and target of the requests that need no token."""


class Response(NamedTuple):
    status: int
    headers: dict[str, str]
    body: bytes


class RawConnection:
    """TCP connection that sends any bytes, and reads HTTP responses and WebSocket frames."""

    def __init__(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self.reader = reader
        self.writer = writer
        self.response = Response(0, {}, b"")
        self.is_admitted = False
        self.close_code: int | None = None
        """Code of the node's CLOSE frame, 1006 without one, or None while the WebSocket is open."""

    async def read_response(self) -> Response:
        """Read the next final response. Its status is 0 if the node closes the connection instead."""
        try:
            async with asyncio.timeout(TIMEOUT_SECONDS):
                line, *lines = (await self.reader.readuntil(b"\r\n\r\n")).decode("latin-1").split("\r\n")[:-2]
                headers = {name.lower(): value for name, _, value in (line.partition(": ") for line in lines)}
                status = int(line.split()[1])
                body = await self.reader.read() if status > 101 else b""
        except asyncio.IncompleteReadError, ConnectionError:
            return self.response
        self.response = Response(status, headers, body)
        return await self.read_response() if status == 100 else self.response

    async def receive(self) -> bytes | None:
        """Return the next WebSocket message, or None once the node has closed the WebSocket. Answer pings."""
        while self.close_code is None:
            try:
                first, size = await self.reader.readexactly(2)
                if size >= 126:
                    size = int.from_bytes(await self.reader.readexactly(2 if size == 126 else 8))
                payload = await self.reader.readexactly(size)
            except asyncio.IncompleteReadError, ConnectionError:
                self.close_code = 1006
                break
            if first & 15 == CLOSE:
                self.close_code = int.from_bytes(payload[:2]) or 1005
            elif first & 15 == PING:
                with contextlib.suppress(RuntimeError):  # after `write_eof`
                    self.writer.write(frame(payload, PONG))
            elif first & 15 != PONG:
                return payload
        return None

    async def closed(self) -> int:
        """Read all remaining messages, and return the close code."""
        async with asyncio.timeout(END_SECONDS):
            await self.read_to_the_end()
        assert self.close_code is not None
        return self.close_code

    async def read_to_the_end(self) -> None:
        while await self.receive() is not None:
            pass


@contextlib.asynccontextmanager
async def raw_connection(url: str, data: bytes = b"") -> AsyncIterator[RawConnection]:
    """Connect to the port of a gateway's URL during the block, and send `data`."""
    address = urlsplit(url)
    tls = trusting_anybody() if address.scheme == "wss" else None
    reader, writer = await asyncio.open_connection(address.hostname, address.port, ssl=tls)
    try:
        writer.write(data)
        yield RawConnection(reader, writer)
    finally:
        writer.transport.abort()


async def exchange(url: str, request: bytes) -> Response:
    async with raw_connection(url, request) as connection:
        return await connection.read_response()


@contextlib.asynccontextmanager
async def entered(url: str, client: Client, token: str, **request: Any) -> AsyncIterator[RawConnection]:
    """Try to enter as a client during the block. `request` has arguments of `Client.request`. The result is in `is_admitted`."""
    async with raw_connection(url, client.request(token, **request)) as connection:
        status = (await connection.read_response()).status
        connection.is_admitted = status in (200, 201)
        if status == 101:
            if client.greeting:
                connection.writer.write(frame(client.greeting, client.opcode))
            async with asyncio.timeout(TIMEOUT_SECONDS):
                connection.is_admitted = _is_welcome(client, await connection.receive())
        yield connection


async def is_admitted(url: str, client: Client, token: str, **request: Any) -> bool:
    async with entered(url, client, token, **request) as connection:
        return connection.is_admitted


def _is_welcome(client: Client, message: bytes | None) -> bool:
    if message is None:
        return False
    if client.opcode == TEXT:
        return "result" in json.loads(message)
    return client is not LIVEKIT or SignalResponse.FromString(message).HasField("join")
