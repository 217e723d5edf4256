"""Checks that every request of another protocol (door) passes before its handler runs, and bounded access to its data."""

import asyncio
import math
from collections.abc import AsyncIterator, Awaitable, Callable, Iterable, Iterator
from contextlib import contextmanager
from functools import partial
from http import HTTPStatus
from typing import Final, NamedTuple, cast

from aiohttp import web
from aiohttp.http import HttpProcessingError

from palaver.base.net.turn_share import TurnShare
from palaver.doors.client import ClientEventListener, InProcessClient, RequestRefused, RequestRefusedAsBusy
from palaver.doors.entrance import Entrance, HttpEntrance, HttpError, SocketEntrance
from palaver.doors.http_connection import SERVER, DoorHttpConnection
from palaver.doors.requests import RequestHead
from palaver.doors.websocket import DoorWebSocket, PendingSocket, new_socket_table
from palaver.gateway import ClientGateway
from palaver.gateway.handshake import AcceptedUpgrade, Request, host_name, origin_refusal, upgrade_refusal
from palaver.gateway.refusal import HttpRefusal
from palaver.gateway.upgrade import DOOR_SECONDS, availability_refusal, record_refusal
from palaver.protocol.compression import ENCODING_RULE, ENCODINGS, decompress
from palaver.protocol.errors import ProtocolError
from palaver.rooms.rights import Claims
from palaver.signaling.admission import RequestBudget
from palaver.signaling.plane import SignalingPlane

SMALL_BODY_BYTES: Final = 16 * 1024
"""Size of a request body that counts against no byte rate limit, in bytes: the SDP offer of a browser. Requests without a token
may have no more."""
CHUNK_OVERHEAD_BYTES: Final = 2048
"""Size that the headers of a body's chunks may have together, in bytes, beyond 1/32 of the body. Each chunk costs about 10 µs."""
RETRY_SECONDS: Final = 5
"""Value of the header Retry-After if a node is full or a client exceeds a rate limit, in seconds."""
CLOSE_SECONDS: Final = 1.0
"""Time that WebSockets have for their closing handshakes when the node closes, in seconds."""
WAITING_SECONDS: Final = 1.0
"""Time after which a client whose join waits no longer counts as an unfinished handshake, in seconds. A crowd of waiting clients
would otherwise reach gateway.max_half_open, and keep resuming clients out."""
REPLY_SHARE_SECONDS: Final = 0.012
"""Time of each turn of the event loop for building long replies, in seconds. A busy node has few turns before a request times
out, and the doors' other requests must keep their own share."""
REPLY_SECONDS: Final = DOOR_SECONDS - 2.0
"""Time in which the reply to an HTTP request must be ready, in seconds. The gateway closes the socket at DOOR_SECONDS."""
_RETRYABLE: Final = (HTTPStatus.SERVICE_UNAVAILABLE, HTTPStatus.TOO_MANY_REQUESTS)


class _Caller(NamedTuple):
    """Sender of an admitted request."""

    address: str
    token: str
    claims: Claims | None
    budget: RequestBudget


