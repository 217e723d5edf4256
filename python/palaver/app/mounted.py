"""ASGI application that serves a node's WebSocket and browser scripts at the port of a web server."""

from __future__ import annotations

import traceback
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager
from typing import TYPE_CHECKING, Any

from palaver.app.application import App
from palaver.app.embedded import run_embedded
from palaver.app.running_node import RunningNode
from palaver.settings.embedded import EmbeddedSettings, GivenSettings

if TYPE_CHECKING:
    from palaver.gateway.asgi import Receive, Scope, Send


class AsgiApp:
    """ASGI application that `App.asgi` returns. Runs a node for the duration of the web server's lifespan."""

    def __init__(self, app: App, settings: GivenSettings) -> None:
        self._app, self._settings = app, EmbeddedSettings(settings, is_mounted=True)
        self._node: RunningNode | None = None

    @property
    def node(self) -> RunningNode:
        """Node of this process. Raises RuntimeError outside of the lifespan."""
        if self._node is None:
            raise RuntimeError(
                "Palaver's node is not running. A mounted application gets no lifespan events: pass its `lifespan` to the "
                "outer one, as in FastAPI(lifespan=rtc.lifespan), and leave the web server's lifespan on"
            )
        return self._node

    @asynccontextmanager
    async def lifespan(self, outer: object = None, /) -> AsyncIterator[None]:
        """Run the node for the duration of the block. Has the signature of a lifespan of FastAPI and Starlette."""
        if self._node is not None:
            raise RuntimeError("the lifespan of this application is already running")
        try:
            async with run_embedded(self._app, self._settings) as self._node:
                yield
        finally:
            self._node = self._settings.worker = None

    def beside(self, other: Callable[..., Awaitable[None]], path: str) -> Callable[[Any, Any, Any], Awaitable[None]]:
        """Return an ASGI application with this one below `path`, and `other` elsewhere. `other` gets no lifespan events."""

        async def route(scope: Scope, receive: Receive, send: Send) -> None:
            root = f"{scope.get('root_path', '')}/{path.strip('/')}"
            if scope["type"] == "lifespan" or _full_path(scope).startswith(f"{root}/"):
                return await self({**scope, "root_path": root, "path": _full_path(scope)}, receive, send)
            return await other(scope, receive, send)

        return route

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        from palaver.gateway.asgi import serve

        if scope["type"] != "lifespan":
            return await serve(self.node.gateway, {**scope, "path": _full_path(scope)}, receive, send)
        event = await receive()
        try:
            async with self.lifespan():
                await send({"type": "lifespan.startup.complete"})
                event = await receive()
        except Exception:  # the server would take it for a lack of lifespan support, and start without the node
            return await send({"type": f"{event['type']}.failed", "message": traceback.format_exc()})
        return await send({"type": "lifespan.shutdown.complete"})


def _full_path(scope: Scope) -> str:
    """Return a request's path with the prefix that a proxy has removed. Uvicorn adds the prefix, but other servers do not."""
    prefix, path = scope.get("app_root_path", scope.get("root_path", "")), str(scope.get("path", ""))
    return path if path.startswith(f"{prefix}/") else f"{prefix}{path}"
