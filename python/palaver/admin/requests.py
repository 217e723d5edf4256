"""Encoding of admin requests and responses, and execution of requests that other nodes forward to this one."""

import inspect
import logging
import re
import secrets
from collections.abc import Awaitable, Callable, Iterable, Iterator
from functools import partial
from typing import Any, Final, NamedTuple

import msgspec
from msgspec import Struct
from msgspec.structs import replace

from palaver.admin.audit_log import log_operation
from palaver.admin.openapi import STATUS
from palaver.admin.operation import Operation, OperationCall
from palaver.base.storage.disk_access import DiskTimeoutError
from palaver.base.tasks import TaskSet
from palaver.protocol.codec import JSON, MAX_NESTING, json_nests_deeper, normalize_text, split_path
from palaver.protocol.errors import ExceededLimit, ProtocolError
from palaver.protocol.text import ALL_PATHS
from palaver.rooms.rights import Claims

log = logging.getLogger(__name__)

MAX_RESPONSE_BYTES: Final = 2 << 20
"""Maximum size of a reply to another node, in bytes. Half of the maximum message size of a link."""
CALLER_PREFIX: Final = "caller:"
"""Prefix of the operation in a forwarded request that has a caller. Release 0.8 sends and expects it."""


class AdminRequest(Struct, frozen=True):
    """Admin request in the format that nodes forward to each other."""

    operation: str
    path: dict[str, str]
    query: dict[str, str]
    body: bytes = b""
    """Request body as JSON; empty if the request has none."""
    client: str = ""
    """IP address of the operator."""
    caller: Claims | None = None
    """Verified claims of the token on whose behalf a server API makes the request. None: the operator."""
    door_arguments: dict[str, str] = {}
    """Arguments from a door that the HTTP API lacks. A node ignores unknown ones, but refuses an unknown field of the body."""

    def encode(self) -> bytes:
        """Encode the request for another node."""
        prefix = "" if self.caller is None else CALLER_PREFIX
        return msgspec.msgpack.encode(replace(self, operation=prefix + self.operation))


class AdminResponse(NamedTuple):
    """Response to an admin request: HTTP status and JSON body."""

    status: int
    body: bytes


def decode_request(operation: Operation, request: AdminRequest, *, wide_names: bool = False) -> OperationCall:
    """Decode the query and the body of a request to the types that `operation` declares.

    Raises ProtocolError invalid_params, or forbidden if the operation or its room is not for the request's caller.
    """
    caller = request.caller
    if caller is not None and not operation.accepts_caller:
        raise ProtocolError("forbidden", f"only the operator may call {operation.id}")
    if caller is not None and caller.grants.room not in ("", request.path.get("room")):
        raise ProtocolError("forbidden", "the token is for another room", need="room")
    try:
        query = msgspec.convert(request.query, operation.query, strict=False)
    except msgspec.ValidationError as error:
        message, path = split_path(str(error))
        raise ProtocolError("invalid_params", message, path=path) from None
    any_form = ALL_PATHS if wide_names else None
    normalize_text(query, any_form)
    body = _decode_body(operation, request.body, any_form)
    return OperationCall(request.path, query, body, caller, request.door_arguments, wide_names)


def _decode_body(operation: Operation, data: bytes, any_form: re.Pattern[str] | None) -> Any:
    if operation.body is None:
        if data:
            raise ProtocolError("invalid_params", f"{operation.id} must not have a body")
        return None
    if not data and operation.body_required:
        raise ProtocolError("invalid_params", f"{operation.id} requires a body", path="$")
    if data.strip() == b"null":
        raise ProtocolError("invalid_params", "Expected `object`, got `null`", path="$")
    body = JSON.decode_object(data, operation.body, any_form)
    if json_nests_deeper(data, MAX_NESTING - 1):  # the limit for the params of a client's request
        raise ProtocolError(
            "invalid_params",
            f"a body nests at most {MAX_NESTING - 1} levels deep",
            path="$",
            limit=ExceededLimit("nesting", MAX_NESTING - 1),
        )
    return body


def encode_result(operation: Operation, result: Any) -> AdminResponse:
    return AdminResponse(operation.status, msgspec.json.encode(result))


