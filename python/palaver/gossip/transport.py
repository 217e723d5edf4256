"""Interface for datagrams between nodes, for the application and tests. The gossip engine has its own sockets in a native thread.

Datagrams can be lost, duplicated or reordered, but are never truncated. They are not authenticated: encrypt important ones
(PairwiseLinks) or sign them (GossipEnvelope).
"""

from __future__ import annotations

import asyncio
from collections import deque
from dataclasses import dataclass, field
from typing import Any, Final, Protocol

from palaver.core.payloads import decode_payload
from palaver.errors import PalaverError

MAX_PAYLOAD_BYTES: Final = 1_200
"""Maximum size of a payload, in bytes: the minimum MTU of IPv6, 1,280, minus headers (RFC 8200 § 5)."""
MAX_QUEUED_PAYLOADS: Final = 1_024
"""Maximum number of queued payloads from one node. Beyond it, the oldest one is dropped."""


class TransportError(PalaverError):
    """Error for a datagram that cannot be sent or received."""


class Transport(Protocol):
    """Datagram transport between this node and the peers that were added with `add_peer`."""

    @property
    def node_id(self) -> str: ...

    def add_peer(self, node_id: str, address: tuple[str, int]) -> None:
        """Add a peer, or change its address."""

    def remove_peer(self, node_id: str) -> None:
        """Remove a peer and its queued payloads. Pending calls of `receive` for it raise TransportError."""

    async def send(self, to_node_id: str, payload: bytes | dict[Any, Any]) -> None:
        """Send bytes, or a dict as JSON.

        Raises TransportError for an unknown node, an invalid size or a closed transport, and TypeError for a value that JSON
        lacks.
        """

    async def receive(self, from_node_id: str) -> Any:
        """Return the next payload from a node, as the bytes or dict that was sent. Raises TransportError like `send`."""

    async def close(self) -> None:
        """Close the transport. Further calls have no effect."""


@dataclass
class _Peer:
    address: tuple[str, int]
    queue: deque[bytes] = field(default_factory=deque)
    arrived: asyncio.Event = field(default_factory=asyncio.Event)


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
        """Number of payloads that were dropped because a queue was full."""

    def add(self, node_id: str, address: tuple[str, int]) -> None:
        if (other := self._node_ids.get(address, node_id)) != node_id:
            raise TransportError(f"{address} is the address of {other!r}")
        peer = self._peers.setdefault(node_id, _Peer(address))
        self._node_ids.pop(peer.address, None)
        peer.address, self._node_ids[address] = address, node_id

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
            if peer.queue:
                return decode_payload(peer.queue.popleft())
            peer.arrived.clear()
            await peer.arrived.wait()

    def address_for(self, node_id: str, payload: bytes) -> tuple[str, int]:
        """Return the address of a node. Raises TransportError for an unknown node or a payload of invalid size."""
        peer = self._peer(node_id)
        if not 1 <= len(payload) <= MAX_PAYLOAD_BYTES:  # asyncio sends no empty datagrams
            raise TransportError(f"a payload has 1 to {MAX_PAYLOAD_BYTES} bytes, not {len(payload)}")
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
