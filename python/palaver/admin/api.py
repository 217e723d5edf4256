"""Table of all operations of the admin API, and their execution at the node that they concern."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterable
from typing import Any, TypeVar

import msgspec

from palaver.admin.audit_log import log_operation
from palaver.admin.nodes import ClusterNodes
from palaver.admin.openapi import openapi
from palaver.admin.operation import Operation, OperationCall
from palaver.admin.requests import (
    AdminRequest,
    AdminResponse,
    decode_request,
    decode_response,
    encode_result,
    error_response,
    log_internal_error,
)
from palaver.admin.schemas import ListQuery, NodeRef, NodeTotal, OpenApi, Order, RoomPage, SessionPage
from palaver.admin.views import room_sort_key
from palaver.protocol.errors import ProtocolError
from palaver.version import VERSION


class AdminApi:
    """Operations for operators, who must be authorized already. web.py serves them over HTTP."""

    def __init__(
        self,
        operations: Iterable[Operation],
        notify_participants: Callable[[], None],
        nodes: ClusterNodes | None = None,
    ) -> None:
        """`notify_participants` is called after each operation."""
        self._notify_participants = notify_participants
        self._forwarder = None if nodes is None else RequestForwarder(nodes)
        self.operations = (
            *operations,
            Operation("GET", "/v1/openapi.json", "openapi", "Get this API as an OpenAPI 3.1 document.",
                      lambda call: openapi(self.operations, VERSION), OpenApi),
        )  # fmt: skip
        self._operations_by_id = {operation.id: operation for operation in self.operations}

    async def execute(self, request: AdminRequest) -> AdminResponse:
        """Execute a request here or at the node that owns its room, and log changes. Never raises."""
        operation = self._operations_by_id[request.operation]
        try:
            call = decode_request(operation, request)
            response = await self._execute(operation, request, call)
        except ProtocolError as error:
            return error_response(error)
        except Exception:
            return error_response(log_internal_error(operation))
        finally:
            self._notify_participants()
        if operation.method != "GET" and response.status == operation.status:
            log_operation(operation, call, request.client)
        return response

    async def _execute(self, operation: Operation, request: AdminRequest, call: OperationCall) -> AdminResponse:
        forwarder = self._forwarder
        if forwarder is not None and (response := await forwarder.forward(operation, request, call)) is not None:
            return response
        result = await operation.execute(call)
        if forwarder is not None and operation.method != "GET":
            await forwarder.wait_until_replicated(call)
        return encode_result(operation, result)


Page = TypeVar("Page", RoomPage, SessionPage)


class RequestForwarder:
    def __init__(self, nodes: ClusterNodes) -> None:
        self._nodes = nodes

    async def forward(self, operation: Operation, request: AdminRequest, call: OperationCall) -> AdminResponse | None:
        """Return the reply of other nodes, or None if this node must execute the operation itself. Raises ProtocolError."""
        if "room" in call.path:
            if getattr(call.query, "life", ""):  # a past incarnation may be stored at any node
                return None
            return await self._nodes.ask_owner(
                call.path["room"], msgspec.msgpack.encode(request), is_wanted=operation.opens_room
            )
        if not (isinstance(call.query, ListQuery) and call.query.cluster):
            return None
        pages, silent = [(self._nodes.this_node(), await operation.execute(call))], []
        for node, response in await self._nodes.ask_others(msgspec.msgpack.encode(request)):
            page = decode_response(response, operation.result, operation.status)
            if page is None:
                silent.append(node)
            else:
                pages.append((node, page))
        order: Order = getattr(call.query, "order", "name")
        return encode_result(operation, merge_pages(pages, silent, call.query.limit, order))

    async def wait_until_replicated(self, call: OperationCall) -> None:
        """Wait until a change to a room has been replicated. Must be awaited before the reply to the operator."""
        if "room" in call.path:
            confirmed: asyncio.Future[None] = asyncio.Future()
            self._nodes.confirm(call.path["room"], lambda: None if confirmed.done() else confirmed.set_result(None))
            await confirmed


def merge_pages(pages: list[tuple[NodeRef, Page]], silent: list[NodeRef], limit: int, order: Order = "name") -> Page:
    """Merge the pages of several nodes into one. Each node must have returned its first entries after the same cursor."""
    kind = type(pages[0][1])
    listed = kind.__struct_fields__[0]
    found: list[Any] = [each for _, page in pages for each in getattr(page, listed)]
    # After a partition, two nodes may own the same room. The one with the greater term keeps it.
    entries = {each.id: each for each in sorted(found, key=lambda each: getattr(each, "term", 0))}
    cursor = None
    if order == "name":
        ends = [page.cursor for _, page in pages if page.cursor is not None]
        last = min(ends, default=max(entries, default=""))  # beyond this name, the lists are incomplete
        known = sorted(id for id in entries if id <= last)
        shown = known[:limit]
        if shown and (ends or len(shown) < len(known)):
            cursor = shown[-1]
    else:
        shown = sorted(entries, key=lambda id: room_sort_key(order, id, entries[id].participants, entries[id].epoch))
        shown = shown[:limit]
    return kind(
        [entries[id] for id in shown],
        cursor=cursor,
        total=sum(page.total for _, page in pages),
        nodes=[NodeTotal(node.id, node.name, page.total) for node, page in pages],
        silent=silent,
    )
