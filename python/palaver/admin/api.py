"""Execution of admin operations: at this node, at the node that owns the room, or at all nodes for cluster-wide lists."""

import asyncio
import math
from bisect import bisect_right
from collections.abc import Awaitable, Callable, Iterable, Sequence
from functools import partial
from typing import Any, Final

import msgspec
from msgspec.structs import replace

from palaver.admin.audit_log import log_operation
from palaver.admin.cluster_client import ONLY_RUNNING, ClusterAdminClient
from palaver.admin.open_rooms import MAX_LOOKUPS, RoomNames
from palaver.admin.openapi import openapi
from palaver.admin.operation import Operation, OperationCall
from palaver.admin.requests import (
    AdminRequest,
    AdminResponse,
    decode_request,
    decode_response,
    encode_result,
    failure_response,
)
from palaver.admin.schemas import (
    ListQuery,
    NodeItemCount,
    NodeRef,
    OpenApi,
    Order,
    RoomPage,
    RoomQuery,
    RoomView,
    SessionPage,
)
from palaver.admin.views import room_sort_key
from palaver.base.version import VERSION
from palaver.protocol.errors import ProtocolError

NODE_PATHS: Final = (
    *("/v1/cluster", "/v1/node", "/v1/drain", "/v1/undrain", "/v1/events", "/v1/refusals", "/v1/relay-clients"),
    "/v1/openapi",
)
"""Prefixes of the operations that need neither the rooms nor the records of the cluster."""
RETRY_SECONDS: Final = 5
"""Time after which a caller should repeat a request to an unavailable node, in seconds."""
LIST_MOVING: Final = AdminRequest("listMovingRooms", {}, {}).encode()


class AdminApi:
    """Dispatcher of all admin operations, independent of HTTP. The caller must have authenticated the operator."""

    def __init__(
        self,
        operations: Iterable[Operation],
        notify_participants: Callable[[], None],
        nodes: ClusterAdminClient | None = None,
        *,
        wide_names: bool = False,
        why_unavailable: Callable[[], str | None] | None = None,
    ) -> None:
        """`notify_participants` sends pending events to clients after each operation. `nodes` is None without a cluster."""
        self._notify_participants = notify_participants
        self.decode = partial(decode_request, wide_names=wide_names)
        self.why_unavailable = why_unavailable or (lambda: None)
        """Function that returns why the node refuses all operations outside NODE_PATHS, or None."""
        self._forwarder = None if nodes is None else RequestForwarder(nodes, self.execute)
        self.operations = (
            *operations,
            Operation("GET", "/v1/openapi.json", "openapi", "Get this API as an OpenAPI 3.1 document.",
                      self._get_openapi, OpenApi),
        )  # fmt: skip
        self._operations_by_id = {operation.id: operation for operation in self.operations}
        self._openapi: msgspec.Raw | None = None

    async def _get_openapi(self, call: OperationCall) -> msgspec.Raw:
        if self._openapi is None:  # a thread, because the schemas take longer than the event loop may stall
            self._openapi = msgspec.Raw(msgspec.json.encode(await asyncio.to_thread(openapi, self.operations, VERSION)))
        return self._openapi

    def add_operations(self, *operations: Operation) -> None:
        """Make further operations available to `execute`, without routes or entries in the OpenAPI document."""
        self._operations_by_id |= {operation.id: operation for operation in operations}

    def check_available(self, operation: Operation) -> None:
        """Raise ProtocolError unavailable if the operation needs a cluster that the node has not joined."""
        if (reason := self.why_unavailable()) is not None and not operation.path.startswith(NODE_PATHS):
            raise ProtocolError("unavailable", reason, after_ms=RETRY_SECONDS * 1000)

    async def execute(self, request: AdminRequest, *, is_direct: bool = False) -> AdminResponse:
        """Execute a request here or at the node that owns its room. Never raises.

        Unless the request `is_direct`, a change is written to the audit log and awaited at the room's successor.
        """
        operation = self._operations_by_id[request.operation]
        is_change = operation.method != "GET" and not is_direct
        try:
            self.check_available(operation)
            call = self.decode(operation, request)
            if not self._forwarder or (response := await self._forwarder.forward(operation, request, call)) is None:
                response = encode_result(operation, await operation.execute(call))
                if self._forwarder and is_change:
                    await self._forwarder.wait_until_replicated(call)
        except Exception as error:
            return failure_response(operation, error)
        finally:
            self._notify_participants()
        if is_change and response.status == operation.status:
            log_operation(operation, call, request.client)
        return response


