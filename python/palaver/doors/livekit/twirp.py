"""Server for Twirp, the protocol of LiveKit's server APIs: POST requests with Protobuf or JSON, and errors as JSON.

See https://twitchtv.github.io/twirp/docs/spec_v7.html.
"""

import asyncio
import logging
from collections.abc import AsyncIterator, Awaitable, Callable, Mapping, Sequence
from contextlib import asynccontextmanager, nullcontext
from functools import partial
from http import HTTPStatus
from typing import Final, NamedTuple

import msgspec
from aiohttp import web
from google.protobuf import json_format
from google.protobuf.message import Message

from palaver.doors.entrance import Entrance, HttpEntrance
from palaver.doors.guard import REPLY_SECONDS, AdmittedHttpRequest
from palaver.doors.livekit.parsing import parse_json, parse_protobuf
from palaver.doors.livekit.request_fields import unsupported_fields
from palaver.doors.requests import SERVER_TOKEN_STATUS
from palaver.doors.server import MAX_BODY_BYTES
from palaver.errors import PalaverError
from palaver.rooms.rights import Claims

log = logging.getLogger(__name__)

STATUS: Final = {
    "invalid_argument": 400,
    "malformed": 400,
    "unauthenticated": 401,
    "permission_denied": 403,
    "not_found": 404,
    "bad_route": 404,
    "deadline_exceeded": 408,
    "already_exists": 409,
    "failed_precondition": 412,
    "resource_exhausted": 429,
    "internal": 500,
    "unimplemented": 501,
    "unavailable": 503,
}
"""HTTP status for each error code."""
GUARD_CODES: Final[Mapping[int, str]] = {
    HTTPStatus.BAD_REQUEST: "malformed",
    HTTPStatus.UNAUTHORIZED: "unauthenticated",
    HTTPStatus.FORBIDDEN: "permission_denied",
    HTTPStatus.REQUEST_TIMEOUT: "deadline_exceeded",
    HTTPStatus.REQUEST_ENTITY_TOO_LARGE: "invalid_argument",
    HTTPStatus.UNSUPPORTED_MEDIA_TYPE: "malformed",
    HTTPStatus.TOO_MANY_REQUESTS: "resource_exhausted",
    HTTPStatus.SERVICE_UNAVAILABLE: "unavailable",
}
"""Error code for each HTTP status with which the guard refuses a request. All other statuses become `internal`."""
FREQUENT_METHODS: Final = ("List", "Get", "SendData")
"""Prefixes of the methods that change no room. Their calls are logged at the level debug, and all others at the level info."""
CHUNK_BYTES: Final = 64 * 1024
"""Size of the chunks in which a long reply is kept and written, in bytes. Copying 20,000 rooms at once takes about 60 ms."""
BATCH_ITEMS: Final = 50
"""Number of a list's items that are serialized as Protobuf at once."""
PROTOBUF: Final = "application/protobuf"
JSON: Final = "application/json"
CORS: Final = {"Access-Control-Allow-Origin": "*"}
"""CORS header that allows any origin. This is safe because requests need a token and cookies are ignored."""
PREFLIGHT: Final = CORS | {
    "Access-Control-Allow-Methods": "POST",
    "Access-Control-Allow-Headers": "authorization, content-type, *",  # the wildcard does not cover Authorization
    "Access-Control-Max-Age": "86400",
}


class TwirpError(PalaverError):
    """Error response. `code` is a key of STATUS."""

    def __init__(self, code: str, message: str) -> None:
        super().__init__(message)
        self.code = code


class Method(NamedTuple):
    request: type[Message]
    handler: Callable[..., Awaitable[Message]]
    """Function that gets the request and the claims of its token, and returns the response or raises TwirpError."""
    needs_http: bool = False
    """Whether the handler gets the AdmittedHttpRequest as a third argument, for headers and for grants that `Claims` lacks."""


