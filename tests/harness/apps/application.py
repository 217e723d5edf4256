"""Application server that authorizes joins (`auth.ask`) and verifies the signature of the requests."""

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import Any

from aiohttp import web

from harness.apps.web_app import serve_application
from harness.processes.settings import KEY_ID, SECRET
from palaver.server import read_question


class Application:
    def __init__(self) -> None:
        self.url = ""
        self.status = 200
        """HTTP status of the reply. If negative, the server never replies."""
        self.reply: Any = {"admit": True}
        self.questions: list[dict[str, Any]] = []

    async def decide(self, request: web.Request) -> web.Response:
        question = read_question(await request.read(), request.headers["Authorization"], {KEY_ID: SECRET})
        self.questions.append(question)
        if self.status < 0:
            await asyncio.Event().wait()
        return web.json_response(self.reply, status=self.status)


@asynccontextmanager
async def application() -> AsyncIterator[Application]:
    """Run an application server for the duration of the block."""
    one = Application()
    async with serve_application(web.post("/joins", one.decide)) as server:
        one.url = f"{server}/joins"
        yield one
