"""Socketless client of the signaling protocol, through which the WHIP and LiveKit adapters (doors) act inside the node."""

import asyncio
import logging
from collections.abc import Callable, Coroutine
from typing import Any, Final, Self

import msgspec
from msgspec import Raw, Struct

from palaver.base.tasks import TaskSet
from palaver.errors import PalaverError
from palaver.gateway import ClientGateway
from palaver.native import Outbox
from palaver.protocol import events
from palaver.protocol.close_codes import CloseCode
from palaver.protocol.codec import BINARY, MSGPACK, data_frame, payload_of, split_frames
from palaver.protocol.methods.session import Empty, Heartbeat, Join, JoinResult, Leave, Resume
from palaver.protocol.types import Params
from palaver.signaling.ports import GOING_AWAY, SOCKET_LOST, Connection, FastPathHandler

log = logging.getLogger(__name__)

REPLY_SECONDS: Final = 15.0
"""Timeout for a reply, in seconds. Longer than the node's own timeouts, such as media.answer_seconds by default."""
BUSY_ATTEMPTS: Final = 4
"""Number of times that a participant's request is sent to a busy node. LiveKit's SDKs cannot be told to repeat an offer."""


class RequestRefused(PalaverError):
    """Error reply to a request. `reason` is the protocol's error code, such as `not_found`."""

    def __init__(self, message: str, reason: str, data: dict[str, Any] | None = None) -> None:
        super().__init__(message)
        self.reason = reason
        self.data = data or {}


class RequestRefusedAsBusy(RequestRefused):
    """Refusal by an overloaded node, which asks for the same request again after `retry_seconds`."""

    def __init__(self, message: str, retry_seconds: float) -> None:
        super().__init__(message, "unavailable")
        self.retry_seconds = retry_seconds


class _Error(Struct):
    message: str
    data: dict[str, Any] = {}


class _ReplyOrEvent(Struct):
    """Decoded JSON-RPC message from the node. An event has a `method`, a reply has an `id`."""

    id: int | None = None
    method: str = ""
    params: Raw = Raw(b"\x80")
    result: Raw = Raw(b"\x80")
    error: _Error | None = None


class _EventSeqField(Struct):
    """Parameters of an event, reduced to the event's sequence number in the room's log."""

    seq: int = 0


_decode: Final = msgspec.msgpack.Decoder(_ReplyOrEvent).decode
_decode_sequence: Final = msgspec.msgpack.Decoder(_EventSeqField).decode
_encode: Final = msgspec.msgpack.Encoder().encode

EVENTS: Final = {event.method: event for event in events.Event.__subclasses__()}
"""Event classes by method name. Subclasses of an event share its name and are decoded as the base class."""


class _ReplyDeadline:
    """Entry of the gateway's timer wheel that fails a request without a reply. Cheaper than a timer of the event loop."""

    __slots__ = ("_method", "_reply", "wheel_slot")

    def __init__(self, method: str, reply: asyncio.Future[Raw]) -> None:
        self._method = method
        self._reply = reply
        self.wheel_slot = -1

    def handle_deadline(self, now: float) -> None:
        if not self._reply.done():
            self._reply.set_exception(
                RequestRefused(f"no reply to {self._method} within {REPLY_SECONDS:g} s", "timeout")
            )


class ClientEventListener:
    """Receiver of the events of an InProcessClient. Calls come from the event loop, never from within a call to the client."""

    def on_event(self, event: events.Event) -> None:
        """Handle an event of the room. Does nothing by default."""

    def on_close(self, code: int, reason: str) -> None:
        """Handle the end of the connection, after all events. `code` is a close code of the protocol."""


class BackgroundTasks:
    """Tasks that a protocol adapter runs for one client. A refused request or a lost connection ends a task quietly."""

    def __init__(self, name: str) -> None:
        self._name = name
        self._tasks = TaskSet()

    def start(self, work: Coroutine[Any, Any, object]) -> asyncio.Task[None]:
        task = self._tasks.start(self._run(work), self._name)
        task.add_done_callback(lambda _: work.close())  # a task that is cancelled before its start never awaits `work`
        return task

    def cancel(self) -> None:
        for task in self._tasks:
            task.cancel()

    async def _run(self, work: Coroutine[Any, Any, object]) -> None:
        try:
            await work
        except (ConnectionError, RequestRefused) as error:
            log.debug("a task of the %s has ended early: %s", self._name, error)