class EntranceGuard:
    """Admission of requests at all entrances of the doors. Call `start` first, and await `close`.

    A request waits for its share of a turn, newcomers last; the gateway's limits for unfinished handshakes bound that queue. Then
    the guard checks, in this order: the origin, the node's capacity, the token with its revocations, and the rate limits. The
    data behind the head is not parsed until the handler asks for the body or the WebSocket.
    """

    def __init__(
        self,
        gateway: ClientGateway,
        plane: SignalingPlane,
        *,
        checks_origins: bool,
        early_refusal: Callable[[RequestHead], web.Response | None],
    ) -> None:
        """Create the guard. `early_refusal` returns the response for a request that is refused before all checks, or None."""
        self.gateway = gateway
        self.plane = plane
        self.turns = TurnShare()
        self.reply_turns = TurnShare(seconds=REPLY_SHARE_SECONDS)
        self.sockets = new_socket_table(gateway.table)
        self._checks_origins = checks_origins
        self._early_refusal = early_refusal
        self._tasks: set[asyncio.Task[None]] = set()
        """Tasks that serve WebSockets."""

    def start(self) -> None:
        self.sockets.start()

    async def close(self) -> None:
        """Close the remaining WebSockets, and end their handlers."""
        await self.sockets.wait_until_empty(CLOSE_SECONDS)
        self.sockets.abort_all()
        for task in self._tasks:
            task.cancel()
        await asyncio.gather(*self._tasks, return_exceptions=True)
        await self.sockets.wait_until_empty(CLOSE_SECONDS)  # an aborted socket cancels its timers in the next turn
        self.sockets.stop()

    async def serve_http(self, entrance: HttpEntrance, request: web.Request) -> web.Response:
        """Admit an HTTP request, and return the response of the entrance's handler or a refusal."""
        head, deadline = _head_of(request), self.sockets.loop.time() + REPLY_SECONDS
        new_request = partial(AdmittedHttpRequest, self, head, request, deadline)
        return await self._serve(entrance, head, new_request, entrance.handler)

    def serve_socket(self, entrance: SocketEntrance, head: RequestHead, pending: PendingSocket) -> None:
        """Start a task that admits a request for a WebSocket and runs the entrance's handler, or sends a refusal."""

        async def serve() -> None:
            try:
                refusal = await self._serve(
                    entrance, head, partial(AdmittedUpgrade, self, head, entrance, pending), entrance.handler
                )
                if refusal is not None:
                    pending.refuse(_encode_response(refusal))
            finally:
                self._tasks.discard(task)

        task = self.sockets.loop.create_task(serve(), name="WebSocket of a door")
        self._tasks.add(task)

    async def _serve[A: AdmittedRequest, R](
        self,
        entrance: Entrance,
        head: RequestHead,
        new_request: Callable[[_Caller], A],
        handler: Callable[[A], Awaitable[R]],
    ) -> R | web.Response:
        """Admit a request and return the result of its handler. Return any failure in the error format of the entrance."""
        admitted, retry_seconds = None, RETRY_SECONDS
        try:
            if (refusal := self._early_refusal(head)) is not None:
                return refusal
            await self.turns.wait(rank=int(entrance.is_newcomer(head)))
            admitted = new_request(await self._admit(entrance, head))
            return await handler(admitted)
        except HttpError as error:
            status, message = error.status, str(error)
        except (RequestRefused, ProtocolError) as error:
            status, message = entrance.statuses.get(error.reason, HTTPStatus.BAD_REQUEST), str(error)
            if isinstance(error, RequestRefusedAsBusy):
                retry_seconds = math.ceil(error.retry_seconds)
        except ConnectionError:
            status, message = HTTPStatus.BAD_REQUEST, "the connection has ended"
        except Exception:
            caller = None if admitted is None else admitted.log_fields
            self.gateway.table.log_exception("the handler of a door failed", extra=caller)
            status, message = HTTPStatus.INTERNAL_SERVER_ERROR, "internal error"
        finally:
            if admitted is not None:
                admitted.finish()
        response = entrance.error_response(status, message)
        if status in _RETRYABLE:
            response.headers["Retry-After"] = str(retry_seconds)
        return response

    async def _admit(self, entrance: Entrance, head: RequestHead) -> _Caller:
        gateway, headers = self.gateway, head.headers
        address = gateway.client_address(head.peer, headers.all("x-forwarded-for"))
        if self._checks_origins and not self._is_anonymous(entrance, head):
            self.refuse_if(origin_refusal(headers, headers.all("origin"), gateway.policy), head, address)
        if entrance.needs_capacity:
            self.refuse_if(gateway.capacity_refusal(address), head, address)
        elif head.method != "OPTIONS":  # a browser would hide the refusal of the request that follows a preflight
            self.refuse_if(availability_refusal(gateway.table), head, address)
        token = entrance.token_of(head) if entrance.holder else ""
        claims = await self._verify(entrance, token, address) if entrance.holder else None
        budget = self.plane.admission.new_budget(address, claims)
        self.plane.admission.charge_request(budget, 0, gateway.table.clock())
        return _Caller(address, token, claims, budget)

    def _is_anonymous(self, entrance: Entrance, head: RequestHead) -> bool:
        is_candidate = entrance.admits_anonymous and not entrance.token_of(head)
        return is_candidate and self.plane.anonymous.allows_origin(head.headers.all("origin"))

    def refuse_if(self, refusal: HttpRefusal | None, head: RequestHead, address: str) -> None:
        """Raise HttpError for a refusal by one of the gateway's rules, and report it as the gateway does. Ignore None."""
        if refusal is not None:
            record_refusal(self.gateway.table, refusal, head.peer, address)
            raise HttpError(refusal.status, refusal.reason)

    async def _verify(self, entrance: Entrance, token: str, address: str) -> Claims:
        if not token:
            raise HttpError(HTTPStatus.UNAUTHORIZED, "a token is missing: add the header Authorization: Bearer <token>")
        return await self.plane.auth.verify_at_door(token, address, is_server=entrance.holder == "server")