class TwirpServer:
    """HTTP handler for the Twirp services of the package `livekit`. Every request needs a valid token."""

    def __init__(
        self, with_current_role: Callable[[Claims], Awaitable[Claims]], services: Mapping[str, Mapping[str, Method]]
    ) -> None:
        """Serve `services`, by name. `with_current_role` applies demotions to the claims of a token, or raises TwirpError."""
        self._with_current_role = with_current_role
        self._services = services

    def entrances(self) -> list[Entrance]:
        entrance = partial(
            HttpEntrance,
            error_response=lambda status, message: _error_response(GUARD_CODES.get(status, "internal"), message),
            statuses=SERVER_TOKEN_STATUS,
        )
        return [
            entrance(routes=[("OPTIONS", "/twirp/{path:.*}")], handler=_answer_preflight, holder=None),
            entrance(routes=[("*", "/twirp/{path:.*}")], handler=self._answer, holder="server"),
        ]

    async def _answer(self, request: AdmittedHttpRequest) -> web.Response:
        try:
            name, method = self._method_of(request.http)
        except TwirpError as error:
            return _error_response(error.code, str(error))
        is_json = request.http.content_type == JSON
        body = await request.read_body(MAX_BODY_BYTES)
        message, fields = (parse_json if is_json else parse_protobuf)(method.request, body)
        request.charge_items(fields)
        try:
            if field := next(unsupported_fields(message), None):
                raise TwirpError("invalid_argument", f"{field} of {message.DESCRIPTOR.name} is not supported")
            # Only lists take that long. They change nothing, and can therefore be cancelled.
            async with _time_limit(request) if name.startswith("List") else nullcontext():
                claims = await self._with_current_role(request.claims)
                response = await method.handler(message, claims, *([request] if method.needs_http else []))
                chunks = await _join_chunks((_encode_json if is_json else _encode_protobuf)(response, request))
        except TwirpError as error:
            _log_call(request, name, error.code)
            return _error_response(error.code, str(error))
        _log_call(request, name, "ok")
        return web.Response(
            body=chunks[0] if len(chunks) == 1 else request.in_turns(chunks),
            content_type=JSON if is_json else PROTOBUF,
            headers=CORS | {"Content-Length": str(sum(map(len, chunks)))},
        )

    def _method_of(self, request: web.Request) -> tuple[str, Method]:
        """Return the name of the requested method, and the method. Raise TwirpError."""
        service, _, name = request.match_info["path"].partition("/")
        package, _, service = service.partition(".")
        if package != "livekit" or not name:
            raise TwirpError("bad_route", "the path must be /twirp/livekit.<service>/<method>")
        if request.method != "POST":
            raise TwirpError("bad_route", f"{request.method} is not supported, only POST")
        if request.content_type not in (PROTOBUF, JSON):
            raise TwirpError("bad_route", f"the Content-Type must be {PROTOBUF} or {JSON}")
        method = self._services.get(service, {}).get(name)
        if method is None:
            raise TwirpError("unimplemented", f"this node does not support {service}.{name}")
        return name, method


@asynccontextmanager
async def _time_limit(request: AdmittedHttpRequest) -> AsyncIterator[None]:
    """Cancel the block and raise TwirpError while an error can still reach the client."""
    try:
        async with asyncio.timeout_at(request.deadline):
            yield
    except TimeoutError:
        cause = f"the list was not ready within {REPLY_SECONDS:g} s, because it is too long or the cluster too busy"
        raise TwirpError("deadline_exceeded", cause) from None


def _lists_of(response: Message) -> dict[str, Sequence[Message]]:
    """Return the lists of messages in a response that are not empty, by field name."""
    fields = response.ListFields()
    return {field.name: items for field, items in fields if field.message_type and isinstance(items, Sequence)}


async def _encode_json(response: Message, request: AdmittedHttpRequest) -> AsyncIterator[bytes]:
    """Yield the JSON form of a response, and remove its lists of messages, which are converted over several turns."""
    to_dict = partial(
        json_format.MessageToDict, preserving_proto_field_name=True, always_print_fields_with_no_presence=True
    )
    lists, separator = _lists_of(response), b"{"
    for name, items in lists.items():
        separator += msgspec.json.encode(name) + b":["
        async for item in request.in_turns(items):
            yield separator + msgspec.json.encode(to_dict(item))
            separator = b","
        separator = b"],"
        response.ClearField(name)
    rest = {name: value for name, value in to_dict(response).items() if name not in lists}
    yield (separator if rest else separator.removesuffix(b",")) + msgspec.json.encode(rest).removeprefix(b"{")


async def _encode_protobuf(response: Message, request: AdmittedHttpRequest) -> AsyncIterator[bytes]:
    """Yield the Protobuf form of a response, and remove its long lists, which are serialized over several turns.

    A parser merges concatenated messages, and appends their lists (protobuf.dev/programming-guides/encoding/#last-one-wins).
    """
    for name, items in _lists_of(response).items():
        if len(items) > BATCH_ITEMS:
            async for start in request.in_turns(range(0, len(items), BATCH_ITEMS)):
                yield type(response)(**{name: items[start : start + BATCH_ITEMS]}).SerializeToString()
            response.ClearField(name)
    yield response.SerializeToString()


async def _join_chunks(pieces: AsyncIterator[bytes]) -> list[bytearray]:
    """Join the pieces of a body into chunks of about CHUNK_BYTES."""
    chunks = [bytearray()]
    async for piece in pieces:
        if len(chunks[-1]) >= CHUNK_BYTES:
            chunks.append(bytearray())
        chunks[-1] += piece
    return chunks


async def _answer_preflight(request: AdmittedHttpRequest) -> web.Response:
    return web.Response(status=HTTPStatus.NO_CONTENT, headers=PREFLIGHT)


def _log_call(request: AdmittedHttpRequest, method: str, result: str) -> None:
    level = logging.DEBUG if method.startswith(FREQUENT_METHODS) else logging.INFO
    fields = {"method": method, "room": request.claims.grants.room, "result": result}
    log.log(level, "a call of LiveKit's server API", extra=fields | request.log_fields)


def _error_response(code: str, message: str) -> web.Response:
    # SDKs read the error only if the Content-Type has no parameters.
    body = msgspec.json.encode({"code": code, "msg": message})
    return web.Response(body=body, status=STATUS[code], content_type=JSON, headers=CORS)