class InProcessClient(Outbox):
    """Signaling connection without a socket, through which a protocol adapter (door) acts for one WHIP or LiveKit client.

    The class implements signaling's Connection, so the rules, limits and forwarding to other nodes are those of a WebSocket
    client. The gateway counts the connection, and closes it during a drain.

    Send requests with `call`, enter a room with `join`, and end with `leave` or `disconnect`.
    """

    __slots__ = (
        "_can_resume",
        "_closing",
        "_deferred",
        "_gateway",
        "_last_id",
        "_listener",
        "_pending",
        "_ping_seconds",
        "acknowledged_seq",
        "address",
        "authenticated",
        "bearer",
        "fast_path",
        "host",
        "id",
        "is_open",
        "resume_point",
        "wheel_slot",
    )

    def __new__(cls, gateway: ClientGateway, *_: object, **__: object) -> Self:
        return super().__new__(cls, gateway.table.outboxes)

    def __init__(
        self,
        gateway: ClientGateway,
        listener: ClientEventListener,
        address: str,
        host: str,
        *,
        can_resume: bool = True,
        register: Callable[[Connection], None] | None = None,
    ) -> None:
        """Connect to the node with the external client's IP address, and the host name that the client has used.

        `can_resume` is whether the external client's protocol can resume a session on another connection. `register` replaces
        the call that makes the connection known to signaling, to attach the connection to an existing session.
        """
        table = gateway.table
        self.id = table.next_id()
        self.address = address
        self.host = host
        self.binary = True
        self.bearer: str | None = None
        self.authenticated = False
        self.fast_path: FastPathHandler | None = None
        self.is_open = True
        self.acknowledged_seq: int | None = None
        """Sequence number up to which heartbeats acknowledge the room's events, or None for all delivered events.

        The room keeps unacknowledged events for a resume, so an adapter sets the number from which its client would resume.
        """
        self.wheel_slot = -1
        self._can_resume = can_resume
        self._gateway = gateway
        self._listener = listener
        self._last_id = 0
        self._pending: dict[int, asyncio.Future[Raw]] = {}
        self._deferred: list[bytes] = []
        """Encoded requests that are deferred until the node has caught up after a stall of its process."""
        self._closing: tuple[int, str] | None = None
        self._ping_seconds = 0.0
        self.resume_point: Resume | None = None
        """Resume ticket and last event sequence number, with which a later join resumes the session. None before a join."""
        table.add(self, table.clock() + table.settings.handshake_seconds)
        (register or table.handler.connected)(self)

    # --- for the protocol adapter ---

    async def call[R](self, method: str, params: Params, result: type[R], *, attempts: int = BUSY_ATTEMPTS) -> R:
        """Send a request and return its result. Raise RequestRefused, also if the connection ends before the reply.

        The request is sent up to `attempts` times while the node is busy.
        """
        for _ in range(attempts - 1):
            try:
                return await self._call_once(method, params, result)
            except RequestRefusedAsBusy as refusal:
                await asyncio.sleep(refusal.retry_seconds)
        return await self._call_once(method, params, result)

    async def _call_once[R](self, method: str, params: Params, result: type[R]) -> R:
        if not self.is_open:
            raise RequestRefused("the connection is closed", "unavailable")
        table, id = self._gateway.table, self._last_id + 1
        reply = self._pending[id] = table.loop.create_future()
        deadline = _ReplyDeadline(method, reply)
        table.wheel.set(deadline, table.clock() + REPLY_SECONDS)
        try:
            self._send(method, params)
            return msgspec.msgpack.decode(await reply, type=result)
        finally:
            table.wheel.discard(deadline)
            del self._pending[id]

    async def try_call[R](self, method: str, params: Params, result: type[R]) -> R | None:
        """Send a request and return its result, or None if the request is refused."""
        try:
            return await self.call(method, params, result)
        except RequestRefused as error:
            log.debug("the request %s of a WHIP or LiveKit client was refused: %s", method, error)
            return None

    async def join(self, params: Join) -> JoinResult:
        """Join a room, and start the heartbeats that keep the session alive. Raise RequestRefusedAsBusy after one wait."""
        joined = await self._call_once("join", params, JoinResult)
        self.resume_point = Resume(joined.session.ticket, joined.seq, joined.room.epoch)
        self._ping_seconds = joined.session.ping_ms / 1000
        table = self._gateway.table
        if self.is_open:
            table.wheel.set(self, table.clock() + self._ping_seconds)
        return joined

    async def leave(self, *, may_return: bool = False) -> None:
        """Leave the room and disconnect. Has no effect on a closed connection."""
        if self.is_open:
            await self.try_call("leave", Leave(may_return=may_return), Empty)
            self.disconnect(CloseCode.NORMAL)

    def disconnect(self, code: int = SOCKET_LOST) -> None:
        """Close the connection from the client's side. With SOCKET_LOST, the session stays resumable if `can_resume` was set."""
        if self.is_open:
            self._end(code, "")
            self.drop_frames()

    # --- signaling's Connection ---

    def send(self, message: bytes, droppable: bool = False) -> bool:
        return self.send_frame(data_frame(BINARY, message), droppable)

    def close(self, code: int, reason: str = "") -> None:
        if self.is_open:
            self._end(code, reason)

    # --- for the gateway ---

    @property
    def queued_bytes(self) -> int:
        return self.waiting_bytes

    def admit_frame(self, size: int, droppable: bool) -> bool:
        return self.is_open and not (droppable and self.is_slow)

    def flush(self) -> None:
        """Deliver all queued replies and events. If the connection has closed, then fail pending requests and call `on_close`."""
        while self.waiting_bytes:
            for frame in split_frames(self.take_frames()):
                try:
                    self._receive(payload_of(frame))
                except Exception:  # the other replies and events must still arrive
                    self._gateway.table.log_exception("a door could not handle an event for connection %d", self.id)
        if self._closing is not None:
            (code, reason), self._closing = self._closing, None
            for reply in self._pending.values():
                if not reply.done():
                    reply.set_exception(RequestRefused(reason or "the connection has ended", "unavailable"))
            self._listener.on_close(code, reason)

    def write(self, piece: bytes) -> None:
        """Do nothing. Outbox requires this method, but calls it only for connections with a socket."""

    def abort(self) -> None:
        self.close(CloseCode.SHUTDOWN, "the node shuts down")

    def handle_deadline(self, now: float) -> float | None:
        """Send a heartbeat and return the next deadline, or close the connection if it has not joined a room in time."""
        if self.resume_point is None:
            if self.authenticated and self._pending:  # the join waits at a busy node, for at most REPLY_SECONDS
                return now + self._gateway.table.settings.handshake_seconds
            self.close(CloseCode.BAD_TOKEN, "no join in time")
            return None
        seen = self.resume_point.last_seq if self.acknowledged_seq is None else self.acknowledged_seq
        self._send("heartbeat", Heartbeat(t=now, seq_seen=seen))
        return now + self._ping_seconds

    def feed_deferred(self, data: bytes) -> None:
        """Submit the requests that were deferred while the node caught up after a stall. `data` is unused."""
        requests, self._deferred = self._deferred, []
        if self.is_open:
            self._gateway.handle_message(self, requests)

    # --- details ---

    def _send(self, method: str, params: Params) -> None:
        self._last_id += 1
        request = {"jsonrpc": "2.0", "id": self._last_id, "method": method, "params": params}
        table = self._gateway.table
        if table.may_read is not None and not table.may_read():
            self._deferred.append(_encode(request))
            table.deferred_data[self] = b""
        else:
            self._gateway.handle_message(self, [_encode(request)])

    def _receive(self, message: bytes) -> None:
        incoming = _decode(message)
        if incoming.method:
            if self.resume_point is not None:
                self.resume_point.last_seq = _decode_sequence(incoming.params).seq or self.resume_point.last_seq
            event = EVENTS.get(incoming.method)
            if event is not None:
                self._listener.on_event(MSGPACK.decode_event(event, bytes(incoming.params)))
            return
        reply = self._pending.get(incoming.id or 0)
        if reply is None or reply.done():
            return
        if (error := incoming.error) is None:
            reply.set_result(incoming.result)
        elif error.data.get("busy"):
            reply.set_exception(RequestRefusedAsBusy(error.message, error.data.get("afterMs", 0) / 1000))
        else:
            reply.set_exception(RequestRefused(error.message, str(error.data.get("reason", "")), error.data))

    def _end(self, code: int, reason: str) -> None:
        self.is_open = self.is_clear = False
        self.fast_path = None
        self._closing = code, reason
        table = self._gateway.table
        table.counters.count_close(code)
        table.remove(self)
        end = code if self._can_resume else GOING_AWAY
        table.loop.call_soon(table.report_end, self, end)  # the caller may be the handler itself
        self.flush_soon()
