"""Acceptor for TCP connections, which slows down in a burst, and pauses when the process runs out of file descriptors."""

import asyncio
import errno
import logging
import math
import os
import resource
import socket
import time
from collections.abc import Callable, Sequence
from typing import Any, Final

from palaver.base.forks import parent_only
from palaver.base.net.listening import ANY_IPV4, Address, listen, listens_everywhere

_log = logging.getLogger("palaver.gateway")

BACKLOG: Final = 4096
"""Maximum number of connections that wait in the kernel, enough for a storm of reconnects. Limited by net.core.somaxconn."""
MAX_ACCEPTS_PER_TURN: Final = 64
"""Maximum number of connections accepted per iteration of the event loop, so that a burst does not delay existing clients."""
MIN_ACCEPTS_PER_TURN: Final = 2
FIRST_ACCEPTS_PER_TURN: Final = 8
"""Number of connections accepted in the first iteration of a burst. Their handshakes cost time only in later ones."""
TURN_SECONDS: Final = 0.3
"""Length of an iteration of the event loop above which fewer connections are accepted, in seconds, so that heartbeats are still
answered in time. About twice what an overloaded node spends on other work: connections that stay in the kernel's queue may be
resumes, and their clients give up and return."""
WINDOW_HANDSHAKES: Final = MAX_ACCEPTS_PER_TURN
"""Initial size of a HandshakeWindow, and the step by which it widens. A smaller window would also slow down other bursts."""
WINDOW_SECONDS: Final = 0.125
"""Interval at which the HandshakeWindow of an idle event loop widens, in seconds."""
BUSY_WEIGHT: Final = 0.25
"""Share of the event loop's CPU time that counts towards WINDOW_SECONDS. A busy loop gains nothing from more handshakes, but
silent clients must not block its window either."""
FULL_WINDOW_SECONDS: Final = 0.005
"""Interval at which an acceptor checks a full HandshakeWindow, in seconds."""
RESERVED_DESCRIPTORS: Final = 32
"""Number of file descriptors that clients cannot use: for the database, certificates, key sets, and the admin HTTP port."""
RESERVED_FOR_FILES: Final = 16
"""Number of file descriptors, out of RESERVED_DESCRIPTORS, that are kept for files: HTTP connections cannot use them either."""
PAUSE_SECONDS: Final = 0.25
"""Interval at which a paused acceptor checks for free file descriptors, in seconds. New connections wait in the backlog."""

_EXHAUSTED: Final = (errno.EMFILE, errno.ENFILE, errno.ENOBUFS, errno.ENOMEM)

AcceptBatch = tuple[int, int, bool]
"""Maximum number of connections to accept, lowest reserved file descriptor, and whether the connections have waited."""
BatchAcceptor = Callable[[socket.socket, AcceptBatch], tuple[int, bool] | None]
"""Function that accepts connections from a listener, and returns their number and whether the backlog is empty, or None if it
leaves them to the Acceptor. Raises OSError, with EMFILE also after a connection has got a reserved descriptor."""


class _AcceptedSocket(socket.socket):
    """Socket with constant `type` and `family`. `socket.socket` computes both on every access, and uvloop reads them thrice."""

    __slots__ = ()
    type = socket.SOCK_STREAM


class _AcceptedIpv4Socket(_AcceptedSocket):
    __slots__ = ()
    family = socket.AF_INET


class _AcceptedIpv6Socket(_AcceptedSocket):
    __slots__ = ()
    family = socket.AF_INET6


_SOCKET_CLASSES: Final = {kind.family: kind for kind in (_AcceptedIpv4Socket, _AcceptedIpv6Socket)}


