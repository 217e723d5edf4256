"""Connections before the WebSocket upgrade: TLS handshake, one HTTP request, and its response, with limits for size and time."""

import asyncio
import errno
import os
import socket
import ssl
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from http import HTTPStatus
from typing import Any, Final, cast

from palaver.base.net.acceptor import RESERVED_DESCRIPTORS, accepted_socket, lowest_reserved_descriptor, open_transport
from palaver.base.net.platform import has_peer_closed
from palaver.core import CoreError
from palaver.gateway import handshake_advice
from palaver.gateway.client_hello import MAX_HELLO_BYTES, examine_hello
from palaver.gateway.connection import WebSocketConnection
from palaver.gateway.connection_table import ConnectionTable, log
from palaver.gateway.discard_protocol import DiscardProtocol
from palaver.gateway.handshake import (
    CONNECTION_ALLOWED,
    MAX_HEAD_BYTES,
    STUN_PREFIX_BYTES,
    AcceptedUpgrade,
    HealthProbe,
    answer_request,
    cannot_be_http,
    client_address,
    head_too_large,
    may_be_stun,
)
from palaver.gateway.page_transfer import PIECE_BYTES, PageTransfer, encode_head, limit_buffers, parse_page_request
from palaver.gateway.policy import HandshakePolicy, normal_address
from palaver.gateway.refusal import ONE_PROXY_ADDRESS, HttpRefusal
from palaver.gateway.socket_transport import SocketTransport, is_session_resumed, new_transport
from palaver.gateway.tls import GatewayTls, TlsOrigin, TlsState, tls_error
from palaver.native import room_hint

_NO_RESPONSE: Final = 0
_PEEK: Final = int(socket.MSG_PEEK | socket.MSG_DONTWAIT)
DOOR_SECONDS: Final = 20.0
"""Time limit for a WHIP or other HTTP request at the gateway's port, in seconds. Exceeds the media node's time to answer."""

Steering = Callable[..., bool]
"""Function (room, socket, peer address) that passes a socket with an unanswered request to the process that probably owns the
room, and closes the socket in this process. Returns False if the socket stays. A socket with TLS has its TlsState as a fourth
argument; any other is unread."""


