"""Interface through which the admin API reaches the other nodes of the cluster, implemented in node/admin_nodes.py."""

from collections.abc import Callable
from typing import Final, Protocol

from msgspec import Struct

from palaver.admin.requests import AdminResponse
from palaver.admin.schemas import NodeRef
from palaver.rooms.room import Room
from palaver.rooms.session import SignalingSession

ONLY_RUNNING: Final = "onlyRunning"
"""Door argument of a cluster-wide list, with which a node that the majority has given up does not count as silent."""


class RoomLocation(Struct, frozen=True):
    """Place of an open room in the cluster: its owner node, the node with its replica, and a `term` that counts takeovers."""

    node: NodeRef
    successor: NodeRef | None
    """Node that holds the room's replica and takes over if the owner fails."""
    term: int
    since: int
    """Time when the owner opened the room or took it over, in seconds since the Unix epoch."""


class ClusterAdminClient(Protocol):
    def this_node(self) -> NodeRef: ...

    def location(self, room: Room) -> RoomLocation: ...

    def would_own(self, room: str) -> bool:
        """Return whether this node would own a room that is not open, according to its view of the cluster."""

    def connected_node(self, session: SignalingSession) -> NodeRef | None:
        """Return the node that holds the session's WebSocket, or None while the session is suspended."""

    def confirm(self, room: str, confirmed: Callable[[], None]) -> None:
        """Call `confirmed` when all changes to a room have been replicated, or at once if there is no other node."""

    async def wait_after_stall(self) -> bool:
        """Wait until this node knows which rooms it still owns. Return whether it has just stalled long enough to lose links."""

    async def ask_owner(self, room: str, request: bytes, is_wanted: bool = False) -> AdminResponse | None:
        """Forward an encoded request to the room's owner and return the response, or None if this node is the owner.

        With `is_wanted`, the cluster assigns an owner if the room has none. Raises ProtocolError unavailable.
        """

    def other_nodes(self) -> list[NodeRef]:
        """Return the other nodes that may own rooms. Omit unreachable nodes if their rooms have been taken over."""

    def nodes_with_unknown_rooms(self) -> list[NodeRef]:
        """Return the unreachable nodes that may go on with rooms of which no reachable node has a replica."""

    def other_workers(self) -> list[NodeRef]:
        """Return the other worker processes of this node's supervisor or web server."""

    def moving_rooms(self) -> list[str]:
        """Return the rooms that this node has just handed over, is restoring, or has a lost owner's replica of."""

    async def ask_node(self, node: str, request: bytes) -> AdminResponse | None:
        """Send an encoded request to one node. Return its response, or None after a timeout of two seconds."""

    async def ask_others(self, request: bytes) -> list[tuple[NodeRef, AdminResponse | None]]:
        """Send an encoded request to all other nodes. Return each node's response, or None after a timeout of two seconds."""
