"""List of a cluster's open rooms, for server APIs that have no pages and cannot mark a list as partial."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Collection
from typing import Final, TypeVar

from palaver.admin.cluster_client import ClusterAdminClient
from palaver.admin.operation import Operation, OperationCall
from palaver.admin.requests import AdminRequest, AdminResponse, decode_response
from palaver.admin.rooms import ONLY_OPEN
from palaver.admin.schemas import MAX_PAGE, NodeRef, RoomPage, RoomView
from palaver.protocol.errors import ProtocolError
from palaver.protocol.types import Params

T = TypeVar("T")

MAX_LOOKUPS: Final = 100
"""Maximum number of rooms that are requested from their owners at once. More names are picked from the full list."""


class RoomNames(Params):
    names: list[str] = []


class OpenRoomsApi:
    """Internal operations that return all requested rooms, or fail with `unavailable`. Each room crosses one link, once."""

    def __init__(
        self, execute: Callable[[AdminRequest], Awaitable[AdminResponse]], nodes: ClusterAdminClient | None
    ) -> None:
        """`execute` runs an operation at this node, or at the owner of the operation's room."""
        self._execute = execute
        self._nodes = nodes
        self.operations = (
            Operation("GET", "", "listOpenRooms", "List the open rooms with these names, or all.",
                      self._list, RoomPage, body=RoomNames),
            Operation("GET", "", "listMovingRooms", "List the rooms that are moving to or from this node.",
                      lambda call: RoomNames(names=nodes.moving_rooms() if nodes else []), RoomNames),
        )  # fmt: skip

    async def _list(self, call: OperationCall) -> RoomPage:
        names = set(call.body.names)
        views = await (self._look_up(names) if 0 < len(names) <= MAX_LOOKUPS else self._list_all())
        views.sort(key=lambda view: (view.id, view.term))  # of two owners, the one with the greater term counts
        rooms = {view.id: view for view in views if view.epoch and (not names or view.id in names)}
        if self._nodes and names - rooms.keys() and (lost := self._nodes.nodes_with_unknown_rooms()):
            raise _incomplete_list(lost[0].name or lost[0].id)
        return RoomPage([*rooms.values()])

    async def _look_up(self, names: Collection[str]) -> list[RoomView]:
        requests = [AdminRequest("getRoom", {"room": name}, {}) for name in names if name]
        responses: list[AdminResponse] = []
        for start in range(0, len(requests), MAX_LOOKUPS):
            responses += await asyncio.gather(*map(self._execute, requests[start : start + MAX_LOOKUPS]))
        return [_decode(response, RoomView, "a room's owner") for response in responses if response.status != 404]

    async def _list_all(self) -> list[RoomView]:
        others = [] if self._nodes is None else self._nodes.other_nodes()
        lists = await asyncio.gather(*map(self._list_node, [None, *others]))
        views = [view for rooms, _ in lists for view in rooms if view.epoch]
        # A room that changes its owner meanwhile may be in neither owner's pages.
        missing = {name for _, moving in lists for name in moving} - {view.id for view in views}
        return views + await self._look_up(missing)

    async def _list_node(self, node: NodeRef | None) -> tuple[list[RoomView], set[str]]:
        """Return the rooms of a node (None: this one), and the names of the rooms that have moved there or away meanwhile."""
        views: list[RoomView] = []
        moving = await self._moving_rooms(node)
        cursor: str | None = ""
        while cursor is not None:
            query = {"limit": str(MAX_PAGE), "cursor": cursor, "cluster": "false"}
            response = await self._ask(node, AdminRequest("listRooms", {}, query, door_arguments={ONLY_OPEN: "true"}))
            page = _decode(response, RoomPage, "this node" if node is None else node.name or node.id)
            views += page.rooms
            moving |= await self._moving_rooms(node)
            cursor = page.cursor
        return views, moving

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


def _incomplete_list(source: str) -> ProtocolError:
    return ProtocolError("unavailable", f"the list would be incomplete, because {source} has not sent its part")


def _decode(response: AdminResponse, kind: type[T], source: str) -> T:
    if (result := decode_response(response, kind)) is None:
        raise _incomplete_list(source)
    return result
