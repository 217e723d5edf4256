"""HTTP connection of another protocol (door), whose socket is read only when the guard asks for more data."""

import asyncio
import logging
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Final

from aiohttp import web
from aiohttp.http import HttpProcessingError

from palaver.base.net.http_server_log import SERVER_LOG
from palaver.base.net.platform import has_peer_closed
from palaver.gateway.connection_table import ConnectionTable
from palaver.gateway.handshake import MAX_HEAD_BYTES

log = logging.getLogger(__name__)

SERVER: Final = "palaver"
"""Value of the Server header, in place of the versions of Python and aiohttp."""
MAX_DISCARDED_BYTES: Final = 4 << 20
"""Maximum number of bytes that are read and discarded after the response to a request, which includes any allowed body."""


class DoorHttpConnection(web.RequestHandler):
    """Connection with one HTTP request, which the gateway has handed over.

    aiohttp's parser gets the head of the request at once, and further data only through `feed_parser`. A refused request
    therefore costs neither the memory nor the time for its body.
    """

    def __init__(self, server: web.Server, table: ConnectionTable, release: Callable[[], None]) -> None:
        super().__init__(
            server,
            loop=table.loop,
            logger=SERVER_LOG,
            access_log=None,  # type: ignore[arg-type]
            max_line_size=MAX_HEAD_BYTES,
            max_field_size=MAX_HEAD_BYTES,
            auto_decompress=False,
            lingering_time=0,
            keepalive_timeout=0,
        )
        self.release = release
        """Function that exempts the connection from the gateway's limits for unfinished handshakes."""
        self._table = table
        self._reader: _PacedReader | None = None
        self._is_malformed = False

    def open(self, transport: asyncio.Transport, head: bytes, rest: bytes) -> None:
        """Take over the socket. `head` has no final blank line, and `rest` is what followed that line."""
        self._reader = _PacedReader(self, transport, self._table.read_buffer, rest)
        transport.pause_reading()
        transport.set_protocol(self._reader)
        self.connection_made(transport)
        # aiohttp turns bytes that are not UTF-8 into lone surrogates, which raise errors wherever such text is encoded again.
        self.data_received(head.decode(errors="replace").encode() + b"\r\n\r\n")

    async def feed_parser(self, max_bytes: int) -> int:
        """Pass the next data from the socket to aiohttp's parser, and return its size. Raise ConnectionError."""
        if self._reader is None:
            raise ConnectionResetError("the connection has ended")
        data = await self._reader.read(max_bytes)
        self.data_received(data)
        return len(data)

    @property
    def has_further_request(self) -> bool:
        """Whether the parser has found a second request, or an error, which aiohttp queues like a request."""
        return bool(self._messages)

    @property
    def is_abandoned(self) -> bool:
        """Whether the client has closed the connection. The event loop does not notice that while the socket is paused."""
        if self.transport is None or self.transport.is_closing():
            return True
        return has_peer_closed(self.transport.get_extra_info("socket").fileno())

    @contextmanager
    def watch_for_close(self, on_close: Callable[[], None]) -> Iterator[None]:
        """Read the socket during the block, and call `on_close` if the client closes it. The request must have been read."""
        transport, reader = self.transport, self._reader
        if transport is None or reader is None or transport.is_closing():
            raise ConnectionResetError("the connection has ended")
        reader.on_close = on_close
        transport.resume_reading()
        try:
            yield
        finally:
            reader.on_close = None
            if not transport.is_closing():
                transport.pause_reading()

    async def finish_response(
        self, request: web.BaseRequest, resp: web.StreamResponse, start_time: float | None
    ) -> tuple[web.StreamResponse, bool]:
        """Send the response. If the client may still be sending, delay the close, whose reset could lose the response."""
        result = await super().finish_response(request, resp, start_time)
        reader = self._reader
        if reader is not None and self.transport is not None and (self._is_malformed or not request.content.is_eof()):
            self.transport = None
            self.connection_lost(None)
            reader.discard(self._table.settings.handshake_seconds)
        return result

    def handle_error(
        self, request: web.BaseRequest, status: int = 500, exc: BaseException | None = None, message: str | None = None
    ) -> web.StreamResponse:
        """Answer a malformed request with a generic message. aiohttp's own message quotes the request and could leak a token."""
        if not isinstance(exc, HttpProcessingError):
            return super().handle_error(request, status, exc, message)
        log.debug("a request to a door was not valid HTTP: %s", type(exc).__name__)
        self._is_malformed = True
        response = web.Response(status=status, text="the request is not valid HTTP\n", headers={"Server": SERVER})
        response.force_close()
        return response

    def connection_lost(self, exc: BaseException | None) -> None:
        self._reader = None
        super().connection_lost(exc)


class _PacedReader(asyncio.BufferedProtocol):
    """asyncio protocol that pauses its socket after each read, so that it holds at most one buffer of unparsed data."""

    def __init__(
        self, connection: DoorHttpConnection, transport: asyncio.Transport, buffer: memoryview, unread: bytes
    ) -> None:
        self._unread = unread
        self.on_close: Callable[[], None] | None = None
        self._connection: DoorHttpConnection | None = connection
        self._release = connection.release
        self._transport = transport
        self._buffer = buffer
        self._has_news = asyncio.Event()
        self._discarded = 0
        self._close_timer: asyncio.TimerHandle | None = None

    async def read(self, max_bytes: int) -> bytes:
        """Return the next data. Raise ConnectionError."""
        while not self._unread:
            if self._connection is None:
                raise ConnectionResetError("the connection has ended")
            self._has_news.clear()
            self._transport.resume_reading()
            await self._has_news.wait()
        data, self._unread = self._unread[:max_bytes], self._unread[max_bytes:]
        return data

    def discard(self, seconds: float) -> None:
        """Discard incoming data until the client closes the socket, for at most `seconds`."""
        self._connection, self._unread = None, b""
        if not self._transport.is_closing():
            self._close_timer = asyncio.get_running_loop().call_later(seconds, self._transport.close)
            if self._transport.can_write_eof():
                self._transport.write_eof()
            self._transport.resume_reading()

    def get_buffer(self, sizehint: int) -> memoryview:
        return self._buffer

    def buffer_updated(self, nbytes: int) -> None:
        if self._connection is None:
            self._discarded += nbytes
            if self._discarded > MAX_DISCARDED_BYTES:
                self._transport.abort()
            return
        self._unread += self._buffer[:nbytes]
        self._transport.pause_reading()
        self._has_news.set()

    def pause_writing(self) -> None:
        if self._connection is not None:
            self._connection.pause_writing()

    def resume_writing(self) -> None:
        if self._connection is not None:
            self._connection.resume_writing()

    def connection_lost(self, exc: Exception | None) -> None:
        connection, self._connection = self._connection, None
        if connection is not None:
            connection.connection_lost(exc)
        if self._close_timer is not None:
            self._close_timer.cancel()
        self._has_news.set()
        self._release()
        if self.on_close is not None:
            self.on_close()
