"""New sockets until their request begins. The native core has them, so that a socket that moves needs no Python object."""

import math
import socket
from collections.abc import Callable

from palaver.base.net.acceptor import AcceptBatch
from palaver.gateway import handshake_advice
from palaver.gateway.connection_table import ConnectionTable, log
from palaver.gateway.policy import HandshakePolicy
from palaver.gateway.tls import tls_error
from palaver.gateway.upgrade import record_abort, record_limit
from palaver.native import HandshakePool, TlsHandshake, TlsServerConfig

InboxFinder = Callable[[str], int | None]
"""Function that returns the descriptor of the queue of the worker that should get a room's sockets, or None if they stay."""

SocketReceiver = Callable[[int, str, float, TlsHandshake | None, str | None], None]
"""Function (descriptor, peer address, deadline, TLS state, room) that takes over a socket, which still counts as half-open."""


class SocketIntake:
    """Driver of a HandshakePool on the event loop of a started table. Records refusals, and passes on the sockets that stay.

    A socket that has sent nothing yet waits as a half-open one. TCP_DEFER_ACCEPT would hide it from the limits.
    """

    def __init__(self, table: ConnectionTable, on_kept: SocketReceiver) -> None:
        self.find_inbox: InboxFinder | None = None
        self._table = table
        self._on_kept = on_kept
        self._pool: HandshakePool

    def start(self, policy: HandshakePolicy) -> None:
        self._pool = HandshakePool(self._table.half_open_counts, policy.path)
        self.set_policy(policy)
        self._table.loop.add_reader(self._pool.fileno(), self._read)
        self._table.on_tick = self._expire

    def stop(self) -> None:
        """Close the waiting sockets and the pool. Further calls have no effect."""
        if self._table.on_tick is not None:
            self._table.on_tick = None
            self._expire(math.inf)
            self._table.loop.remove_reader(self._pool.fileno())
            del self._pool

    def set_policy(self, policy: HandshakePolicy) -> None:
        self._pool.set_proxies([(network.network_address, network.prefixlen) for network in policy.proxies])

    def accept(self, listener: socket.socket, tls: TlsServerConfig | None, batch: AcceptBatch) -> tuple[int, bool]:
        """Accept connections as a `BatchAcceptor`."""
        deadline = self._table.clock() + self._table.settings.handshake_seconds
        try:
            return self._pool.accept(listener.fileno(), tls, deadline, batch)
        finally:
            self._read()

    def _read(self) -> None:
        pool, table = self._pool, self._table
        if not pool.read():
            return
        if self.find_inbox is not None:
            self._steer(self.find_inbox)
        for descriptor, peer, deadline, handshake, room in pool.take_kept():
            try:
                self._on_kept(descriptor, peer, deadline, handshake, room)
            except Exception:  # the other sockets must still be served
                table.log_exception("a socket from %s could not be opened", peer)
        for peer, reason in pool.take_refusals():
            if reason is None:
                record_limit(table, peer, "half-open", handshake_advice.TOO_MANY_HALF_OPEN)
            else:
                log.debug("no connection to %s: %s", peer, reason or "the client has closed the connection")
                record_abort(table, peer, "TLS", handshake_advice.advice_for_tls_error(tls_error(reason)))
        table.notify_if_empty()

    def steer_to(self, find_inbox: InboxFinder) -> None:
        """Pass each new socket whose request names a room to the worker that `find_inbox` returns for it."""
        self.find_inbox = find_inbox

    def _steer(self, find_inbox: InboxFinder) -> None:
        door, counters = self._table.door, self._table.counters
        try:
            steered, full, resumed = self._pool.steer(find_inbox, None if door is None else door.room_hint)
        except Exception:
            self._table.log_exception("steering failed; the new sockets stay with this worker")
            return
        counters.sockets_steered += steered
        counters.tls_handshakes["full"] += full
        counters.tls_handshakes["resumed"] += resumed

    def _expire(self, now: float) -> None:
        for peer in self._pool.expire(now):
            record_abort(self._table, peer, "too slow", "")  # no advice, because browsers open spare connections
            self._table.notify_if_empty()