class RequestForwarder:
    """Forwarder of admin requests to the owner of a room, or to all nodes for a cluster-wide list."""

    def __init__(self, nodes: ClusterAdminClient, execute: Callable[[AdminRequest], Awaitable[AdminResponse]]) -> None:
        """`execute` runs an operation at this node, or at the owner of the operation's room."""
        self._nodes = nodes
        self._execute = execute

    async def forward(self, operation: Operation, request: AdminRequest, call: OperationCall) -> AdminResponse | None:
        """Return the reply of other nodes, or None if this node must execute the operation itself. Raises ProtocolError."""
        if "room" in call.path:
            if getattr(call.query, "life", ""):  # a past incarnation may be stored at any node
                return None
            if operation.method != "GET" and await self._nodes.wait_after_stall():
                # The caller may have given up long ago, and the request would undo what was decided since.
                raise ProtocolError("unavailable", "this node has stalled, and has changed nothing; repeat the request")
            return await self._nodes.ask_owner(call.path["room"], request.encode(), is_wanted=operation.opens_room)
        if not isinstance(call.query, ListQuery):
            return None
        if call.query.cluster:
            return encode_result(operation, await self._collect_page(operation, request, call))
        if "cluster" not in request.query and (workers := self._nodes.other_workers()):
            return encode_result(operation, await self._collect_page(operation, request, call, workers))
        return None

    async def _collect_page(
        self, operation: Operation, request: AdminRequest, call: OperationCall, workers: Sequence[NodeRef] = ()
    ) -> Any:
        """Return a page of a list that covers this node and the `workers`, or else the whole cluster.

        Nodes send their likely shares of the page, and then what it still lacks.
        """
        limit: int = call.query.limit
        order: Order = getattr(call.query, "order", "name")
        is_spread = operation.result in (RoomPage, SessionPage) and order == "name"
        share = _likely_share(limit, 1 + len(workers or self._nodes.other_nodes())) if is_spread else limit
        lists_rooms = operation.id == "listRooms"
        moving = set(self._nodes.moving_rooms() if lists_rooms else ())
        own = self._nodes.this_node(), await operation.execute(call)
        asking = self._ask_all(workers, _with_query(request, limit=str(share)))
        if lists_rooms:  # at the same time, so that a silent node delays the list only once
            reports, responses = await asyncio.gather(self._ask_all(workers, LIST_MOVING), asking)
            moving |= _room_names(response for _, response in reports)
        else:
            responses = await asking
        pages: list[Any] = [decode_response(response, operation.result, operation.status) for _, response in responses]
        nodes = [node for node, _ in responses]
        if share < limit:
            ids = sorted({entry.id for page in (own[1], *pages) if page is not None for entry in _entries(page)})
            pages = await asyncio.gather(
                *map(partial(self._extend_page, request, ids, limit), nodes, pages, strict=False)
            )
        answers = [own, *zip(nodes, pages, strict=True)]
        unresponsive = [node for node, page in answers if page is None]
        running = self._nodes.other_nodes() if unresponsive else []
        if ONLY_RUNNING in call.door_arguments:
            unresponsive = [node for node in unresponsive if node in running]
        received = [(node, page) for node, page in answers if page is not None]
        is_complete = not lists_rooms or await self._add_moving_rooms(received, moving, call.query)
        if not is_complete and not unresponsive:
            raise ProtocolError("unavailable", "the list would lack a room whose new owner has not answered")
        merged = merge_pages(received, unresponsive, limit, order)
        if unresponsive and operation.result is RoomPage:
            merged.taken_over = is_complete and not any(node in running for node in unresponsive)
        return merged

    async def _add_moving_rooms(
        self, pages: list[tuple[NodeRef, RoomPage]], moving: set[str], query: RoomQuery
    ) -> bool:
        """Add the rooms that neither their old nor their new owner has listed. Return False if an owner does not answer.

        `pages` begins with this node's. `moving` has the rooms that were changing owners before the pages were made.
        """
        reports = await asyncio.gather(*(self._nodes.ask_node(node.id, LIST_MOVING) for node, _ in pages[1:]))
        names = moving.union(self._nodes.moving_rooms(), _room_names(reports))
        names -= {view.id for _, page in pages for view in page.rooms if view.epoch}
        missing = sorted(name for name in names if query.search.casefold() in name.casefold())
        if query.order == "name":
            last = min((page.cursor for _, page in pages if page.cursor is not None), default=None)
            missing = [name for name in missing if query.cursor < name and (last is None or name <= last)]
        by_node = {node.id: page for node, page in pages}
        for start in range(0, len(missing), MAX_LOOKUPS):
            responses = await asyncio.gather(*map(self._get_room, missing[start : start + MAX_LOOKUPS]))
            if any(response.status not in (200, 404) for response in responses):
                return False
            for view in filter(None, (decode_response(response, RoomView) for response in responses)):
                if view.node is not None and (page := by_node.get(view.node.id)) is not None:
                    page.rooms.append(view)
                    page.total = max(page.total, sum(bool(room.epoch) for room in page.rooms))
        return True

    def _get_room(self, name: str) -> Awaitable[AdminResponse]:
        return self._execute(AdminRequest("getRoom", {"room": name}, {}))

    async def _ask_all(self, workers: Sequence[NodeRef], request: bytes) -> list[tuple[NodeRef, AdminResponse | None]]:
        if not workers:
            return await self._nodes.ask_others(request)
        responses = await asyncio.gather(*(self._nodes.ask_node(worker.id, request) for worker in workers))
        return [*zip(workers, responses, strict=True)]

    async def _extend_page(self, request: AdminRequest, ids: list[str], limit: int, node: NodeRef, page: Any) -> Any:
        """Return a node's page with all entries that may be among the first `limit`, or None. `ids` are the known entries."""
        if page is None or page.cursor is None or (missing := limit - bisect_right(ids, page.cursor)) <= 0:
            return page
        response = await self._nodes.ask_node(node.id, _with_query(request, limit=str(missing), cursor=page.cursor))
        if (rest := decode_response(response, type(page))) is not None:
            _entries(rest)[:0] = _entries(page)
        return rest

    async def wait_until_replicated(self, call: OperationCall) -> None:
        """Wait until a change to a room has been replicated. Must be awaited before the reply to the operator."""
        if "room" in call.path:
            confirmed: asyncio.Future[None] = asyncio.Future()
            self._nodes.confirm(call.path["room"], lambda: None if confirmed.done() else confirmed.set_result(None))
            await confirmed


