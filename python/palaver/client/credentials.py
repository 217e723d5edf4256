"""Renewal of a client's token and TURN credentials before they expire."""

import asyncio
import base64
import inspect
import json
import logging
import math
import re
import secrets
from collections.abc import Awaitable, Callable, Mapping, Sequence
from functools import reduce
from operator import getitem
from typing import Any

from palaver.client.errors import RequestRefused, TokenUnavailable
from palaver.client.lease_keeper import now_ms

Token = str | Callable[[], str | Awaitable[str]]
"""Token, or a function that returns a fresh one, with or without `async`. The function must not block the event loop."""
TOKEN_SECONDS = 10.0
"""Timeout of the application's token function, in seconds. Allows for the cold start of a server."""
FRESH_MS = 5000
"""Age up to which the refusal of a token function's result is final, in ms. Another call would give no better token."""

_log = logging.getLogger(__name__)
_TOKEN = re.compile(r"""["']?(bearer +)?([\w=+/-]+(\.[\w=+/-]*){2}|\w{18})(~[\w-]+)?["']?""", re.ASCII | re.IGNORECASE)
"""Pattern of a JWT or invitation code, with what nodes tolerate around one, as in clients/js/src/palaver-credentials.ts."""
_INVITATION_CODE = re.compile(r"\w{18}", re.ASCII)
"""Pattern of a guest invitation code, used in place of a token. Guests may share a code, so each client adds a random suffix."""
ANONYMOUS = "anonymous"
"""Code that an anonymous client uses in place of an invitation's."""
_EXPIRY = re.compile(r"(\d+):")
"""Expiry time at the start of the username of time-limited TURN credentials (draft-uberti-behave-turn-rest-00)."""


class Credentials:
    """Keeper of the last valid token. Only a node judges a token's expiry, because the client's clock may be wrong."""

    def __init__(self, token: Token) -> None:
        self.is_due = False
        """Whether the token is about to expire, and the token function has yet to replace it."""
        self._token = token if isinstance(token, str) else ""
        self._source = None if isinstance(token, str) else token
        self._fetched_at_ms = -math.inf
        self._guest_suffix = secrets.token_hex(12)
        self._ice_servers: Sequence[Mapping[str, Any]] = ()
        self._renew_at = math.inf

    async def token(self, *, is_new: bool = False) -> str:
        """Return the last valid token. Call the token function if there is none, or with `is_new`. Raise TokenUnavailable."""
        token = self._token
        if self._source is not None and (is_new or not token):
            token = await _call_token_function(self._source)
        if not self._token:
            self._token, self._fetched_at_ms, self.is_due = token, now_ms(), False
        return f"{token}~{self._guest_suffix}" if token == ANONYMOUS or _INVITATION_CODE.fullmatch(token) else token

    def allow_anonymous(self) -> None:
        """Be anonymous unless the application has supplied a token."""
        if not self._token and self._source is None:
            self._token = ANONYMOUS

    def check_refusal(self, error: RequestRefused) -> None:
        """If a join has failed for a token that the token function can replace, discard the token and raise TokenUnavailable."""
        if self._source and error.reason.startswith("token_") and now_ms() - self._fetched_at_ms >= FRESH_MS:
            self._token = ""
            raise TokenUnavailable(str(error)) from error

    @property
    def room(self) -> str | None:
        """Room that the token names, without verification. None for other tokens than JWTs."""
        room = self._claim("video", "room")
        return room if isinstance(room, str) else None

    @property
    def is_viewer(self) -> bool:
        """Whether the token is a JWT that forbids publishing, as the tokens of an audience do."""
        return self._claim("role") == "observer" or self._claim("video", "canPublish") is False

    def _claim(self, *path: str) -> object:
        try:
            return reduce(getitem, path, json.loads(base64.urlsafe_b64decode(self._token.split(".")[1] + "==")))
        except LookupError, TypeError, ValueError:
            return None

    def update_token(self, token: str | None) -> None:
        """Store a renewed token. None means that the node has not renewed the token, which is about to expire."""
        self._token, self.is_due = token or self._token, token is None and self._source is not None

    def needs_ice_servers(self, servers: Sequence[Mapping[str, Any]], now: float) -> bool:
        """Return whether the TURN credentials in `servers` are due for renewal.

        `now` is the Unix time of the node that issued the credentials. Renewal is due after half of the remaining lifetime; if
        the credentials stay the same, again after half of the rest, and so on.
        """
        next_time = (now + min((_expiry_of(server) for server in servers), default=math.inf)) / 2
        if servers is not self._ice_servers:
            self._ice_servers, self._renew_at = servers, next_time
        if now < self._renew_at:
            return False
        self._renew_at = next_time
        return True

    async def send_token(self, call: Callable[[str, dict[str, Any], None], Awaitable[Any]]) -> None:
        """Send `refreshToken` through `call`, with a new token if one is due. The reply has new ICE servers."""
        try:
            await call("refreshToken", {"token": await self.token(is_new=self.is_due) or None}, None)
        except Exception as error:  # The caller's `traceparent` may raise anything.
            _log.warning("no new token or TURN credentials: %r", error)
            self.is_due &= getattr(error, "retry", "") != "never"  # otherwise a later heartbeat tries again


async def _call_token_function(source: Callable[[], object]) -> str:
    """Return the token from the application's function. Raise TokenUnavailable."""
    task = asyncio.current_task()
    earlier_cancellations = 0 if task is None else task.cancelling()
    try:
        async with asyncio.timeout(TOKEN_SECONDS) as timeout:
            result = source()  # not in a thread, because the function may use the event loop or an SQLite connection
            if inspect.isawaitable(result):
                result = await result
    except (Exception, asyncio.CancelledError) as error:
        # A function that awaits a cancelled task raises CancelledError, although nobody has cancelled the client's task.
        if isinstance(error, asyncio.CancelledError) and task is not None and task.cancelling() > earlier_cancellations:
            raise
        cause = f"no result in {TOKEN_SECONDS:g} s" if timeout.expired() else repr(error)
        raise TokenUnavailable(f"the token function failed: {cause}") from error
    if not (isinstance(result, str) and _TOKEN.fullmatch(result.strip())):
        raise TokenUnavailable(f"the token function failed: its result is no token: {result!r:.40}")
    return result.strip()


def _expiry_of(server: Mapping[str, Any]) -> float:
    match = _EXPIRY.match(server.get("username") or "")
    return int(match[1]) if match is not None else math.inf
