"""In-memory transport of datagrams between nodes of one process, for tests and embedding."""

from itertools import count
from weakref import WeakValueDictionary

from palaver.base.construction import obtained_by
from palaver.cluster.membership.transport import DatagramTransport, Inbox


class MemoryNetwork:
    """Network that connects MemoryTransport objects. Only datagrams to closed or unknown transports are lost."""

    def __init__(self) -> None:
        self._numbers = count(1)
        self._transports: WeakValueDictionary[tuple[str, int], MemoryTransport] = WeakValueDictionary()

    def transport(self, node_id: str) -> MemoryTransport:
        """Return a new transport with its own address."""
        address = ("memory", next(self._numbers))
        return self._transports.setdefault(address, MemoryTransport(node_id, address, Inbox(), self))

    def deliver(self, source: tuple[str, int], target: tuple[str, int], payload: bytes) -> None:
        if (transport := self._transports.get(target)) is not None:
            transport._receive_datagram(source, payload)


@obtained_by("use `MemoryNetwork().transport(node_id)`")
class MemoryTransport(DatagramTransport):
    """Datagram transport of one node over a MemoryNetwork."""

    def __init__(self, node_id: str, address: tuple[str, int], inbox: Inbox, network: MemoryNetwork) -> None:
        super().__init__(node_id, inbox)
        self.address = address
        self._network = network

    def add_peer(self, node_id: str, address: tuple[str, int]) -> None:
        self.inbox.add(node_id, address)

    async def close(self) -> None:
        self.inbox.close()

    def _send_datagram(self, to_node_id: str, data: bytes) -> None:
        self._network.deliver(self.address, self.inbox.address_for(to_node_id, data), data)
