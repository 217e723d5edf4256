"""Connections of the side port (HTTP for health checks, metrics, admin API and pages), with limits for number and idle time."""

import asyncio
import resource
import socket
import ssl
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from typing import Any, Final, cast

from aiohttp import web
from aiohttp.typedefs import Handler

from palaver.base.net.acceptor import RESERVED_FOR_FILES, Acceptor
from palaver.base.net.http_server_log import SERVER_LOG
from palaver.base.net.listening import Address
from palaver.base.net.platform import set_write_timeout

MAX_CONNECTIONS: Final = 1024
"""Maximum number of connections to the HTTP port for health checks, metrics and admin API, if the open-file limit allows."""
DESCRIPTOR_SHARE: Final = 4
"""Divisor of the open-file limit that caps the admin and metrics port's connections: 4 leaves three quarters to WebSockets."""
KEEPALIVE_SECONDS: Final = 75.0
"""Maximum idle time between two requests, in seconds. Longer than the 60 s of common proxies, which should close first."""
WRITE_TIMEOUT_SECONDS: Final = 30.0
"""Time after which a connection that accepts no data is closed by the kernel, in seconds (tcp(7), TCP_USER_TIMEOUT)."""

MAX_PROBE_BYTES: Final = 1024
"""Size of the longest request that can be answered at its accept, in bytes."""


