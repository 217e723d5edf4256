"""Routing of the requests for the WHIP and LiveKit adapters (doors), which arrive at the gateway's port."""

import asyncio
import re
from collections.abc import Callable, Sequence
from functools import partial
from http import HTTPStatus
from typing import Final
from urllib.parse import parse_qsl

from aiohttp import web

from palaver.doors.entrance import Entrance, HttpEntrance, SocketEntrance
from palaver.doors.guard import EntranceGuard
from palaver.doors.http_connection import SERVER, DoorHttpConnection
from palaver.doors.requests import RequestHead, claims_of
from palaver.doors.websocket import PendingSocket
from palaver.gateway.handshake import parse_request
from palaver.gateway.refusal import HttpRefusal

MAX_BODY_BYTES: Final = 1 << 20
"""Maximum size of a request to a server API, in bytes."""
MAX_QUERY_PARAMETERS: Final = 100
"""Maximum number of parameters in the URL of a WebSocket, which is parsed before the token is checked."""
CLOSE_SECONDS: Final = 1.0
"""Time that pending requests may take when the node closes, in seconds."""
_TOKEN: Final = re.compile(rb"(?:[?&]access_token=|\n(?i:authorization: *(?:bearer +)?))([\w-]+\.[\w-]+\.[\w-]+)")
"""Pattern of the JWT in a request, without the resume state that may follow."""


class AdapterHttpServer:
    """HTTP server without a listening socket. The gateway hands over each connection that requests a WHIP or LiveKit path.

    Every request passes the guard. A connection serves one request, because the gateway limits the number and the duration of
    connections that have not joined a room. Requests for WebSockets do not pass through aiohttp.
    """

    def __init__(self, guard: EntranceGuard, entrances: Sequence[Entrance]) -> None:
        self._guard = guard
        self._paths: set[bytes] = set()
        """First path segments of the routes, such as "/whip"."""
        self._socket_entrances: dict[bytes, SocketEntrance] = {}
        """Entrances for WebSockets, by path."""
        app = web.Application()
        for entrance in entrances:
            for method, path in entrance.routes:
                self._paths.add(re.findall(rb"^/[\w-]+", path.encode())[0])
                if isinstance(entrance, SocketEntrance):
                    self._socket_entrances[path.encode()] = entrance
                elif isinstance(entrance, HttpEntrance):  # `add_routes` would serve HEAD wherever GET is allowed
                    app.router.add_route(method, path, partial(guard.serve_http, entrance))
        app.on_response_prepare.append(_close_after_response)
        self._runner = web.AppRunner(app, handle_signals=False, shutdown_timeout=CLOSE_SECONDS, access_log=None)

    async def start(self) -> None:
        self._guard.start()
        await self._runner.setup()

    async def close(self) -> None:
        await self._runner.cleanup()
        await self._guard.close()

    def serves(self, head: bytes) -> bool:
        """Return whether the request's path belongs to an enabled protocol adapter, such as WHIP."""
        return b"/" + _path_of(_without_double_slash(head))[1:].partition(b"/")[0] in self._paths

    def room_hint(self, start: bytes) -> str | None:
        """Return the room in the unverified token of a request for a WebSocket that joins a room, or else None."""
        entrance = self._socket_entrances.get(_path_of(_without_double_slash(start)))
        token = _TOKEN.search(start) if entrance is not None and entrance.joins_room else None
        return None if token is None else claims_of(token[1].decode()).video.room or None

    def handle_request(
        self, transport: asyncio.Transport, peer: str, head: bytes, rest: bytes, release: Callable[[], None]
    ) -> HttpRefusal | None:
        """Take over a connection from the gateway and serve its request. Return the refusal for a malformed handshake."""
        head, guard = _without_double_slash(head), self._guard
        entrance = self._socket_entrances.get(_path_of(head))
        if entrance is None:
            assert self._runner.server is not None, "the gateway starts after the doors"
            DoorHttpConnection(self._runner.server, guard.gateway.table, release).open(transport, head, rest)
            return None
        # Without `proxy_http_version`, nginx forwards upgrades as HTTP/1.0.
        request = parse_request(head.replace(b" HTTP/1.0\r\n", b" HTTP/1.1\r\n", 1))
        if isinstance(request, HttpRefusal):
            return request
        path, _, query = request.target.partition("?")
        if query.count("&") >= MAX_QUERY_PARAMETERS:
            return HttpRefusal(HTTPStatus.BAD_REQUEST, f"the URL can have at most {MAX_QUERY_PARAMETERS} parameters")
        parameters = dict(reversed(parse_qsl(query, keep_blank_values=True)))
        pending = PendingSocket(guard.sockets, transport, rest, release)
        guard.serve_socket(entrance, RequestHead("GET", path, parameters, request, {}, peer), pending)
        return None


def _path_of(head: bytes) -> bytes:
    return head.partition(b" ")[2].partition(b" ")[0].partition(b"?")[0]


def _without_double_slash(request: bytes) -> bytes:
    """Remove the first slash of a path that begins with two. SDKs send such paths if the server's URL ends with a slash."""
    method, _, rest = request.partition(b" ")
    return method + b" " + rest[1:] if rest.startswith(b"//") else request


async def _close_after_response(request: web.Request, response: web.StreamResponse) -> None:
    response.force_close()
    response.headers["Server"] = SERVER
    response.headers["Connection"] = "close"  # aiohttp has prepared the headers before this call
