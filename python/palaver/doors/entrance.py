"""Description of an entrance: the HTTP routes of another protocol, and what the guard must check before their handler runs."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Literal

from aiohttp import web

from palaver.doors.requests import HTTP_STATUS, bearer_of
from palaver.errors import PalaverError

if TYPE_CHECKING:
    from palaver.doors.guard import AdmittedRequest


class HttpError(PalaverError):
    """Refusal of a request with an HTTP status, which the guard sends in the error format of the entrance's protocol."""

    def __init__(self, status: int, message: str) -> None:
        super().__init__(message)
        self.status = status


@dataclass(frozen=True, kw_only=True)
class Entrance:
    """Routes that share a handler and the rules for admission. The doors' HTTP server serves nothing else."""

    routes: Sequence[tuple[str, str]]
    """HTTP method and aiohttp path pattern of each route."""
    handler: Callable[[AdmittedRequest], Awaitable[web.Response]]
    """Function that serves an admitted request. May raise HttpError, RequestRefused or ProtocolError to refuse it."""
    error_response: Callable[[int, str], web.Response]
    """Function that returns the response for an HTTP status and an error message."""
    holder: Literal["participant", "server", None]
    """Kind of token that a request needs: a participant's token or invitation, a token of an application's server, which may
    lack an identity, or none."""
    token_of: Callable[[web.Request], str] = bearer_of
    """Function that returns the unverified token of a request, or an empty string."""
    statuses: Mapping[str, int] = field(default_factory=lambda: HTTP_STATUS)
    """HTTP status for each error code of a ProtocolError."""
    needs_capacity: bool = False
    """Whether a node that is full or draining refuses the request."""
    is_newcomer: Callable[[web.Request], bool] = lambda request: False
    """Function that returns whether a request would add a participant. Such requests wait behind all others."""
    is_websocket: bool = False
    """Whether the request must be a WebSocket upgrade."""
