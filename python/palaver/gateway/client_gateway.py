"""WebSocket gateway: accepts clients, passes their messages to a handler, and disconnects them gradually when the node drains."""

import asyncio
import os
import socket
import ssl
import time
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import contextmanager
from functools import partial
from typing import Any, Final, cast

from msgspec.structs import replace

from palaver.base.forks import parent_only_sets
from palaver.base.net.acceptor import AcceptBatch, Acceptor
from palaver.base.net.listening import Address, explain_bind_error, open_listener
from palaver.base.net.platform import has_peer_closed
from palaver.core import CoreError
from palaver.errors import StartError
from palaver.gateway.connection import WebSocketConnection, encode_dict
from palaver.gateway.connection_table import ConnectionTable, HttpRequestHandler, LogIn, RefusalReporter, Socket, log
from palaver.gateway.counters import GatewayCounters
from palaver.gateway.frames import MAX_REASON_BYTES
from palaver.gateway.handshake import split_list
from palaver.gateway.inbox import MAX_PENDING_CONNECTIONS, ClosableQueue, Inbox
from palaver.gateway.message_handler import Message, MessageHandler, batch_receiver
from palaver.gateway.page_source import PageSource
from palaver.gateway.policy import HandshakePolicy, normal_address
from palaver.gateway.refusal import HttpRefusal
from palaver.gateway.socket_intake import SocketIntake
from palaver.gateway.socket_transport import new_transport
from palaver.gateway.tls import GatewayTls, TlsState
from palaver.gateway.upgrade import PendingUpgrade, Steering, capacity_refusal, is_abandoned_upgrade
from palaver.native import SocketPoller, TlsHandshake
from palaver.protocol.close_codes import CloseCode
from palaver.settings import GatewaySettings
from palaver.settings.addresses import LOOPBACK
from palaver.settings.tls import read_certificate
from palaver.signaling.ports import Connection, check_connection

MIN_STEP_SECONDS: Final = 0.05
"""Minimum interval between two batches of disconnects during a drain, in seconds."""
LAST_CLOSE_SECONDS: Final = 1.0
"""Time that a drain waits for the last closing handshakes, in seconds. Covers a round trip on a bad network."""
SHUTDOWN_REASON: Final = "the node shuts down"
_TRY_AGAIN_LATER: Final = 1013


def redirect_reason(alternatives: Sequence[str], rotation: int) -> str:
    """Return a close reason, "go to URL URL …", with as many URLs as fit. `rotation` rotates the list to distribute the clients.

    Clients look for words that begin with ws:// or wss:// and try the URLs in this order.
    """
    if not alternatives:
        return SHUTDOWN_REASON
    start = rotation % len(alternatives)
    reason = "go to"
    for url in (*alternatives[start:], *alternatives[:start]):
        if len(reason) + 1 + len(url) <= MAX_REASON_BYTES:
            reason += f" {url}"
    return reason


async def run_staggered[Item](items: Sequence[Item], action: Callable[[Item], None], seconds: float) -> None:
    """Call `action` for each item, evenly spread over `seconds`, starting immediately."""
    steps = max(1, min(len(items), int(seconds / MIN_STEP_SECONDS)))
    for step in range(steps):
        for item in items[step::steps]:
            action(item)
        if step + 1 < steps:
            await asyncio.sleep(seconds / steps)


class AdoptedSocketProtocol(asyncio.BufferedProtocol):
    """Temporary asyncio protocol for a socket that another process has handed over. Calls `on_open` before any data is read."""

    def __init__(self, table: ConnectionTable, on_open: Callable[[asyncio.Transport], None]) -> None:
        self._table = table
        self._on_open = on_open

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._on_open(cast(asyncio.Transport, transport))

    def get_buffer(self, sizehint: int) -> memoryview:
        return self._table.scratch


