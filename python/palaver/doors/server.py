"""HTTP server of the WHIP and LiveKit adapters (doors), on the gateway's port."""

from __future__ import annotations

import asyncio
import logging
import re
from collections.abc import Callable, Sequence
from http import HTTPStatus
from typing import Final

from aiohttp import web
from aiohttp.http import HttpProcessingError
from aiohttp.typedefs import Middleware

from palaver.gateway.handshake import MAX_HEAD_BYTES

log = logging.getLogger(__name__)

MAX_BODY_BYTES: Final = 1 << 20
"""Maximum size of a request body, in bytes. The largest are SDP offers, and messages to a room."""
SERVER: Final = "palaver"
"""Value of the Server header, in place of the versions of Python and aiohttp."""
CLOSE_SECONDS: Final = 1.0
"""Time that pending requests may take when the node closes, in seconds."""


class AdapterHttpServer:
    """HTTP server without a listening socket. The gateway hands over each connection that requests a WHIP or LiveKit path.

    A connection serves one request, because the gateway limits the number and the duration of connections that have not joined a
    room. `AdapterHttpConnection.release` exempts a WebSocket from these limits once its client has joined.
    """

    def __init__(self, routes: Sequence[web.RouteDef], middlewares: Sequence[Middleware] = ()) -> None:
        self._paths = frozenset(re.findall(rb"^/\w+", route.path.encode())[0] for route in routes)
        """First path segments of the routes, such as "/whip"."""
        app = web.Application(client_max_size=MAX_BODY_BYTES, middlewares=middlewares)
        app.add_routes(routes)
        app.on_response_prepare.append(_close_after_response)
        self._runner = web.AppRunner(app, handle_signals=False, shutdown_timeout=CLOSE_SECONDS, access_log=None)

    async def start(self) -> None:
        await self._runner.setup()

    async def close(self) -> None:
        await self._runner.cleanup()

    def serves(self, head: bytes) -> bool:
        """Return whether the request's path belongs to an enabled protocol adapter, such as WHIP."""
        _, _, rest = head.partition(b" ")
        path = rest.partition(b" ")[0].partition(b"?")[0]
        return b"/" + path[1:].partition(b"/")[0] in self._paths

    def handle_request(self, transport: asyncio.Transport, data: bytes, release: Callable[[], None]) -> None:
        """Take over a connection from the gateway and serve its request. `data` is what the gateway has already read."""
        assert self._runner.server is not None, "the gateway starts after the doors"
        connection = AdapterHttpConnection(self._runner.server, release)
        transport.pause_reading()  # uvloop checks the type of the protocol when reading starts
        transport.set_protocol(connection)
        connection.connection_made(transport)
        transport.resume_reading()
        connection.data_received(data)


class AdapterHttpConnection(web.RequestHandler):
    """HTTP connection that the gateway has handed over. Notifies the gateway when the connection is closed or released."""

    def __init__(self, server: web.Server, release: Callable[[], None]) -> None:
        super().__init__(
            server,
            loop=asyncio.get_running_loop(),
            access_log=None,  # type: ignore[arg-type]
            max_line_size=MAX_HEAD_BYTES,
            max_field_size=MAX_HEAD_BYTES,
        )
        self.release = release
        """Function that exempts the connection from the gateway's limits for unfinished handshakes, once its client has joined a
        room. The gateway then counts the client's InProcessClient instead."""

    def handle_error(
        self, request: web.BaseRequest, status: int = 500, exc: BaseException | None = None, message: str | None = None
    ) -> web.StreamResponse:
        """Answer a malformed request with a generic message. aiohttp's own message quotes the request and could leak a token."""
        if not isinstance(exc, HttpProcessingError):
            return super().handle_error(request, status, exc, message)
        log.debug("a request to a door was not valid HTTP: %s", type(exc).__name__)
        response = web.Response(status=status, text="the request is not valid HTTP\n", headers={"Server": SERVER})
        response.force_close()
        return response

    def connection_lost(self, exc: BaseException | None) -> None:
        super().connection_lost(exc)
        self.release()


async def _close_after_response(request: web.Request, response: web.StreamResponse) -> None:
    response.headers["Server"] = SERVER
    if response.status != HTTPStatus.SWITCHING_PROTOCOLS:
        response.force_close()
        response.headers["Connection"] = "close"  # aiohttp has prepared the headers before this call
