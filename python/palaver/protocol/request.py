"""Structs for JSON-RPC requests: `Request` with decoded params, and `Envelope` with raw params that still need validation."""

from typing import Annotated, Any, ClassVar, Final, Literal, Union

import msgspec
from msgspec import UNSET, Meta, Raw, Struct, UnsetType

from palaver.protocol.errors import ProtocolError
from palaver.protocol.methods.table import METHODS

MAX_ID: Final = 2**64 - 1
"""Largest numeric request id, which both JSON and MessagePack can represent. Clients in JavaScript are limited to 2**53."""
MAX_ID_LENGTH: Final = 64
Id = Annotated[int, Meta(ge=0, le=2**63 - 1)] | Annotated[str, Meta(max_length=MAX_ID_LENGTH)]
"""JSON-RPC request id. msgspec only checks bounds of up to 63 bits, so larger ids are decoded as BigIntIdEnvelope."""
TraceParent = Annotated[str, Meta(max_length=64)]
Queue = Annotated[int, Meta(ge=0, le=7)]
"""Number of a client's queue, whose requests must not overtake one that the client has to repeat."""


class Request(Struct, frozen=True, kw_only=True):
    """Request with decoded params. Without an id it is a notification (JSON-RPC 2.0 § 4.1)."""

    method: ClassVar[str] = ""

    jsonrpc: Literal["2.0"]
    id: Id | UnsetType = UNSET
    traceparent: TraceParent | UnsetType = UNSET
    queue: Queue | None = None
    restart: bool = False
    params: Any


def _request_struct(method: str) -> type[Request]:
    params = METHODS[method].params
    may_be_absent = not any(field.required for field in msgspec.structs.fields(params))
    kind = msgspec.defstruct(
        f"Request_{method}",
        [("params", params, msgspec.field(default_factory=params)) if may_be_absent else ("params", params)],
        bases=(Request,),
        namespace={"method": method},
        tag_field="method",
        tag=method,
        frozen=True,
        kw_only=True,
    )
    assert issubclass(kind, Request)
    return kind


AnyRequest: Final = Union[tuple(map(_request_struct, METHODS))]  # noqa: UP007 — built from a table
"""Union of the requests of all methods, distinguished by `method`."""


class Envelope(Struct, frozen=True):
    """Request with undecoded params. Without an id it is a notification (JSON-RPC 2.0 § 4.1)."""

    jsonrpc: Literal["2.0"]
    method: Annotated[str, Meta(max_length=64)]
    id: Id | UnsetType = UNSET
    params: Raw = Raw(b"")
    traceparent: TraceParent | UnsetType = UNSET
    queue: Queue | None = None
    restart: bool = False


def is_id(id: int | str | UnsetType) -> bool:
    """Return whether a value is a valid JSON-RPC request id: an unsigned 64-bit integer or a short string."""
    if isinstance(id, int):
        return 0 <= id <= MAX_ID
    return isinstance(id, str) and len(id) <= MAX_ID_LENGTH


class BigIntIdEnvelope(Envelope, frozen=True):
    """JSON-RPC envelope whose id has no bounds, for ids above 63 bits. `is_id` validates the id afterwards."""

    id: int | str | UnsetType = UNSET


class InvalidRequestId(Struct):
    """Decoder target that extracts only the id from an invalid request, so that the error reply can carry the id."""

    id: int | str | UnsetType = UNSET


class UndecodableRequest(Struct):
    """Request that could not be decoded, with the error for the reply.

    `id` is None if it could not be read, and UNSET for a notification, which gets no reply.
    """

    id: int | str | UnsetType | None
    error: ProtocolError
