"""HTTP interface of the admin API: authentication, size limits, and streams of server-sent events."""

import asyncio
import hmac
import logging
from collections.abc import AsyncGenerator, Callable
from contextlib import aclosing
from io import BufferedReader
from typing import Any, Final

from aiohttp import web
from aiohttp.typedefs import Handler

from palaver.admin.api import RETRY_SECONDS, AdminApi
from palaver.admin.operation import Operation
from palaver.admin.requests import AdminRequest, AdminResponse, error_response, failure_response
from palaver.protocol.compression import ENCODING_RULE, ENCODINGS, decompress
from palaver.protocol.errors import ExceededLimit, ProtocolError

log = logging.getLogger(__name__)

MAX_BODY_BYTES: Final = 256 * 1024
"""Maximum size of a request body, in bytes, as for WebSocket messages. Fits a room lock that lists all admitted identities."""
BODY_TIMEOUT_SECONDS: Final = 10.0
PREFIX: Final = "/v1/"
MAX_READERS: Final = 32
"""Maximum number of open event streams. Each stream queries the event journal whenever there are new events."""
WRITE_TIMEOUT_SECONDS: Final = 10.0
"""Time for which a write to an event stream may block before the slow client is disconnected, in seconds."""


class EventStreams:
    """Open streams of server-sent events. Limits their number and disconnects clients that read too slowly."""

    def __init__(self) -> None:
        self._timeouts: set[asyncio.Timeout] = set()

    async def send(self, request: web.Request, chunks: AsyncGenerator[bytes]) -> web.StreamResponse:
        """Send chunks until the reader disconnects. Empty chunks only check the connection. Raises ProtocolError rate_limited."""
        if len(self._timeouts) >= MAX_READERS:
            raise ProtocolError(
                "rate_limited",
                f"at most {MAX_READERS} streams can be open at the same time",
                after_ms=10_000,
                limit=ExceededLimit("eventStreams", MAX_READERS),
            )
        headers = {"Content-Type": "text/event-stream", "X-Accel-Buffering": "no"}  # prevents buffering in nginx
        response = web.StreamResponse(headers=headers)
        try:
            async with asyncio.timeout(None) as timeout:
                self._timeouts.add(timeout)
                try:
                    await response.prepare(request)
                    await self._send(request, response, chunks)
                finally:
                    self._timeouts.discard(timeout)
        except TimeoutError, ConnectionResetError:
            pass  # `end` was called, or the reader has disconnected
        except ProtocolError as error:
            log.warning("a stream was closed: %s", error)
        except Exception:
            log.exception("a stream has failed and was closed")
        return response

    async def _send(self, request: web.Request, response: web.StreamResponse, chunks: AsyncGenerator[bytes]) -> None:
        async with aclosing(chunks):
            async for chunk in chunks:
                if request.transport is None or request.transport.is_closing():
                    return
                try:
                    async with asyncio.timeout(WRITE_TIMEOUT_SECONDS):
                        if chunk:
                            await response.write(chunk)
                except TimeoutError:
                    log.info("the client reads events too slowly, and is disconnected")
                    request.transport.abort()
                    return

    def end(self) -> None:
        """End all streams after their current event."""
        now = asyncio.get_running_loop().time()
        for timeout in self._timeouts:
            timeout.reschedule(now)


