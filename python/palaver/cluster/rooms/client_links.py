"""Fast path between nodes for client messages and relayed SDP and ICE candidates, which are nearly all of the traffic.

The native core reads these from a link and writes them to a link without Python. Other messages take the slow path (RoomRouter,
RemoteClients, ClientProxies).
"""

from functools import partial
from typing import Any

from palaver.cluster.links.port import Links, NodeIncarnation
from palaver.native import ClientTrafficLink


class ClientTrafficLinks(dict[NodeIncarnation, ClientTrafficLink]):
    """Native handlers of the links to other nodes, by member, which pass on client traffic without running Python code.

    The handlers append replicated SDP and ICE candidates directly to `replicas`.
    """

    def __init__(self, links: Links, replicas: dict[str, Any]) -> None:
        super().__init__()
        self._links = links
        self._replicas = replicas

    def add(self, member: NodeIncarnation) -> None:
        pipe = self._links.pipe(member)
        link = self[member] = ClientTrafficLink(member, partial(self._links.send, member), pipe, self._replicas)
        if pipe is not None:
            pipe.client_link = link

    def flush(self, member: NodeIncarnation) -> bool:
        """Write queued messages to a member's socket. Return False if the caller must write the rest with `Links.flush`."""
        link = self.get(member)
        try:
            return link is not None and link.flush()
        except OSError:
            return False