class QueueingMessageHandler:
    """Default message handler, which queues connections for `accept` and messages for `receive`. Both queues are bounded."""

    def __init__(self) -> None:
        self.accepted: ClosableQueue[WebSocketConnection] = ClosableQueue()

    def connected(self, connection: Connection) -> None:
        socket = _socket(connection)
        if len(self.accepted) >= MAX_PENDING_CONNECTIONS:
            socket.close(_TRY_AGAIN_LATER, "too many connections wait to be accepted")
            return
        socket.inbox = Inbox(socket.pause_reading, socket.resume_reading)
        self.accepted.put(socket)

    def received(self, connection: Connection, message: Message) -> None:
        inbox = _socket(connection).inbox
        if inbox is not None:
            inbox.put(message)

    def disconnected(self, connection: Connection, code: int) -> None:
        inbox = _socket(connection).inbox
        if inbox is not None:
            inbox.close()


def _socket(connection: Connection) -> WebSocketConnection:
    assert isinstance(connection, WebSocketConnection), "the gateway only creates WebSocketConnections"
    return connection


class ClientGateway:
    """WebSocket server at one address, on the running event loop.

    With a handler, call `start`, or `run`, which also waits until `close`. The handler is called for each connection, message and
    disconnection. Without a handler, get connections from `await accept()` and messages from `await connection.receive()`. Set
    `authenticated` on trusted connections; the others are closed after `handshake_seconds`.

    `clock` must be monotonic. Deadlines are checked at each tick of the timer wheel. Raises SettingsError.
    """

    def __init__(
        self,
        settings: GatewaySettings | None = None,
        handler: MessageHandler | None = None,
        clock: Callable[[], float] = time.monotonic,
        *,
        token_in_query: bool = False,
        anonymous_origins: Sequence[str] = (),
        close_seconds: float = 3.0,
        linger_seconds: float = 1.0,
        is_ready: Callable[[], bool] | None = None,
        why_unavailable: Callable[[], str | None] | None = None,
        report_refusal: RefusalReporter = lambda address, reason, message: None,
        may_read: Callable[[], bool] | None = None,
        may_write: Callable[[], bool] | None = None,
        sends_keepalives: Callable[[], bool] = lambda: False,
        may_defer_routine: bool = False,
        log_in: LogIn | None = None,
        is_mounted: bool = False,
        ticket_secrets: int = -1,
    ) -> None:
        """Create a gateway that does not listen yet.

        `is_ready` is the answer to health checks of load balancers. `may_read` is called before received data is
        processed. If it returns False, the caller must call `table.read_deferred` later. `may_write` is called before
        queued frames are written at the end of a loop turn. If it returns False, the caller must call `table.flush`
        later. `ticket_secrets` is the descriptor of the secrets for TLS session tickets that workers share. ConnectionTable
        describes the other arguments.
        """
        settings = GatewaySettings() if settings is None else settings
        if not isinstance(settings, GatewaySettings):
            raise TypeError(f"expected GatewaySettings, such as settings.gateway, not {type(settings).__name__}")
        self.settings = settings
        self._accept_queue: ClosableQueue[WebSocketConnection] | None = None
        if handler is None:
            handler = QueueingMessageHandler()
            self._accept_queue = handler.accepted
        self.is_mounted = is_mounted
        """Whether clients arrive through a web server, so that the gateway's own port is of no use to them."""
        self._page_ports: tuple[int, ...] = ()
        self._anonymous_origins = anonymous_origins
        self._policy = self._make_policy(settings, token_in_query, anonymous_origins)
        self._ticket_secrets = ticket_secrets
        self._tls = GatewayTls.load(settings, self._ticket_secrets)
        self.certificate = read_certificate(settings.tls_certificate)
        """Certificate that clients see, in PEM format. Empty without TLS."""
        self.certificate_file = settings.tls_certificate
        self._find_challenge: Callable[[], ssl.SSLContext | None] | None = None
        self.table = ConnectionTable(
            settings=settings,
            handler=handler,
            deliver=self.handle_message,
            clock=clock,
            close_seconds=close_seconds,
            linger_seconds=linger_seconds,
            is_ready=is_ready,
            report_refusal=report_refusal,
            may_read=may_read,
            may_write=may_write,
            why_unavailable=why_unavailable or (lambda: None),
            sends_keepalives=sends_keepalives,
            may_defer_routine=may_defer_routine,
            log_in=log_in or (lambda client, head, is_secure, scope: None),
        )
        self._receive = batch_receiver(handler)
        self._acceptor = Acceptor(
            self._accepted,
            self._is_abandoned,
            lambda: self.table.is_write_blocked,
            self._accept_natively,
            self._count_unfinished,
        )
        self.expects_resumes: Callable[[], bool] = lambda: False
        self._resuming: list[WebSocketConnection] = []
        """Connections that have opened while resumes were expected, and may not have authenticated yet."""
        self.intake = SocketIntake(self.table, self._open_kept)
        self._local_acceptor = Acceptor(self._accepted_locally)
        self._local_listener: socket.socket | None = None
        self._steering: Steering | None = None
        self._steers_tls = False
        self._divert: Callable[[socket.socket, str], bool] = lambda client, peer: False
        self._address: tuple[str, int] | None = None
        self._closed = asyncio.Event()

    @property
    def counters(self) -> GatewayCounters:
        return self.table.counters

    @property
    def policy(self) -> HandshakePolicy:
        """Current rules for origins and proxies."""
        return self._policy

    @property
    def has_tls(self) -> bool:
        return self._tls is not None

    @property
    def paused(self) -> bool:
        """Whether the gateway accepts no clients at the moment because the process has no free file descriptors."""
        return self._acceptor.paused

    @property
    def pauses(self) -> int:
        """Number of times that the gateway has stopped accepting clients for lack of file descriptors."""
        return self._acceptor.pauses

    def take_backlog(self) -> bool:
        """Return whether connections have waited in the kernel all the time since the previous call."""
        return self._acceptor.pace.take_backlog()

    @property
    def is_serving(self) -> bool:
        return self._address is not None and not self.table.closing

    @property
    def address(self) -> tuple[str, int]:
        """Bound host and port. Available after `start`."""
        if self._address is None:
            raise RuntimeError("the gateway is not started")
        return self._address

    async def start(
        self,
        host: str | None = None,
        port: int | None = None,
        *,
        own_port: int | None = None,
        listeners: Sequence[socket.socket] = (),
        shared: bool = False,
    ) -> None:
        """Start listening, by default at the address in the settings. Raises StartError if the address is unavailable.

        With `shared` or `own_port`, other processes share the port. This process alone listens at `own_port`. `listeners` are
        sockets that already listen, and `host` limits those at all addresses. The gateway closes them.
        """
        if self._address is not None:
            raise RuntimeError("the gateway is started already")
        host = self.settings.host if host is None else host
        port = self.settings.port if port is None else port
        self.table.start()
        failing_port = port
        try:
            self.table.poller = SocketPoller(self.table.loop)
            self.intake.start(self._policy)
            if own_port is not None:
                failing_port = own_port
                # The supervisor keeps this port reserved, so it must be bound as a shared port.
                await self._acceptor.listen(host, own_port, shared=True)
                failing_port = port
            if listeners:
                is_restricted = await self._acceptor.restrict(listeners, host)
                bound_host, bound_port = self._acceptor.accept_from(listeners)
                self._address = host if is_restricted else bound_host, bound_port
            else:
                self._address = await self._acceptor.listen(host, port, shared=shared or own_port is not None)
        except OSError as error:
            self.intake.stop()
            self.table.stop()
            self.table.poller = None
            raise StartError(explain_bind_error("gateway", host, failing_port, error)) from error
        parent_only_sets[self] = self.table.poller.descriptors

    @contextmanager
    def holding_clients(self) -> Iterator[None]:
        """Let clients wait in the backlog of the listeners that the block opens, until the block has ended without an error."""
        self._acceptor.hold()
        yield
        self._acceptor.release()

    def add_listeners(self, listeners: Sequence[socket.socket]) -> None:
        """Accept clients from further listening sockets, which the gateway closes. The gateway must be serving."""
        if listeners:
            self._acceptor.accept_from(listeners)

    def move_to(self, listeners: Sequence[socket.socket]) -> None:
        """Add listeners whose address becomes the gateway's. The earlier ones stay open for the clients that know them."""
        self._address = self._acceptor.accept_from(listeners)

    def remove_listeners(self, listeners: Sequence[socket.socket]) -> None:
        """Close sockets that were passed to `add_listeners`."""
        self._acceptor.close_listeners(listeners)

    def stop_listening(self) -> None:
        """Leave new clients to the other processes that share the port."""
        self._acceptor.close()

    def local_listener(self) -> socket.socket:
        """Return the listener for the node's own processes, which the first call opens on loopback. Raises OSError.

        Its clients need a token like all others. They need no TLS, and a drain or a full gateway does not turn them away.
        """
        if self._local_listener is None:
            self._local_listener = open_listener(socket.AF_INET, (LOOPBACK, 0))
            self._local_acceptor.accept_from([self._local_listener])
        return self._local_listener

    def prepare(
        self, settings: GatewaySettings, *, token_in_query: bool = False, anonymous_origins: Sequence[str] = ()
    ) -> Callable[[], None]:
        """Validate new settings and return a function that applies them, which cannot fail. Raises SettingsError.

        Host, port, path, intervals and the use of TLS must not change. The certificate is read again and applies to new
        handshakes; existing connections are not affected.
        """
        policy = self._make_policy(settings, token_in_query, anonymous_origins)
        tls = GatewayTls.load(settings, self._ticket_secrets)
        certificate = read_certificate(settings.tls_certificate)

        def apply() -> None:
            if self._find_challenge is None:
                self._tls, self.certificate, self.certificate_file = tls, certificate, settings.tls_certificate
            self._policy, self.settings, self._anonymous_origins = policy, settings, anonymous_origins
            self.table.reconfigure(settings)
            if self.is_serving:
                self.intake.set_policy(policy)

        return apply

    def expect_certificate(self, find_challenge: Callable[[], ssl.SSLContext | None]) -> None:
        """Use TLS with the certificates of `use_certificate`, and close the sockets of clients until the first one.

        `find_challenge` is called before sockets are accepted. It returns the context for a pending ACME challenge, or None.
        """
        self._tls, self._find_challenge = GatewayTls.without_certificate(), find_challenge

    def use_certificate(self, file: str) -> None:
        """Serve new handshakes with the key and chain in a PEM file. Raises SettingsError."""
        tls = GatewayTls.load(replace(self.settings, tls_certificate=file, tls_key=file), self._ticket_secrets)
        self._tls, self.certificate, self.certificate_file = tls, read_certificate(file), file

    def allow_page_ports(self, ports: Iterable[int]) -> None:
        """Allow WebSockets from the web pages that this node serves at these ports, in addition to gateway.origins."""
        self._page_ports = tuple(ports)
        self._policy = self._make_policy(self.settings, self._policy.token_in_query, self._anonymous_origins)

    async def run(self, host: str | None = None, port: int | None = None) -> None:
        """Serve until `close` is called. If the task is cancelled, connections are closed with code 4001."""
        await self.start(host, port)
        try:
            await self._closed.wait()
        finally:
            await self.close()

    async def drain(self, seconds: float) -> None:
        """Refuse new clients (503) and close all connections with code 4001, evenly spread over `seconds`.

        The close reason lists `settings.alternatives`. Returns when all clients are gone, or one second after the last close;
        connections that are still open then time out as usual. To abort a drain, cancel it and call `set_draining(False)`.
        """
        table = self.table
        table.set_draining(True)
        clients = (each for each in table.sockets if not (isinstance(each, WebSocketConnection) and each.is_local))
        oldest_first = sorted((socket for socket in clients if socket.is_open), key=lambda socket: socket.id)
        alternatives = self.settings.alternatives

        def disconnect(socket: Socket) -> None:
            socket.close(CloseCode.SHUTDOWN, redirect_reason(alternatives, socket.id))

        await run_staggered(oldest_first, disconnect, seconds)
        await table.wait_until_empty(LAST_CLOSE_SECONDS)

    def set_draining(self, is_on: bool) -> None:
        """Refuse new clients from now on, or accept them again."""
        self.table.set_draining(is_on)

    async def close(
        self,
        code: int = CloseCode.SHUTDOWN,
        reason: str = SHUTDOWN_REASON,
        spread_seconds: float = 0.0,
        patience_seconds: float | None = None,
    ) -> None:
        """Stop listening and close every connection with `code`.

        The closes are spread over `spread_seconds`, so that clients do not all reconnect at once. Waits up to `patience_seconds`
        (by default the timeout of closing handshakes), then aborts the remaining connections. A second call during the first one
        closes the remaining connections at once.
        """
        table = self.table
        if self._address is None or self._closed.is_set():
            return
        table.closing = True
        self._acceptor.close()
        self._local_acceptor.close()
        await run_staggered(list(table.sockets), lambda socket: socket.close(code, reason), spread_seconds)
        self.intake.stop()
        table.abort_half_open()
        timeout = table.close_seconds + table.linger_seconds if patience_seconds is None else patience_seconds
        if not await table.wait_until_empty(timeout):
            table.abort_all()
            await table.wait_until_empty(table.linger_seconds)  # connection_lost follows in the next loop turn
        table.stop()
        table.poller = None
        parent_only_sets.pop(self, None)
        if self._accept_queue is not None:
            self._accept_queue.close()
        self._closed.set()

    async def accept(self) -> WebSocketConnection | None:
        """Return the next connection, or None after the gateway was closed. Only for a gateway without a handler."""
        if self._accept_queue is None:
            raise RuntimeError("accept() is for a ClientGateway without a handler")
        return await self._accept_queue.get()

    def adopt_socket(
        self,
        client: socket.socket,
        address: str,
        host: str,
        binary: bool,
        adopted: Callable[[WebSocketConnection], None],
        tls: TlsState | None = None,
    ) -> None:
        """Take over an open WebSocket from another process that has authenticated the client, with its TLS state if it has one.

        `adopted` is called with the new connection. The gateway does not call the handler's `connected`; `adopted` must do so.
        """
        if self.table.closing:
            client.close()
            return
        descriptor = client.fileno() if tls is None else -1

        def adopt(transport: asyncio.Transport) -> None:
            connection = WebSocketConnection(self.table, transport, address, None, host)
            connection.adopt(descriptor, binary)
            adopted(connection)

        try:
            transport = new_transport(self.table, client.detach(), address, None if tls is None else self._tls, tls)
        except (CoreError, OSError) as error:
            log.debug("a socket handed over by another process could not be opened: %s", error)
        else:
            transport.start(AdoptedSocketProtocol(self.table, adopt))

    def serve_other_paths(self, door: HttpRequestHandler, pages: PageSource) -> None:
        """Pass the requests for other protocols to `door`, and answer those for files from `pages`. Both need the gateway."""
        self.table.door, self.table.pages = door, pages

    def follow_router(
        self, may_read: Callable[[], bool], may_write: Callable[[], bool], expects_resumes: Callable[[], bool]
    ) -> None:
        """Ask a started router, which needs the gateway. The first two functions replace those of the constructor.

        `expects_resumes` returns whether new connections must wait in the kernel until earlier ones have authenticated.
        """
        self.table.may_read, self.table.may_write, self.expects_resumes = may_read, may_write, expects_resumes

    def steer_by_room(self, steering: Steering, *, with_tls: bool = False) -> None:
        """Offer each new socket to `steering` whose request names a room, by `?room=` or in the token of a LiveKit client.

        Sockets with TLS are only offered `with_tls`, and if they use TLS 1.3 and the settings have several workers.
        """
        self._steering, self._steers_tls = steering, with_tls
        self.intake.steer_to(lambda room: None)

    def is_routed(self, connection: Connection) -> bool:
        """Return whether a load balancer may have chosen this node by the client's room."""
        has_hint = isinstance(connection, WebSocketConnection) and connection.has_room_hint
        return has_hint or bool(self.settings.trusted_proxies)

    def divert_while_draining(self, divert: Callable[[socket.socket, str], bool]) -> None:
        """During a drain, offer each new socket to `divert(socket, peer address)`, which returns False if the socket stays."""
        self._divert = divert

    def accept_steered(self, client: socket.socket | int, peer: str, tls: TlsState | None = None) -> None:
        """Take over a steered socket or its descriptor, and answer it here. Without a TLS state, the socket must be unread."""
        descriptor = client if isinstance(client, int) else client.detach()
        if self.table.closing:
            os.close(descriptor)
        else:
            upgrade = PendingUpgrade(self.table, self._policy, self._connected, peer)
            upgrade.open_steered(descriptor, self._current_tls(), tls)

    def client_address(self, peer: str, forwarded_for: Sequence[str]) -> str:
        """Return a client's address, given the peer address of its socket and the values of X-Forwarded-For."""
        return self._policy.client_address(normal_address(peer) or "", split_list(",".join(forwarded_for)))

    def capacity_refusal(self, address: str) -> HttpRefusal | None:
        """Return the HTTP refusal for a new client from this address if the gateway accepts none now; otherwise None."""
        return capacity_refusal(self.table, address)

    def handle_upgrade(self, transport: asyncio.Transport, head: bytes) -> None:
        """Handle a WebSocket upgrade request that arrived at another port of this process. `head` has no final blank line."""
        peer = transport.get_extra_info("peername")[0]
        PendingUpgrade(self.table, self._policy, self._connected, peer).handle_request(transport, head)

    def handle_message(self, websocket: Connection, message: Message | str | dict[str, Any] | list[Message]) -> None:
        """Pass a client's message, or the list of all messages of one read, to the handler.

        If the handler raises, log the error and close the connection with code 1011. Raise TypeError for the WebSocket of
        another library.
        """
        if not isinstance(message, list):
            check_connection(websocket, "the websocket must be")
            if not isinstance(message, str | bytes | bytearray | memoryview):
                message = encode_dict(websocket, message)
            message = [message.encode() if isinstance(message, str) else message]
        try:
            self._receive(websocket, message)
        except Exception:
            self.table.handler_failed(websocket)

    def _make_policy(
        self, settings: GatewaySettings, token_in_query: bool, anonymous_origins: Sequence[str]
    ) -> HandshakePolicy:
        return HandshakePolicy(
            settings.path,
            settings.origins,
            settings.trusted_proxies,
            token_in_query,
            self._page_ports,
            anonymous_origins=anonymous_origins,
        )

    def _current_tls(self) -> GatewayTls | None:
        if self._find_challenge is not None:
            challenge = self._find_challenge()  # may replace self._tls
            assert self._tls is not None, "expect_certificate has turned TLS on"
            self._tls.challenge = challenge
        return self._tls

    def _is_abandoned(self, client: socket.socket) -> bool:
        """Return whether a client has closed its connection before the TLS handshake. A plain HTTP client may still read."""
        return self._tls is not None and has_peer_closed(client.fileno())

    def _count_unfinished(self) -> int:
        """Return the number of clients between their accept and their authentication, or 0 unless resumes are expected."""
        if not self.expects_resumes():
            self._resuming.clear()
            return 0
        self._resuming = [client for client in self._resuming if client.is_open and not client.authenticated]
        return self.counters.half_open + len(self._resuming)

    def _accept_natively(self, listener: socket.socket, batch: AcceptBatch) -> tuple[int, bool] | None:
        """Let the intake accept connections, unless Python must see their sockets unread."""
        tls = self._current_tls()
        if self.table.draining or (tls is not None and (tls.config is None or tls.challenge is not None)):
            return None
        return self.intake.accept(listener, None if tls is None else tls.config, batch)

    def _open_kept(
        self, descriptor: int, peer: str, deadline: float, handshake: TlsHandshake | None, room: str | None
    ) -> None:
        steer = None
        if self._steering is not None and room is not None and (handshake is None or self._steers_tls):
            steer = partial(self._steering, room)
        upgrade = PendingUpgrade(self.table, self._policy, self._connected, peer)
        if self._tls is None and self._acceptor.pace.is_behind and is_abandoned_upgrade(descriptor):
            upgrade.drop_kept(descriptor, deadline)
        else:
            upgrade.open_kept(descriptor, deadline, self._tls, handshake, steer)

    def _accepted(self, client: socket.socket, address: Address) -> None:
        peer = address[0]
        if not (self.table.draining and self._divert(client, peer)):
            PendingUpgrade(self.table, self._policy, self._connected, peer).open(client.detach(), self._tls)

    def _accepted_locally(self, client: socket.socket, address: Address) -> None:
        policy = HandshakePolicy(self.settings.path, is_local=True)
        PendingUpgrade(self.table, policy, self._connected, address[0]).open(client.detach(), None)

    def _connected(self, connection: WebSocketConnection) -> None:
        if self.expects_resumes():
            self._resuming.append(connection)
        self.table.report_start(connection)
