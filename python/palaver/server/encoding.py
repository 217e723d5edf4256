"""Translation between the arguments and results of the admin clients and the requests and responses of the admin API."""

import json
import math
import re
from collections.abc import Mapping
from datetime import timedelta
from typing import TYPE_CHECKING, Any, Final
from urllib.parse import quote

from palaver.base.text.surrogates import replace_surrogates
from palaver.base.token_issuing import id_to_text
from palaver.server.errors import AdminError

if TYPE_CHECKING:
    from uuid import UUID

ID_FIELDS: Final = frozenset({"identity", "room", "admit"})
"""Fields of requests that hold ids of the application, which may be integers or UUIDs."""
_NESTED_FIELDS: Final = frozenset({"ban", "lock", "mp4", "s3"})
"""Fields of requests whose values are objects with fixed fields, unlike `attributes`."""


def to_fields(keywords: Mapping[str, Any]) -> dict[str, Any]:
    """Return the fields of a request for keyword arguments in snake_case or camelCase.

    Raise TypeError if an argument is given in both spellings.
    """
    fields: dict[str, Any] = {}
    for keyword, value in keywords.items():
        field = re.sub(r"(?<=[a-z0-9])_([a-z])", lambda match: match[1].upper(), keyword)
        if field in fields:
            raise TypeError(f"{field} is given twice, in snake_case and in camelCase")
        fields[field] = _to_value(field, value)
    return fields


def _to_value(field: str, value: Any) -> Any:
    if field in ID_FIELDS:
        return [id_to_text(item) for item in value] if isinstance(value, list | tuple) else id_to_text(value)
    if field in _NESTED_FIELDS and isinstance(value, Mapping):
        return to_fields(value)
    if field == "ttlS" and isinstance(value, timedelta):
        return math.ceil(value.total_seconds())  # the API takes whole seconds
    return value


def to_query(parameters: Mapping[str, Any]) -> dict[str, str]:
    return {name: str(value).lower() if isinstance(value, bool) else str(value) for name, value in parameters.items()}


def to_segment(name: str | int | UUID) -> str:
    """Return a name or id as one segment of a path."""
    return quote(replace_surrogates(id_to_text(name)), safe="")


def room_path(room: str | int | UUID) -> str:
    return f"rooms/{to_segment(room)}"


def peer_path(room: str | int | UUID, peer: str) -> str:
    return f"{room_path(room)}/participants/{to_segment(peer)}"


def decode_response(url: str, status: int, body: bytes) -> dict[str, Any]:
    """Return the result in a response of the node at `url`. Raise AdminError for a refusal, or a page of another server."""
    try:
        content: dict[str, Any] = json.loads(body)
        if 200 <= status < 300:
            return content
        error = AdminError(status, content["error"]["data"]["reason"], content["error"]["message"])
    except ValueError, KeyError, TypeError:
        error = AdminError(
            status, "http", f"{url} answers with HTTP {status}: is this the side port of a node with http.admin_token?"
        )
    raise error
