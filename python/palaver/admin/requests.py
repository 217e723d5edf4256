"""Encoding of admin requests and responses, and execution of requests that other nodes forward to this one."""

from __future__ import annotations

import asyncio
import inspect
import logging
import secrets
from collections.abc import Callable, Iterable
from typing import Any, Final, NamedTuple, TypeVar

import msgspec
from msgspec import Struct
from msgspec.structs import replace

from palaver.admin.audit_log import log_operation
from palaver.admin.openapi import STATUS
from palaver.admin.operation import Operation, OperationCall
from palaver.protocol.codec import JSON, normalize_text, split_path
from palaver.protocol.errors import ProtocolError

log = logging.getLogger(__name__)
T = TypeVar("T")

MAX_RESPONSE_BYTES: Final = 2 << 20
"""Maximum size of a reply to another node, in bytes. Half of the maximum message size of a link."""


class AdminRequest(Struct, frozen=True):
    """Admin request in the format that nodes forward to each other."""

    operation: str
    path: dict[str, str]
    query: dict[str, str]
    body: bytes = b""
    """Request body as JSON; empty if the request has none."""
    client: str = ""
    """IP address of the operator."""


class AdminResponse(NamedTuple):
    """Response to an admin request: HTTP status and JSON body."""

    status: int
    body: bytes


def decode_request(operation: Operation, request: AdminRequest) -> OperationCall:
    """Decode the query and the body of a request to the types that `operation` declares. Raises ProtocolError invalid_params."""
    try:
        query = msgspec.convert(request.query, operation.query, strict=False)
    except msgspec.ValidationError as error:
        message, path = split_path(str(error))
        raise ProtocolError("invalid_params", message, path=path) from None
    normalize_text(query)
    return OperationCall(request.path, query, _decode_body(operation, request.body))


def _decode_body(operation: Operation, data: bytes) -> Any:
    if operation.body is None:
        if data:
            raise ProtocolError("invalid_params", f"{operation.id} must not have a body")
        return None
    if not data and operation.body_required:
        raise ProtocolError("invalid_params", f"{operation.id} requires a body", path="$")
    if data.strip() == b"null":
        raise ProtocolError("invalid_params", "Expected `object`, got `null`", path="$")
    return JSON.decode_object(data, operation.body)


def encode_result(operation: Operation, result: Any) -> AdminResponse:
    return AdminResponse(operation.status, msgspec.json.encode(result))


def decode_response(response: AdminResponse | None, kind: type[T], status: int = 200) -> T | None:
    """Decode the reply of another node. Return None if there is no reply, an error, or a format of another release."""
    if response is None or response.status != status:
        return None
    try:
        return msgspec.json.decode(response.body, type=kind)
    except msgspec.DecodeError:
        return None


def error_response(error: ProtocolError) -> AdminResponse:
    return AdminResponse(STATUS[error.reason], msgspec.json.encode({"error": error.body()}))


def log_internal_error(operation: Operation) -> ProtocolError:
    """Log the current exception and return an error that contains only a reference to the log entry."""
    reference = secrets.token_hex(9)
    log.exception("an admin request failed", extra={"operation": operation.id, "ref": reference})
    return ProtocolError("internal", ref=reference)


SendResponse = Callable[[int, bytes], None]
"""Callback that receives the HTTP status and the JSON document of a reply."""


TOO_LARGE: Final = error_response(ProtocolError("too_large", "the response is too large for a link between nodes"))


class RequestExecutor:
    """Executor of admin requests that other nodes forward to this one. The forwarding node has checked the admin token."""

    def __init__(
        self,
        operations: Iterable[Operation],
        notify_participants: Callable[[], None],
        confirm: Callable[[str, Callable[[], None]], None],
    ) -> None:
        """`notify_participants` sends pending events to clients. `confirm(room, callback)` calls back after replication."""
        self._operations = {operation.id: operation for operation in operations}
        self._notify_participants = notify_participants
        self._when_replicated = confirm
        self._running_tasks: set[asyncio.Task[None]] = set()

    def execute(self, data: bytes, reply: SendResponse) -> None:
        """Execute a request and send the reply. Never raises. Lists above MAX_RESPONSE_BYTES are shortened and get a cursor."""
        try:
            request = msgspec.msgpack.decode(data, type=AdminRequest)
            operation = self._operations[request.operation]
        except (msgspec.DecodeError, KeyError):  # from a newer release
            reply(*error_response(ProtocolError("method_not_found", "this node does not support the operation")))
            return
        if inspect.iscoroutinefunction(operation.handler):  # asynchronous operations only read data
            task = asyncio.create_task(self._run_async(operation, request, reply), name=operation.id)
            self._running_tasks.add(task)
            task.add_done_callback(self._running_tasks.discard)
            return
        response = self._run(operation, request)
        while len(response.body) > MAX_RESPONSE_BYTES:
            if (smaller := _with_half_limit(operation, request)) is None:
                response = TOO_LARGE
                break
            request = smaller
            response = self._run(operation, request)
        if operation.method == "GET" or response.status != operation.status:
            reply(*response)
        else:
            log_operation(operation, decode_request(operation, request), request.client)
            self._when_replicated(request.path["room"], lambda: reply(*response))

    def _run(self, operation: Operation, request: AdminRequest) -> AdminResponse:
        try:
            return encode_result(operation, operation.handler(decode_request(operation, request)))
        except ProtocolError as error:
            return error_response(error)
        except Exception:
            return error_response(log_internal_error(operation))
        finally:
            self._notify_participants()

    async def _run_async(self, operation: Operation, request: AdminRequest | None, reply: SendResponse) -> None:
        response = TOO_LARGE
        while request is not None:
            try:
                response = encode_result(operation, await operation.handler(decode_request(operation, request)))
            except ProtocolError as error:
                response = error_response(error)
            except Exception:
                response = error_response(log_internal_error(operation))
            if len(response.body) <= MAX_RESPONSE_BYTES:
                break
            response, request = TOO_LARGE, _with_half_limit(operation, request)
        reply(*response)


def _with_half_limit(operation: Operation, request: AdminRequest) -> AdminRequest | None:
    """Return the request with half of its page size, or None if the request has no page size above 1."""
    limit = getattr(decode_request(operation, request).query, "limit", 1)
    return None if limit == 1 else replace(request, query={**request.query, "limit": str(limit // 2)})