def decode_response[T](response: AdminResponse | None, kind: type[T], status: int = 200) -> T | None:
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


def failure_response(operation: Operation, error: Exception) -> AdminResponse:
    """Return the response for the exception that is being handled. Any unexpected exception is an internal error."""
    if isinstance(error, DiskTimeoutError):  # the log has the path, which a client must not learn
        error = ProtocolError("unavailable", str(error.strerror))
    return error_response(error if isinstance(error, ProtocolError) else log_internal_error(operation))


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
        *,
        wide_names: bool = False,
    ) -> None:
        """`notify_participants` sends pending events to clients. `confirm(room, callback)` calls back after replication."""
        self._operations = {operation.id: operation for operation in operations}
        self._notify_participants = notify_participants
        self._when_replicated = confirm
        self._decode = partial(decode_request, wide_names=wide_names)
        self._tasks = TaskSet()

    def execute(self, data: bytes, reply: SendResponse) -> None:
        """Execute a request and send the reply. Never raises. Lists above MAX_RESPONSE_BYTES are shortened and get a cursor."""
        try:
            request = msgspec.msgpack.decode(data, type=AdminRequest)
            operation = self._operations[request.operation.removeprefix(CALLER_PREFIX)]
        except msgspec.DecodeError, KeyError:  # from a newer release
            reply(*error_response(ProtocolError("method_not_found", "this node does not support the operation")))
            return
        if inspect.iscoroutinefunction(operation.handler):
            self._tasks.start(self._run_async(operation, request, reply), operation.id)
            return
        for attempt in self._with_halving_limit(operation, request):
            response = self._run(operation, attempt)
            if not isinstance(response, AdminResponse):
                self._tasks.start(self._reply_when_stored(operation, request, response, reply), operation.id)
                return
            if _fits_link(response):
                return self._reply(operation, request, response, reply, is_change=operation.method != "GET")
        reply(*TOO_LARGE)

    async def _reply_when_stored(
        self, operation: Operation, request: AdminRequest, result: Awaitable[Any], reply: SendResponse
    ) -> None:
        try:
            response = encode_result(operation, await result)
        except Exception as error:
            response = failure_response(operation, error)
        self._notify_participants()
        self._reply(operation, request, response, reply, is_change=True)

    def _reply(
        self, operation: Operation, request: AdminRequest, response: AdminResponse, reply: SendResponse, is_change: bool
    ) -> None:
        """Send a response. A successful change is logged and replicated first."""
        if not is_change or response.status != operation.status:
            reply(*response)
        else:
            log_operation(operation, self._decode(operation, request), request.client)
            self._when_replicated(request.path["room"], lambda: reply(*response))

    def _run(self, operation: Operation, request: AdminRequest) -> AdminResponse | Awaitable[Any]:
        """Return the response of a synchronous handler, or the handler's result if that has to wait for the disk."""
        try:
            result = operation.handler(self._decode(operation, request))
            return result if inspect.iscoroutine(result) else encode_result(operation, result)
        except Exception as error:
            return failure_response(operation, error)
        finally:
            self._notify_participants()

    async def _run_async(self, operation: Operation, request: AdminRequest, reply: SendResponse) -> None:
        for attempt in self._with_halving_limit(operation, request):
            try:
                response = encode_result(operation, await operation.handler(self._decode(operation, attempt)))
            except Exception as error:
                response = failure_response(operation, error)
            if _fits_link(response):
                self._notify_participants()
                return self._reply(operation, request, response, reply, is_change=operation.awaits_change)
        reply(*TOO_LARGE)

    def _with_halving_limit(self, operation: Operation, request: AdminRequest) -> Iterator[AdminRequest]:
        """Yield the request, and then copies with half of the previous page size, down to a page size of 1."""
        yield request
        limit = getattr(self._decode(operation, request).query, "limit", 1)
        while limit > 1:
            limit //= 2
            yield replace(request, query={**request.query, "limit": str(limit)})


def _fits_link(response: AdminResponse) -> bool:
    return len(response.body) <= MAX_RESPONSE_BYTES