class PendingUpgrade(asyncio.BufferedProtocol):
    """Connection from accept until the upgrade. Becomes a WebSocketConnection, or is refused and closed.

    The time limit begins with `open`, so it includes the TLS handshake.
    """

    __slots__ = (
        "_descriptor",
        "_has_served_page",
        "_head",
        "_is_answered",
        "_on_connected",
        "_opening",
        "_peer",
        "_policy",
        "_silent_socket",
        "_table",
        "_transfer",
        "_transport",
        "wheel_slot",
    )

    def __init__(
        self,
        table: ConnectionTable,
        policy: HandshakePolicy,
        connected: Callable[[WebSocketConnection], None],
        peer: str,
    ) -> None:
        self._table = table
        self._peer = (normal_address(peer) or "") if ":" in peer else peer  # the system's IPv4 addresses are canonical
        self._transport: asyncio.Transport | None = None
        self._opening: asyncio.Future[Any] | None = None
        self._silent_socket: socket.socket | None = None
        """Socket without a transport, whose first bytes are awaited because of a challenge."""
        self._policy = policy
        self._on_connected = connected
        self._descriptor = -1
        self._head = bytearray()
        self._is_answered = False
        self._has_served_page = False
        self._transfer: PageTransfer | None = None
        self.wheel_slot = -1

    def open(self, descriptor: int, tls: GatewayTls | None, state: TlsState | None = None) -> None:
        """Take over an accepted socket and start or continue its handshake, or close it if too many handshakes are pending."""
        if not self._table.admit_half_open(self, self._peer, self._policy.is_proxy(self._peer)):
            self._close_refused(descriptor, "half-open", handshake_advice.TOO_MANY_HALF_OPEN)
        elif tls is None or state is not None:
            self._start(descriptor, tls, state)
        elif tls.challenge is not None:
            self._silent_socket = accepted_socket(descriptor, self._peer)
            self._await_hello(self._silent_socket, tls, tls.challenge, 1)
        else:
            self._open_tls(descriptor, tls)

    def open_steered(self, descriptor: int, tls: GatewayTls | None, state: TlsState | None) -> None:
        """Continue the handshake on a socket that another process has accepted, within the limits of this process."""
        if descriptor >= lowest_reserved_descriptor(RESERVED_DESCRIPTORS):
            self._close_refused(descriptor, "descriptors", handshake_advice.NO_FILE_DESCRIPTORS)
        else:
            self.open(descriptor, tls, state)

    def open_kept(
        self, descriptor: int, deadline: float, tls: GatewayTls | None, state: TlsOrigin | None, steer: Steering | None
    ) -> None:
        """Continue with a socket that the SocketIntake has admitted, unless `steer`, which has its room bound, takes it."""
        self._table.add_half_open(self, deadline)
        self._start(descriptor, tls, state, steer)

    def drop_kept(self, descriptor: int, deadline: float) -> None:
        """Close a socket that the SocketIntake has admitted, and stop counting it as half-open."""
        self._table.add_half_open(self, deadline)
        os.close(descriptor)
        self.clean_up()

    def _start(
        self, descriptor: int, tls: GatewayTls | None, state: TlsOrigin | None = None, steer: Steering | None = None
    ) -> None:
        try:
            transport = new_transport(self._table, descriptor, self._peer, tls, state)
        except (CoreError, OSError) as error:
            self._opening_failed(error)
            return
        if steer is not None and self._is_steered(transport, steer):
            transport.abort()
            self.clean_up()
        else:
            self._descriptor = descriptor if tls is None else -1
            transport.start(self)

    def _is_steered(self, transport: SocketTransport, steer: Steering) -> bool:
        client, is_resumed = accepted_socket(os.dup(transport.descriptor), self._peer), transport.session_reused
        offer = partial(steer, client, self._peer)
        if is_steered := offer() if transport.tls_context is None else transport.move(offer):
            self._table.counters.count_handshake(is_resumed)
        else:
            client.close()
        return is_steered

    def _close_refused(self, descriptor: int, kind: str, advice: str) -> None:
        record_limit(self._table, self._peer, kind, advice)
        os.close(descriptor)

    def _open_tls(self, descriptor: int, tls: GatewayTls) -> None:
        if tls.config is not None:
            self._start(descriptor, tls)
        elif tls.has_certificate:
            client = accepted_socket(descriptor, self._peer)
            self._opening = tls.open_in_python(self._table, client, self, self._opening_failed)
        else:  # a health issue tells the operator
            self._table.counters.refused[_NO_RESPONSE] += 1
            os.close(descriptor)
            self.clean_up()

    def _take_silent_socket(self) -> socket.socket:
        client, self._silent_socket = self._silent_socket, None
        assert client is not None, "the socket is watched only while it is silent"
        self._table.loop.remove_reader(client.fileno())
        return client

    def _await_hello(self, client: socket.socket, tls: GatewayTls, challenge: ssl.SSLContext, size: int) -> None:
        """Examine the socket when it has `size` unread bytes. Without a low-water mark, a partial hello would be a busy loop."""
        _set_low_water_mark(client, size)
        self._table.loop.add_reader(client.fileno(), self._hello_arrived, tls, challenge, size)

    def _hello_arrived(self, tls: GatewayTls, challenge: ssl.SSLContext, awaited_size: int) -> None:
        client = self._take_silent_socket()
        start = _peek_hello(client)
        is_challenge, needed_size = examine_hello(start)
        if needed_size and len(start) >= awaited_size:  # with fewer bytes, the client has closed the connection
            self._silent_socket = client
            self._await_hello(client, tls, challenge, needed_size)
            return
        _set_low_water_mark(client, 1)
        if is_challenge:
            self._is_answered = True  # the handshake is the answer, and data are ignored (RFC 8737 § 3)
            self._opening = open_transport(self._table.loop, client, self, self._opening_failed, ssl=challenge)
        else:
            self._open_tls(client.detach(), tls)

    def handle_request(self, transport: asyncio.Transport, head: bytes) -> None:
        """Answer an upgrade request whose request line and headers (`head`) were read at another HTTP port of this process."""
        self._transport = transport
        transport.pause_reading()  # uvloop checks the type of the protocol when reading starts
        transport.set_protocol(self)
        transport.resume_reading()
        if transport.get_extra_info("socket").fileno() >= lowest_reserved_descriptor(RESERVED_DESCRIPTORS):
            self._refuse(_unavailable("this node is out of file descriptors", handshake_advice.NO_FILE_DESCRIPTORS))
        else:
            self._answer_request(head, b"")

    def _opening_failed(self, error: BaseException) -> None:
        self._opening = None
        if not isinstance(error, asyncio.CancelledError):
            # The TLS handshake failed, or the client has disconnected.
            log.debug("no connection to %s: %s", self._peer, error)
            if not self._is_answered:
                self._abort_refused("TLS", handshake_advice.advice_for_tls_error(error))
        self.clean_up()

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = cast(asyncio.Transport, transport)

    def get_buffer(self, sizehint: int) -> memoryview:
        return self._table.read_buffer

    def buffer_updated(self, nbytes: int) -> None:
        if self._is_answered:
            return
        if not (self._head or self._has_served_page):
            self._table.counters.count_handshake(is_session_resumed(self._open_transport()))
        searched = max(0, len(self._head) - 3)
        self._head += self._table.scratch[:nbytes]
        if cannot_be_http(self._head):
            if not may_be_stun(self._head):
                self._abort_refused("no HTTP", handshake_advice.advice_for_first_bytes(self._head))
            elif len(self._head) >= STUN_PREFIX_BYTES:
                self._hand_to_turn()
            return
        end = self._head.find(b"\r\n\r\n", searched)
        if end > MAX_HEAD_BYTES or (end < 0 and len(self._head) > MAX_HEAD_BYTES):
            self._refuse(head_too_large("the request head is too large"))
        elif end >= 0:
            if self._table.admit_head(end):
                self._answer_request(bytes(self._head[:end]), bytes(self._head[end + 4 :]))
            else:
                self._open_transport().pause_reading()
                self._table.defer_head(end, partial(self._answer_deferred, end))

    def _hand_to_turn(self) -> None:
        """Pass the connection to the TURN server, which counts it as half-open until an Allocate request has authenticated."""
        if self._table.turn is None:
            self._abort_refused("TURN", handshake_advice.TURN_DISABLED)
            return
        self._is_answered = True
        self.clean_up()
        try:
            self._table.turn(self._open_transport(), self._peer, bytes(self._head), self._policy.is_proxy(self._peer))
        except OSError as error:
            is_exhausted = error.errno in (errno.EMFILE, errno.ENFILE)
            self._abort_refused("descriptors", handshake_advice.NO_FILE_DESCRIPTORS if is_exhausted else "")

    def _answer_deferred(self, end: int) -> None:
        transport = self._open_transport()
        if not transport.is_closing():
            transport.resume_reading()
            self._answer_request(bytes(self._head[:end]), bytes(self._head[end + 4 :]))

    def connection_lost(self, exc: Exception | None) -> None:
        transport: object = self._transport
        if isinstance(transport, SocketTransport) and transport.is_handshaking:
            self._opening_failed(tls_error(str(exc) if isinstance(exc, CoreError) else ""))
        else:
            self.clean_up()

    def handle_deadline(self, now: float) -> float | None:
        if self._transfer is not None and (deadline := self._transfer.next_deadline(now)) is not None:
            return deadline
        if self._is_answered or self._has_served_page:
            self._abort()
        else:  # browsers open spare connections without using them, which is no problem to report
            self._abort_refused("too slow", handshake_advice.SLOW_REQUEST if self._head else "")
        return None

    def clean_up(self) -> None:
        """Cancel the deadline and stop counting the socket as half-open, after it was closed or upgraded."""
        self._transfer = None
        self._table.wheel.discard(self)
        self._table.release_half_open(self, self._peer)

    def _answer_request(self, head: bytes, rest: bytes) -> None:
        door = self._table.door
        if door is not None and door.serves(head):
            self._is_answered = True  # the deadline now aborts the connection
            self._table.wheel.set(self, self._table.clock() + DOOR_SECONDS)
            self._head.clear()
            refusal = door.handle_request(self._open_transport(), self._peer, head, rest, self.clean_up)
            if refusal is not None:
                self._refuse(refusal)
            return
        answer = answer_request(head, self._peer, self._policy)
        if not isinstance(answer, AcceptedUpgrade) and self._serve_page(head, rest):
            return
        if isinstance(answer, AcceptedUpgrade) and not self._policy.is_local:
            answer = capacity_refusal(self._table, answer.address) or answer
        elif answer is CONNECTION_ALLOWED:
            answer = capacity_refusal(self._table, client_address(head, self._peer, self._policy)) or answer
        if isinstance(answer, HttpRefusal):
            self._refuse(answer, client_address(head, self._peer, self._policy))
        elif isinstance(answer, HealthProbe):
            self._respond_and_close(_health_response(self._table).response(with_body=answer.wants_body))
        else:
            self._upgrade(answer, head, rest)

    def _serve_page(self, head: bytes, rest: bytes) -> bool:
        """Answer a request for a page or a script. Return False for any other request.

        After a small response, the connection can be reused until its handshake deadline, which saves a browser most of the TLS
        handshakes for the client's modules. Pipelined requests are not answered.
        """
        table, transport = self._table, self._open_transport()
        if table.pages is None or self not in table.half_open:  # the side port serves its own pages
            return False
        request = parse_page_request(head, transport.get_extra_info("sslcontext") is not None)
        if request is None or (response := table.pages(request, _is_ready(table))) is None:
            return False
        self._head.clear()
        limit_buffers(transport)
        body = response.body if request.wants_body else b""
        is_reusable = request.allows_reuse and not (rest or table.draining or self._policy.is_proxy(self._peer))
        if is_reusable and len(body) <= PIECE_BYTES and table.has_spare_half_open(self._peer):
            self._has_served_page = True
            transport.write(encode_head(response, is_last=False) + body)
            if not transport.get_write_buffer_size():
                return True
            body = b""  # the client does not read its responses
        else:
            transport.write(encode_head(response, is_last=True))
        self._is_answered = True
        table.wheel.set(self, table.clock() + table.settings.handshake_seconds)
        self._transfer = PageTransfer(table, transport, body, self.clean_up)
        self._transfer.start()
        return True

    def _upgrade(self, upgrade: AcceptedUpgrade, head: bytes, rest: bytes) -> None:
        self._is_answered = True
        self.clean_up()
        if self._policy.is_proxy(self._peer) and upgrade.address == self._peer:
            self._table.refusal_log.warn(
                "one address", handshake_advice.NO_CLIENT_ADDRESS, self._peer, ONE_PROXY_ADDRESS
            )
        connection = WebSocketConnection(
            self._table, self._open_transport(), upgrade.address, upgrade.bearer, upgrade.host
        )
        connection.is_local, connection.anonymous = self._policy.is_local, upgrade.anonymous
        connection.may_reset = connection.accepts_keepalives = upgrade.may_reset
        connection.has_room_hint = room_hint(head, self._policy.path) is not None
        connection.push_frame(upgrade.response())  # sent with all other frames of this loop turn
        reader = connection.attach(self._descriptor)
        self._on_connected(connection)
        self._table.log_in(connection, head, connection.is_secure, {})
        if rest:
            reader.feed(rest)

    def _refuse(self, refusal: HttpRefusal, address: str = "") -> None:
        """Refuse the request. `address` is the client's address if it differs from the socket's."""
        record_refusal(self._table, refusal, self._peer, address)
        self._respond_and_close(refusal.response())

    def _respond_and_close(self, response: bytes) -> None:
        self._is_answered = True
        transport = self._open_transport()
        transport.write(response)
        self._head.clear()
        # A plain close could lose the response if the client still sends data (see WebSocketConnection).
        if transport.can_write_eof():
            self._table.wheel.set(self, self._table.clock() + self._table.linger_seconds)
            transport.set_protocol(DiscardProtocol(self, self._table.scratch))
            transport.write_eof()
        else:
            transport.close()

    def _open_transport(self) -> asyncio.Transport:
        assert self._transport is not None, "data only arrives after connection_made"
        return self._transport

    def _abort_refused(self, kind: str, advice: str) -> None:
        self._is_answered = True
        record_abort(self._table, self._peer, kind, advice)
        self._abort()

    def _abort(self) -> None:
        if self._transport is not None:
            self._transport.abort()
        elif self._opening is not None:
            self._opening.cancel()
        else:
            if self._silent_socket is not None:
                self._take_silent_socket().close()
            self.clean_up()


