"""WebSocket of the client (RFC 6455), based on picows.

The listener is called synchronously as frames arrive. After `connect`, the owner must call `close` or wait for
`on_close`.
"""

import asyncio
import ipaddress
import logging
import os
import socket
import ssl
import time
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager, suppress
from typing import Any, Final, Protocol
from urllib.parse import urlsplit

from picows import WSError, WSFrame, WSHandshakeError, WSListener, WSMsgType, WSTransport, WSUpgradeResponse, ws_connect
from python_socks import ProxyError

from palaver.base.net.outgoing import default_trust, explain_failure, proxy_for, through
from palaver.base.net.retry_after import parse_retry_after
from palaver.client.errors import ConnectionLost
from palaver.client.node_selector import with_room_hint
from palaver.protocol.close_codes import RESET_SUBPROTOCOL, CloseCode
from palaver.settings.addresses import can_bind, is_address

MAX_MESSAGE_BYTES = 64 * 1024 * 1024
"""Maximum size of a received message, in bytes. Fits the snapshot of a thousand participants with maximal attributes."""
_KEEPALIVE_OPTIONS = {"TCP_KEEPIDLE": 2, "TCP_KEEPINTVL": 1, "TCP_KEEPCNT": 3, "TCP_USER_TIMEOUT": 5000}
"""TCP options that close a connection after five seconds without a packet from the server, where the system supports them. The
default timeouts are a quarter of an hour, but a node keeps a disconnected session only for ten seconds."""
CLOSE_SECONDS = 2.0
"""Timeout for the other side's CLOSE frame, in seconds."""
NEXT_ADDRESS_SECONDS: Final = 0.25
"""Delay before the next address of a host name is tried in parallel, in seconds (RFC 8305 § 5). A lost machine never answers."""
SUBPROTOCOL = "palaver.v1"
_CAUSES: Final = {
    403: "gateway.origins does not let this client or page in, nor does anonymous.origins",
    404: "the path of the gateway is another, /v1 as a rule",
    426: "a proxy in between does not pass WebSockets on",
    502: "a proxy does not reach the node",
    503: "the node is full, shuts down or has not joined its cluster, or a proxy does not reach it",
    504: "a proxy does not reach the node",
}
"""Likely cause of a failed WebSocket handshake by HTTP status, as in clients/js/src/palaver-errors.ts."""
ADDRESS_CHANGE_GROUPS: Final = 0x10 | 0x100
"""Multicast groups of rtnetlink for changes of IPv4 and IPv6 addresses."""
NETLINK_MESSAGE_BYTES: Final = 8192

_picows_log = logging.getLogger("palaver.client.picows")
_picows_log.setLevel(logging.WARNING)  # picows logs every connection at INFO


def _explain_refusal(url: str, response: WSUpgradeResponse | None) -> str:
    """Return an explanation of why a server has refused the WebSocket handshake."""
    if response is None:
        return f"{url} opens no WebSocket: what answers is no HTTP server"
    server, target = response.headers.get("Server", "the server"), response.headers.get("Location")
    cause = f"it redirects to {target}" if target else _CAUSES.get(response.status, "it is no gateway")
    return f"{url} opens no WebSocket: {server} answers with HTTP {response.status.value} ({cause})"


def _explain_error(error: Exception) -> str:
    """Return the system's message for an errno. asyncio's messages repeat the call and the address."""
    if isinstance(error, ssl.SSLError | ConnectionResetError):  # their errno can be a code of OpenSSL, or None
        return explain_failure(error, None)
    if isinstance(error, OSError) and error.errno is not None and error.errno > 0:
        return os.strerror(error.errno)
    return str(error) or "no answer in time"


def _enable_keepalive(connection: socket.socket) -> None:
    connection.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
    for name, value in _KEEPALIVE_OPTIONS.items():
        if (option := getattr(socket, name, None)) is not None:
            connection.setsockopt(socket.IPPROTO_TCP, option, value)


class _HangUpFilter:
    """Exception handler of an event loop while WebSockets connect. Passes all reports on to the previous handler, except one.

    If a server hangs up during the TLS handshake, aiofastnet 1.2 raises ConnectionResetError, but also reports that class to the
    loop as if it were an exception, which breaks the logging. Without aiofastnet, asyncio's TLS takes 256 KiB for each socket.
    """

    def __init__(self, loop: asyncio.AbstractEventLoop) -> None:
        self._previous = loop.get_exception_handler()
        self._users = 0

    def __call__(self, loop: asyncio.AbstractEventLoop, context: dict[str, Any]) -> None:
        if context.get("exception") is ConnectionResetError and context.get("message") == "SSL handshake failed":
            return
        if self._previous is None:
            loop.default_exception_handler(context)
        else:
            self._previous(loop, context)

    @classmethod
    @asynccontextmanager
    async def installed(cls) -> AsyncIterator[None]:
        """Filter the reports of the running loop until the last of all overlapping blocks has ended."""
        loop = asyncio.get_running_loop()
        if not isinstance(handler := loop.get_exception_handler(), cls):
            loop.set_exception_handler(handler := cls(loop))
        handler._users += 1
        try:
            yield
        finally:
            handler._users -= 1
            if not handler._users and loop.get_exception_handler() is handler:
                loop.set_exception_handler(handler._previous)