class AdmittedRequest:
    """Request that has passed the guard. The body or the WebSocket is available only through a subclass, within the limits."""

    def __init__(
        self, guard: EntranceGuard, head: RequestHead, connection: DoorHttpConnection | PendingSocket, caller: _Caller
    ) -> None:
        self.head = head
        self.address = caller.address
        """IP address of the client. X-Forwarded-For counts only in requests from gateway.trusted_proxies."""
        self.host = host_name(head.header("x-forwarded-host").partition(",")[0]) or host_name(head.header("host")) or ""
        """Host that the client connected to, without the port, or an empty string if the Host header is invalid."""
        self.token = caller.token
        self._guard = guard
        self._connection = connection
        self._claims = caller.claims
        self._budget = caller.budget

    @property
    def claims(self) -> Claims:
        """Claims of the verified token."""
        assert self._claims is not None, "the entrance needs a token"
        return self._claims

    @property
    def log_fields(self) -> dict[str, str]:
        """Fields that name the caller in a log record."""
        if self._claims is None:
            return {"client": self.address}
        return {"client": self.address, "identity": self._claims.identity, "issuer": self._claims.key_id}

    def connect(self, listener: ClientEventListener, *, can_resume: bool = True) -> InProcessClient:
        """Open a signaling connection on behalf of the client. `can_resume`: its protocol can resume a session.

        Raise ConnectionError if the client has gone, and HttpError if a request for a WebSocket is no valid upgrade.
        """
        self._check_client()
        return InProcessClient(self._guard.gateway, listener, self.address, self.host, can_resume=can_resume)

    def _check_client(self) -> None:
        """Raise ConnectionError if the client has gone.

        After a stall of this node, the client may have joined at another one. Its earlier request must not replace that session.
        """
        if self._connection.is_abandoned:
            raise ConnectionResetError("the connection has ended")

    @contextmanager
    def joining(self, client: InProcessClient) -> Iterator[None]:
        """Disconnect `client` if the external client gives up during the block. Raise ConnectionError if it has gone already.

        A join can wait for seconds. Its client or a proxy may then try another node, whose session the join must not replace.
        """
        timer = asyncio.get_running_loop().call_later(WAITING_SECONDS, self.release)
        try:
            with self._connection.watch_for_close(client.disconnect):
                yield
        finally:
            timer.cancel()

    def charge_items(self, items: int) -> None:
        """Charge the fields of a parsed message, or other items of work, to the caller's rate limit."""
        self._guard.plane.admission.charge_items(self._budget, items)

    def refund_bytes(self, size: int) -> None:
        """Take back the charge for bytes of a WebSocket message that are passed on to signaling, which charges them itself."""
        self._guard.plane.admission.refund_bytes(self._budget, size)

    async def wait_for_turn(self) -> None:
        """Let other clients run if the doors have used up their share of this turn. For loops over many items."""
        await self._guard.turns.wait()

    async def in_turns[T](self, items: Iterable[T]) -> AsyncIterator[T]:
        """Yield the items of a long reply, and let other clients run whenever replies have used up their share of a turn."""
        for item in items:
            await self._guard.reply_turns.wait()
            yield item

    def release(self) -> None:
        """Stop counting the connection as an unfinished handshake. The gateway counts the client's InProcessClient instead."""
        self._connection.release()

    def finish(self) -> None:
        """Free what the request holds, after its handler has returned. Does nothing, unless a subclass overrides it."""


class AdmittedHttpRequest(AdmittedRequest):
    """Admitted request at an HttpEntrance."""

    _connection: DoorHttpConnection

    def __init__(
        self, guard: EntranceGuard, head: RequestHead, http: web.Request, deadline: float, caller: _Caller
    ) -> None:
        super().__init__(guard, head, cast(DoorHttpConnection, http.protocol), caller)
        self.http = http
        """Request line and headers, as aiohttp presents them."""
        self.deadline = deadline
        """Time of the event loop's clock at which REPLY_SECONDS end."""

    async def read_body(self, max_bytes: int) -> bytes:
        """Return the decompressed body. Raise HttpError if it is too large, too slow or malformed, or ProtocolError."""
        if self._claims is None:
            max_bytes = min(max_bytes, SMALL_BODY_BYTES)
        encoding = self.http.headers.get("Content-Encoding", "identity").lower()
        if encoding not in ENCODINGS:
            raise HttpError(HTTPStatus.UNSUPPORTED_MEDIA_TYPE, ENCODING_RULE)
        if (self.http.content_length or 0) > max_bytes:
            raise _too_large(max_bytes)
        seconds = self._guard.gateway.settings.handshake_seconds
        try:
            async with asyncio.timeout(seconds):
                body = await self._read_raw_body(max_bytes)
        except TimeoutError:
            raise HttpError(HTTPStatus.REQUEST_TIMEOUT, f"the body did not arrive within {seconds:g} s") from None
        except HttpProcessingError, web.RequestPayloadError:
            raise HttpError(HTTPStatus.BAD_REQUEST, "the body is not valid HTTP") from None
        await self.wait_for_turn()
        if encoding != "identity":
            body = decompress(body, encoding, max_bytes)
            self._charge_body(0, len(body))
        return body

    async def _read_raw_body(self, max_bytes: int) -> bytes:
        content, body, received = self.http.content, bytearray(), 0
        step = CHUNK_OVERHEAD_BYTES if self.http.content_length is None else max_bytes
        while not content.at_eof():
            size = await self._connection.feed_parser(step)
            self._charge_body(received, size)
            received += size
            body += content.read_nowait()
            if not content.is_eof() and self._connection.has_further_request:
                raise web.RequestPayloadError
            if len(body) > max_bytes:
                raise _too_large(max_bytes)
            if not content.is_eof() and received - len(body) > CHUNK_OVERHEAD_BYTES + len(body) // 32:
                raise HttpError(HTTPStatus.BAD_REQUEST, "the chunks of the body are too small")
            await self.wait_for_turn()
        return bytes(body)

    def _charge_body(self, offset: int, size: int) -> None:
        if offset + size > SMALL_BODY_BYTES:
            self._guard.plane.admission.charge_body(self._budget, size, self._guard.gateway.table.clock())


