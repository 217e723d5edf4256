"""TLS of client sockets: rustls in the native core, or Python's `ssl` where rustls cannot be used."""

from __future__ import annotations

import asyncio
import codecs
import socket
import ssl
from collections.abc import Callable, Iterable
from typing import Any, Final, cast

from palaver.core import CoreError
from palaver.gateway.connection_table import READ_BYTES, ConnectionTable, log
from palaver.native import TlsHandshake, TlsServerConfig, TlsStream
from palaver.net.acceptor import open_transport
from palaver.settings import GatewaySettings
from palaver.settings.tls import read_chain, read_pem, server_tls

FailureCallback = Callable[[BaseException], None]
TlsState = tuple[bytes, bytes, bytes]
"""State with which another process continues a TLS connection. The state contains the connection's secrets."""
TLS_STATE_FORMAT: Final = 1
"""Version of the contents of a TlsState. Workers of different releases can run together."""


class GatewayTls:
    """Certificate and key of a gateway, with which it opens TLS connections.

    OpenSSL always loads the files, so the same files are valid, with the same errors, whichever library serves the clients.
    """

    def __init__(self, context: ssl.SSLContext, config: TlsServerConfig | None) -> None:
        self.context = context
        self.has_certificate = True
        """False until the first certificate has arrived by ACME."""
        self.challenge: ssl.SSLContext | None = None
        """Context that answers the pending challenge of a certificate authority."""
        self.config = config
        """Configuration of rustls, or None if Python's TLS serves the clients."""
        self._ciphertext = memoryview(bytearray(READ_BYTES))
        """Shared buffer into which all sockets read. The plaintext goes to the read buffer of the connection table."""

    @classmethod
    def load(cls, settings: GatewaySettings, ticket_secrets: int = -1) -> GatewayTls | None:
        """Read the files in the settings. Return None without a certificate. Raises SettingsError."""
        context = server_tls("gateway", settings.tls_certificate, settings.tls_key)
        if context is None:
            return None
        try:
            is_movable = settings.workers != 1
            return cls(context, _native_config(settings, context, is_movable, ticket_secrets))
        except (CoreError, OSError) as error:
            log.info("the gateway uses Python's TLS, which costs more CPU and memory", extra={"reason": str(error)})
            return cls(context, None)

    @classmethod
    def without_certificate(cls) -> GatewayTls:
        tls = cls(ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER), None)
        tls.has_certificate = False
        return tls

    def open(
        self,
        table: ConnectionTable,
        client: socket.socket,
        protocol: asyncio.BufferedProtocol,
        on_failure: FailureCallback,
    ) -> asyncio.Future[Any] | None:
        """Connect an accepted socket to a protocol through TLS, like `open_transport`. The caller must limit the time.

        `on_failure` also gets the error of a failed handshake.
        """
        if self.config is None:
            return open_transport(
                table.loop,
                client,
                protocol,
                on_failure,
                ssl=self.context,
                ssl_handshake_timeout=2 * table.settings.handshake_seconds,  # must not expire before the caller's limit
                ssl_shutdown_timeout=table.linger_seconds,
            )
        return self.new_layer(table, client).open(client, protocol, on_failure)

    def new_layer(
        self, table: ConnectionTable, client: socket.socket, state: TlsHandshake | TlsState | None = None
    ) -> TlsTransport:
        """Return the native TLS layer for a new socket, or for one whose handshake has left a `state`. Raises CoreError."""
        origin = state or self.config
        assert origin is not None, "only rustls begins connections with a native layer"
        return TlsTransport(origin, self._ciphertext, self.context, table, client.fileno())


def is_session_resumed(transport: asyncio.BaseTransport | TlsTransport) -> bool | None:
    """Return whether a client has resumed a TLS session, or None if this process has made no handshake with that client."""
    tls = transport if isinstance(transport, TlsTransport) else transport.get_extra_info("ssl_object")
    return None if tls is None else tls.session_reused


def tls_error(reason: str) -> ssl.SSLError:
    error = ssl.SSLError(ssl.SSL_ERROR_SSL, reason)
    error.reason = reason
    return error


