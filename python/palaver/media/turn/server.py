"""Native TURN server of one process: its UDP sockets, the streams that the gateway hands over, its limits and its counters."""

import asyncio
import logging
import resource
import secrets
import socket
from collections.abc import Callable, Iterable, Mapping
from contextlib import suppress
from typing import TYPE_CHECKING, Final, cast

from palaver.base.forks import parent_only
from palaver.base.net.acceptor import open_transport
from palaver.base.net.listening import explain_datagram_error, open_datagram_sockets
from palaver.cluster.rooms.wire import TurnRevocation
from palaver.core.errors import CoreError, StoppedError
from palaver.errors import StartError
from palaver.gateway.connection_table import ConnectionTable
from palaver.gateway.socket_transport import native_tls
from palaver.media.turn.addresses import Address
from palaver.native import TurnServer
from palaver.settings import Settings
from palaver.settings.addresses import limit_key

if TYPE_CHECKING:
    from palaver.core._native import TurnStats

log = logging.getLogger(__name__)

MAX_ALLOCATIONS: Final = 49_152
"""Number of relayed ports that a native server has."""
ALLOCATIONS_PER_TRANSPORT: Final = 8
"""Allocations that one connection may need: one for each URL and network interface, and the old ones after an ICE restart."""
DESCRIPTORS_PER_ALLOCATION: Final = 4
"""Share of the descriptor limit for one allocation. An allocation needs about two, so half remain for the gateway."""

TURN_REFUSED: Final = "TURN clients are refused: %s"
REFUSAL_ADVICE: Final = {
    "expired": "their credentials have expired: raise media.turn_ttl_seconds, and check the clocks of the nodes",
    "participant_limit": "one participant has too many allocations for limits.transports_per_peer",
    "address_limit": "one address has as many allocations as gateway.max_connections_per_address",
    "total_limit": "the TURN server is full: add nodes, or raise gateway.max_connections and the limit of file descriptors",
    "half_open_limit": (
        "too many TURN connections have not authenticated (gateway.max_half_open, and for one address "
        "gateway.max_half_open_per_address)"
    ),
    "anonymous_allocations": "one address has as many allocations as anonymous.allocations_per_address",
    "anonymous_share": (
        "anonymous clients have their half of the TURN server: add nodes, or raise gateway.max_connections and the limit of "
        "file descriptors"
    ),
}
"""Advice for the operator, by the reason of a refusal. Others need no action, such as the guessed passwords of scanners."""
BYTES_ADVICE: Final = "an address has reached anonymous.relayed_bytes_per_hour"


def limits_of(settings: Settings) -> dict[str, float]:
    """Return the arguments of `TurnServer.set_limits`, which follow from the limits of connections and transports."""
    gateway, limits = settings.gateway, settings.limits
    descriptors = resource.getrlimit(resource.RLIMIT_NOFILE)[0]
    affordable = MAX_ALLOCATIONS if descriptors == resource.RLIM_INFINITY else descriptors // DESCRIPTORS_PER_ALLOCATION
    transports = limits.transports_per_peer + limits.media_transports_per_peer
    return {
        "allocations": min(MAX_ALLOCATIONS, gateway.max_connections, affordable),
        "allocations_per_address": gateway.max_connections_per_address,
        "allocations_per_participant": ALLOCATIONS_PER_TRANSPORT * transports,
        "half_open": gateway.max_half_open,
        "half_open_per_address": gateway.max_half_open_per_address,
        "half_open_seconds": gateway.handshake_seconds,
    }