def _likely_share(limit: int, nodes: int) -> int:
    """Return the number of entries of a page that one node rarely exceeds: the mean and two standard deviations."""
    mean = limit / nodes
    return min(limit, math.ceil(mean + 2 * math.sqrt(mean)))


def _room_names(responses: Iterable[AdminResponse | None]) -> set[str]:
    replies = (decode_response(response, RoomNames) for response in responses)
    return {name for reply in replies if reply is not None for name in reply.names}


def _with_query(request: AdminRequest, **parameters: str) -> bytes:
    return replace(request, query=request.query | parameters).encode()


def _entries[Page: (RoomPage, SessionPage)](page: Page) -> list[Any]:
    entries: list[Any] = getattr(page, page.__struct_fields__[0])
    return entries


def merge_pages[Page: (RoomPage, SessionPage)](
    pages: list[tuple[NodeRef, Page]], unresponsive: list[NodeRef], limit: int, order: Order = "name"
) -> Page:
    """Merge the pages of several nodes into one. Each node must have returned its first entries after the same cursor."""
    kind = type(pages[0][1])
    all_entries: list[Any] = [entry for _, page in pages for entry in _entries(page)]
    # After a partition, two nodes may own the same room. The one with the greater term keeps it.
    # Of a mix that several nodes know, the latest retry counts, and of that the final or else the latest status.
    all_entries.sort(key=lambda entry: [getattr(entry, field, 0) for field in ("term", "retries", "ended", "updated")])
    entries = {entry.id: entry for entry in all_entries}
    cursor = None
    if order == "name":
        cursors = [page.cursor for _, page in pages if page.cursor is not None]
        last = min(cursors, default=max(entries, default=""))  # beyond this name, the lists are incomplete
        complete_ids = sorted(id for id in entries if id <= last)
        page_ids = complete_ids[:limit]
        if len(page_ids) < len(complete_ids):
            cursor = page_ids[-1]
        elif cursors:
            cursor = last  # a filtered page may end far behind its last entry
    else:
        page_ids = sorted(entries, key=lambda id: room_sort_key(order, id, entries[id].participants, entries[id].epoch))
        page_ids = page_ids[:limit]
    return kind(
        [entries[id] for id in page_ids],
        cursor=cursor,
        total=sum(page.total for _, page in pages),
        nodes=[NodeItemCount(node.id, node.name, page.total) for node, page in pages],
        silent=unresponsive,
    )
