"""Server for Twirp, the protocol of LiveKit's server APIs: POST requests with Protobuf or JSON, and errors as JSON.

See https://twitchtv.github.io/twirp/docs/spec_v7.html.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Mapping
from typing import Any, Final, NamedTuple

import msgspec
from aiohttp import web
from google.protobuf import json_format
from google.protobuf.message import DecodeError, Message

from palaver.doors.requests import bearer_of
from palaver.doors.server import MAX_BODY_BYTES
from palaver.errors import PalaverError
from palaver.protocol.errors import ProtocolError
from palaver.rooms.rights import Claims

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
PROTOBUF: Final = "application/protobuf"
JSON: Final = "application/json"


class TwirpError(PalaverError):
    """Error response. `code` is a key of STATUS."""

    def __init__(self, code: str, message: str) -> None:
        super().__init__(message)
        self.code = code


class Method(NamedTuple):
    request: type[Message]
    handler: Callable[[Any, Claims], Awaitable[Message]]
    """Function that gets the request and the claims of its token, and returns the response or raises TwirpError."""


class TwirpServer:
    """HTTP handler for the Twirp services of the package `livekit`. Every request needs a valid token."""

    def __init__(
        self, verify: Callable[[str], Awaitable[Claims]], services: Mapping[str, Mapping[str, Method]]
    ) -> None:
        """Serve `services`, by name. `verify` returns the claims of a token, or raises ProtocolError or TwirpError."""
        self._verify = verify
        self._services = services

    def routes(self) -> list[web.RouteDef]:
        return [web.route("*", "/twirp/{path:.*}", self._answer)]

    async def _answer(self, request: web.Request) -> web.Response:
        try:
            method = self._method_of(request)
            try:
                claims = await self._verify(bearer_of(request))
            except ProtocolError as error:
                raise TwirpError("unauthenticated", str(error)) from None
            message = _decode(method.request, await _read_body(request), request.content_type)
            response = await method.handler(message, claims)
        except TwirpError as error:
            # SDKs read the error only if the Content-Type has no parameters.
            body = msgspec.json.encode({"code": error.code, "msg": str(error)})
            return web.Response(body=body, status=STATUS[error.code], content_type=JSON)
        if request.content_type == JSON:
            text = json_format.MessageToJson(
                response, preserving_proto_field_name=True, always_print_fields_with_no_presence=True
            )
            return web.Response(body=text.encode(), content_type=JSON)
        return web.Response(body=response.SerializeToString(), content_type=PROTOBUF)

    def _method_of(self, request: web.Request) -> Method:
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
        return method


async def _read_body(request: web.Request) -> bytes:
    try:
        return await request.read()
    except web.HTTPRequestEntityTooLarge:
        raise TwirpError("invalid_argument", f"a request can have at most {MAX_BODY_BYTES} bytes") from None


def _decode(kind: type[Message], body: bytes, content_type: str) -> Message:
    try:
        if content_type == PROTOBUF:
            return kind.FromString(body)
        return json_format.Parse(body, kind(), ignore_unknown_fields=True)
    except (DecodeError, json_format.ParseError, UnicodeDecodeError, RecursionError) as error:
        raise TwirpError("malformed", f"the body is not a valid {kind.DESCRIPTOR.name}: {error}") from None