class WebSocketListener(Protocol):
    def on_message(self, message: bytes, binary: bool) -> None: ...

    def on_close(self, error: ConnectionLost) -> None:
        """Handle the end of the connection. No other call follows."""


class WebSocket(WSListener):
    """Client WebSocket whose `send` and `close` never raise or block. After `close`, the listener only gets `on_close`."""

    def __init__(self, listener: WebSocketListener) -> None:
        self._listener = listener
        self._transport: WSTransport | None = None
        self._loop = asyncio.get_running_loop()
        self._fragments: list[bytes] = []
        self._fragment_bytes = 0
        self._is_binary = False
        self._close_error: ConnectionLost | None = None
        self._close_timer: asyncio.TimerHandle | None = None
        self._address_monitor: AddressMonitor | None = None
        self._has_ended = False

    @classmethod
    async def connect(
        cls,
        url: str,
        listener: WebSocketListener,
        *,
        seconds: float = 10.0,
        tls: ssl.SSLContext | None = None,
        headers: dict[str, str] | None = None,
        room: str | None = None,
        spreads: bool = False,
    ) -> WebSocket:
        """Open a connection, with `room` and `spreads` as hints in the URL. Raise ConnectionLost."""
        websocket, proxy = cls(listener), None
        try:
            proxy = proxy_for(url)
            resolves_name = not proxy and not is_address(urlsplit(url).hostname or "")
            if tls is None and urlsplit(url).scheme == "wss":
                tls = default_trust()
            async with asyncio.timeout(seconds), _HangUpFilter.installed():
                _, opened = await ws_connect(
                    lambda: websocket,
                    with_room_hint(url, room, spreads=spreads),
                    ssl_context=tls,
                    proxy=proxy.url_with_credentials if proxy else None,
                    websocket_handshake_timeout=seconds,
                    max_frame_size=MAX_MESSAGE_BYTES,
                    max_redirects=0,
                    happy_eyeballs_delay=NEXT_ADDRESS_SECONDS if resolves_name else None,  # an option of aiofastnet
                    logger_name=_picows_log,
                    extra_headers={"Sec-WebSocket-Protocol": f"{SUBPROTOCOL}, {RESET_SUBPROTOCOL}", **(headers or {})},
                )
        except WSHandshakeError as error:
            refusal = ConnectionLost(1006, _explain_refusal(url, error.response))
            if error.response is not None:
                refusal.status = error.response.status.value
                refusal.retry_after = parse_retry_after(error.response.headers.get("Retry-After", ""), time.time())
            raise refusal from error
        except (OSError, WSError, TimeoutError, ValueError, ProxyError) as error:
            websocket.close()
            raise ConnectionLost(1006, f"cannot connect to {url}: {_explain_error(error)}{through(proxy)}") from error
        except asyncio.CancelledError:
            websocket.close()
            raise
        if opened is None:
            raise ConnectionLost(1006, f"cannot connect to {url}: it hung up before it answered")
        return websocket

    def send(self, message: bytes, binary: bool) -> None:
        if self._transport is not None and self._close_error is None:
            self._transport.send(WSMsgType.BINARY if binary else WSMsgType.TEXT, message)

    def close(self, code: int = CloseCode.NORMAL, reason: str = "") -> None:
        """Start the close handshake. `on_close` reports this code."""
        if self._close_error is not None:
            return
        self._close_error = ConnectionLost(code, reason)
        if self._transport is None:  # the handshake may still succeed
            return
        self._send_close(code, reason)
        self._close_timer = self._loop.call_later(CLOSE_SECONDS, self._transport.disconnect, False)

    # --- callbacks of picows ---

    def on_ws_connected(self, transport: WSTransport) -> None:
        self._transport = transport
        if self._close_error is not None:
            transport.disconnect(False)
        with suppress(OSError):  # the connection may have closed already
            connection = transport.underlying_transport.get_extra_info("socket")
            _enable_keepalive(connection)
            self._address_monitor = AddressMonitor(connection.getsockname()[0], self._on_address_lost)

    def on_ws_frame(self, transport: WSTransport, frame: WSFrame) -> None:
        kind = frame.msg_type
        if kind == WSMsgType.CLOSE:
            self._on_close_frame(frame)
        elif self._close_error is not None:
            return
        elif frame.rsv1 or frame.rsv2 or frame.rsv3:
            self.close(CloseCode.PROTOCOL_ERROR, "reserved bits are set")
        elif kind in (WSMsgType.TEXT, WSMsgType.BINARY, WSMsgType.CONTINUATION):
            self._add_fragment(frame, kind)

    def on_ws_disconnected(self, transport: WSTransport) -> None:
        if self._close_timer is not None:
            self._close_timer.cancel()
        if self._address_monitor is not None:
            self._address_monitor.close()
        if not self._has_ended:
            self._has_ended = True
            self._listener.on_close(self._close_error or ConnectionLost(1006))

    # --- internals ---

    def _on_address_lost(self) -> None:
        if self._close_error is None:
            self._close_error = ConnectionLost(1006, "this host has changed networks")
        if self._transport is not None:
            self._transport.disconnect(False)

    def _add_fragment(self, frame: WSFrame, kind: WSMsgType) -> None:
        if (kind == WSMsgType.CONTINUATION) != bool(self._fragments):
            self.close(CloseCode.PROTOCOL_ERROR, "a fragment is out of order")
            return
        payload = frame.get_payload_as_bytes()
        if kind != WSMsgType.CONTINUATION:
            self._is_binary = kind == WSMsgType.BINARY
            if frame.fin:
                self._listener.on_message(payload, self._is_binary)
                return
        self._fragments.append(payload)
        self._fragment_bytes += len(payload)
        if self._fragment_bytes > MAX_MESSAGE_BYTES:
            self.close(CloseCode.TOO_BIG, "a message is too big")
        elif frame.fin:
            message = b"".join(self._fragments)
            self._fragments, self._fragment_bytes = [], 0
            self._listener.on_message(message, self._is_binary)

    def _on_close_frame(self, frame: WSFrame) -> None:
        payload = frame.get_payload_as_bytes()
        code = int.from_bytes(payload[:2], "big") if len(payload) >= 2 else 1005
        if self._close_error is None:
            self._close_error = ConnectionLost(code, payload[2:].decode("utf-8", "replace"))
            self._close_error.is_remote = True
            self._send_close(code if code != 1005 else CloseCode.NORMAL, "")
        if self._transport is not None:
            self._transport.disconnect()

    def _send_close(self, code: int, reason: str) -> None:
        # A reason has at most 123 bytes (RFC 6455 § 5.5). picows' `send_close` supports only the RFC's codes.
        assert self._transport is not None, "only a connected socket is closed"
        body = code.to_bytes(2, "big") + reason.encode()[:123]
        self._transport.send(WSMsgType.CLOSE, body)