class HttpAcceptor(Acceptor):
    """Acceptor for an aiohttp server that closes idle connections. The server's first middleware must be `track_activity`.

    At the limit, a new connection replaces the one that has been idle longest. Clients that send a request at once, such as
    health probes, are therefore served even if others keep many idle connections.
    """

    reserved_descriptors = RESERVED_FOR_FILES
    # Few, because a new connection needs some loop iterations to send its request and must not be evicted before.
    max_accepts_per_turn = 4

    def __init__(
        self,
        server: web.Server,
        tls: ssl.SSLContext | None,
        handshake_seconds: Callable[[], float],
        answer_probe: Callable[[bytes], bytes | None] = lambda request: None,
    ) -> None:
        """Create an acceptor. `handshake_seconds()` returns the timeout for a connection's TLS handshake and first request.

        `answer_probe` gets the data that a connection without TLS has sent before its accept, and returns the complete response
        or None. aiohttp needs six iterations of the event loop for a response, which takes a busy node more than a second.
        """
        super().__init__(self._accepted)
        self._server = server
        self._tls = tls
        self._answer_probe = answer_probe
        self._handshake_seconds = handshake_seconds
        self._idle: dict[HttpConnection, None] = {}
        """Idle connections, longest idle time first."""
        self._busy: set[HttpConnection] = set()

    def _finish_at_once(self, client: socket.socket) -> bool:
        if self._tls is not None:
            return False
        try:
            request = client.recv(MAX_PROBE_BYTES, socket.MSG_PEEK | socket.MSG_DONTWAIT)
        except OSError:
            return False
        if (response := self._answer_probe(request)) is None:
            return False
        with suppress(OSError):
            client.recv(len(request), socket.MSG_DONTWAIT)  # closing with unread data would reset the connection
            client.send(response, socket.MSG_DONTWAIT)
        return True

    def _accepted(self, client: socket.socket, address: Address) -> None:
        files, _ = resource.getrlimit(resource.RLIMIT_NOFILE)
        if len(self._idle) + len(self._busy) >= min(MAX_CONNECTIONS, files // DESCRIPTOR_SHARE):
            self.free_descriptor()
        connection = HttpConnection(self, self._server)
        self._idle[connection] = None
        connection.open(client, self._tls, self._handshake_seconds())

    def free_descriptor(self) -> bool:
        flushed = (idle for idle in self._idle if not idle.has_unsent_data)
        connection = next(flushed, None) or next(iter(self._idle), None)
        if connection is None:
            return False
        del self._idle[connection]
        connection.abort()
        return True

    def mark_busy(self, connection: HttpConnection) -> None:
        self._idle.pop(connection, None)
        self._busy.add(connection)

    def mark_idle(self, connection: HttpConnection) -> None:
        if connection in self._busy:
            self._busy.discard(connection)
            self._idle[connection] = None

    def remove(self, connection: HttpConnection) -> None:
        self._idle.pop(connection, None)
        self._busy.discard(connection)

    def close(self) -> None:
        """Stop listening, and abort connections without a completed TLS handshake. The server closes the others."""
        super().close()
        for connection in [idle for idle in self._idle if not idle.is_open]:
            connection.abort()


class HttpConnection(web.RequestHandler):
    """Connection to the HTTP port for health checks, metrics and the admin API, with a deadline for its first request.

    The object exists from accept until the connection ends, or until the gateway takes over the transport for a WebSocket.
    """

    def __init__(self, acceptor: HttpAcceptor, server: web.Server) -> None:
        self._event_loop = asyncio.get_running_loop()
        super().__init__(
            server,
            loop=self._event_loop,
            keepalive_timeout=KEEPALIVE_SECONDS,
            logger=SERVER_LOG,
            access_log=None,  # type: ignore[arg-type]  # None: no log
            auto_decompress=False,  # aiohttp would also unpack the bodies of refused requests, to any size
        )
        self._acceptor = acceptor
        self._accept_task: asyncio.Task[Any]
        self._deadline: asyncio.TimerHandle
        self._open_transport: asyncio.Transport | None = None

    def open(self, client: socket.socket, tls: ssl.SSLContext | None, seconds: float) -> None:
        """Serve an accepted socket. `seconds` is the timeout for the TLS handshake and the first request."""
        set_write_timeout(client, WRITE_TIMEOUT_SECONDS)
        # asyncio's own timeout must not expire first.
        limits = {} if tls is None else {"ssl_handshake_timeout": 2 * seconds}
        opening = self._event_loop.connect_accepted_socket(lambda: self, client, ssl=tls, **limits)
        self._accept_task = self._event_loop.create_task(opening, name="connection of the side port")
        self._accept_task.add_done_callback(partial(self._accept_finished, client))
        self._deadline = self._event_loop.call_later(seconds, self.abort)

    def _accept_finished(self, client: socket.socket, opening: asyncio.Task[Any]) -> None:
        # The TLS handshake failed, or the client has disconnected.
        if opening.cancelled() or opening.exception() is not None:
            client.close()
            self._cleanup()

    @property
    def is_open(self) -> bool:
        return self._open_transport is not None

    @property
    def has_unsent_data(self) -> bool:
        return self._open_transport is not None and self._open_transport.get_write_buffer_size() > 0

    def mark_busy(self) -> None:
        self._deadline.cancel()
        self._acceptor.mark_busy(self)

    def mark_idle(self) -> None:
        self._acceptor.mark_idle(self)

    def abort(self) -> None:
        if self._open_transport is None:
            self._accept_task.cancel()
        else:
            self._open_transport.abort()

    def detach_transport(self) -> asyncio.Transport | None:
        """Give up the transport, so that the gateway can serve a WebSocket on it. Return the transport, or None if closed."""
        transport, self.transport = (self.transport, None)  # connection_lost closes everything except the transport
        if transport is not None:
            self.connection_lost(None)
            set_write_timeout(transport.get_extra_info("socket"), 0)
        return transport

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._open_transport = cast(asyncio.Transport, transport)
        super().connection_made(transport)

    def connection_lost(self, exc: BaseException | None) -> None:
        super().connection_lost(exc)
        self._cleanup()

    def _cleanup(self) -> None:
        self._deadline.cancel()
        self._acceptor.remove(self)


@web.middleware
async def track_activity(request: web.Request, handler: Handler) -> web.StreamResponse:
    """Mark the request's connection as busy while the handler runs, so that the acceptor does not evict it."""
    connection = cast(HttpConnection, request.protocol)
    connection.mark_busy()
    try:
        return await handler(request)
    finally:
        connection.mark_idle()
