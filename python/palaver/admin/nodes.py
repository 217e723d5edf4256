"""Interface to the other nodes of the cluster, implemented in node/admin_nodes.py."""

from __future__ import annotations

from collections.abc import Callable
from typing import Protocol

from msgspec import Struct

from palaver.admin.requests import AdminResponse
from palaver.admin.schemas import NodeRef
from palaver.rooms.room import Room
from palaver.rooms.session import SignalingSession


class RoomLocation(Struct, frozen=True):
    """Location of a room that this node owns."""

    node: NodeRef
    successor: NodeRef | None
    """Node with a replica of the room."""
    term: int
    since: int
    """Time when the node opened the room or took it over, in seconds since the Unix epoch."""


class ClusterNodes(Protocol):
    def this_node(self) -> NodeRef: ...

    def location(self, room: Room) -> RoomLocation: ...

    def would_own(self, room: str) -> bool:
        """Return whether this node would own a room that is not open, according to its view of the cluster."""

    def connected_node(self, session: SignalingSession) -> NodeRef | None:
        """Return the node with the session's WebSocket, or None while it is suspended."""

    def confirm(self, room: str, confirmed: Callable[[], None]) -> None:
        """Call `confirmed` when all changes to a room have been replicated, or at once if there is no other node."""

    async def ask_owner(self, room: str, request: bytes, is_wanted: bool = False) -> AdminResponse | None:
        """Return the reply of the room's owner, or None if this node is the owner. Raises ProtocolError unavailable.

        A room without an owner gets one if it `is_wanted`.
        """

    async def ask_others(self, request: bytes) -> list[tuple[NodeRef, AdminResponse | None]]:
        """Return the reply of each other node, or None for nodes that do not reply within two seconds."""