def _native_config(
    settings: GatewaySettings, context: ssl.SSLContext, is_movable: bool, ticket_secrets: int
) -> TlsServerConfig:
    """Return the configuration for rustls. Raises CoreError if rustls cannot serve these files as OpenSSL does, and OSError."""
    if context.keylog_filename:
        raise CoreError("SSLKEYLOGFILE is set")
    chain = read_chain(settings.tls_certificate)
    if not all(entry.startswith(b"-----BEGIN CERTIFICATE") for entry in chain):  # rustls would skip the other entries
        raise CoreError("the chain has a TRUSTED CERTIFICATE or an X509 CERTIFICATE")
    key = read_pem(settings.tls_key or settings.tls_certificate).replace(codecs.BOM_UTF8, b"")
    return TlsServerConfig(b"\n".join(chain), key, is_movable, ticket_secrets)


class TlsTransport(TlsStream, asyncio.BufferedProtocol):
    """TLS layer of one socket: the protocol of a plain transport, and the transport of a BufferedProtocol.

    Unlike with the TLS transport of asyncio, the protocol's `connection_made` is called before the handshake, and
    the protocol must not write until it has received data. The limits of the write buffer are always 0, so the protocol is
    paused whenever the socket has not accepted everything.
    """

    __slots__ = (
        "_close_timer",
        "_context",
        "_has_sent_eof",
        "_is_blocked",
        "_on_failure",
        "_plain",
        "_table",
        "descriptor",
    )

    _plain: asyncio.Transport

    def __init__(
        self,
        origin: TlsServerConfig | TlsHandshake | TlsState,
        buffer: memoryview,
        context: ssl.SSLContext,
        table: ConnectionTable,
        descriptor: int,
    ) -> None:
        self._context = context
        self._table = table
        self.descriptor = descriptor
        self._is_blocked = False
        """Whether the plain transport buffers data, so that nothing else may write to the socket."""
        self._has_sent_eof = False
        self._on_failure: FailureCallback | None = None
        self._close_timer: asyncio.TimerHandle | None = None

    def move(self, transfer: Callable[[TlsState], bool]) -> bool:
        """Pass the state to another process by `transfer`. Return False if the connection stays, as with TLS 1.2."""
        return self._export(transfer)

    def open(
        self, client: socket.socket, protocol: asyncio.BufferedProtocol, on_failure: FailureCallback
    ) -> asyncio.Future[Any] | None:
        """Connect the socket to the first protocol, like `open_transport`. `on_failure` also gets a handshake's error."""
        self._protocol, self._on_failure = protocol, on_failure
        return open_transport(self._table.loop, client, self, on_failure)

    # --- what the plain transport calls ---

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._plain = cast(asyncio.Transport, transport)
        self._plain.set_write_buffer_limits(high=0, low=0)
        self._direct_descriptor = self.descriptor
        self._protocol.connection_made(self)
        if self._has_unread or self._has_unsent:  # not at once, because uvloop ignores a pause until this call returns
            self._table.loop.call_soon(self._catch_up)

    def pause_writing(self) -> None:
        self._is_blocked, self._direct_descriptor = True, -1
        self._protocol.pause_writing()

    def resume_writing(self) -> None:
        self._is_blocked, self._direct_descriptor = False, -1 if self._has_sent_eof else self.descriptor
        self._protocol.resume_writing()

    def eof_received(self) -> None:
        self._shut_down()

    def connection_lost(self, exc: Exception | None) -> None:
        self._is_closing = True
        if self._close_timer is not None:
            self._close_timer.cancel()
        self._report_failure(exc or ConnectionResetError("the client has closed the connection"))
        protocol, self._protocol = self._protocol, None
        protocol.connection_lost(exc)

    # --- what the base class calls ---

    def send_pending(self) -> None:
        """Write handshake messages, alerts, and the ciphertext that a direct write has left over."""
        self.write(b"")

    def _fail(self, reason: str) -> None:
        self._report_failure(tls_error(reason))
        self.abort()

    def _close_notify_received(self) -> None:
        self._table.loop.call_soon(self._shut_down)  # after the replies to the last messages were written

    # --- what the protocol calls ---

    def get_protocol(self) -> asyncio.BaseProtocol | None:
        return cast("asyncio.BaseProtocol | None", self._protocol)

    def set_protocol(self, protocol: asyncio.BufferedProtocol) -> None:
        self._protocol = protocol
        if not self._is_handshaking:
            self._on_failure = None  # releases the first protocol
        if self._is_blocked:
            protocol.pause_writing()

    def get_extra_info(self, name: str, default: object = None) -> Any:
        """Return information about the socket. "sslcontext" is not None, by which aiohttp and the doors recognize TLS."""
        return self._context if name == "sslcontext" else self._plain.get_extra_info(name, default)

    def pause_reading(self) -> None:
        if not self._is_closing:
            self._is_paused = True
            self._plain.pause_reading()

    def resume_reading(self) -> None:
        if self._is_paused:
            self._is_paused = False
            if self._has_unread:
                self._table.loop.call_soon(self._deliver_unread)
            else:
                self._plain.resume_reading()

    def write(self, data: bytes | bytearray | memoryview) -> None:
        if self._may_write() and (ciphertext := self._encrypt(bytes(data))):
            self._plain.write(ciphertext)

    def writelines(self, pieces: Iterable[bytes | bytearray | memoryview]) -> None:
        self.write(b"".join(pieces))

    def set_write_buffer_limits(self, high: int | None = None, low: int | None = None) -> None:
        """Keep the limits at 0. Direct writes must know whether the plain transport buffers anything."""

    def get_write_buffer_size(self) -> int:
        return self._plain.get_write_buffer_size()

    def can_write_eof(self) -> bool:
        return True

    def write_eof(self, data: bytes = b"") -> None:
        """Send `data` and close_notify, and close the sending direction of the socket. Incoming data still reach the protocol."""
        if self._send_close_notify(data):
            self._plain.write_eof()

    def is_closing(self) -> bool:
        return self._is_closing or self._plain.is_closing()

    def close(self) -> None:
        """Send close_notify, and discard incoming data until the peer closes, for at most `linger_seconds`.

        Closing a socket that still receives data makes the kernel send a reset, which can overtake the last response.
        """
        if self._has_sent_eof:  # the protocol has lingered already
            self._shut_down()
        elif not self.is_closing():
            self._close_timer = self._table.loop.call_later(self._table.linger_seconds, self._plain.close)
            try:
                self.write_eof()
            except OSError:  # asyncio's own event loop raises this if the peer has already disconnected
                self.abort()
            self._is_closing = True
            self._plain.resume_reading()

    def abort(self) -> None:
        self._is_closing = True
        self._plain.abort()

    # --- internal ---

    def _catch_up(self) -> None:
        """Pass on the plaintext and the ciphertext that a HandshakePool or another process has left."""
        protocol = self._protocol
        self._deliver_safely()
        if self._protocol is protocol:  # otherwise the next protocol's response takes the ciphertext along
            self.send_pending()

    def _deliver_unread(self) -> None:
        """Pass on the plaintext that has waited during a pause. The socket stays paused until then, which bounds the memory."""
        self._deliver_safely()
        if not (self._is_paused or self.is_closing()):
            self._plain.resume_reading()

    def _deliver_safely(self) -> None:
        try:
            self._deliver()
        except Exception:
            self.abort()  # as a plain transport does if its protocol raises
            raise

    def _may_write(self) -> bool:
        return not (self._has_sent_eof or self._is_closing or self._plain.is_closing())

    def _send_close_notify(self, data: bytes = b"") -> bool:
        """End the encrypted stream after `data`. Return False if the stream has ended already."""
        if not self._may_write():
            return False
        self._has_sent_eof, self._direct_descriptor = True, -1
        self._plain.write(self._encrypt(data) + self._close_notify())
        return True

    def _shut_down(self) -> None:
        """Send close_notify, and close the socket without waiting for the peer."""
        if not self._is_handshaking:
            self._send_close_notify()
        self._is_closing = True
        self._plain.close()

    def _report_failure(self, error: Exception) -> None:
        on_failure, self._on_failure = self._on_failure, None
        if on_failure is not None and self._is_handshaking:
            on_failure(error)
