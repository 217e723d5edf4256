"""Description of an admin operation, and the decoded request for its handler."""

import inspect
from collections.abc import Awaitable, Callable, Mapping
from typing import Any, Literal

from msgspec import Struct

from palaver.admin.schemas import QueryParams
from palaver.protocol.errors import ProtocolError
from palaver.protocol.text import name_violation
from palaver.protocol.types import Params
from palaver.rooms.rights import Claims


class OperationCall(Struct, frozen=True):
    """Arguments for the handler of an admin operation: path parameters, and query and body decoded to their declared types."""

    path: Mapping[str, str]
    query: Any
    body: Any
    caller: Claims | None = None
    """Claims of the token on whose behalf the operation runs. None: the operator."""
    door_arguments: Mapping[str, str] = {}
    """Value of `AdminRequest.door_arguments`."""
    wide_names: bool = False
    """Whether new room names and identities may be wide (protocol/text.py)."""

    @property
    def new_room(self) -> str:
        """Room name from the path, for a room that may not exist. Raises ProtocolError invalid_params if invalid."""
        if rule := name_violation(self.path["room"], is_wide=self.wide_names):
            raise ProtocolError("invalid_params", f"the name of the room is invalid: {rule}")
        return self.path["room"]


class Operation(Struct, frozen=True):
    """Definition of one admin endpoint: route, types, OpenAPI summary, and a handler that raises ProtocolError to refuse."""

    method: Literal["GET", "POST", "PATCH", "DELETE"]
    path: str
    id: str
    summary: str
    handler: Callable[[OperationCall], Any | Awaitable[Any]]
    result: Any
    query: type[QueryParams] = QueryParams
    body: type[Params] | None = None
    body_required: bool = False
    status: int = 200
    opens_room: bool = False
    """Whether the operation opens the room in its path, so that the cluster must assign an owner if the room has none."""
    streams: bool = False
    """Whether the handler returns an endless stream of server-sent events of the type `result`."""
    accepts_caller: bool = False
    """Whether the handler applies the rights of `OperationCall.caller`. Other operations are only for the operator."""
    awaits_change: bool = False
    """Whether an asynchronous handler changes its room, so that the reply to another node must wait for replication."""

    async def execute(self, call: OperationCall) -> Any:
        """Call the handler, which may be synchronous or asynchronous, and return its result."""
        result = self.handler(call)
        return await result if inspect.isawaitable(result) else result
