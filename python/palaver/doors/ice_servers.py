"""Route `GET /ice-servers`, at which programs that join no room, such as those of PeerJS and y-webrtc, get STUN and TURN."""

import math
import secrets
from functools import partial
from http import HTTPStatus
from typing import Final, Protocol

import msgspec
from aiohttp import web

from palaver.doors.entrance import HttpEntrance, HttpError
from palaver.doors.guard import AdmittedHttpRequest
from palaver.doors.requests import bearer_of
from palaver.protocol.types import IceServer
from palaver.rooms.rights import ANONYMOUS_PREFIX, Claims
from palaver.signaling.ice_servers import ice_servers
from palaver.signaling.plane import SignalingPlane

PATH: Final = "/ice-servers"
HEADERS: Final = {
    "Access-Control-Allow-Origin": "*",  # also for refusals, so that a page can read their cause
    "Access-Control-Expose-Headers": "retry-after",
    "Cache-Control": "no-store",
}
PREFLIGHT: Final = {
    "Access-Control-Allow-Origin": "*",
    "Access-Control-Allow-Methods": "GET",
    "Access-Control-Allow-Headers": "authorization, *",  # the wildcard does not cover Authorization
    "Access-Control-Max-Age": "86400",
}


class BuiltInTurn(Protocol):
    """Source of the built-in STUN and TURN server for clients outside rooms."""

    def ice_servers_without_room(self, identity: str, token_room: str, host: str, address: str) -> list[IceServer]:
        """Return the servers for a client at `address` that has connected to `host`."""

    def seconds_without_relay(self, address: str) -> float | None:
        """Return how long an address that has reached anonymous.relayed_bytes_per_hour must wait, or None for another."""


def ice_server_entrances(plane: SignalingPlane, turn: BuiltInTurn) -> list[HttpEntrance]:
    """Return the route and its preflight. The handler verifies the token, because a request may have none."""
    entrance = partial(HttpEntrance, holder=None, admits_anonymous=True, error_response=_refusal)
    return [
        entrance(routes=[("GET", PATH)], handler=partial(_serve, plane, turn)),
        entrance(routes=[("OPTIONS", PATH)], handler=_preflight),
    ]


async def _serve(plane: SignalingPlane, turn: BuiltInTurn, request: AdmittedHttpRequest) -> web.Response:
    claims = await _authenticate(plane, request)
    if claims is None and (seconds := turn.seconds_without_relay(request.address)) is not None:
        response = _refusal(HTTPStatus.TOO_MANY_REQUESTS, "this address has reached anonymous.relayed_bytes_per_hour")
        response.headers["Retry-After"] = str(math.ceil(seconds))
        return response
    media = plane.sessions.settings.media
    identity, room = (claims.identity, claims.grants.room) if claims else (ANONYMOUS_PREFIX + secrets.token_hex(), "")
    servers = ice_servers(media, identity, plane.streams.wall())
    servers += turn.ice_servers_without_room(identity, room, request.host, request.address)
    body = msgspec.json.encode({"iceServers": servers, "lifetimeSeconds": int(media.turn_ttl_seconds)})
    return web.Response(body=body, content_type="application/json", headers=HEADERS)


async def _authenticate(plane: SignalingPlane, request: AdmittedHttpRequest) -> Claims | None:
    """Return the claims of a token that could join a room, or None for an anonymous client. Raise HttpError or ProtocolError."""
    if not (token := bearer_of(request.head)):
        if not plane.anonymous.allows_origin(request.head.headers.all("origin")):
            remedy = "add the header Authorization: Bearer <token>, or list the page's origin in anonymous.origins"
            raise HttpError(HTTPStatus.UNAUTHORIZED, f"a token is missing: {remedy}")
        return None
    claims = await plane.auth.verify_at_door(token, request.address, is_server=False)
    claims.grants.check_room(claims.grants.room)
    plane.auth.check_bans(claims, None)
    if plane.invitations.check(claims):
        raise HttpError(HTTPStatus.FORBIDDEN, "the guests of this invitation need the approval of a moderator")
    return claims


async def _preflight(request: AdmittedHttpRequest) -> web.Response:
    return web.Response(status=HTTPStatus.NO_CONTENT, headers=PREFLIGHT)


def _refusal(status: int, message: str) -> web.Response:
    return web.Response(status=status, text=f"{message}\n", headers=HEADERS)
