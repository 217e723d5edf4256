"""WebSocket connection of one client: its send queue, closing handshake and timeouts (RFC 6455 § 5–7)."""

import asyncio
from collections.abc import Callable
from enum import Enum, auto
from functools import partial
from typing import Any, Final, Self

import msgspec

from palaver.auth.anonymous import AnonymousHandshake
from palaver.core.errors import FrameError, MessageSizeError
from palaver.gateway.connection_table import ConnectionTable
from palaver.gateway.discard_protocol import DiscardProtocol
from palaver.gateway.frames import (
    ABNORMAL,
    CLOSE,
    PING,
    PONG,
    CloseFrame,
    InvalidCloseFrame,
    close_frame,
    control_frame,
    is_sendable,
    parse_close,
)
from palaver.gateway.handshake_advice import LONG_TOKEN
from palaver.gateway.inbox import Inbox
from palaver.gateway.keepalive import KeepaliveAction, keepalive_action
from palaver.gateway.refusal import FIRST_MESSAGE, LIMIT_EXCEEDED
from palaver.gateway.socket_transport import SocketTransport, native_tls
from palaver.native import FrameParser, Outbox, SocketReader
from palaver.protocol.close_codes import CLOSING_METHOD, RESET_METHOD, CloseCode
from palaver.protocol.codec import BINARY, JSON, MSGPACK, TEXT, data_frame
from palaver.protocol.request import Envelope
from palaver.signaling.message import RateLimiter
from palaver.signaling.ports import Connection, FastPathHandler

MAX_CLOSE_FRAME_BYTES: Final = 127
"""Size of the longest CLOSE frame of a server, in bytes (RFC 6455 § 5.5)."""


