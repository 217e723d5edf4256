"""Interface for datagrams between nodes, for the application and tests. The gossip engine has its own sockets in a native thread.

Datagrams can be lost, duplicated or reordered, but are never truncated. They are not authenticated: encrypt important ones
(PairwiseLinks) or sign them (GossipEnvelope). A larger payload travels in acknowledged fragments (go-back-N).
"""

import asyncio
import secrets
import struct
from collections import deque
from contextlib import suppress
from dataclasses import dataclass, field
from typing import Any, Final, Protocol, Self

from palaver.core import CoreError, GossipMessage
from palaver.core.payloads import MARKER, decode_payload, encode_payload
from palaver.errors import PalaverError

MAX_PAYLOAD_BYTES: Final = 1_200
"""Maximum size of a datagram, in bytes: the minimum MTU of IPv6, 1,280, minus headers (RFC 8200 § 5)."""
MAX_QUEUED_PAYLOADS: Final = 1_024
"""Maximum number of queued payloads from one node. Beyond it, the oldest one is dropped."""
MAX_PEER_BYTES: Final = 65 << 20
"""Maximum size of a payload, and of a peer's unread and incomplete payloads together, in bytes. Any GossipMessage fits."""
RETRY_SECONDS: Final = 0.2
"""Time after which unacknowledged fragments are sent again, in seconds."""
MAX_RETRIES: Final = 25
"""Maximum number of windows of fragments in a row that bring no progress."""
_HEADER: Final = struct.Struct("!10sIII")
"""Kind, id of the transfer, size of the payload, and offset. The last fragment of a window asks for an acknowledgement."""
_FRAGMENT, _LAST, _ACK, _MESSAGE = (MARKER + kind for kind in (b"f", b"l", b"a", b"m"))


class TransportError(PalaverError):
    """Error for a datagram that cannot be sent or received."""


class Transport(Protocol):
    """Datagram transport between this node and the peers that were added with `add_peer`."""

    def __new__(cls, *_arguments: object, **_named: object) -> Self:
        if cls is Transport:
            raise TypeError("Transport is an interface: use `await UdpTransport.open(node_id)`, or a MemoryNetwork")
        return super().__new__(cls)

    @property
    def node_id(self) -> str: ...

    def add_peer(self, node_id: str, address: tuple[str, int]) -> None:
        """Add a peer, or change its address."""

    def remove_peer(self, node_id: str) -> None:
        """Remove a peer and its queued payloads. Pending calls of `receive` for it raise TransportError."""

    async def send(self, to_node_id: str, payload: bytes | dict[Any, Any] | GossipMessage) -> None:
        """Send bytes, a GossipMessage, or a dict as JSON. Beyond one datagram, wait until the peer has all fragments.

        Raises TransportError for an unknown node, an invalid size, a closed transport or unacknowledged fragments, and TypeError
        for a value that JSON lacks.
        """

    async def receive(self, from_node_id: str) -> Any:
        """Return the next payload from a node, with the type that was sent. Raises TransportError like `send`."""

    async def close(self) -> None:
        """Close the transport. Further calls have no effect."""


@dataclass
class _Peer:
    address: tuple[str, int]
    queue: deque[bytes] = field(default_factory=deque)
    arrived: asyncio.Event = field(default_factory=asyncio.Event)
    incoming: tuple[int, int] | None = None  # id and size of the latest transfer from the peer
    buffer: bytearray | None = None  # bytes of that transfer, until it is complete
    sending: asyncio.Lock = field(default_factory=asyncio.Lock)
    acknowledged: dict[int, int] = field(default_factory=dict)  # bytes, by the id of the outgoing transfer
    source: list[tuple[int, int, bytes]] = field(default_factory=list)  # selects the local address of UDP datagrams
    answered: asyncio.Event = field(default_factory=asyncio.Event)


