"""Admin client that calls the admin API of a node in this process, without HTTP."""

import asyncio
import os
from collections.abc import Awaitable, Coroutine
from typing import Any, Final
from urllib.parse import parse_qsl, unquote

import msgspec

from palaver.admin import AdminApi
from palaver.admin.operation import Operation
from palaver.admin.requests import AdminRequest, AdminResponse, decode_response, error_response
from palaver.admin.web import MAX_BODY_BYTES
from palaver.base.tasks import TaskSet, cancel_and_wait
from palaver.features.app_methods.types import encode_result
from palaver.node import SignalingNode
from palaver.protocol.errors import ExceededLimit, ProtocolError
from palaver.server import AsyncAdmin

CLIENT: Final = "application"
"""Name of the caller in the audit log, in place of an operator's IP address."""
TIMEOUT_SECONDS: Final = 10.0
"""Time that a caller waits for an operation, in seconds, as with the default of AsyncAdmin."""
MAX_RUNNING_REQUESTS: Final = 10_000
"""Maximum number of unfinished operations, including those whose callers have stopped waiting."""
BUSY_RETRY_MS: Final = 1_000


class LocalAdmin(AsyncAdmin):
    """AsyncAdmin that is created on its node's event loop, and can be awaited on any. Await `_close` when the node ends."""

    def __init__(self, node: SignalingNode) -> None:
        self._url = "the node in this process"
        self._node: SignalingNode | None = node
        self._loop = asyncio.get_running_loop()
        self._pid = os.getpid()
        self._running = TaskSet()

    async def _send(self, method: str, path: str, query: dict[str, str], body: bytes | None) -> tuple[int, bytes]:
        try:
            node = await self._open_node()
            assert node.admin_api is not None, "a node with an application has an admin API"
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
            if operation.streams or operation.id == "downloadRecording":
                raise ProtocolError("method_not_found", "a stream needs HTTP, as does a file; for events, use on_event")
            request = AdminRequest(operation.id, parameters, query, body or b"", CLIENT)
            return await self._on_loop(self._execute(node.admin_api, request))
        except ProtocolError as error:
            return error_response(error)

    async def _call(self, operation: str, room: str | None, body: object) -> Any:
        """Return the result of an operation in a room, or without a room the sum of all nodes' results. Raise ProtocolError."""
        node = await self._open_node()
        request = AdminRequest(operation, {} if room is None else {"room": room}, {}, encode_result(body), CLIENT)
        response = await self._on_loop(node.admin_service.door_api.execute(request, is_direct=True))
        result = msgspec.json.decode(response.body)
        if response.status != 200:
            raise ProtocolError(message=result["error"]["message"], **result["error"]["data"])
        if room is None and node.other_nodes is not None:
            replies = await self._on_loop(node.other_nodes.collect_replies(request.encode()))
            result += sum(decode_response(reply, int) or 0 for reply in replies)
        return result

    def _on_loop[T](self, work: Coroutine[Any, Any, T]) -> Awaitable[T]:
        is_own_loop = asyncio.get_running_loop() is self._loop
        return work if is_own_loop else asyncio.wrap_future(asyncio.run_coroutine_threadsafe(work, self._loop))

    async def _open_node(self) -> SignalingNode:
        if os.getpid() != self._pid:
            raise RuntimeError(
                "a forked child cannot use its parent's node: use palaver.server.Admin with the side port"
            )
        if self._node is not None and not self._node.started.is_set():
            await self._on_loop(_wait_for_start(self._node))
        if self._node is None:
            raise RuntimeError("node.admin or a room was used after its node has stopped")
        if self._node.has_left_others:  # a change would reach no other node
            raise ProtocolError("unavailable", "the node is stopping, and has left its cluster")
        return self._node

    async def _execute(self, api: AdminApi, request: AdminRequest) -> AdminResponse:
        """Run a request in its own task. As over HTTP, a caller that is cancelled does not leave an operation half done."""
        if len(self._running) >= MAX_RUNNING_REQUESTS:
            raise ProtocolError("rate_limited", "too many admin requests are in progress", after_ms=BUSY_RETRY_MS)
        task = self._running.start(api.execute(request), request.operation)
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
        async with asyncio.timeout(TIMEOUT_SECONDS):
            await node.started.wait()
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
