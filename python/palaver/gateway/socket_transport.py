"""Transport of a client's socket, with rustls or without TLS. The native core reads, writes and closes the socket."""

import asyncio
import socket
import ssl
from collections.abc import Iterable
from typing import Any

from palaver.gateway.connection_table import ConnectionTable
from palaver.gateway.tls import GatewayTls, TlsOrigin
from palaver.native import SocketPoller, SocketStream


class _BorrowedSocket(socket.socket):
    """Socket object for a descriptor that a transport owns. Must not be kept, because the transport may close the descriptor."""

    __slots__ = ()

    def __del__(self) -> None:
        self.detach()


class SocketTransport(SocketStream):
    """Transport for a BufferedProtocol, which differs from asyncio's in three ways.

    - `connection_made` is called before a TLS handshake, and the protocol must not write until it has received data.
    - The protocol is paused whenever the socket has not accepted everything.
    - The end of the peer's data always closes the transport, without a call of `eof_received`.
    """

    __slots__ = ("_peer", "_table", "tls_context")

    def __init__(
        self,
        poller: SocketPoller,
        descriptor: int,
        tls: TlsOrigin | None,
        table: ConnectionTable,
        peer: str,
    ) -> None:
        self._table = table
        self._peer = peer
        self.tls_context: ssl.SSLContext | None = None
        """Context by which aiohttp and the doors recognize TLS."""

    def get_extra_info(self, name: str, default: object = None) -> Any:
        try:
            match name:
                case "sslcontext":
                    return self.tls_context or default
                case "socket":
                    return self._socket()
                case "sockname":
                    return self._socket().getsockname()
                case "peername":
                    default = self._peer, 0  # the kernel forgets the peer after a reset
                    return self._socket().getpeername()
        except OSError:
            pass
        return default

    def write(self, data: bytes | bytearray | memoryview) -> None:
        self._write(bytes(data))

    def writelines(self, pieces: Iterable[bytes | bytearray | memoryview]) -> None:
        self._write(b"".join(pieces))

    def set_write_buffer_limits(self, high: int | None = None, low: int | None = None) -> None:
        """Keep the limits at 0. Direct writes must know whether the transport buffers anything."""

    def can_write_eof(self) -> bool:
        return True

    def close(self) -> None:
        """Close the socket after everything is sent. With TLS, first wait up to `linger_seconds` for the peer to close.

        Closing a socket that still receives data makes the kernel send a reset, which can overtake the last response.
        """
        if self.tls_context is None or self._has_sent_eof:  # after `write_eof`, the protocol has lingered already
            self._shut_down()
        elif not self.is_closing():
            self._table.loop.call_later(self._table.linger_seconds, self._shut_down)
            self._linger()

    def _socket(self) -> socket.socket:
        """Return a socket object, whose calls raise OSError if the transport has closed the socket."""
        if self.descriptor < 0:
            return _BorrowedSocket.__new__(_BorrowedSocket)
        return _BorrowedSocket(fileno=self.descriptor)

    def _protocol_failed(self, error: Exception) -> None:
        self._table.loop.call_exception_handler(
            {"message": "the protocol of a client's socket failed", "exception": error}
        )


def new_transport(
    table: ConnectionTable, descriptor: int, peer: str, tls: GatewayTls | None, state: TlsOrigin | None = None
) -> SocketTransport:
    """Return a transport, which the caller must start or abort. With `tls`, begin a handshake, or continue from `state`.

    Close the descriptor and raise OSError, or CoreError if this process has been restarted with a core without TLS.
    """
    assert table.poller is not None, "the gateway is serving"
    if tls is None:
        return SocketTransport(table.poller, descriptor, None, table, peer)
    origin = state or tls.config
    assert origin is not None, "only rustls begins connections with a native transport"
    transport = SocketTransport(table.poller, descriptor, origin, table, peer)
    transport.tls_context = tls.context
    return transport


def native_tls(transport: asyncio.BaseTransport | SocketTransport) -> SocketTransport | None:
    """Return the transport if the native core encrypts its data, or else None."""
    return transport if isinstance(transport, SocketTransport) and transport.tls_context is not None else None


def is_session_resumed(transport: asyncio.BaseTransport | SocketTransport) -> bool | None:
    """Return whether a client has resumed a TLS session, or None if this process has made no handshake with that client."""
    tls = transport if isinstance(transport, SocketTransport) else transport.get_extra_info("ssl_object")
    return None if tls is None else tls.session_reused
