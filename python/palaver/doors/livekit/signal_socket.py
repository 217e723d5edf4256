"""WebSocket of a LiveKit client, with a bounded queue of messages."""

from __future__ import annotations

import asyncio
import time
from collections import deque
from collections.abc import Callable
from typing import Final

from aiohttp import WSMsgType, web
from google.protobuf.message import DecodeError
from livekit.protocol.rtc import SignalRequest, SignalResponse

from palaver.settings import GatewaySettings
from palaver.signaling.message import RateLimiter

PING_SECONDS: Final = 5
"""Interval at which clients send pings, in seconds."""
HEARTBEAT_SECONDS: Final = 10.0
"""Time without a message after which the node sends a WebSocket ping, in seconds. The Go SDK sends no pings of its own."""
SILENT_SECONDS: Final = 15
"""Time after which a client that has sent nothing counts as disconnected, in seconds."""
REQUESTS_PER_SECOND: Final = 200
"""Maximum sustained request rate of one client. A client that exceeds the rate limit is disconnected."""
REQUEST_BURST: Final = 1000
"""Maximum number of requests that one client may send in a burst."""
CLOSE_SECONDS: Final = 3.0
"""Time that a client has to read the queued messages before a closing socket is aborted, in seconds."""


class SignalSocket:
    """WebSocket that sends SignalResponse messages in order and receives SignalRequest messages.

    `send` never waits. A client that reads too slowly loses droppable messages first. Beyond `outbox_close_bytes`, the socket is
    closed, and the client can resume. The owner must await `close`.
    """

    def __init__(self, settings: GatewaySettings, heartbeat_seconds: float | None = None) -> None:
        """Create the socket. Send a ping after `heartbeat_seconds` of silence, and close if the pong takes half as long."""
        self._settings = settings
        self.websocket = web.WebSocketResponse(
            receive_timeout=SILENT_SECONDS,
            compress=False,
            max_msg_size=settings.max_message_bytes,
            heartbeat=heartbeat_seconds or HEARTBEAT_SECONDS,
            autoping=False,
        )
        self.on_pong: Callable[[], None] = lambda: None
        """Function that `receive` calls when the client answers a WebSocket ping."""
        self._queue: deque[bytes] = deque()
        self._queued_bytes = 0
        self._has_work = asyncio.Event()
        self._is_closing = False
        self._rate_limiter = RateLimiter(REQUESTS_PER_SECOND, REQUEST_BURST)
        self._writer: asyncio.Task[None] | None = None
        self._transport: asyncio.Transport | None = None

    async def open(self, request: web.Request) -> None:
        """Answer the upgrade request, and send the messages queued so far."""
        await self.websocket.prepare(request)
        self._transport = request.transport
        self._writer = asyncio.get_running_loop().create_task(self._write(), name="LiveKit messages")

    def send(self, message: SignalResponse, *, droppable: bool = False) -> None:
        if self._is_closing or (droppable and self._queued_bytes > self._settings.outbox_shed_bytes):
            return
        data = message.SerializeToString()
        self._queue.append(data)
        self._queued_bytes += len(data)
        if self._queued_bytes > self._settings.outbox_close_bytes:
            self._abort()
        self._has_work.set()

    async def receive(self) -> SignalRequest | None:
        """Return the next request, or None if the client has disconnected, is silent, or sends invalid or too many messages."""
        try:
            while True:
                message = await self.websocket.receive()
                if self._rate_limiter.admit(time.monotonic()) > 0:
                    return None
                match message.type:
                    case WSMsgType.BINARY:
                        return SignalRequest.FromString(message.data)
                    case WSMsgType.PING:
                        await self.websocket.pong(message.data)
                    case WSMsgType.PONG:
                        self.on_pong()
                    case _:
                        return None
        except (TimeoutError, ConnectionError, DecodeError):
            return None

    def finish(self) -> None:
        """Start closing the socket once the queued messages are sent, without waiting. `receive` then returns None."""
        self._is_closing = True
        self._has_work.set()

    async def close(self) -> None:
        """Close the socket after the queued messages, and wait until it is closed."""
        self.finish()
        if self._writer is not None:
            _, pending = await asyncio.wait([self._writer], timeout=CLOSE_SECONDS)
            if pending:
                self._abort()

    def _abort(self) -> None:
        self._queue.clear()
        self._is_closing = True
        if self._transport is not None:
            self._transport.abort()

    async def _write(self) -> None:
        try:
            while True:
                while self._queue:
                    data = self._queue.popleft()
                    await self.websocket.send_bytes(data)
                    self._queued_bytes -= len(data)
                if self._is_closing:
                    break
                self._has_work.clear()
                await self._has_work.wait()
            await self.websocket.close()
        except (ConnectionError, RuntimeError):
            self._is_closing = True
