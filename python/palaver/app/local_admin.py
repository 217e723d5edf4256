"""Admin client that calls the admin API of a node in this process, without HTTP."""

from __future__ import annotations

import asyncio
from typing import Final
from urllib.parse import parse_qsl, unquote

from palaver.admin import AdminApi
from palaver.admin.operation import Operation
from palaver.admin.requests import AdminRequest, AdminResponse, error_response
from palaver.admin.web import MAX_BODY_BYTES
from palaver.node import SignalingNode
from palaver.protocol.errors import ExceededLimit, ProtocolError
from palaver.server import AsyncAdmin
from palaver.tasks import cancel_and_wait

CLIENT: Final = "application"
"""Name of the caller in the audit log, in place of an operator's IP address."""
TIMEOUT_SECONDS: Final = 10.0
"""Time that a caller waits for an operation, in seconds, as with the default of AsyncAdmin."""
MAX_RUNNING_REQUESTS: Final = 10_000
"""Maximum number of unfinished operations, including those whose callers have stopped waiting."""
BUSY_RETRY_MS: Final = 1_000


class LocalAdmin(AsyncAdmin):
    """AsyncAdmin for the event loop on which it was created. Await `_close` when the node ends."""

    def __init__(self, node: SignalingNode) -> None:
        self._url = "the node in this process"
        self._node: SignalingNode | None = node
        self._loop = asyncio.get_running_loop()
        self._running: set[asyncio.Task[AdminResponse]] = set()

    async def _send(self, method: str, path: str, query: dict[str, str], body: bytes | None) -> tuple[int, bytes]:
        node = self._open_node()
        assert node.admin_api is not None, "a node with an application has an admin API"
        if asyncio.get_running_loop() is not self._loop:
            raise RuntimeError(
                "node.admin was awaited on another event loop than that of its node: await it there, for example in an "
                "`async def` route, or through asyncio.run_coroutine_threadsafe"
            )
        try:
            if not node.started.is_set():
                await _wait_for_start(node)
            path, _, inline_query = path.partition("?")
            operation, parameters = find_operation(node.admin_api, method, path)
            pairs = [*parse_qsl(inline_query, keep_blank_values=True), *query.items()]
            if len(query := dict(pairs)) != len(pairs):
                raise ProtocolError("invalid_params", "a query parameter appears twice")
            if len(body or b"") > MAX_BODY_BYTES:
                raise ProtocolError(
                    "too_large",
                    f"a body can have at most {MAX_BODY_BYTES} bytes",
                    limit=ExceededLimit("bodyBytes", MAX_BODY_BYTES),
                )
            if operation.streams:
                raise ProtocolError("method_not_found", "a stream needs HTTP: use on_event, or GET /v1/events")
            if node.has_left_others:  # a change would reach no other node
                raise ProtocolError("unavailable", "the node is stopping, and has left its cluster")
            return await self._execute(
                node.admin_api, AdminRequest(operation.id, parameters, query, body or b"", CLIENT)
            )
        except ProtocolError as error:
            return error_response(error)

    def _open_node(self) -> SignalingNode:
        if self._node is None:
            raise RuntimeError("node.admin was used after its node has stopped")
        return self._node

    async def _execute(self, api: AdminApi, request: AdminRequest) -> AdminResponse:
        """Run a request in its own task. As over HTTP, a caller that is cancelled does not leave an operation half done."""
        if len(self._running) >= MAX_RUNNING_REQUESTS:
            raise ProtocolError("rate_limited", "too many admin requests are in progress", after_ms=BUSY_RETRY_MS)
        task = asyncio.create_task(api.execute(request), name=request.operation)
        self._running.add(task)
        task.add_done_callback(self._running.discard)
        await asyncio.wait({task}, timeout=TIMEOUT_SECONDS)
        if not task.done():
            raise ProtocolError(
                "timeout",
                f"no answer within {TIMEOUT_SECONDS:g} s; the request may still be carried out",
                limit=ExceededLimit("timeoutMs", round(TIMEOUT_SECONDS * 1000)),
            )
        if task.cancelled():
            raise ProtocolError("unavailable", "the node has stopped; the request may have been carried out")
        return task.result()

    async def _close(self) -> None:
        self._node = None
        await cancel_and_wait(*self._running)


async def _wait_for_start(node: SignalingNode) -> None:
    try:
        await asyncio.wait_for(node.started.wait(), TIMEOUT_SECONDS)
    except TimeoutError:
        raise ProtocolError("unavailable", "the node starts after its lifespan's `yield`: use a task") from None


def find_operation(api: AdminApi, method: str, path: str) -> tuple[Operation, dict[str, str]]:
    """Return the operation of a request and its path parameters. Raise ProtocolError not_found or method_not_found."""
    segments, is_known = [unquote(segment) for segment in path.split("/")], False
    for operation in api.operations:
        if (parameters := _match(operation.path.split("/"), segments)) is not None:
            if operation.method == method.upper():
                return operation, parameters
            is_known = True
    if is_known:
        raise ProtocolError("method_not_found", "this path does not support the method")
    raise ProtocolError("not_found")


def _match(template: list[str], segments: list[str]) -> dict[str, str] | None:
    if len(template) != len(segments):
        return None
    parameters = {}
    for expected, segment in zip(template, segments, strict=True):
        if expected.startswith("{") and segment:
            parameters[expected.strip("{}")] = segment
        elif expected != segment:
            return None
    return parameters