class LocalTurnServer:
    """Wrapper of the native server that outlives a failure of its thread: `sample` then starts another one.

    Without `has_port`, the server only has the gateway's streams. Raises StartError.
    """

    def __init__(self, settings: Settings, table: ConnectionTable, *, has_port: bool) -> None:
        self.id = secrets.token_hex(8)
        self._table = table
        self._sockets: list[socket.socket] = []
        self._applied: dict[str, object] = {}
        """Arguments of the latest call of each setter, by its name."""
        self._ipv6_prefix = settings.gateway.ipv6_prefix
        self._exhausted: dict[str, float] = {}
        """Seconds until each address that has reached anonymous.relayed_bytes_per_hour gets new bytes, by `limit_key`."""
        try:
            if has_port:
                self._sockets = open_datagram_sockets(settings.media.addresses, settings.turn.port)
        except OSError as error:
            raise StartError(explain_datagram_error(settings.turn.port, error)) from error
        try:
            self._native = self._start_thread()
        except (CoreError, OSError) as error:
            self._close_sockets()
            cure = "; `make setup` builds it, or set turn.enabled = false" if isinstance(error, CoreError) else ""
            raise StartError(f"the TURN server cannot start: {error}{cure}") from error
        self.stats: TurnStats = self._native.stats()
        """Counters as of the latest `sample`."""

    def _start_thread(self) -> TurnServer:
        return TurnServer(self.id, [udp.fileno() for udp in self._sockets])

    @property
    def bound_addresses(self) -> list[Address]:
        """Addresses of the UDP sockets, which can be wildcards."""
        return [udp.getsockname()[:2] for udp in self._sockets]

    @property
    def local_address(self) -> Address:
        return self._native.local_address

    def configure(self, settings: Settings, *, is_accepting: bool) -> None:
        limits = limits_of(settings)
        self._apply("limits", limits, lambda: self._native.set_limits(**limits))  # type: ignore[arg-type]
        self._ipv6_prefix = settings.gateway.ipv6_prefix
        anonymous = {
            "allocations": settings.anonymous.allocations_per_address,
            "bytes_per_hour": settings.anonymous.relayed_bytes_per_hour,
            "ipv6_prefix": self._ipv6_prefix,
        }
        self._apply("anonymous", anonymous, lambda: self._native.set_anonymous_limits(**anonymous))
        self._apply("accepting", is_accepting, lambda: self._native.set_accepting(is_accepting))

    def set_keys(self, keys: Mapping[str, bytes], own: str) -> None:
        self._apply("keys", (dict(keys), own), lambda: self._native.set_keys(keys, own))

    def set_routes(self, engines: Mapping[Address, Address], servers: Mapping[str, Address]) -> None:
        self._apply("engines", engines, lambda: self._native.set_engines(engines))
        self._apply("servers", servers, lambda: self._native.set_servers(servers))

    def _apply(self, name: str, value: object, call: Callable[[], None]) -> None:
        if self._applied.get(name) != value:
            with suppress(StoppedError):
                call()
                self._applied[name] = value

    def revoke(self, revocations: Iterable[TurnRevocation]) -> None:
        with suppress(StoppedError):
            for revocation in revocations:
                self._native.revoke(revocation.room, revocation.participant or None, revocation.until)

    def close_allocations(self) -> None:
        with suppress(StoppedError):
            self._native.close_allocations()

    def sample(self) -> bool:
        """Read the counters, and log the causes of new refusals.

        Return False if the thread had failed. The caller must then pass keys, routes, limits and revocations again.
        """
        try:
            before, self.stats = self.stats, self._native.stats()
        except StoppedError:
            log.error("the thread of the TURN server has failed, and starts again; relayed calls reconnect")
            self._native.close()
            self._native, self._applied = self._start_thread(), {}
            self.stats = self._native.stats()
            return False
        for reason, advice in REFUSAL_ADVICE.items():
            if self.stats["refusals"][reason] > before["refusals"][reason]:
                self._table.refusal_log.warn("TURN", advice, "", TURN_REFUSED)
        exhausted = {limit_key(ip, self._ipv6_prefix): seconds for ip, seconds in self.stats["exhausted"].items()}
        for address in exhausted.keys() - self._exhausted.keys():
            self._table.refusal_log.warn("TURN bytes", BYTES_ADVICE, address, TURN_REFUSED)
        self._exhausted = exhausted
        return True

    def seconds_without_relay(self, address: str) -> float | None:
        """Return how long the anonymous clients of an address must wait for new bytes, or None, as of the latest `sample`."""
        return self._exhausted.get(limit_key(address, self._ipv6_prefix))

    def accept(self, transport: asyncio.Transport, peer: str, received: bytes, is_proxy: bool) -> None:
        """Take over a connection of the gateway that has begun with a STUN message. Raises OSError."""
        address = peer, (transport.get_extra_info("peername") or ("", 0))[1]
        tls = native_tls(transport)
        has_python_tls = tls is None and transport.get_extra_info("sslcontext") is not None
        try:
            if has_python_tls or transport.get_write_buffer_size():
                self._accept_through_pair(transport, address, received, is_proxy)
            else:
                descriptor = transport.get_extra_info("socket").fileno()
                self._native.accept(descriptor, address, received, tls, is_proxy=is_proxy)
                transport.abort()
        except StoppedError:
            transport.abort()

    def _accept_through_pair(
        self, transport: asyncio.Transport, address: Address, received: bytes, is_proxy: bool
    ) -> None:
        """Leave TLS to the event loop, which exchanges the plaintext with the native server through a socket pair."""
        near, far = socket.socketpair()
        with far:
            try:
                self._native.accept(far.fileno(), address, received, None, is_proxy=is_proxy)
            except BaseException:
                near.close()
                raise
        parent_only(near).setblocking(False)
        client, server = _Pump(self._table.read_buffer), _Pump(self._table.read_buffer)
        client.other, server.other = server, client
        transport.pause_reading()  # until the pair has its transport
        transport.set_protocol(client)
        client.transport = transport
        open_transport(self._table.loop, near, server, lambda error: transport.abort())

    def close(self) -> None:
        self._native.close()
        self._close_sockets()

    def _close_sockets(self) -> None:
        while self._sockets:
            self._sockets.pop().close()


class _Pump(asyncio.BufferedProtocol):
    """One of two protocols that copy their input to each other's transport, and pause each other when a buffer is full."""

    other: _Pump

    def __init__(self, buffer: memoryview) -> None:
        self.transport: asyncio.Transport | None = None
        self._buffer = buffer

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self.transport = cast(asyncio.Transport, transport)
        if self.other.transport is None:
            transport.close()
        else:
            self.other.transport.resume_reading()

    def get_buffer(self, sizehint: int) -> memoryview:
        return self._buffer

    def buffer_updated(self, nbytes: int) -> None:
        if self.other.transport is not None and not self.other.transport.is_closing():
            self.other.transport.write(bytes(self._buffer[:nbytes]))

    def pause_writing(self) -> None:
        if self.other.transport is not None:
            self.other.transport.pause_reading()

    def resume_writing(self) -> None:
        if self.other.transport is not None:
            self.other.transport.resume_reading()

    def connection_lost(self, exc: Exception | None) -> None:
        self.transport = None
        if self.other.transport is not None:
            self.other.transport.abort()  # a client that reads nothing would delay an orderly close for good