class AcceptPace:
    """Number of connections to accept in each iteration of the event loop, which adapts to the length of the iterations.

    The caller must follow each `begin_turn` with `record_empty` or `record_backlog`, unless it stops accepting.
    """

    def __init__(self) -> None:
        self._accepts_per_turn = FIRST_ACCEPTS_PER_TURN
        self._left_backlog_at: float | None = None
        """Start of the latest iteration, if that iteration has left connections waiting."""
        self._has_left_backlog = self._has_caught_up = False

    @property
    def is_behind(self) -> bool:
        """Whether the connections that are accepted now have waited for at least one iteration of the event loop."""
        return self._left_backlog_at is not None

    def begin_turn(self, now: float) -> int:
        """Return how many connections to accept now: fewer after a long iteration, and more after a short one."""
        if self._left_backlog_at is None:
            return self._accepts_per_turn
        if now - self._left_backlog_at > TURN_SECONDS:
            self._accepts_per_turn = max(MIN_ACCEPTS_PER_TURN, self._accepts_per_turn * 3 // 4)
        else:
            self._accepts_per_turn = min(MAX_ACCEPTS_PER_TURN, self._accepts_per_turn * 5 // 4 + 1)
        return self._accepts_per_turn

    def record_empty(self, accepted: int) -> None:
        """Record that no connection waits any more, after this iteration has `accepted` some."""
        self._left_backlog_at, self._has_caught_up = None, True
        self._accepts_per_turn = max(accepted, FIRST_ACCEPTS_PER_TURN)

    def record_backlog(self, began: float) -> None:
        """Record that the iteration which `began` at this time has accepted as many connections as it may."""
        self._left_backlog_at, self._has_left_backlog = began, True

    def take_backlog(self) -> bool:
        """Return whether connections have waited in the kernel all the time since the previous call."""
        has_backlog = self._has_left_backlog and not self._has_caught_up
        self._has_left_backlog = self._has_caught_up = False
        return has_backlog


class HandshakeWindow:
    """Limit on the growth of the number of unfinished handshakes, so that the first clients of a burst finish first.

    Without the limit, all clients pass each stage together, and nearly all finish last. Each finished handshake makes room for
    another at once. The window widens while handshakes stay unfinished, so that distant or silent clients do not block it.
    """

    def __init__(self) -> None:
        self._widens_at = -math.inf
        self._fewest = 0
        """Lowest number of unfinished handshakes since the window has last widened."""

    def space(self, now: float, unfinished: int, cpu_seconds: float) -> int:
        """Return how many connections may be accepted now. `cpu_seconds` is the CPU time of the event loop's thread."""
        if (waited := now - (1 - BUSY_WEIGHT) * cpu_seconds) >= self._widens_at:
            self._widens_at, self._fewest = waited + WINDOW_SECONDS, unfinished
        self._fewest = min(self._fewest, unfinished)
        return self._fewest + WINDOW_HANDSHAKES - unfinished


class Acceptor:
    """Listener at one or several addresses. Calls `on_accept(socket, address)` for each connection on the event loop.

    Replaces uvloop's server, which silently drops connections if the process has no free file descriptors. Here, new connections
    wait in the backlog, existing ones continue, and a log message states the reason.
    """

    reserved_descriptors = RESERVED_DESCRIPTORS
    """Number of file descriptors that this acceptor leaves free for the rest of the process, by pausing early."""
    max_accepts_per_turn = MAX_ACCEPTS_PER_TURN

    def __init__(
        self,
        on_accept: Callable[[socket.socket, Address], None],
        is_abandoned: Callable[[socket.socket], bool] = lambda client: False,
        needs_short_turns: Callable[[], bool] = lambda: False,
        accept_batch: BatchAcceptor = lambda listener, batch: None,
        count_unfinished: Callable[[], int] = lambda: 0,
    ) -> None:
        """Create an acceptor. A connection that has waited is closed without a handshake if it `is_abandoned` by its client.

        While the process `needs_short_turns`, only MIN_ACCEPTS_PER_TURN connections are accepted in each iteration.
        `on_accept` gets only the connections that `accept_batch` leaves. `count_unfinished` returns the number of handshakes
        that a HandshakeWindow must limit.
        """
        self._count_unfinished = count_unfinished
        self._needs_short_turns = needs_short_turns
        self._accept_batch = accept_batch
        self._on_accept = on_accept
        self._is_abandoned = is_abandoned
        self._loop: asyncio.AbstractEventLoop
        self._listeners: list[socket.socket] = []
        self._retry_timer: asyncio.TimerHandle | None = None
        self._is_held = False
        self._hosts: set[str] = set()
        """Local addresses to which `restrict` has limited the listeners. Empty: no limit."""
        self.pauses = 0
        """Number of times that accepting was paused."""
        self.pace = AcceptPace()
        self._window = HandshakeWindow()

    @property
    def paused(self) -> bool:
        """Whether no connections are accepted because the process has no free file descriptors."""
        return self._retry_timer is not None

    async def listen(self, host: str, port: int, *, shared: bool = False) -> tuple[str, int]:
        """Start listening and return the first bound address. Raises OSError and closes everything if this fails.

        `shared`: other processes of this user can use the port, and the kernel distributes connections (SO_REUSEPORT, socket(7)).
        """
        try:
            listeners = await listen(host, port, backlog=BACKLOG, shared=shared)
        except BaseException:
            self.close()
            raise
        return self.accept_from(listeners)

    def accept_from(self, listeners: Sequence[socket.socket]) -> tuple[str, int]:
        """Accept connections from listening sockets, which other processes may share. Return the first address."""
        self._loop = asyncio.get_running_loop()
        self._listeners += listeners
        for listener in listeners:
            parent_only(listener).setblocking(False)
            if not self._is_held:
                self._loop.add_reader(listener, self._accept, listener)
        bound = listeners[0].getsockname()
        return bound[0], bound[1]

    async def restrict(self, listeners: Sequence[socket.socket], host: str) -> bool:
        """Serve only clients that connect to `host`, if inherited listeners are bound more widely. Return whether they are.

        Raises OSError if the host has no address.
        """
        if wide := {listener.getsockname()[0] for listener in listeners if listens_everywhere(listener)}:
            addresses = await asyncio.get_running_loop().getaddrinfo(host, 0, flags=socket.AI_PASSIVE)
            hosts = {str(entry[4][0]) for entry in addresses}
            self._hosts = set() if "::" in hosts or wide <= hosts else hosts
        return bool(self._hosts)

    def hold(self) -> None:
        """Leave connections in the backlog until `release`. Must be called before the acceptor listens."""
        self._is_held = True

    def release(self) -> None:
        if self._is_held:
            self._is_held = False
            for listener in self._listeners:
                self._loop.add_reader(listener, self._accept, listener)

    def close_listeners(self, listeners: Sequence[socket.socket]) -> None:
        """Close some listeners, unless the acceptor has closed them already."""
        for listener in filter(self._listeners.__contains__, listeners):
            self._listeners.remove(listener)
            self._loop.remove_reader(listener)
            listener.close()

    def close(self) -> None:
        """Stop listening. Connections in the backlog are reset, unless other processes share the port."""
        if self._retry_timer is not None:
            self._retry_timer.cancel()
            self._retry_timer = None
        self.close_listeners([*self._listeners])

    def free_descriptor(self) -> bool:
        """Try to free a file descriptor by closing a connection, and return whether that worked. Subclasses override this."""
        return False

    def _accept(self, listener: socket.socket) -> None:
        ceiling = lowest_reserved_descriptor(self.reserved_descriptors)
        began = time.monotonic()
        allowed = min(self.pace.begin_turn(began), self.max_accepts_per_turn)
        if self._needs_short_turns():
            allowed = MIN_ACCEPTS_PER_TURN
        allowed = min(allowed, self._window.space(began, self._count_unfinished(), time.thread_time()))
        if allowed <= 0:
            self.pace.record_backlog(began)
            self._ignore_listeners()
            self._loop.call_later(FULL_WINDOW_SECONDS, self._watch_listeners)
            return
        try:
            outcome = None if self._hosts else self._accept_batch(listener, (allowed, ceiling, self.pace.is_behind))
            accepted, is_empty = outcome or self._accept_each(listener, allowed, ceiling)
        except OSError as error:
            if error.errno not in _EXHAUSTED:
                raise
            self._handle_exhaustion()
            return
        if is_empty:
            self.pace.record_empty(accepted)
        else:
            self.pace.record_backlog(began)

    def _watch_listeners(self) -> None:
        """Watch all listeners again unless paused, in rotating order, because the first one may fill the HandshakeWindow."""
        self._listeners = self._listeners[1:] + self._listeners[:1]
        for listener in () if self.paused else self._listeners:
            self._loop.add_reader(listener, self._accept, listener)

    def _ignore_listeners(self) -> None:
        for listener in self._listeners:
            self._loop.remove_reader(listener)

    def _accept_each(self, listener: socket.socket, allowed: int, ceiling: int) -> tuple[int, bool]:
        """Pass connections to `on_accept`. Return and raise like a BatchAcceptor."""
        accepted, family = 0, listener.family
        kind = _SOCKET_CLASSES[family]
        for _ in range(BACKLOG):
            if accepted >= allowed:
                break
            try:
                descriptor, address = listener._accept()  # type: ignore[attr-defined]  # `accept` would create a socket object
            except BlockingIOError, InterruptedError, ConnectionAbortedError:
                return accepted, True
            client = kind(family, socket.SOCK_STREAM, 0, fileno=descriptor)
            if self._is_at_other_host(client) or self._finish_at_once(client):
                client.close()
                continue
            accepted += 1
            self._on_accept(parent_only(client), address)
            if descriptor >= ceiling:
                raise OSError(errno.EMFILE, "only reserved file descriptors are free")
        return accepted, False

    def _is_at_other_host(self, client: socket.socket) -> bool:
        if not self._hosts:
            return False
        local = client.getsockname()[0].removeprefix("::ffff:")
        return local not in self._hosts and (":" in local or ANY_IPV4 not in self._hosts)

    def _finish_at_once(self, client: socket.socket) -> bool:
        """Return whether a new connection needs no further work. It is then closed, and does not count against the pace."""
        return self.pace.is_behind and self._is_abandoned(client)

    def _handle_exhaustion(self) -> None:
        """Free a file descriptor, or else pause until one is free."""
        if self.free_descriptor():
            return
        self.pauses += 1
        limit = resource.getrlimit(resource.RLIMIT_NOFILE)[0]
        _log.warning("out of file descriptors: no connections are accepted until some are free", extra={"limit": limit})
        self._ignore_listeners()
        self._retry_timer = self._loop.call_later(PAUSE_SECONDS, self._try_to_resume)

    def _try_to_resume(self) -> None:
        if not self._has_free_descriptor():
            self._retry_timer = self._loop.call_later(PAUSE_SECONDS, self._try_to_resume)
            return
        self._retry_timer = None
        self._watch_listeners()

    def _has_free_descriptor(self) -> bool:
        try:
            probe = os.dup(self._listeners[0].fileno())
        except OSError:
            return False
        os.close(probe)
        return probe < lowest_reserved_descriptor(self.reserved_descriptors)


def accepted_socket(descriptor: int, address: str) -> socket.socket:
    """Return the socket for the descriptor of a connection that the core or another process has accepted from the IP address."""
    family = socket.AF_INET6 if ":" in address else socket.AF_INET
    return parent_only(_SOCKET_CLASSES[family](family, socket.SOCK_STREAM, 0, fileno=descriptor))


def open_transport(
    loop: asyncio.AbstractEventLoop,
    client: socket.socket,
    protocol: asyncio.BaseProtocol,
    on_failure: Callable[[BaseException], None],
    **tls: Any,
) -> asyncio.Future[Any] | None:
    """Connect an accepted socket to a protocol.

    Return a task whose cancellation closes the socket, or None after an immediate failure. `on_failure` gets the exception,
    which is CancelledError after a cancellation.
    """

    async def connect() -> None:
        try:
            await loop.connect_accepted_socket(lambda: protocol, client, **tls)
        except (Exception, asyncio.CancelledError) as error:
            on_failure(error)

    opening = asyncio.Task(connect(), loop=loop, eager_start=True)
    if opening.done():
        client.close()
        return None
    return opening


def lowest_reserved_descriptor(reserved: int) -> int:
    """Return the lowest of the last `reserved` descriptors below the open-file limit, which connections must not use.

    The kernel always assigns the lowest free descriptor, so a descriptor from this number on means that the rest is used up.
    """
    return max(1, resource.getrlimit(resource.RLIMIT_NOFILE)[0] - reserved)
