"""The gateway at the port of an ASGI web server, which does the handshake and the framing in its place."""

import asyncio
import time
from collections.abc import Awaitable, Callable, Mapping, MutableMapping
from contextlib import suppress
from typing import Any, Final
from urllib.parse import quote

from palaver.gateway.client_gateway import ClientGateway
from palaver.gateway.connection import WebSocketConnection
from palaver.gateway.connection_table import READ_BYTES, WRITE_BYTES
from palaver.gateway.frames import CLOSE, PING, PONG, close_frame, control_frame, is_sendable
from palaver.gateway.handshake import CONNECTION_ALLOWED, AcceptedUpgrade, answer_request, client_address
from palaver.gateway.page_source import PageResponse
from palaver.gateway.page_transfer import parse_page_request
from palaver.gateway.policy import normal_address
from palaver.gateway.refusal import HttpRefusal
from palaver.gateway.upgrade import record_refusal
from palaver.protocol.codec import BINARY, TEXT, data_frame, header_size

Scope = MutableMapping[str, Any]
Receive = Callable[[], Awaitable[Mapping[str, Any]]]
Send = Callable[[Any], Awaitable[None]]

SILENT_SECONDS: Final = 90.0
"""Time for which a message counts as the answer to pings, which ASGI cannot send, in seconds. Hidden browser tabs may send only
one heartbeat a minute."""
UPGRADE_HEADERS: Final = {b"upgrade": b"websocket", b"connection": b"upgrade", b"sec-websocket-key": b"A" * 22 + b"=="}
"""Replacements for headers that the web server has checked, and that HTTP/2 and test clients do not send."""


class AsgiTransport(asyncio.Transport):
    """Transport that converts between frames and the messages of ASGI, so that a WebSocketConnection enforces all its limits."""

    def __init__(self, receive: Receive, send: Send) -> None:
        super().__init__()
        self._protocol: Any = None
        self._unsent = bytearray()
        self._is_blocked = False
        self._received_at = time.monotonic()
        self._may_read, self._may_write = asyncio.Event(), asyncio.Event()
        self._may_read.set()
        self._tasks = asyncio.create_task(self._read(receive)), asyncio.create_task(self._write(send))

    async def run(self) -> None:
        """Wait until either side has closed the WebSocket."""
        try:
            for task in (await asyncio.wait(self._tasks, return_when=asyncio.FIRST_COMPLETED))[0]:
                # Servers raise one of these errors for a message to a client that has disconnected.
                with suppress(OSError, RuntimeError, asyncio.CancelledError):
                    task.result()
        finally:
            self.abort()
            self._protocol.connection_lost(None)

    async def _read(self, receive: Receive) -> None:
        while await self._may_read.wait() and (event := await receive())["type"] == "websocket.receive":
            self._received_at, text = time.monotonic(), event.get("text")
            self._feed(data_frame(BINARY, event["bytes"]) if text is None else data_frame(TEXT, text.encode()))
        if is_sendable(code := event.get("code", 0)):
            self._feed(close_frame(code))

    def _feed(self, frame: bytes) -> None:
        """Pass a frame to the protocol as the client's. Its masking key is zero, which leaves the payload as it is."""
        size = header_size(frame)
        frame = b"%c%c%b\0\0\0\0%b" % (frame[0], frame[1] | 0x80, frame[2:size], frame[size:])
        for start in range(0, len(frame), READ_BYTES):
            piece = frame[start : start + READ_BYTES]
            self._protocol.get_buffer(-1)[: len(piece)] = piece
            self._protocol.buffer_updated(len(piece))

    async def _write(self, send: Send) -> None:
        while await self._may_write.wait():
            self._may_write.clear()
            while self._unsent:
                opcode, payload = _take_frame(self._unsent)
                if opcode == TEXT:
                    await send({"type": "websocket.send", "text": payload.decode()})
                elif opcode == BINARY:
                    await send({"type": "websocket.send", "bytes": bytes(payload)})
                elif opcode == CLOSE:
                    code, reason = int.from_bytes(payload[:2]), payload[2:].decode()
                    return await _close(send, code, reason)
                elif opcode == PING and time.monotonic() - self._received_at < SILENT_SECONDS:
                    self._feed(control_frame(PONG))
            if self._is_blocked:
                self._is_blocked = False
                self._protocol.resume_writing()

    def write(self, data: bytes | bytearray | memoryview) -> None:
        self._unsent += data
        self._may_write.set()
        if len(self._unsent) > WRITE_BYTES and not self._is_blocked:
            self._is_blocked = True
            self._protocol.pause_writing()

    def get_write_buffer_size(self) -> int:
        return len(self._unsent)

    def set_write_buffer_limits(self, high: int | None = None, low: int | None = None) -> None:
        """Keep the limit WRITE_BYTES, because no write is immediate here."""

    def set_protocol(self, protocol: asyncio.BaseProtocol) -> None:
        self._protocol = protocol

    def pause_reading(self) -> None:
        self._may_read.clear()

    def resume_reading(self) -> None:
        self._may_read.set()

    def can_write_eof(self) -> bool:
        return False

    def is_closing(self) -> bool:
        return any(task.done() for task in self._tasks)

    def close(self) -> None:
        """Do nothing, because the CLOSE frame that was written before ends the transport."""

    def abort(self) -> None:
        for task in self._tasks:
            task.cancel()