class FrameReader(SocketReader, asyncio.BufferedProtocol):
    """asyncio protocol of an upgraded WebSocket. Parses frames and passes whole messages to the message handler.

    The base class receives the data, and lets the native core handle SDP, candidates, heartbeats and chat messages.

    All sockets share one read buffer. A connection allocates memory only while it has an incomplete frame or message.
    """

    __slots__ = ("_awaits_join", "_control_frames", "awaits_pong", "is_binary_known")

    _connection: WebSocketConnection
    _table: ConnectionTable

    def __init__(self, connection: WebSocketConnection, table: ConnectionTable) -> None:
        self.is_binary_known = False  # `connection.binary` is set with the first message
        self._control_frames: RateLimiter | None = None
        self._awaits_join = (
            False  # after a reset: the messages before the next join were meant for the previous connection
        )
        self.awaits_pong = False

    # --- what the transport calls ---

    def connection_lost(self, exc: Exception | None) -> None:
        self._connection.clean_up()

    def pause_writing(self) -> None:
        self._connection.pause_writing()

    def resume_writing(self) -> None:
        self._connection.resume_writing()

    # --- what the connection calls ---

    def release(self) -> None:
        """Drop deferred data after the socket was closed."""
        self._table.deferred_data.pop(self, None)

    def feed(self, data: bytes) -> None:
        """Process data that arrived together with the upgrade request."""
        if self._may_read():
            self._read(data, 0, len(data))
        else:
            self._defer(data, len(data))

    def feed_deferred(self, data: bytes) -> None:
        """Process data that was buffered while the node recovered from a stall, and resume reading from the socket."""
        self._read(data, 0, len(data))
        self._connection.resume_reading()

    @property
    def is_between_messages(self) -> bool:
        return self._parser.is_between_messages

    def restore(self, binary: bool) -> None:
        """Set up the parser for a socket that another process has handed over. `binary`: the client sends binary frames."""
        self._parser = FrameParser(binary)
        self._connection.binary, self.is_binary_known = binary, True

    def continue_after(self, previous: FrameReader) -> None:
        """Continue reading where the reader of a reset connection has stopped, which may be within a frame."""
        self._parser, self.is_binary_known = previous._parser, previous.is_binary_known
        self._control_frames, self.awaits_pong = previous._control_frames, previous.awaits_pong
        self._awaits_join = True

    def record_activity(self) -> None:
        """Count the client as alive for the next keepalive check, although no data has arrived."""
        self._has_activity = True

    def take_activity(self) -> bool:
        """Return whether the client has shown activity since the previous keepalive check, and reset the flag."""
        has_activity, self._has_activity = self._has_activity, False
        return has_activity

    def max_message_bytes(self) -> int:
        settings = self._table.settings
        if self._connection.authenticated or self._awaits_join:
            return settings.max_message_bytes * self._connection.message_size_factor
        return settings.max_message_bytes_before_auth

    # --- messages and control frames ---

    def _defer(self, buffer: bytes | memoryview, size: int) -> None:
        deferred = self._table.deferred_data
        deferred[self] = deferred.get(self, b"") + buffer[:size]
        self._connection.pause_reading()

    def _fast_path_failed(self, error: Exception) -> None:
        try:
            raise error  # for the traceback in the log
        except Exception:
            self._table.handler_failed(self._connection)

    def _read(self, buffer: bytes | memoryview, start: int, end: int) -> None:
        while start < end:
            try:
                start, messages, payload, control = self._parser.parse(
                    buffer, start, end, self.max_message_bytes(), self._table.settings.max_fragments
                )
            except FrameError as error:
                self._reject(error)
                return
            if not self._handle_parsed(messages, payload, control):
                return

    def _reject(self, error: FrameError) -> None:
        if isinstance(error, MessageSizeError):
            self._connection.reject_oversized()
        else:
            self._connection.fail(CloseCode(error.close_code), str(error))

    def _handle_parsed(self, messages: list[bytes], payload: int, control: tuple[int, bytes] | None) -> bool:
        """Handle a result of the parser. Return False after a CLOSE frame, whose following data is ignored (§ 5.5.1)."""
        connection, table = self._connection, self._table
        if self._awaits_join:
            messages = self._skip_to_join(messages)
        if messages and connection.is_open:
            if not self.is_binary_known:
                self.is_binary_known = True
                connection.binary = bool(self._parser.binary)
            counters = table.counters
            counters.messages_in += len(messages)
            counters.bytes_in += payload
            connection.deliver(messages)
        if control is not None:
            opcode, data = control
            if opcode == CLOSE:
                self._handle_close(data)
                return False
            if connection.is_open:
                self._handle_ping_or_pong(opcode, data)
        return True

    def _skip_to_join(self, messages: list[bytes]) -> list[bytes]:
        """Return the messages from the first `join` on. The client repeats its earlier requests after the resume."""
        codec = MSGPACK if self._connection.binary else JSON
        for index, message in enumerate(messages):
            requests, is_batch = codec.requests(message) if b"join" in message else ([], False)
            if not is_batch and any(isinstance(request, Envelope) and request.method == "join" for request in requests):
                self._awaits_join = False
                return messages[index:]
        return []

    def _handle_close(self, payload: bytes) -> None:
        """Handle a CLOSE frame, either the peer's first or its answer to ours."""
        connection = self._connection
        if not connection.is_open:
            connection.close_acknowledged()
            return
        close = parse_close(payload)
        if isinstance(close, InvalidCloseFrame):
            connection.fail(close.code, close.reason)
        else:
            connection.peer_closed(close)

    def _handle_ping_or_pong(self, opcode: int, payload: bytes) -> None:
        table = self._table
        if self._control_frames is None:
            rate = table.settings.control_frames_per_second
            self._control_frames = RateLimiter(rate, rate)
        if self._control_frames.admit(table.clock()) > 0:
            self._connection.fail(CloseCode.RATE_LIMITED, "too many pings or pongs")
        elif opcode == PING:
            table.counters.pings_in += 1
            self._connection.push_frame(control_frame(PONG, payload))
        else:
            table.counters.pongs_in += 1
            table.counters.pongs_unsolicited += not self.awaits_pong
            self.awaits_pong = False
            self._connection.pong_received()


