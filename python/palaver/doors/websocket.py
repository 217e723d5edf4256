"""WebSockets of other protocols (doors), with the gateway's frame parser, limits and closing handshake."""

import asyncio
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Final, Self, cast

from palaver.base.net.platform import has_peer_closed
from palaver.base.net.turn_share import TurnShare
from palaver.gateway import WebSocketConnection
from palaver.gateway.connection_table import ConnectionTable
from palaver.gateway.inbox import Inbox
from palaver.gateway.message_handler import batch_receiver
from palaver.protocol.close_codes import CloseCode
from palaver.protocol.errors import ProtocolError
from palaver.signaling.ports import Connection

HEARTBEAT_SECONDS: Final = 10.0
"""Default time of silence after which the node sends a ping, in seconds. LiveKit's Go SDK sends no pings of its own."""
TOKEN_CHECK_SECONDS: Final = 0.5
"""Interval at which the token of an agent worker is verified again, in seconds."""


class PendingSocket(asyncio.BufferedProtocol):
    """Connection whose request for a WebSocket waits for a door's decision. End the wait with `detach` or `refuse`.

    The socket is read, so that its end is noticed, but only until the first data that follows the request.
    """

    __slots__ = ("_on_close", "_table", "_transport", "_unread", "release", "wheel_slot")

    def __init__(
        self, table: ConnectionTable, transport: asyncio.Transport, unread: bytes, release: Callable[[], None]
    ) -> None:
        self.release = release
        """Function that exempts the connection from the gateway's limits for unfinished handshakes."""
        self.wheel_slot = -1
        self._table = table
        self._transport = transport
        self._unread = unread
        self._on_close: Callable[[], None] | None = None
        table.half_open.add(self)  # after `release`, only this table can end the connection when the node closes
        transport.set_protocol(self)

    @property
    def transport(self) -> asyncio.Transport:
        return self._transport

    @property
    def is_abandoned(self) -> bool:
        """Whether the client has closed the connection, even if the event loop has not noticed that yet."""
        return self._transport.is_closing() or has_peer_closed(self._transport.get_extra_info("socket").fileno())

    @contextmanager
    def watch_for_close(self, on_close: Callable[[], None]) -> Iterator[None]:
        """Call `on_close` if the client closes the socket during the block. Raise ConnectionError if it has done so already."""
        self._require_connected()
        self._on_close = on_close
        try:
            yield
        finally:
            self._on_close = None

    def detach(self) -> tuple[asyncio.Transport, bytes]:
        """Return the socket, and the data that has followed the request. Raise ConnectionError."""
        self._require_connected()
        self._table.discard_half_open(self)
        unread, self._unread = self._unread, b""
        return self._transport, unread

    def refuse(self, response: bytes) -> None:
        """Send an HTTP response and close the socket. Has no effect after `detach`."""
        if self in self._table.half_open and not self._transport.is_closing():
            self._transport.write(response)
            self._transport.close()

    def _require_connected(self) -> None:
        if self._transport.is_closing():
            raise ConnectionResetError("the connection has ended")

    # --- what the transport and the connection table call ---

    def get_buffer(self, sizehint: int) -> memoryview:
        return self._table.read_buffer

    def buffer_updated(self, nbytes: int) -> None:
        self._unread += self._table.read_buffer[:nbytes]
        self._transport.pause_reading()

    def connection_lost(self, exc: Exception | None) -> None:
        self._table.discard_half_open(self)
        self.release()
        if self._on_close is not None:
            self._on_close()

    def handle_deadline(self, now: float) -> None:
        """Abort the connection. The table calls this only when the node closes, because the entry has no deadline."""
        self._transport.abort()


