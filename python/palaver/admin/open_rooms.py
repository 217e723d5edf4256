"""List of a cluster's open rooms, for server APIs that have no pages and cannot mark a list as partial."""

import asyncio
from collections.abc import Awaitable, Callable, Iterable, Iterator, Set
from itertools import islice
from typing import Final

import msgspec

from palaver.admin.cluster_client import ClusterAdminClient
from palaver.admin.operation import Operation
from palaver.admin.requests import AdminRequest, AdminResponse, decode_response
from palaver.admin.rooms import ONLY_OPEN
from palaver.admin.schemas import NodeRef, RoomPage, RoomView
from palaver.protocol.errors import ProtocolError
from palaver.protocol.types import Params

MAX_LOOKUPS: Final = 100
"""Maximum number of rooms that are requested from their owners at once. More names are picked from the full list."""
PAGE_ROOMS: Final = 250
"""Number of rooms that a node describes in one turn of its event loop."""

Rooms = dict[str, bytes]
"""Encoded view of each room, by name. A container for each room, even a tuple, would bring on a full garbage collection."""
_decode_view: Final = msgspec.msgpack.Decoder(RoomView).decode


class RoomNames(Params):
    names: list[str] = []


def moving_rooms_operation(nodes: ClusterAdminClient | None) -> Operation:
    return Operation("GET", "", "listMovingRooms", "List the rooms that are moving to or from this node.",
                     lambda call: RoomNames(names=nodes.moving_rooms() if nodes else []), RoomNames)  # fmt: skip


class OpenRoomLister:
    """Source of complete lists of open rooms. Each room crosses one link, once, and each step handles only one page."""

    def __init__(
        self,
        execute: Callable[[AdminRequest], Awaitable[AdminResponse]],
        nodes: ClusterAdminClient | None = None,
        why_unavailable: Callable[[], str | None] = lambda: None,
    ) -> None:
        """`execute` runs an operation at this node, or at the owner of its room. `why_unavailable` is that of `AdminApi`."""
        self._execute = execute
        self._nodes = nodes
        self._why_unavailable = why_unavailable

    async def list_rooms(self, names: Set[str]) -> Iterator[RoomView]:
        """Return the open rooms with these names, or all, sorted by name. Raise ProtocolError unavailable."""
        if (reason := self._why_unavailable()) is not None:
            raise ProtocolError("unavailable", reason)
        rooms: Rooms = {}
        await (self._look_up(names, rooms) if 0 < len(names) <= MAX_LOOKUPS else self._list_all(rooms))
        if self._nodes and names - rooms.keys() and (lost := self._nodes.nodes_with_unknown_rooms()):
            raise _incomplete_list(lost[0].name or lost[0].id)
        found = sorted(rooms.keys() & names if names else rooms)
        return (_decode_view(rooms.pop(name)) for name in found)

    async def _look_up(self, names: Iterable[str], rooms: Rooms) -> None:
        requests = (AdminRequest("getRoom", {"room": name}, {}) for name in names if name)
        while responses := await asyncio.gather(*map(self._execute, islice(requests, MAX_LOOKUPS))):
            found = (response for response in responses if response.status != 404)
            _add_open(rooms, (_decode(response, RoomView, "a room's owner") for response in found))

    async def _list_all(self, rooms: Rooms) -> None:
        others = [] if self._nodes is None else self._nodes.other_nodes()
        moving = await asyncio.gather(*(self._list_node(node, rooms) for node in (None, *others)))
        # A room that changes its owner meanwhile may be in neither owner's pages.
        await self._look_up({name for names in moving for name in names if name not in rooms}, rooms)

    async def _list_node(self, node: NodeRef | None, rooms: Rooms) -> set[str]:
        """Add the rooms of a node (None: this one). Return the names of the rooms that have moved there or away meanwhile."""
        moving = await self._moving_rooms(node)
        cursor: str | None = ""
        while cursor is not None:
            query = {"limit": str(PAGE_ROOMS), "cursor": cursor, "cluster": "false"}
            response = await self._ask(node, AdminRequest("listRooms", {}, query, door_arguments={ONLY_OPEN: "true"}))
            page = _decode(response, RoomPage, "this node" if node is None else node.name or node.id)
            _add_open(rooms, page.rooms)
            moving |= await self._moving_rooms(node)
            cursor = page.cursor
        return moving

    async def _moving_rooms(self, node: NodeRef | None) -> set[str]:
        reply = decode_response(await self._ask(node, AdminRequest("listMovingRooms", {}, {})), RoomNames)
        return set() if reply is None else set(reply.names)

    async def _ask(self, node: NodeRef | None, request: AdminRequest) -> AdminResponse:
        if node is None or self._nodes is None:
            await asyncio.sleep(0)  # This node answers without yielding to the event loop.
            return await self._execute(request)
        if (response := await self._nodes.ask_node(node.id, request.encode())) is None:
            raise _incomplete_list(node.name or node.id)
        return response


def _add_open(rooms: Rooms, views: Iterable[RoomView]) -> None:
    """Add the rooms that are open. Of two owners, the one with the greater term counts."""
    for view in views:
        if view.epoch and (view.id not in rooms or view.term >= _decode_view(rooms[view.id]).term):
            rooms[view.id] = msgspec.msgpack.encode(view)


def _incomplete_list(source: str) -> ProtocolError:
    return ProtocolError("unavailable", f"the list would be incomplete, because {source} has not sent its part")


def _decode[T](response: AdminResponse, kind: type[T], source: str) -> T:
    if (result := decode_response(response, kind)) is None:
        raise _incomplete_list(source)
    return result
