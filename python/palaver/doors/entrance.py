"""Description of an entrance: the HTTP routes of another protocol, and what the guard must check before their handler runs."""

from collections.abc import Awaitable, Callable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Literal

from aiohttp import web

from palaver.doors.requests import HTTP_STATUS, RequestHead, bearer_of
from palaver.errors import PalaverError

if TYPE_CHECKING:
    from palaver.doors.guard import AdmittedHttpRequest, AdmittedUpgrade


class HttpError(PalaverError):
    """Refusal of a request with an HTTP status, which the guard sends in the error format of the entrance's protocol."""

    def __init__(self, status: int, message: str) -> None:
        super().__init__(message)
        self.status = status


@dataclass(frozen=True, kw_only=True)
class Entrance:
    """Routes that share a handler and the rules for admission. The doors serve nothing else."""

    routes: Sequence[tuple[str, str]]
    """HTTP method and path of each route. The path of an HttpEntrance is a pattern in the syntax of aiohttp."""
    error_response: Callable[[int, str], web.Response]
    """Function that returns the response for an HTTP status and an error message."""
    holder: Literal["participant", "server", None]
    """Kind of token that a request needs: a participant's token or invitation, a token of an application's server, which may
    lack an identity, or none."""
    token_of: Callable[[RequestHead], str] = bearer_of
    """Function that returns the unverified token of a request, or an empty string."""
    statuses: Mapping[str, int] = field(default_factory=lambda: HTTP_STATUS)
    """HTTP status for each error code of a ProtocolError."""
    admits_anonymous: bool = False
    """Whether a request without a token from one of anonymous.origins needs no entry in gateway.origins."""
    needs_capacity: bool = False
    """Whether a node that is full or draining refuses the request."""
    is_newcomer: Callable[[RequestHead], bool] = lambda head: False
    """Function that returns whether a request would add a participant. Such requests wait behind all others."""


@dataclass(frozen=True, kw_only=True)
class HttpEntrance(Entrance):
    """Entrance for plain HTTP requests, which aiohttp parses and answers."""

    handler: Callable[[AdmittedHttpRequest], Awaitable[web.Response]]
    """Function that serves an admitted request. May raise HttpError, RequestRefused or ProtocolError to refuse it."""


@dataclass(frozen=True, kw_only=True)
class SocketEntrance(Entrance):
    """Entrance for WebSockets, which the gateway's handshake and frame reader serve."""

    handler: Callable[[AdmittedUpgrade], Awaitable[None]]
    """Function that accepts the WebSocket and serves it to its end. May raise like the handler of an HttpEntrance until then."""
    joins_room: bool = False
    """Whether the WebSocket joins the room that its token names, so that the socket should move to that room's worker."""
