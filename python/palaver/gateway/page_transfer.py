"""Requests for web pages and scripts at the gateway's port, and the transfer of their responses within the gateway's limits.

A connection counts as half-open for as long as it loads files. It never reaches an HTTP server with other routes.
"""

import asyncio
import re
import socket
from collections.abc import Callable
from contextlib import suppress
from http import HTTPStatus
from typing import Final

from palaver.base.net.platform import TCP_NOTSENT_LOWAT, set_write_timeout
from palaver.gateway.connection_table import ConnectionTable
from palaver.gateway.handshake import Request, is_websocket_request, parse_request
from palaver.gateway.page_source import PageRequest, PageResponse

PIECE_BYTES: Final = 16 * 1024
"""Size of one write, in bytes. A slow reader makes the process buffer at most one piece, and the kernel a few."""
MIN_BYTES_PER_SECOND: Final = 1000
"""Slowest rate at which a file still arrives completely: a sixth of a 2G line, because browsers load six files at once."""
STALL_SECONDS: Final = 30.0
"""Time after which the kernel closes a connection that accepts no data, in seconds."""

_REQUEST_LINE: Final = re.compile(rb"(GET|HEAD) (/[^ \r\n]*) HTTP/1\.([01])(?=\r\n|\Z)")
_PROXY_HEADERS: Final = frozenset({"forwarded", "via", "x-forwarded-for", "x-forwarded-proto"})


def parse_page_request(head: bytes, is_secure: bool) -> PageRequest | None:
    """Return a well-formed GET or HEAD request without WebSocket headers, or None. `head` has no final blank line."""
    line = _REQUEST_LINE.match(head)
    if line is None or is_websocket_request(head):
        return None
    request = parse_request(b"GET %b HTTP/1.1%b" % (line[2], head[line.end() :]))
    if not isinstance(request, Request):
        return None
    path, _, query = request.target.partition("?")
    # A proxy would reuse the connection for any request, which fails if the handshake deadline closes the connection just then.
    is_last = "close" in map(str.lower, request.tokens("connection")) or not _PROXY_HEADERS.isdisjoint(request.headers)
    return PageRequest(
        path=path,
        query=query,
        headers={name.title(): ", ".join(values) for name, values in request.headers.items()},
        is_secure=is_secure,
        wants_body=line[1] == b"GET",
        allows_reuse=line[3] == b"1" and not is_last,
    )


def encode_head(response: PageResponse, *, is_last: bool) -> bytes:
    """Return the status line and headers of a response. `is_last` says that the connection closes afterwards."""
    lines = [f"HTTP/1.1 {response.status.value} {response.status.phrase}"]
    lines += [f"{name}: {value}" for name, value in response.headers.items()]
    if response.status != HTTPStatus.NOT_MODIFIED:
        lines.append(f"Content-Length: {len(response.body)}")
    if is_last:
        lines.append("Connection: close")
    return "\r\n".join([*lines, "", ""]).encode()


def limit_buffers(transport: asyncio.Transport) -> None:
    """Keep the transport and the kernel from buffering a whole file, or from keeping data for a client that does not read."""
    transport.set_write_buffer_limits(high=0, low=0)
    with suppress(OSError):  # the client has disconnected already
        connection = transport.get_extra_info("socket")
        connection.setsockopt(socket.IPPROTO_TCP, TCP_NOTSENT_LOWAT, PIECE_BYTES)
        set_write_timeout(connection, STALL_SECONDS)


class PageTransfer(asyncio.BufferedProtocol):
    """Protocol that writes the last response of a connection as fast as the client reads, and discards incoming data.

    The owner must abort the transport when `next_deadline` returns None. `on_closed` is called when the socket is closed.
    """

    __slots__ = ("_is_small", "_on_closed", "_table", "_time_limit", "_transport", "_unsent")

    def __init__(
        self, table: ConnectionTable, transport: asyncio.Transport, body: bytes, on_closed: Callable[[], None]
    ) -> None:
        self._table = table
        self._transport = transport
        self._on_closed = on_closed
        self._unsent: memoryview | None = memoryview(body)
        """Rest of the body, or None after the end of the response."""
        self._is_small = len(body) <= PIECE_BYTES
        self._time_limit = table.clock() + table.settings.handshake_seconds + len(body) / MIN_BYTES_PER_SECOND

    def start(self) -> None:
        self._transport.pause_reading()  # the end of the client's data would close the transport
        self._transport.set_protocol(self)
        self._write_pieces()

    def next_deadline(self, now: float) -> float | None:
        """Return when to check the transfer again, or None if it must end. Slow readers give way to handshakes."""
        table = self._table
        if now >= self._time_limit or table.closing or not table.has_spare_half_open():
            return None
        return min(self._time_limit, now + table.settings.handshake_seconds)

    def get_buffer(self, sizehint: int) -> memoryview:
        return self._table.scratch

    def buffer_updated(self, nbytes: int) -> None:
        """Discard the data."""

    def resume_writing(self) -> None:
        self._table.loop.call_soon(self._write_pieces)  # transports call this method in the middle of a write

    def connection_lost(self, exc: Exception | None) -> None:
        self._on_closed()

    def _write_pieces(self) -> None:
        transport = self._transport
        while self._unsent is not None and not (transport.is_closing() or transport.get_write_buffer_size()):
            if self._unsent:
                piece, self._unsent = self._unsent[:PIECE_BYTES], self._unsent[PIECE_BYTES:]
                transport.write(piece)
            else:
                self._unsent = None
                self._finish()

    def _finish(self) -> None:
        """End the response, and wait for the client to close the connection."""
        transport = self._transport
        transport.resume_reading()
        if transport.can_write_eof():
            try:
                transport.write_eof()
            except OSError:  # asyncio's own event loop raises this if the peer has already disconnected
                transport.abort()
        elif self._is_small:  # Python's TLS drops what it has not written within `linger_seconds` of a close
            transport.close()
