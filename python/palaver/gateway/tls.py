"""TLS of client sockets: rustls in the native core, or Python's `ssl` where rustls cannot be used."""

import asyncio
import codecs
import socket
import ssl
from collections.abc import Callable
from typing import Any, Final

from palaver.base.net.acceptor import open_transport
from palaver.core import CoreError
from palaver.gateway.connection_table import ConnectionTable, log
from palaver.native import TlsHandshake, TlsServerConfig
from palaver.settings import GatewaySettings
from palaver.settings.tls import read_chain, read_pem, server_tls

FailureCallback = Callable[[BaseException], None]
TlsState = tuple[bytes, bytes, bytes]
"""State with which another process continues a TLS connection. The state contains the connection's secrets."""
TlsOrigin = TlsServerConfig | TlsHandshake | TlsState
"""Source of a connection's TLS session."""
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

    def open_in_python(
        self,
        table: ConnectionTable,
        client: socket.socket,
        protocol: asyncio.BufferedProtocol,
        on_failure: FailureCallback,
    ) -> asyncio.Future[Any] | None:
        """Connect an accepted socket to a protocol through Python's TLS, like `open_transport`.

        The caller must limit the time. `on_failure` also gets the error of a failed handshake.
        """
        return open_transport(
            table.loop,
            client,
            protocol,
            on_failure,
            ssl=self.context,
            ssl_handshake_timeout=2 * table.settings.handshake_seconds,  # must not expire before the caller's limit
            ssl_shutdown_timeout=table.linger_seconds,
        )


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