def _take_frame(frames: bytearray) -> tuple[int, bytearray]:
    """Remove the first of a server's frames, and return its opcode and payload (RFC 6455 § 5.2)."""
    start = 2 if frames[1] < 126 else 4 if frames[1] == 126 else 10
    end = start + (frames[1] if start == 2 else int.from_bytes(frames[2:start]))
    opcode, payload = frames[0] & 0x0F, frames[start:end]
    del frames[:end]
    return opcode, payload


async def serve(gateway: ClientGateway, scope: Scope, receive: Receive, send: Send) -> None:
    """Answer a request by the gateway's rules. Serve a WebSocket as one of the gateway's connections until it closes."""
    table, path = gateway.table, scope["path"].removeprefix(scope.get("root_path", ""))
    if path != gateway.settings.path:
        path = path.removesuffix("/") or "/"  # Litestar's mount appends a slash
    headers = scope["headers"]
    if scope["type"] == "websocket":
        await receive()  # websocket.connect
        headers = [*UPGRADE_HEADERS.items(), *(header for header in headers if header[0] not in UPGRADE_HEADERS)]
    line = b"GET %b?%b HTTP/1.1" % (quote(path).encode(), scope["query_string"])
    head = b"\r\n".join([line, *map(b": ".join, headers)])
    request = None if path in ("/", "/config.json") else parse_page_request(head, False)  # all but the meeting page
    if request and table.pages and (page := table.pages(request, True)):
        return await _respond(page, scope, send)
    peer = normal_address((scope.get("client") or [""])[0]) or ""  # a Unix socket has no address
    answer = answer_request(head, peer, gateway.policy)
    if answer is CONNECTION_ALLOWED or isinstance(answer, AcceptedUpgrade):
        answer = gateway.capacity_refusal(client_address(head, peer, gateway.policy)) or answer
    if isinstance(answer, AcceptedUpgrade) and scope["type"] == "websocket":
        await send({"type": "websocket.accept", "subprotocol": answer.subprotocol})
        transport = AsgiTransport(receive, send)
        connection = WebSocketConnection(table, transport, answer.address, answer.bearer, answer.host)
        connection.may_reset = connection.accepts_keepalives = answer.may_reset
        connection.anonymous = answer.anonymous
        connection.attach(descriptor=-1)
        table.report_start(connection)
        table.log_in(connection, head, scope.get("scheme") == "wss", scope)
        return await transport.run()
    refusal = answer if isinstance(answer, HttpRefusal) else CONNECTION_ALLOWED
    record_refusal(table, refusal, peer)
    fields = {"Access-Control-Allow-Origin": "*", "Content-Type": "text/plain", **dict(refusal.headers)}
    return await _respond(PageResponse(refusal.status, fields, refusal.reason.encode()), scope, send)


async def _respond(response: PageResponse, scope: Scope, send: Send) -> None:
    """Send the response to an HTTP request, or refuse a WebSocket with that response."""
    kind = "http.response" if scope["type"] == "http" else "websocket.http.response"
    if scope["type"] == "http" or kind in scope.get("extensions", ()):
        headers = [(name.lower().encode(), value.encode()) for name, value in response.headers.items()]
        await send({"type": f"{kind}.start", "status": response.status.value, "headers": headers})
        return await send({"type": f"{kind}.body", "body": response.body})
    if "Retry-After" in response.headers:  # the server's own refusal is 403, which clients do not retry
        await send({"type": "websocket.accept", "subprotocol": next(iter(scope.get("subprotocols", ())), None)})
    return await _close(send, 1013, response.body.decode())


async def _close(send: Send, code: int, reason: str) -> None:
    """Close a WebSocket. If the web server refuses a code of RFC 6455, send 44xx in place of 10xx."""
    try:
        await send({"type": "websocket.close", "code": code, "reason": reason})
    except Exception as error:
        if "invalid close code" not in str(error):  # Daphne raises a plain Exception
            raise
        await send({"type": "websocket.close", "code": 4400 + code % 100, "reason": reason})