class ConnectionState(Enum):
    """State of a WebSocket connection, from open through the closing handshake to closed."""

    __hash__ = object.__hash__  # the hash of Enum is a Python function, which slows down each transition

    OPEN = auto()
    """Messages are sent and received. The only state in which reading may be paused."""
    CLOSING = auto()
    """Our CLOSE frame is queued or sent, and the peer's is awaited. Messages from the peer are discarded."""
    RESETTING = auto()
    """State until the next turn of the event loop, in which a new connection takes the socket over. Messages are discarded."""
    FLUSHING = auto()
    """State in which incoming data is discarded and the rest of the send queue is still being written."""
    LINGERING = auto()
    """State after everything was sent, in which the peer must close its half of the TCP connection within `linger_seconds`."""
    CLOSED = auto()
    """The socket is lost, or belongs to another process or connection."""


class ConnectionEvent(Enum):
    """Event that changes the state of a WebSocket connection."""

    __hash__ = object.__hash__  # the hash of Enum is a Python function, which slows down each transition

    CLOSE = auto()
    """This node closes the connection."""
    RESET = auto()
    """This node ends the connection, but keeps its socket for the client's resume."""
    PEER_CLOSE = auto()
    """The peer's CLOSE frame was received."""
    FAILURE = auto()
    """The peer has violated the protocol or a limit of the frame reader."""
    ALL_SENT = auto()
    """The send queue and the transport's buffer are empty."""
    HANDOVER = auto()
    """Another process or connection has taken over the socket."""
    LOSS = auto()
    """The transport has closed the socket: after an error, a timeout or the closing handshake."""


TRANSITIONS: Final = {
    ConnectionState.OPEN: {
        ConnectionEvent.CLOSE: ConnectionState.CLOSING,  # § 7.1.2: the closing handshake starts with our CLOSE frame
        ConnectionEvent.PEER_CLOSE: ConnectionState.FLUSHING,  # § 5.5.1: reply with a CLOSE frame
        ConnectionEvent.FAILURE: ConnectionState.FLUSHING,  # § 7.1.7: send a CLOSE frame and process no further data
        ConnectionEvent.RESET: ConnectionState.RESETTING,
        ConnectionEvent.HANDOVER: ConnectionState.CLOSED,
        ConnectionEvent.LOSS: ConnectionState.CLOSED,  # § 7.1.5: reported with code 1006
    },
    ConnectionState.CLOSING: {
        ConnectionEvent.PEER_CLOSE: ConnectionState.FLUSHING,  # § 5.5.1: both sides have sent a CLOSE frame
        ConnectionEvent.FAILURE: ConnectionState.FLUSHING,  # § 7.1.7: the peer's CLOSE frame can no longer be recognized
        ConnectionEvent.LOSS: ConnectionState.CLOSED,
    },
    ConnectionState.RESETTING: {
        ConnectionEvent.HANDOVER: ConnectionState.CLOSED,
        ConnectionEvent.PEER_CLOSE: ConnectionState.FLUSHING,
        ConnectionEvent.FAILURE: ConnectionState.FLUSHING,
        ConnectionEvent.LOSS: ConnectionState.CLOSED,
    },
    ConnectionState.FLUSHING: {
        ConnectionEvent.ALL_SENT: ConnectionState.LINGERING,  # § 7.1.1: the server closes first, and only its own half
        ConnectionEvent.LOSS: ConnectionState.CLOSED,
    },
    ConnectionState.LINGERING: {
        ConnectionEvent.LOSS: ConnectionState.CLOSED,  # § 7.1.4
    },
    ConnectionState.CLOSED: {},
}
"""State → event → next state, with sections of RFC 6455. An event without a row has no effect in that state.

`handle_deadline` aborts the socket `close_seconds` after the connection has left the state OPEN, or `linger_seconds` after it
has entered LINGERING.
"""


