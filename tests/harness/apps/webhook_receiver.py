"""HTTP server that receives webhooks, verifies their signature, and replies as configured."""

import asyncio
import base64
import hashlib
import json
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import Any

import jwt
from aiohttp import web

from harness.apps.web_app import serve_application
from harness.processes.settings import KEY_ID, SECRET
from harness.suite.waiting import TIMEOUT_SECONDS


class WebhookReceiver:
    def __init__(self, secret: str = SECRET) -> None:
        self.secret = secret
        self.url = ""
        self.status = 200
        """HTTP status of the reply. If negative, the server never replies."""
        self.statuses: dict[str, int] = {}
        """Exceptions from `status`, by the type of the event."""
        self.retry_after = ""
        self.taken: list[dict[str, Any]] = []
        """Accepted events."""
        self.refused: list[dict[str, Any]] = []
        self._changed = asyncio.Event()

    async def take(self, request: web.Request) -> web.Response:
        body = await request.read()
        claims = jwt.decode(request.headers["Authorization"], self.secret, ["HS256"], issuer=KEY_ID)
        assert base64.b64decode(claims["sha256"]) == hashlib.sha256(body).digest()
        assert request.content_type == "application/webhook+json"
        event = json.loads(body)
        status = self.statuses.get(event["event"], self.status)
        (self.taken if status == 200 else self.refused).append(event)
        self._changed.set()
        if status < 0:
            await asyncio.Event().wait()
        return web.Response(status=status, headers={"Location": "/elsewhere", "Retry-After": self.retry_after})

    async def wait_for_events(self, *, taken: int = 0, refused: int = 0) -> list[dict[str, Any]]:
        """Wait for this number of accepted and refused events. Return the accepted ones."""
        async with asyncio.timeout(TIMEOUT_SECONDS):
            while len(self.taken) < taken or len(self.refused) < refused:
                self._changed.clear()
                await self._changed.wait()
        return self.taken


@asynccontextmanager
async def webhook_receiver(secret: str = SECRET, host: str = "127.0.0.1") -> AsyncIterator[WebhookReceiver]:
    """Run the receiver during the block."""
    one = WebhookReceiver(secret)
    async with serve_application(web.post("/hook", one.take), host=host) as server:
        one.url = f"{server}/hook"
        yield one