def _set_low_water_mark(client: socket.socket, size: int) -> None:
    with suppress(OSError):  # macOS refuses options for a connection that was reset
        client.setsockopt(socket.SOL_SOCKET, socket.SO_RCVLOWAT, size)


def _peek_hello(client: socket.socket) -> bytes:
    """Return the first bytes from a socket and leave them unread."""
    try:
        return client.recv(MAX_HELLO_BYTES, _PEEK)
    except OSError:  # the transport will find the connection closed
        return b""


def is_abandoned_upgrade(descriptor: int) -> bool:
    """Return whether a plain socket has asked for a WebSocket and then closed. Other HTTP clients may still read a response."""
    if not has_peer_closed(descriptor):
        return False
    client = socket.socket(fileno=descriptor)
    try:
        return b"\r\nsec-websocket-key:" in client.recv(MAX_HEAD_BYTES, _PEEK).lower()
    except OSError:
        return True
    finally:
        client.detach()


def record_limit(table: ConnectionTable, peer: str, kind: str, advice: str) -> None:
    """Count and log a socket that is closed without a response because of a limit."""
    table.counters.refused[_NO_RESPONSE] += 1
    table.refusal_log.warn(kind, advice, peer)


def record_abort(table: ConnectionTable, peer: str, kind: str, advice: str) -> None:
    """Count and log a socket that is closed without a response because of its client, and report any advice."""
    record_limit(table, peer, kind, advice)
    if advice:
        table.report_refusal(peer, "handshake", advice)


