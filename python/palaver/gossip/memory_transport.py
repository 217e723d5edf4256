"""In-memory transport of datagrams between nodes of one process, for tests and embedding."""

from __future__ import annotations

from itertools import count
from typing import Any
from weakref import WeakValueDictionary

from palaver.core.payloads import encode_payload
from palaver.gossip.transport import Inbox


class MemoryNetwork:
    """Network that connects MemoryTransport objects. Only datagrams to closed or unknown transports are lost."""

    def __init__(self) -> None:
        self._numbers = count(1)
        self._inboxes: WeakValueDictionary[tuple[str, int], Inbox] = WeakValueDictionary()
        """Queues of the transports that are still in use."""

    def transport(self, node_id: str) -> MemoryTransport:
        """Return a new transport with its own address."""
        address = ("memory", next(self._numbers))
        inbox = self._inboxes[address] = Inbox()
        return MemoryTransport(node_id, address, inbox, self)

    def deliver(self, source: tuple[str, int], target: tuple[str, int], payload: bytes) -> None:
        if (inbox := self._inboxes.get(target)) is not None:
            inbox.put(source, payload)


class MemoryTransport:
    """Datagram transport of one node over a MemoryNetwork."""

    def __init__(self, node_id: str, address: tuple[str, int], inbox: Inbox, network: MemoryNetwork) -> None:
        self._node_id = node_id
        self.address = address
        self.inbox = inbox
        self._network = network

    @property
    def node_id(self) -> str:
        return self._node_id

    def add_peer(self, node_id: str, address: tuple[str, int]) -> None:
        self.inbox.add(node_id, address)

    def remove_peer(self, node_id: str) -> None:
        self.inbox.remove(node_id)

    async def send(self, to_node_id: str, payload: bytes | dict[Any, Any]) -> None:
        data = encode_payload(payload)
        self._network.deliver(self.address, self.inbox.address_for(to_node_id, data), data)

    async def receive(self, from_node_id: str) -> Any:
        return await self.inbox.get(from_node_id)

    async def close(self) -> None:
        self.inbox.close()