class DoorWebSocket(WebSocketConnection):
    """WebSocket with binary messages. The limits of `gateway` and `limits` apply as at the gateway's own path.

    `AdmittedUpgrade.accept` creates and opens the socket. Sending never waits. The guard closes the socket when the handler of
    the request returns.
    """

    __slots__ = (
        "_charge",
        "_heard_at",
        "_heartbeat_timer",
        "_is_dismissed",
        "_on_lost",
        "_token_timer",
        "_turns",
        "intercept",
        "message_size_factor",
        "on_pong",
    )

    def __new__(cls, table: ConnectionTable, *_: object, **__: object) -> Self:
        return super().__new__(cls, table)

    def __init__(
        self,
        table: ConnectionTable,
        transport: asyncio.Transport,
        address: str,
        *,
        turns: TurnShare,
        charge: Callable[[int], None],
        on_lost: Callable[[], None],
    ) -> None:
        """Create the socket. `charge(size)` counts a message against the rate limits, or raises ProtocolError.

        A client that is silent for HEARTBEAT_SECONDS gets a ping, and is disconnected if the pong takes half as long.
        """
        super().__init__(table, transport, address, None, "")
        self.inbox = Inbox(self.pause_reading, self.resume_reading)
        self.message_size_factor = 1
        self.on_pong: Callable[[], None] | None = None
        """Function that is called when the client answers a ping."""
        self.intercept: Callable[[bytes], bool] | None = None
        """Function that gets each message at its arrival, and returns True if the message needs no place in the inbox."""
        self._turns = turns
        self._charge = charge
        self._on_lost = on_lost
        self._is_dismissed = False
        """Whether the node has closed the socket, so that messages in the inbox are discarded."""
        self._heard_at = table.clock()
        self._heartbeat_timer = table.loop.call_later(HEARTBEAT_SECONDS, self._check_silence)
        self._token_timer: asyncio.TimerHandle | None = None

    def open(self, response: bytes, data: bytes) -> None:
        """Take over the socket, and send the `response` to the upgrade request. `data` is what followed the request."""
        transport = self._transport
        is_secure = transport.get_extra_info("sslcontext") is not None
        self.adopt(-1 if is_secure else transport.get_extra_info("socket").fileno(), binary=True)
        self.push_frame(response)
        transport.resume_reading()
        self._reader.feed(data)

    async def receive(self) -> bytes | None:
        """Return the next message, or None once the node has closed the socket or the client's last message was returned."""
        message = await super().receive()
        await self._turns.wait()
        return None if self._is_dismissed else message

    def close(self, code: int = CloseCode.NORMAL, reason: str = "") -> None:
        self._is_dismissed = True
        super().close(code, reason)

    @property
    def usual_message_bytes(self) -> int:
        """Maximum size of a message without `message_size_factor`, in bytes."""
        return self._table.settings.max_message_bytes

    def ping(self) -> None:
        if self.is_open:
            self._ping()

    def watch_token(self, verify: Callable[[], object]) -> None:
        """Close the socket as soon as `verify` raises ProtocolError, because the token has expired or was revoked."""
        try:
            verify()
        except ProtocolError as error:
            code = {"token_expired": CloseCode.TOKEN_EXPIRED, "banned": CloseCode.BANNED}.get(error.reason)
            self.close(code or CloseCode.BAD_TOKEN, str(error))
        else:
            self._token_timer = self._table.loop.call_later(TOKEN_CHECK_SECONDS, self.watch_token, verify)

    # --- what the frame reader and the connection table call ---

    def message_received(self, message: bytes) -> None:
        assert self.inbox is not None, "the constructor creates the inbox"
        self._heard_at = self._table.clock()
        try:
            self._charge(len(message))
        except ProtocolError as error:
            self.close(CloseCode.RATE_LIMITED, str(error))
        else:
            if self.intercept is None or not self.intercept(message):
                self.inbox.put(message)

    def pong_received(self) -> None:
        self._heard_at = self._table.clock()
        if self.on_pong is not None:
            self.on_pong()

    def handle_deadline(self, now: float) -> float | None:
        """Abort the socket if its closing handshake takes too long. Heartbeats have timers of their own, which are exact."""
        return None if self.is_open else super().handle_deadline(now)

    def clean_up(self) -> None:
        super().clean_up()
        self._heartbeat_timer.cancel()
        if self._token_timer is not None:
            self._token_timer.cancel()
        self.on_pong = self.intercept = None
        self._on_lost()

    # --- heartbeats ---

    def _check_silence(self) -> None:
        loop = self._table.loop
        remaining = self._heard_at + HEARTBEAT_SECONDS - self._table.clock()
        if remaining > 0:
            self._heartbeat_timer = loop.call_later(remaining, self._check_silence)
        else:
            self._reader.take_activity()
            if self.is_open:
                self._ping(is_urgent=False)
            self._heartbeat_timer = loop.call_later(HEARTBEAT_SECONDS / 2, self._check_pong)

    def _check_pong(self) -> None:
        if self._reader.take_activity() or self._is_reading_paused:
            self._check_silence()
        else:
            self.close(CloseCode.NO_PONG, "no answer to a ping")


class _InboxHandler:
    """Message handler that queues the messages of each DoorWebSocket for its `receive`."""

    def connected(self, connection: Connection) -> None: ...

    def received(self, connection: Connection, message: bytes) -> None:
        cast(DoorWebSocket, connection).message_received(message)

    def disconnected(self, connection: Connection, code: int) -> None:
        inbox = cast(DoorWebSocket, connection).inbox
        assert inbox is not None, "the constructor creates the inbox"
        inbox.close()


def new_socket_table(gateway: ConnectionTable) -> ConnectionTable:
    """Return a connection table for DoorWebSockets that follows the settings of the gateway's table.

    The gateway's table counts and drains the InProcessClient of each socket, so the sockets themselves need another table.
    """
    handler = _InboxHandler()
    table = ConnectionTable(
        settings=gateway.settings,
        handler=handler,
        deliver=batch_receiver(handler),
        clock=gateway.clock,
        close_seconds=gateway.close_seconds,
        linger_seconds=gateway.linger_seconds,
    )
    gateway.followers.append(table)
    return table