def record_refusal(table: ConnectionTable, refusal: HttpRefusal, peer: str, address: str = "") -> None:
    """Count a refused request, and tell the operator. `address` is the client's address if it differs from the socket's."""
    table.counters.refused[int(refusal.status)] += 1
    log.debug("handshake from %s refused with %d: %s", peer, refusal.status, refusal.reason)
    table.refusal_log.warn(refusal.reason, refusal.advice, peer)
    if refusal.advice:
        table.report_refusal(address or peer, f"http_{int(refusal.status)}", refusal.advice)


def availability_refusal(table: ConnectionTable) -> HttpRefusal | None:
    """Return the HTTP refusal for any request while the node serves nobody; otherwise None."""
    reason = table.why_unavailable()
    return None if reason is None else _unavailable(reason)


def capacity_refusal(table: ConnectionTable, address: str) -> HttpRefusal | None:
    """Return the HTTP refusal for a new client from this address if the gateway accepts none now; otherwise None."""
    if table.closing:
        return _unavailable("this node is shutting down")
    if (refusal := availability_refusal(table)) is not None:
        return refusal
    if table.draining:
        advice = handshake_advice.CLIENTS_DURING_DRAIN if table.is_drain_ignored(address) else ""
        return _unavailable("this node is draining", advice)
    if table.is_full():
        return _unavailable("this node is full", handshake_advice.NODE_FULL)
    if table.is_full_for(address):
        reason = "too many connections from this address"
        return _unavailable(reason, handshake_advice.ADDRESS_LIMIT_REACHED, HTTPStatus.TOO_MANY_REQUESTS)
    return None


def _is_ready(table: ConnectionTable) -> bool:
    return not (table.closing or table.draining) if table.is_ready is None else table.is_ready()


def _health_response(table: ConnectionTable) -> HttpRefusal:
    is_ready = _is_ready(table)
    return HttpRefusal(HTTPStatus.OK, "ok") if is_ready else _unavailable("this node accepts no clients right now")


def _unavailable(reason: str, advice: str = "", status: HTTPStatus = HTTPStatus.SERVICE_UNAVAILABLE) -> HttpRefusal:
    return HttpRefusal(status, reason, (("Retry-After", "5"),), advice)
