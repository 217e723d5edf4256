"""Transport of datagrams between nodes over a UDP socket of the event loop."""

import asyncio
import errno
import socket as sockets
from contextlib import suppress
from socket import AF_INET, AF_INET6, IP_PKTINFO, IPPROTO_IP, IPPROTO_IPV6, SOCK_DGRAM, inet_ntop, inet_pton
from typing import Final

from palaver.base.construction import obtained_by
from palaver.base.net.host_and_port import ANY_ADDRESS
from palaver.base.net.platform import IPV6_RECVPKTINFO
from palaver.cluster.membership.bootstrap import check_address
from palaver.cluster.membership.transport import MAX_PAYLOAD_BYTES, DatagramTransport, Inbox, TransportError

PKTINFO_BYTES: Final = 20
"""Size of the ancillary data with a datagram's local address, in bytes. Fits IPV6_PKTINFO and the smaller IP_PKTINFO."""
MAX_DATAGRAMS_PER_READ: Final = 64
"""Maximum number of datagrams that are read before other tasks of the event loop run."""


@obtained_by("use `await UdpTransport.open(node_id)`")
class UdpTransport(DatagramTransport):
    """Transport (palaver.cluster.membership.transport) over UDP. Create one with `open`.

    Peers are identified by their addresses. If the socket is bound to all addresses of the host, replies leave from the address
    to which the peer has sent its last datagram.
    """

    def __init__(self, node_id: str, inbox: Inbox, socket: sockets.socket) -> None:
        """Create a transport that takes ownership of `socket`, which must be bound and non-blocking."""
        super().__init__(node_id, inbox)
        self._socket = socket
        self._address: tuple[str, int] = socket.getsockname()[:2]
        self._loop = asyncio.get_running_loop()
        self._loop.add_reader(socket, self._read)

    @classmethod
    async def open(cls, node_id: str, host: str = "127.0.0.1", port: int = 0) -> UdpTransport:
        """Bind a socket. Port 0 selects a free port. Raises TransportError if the address cannot be bound."""
        loop = asyncio.get_running_loop()
        socket = None
        try:
            # getaddrinfo would reduce a port of more than 16 bits modulo 65,536, so the port is passed to `bind` directly.
            addresses = await loop.getaddrinfo(host, None, type=SOCK_DGRAM)
            family, kind, protocol, _, (ip, _, *rest) = addresses[0]
            address = ip, port, *rest
            socket = sockets.socket(family, kind, protocol)
            socket.setblocking(False)
            socket.bind(address)
            if address[0] in ANY_ADDRESS:
                option = (IPPROTO_IPV6, IPV6_RECVPKTINFO) if family == AF_INET6 else (IPPROTO_IP, IP_PKTINFO)
                socket.setsockopt(*option, 1)
        except (OSError, OverflowError, ValueError) as error:  # also raised for invalid ports and host names
            if socket is not None:
                socket.close()
            is_in_use = getattr(error, "errno", None) == errno.EADDRINUSE
            reason = "it is in use" if is_in_use else getattr(error, "strerror", None) or error
            raise TransportError(f"{host} port {port} cannot be bound: {reason}") from error
        return cls(node_id, Inbox(), socket)

    @property
    def address(self) -> tuple[str, int]:
        """Host and port that the socket is bound to."""
        return self._address

    def add_peer(self, node_id: str, address: tuple[str, int]) -> None:
        """Add a peer by its IP address. BootstrapConfig resolves host names.

        Raises TransportError if the address is invalid, belongs to another peer, or has another IP version than the socket.
        """
        try:
            check_address(address)
        except ValueError as error:
            raise TransportError(str(error)) from None
        address = _canonical_host(address[0]), address[1]
        if self.address[0] == "::" and ":" not in address[0]:
            # This is the form in which a dual-stack socket reports IPv4 senders.
            address = f"::ffff:{address[0]}", address[1]
        if (":" in address[0]) != (":" in self.address[0]):
            raise TransportError(f"{address[0]} cannot be reached from {self.address[0]}: one is IPv4, one IPv6")
        self.inbox.add(node_id, address)

    def _send_datagram(self, to_node_id: str, data: bytes) -> None:
        address = self.inbox.address_for(to_node_id, data)
        with suppress(OSError):  # the datagram is lost if the buffer is full or the network is down
            self._socket.sendmsg([data], self.inbox._peers[to_node_id].source, 0, address)

    async def close(self) -> None:
        if self._socket.fileno() >= 0:
            self._loop.remove_reader(self._socket)
            self._socket.close()
        self.inbox.close()

    def _read(self) -> None:
        for _ in range(MAX_DATAGRAMS_PER_READ):
            try:
                # One byte more than the maximum payload, to detect truncated datagrams.
                data, control, _, sender = self._socket.recvmsg(
                    MAX_PAYLOAD_BYTES + 1, sockets.CMSG_SPACE(PKTINFO_BYTES)
                )
            except BlockingIOError:
                return
            except OSError:  # ICMP reports that an earlier datagram could not be delivered
                continue
            if control and (peer := self.inbox._node_ids.get(sender[:2])) is not None:
                self.inbox._peers[peer].source = [_reply_control_message(*control[0])]
            if len(data) <= MAX_PAYLOAD_BYTES:
                self._receive_datagram(sender[:2], data)


def _reply_control_message(level: int, kind: int, info: bytes) -> tuple[int, int, bytes]:
    """Return the control message that sends a reply from the address at which a datagram arrived, through any interface."""
    no_interface = bytes(4)
    if level == IPPROTO_IPV6:
        return level, kind, info[:16] + no_interface
    local = info[4:8] if any(info[4:8]) else info[8:12]  # macOS fills in only the destination of the IP header
    return level, kind, no_interface + local + bytes(4)


def _canonical_host(host: str) -> str:
    """Return an IP address in the form in which the socket reports senders."""
    if "%" in host:  # link-local address with its interface
        return host
    family = AF_INET6 if ":" in host else AF_INET
    return inet_ntop(family, inet_pton(family, host))