class Inbox:
    """Known peers, each with a bounded queue of received payloads. Bound to one event loop."""

    def __init__(self, bound: int = MAX_QUEUED_PAYLOADS) -> None:
        self._bound = bound
        self._closed = False
        self._peers: dict[str, _Peer] = {}
        self._node_ids: dict[tuple[str, int], str] = {}
        self.unknown_senders = 0
        """Number of payloads from unknown senders, which were dropped."""
        self.dropped = 0
        """Number of payloads that were dropped because a queue was full, or as forged messages."""

    def add(self, node_id: str, address: tuple[str, int]) -> None:
        if (other := self._node_ids.get(address, node_id)) != node_id:
            raise TransportError(f"{address} is the address of {other!r}")
        peer = self._peers.setdefault(node_id, _Peer(address))
        self._node_ids.pop(peer.address, None)
        peer.address, peer.source, self._node_ids[address] = address, [], node_id

    def remove(self, node_id: str) -> None:
        if (peer := self._peers.pop(node_id, None)) is not None:
            del self._node_ids[peer.address]
            peer.arrived.set()

    def put(self, source: tuple[str, int], payload: bytes) -> str | None:
        """Queue a payload from a known node and return its id. Return None for an unknown sender or a closed transport."""
        node_id = self._node_ids.get(source)
        if self._closed or node_id is None:
            self.unknown_senders += node_id is None
            return None
        peer = self._peers[node_id]
        if len(peer.queue) >= self._bound:
            peer.queue.popleft()
            self.dropped += 1
        peer.queue.append(payload)
        peer.arrived.set()
        return node_id

    async def get(self, node_id: str) -> Any:
        while True:
            peer = self._peer(node_id)
            while peer.queue:
                if not (data := peer.queue.popleft()).startswith(_MESSAGE):
                    return decode_payload(data)
                cluster, _, message = data.removeprefix(_MESSAGE).partition(b"\xff")  # a byte that UTF-8 lacks
                with suppress(CoreError):
                    return GossipMessage.decode(message, cluster=cluster.decode(errors="replace"))
                self.dropped += 1
            peer.arrived.clear()
            await peer.arrived.wait()

    def address_for(self, node_id: str, payload: bytes) -> tuple[str, int]:
        """Return the address of a node. Raises TransportError for an unknown node or a payload of invalid size."""
        peer = self._peer(node_id)
        if not 1 <= len(payload) <= MAX_PEER_BYTES:  # asyncio sends no empty datagrams
            raise TransportError(f"a payload has 1 to {MAX_PEER_BYTES} bytes, not {len(payload)}")
        return peer.address

    def _peer(self, node_id: str) -> _Peer:
        if self._closed:
            raise TransportError("the transport is closed")
        if node_id not in self._peers:
            raise TransportError(f"{node_id!r} is not a peer: call add_peer first")
        return self._peers[node_id]

    def close(self) -> None:
        self._closed = True
        for peer in self._peers.values():
            peer.arrived.set()


class DatagramTransport:
    """Base of the Transports, which splits payloads into datagrams and reassembles them."""

    def __init__(self, node_id: str, inbox: Inbox) -> None:
        self._node_id = node_id
        self.inbox = inbox
        self.peers = inbox._peers.keys()
        """Ids of the current peers."""

    @property
    def node_id(self) -> str:
        return self._node_id

    def remove_peer(self, node_id: str) -> None:
        self.inbox.remove(node_id)

    async def receive(self, from_node_id: str) -> Any:
        return await self.inbox.get(from_node_id)

    async def send(self, to_node_id: str, payload: bytes | dict[Any, Any] | GossipMessage) -> None:
        if isinstance(payload, GossipMessage):
            data = _MESSAGE + payload.cluster.encode() + b"\xff" + payload.encode()
        else:
            data = encode_payload(payload)
        if len(data) <= MAX_PAYLOAD_BYTES:
            return self._send_datagram(to_node_id, data)
        self.inbox.address_for(to_node_id, data)
        async with (peer := self.inbox._peer(to_node_id)).sending:
            transfer, step, failures = secrets.randbits(32), MAX_PAYLOAD_BYTES - _HEADER.size, 0
            peer.acknowledged = {transfer: 0}
            while (start := peer.acknowledged[transfer]) < len(data):
                if failures == MAX_RETRIES:
                    raise TransportError(f"{to_node_id!r} does not answer, or has too many unread payloads")
                peer.answered.clear()
                for offset in (window := range(start, len(data), step)[:32]):  # a third of a default socket buffer
                    header = _HEADER.pack(_LAST if offset == window[-1] else _FRAGMENT, transfer, len(data), offset)
                    self._send_datagram(to_node_id, header + data[offset : offset + step])
                with suppress(TimeoutError):
                    async with asyncio.timeout(RETRY_SECONDS):
                        await peer.answered.wait()
                failures = 0 if peer.acknowledged[transfer] > start else failures + 1

    def _send_datagram(self, to_node_id: str, data: bytes) -> None:
        raise NotImplementedError

    def _receive_datagram(self, source: tuple[str, int], data: bytes) -> None:
        """Queue a payload, or process a fragment or an acknowledgement. Only the next fragment in order is kept."""
        node_id = self.inbox._node_ids.get(source)
        is_fragment = data.startswith((_FRAGMENT, _LAST, _ACK)) and len(data) >= _HEADER.size
        if node_id is None or self.inbox._closed or not is_fragment:
            self.inbox.put(source, data)
            return
        peer, (kind, transfer, size, offset) = self.inbox._peers[node_id], _HEADER.unpack_from(data)
        if kind == _ACK and transfer in peer.acknowledged:
            peer.acknowledged[transfer] = max(peer.acknowledged[transfer], offset)
            peer.answered.set()
        elif kind != _ACK:
            if offset == 0 and peer.incoming != (transfer, size) and size + sum(map(len, peer.queue)) <= MAX_PEER_BYTES:
                peer.incoming, peer.buffer = (transfer, size), bytearray()
            if peer.incoming != (transfer, size):
                return
            if peer.buffer is not None and offset == len(peer.buffer):
                peer.buffer += data[_HEADER.size :]
                if len(peer.buffer) >= size:
                    self.inbox.put(source, bytes(peer.buffer))
                    peer.buffer = None
            if kind == _LAST:
                received = size if peer.buffer is None else len(peer.buffer)
                self._send_datagram(node_id, _HEADER.pack(_ACK, transfer, size, received))