class WebSocketConnection(Outbox):
    """WebSocket of a client. `send` and `close` only queue frames; they never block or raise.

    The handler's `disconnected` is called once, as soon as no more messages can arrive, which is before the socket is closed.
    """

    message_size_factor = 1
    """Factor by which a message may exceed gateway.max_message_bytes."""

    __slots__ = (
        "__weakref__",
        "_auth_deadline",
        "_close_code",
        "_excess_bytes",
        "_is_end_reported",
        "_is_established",
        "_is_reading_paused",
        "_is_transport_blocked",
        "_next_keepalive",
        "_reader",
        "_silent_checks",
        "_state",
        "_table",
        "_transport",
        "accepts_keepalives",
        "address",
        "anonymous",
        "authenticated",
        "bearer",
        "fast_path",
        "has_room_hint",
        "host",
        "id",
        "inbox",
        "is_local",
        "is_open",
        "may_reset",
        "wheel_slot",
    )

    tls: SocketTransport | None

    def __new__(cls, table: ConnectionTable | None = None, *_: object, **_named: object) -> Self:
        if table is None or not hasattr(table, "outboxes"):
            raise TypeError(
                "WebSocketConnection is not constructed directly: use `await gateway.accept()` of a ClientGateway"
            )
        return super().__new__(cls, table.outboxes)

    def __init__(
        self,
        table: ConnectionTable,
        transport: asyncio.Transport,
        address: str,
        bearer: str | None,
        host: str,
    ) -> None:
        now = table.clock()
        self.id = table.next_id()
        self.address = address
        self.bearer = bearer
        self.host = host
        self.authenticated = False
        self.anonymous: AnonymousHandshake | None = None
        """Record of the handshake if `anonymous.origins` has allowed it."""
        self.is_local = False
        """Whether the client is one of the node's own processes, which stays through a drain and with its worker."""
        self.has_room_hint = False
        """Whether the URL had `?room=`, by which a load balancer may have chosen this node."""
        self.may_reset = False
        """Whether the client can resume on this socket, so that a close with STATE_GAP only resets the socket."""
        self.accepts_keepalives = False
        """Whether the client expects keepalive notifications. Other clients may not expect notifications without `seq`."""
        self.fast_path: FastPathHandler | None = None
        self.wheel_slot = -1
        self.inbox: Inbox | None = None
        self._table = table
        self._transport = transport
        self._reader = FrameReader(self, table)
        self._state = ConnectionState.OPEN
        self.is_open = True
        """Whether the state is OPEN. Stored separately for speed, because every message reads it."""
        self._close_code = ABNORMAL
        self._is_end_reported = False  # `disconnected` was called
        self._is_established = False
        self._is_transport_blocked = False  # the transport still buffers part of the last write
        self._is_reading_paused = False  # by `pause_reading`; `is_slow` pauses the socket, too
        self._excess_bytes = 0
        """Size of a large queued message, such as the snapshot of a full room, that does not count towards outbox_close_bytes."""
        self._silent_checks = 0
        self._auth_deadline = now + table.settings.handshake_seconds
        # Spread the keepalive checks of connections that were opened together, by the golden ratio.
        self._next_keepalive = now + table.keepalive_seconds * (0.5 + (self.id * 0.618034) % 0.5)

    # --- what the message handler calls ---

    def send(self, message: bytes | str | dict[str, Any], droppable: bool = False) -> bool:
        """Queue one message and return whether it was accepted. All messages of a loop turn are sent together.

        A string is sent as text. Bytes are sent as text, too, unless the client's first message was binary. A dict is sent
        as JSON, or to such a client as MessagePack.

        Limits for slow readers: above `outbox_shed_bytes`, `droppable` messages are discarded and reading from the client stops,
        so that it cannot request more. Above `outbox_close_bytes`, the connection is closed with code 4002.
        """
        if isinstance(message, str):
            return self.send_frame(data_frame(TEXT, message.encode()), droppable)
        try:
            frame = data_frame(BINARY if self.binary else TEXT, message)  # type: ignore[arg-type]
        except TypeError:
            return self.send(encode_dict(self, message), droppable)
        return self.send_frame(frame, droppable)

    def close(self, code: int = CloseCode.NORMAL, reason: str = "") -> None:
        """Send the queued messages, then a CLOSE frame. A code that must not be sent is replaced by 1011.

        For STATE_GAP with `may_reset`, the handler sees the same end of this connection, and then a new one on the same socket.
        """
        if code == CloseCode.STATE_GAP and self._can_reset() and self._transition(ConnectionEvent.RESET):
            self._close_code = code
            self._table.loop.call_soon(self._finish_reset, reason)
        elif self._transition(ConnectionEvent.CLOSE):
            self._send_close(code if is_sendable(code) else CloseCode.INTERNAL_ERROR, reason)
            self._report_end_soon()

    async def receive(self) -> bytes | None:
        """Return the next message, or None after the connection has ended and all messages were returned.

        Only for a gateway without a handler (see ClientGateway.accept). Reading from the socket stops while the inbox is full.
        """
        if self.inbox is None:
            raise RuntimeError("receive() is for a ClientGateway without a handler")
        return await self.inbox.get()

    # --- what the gateway calls ---

    @property
    def is_secure(self) -> bool:
        """Whether the connection uses TLS."""
        return self.descriptor < 0

    @property
    def keepalive_seconds(self) -> float:
        """Interval between two keepalive checks, in seconds."""
        return self._table.keepalive_seconds

    @property
    def queued_bytes(self) -> int:
        """Number of bytes waiting to be sent, in the send queue and in the transport."""
        return self.waiting_bytes + (self._transport.get_write_buffer_size() if self._is_transport_blocked else 0)

    def attach(self, descriptor: int) -> FrameReader:
        """Take over the socket after the handshake, and return the reader, which must be fed with data that followed the request.

        `descriptor` is the socket's file descriptor, or negative with TLS, so that no plaintext can be written to it.
        """
        self.descriptor = descriptor
        self.tls = native_tls(self._transport)
        table = self._table
        # With these limits, `_is_transport_blocked` tells whether the transport buffers anything. The TLS transport of asyncio
        # pauses when its buffer reaches the limit, so a limit of 0 would pause an empty one.
        self._transport.set_write_buffer_limits(high=0 if descriptor >= 0 else 1, low=0)
        self._transport.set_protocol(self._reader)
        table.add(self, min(self._next_keepalive, self._auth_deadline))
        return self._reader

    def adopt(self, descriptor: int, binary: bool) -> None:
        """Take over a socket from another process that has verified the client's token."""
        self.authenticated = True
        self.attach(descriptor)
        self._reader.restore(binary)

    def hand_over(self, transfer: Callable[..., bool], *, with_tls: bool = False) -> bool:
        """Hand the socket over to another process by calling `transfer(descriptor)`. Return False if the socket must stay.

        A socket must stay if this process has state that cannot be transferred: unhandled or unsent data, or TLS.
        `with_tls` lets a worker's socket with TLS 1.3 move, too, by calling `transfer(descriptor, TLS state)`.
        """
        tls = self.tls if with_tls else None
        if (
            (self.is_secure and tls is None)
            or not self.is_open
            or self.is_slow
            or self._is_reading_paused
            or self.queued_bytes
            or self._transport.get_protocol() is not self._reader
            or not self._reader.is_between_messages
            or (isinstance(self._transport, SocketTransport) and self._transport.has_routine)
            or not (transfer(self.descriptor) if tls is None else tls.move(partial(transfer, tls.descriptor)))
        ):
            return False
        self._transition(ConnectionEvent.HANDOVER)
        # The handler must not see a disconnection, because the client stays connected to the node.
        self._is_end_reported = True
        self._transport.abort()
        return True

    def admit_frame(self, size: int, droppable: bool) -> bool:
        """Return whether a frame may be queued for a lagging client. At the limits, drop the frame or close the connection."""
        if not self.is_open:
            return False
        table = self._table
        settings = table.settings
        if not self._is_transport_blocked:
            self.flush()  # a large queue alone does not mean that the client is slow
        queued = self.queued_bytes
        if queued <= settings.outbox_shed_bytes:
            self._excess_bytes = size if size > settings.outbox_shed_bytes else 0
            return True
        if not self.is_slow:
            self.is_slow = True  # until the queue has shrunk to half of outbox_shed_bytes
            table.counters.slow_readers += 1
            self._transport.pause_reading()
        if droppable:
            table.counters.messages_shed += 1
            return False
        if queued + size <= settings.outbox_close_bytes + self._excess_bytes:
            return True
        self.drop_frames()
        self.close(CloseCode.SLOW_CONSUMER, "the client reads too slowly")
        return False

    def reject_oversized(self) -> None:
        """Fail the connection with code 1009 because a message exceeds the size limit."""
        limit = self._reader.max_message_bytes()
        reason = f"message of more than {limit} bytes"
        if not self.authenticated:
            reason += " before authentication (gateway.max_message_bytes_before_auth)"
            self._table.refusal_log.warn("first message", LONG_TOKEN % limit, self.address, FIRST_MESSAGE)
            self._table.report_refusal(self.address, "too_large", reason)
        else:
            factor = "" if self.message_size_factor == 1 else f"{self.message_size_factor} times "
            reason += f" ({factor}gateway.max_message_bytes)"
        self.fail(CloseCode.TOO_BIG, reason)

    def flush(self) -> None:
        if self.tls is not None:
            is_last_write = self._state is ConnectionState.FLUSHING and self.waiting_bytes <= MAX_CLOSE_FRAME_BYTES
            if is_last_write and not self._is_transport_blocked:
                self._transition(ConnectionEvent.ALL_SENT)
                self._close_our_half(self.take_frames())
                return
            self.tls.send_pending()
        while self.waiting_bytes and not self._is_transport_blocked:
            self.write(self.take_frames())
        if self.is_open or self.waiting_bytes or self._is_transport_blocked:
            return
        if self._transition(ConnectionEvent.ALL_SENT):
            self._close_our_half()

    def write(self, piece: bytes) -> None:
        """Send data that a direct write to the socket could not send. The asyncio transport buffers the data."""
        try:
            self._transport.write(piece)
        except RuntimeError:  # the transport was closed by asyncio, and `clean_up` will follow
            self.drop_frames()

    def abort(self) -> None:
        """Close the socket immediately, without a closing handshake."""
        self.is_clear = False
        self._transport.abort()

    def handle_deadline(self, now: float) -> float | None:
        """Handle the deadline that the TimerWheel reports: end of the closing handshake, missing token, or silent client."""
        if not self.is_open:
            self.abort()
            return None
        if not self.authenticated and now >= self._auth_deadline:
            seconds = self._table.settings.handshake_seconds
            if not self._is_reading_paused or self.inbox is not None:
                self.close(CloseCode.BAD_TOKEN, f"no token within {seconds:g} s")
                return None
            self._auth_deadline = now + seconds  # the token may be in a message that this node has not handled yet
        if now >= self._next_keepalive:
            self._next_keepalive = now + self.keepalive_seconds
            if not self._is_established and self.authenticated and self._reader.is_binary_known:
                self._is_established = True  # not at the start, so that the set-up of a call neither waits nor pays
                self.set_keepalives(self.accepts_keepalives)
                self.defer_routine()
            is_alive = self._reader.take_activity() or self._is_reading_paused
            self._silent_checks = 0 if is_alive else self._silent_checks + 1
            match keepalive_action(self._silent_checks):
                case KeepaliveAction.PING:
                    self._ping(is_urgent=False)
                case KeepaliveAction.CLOSE:
                    self.close(CloseCode.NO_PONG, "no data received for 2.5 ping intervals")
                    return None
        return self._next_keepalive if self.authenticated else min(self._next_keepalive, self._auth_deadline)

    def defer_routine(self) -> None:
        """Let the client's heartbeats, pings and reports wait for the tick, whenever the gateway has many connections."""
        if isinstance(self._transport, SocketTransport):
            self._transport.defers_routine = True

    def pause_reading(self) -> None:
        """Stop reading from the socket, because earlier messages still wait or the node recovers from a stall."""
        if self.is_open:
            self._is_reading_paused = True
            self._transport.pause_reading()

    def resume_reading(self) -> None:
        if self._is_reading_paused:
            self._is_reading_paused = False
            if not self.is_slow:
                self._transport.resume_reading()

    # --- what the transport calls ---

    def pause_writing(self) -> None:
        self._is_transport_blocked = True
        self.is_clear = False

    def resume_writing(self) -> None:
        self._is_transport_blocked = False
        self.is_clear = self.is_open and not self._transport.is_closing()
        if self._state is not ConnectionState.CLOSED:
            self._reader.record_activity()  # the peer has acknowledged bytes, so it is alive
            self.flush()
            if self.is_slow and self.queued_bytes <= self._table.settings.outbox_shed_bytes // 2:
                self.is_slow = False
                self._excess_bytes = 0
                if not self._is_reading_paused:
                    self._transport.resume_reading()

    def clean_up(self) -> None:
        """Clean up after the socket was closed for any reason."""
        if self.is_open:
            self._table.counters.count_close(ABNORMAL)
        self._transition(ConnectionEvent.LOSS)
        self.drop_frames()
        self._table.remove(self)
        self._report_end()
        self._reader.release()
        del self._reader

    # --- what the frame reader calls ---

    def deliver(self, messages: list[bytes]) -> None:
        """Pass the messages of one read to the gateway's handler."""
        self._table.deliver(self, messages)

    def peer_closed(self, close: CloseFrame) -> None:
        self._transition(ConnectionEvent.PEER_CLOSE)
        self._send_close(close.code)  # reply with the same code (§ 5.5.1)
        self._report_end()

    def pong_received(self) -> None:
        """Handle a PONG frame. Does nothing, unless a subclass overrides it."""

    def close_acknowledged(self) -> None:
        """Close the socket after the peer has answered our CLOSE frame. The peer sends nothing more (§ 5.5.1)."""
        self._transition(ConnectionEvent.PEER_CLOSE)
        if not (self.waiting_bytes or self._is_transport_blocked) and self._transition(ConnectionEvent.ALL_SENT):
            self._transport.close()

    def fail(self, code: CloseCode, reason: str) -> None:
        """Close the connection after a protocol error, and ignore further data from the peer (§ 7.1.7)."""
        was_open = self.is_open
        self._transition(ConnectionEvent.FAILURE)
        if was_open:
            self._send_close(code, reason)
            self._report_end_soon()

    # --- closing ---

    def _transition(self, event: ConnectionEvent) -> bool:
        """Enter the next state. Return False if the event has no effect in the current one."""
        state = TRANSITIONS[self._state].get(event)
        if state is None:
            return False
        was_paused = self.is_slow or self._is_reading_paused
        self._state = state
        self.is_open = self.is_clear = self.is_slow = self._is_reading_paused = False
        self.fast_path = None
        self.set_keepalives(False)
        if state is ConnectionState.FLUSHING:
            self._transport.set_protocol(DiscardProtocol(self, self._table.scratch))
            self.flush_soon()
        if was_paused and state is not ConnectionState.CLOSED:
            self._transport.resume_reading()  # to see the peer's CLOSE frame, or the end of its data
        return True

    def _can_reset(self) -> bool:
        """Return whether the socket is worth keeping, and all data that was read from it has been parsed."""
        table = self._table
        if not (self.may_reset and self.is_open) or table.draining or table.closing:
            return False
        return self._reader not in table.deferred_data

    def _finish_reset(self, reason: str) -> None:
        """Pass the socket to a new connection, so that late replies and events for this one go nowhere, as after a close."""
        self._report_end()
        if self._transport.is_closing() or not self._transition(ConnectionEvent.HANDOVER):
            return
        table = self._table
        successor = WebSocketConnection(table, self._transport, self.address, self.bearer, self.host)
        successor.is_local, successor.binary, successor.anonymous = self.is_local, self.binary, self.anonymous
        successor.may_reset = successor.accepts_keepalives = True
        successor.descriptor, successor.tls = self.descriptor, self.tls
        successor._reader.continue_after(self._reader)
        del self._reader
        self._transport.set_protocol(successor._reader)
        table.replace(self, successor, min(successor._next_keepalive, successor._auth_deadline))
        if self._is_transport_blocked:
            successor.pause_writing()
        while self.waiting_bytes:
            successor.push_frame(self.take_frames())
        successor._notify(RESET_METHOD, reason=reason)
        table.report_start(successor)

    def _notify(self, method: str, **params: object) -> None:
        encode = msgspec.msgpack.encode if self.binary else msgspec.json.encode
        notification = encode({"jsonrpc": "2.0", "method": method, "params": params})
        self.push_frame(data_frame(BINARY if self.binary else TEXT, notification))

    def _send_close(self, code: int, reason: str = "") -> None:
        """Queue the CLOSE frame, and limit the time of the closing handshake."""
        table = self._table
        self._close_code = code
        table.counters.count_close(code)
        if code in (CloseCode.TOO_BIG, CloseCode.RATE_LIMITED) and self.authenticated:
            table.limit_log.warn(str(code), reason, self.address, LIMIT_EXCEEDED)
        if self.may_reset and self.authenticated and (code >= CloseCode.BAD_TOKEN or 1002 <= code <= CloseCode.TOO_BIG):
            self._notify(CLOSING_METHOD, code=code, reason=reason)
        self.push_frame(close_frame(code, reason))
        table.wheel.set(self, table.clock() + table.close_seconds)

    def _close_our_half(self, last_frames: bytes = b"") -> None:
        """Close the sending direction after everything was sent. With TLS, `last_frames` share one write with close_notify.

        If the peer still sends data, closing the socket makes the kernel send a reset, which can overtake our CLOSE frame.
        Therefore close only our half, and discard incoming data for `linger_seconds`.
        """
        try:
            if self.tls is not None:
                self.tls.write_eof(last_frames)
            elif self._transport.can_write_eof():
                self._transport.write_eof()
            else:
                self._transport.close()
        except OSError:  # asyncio's own event loop raises this if the peer has already disconnected
            self.abort()
        if not (last_frames and self._is_transport_blocked):  # unsent frames keep the deadline of the closing handshake
            self._table.wheel.set(self, self._table.clock() + self._table.linger_seconds)

    def _report_end_soon(self) -> None:
        """Call the handler's `disconnected` in the next turn of the event loop, because the caller may be the handler itself."""
        self._table.loop.call_soon(self._report_end)

    def _report_end(self) -> None:
        if not self._is_end_reported:
            self._is_end_reported = True
            self._table.report_end(self, self._close_code)

    def _ping(self, *, is_urgent: bool = True) -> None:
        """Send a ping. A pong repeats its payload, and only an empty pong may wait for the tick."""
        self._reader.awaits_pong = True
        self._table.counters.pings_out += 1
        self.push_frame(control_frame(PING, b"?" if is_urgent else b""))


def encode_dict(connection: Connection, message: object) -> bytes:
    """Return a dict in the encoding of a connection, JSON or MessagePack. Raise TypeError for anything else."""
    if not isinstance(message, dict):
        raise TypeError(f"a message is bytes, a string or a dict, not {type(message).__name__}")
    return msgspec.msgpack.encode(message) if connection.binary else msgspec.json.encode(message)