class SessionSocket:
    """One WebSocket of a session. Passes itself to the callbacks, so that the session can ignore replaced sockets.

    After `open`, the owner must close `socket`.
    """

    socket: WebSocket

    def __init__(
        self,
        url: str,
        handle_message: Callable[[SessionSocket, bytes], None],
        handle_close: Callable[[SessionSocket, ConnectionLost], None],
    ) -> None:
        self.url = url
        self.closed = asyncio.Event()
        self.close_error: ConnectionLost | None = None
        self._handle_message = handle_message
        self._handle_close = handle_close

    async def open(
        self,
        seconds: float,
        tls: ssl.SSLContext | None,
        headers: dict[str, str] | None,
        room: str | None = None,
        *,
        spreads: bool = False,
    ) -> None:
        """Connect within `seconds`. Raise ConnectionLost."""
        self.socket = await WebSocket.connect(
            self.url, self, seconds=seconds, tls=tls, headers=headers, room=room, spreads=spreads
        )
        if self.close_error is not None:  # The socket was closed before `connect` returned.
            raise self.close_error

    def on_message(self, message: bytes, binary: bool) -> None:
        self._handle_message(self, message)

    def on_close(self, error: ConnectionLost) -> None:
        self.close_error = error
        self.closed.set()
        self._handle_close(self, error)


class AddressMonitor:
    """Detector of a lost local IP address, as when a laptop changes networks. Calls `on_lost` once; call `close` at the end.

    TCP takes seconds to notice the loss, while Linux announces it over rtnetlink(7). Does nothing on other systems.
    """

    def __init__(self, address: str, on_lost: Callable[[], None]) -> None:
        self._address = address
        self._on_lost = on_lost
        self._socket: socket.socket | None = None
        family = getattr(socket, "AF_NETLINK", None)
        if family is None or ipaddress.ip_address(address).is_loopback:
            return
        with suppress(OSError):  # sandboxes may not allow netlink sockets
            self._socket = socket.socket(family, socket.SOCK_RAW | socket.SOCK_NONBLOCK, socket.NETLINK_ROUTE)
            self._socket.bind((0, ADDRESS_CHANGE_GROUPS))
            asyncio.get_running_loop().add_reader(self._socket, self._on_address_change)

    def close(self) -> None:
        if self._socket is not None:
            asyncio.get_running_loop().remove_reader(self._socket)
            self._socket.close()
            self._socket = None

    def _on_address_change(self) -> None:
        assert self._socket is not None, "only an open socket becomes readable"
        with suppress(OSError):  # The kernel reports dropped messages. The address is checked anyway.
            self._socket.recv(NETLINK_MESSAGE_BYTES)
        if not can_bind(self._address):
            self.close()
            self._on_lost()