class AdmittedUpgrade(AdmittedRequest):
    """Admitted request at a SocketEntrance. Its WebSocket and its timers end when its handler returns."""

    _connection: PendingSocket

    def __init__(
        self, guard: EntranceGuard, head: RequestHead, entrance: Entrance, pending: PendingSocket, caller: _Caller
    ) -> None:
        super().__init__(guard, head, pending, caller)
        self.socket: DoorWebSocket | None = None
        self._entrance = entrance
        self._upgrade_refusal = upgrade_refusal(head.headers, [])
        self._timers: list[asyncio.TimerHandle] = []
        self._is_finished = False

    def accept(self) -> DoorWebSocket:
        """Accept the WebSocket. Raise HttpError if the request is no upgrade, or ConnectionError if the client has gone.

        The socket counts as an unfinished handshake, with the gateway's limits for their number and time, until `release`.
        """
        guard, connection = self._guard, self._connection
        guard.refuse_if(self._upgrade_refusal, self.head, self.address)
        transport, data = connection.detach()
        admission, budget, clock = guard.plane.admission, self._budget, guard.gateway.table.clock
        socket = self.socket = DoorWebSocket(
            guard.sockets,
            transport,
            self.address,
            turns=guard.turns,
            charge=lambda size: admission.charge_request(budget, size, clock()),
            on_lost=connection.release,
        )
        upgrade = AcceptedUpgrade(self.head.header("sec-websocket-key"), None, None, self.address, self.host)
        socket.open(upgrade.response(), data)
        if self._entrance.holder == "server":  # the token of a participant is watched by the participant's session
            socket.watch_token(partial(guard.plane.auth.verify_server, self.token))
        return socket

    def call_later(self, seconds: float, callback: Callable[[], object]) -> asyncio.TimerHandle:
        """Call `callback` after `seconds`, unless the handler has returned by then. No such timer outlasts the node."""

        def expire() -> None:
            timer.cancel()  # marks the timer for removal from the list
            callback()

        timer = self._guard.sockets.loop.call_later(seconds, expire)
        if self._is_finished:
            timer.cancel()
        self._timers = [*(earlier for earlier in self._timers if not earlier.cancelled()), timer]
        return timer

    def finish(self) -> None:
        self._is_finished = True
        for timer in self._timers:
            timer.cancel()
        if self.socket is not None:
            self.socket.close()

    def _check_client(self) -> None:
        """Also raise HttpError if the request is no upgrade, so that such a request joins no room."""
        if self.socket is None:
            super()._check_client()
            self._guard.refuse_if(self._upgrade_refusal, self.head, self.address)


def _head_of(request: web.Request) -> RequestHead:
    fields: dict[str, list[str]] = {}
    for name, value in request.headers.items():
        fields.setdefault(name.lower(), []).append(value)
    headers = Request(request.path, fields)
    return RequestHead(request.method, request.path, request.query, headers, request.match_info, request.remote or "")


def _encode_response(response: web.Response) -> bytes:
    """Return the bytes of a response with a text, after which the connection closes."""
    body = (response.text or "").encode()
    headers = {**response.headers, "Content-Length": len(body), "Server": SERVER, "Connection": "close"}
    lines = "".join(f"{name}: {value}\r\n" for name, value in headers.items())
    return f"HTTP/1.1 {response.status} {response.reason}\r\n{lines}\r\n".encode() + body


def _too_large(max_bytes: int) -> HttpError:
    return HttpError(HTTPStatus.REQUEST_ENTITY_TOO_LARGE, f"the request can have at most {max_bytes} bytes")