class AdminHttpHandlers:
    """HTTP handlers for an AdminApi. Every request needs the admin token."""

    def __init__(self, api: AdminApi, token: str, address_of: Callable[[web.Request], str]) -> None:
        """`token` must not be empty. `address_of` returns the client address of a request for log messages."""
        assert token, "the admin API is disabled without a token"
        self._api = api
        self._token = token.encode()
        self._address_of = address_of
        self.unauthorized_requests = {"token_invalid": 0, "unauthenticated": 0}
        """Number of unauthorized requests by reason: a wrong token, or none."""
        self.streams = EventStreams()

    def change_token(self, token: str) -> None:
        """Replace the admin token after a reload, and end the event streams that were opened with the old token."""
        if token.encode() != self._token:
            self._token = token.encode()
            self.streams.end()

    def add_to(self, app: web.Application) -> None:
        """Serve the API in an application that has not started yet."""
        for operation in self._api.operations:
            # By default, aiohttp does not accept braces in a path parameter, not even encoded ones.
            path = operation.path.replace("}", ":[^/]+}")
            app.add_routes([web.route(operation.method, path, self._http_handler(operation))])
        app.middlewares.append(self._refuse_unknown_routes)
        app.on_shutdown.append(self._end_streams)

    async def _end_streams(self, app: web.Application) -> None:
        self.streams.end()

    @web.middleware
    async def _refuse_unknown_routes(self, request: web.Request, handler: Handler) -> web.StreamResponse:
        """Answer unknown paths and methods below PREFIX in JSON, and only to authorized clients."""
        if not request.path.startswith(PREFIX):
            return await handler(request)
        try:
            return await handler(request)
        except web.HTTPMethodNotAllowed as refused:
            error = ProtocolError("method_not_found", "this path does not support the method")
            headers = {"Allow": refused.headers["Allow"]}
        except web.HTTPNotFound:
            error, headers = ProtocolError("not_found"), {}
        try:
            self._authenticate(request)
        except ProtocolError as auth_error:
            return _http_response(error_response(auth_error))
        return _http_response(error_response(error), headers)

    def _http_handler(self, operation: Operation) -> Handler:
        async def serve(request: web.Request) -> web.StreamResponse:
            try:
                self._authenticate(request)
                admin_request = await _read_request(operation, request, self._address_of(request))
                if operation.streams:
                    chunks: Any = operation.handler(self._api.decode(operation, admin_request))
                    return await self.streams.send(request, chunks)
                if operation.result is BufferedReader:
                    self._api.check_available(operation)
                    return web.Response(body=await operation.execute(self._api.decode(operation, admin_request)))
            except Exception as error:
                return _http_response(failure_response(operation, error))
            return _http_response(await self._api.execute(admin_request))

        return serve

    def _authenticate(self, request: web.Request) -> None:
        """Check the admin token. Raises ProtocolError unauthenticated or token_invalid."""
        scheme, _, token = request.headers.get("Authorization", "").partition(" ")
        if scheme.lower() != "bearer" or not token:
            self.unauthorized_requests["unauthenticated"] += 1
            raise ProtocolError("unauthenticated", "send the admin token as Authorization: Bearer …")
        if not hmac.compare_digest(token.strip().encode("utf-8", "surrogateescape"), self._token):
            self.unauthorized_requests["token_invalid"] += 1
            log.warning("a request had a wrong admin token", extra={"client": self._address_of(request)})
            raise ProtocolError("token_invalid", "the admin token is wrong")


async def _read_request(operation: Operation, request: web.Request, client: str) -> AdminRequest:
    """Read a request. Raises ProtocolError too_large, timeout, codec_unsupported or invalid_params."""
    query = dict(request.query)
    if len(query) != len(request.query):
        raise ProtocolError("invalid_params", "a query parameter appears twice")
    if operation.streams and "Last-Event-ID" in request.headers:  # sent by browsers that reconnect
        query["after"] = request.headers["Last-Event-ID"]
    body = await _read_body(request)
    if body and operation.body is not None and request.content_type != "application/json":
        raise ProtocolError("codec_unsupported", "the body must be application/json")
    return AdminRequest(operation.id, dict(request.match_info), query, body, client)


async def _read_body(request: web.Request) -> bytes:
    encoding = request.headers.get("Content-Encoding", "identity").lower()
    if encoding not in ENCODINGS:
        raise ProtocolError("codec_unsupported", ENCODING_RULE)
    data = bytearray()
    try:
        async with asyncio.timeout(BODY_TIMEOUT_SECONDS):
            async for chunk in request.content.iter_chunked(16 * 1024):
                data += chunk
                if len(data) > MAX_BODY_BYTES:
                    raise ProtocolError(
                        "too_large",
                        f"a body can have at most {MAX_BODY_BYTES} bytes",
                        limit=ExceededLimit("bodyBytes", MAX_BODY_BYTES),
                    )
    except TimeoutError:
        raise ProtocolError("timeout", "the body was not received in time") from None
    except web.RequestPayloadError, ConnectionError:
        raise ProtocolError("invalid_params", "the body was incomplete", path="$") from None
    return decompress(bytes(data), encoding, MAX_BODY_BYTES) if data else b""


def _http_response(response: AdminResponse, headers: dict[str, str] | None = None) -> web.Response:
    headers = {"WWW-Authenticate": "Bearer"} if response.status == 401 else headers
    headers = {"Retry-After": str(RETRY_SECONDS)} if response.status == 503 else headers
    return web.Response(body=response.body, status=response.status, content_type="application/json", headers=headers)
