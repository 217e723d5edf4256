"""Renewal of a client's token and TURN credentials before they expire."""

from __future__ import annotations

import base64
import json
import logging
import math
import re
import secrets
from collections.abc import Awaitable, Callable, Mapping, Sequence
from functools import reduce
from operator import getitem
from typing import Any

Token = str | Callable[[], str | Awaitable[str]]
"""Token, or a function that returns a fresh one, with or without `async`."""

_log = logging.getLogger(__name__)
_INVITATION_CODE = re.compile(r"\w{18}", re.ASCII)
"""Pattern of a guest invitation code, used in place of a token. Guests may share a code, so each client adds a random suffix."""
_EXPIRY = re.compile(r"(\d+):")
"""Expiry time at the start of the username of time-limited TURN credentials (draft-uberti-behave-turn-rest-00)."""


class Credentials:
    def __init__(self, token: Token) -> None:
        self._token = token
        self._guest_suffix = secrets.token_hex(12)
        self._ice_servers: Sequence[Mapping[str, Any]] = ()
        self._renew_at = math.inf

    async def token(self) -> str:
        token = self._token if isinstance(self._token, str) else self._token()
        if not isinstance(token, str):
            token = await token
        return f"{token}~{self._guest_suffix}" if _INVITATION_CODE.fullmatch(token) else token

    @property
    def room(self) -> str | None:
        """Room that the token names, without verification. None for other tokens than JWTs, and for a function."""
        room = self._claim("video", "room")
        return room if isinstance(room, str) else None

    @property
    def is_viewer(self) -> bool:
        """Whether the token is a JWT that forbids publishing, as the tokens of an audience do."""
        return self._claim("role") == "observer" or self._claim("video", "canPublish") is False

    def _claim(self, *path: str) -> object:
        if not isinstance(self._token, str):
            return None
        try:
            return reduce(getitem, path, json.loads(base64.urlsafe_b64decode(self._token.split(".")[1] + "==")))
        except (LookupError, TypeError, ValueError):
            return None

    def update_token(self, token: str | None) -> None:
        """Store a renewed token, unless the application has provided a function that returns tokens."""
        if token is not None and isinstance(self._token, str):
            self._token = token

    def handle_renewal(self, token: str | None) -> bool:
        """Handle the event `youToken`, which the node sends at half of the token's lifetime.

        Return True if the event has no new token but the application's token function can provide one. The caller must then call
        `send_token`.
        """
        self.update_token(token)
        return token is None and not isinstance(self._token, str)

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
        """Send `refreshToken` through `call`, whose reply has new ICE servers. Errors are only logged, as a retry follows."""
        try:
            await call("refreshToken", {"token": await self.token()}, None)
        except Exception as error:  # The caller's token function may raise anything.
            _log.warning("no new token or TURN credentials: %r", error)


def _expiry_of(server: Mapping[str, Any]) -> float:
    match = _EXPIRY.match(server.get("username") or "")
    return int(match[1]) if match is not None else math.inf
