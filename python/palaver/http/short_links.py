"""Short links for long URLs that contain a token, to fit into a QR code in a terminal or be typed."""

from __future__ import annotations

import secrets
from typing import Final

from aiohttp import web

CODE_BYTES: Final = 9
"""Number of random bytes in a short link. Too many to guess over a network."""


class ShortLinks:
    """In-memory redirects from random short paths to join links. Anybody who knows a short path can use it."""

    ROUTE: Final = "/join/{code}"

    def __init__(self) -> None:
        self._targets: dict[str, str] = {}

    def add(self, target: str) -> str:
        """Return a new path that redirects to `target`, which is a path and may have a fragment."""
        code = secrets.token_urlsafe(CODE_BYTES)
        self._targets[code] = target
        return self.ROUTE.format(code=code)

    async def redirect(self, request: web.Request) -> web.StreamResponse:
        target = self._targets.get(request.match_info["code"])
        if target is None:
            raise web.HTTPNotFound
        return web.Response(status=303, headers={"Location": target, "Cache-Control": "no-store"})
