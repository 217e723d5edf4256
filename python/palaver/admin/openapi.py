"""OpenAPI 3.1 document of the admin API, generated from its Structs, and the HTTP status for each error reason."""

import re
from collections.abc import Iterable
from io import BufferedReader
from typing import Any, Final, TypeGuard

import msgspec

from palaver.admin.operation import Operation
from palaver.admin.schemas import ErrorReply, OpenApi
from palaver.protocol.errors import REASONS
from palaver.protocol.schema import to_ecma_pattern
from palaver.protocol.schema_names import REFERENCE, with_published_names

STATUS: Final[dict[str, int]] = {
    **dict.fromkeys(REASONS, 400),
    "internal": 500,
    "unauthenticated": 401,
    "token_invalid": 401,
    "forbidden": 403,
    "not_found": 404,
    "method_not_found": 405,
    "wrong_state": 409,
    "conflict": 409,
    "too_large": 413,
    "codec_unsupported": 415,
    "rate_limited": 429,
    "unavailable": 503,
    "node_draining": 503,
    "timeout": 408,
}
"""HTTP status for each reason of a ProtocolError (RFC 9110 § 15)."""


def openapi(operations: Iterable[Operation], version: str) -> OpenApi:
    operations = tuple(operations)
    kinds = {ErrorReply, *(operation.result for operation in operations), *(operation.body for operation in operations)}
    structs = sorted((kind for kind in kinds if _is_struct(kind)), key=lambda struct: struct.__name__)
    _, components = msgspec.json.schema_components(structs, ref_template=REFERENCE)
    paths: dict[str, dict[str, Any]] = {}
    for operation in operations:
        paths.setdefault(operation.path, {})[operation.method.lower()] = _operation(operation)
    document = {
        "openapi": "3.1.0",
        "info": {"title": "Palaver admin API", "version": version, "license": {"name": "Apache-2.0"}},
        "security": [{"bearer": []}],
        "paths": paths,
        "components": {
            "schemas": to_ecma_pattern(components),
            "securitySchemes": {"bearer": {"type": "http", "scheme": "bearer"}},
            "responses": {"Error": _json(_schema(ErrorReply), "Refused request, which changed nothing.")},
        },
    }
    return dict(with_published_names(document))


def _operation(operation: Operation) -> dict[str, Any]:
    document: dict[str, Any] = {
        "operationId": operation.id,
        "summary": operation.summary,
        "parameters": [*_path_parameters(operation.path), *_query_parameters(operation.query)],
        "responses": {
            str(operation.status): _success(operation),
            **{str(status): {"$ref": "#/components/responses/Error"} for status in _statuses(operation)},
        },
    }
    if operation.body is not None:
        document["requestBody"] = {
            "required": operation.body_required,
            "content": {"application/json": {"schema": _schema(operation.body)}},
        }
    return document


def _statuses(operation: Operation) -> list[int]:
    """Return the HTTP error statuses that an operation can respond with. 503 means that another node did not respond."""
    statuses = {400, 401}
    if "{" in operation.path:
        statuses.add(404)
    if "{room}" in operation.path:
        statuses.add(503)
    if operation.body is not None:
        statuses |= {408, 409, 413, 415}
    if operation.body is not None or operation.method == "DELETE":
        statuses.add(503)
    if operation.streams:
        statuses.add(429)
    return sorted(statuses)


def _path_parameters(path: str) -> list[dict[str, Any]]:
    schema = {"type": "string", "minLength": 1}
    return [{"name": name, "in": "path", "required": True, "schema": schema} for name in re.findall(r"{(\w+)}", path)]


def _query_parameters(query: type[msgspec.Struct]) -> list[dict[str, Any]]:
    (_,), components = msgspec.json.schema_components([query], ref_template=REFERENCE)
    fields = to_ecma_pattern(components[query.__name__])["properties"]
    return [{"name": name, "in": "query", "required": False, "schema": schema} for name, schema in fields.items()]


def _schema(kind: Any) -> dict[str, Any]:
    return {"$ref": REFERENCE.format(name=kind.__name__)} if _is_struct(kind) else {"type": "object"}


def _is_struct(kind: Any) -> TypeGuard[type[msgspec.Struct]]:
    return isinstance(kind, type) and issubclass(kind, msgspec.Struct)


def _success(operation: Operation) -> dict[str, Any]:
    if operation.result is BufferedReader:
        return {"description": operation.summary, "content": {"application/octet-stream": {}}}
    if not operation.streams:
        return _json(_schema(operation.result), operation.summary)
    description = f"{operation.summary} Server-sent events whose data are JSON, mostly a {operation.result.__name__}."
    return {"description": description, "content": {"text/event-stream": {"schema": {"type": "string"}}}}


def _json(schema: dict[str, Any], description: str) -> dict[str, Any]:
    return {"description": description, "content": {"application/json": {"schema": schema}}}
