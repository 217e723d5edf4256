"""Data that the WHIP and LiveKit adapters read in the same way: a request's head, its token's claims, and admin API errors."""

from collections.abc import Mapping
from functools import lru_cache
from typing import Annotated, Final, NamedTuple

import jwt
import msgspec
from msgspec import Meta, Struct

from palaver.admin import AdminResponse
from palaver.admin.openapi import STATUS
from palaver.auth.token_parts import parts_of
from palaver.gateway.handshake import Request
from palaver.protocol.types import MAX_WIDE_NAME

HTTP_STATUS: Final = STATUS | {
    "token_expired": 401,
    "token_revoked": 401,
    "banned": 403,
    "room_locked": 403,
    "invitation_over": 403,
    "room_full": 503,
    "room_not_open": 503,
    "media_unavailable": 503,
    "timeout": 504,
}
"""HTTP status for each error code of a ProtocolError."""
SERVER_TOKEN_STATUS: Final = HTTP_STATUS | {"banned": 401}
"""HTTP status for each error code at LiveKit's server API and /agent, where every unusable token gets 401."""


class RequestHead(NamedTuple):
    """Request line and headers of a request at a door, whether the gateway or aiohttp has parsed them."""

    method: str
    path: str
    query: Mapping[str, str]
    """First value of each query parameter."""
    headers: Request
    path_parameters: Mapping[str, str]
    peer: str
    """IP address of the socket's peer, which may be a proxy."""

    def header(self, name: str) -> str:
        """Return the first value of a header, or an empty string. `name` must be in lower case."""
        values = self.headers.all(name)
        return values[0] if values else ""


class VideoGrantsClaim(Struct, frozen=True, rename="camel"):
    """Claim `video` of a token, which contains the grants."""

    room: Annotated[str, Meta(max_length=MAX_WIDE_NAME)] = ""
    agent: object = None
    destination_room: object = None
    ingress_admin: object = None
    room_record: object = None


class TokenClaims(Struct, frozen=True):
    """Claims that only protocol adapters read, from a token that has been verified."""

    iss: str = ""
    sub: str = ""
    video: VideoGrantsClaim = VideoGrantsClaim()
    job: object = None
    seat: object = None
    lk_resume: object = None
    """Encoded resume state of a LiveKit client."""

    @property
    def job_offer(self) -> int:
        """Serial number of the job offer for which an agent's token was issued (claim `job`). 0 without the grant `agent`."""
        return self.job if self.video.agent is True and isinstance(self.job, int) else 0

    @property
    def ticket(self) -> str:
        """Resume ticket with which an agent process takes over the session that was reserved for it, or an empty string."""
        return self.seat if self.job_offer and isinstance(self.seat, str) else ""


_read_claims: Final = msgspec.json.Decoder(TokenClaims).decode


@lru_cache(maxsize=32)  # the steps of one join each read a claim of the same token
def claims_of(token: str) -> TokenClaims:
    """Return the claims of a token without verifying it. Return empty claims for an invitation code or an invalid token."""
    try:
        return _read_claims(parts_of(token.encode()).payload)
    except jwt.InvalidTokenError, msgspec.DecodeError, UnicodeError, RecursionError:
        return TokenClaims()


def bearer_of(head: RequestHead) -> str:
    """Return the token of the Authorization header, with or without the word Bearer, or an empty string."""
    header = head.header("authorization").strip()
    return header[7:].lstrip() if header[:7].lower() == "bearer " else header


def error_of(response: AdminResponse) -> tuple[str, str]:
    """Return the error code and the message from the error response of an admin operation."""
    error = msgspec.json.decode(response.body)["error"]
    return error["data"]["reason"], error["message"]
