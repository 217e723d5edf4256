"""ASGI application that serves a node's WebSocket and browser scripts at the port of a web server."""

from __future__ import annotations

import asyncio
import logging
import sys
import traceback
from collections.abc import AsyncIterator, Awaitable, Callable, Mapping
from contextlib import asynccontextmanager, nullcontext, suppress
from contextvars import Context
from typing import TYPE_CHECKING, Any, Final

from palaver.app.application import App
from palaver.app.embedded import run_embedded
from palaver.app.running_node import RunningNode
from palaver.settings.embedded import EmbeddedSettings, GivenSettings
from palaver.tasks import cancel_and_wait

if TYPE_CHECKING:
    from palaver.gateway.asgi import Receive, Scope, Send

log = logging.getLogger(__name__)

Application = Callable[..., Awaitable[None]]

LIFESPAN_ADVICE: Final = (
    "A mounted application gets no lifespan events: pass its `lifespan` to the outer one, as in "
    "FastAPI(lifespan=rtc.lifespan), and leave the web server's lifespan on. Daphne has no lifespan: serve rtc.beside(...)"
)


class AsgiApp:
    """ASGI application that `App.asgi` returns. Runs a node during the web server's lifespan, or else from the first request."""

    def __init__(self, app: App, settings: GivenSettings) -> None:
        self._app, self._settings = app, EmbeddedSettings(settings, is_mounted=True)
        self._node: RunningNode | None = None
        self._has_lifespan = self._is_beside = False
        self._task: asyncio.Task[None] | None = None
        """Task that runs the node if a request has started it."""
        self._start_ended = asyncio.Event()

    @property
    def node(self) -> RunningNode:
        """Node of this process. Raises RuntimeError while it is not running."""
        if self._node is None:
            raise RuntimeError(f"Palaver's node is not running. {LIFESPAN_ADVICE}")
        return self._node

    @asynccontextmanager
    async def lifespan(self, outer: object = None, /) -> AsyncIterator[None]:
        """Run the node for the duration of the block. Has the signature of a lifespan of FastAPI, Starlette and Litestar."""
        self._has_lifespan = True
        async with nullcontext() if self._is_beside else self._run_node():
            yield

    def beside(self, other: Callable[..., Awaitable[None]], path: str) -> Callable[[Any, Any, Any], Awaitable[None]]:
        """Return an ASGI application with this one below `path`, and `other` elsewhere.

        If `other` has a lifespan, it runs within the node's.
        """

        async def route(scope: Scope, receive: Receive, send: Send) -> None:
            if scope["type"] == "lifespan":
                return await self._serve_lifespan(other, scope, receive, send)
            root = f"{scope.get('root_path', '')}/{path.strip('/')}"
            if _full_path(scope).startswith(f"{root}/"):
                return await self({**scope, "root_path": root, "path": _full_path(scope)}, receive, send)
            if not (self._has_lifespan or self._start_ended.is_set()):
                with suppress(Exception):  # has been logged, and the site goes on without the node
                    await self._start_on_request()
            return await other(scope, receive, send)

        return route

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        from palaver.gateway.asgi import serve

        if scope["type"] == "lifespan":
            return await self._serve_lifespan(None, scope, receive, send)
        if self._node is None and not self._has_lifespan:
            await self._start_on_request()
        return await serve(self.node.gateway, {**scope, "path": _full_path(scope)}, receive, send)

    @asynccontextmanager
    async def _run_node(self) -> AsyncIterator[None]:
        if self._node is not None:
            raise RuntimeError("the lifespan of this application is already running")
        try:
            async with run_embedded(self._app, self._settings) as self._node:
                yield
        finally:
            self._node = self._settings.worker = None
            self._is_beside = False

    async def _serve_lifespan(self, other: Application | None, scope: Scope, receive: Receive, send: Send) -> None:
        event, self._has_lifespan = await receive(), True
        try:
            async with self._run_node():
                self._is_beside = other is not None  # the other application may enter `lifespan`, too
                async with nullcontext() if other is None else _run_lifespan(other, scope):
                    await send({"type": "lifespan.startup.complete"})
                    event = await receive()
        except Exception:  # the server would take it for a lack of lifespan support, and start without the node
            return await send({"type": f"{event['type']}.failed", "message": traceback.format_exc()})
        return await send({"type": "lifespan.shutdown.complete"})

    async def _start_on_request(self) -> None:
        """Start the node unless another request is doing so, and wait for it. Raise the error of a failed start."""
        if self._task is None or self._task.done():
            self._start_ended = asyncio.Event()
            # The node must not inherit the context variables of one request.
            self._task = asyncio.create_task(self._run_without_lifespan(), name="palaver mount", context=Context())
        task = self._task
        await self._start_ended.wait()
        if task.done():
            task.result()

    async def _run_without_lifespan(self) -> None:
        stopping = asyncio.Event()
        try:
            async with self._run_node():
                if not _stop_with_twisted(stopping):
                    log.warning("a request has started the node, which may end without a drain. %s", LIFESPAN_ADVICE)
                self._start_ended.set()
                await stopping.wait()
        except Exception:
            log.exception("the mounted node has failed")
            raise
        finally:
            self._start_ended.set()


def _stop_with_twisted(stopping: asyncio.Event) -> bool:
    """Make the shutdown of Daphne's reactor set `stopping`, and wait for the current task. Return False without a reactor."""
    reactor, task = sys.modules.get("twisted.internet.reactor"), asyncio.current_task()
    if reactor is None or not reactor.running:
        return False

    def stop() -> object:
        stopping.set()
        return sys.modules["twisted.internet.defer"].Deferred.fromFuture(task)

    reactor.addSystemEventTrigger("before", "shutdown", stop)
    return True


@asynccontextmanager
async def _run_lifespan(application: Application, scope: Scope) -> AsyncIterator[None]:
    """Run the lifespan of an ASGI application as a web server does. Raise RuntimeError if the application reports a failure."""
    events: asyncio.Queue[Mapping[str, str]] = asyncio.Queue()
    replies: asyncio.Queue[Mapping[str, str]] = asyncio.Queue()

    async def run() -> None:
        try:
            await application(scope, events.get, replies.put)
        except Exception as error:  # this is how ASGI applications such as Django decline a lifespan
            log.debug("the other application's lifespan has ended: %r", error)
        finally:
            replies.put_nowait({})

    async def announce(event: str) -> None:
        events.put_nowait({"type": event})
        if not task.done() and (reply := await replies.get()).get("type") == f"{event}.failed":
            raise RuntimeError(f"the other application's lifespan has failed: {reply.get('message', '')}")

    task = asyncio.create_task(run(), name="other lifespan")
    try:
        await announce("lifespan.startup")
        yield
        await announce("lifespan.shutdown")
    finally:
        await cancel_and_wait(task)


def _full_path(scope: Scope) -> str:
    """Return a request's path with the prefix that a proxy has removed. Uvicorn adds the prefix, but other servers do not."""
    prefix, path = scope.get("app_root_path", scope.get("root_path", "")), str(scope.get("path", ""))
    return path if path.startswith(f"{prefix}/") else f"{prefix}{path}"
