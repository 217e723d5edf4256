"""ASGI application that serves a node's WebSocket and browser scripts at the port of a web server."""

from __future__ import annotations  # `inspect.signature` would evaluate the names that only mypy imports

import asyncio
import logging
import traceback
from collections.abc import AsyncIterator, Awaitable, Callable, Mapping
from contextlib import AbstractAsyncContextManager, AsyncExitStack, asynccontextmanager, nullcontext, suppress
from contextvars import Context
from typing import TYPE_CHECKING, Any, Final

from palaver.app.application import App, check_flag
from palaver.app.embedded import run_embedded
from palaver.app.login import FIRST_COOKIE_WINS
from palaver.app.running_node import RunningNode
from palaver.app.server_hooks import call_after_startup, limit_hypercorn_shutdown, stop_at_shutdown
from palaver.app.state_directory import Program
from palaver.base.tasks import cancel_and_wait
from palaver.settings.embedded import EmbeddedSettings, GivenSettings

if TYPE_CHECKING:
    from palaver.gateway.asgi import Receive, Scope, Send

log = logging.getLogger(__name__)

Application = Callable[..., Awaitable[None]]

LIFESPAN_ADVICE: Final = (
    "A mounted application gets no lifespan events: pass its `lifespan` to the outer one, as in "
    "FastAPI(lifespan=rtc.lifespan), and leave the web server's lifespan on. The middleware of Django Channels refuses "
    'lifespan events: route them around it, as in ProtocolTypeRouter({"lifespan": rtc, ...}). '
    "Daphne has no lifespan: serve rtc.beside(...)"
)
SECOND_RUN_ADVICE: Final = (
    "`beside` runs the other application's lifespan after the App's. If the App's lifespan already starts that application, "
    "pass lifespan=False to `beside`, and otherwise lifespan=True"
)


class AsgiApp:
    """ASGI application that `App.asgi` returns. Runs a node during the web server's lifespan, or else from the first request."""

    def __init__(self, app: App, settings: GivenSettings, *, require_ports: bool = False) -> None:
        check_flag("require_ports", require_ports)
        self._app, self._settings = app, EmbeddedSettings(settings, is_mounted=True)
        self._program, self._require_ports = Program.of_caller(), require_ports
        self._node: RunningNode | None = None
        self._has_lifespan = self._is_beside = self._has_had_websocket = False
        self._task: asyncio.Task[None] | None = None
        """Task that runs the node if no lifespan has started it."""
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

    def beside(
        self, other: Callable[..., Awaitable[None]], path: str, *, lifespan: bool | None = None
    ) -> Callable[[Any, Any, Any], Awaitable[None]]:
        """Return an ASGI application with this one below `path`, and `other` elsewhere.

        If `other` has a lifespan, it runs within the node's. Pass `lifespan=False` if the App's own lifespan starts `other`.
        Without the argument, a warning is logged if both have a lifespan.
        """
        if lifespan is not None:
            check_flag("lifespan", lifespan)
        may_run_twice = lifespan is None
        is_quart = any(base.__module__ == "quart.app" for base in type(other).__mro__)

        async def route(scope: Scope, receive: Receive, send: Send) -> None:
            if scope["type"] == "lifespan":
                inner = None if lifespan is False else self._run_other(other, scope, may_run_twice=may_run_twice)
                return await self._serve_lifespan(inner, receive, send)
            root = f"{scope.get('root_path', '')}/{path.strip('/')}"
            if _full_path(scope).startswith(f"{root}/"):
                mounted = {**scope, "root_path": root, "path": _full_path(scope), FIRST_COOKIE_WINS: is_quart}
                return await self(mounted, receive, send)
            await self._start_once()
            return await other(scope, receive, send)

        # A new worker must take over the rooms of an old one even before it gets a request.
        call_after_startup(self._start_once)
        return route

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        from palaver.gateway.asgi import serve

        if scope["type"] == "lifespan":
            return await self._serve_lifespan(None, receive, send)
        if self._node is None and not self._has_lifespan:
            await self._start_on_request()
        if scope["type"] == "websocket" and not self._has_had_websocket:
            self._has_had_websocket = True
            limit_hypercorn_shutdown()  # Hypercorn creates its servers after the lifespan has started
        return await serve(self.node.gateway, {**scope, "path": _full_path(scope)}, receive, send)

    @asynccontextmanager
    async def _run_node(self) -> AsyncIterator[None]:
        if self._node is not None:
            raise RuntimeError("the lifespan of this application is already running")
        try:
            running = run_embedded(self._app, self._settings, self._program, require_ports=self._require_ports)
            async with running as self._node:
                yield
        finally:
            self._node = self._settings.worker = None
            self._is_beside = self._has_had_websocket = False

    @asynccontextmanager
    async def _run_other(self, other: Application, scope: Scope, *, may_run_twice: bool) -> AsyncIterator[None]:
        """Run the lifespan of the other application of `beside`, and name the option that prevents a second run."""
        needs_advice = may_run_twice and self._app._lifespan is not None
        self._is_beside = True  # the other application may enter `lifespan`, too
        async with AsyncExitStack() as stack:
            try:
                has_lifespan = await stack.enter_async_context(_run_lifespan(other, scope))
            except RuntimeError as error:
                if needs_advice:
                    error.add_note(SECOND_RUN_ADVICE)
                raise
            if has_lifespan and needs_advice:
                log.warning("a lifespan may have run twice. %s", SECOND_RUN_ADVICE)
            yield

    async def _serve_lifespan(
        self, inner: AbstractAsyncContextManager[None] | None, receive: Receive, send: Send
    ) -> None:
        event, self._has_lifespan = await receive(), True
        try:
            async with self._run_node(), inner or nullcontext():
                await send({"type": "lifespan.startup.complete"})
                event = await receive()
        except Exception:  # the server would take it for a lack of lifespan support, and start without the node
            return await send({"type": f"{event['type']}.failed", "message": traceback.format_exc()})
        return await send({"type": "lifespan.shutdown.complete"})

    async def _start_once(self) -> None:
        """Start the node unless a lifespan runs it or an earlier start has ended."""
        if not (self._has_lifespan or self._start_ended.is_set()):
            with suppress(Exception):  # has been logged, and the site goes on without the node
                await self._start_on_request()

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
                if not stop_at_shutdown(stopping):
                    log.warning("a request has started the node, which may end without a drain. %s", LIFESPAN_ADVICE)
                self._start_ended.set()
                await stopping.wait()
        except Exception:
            log.exception("the mounted node has failed")
            raise
        finally:
            self._start_ended.set()


@asynccontextmanager
async def _run_lifespan(application: Application, scope: Scope) -> AsyncIterator[bool]:
    """Run the lifespan of an ASGI application as a web server does, and yield whether the application has one.

    Raise RuntimeError if the application reports a failure.
    """
    events: asyncio.Queue[Mapping[str, str]] = asyncio.Queue()
    replies: asyncio.Queue[Mapping[str, str]] = asyncio.Queue()

    async def run() -> None:
        try:
            await application(scope, events.get, replies.put)
        except Exception as error:  # this is how ASGI applications such as Django decline a lifespan
            log.debug("the other application's lifespan has ended: %r", error)
        finally:
            replies.put_nowait({})

    async def announce(event: str) -> bool:
        events.put_nowait({"type": event})
        reply = {} if task.done() else await replies.get()
        if reply.get("type") == f"{event}.failed":
            raise RuntimeError(f"the other application's lifespan has failed: {reply.get('message', '')}")
        return bool(reply)

    task = asyncio.create_task(run(), name="other lifespan")
    try:
        yield await announce("lifespan.startup")
        await announce("lifespan.shutdown")
    finally:
        await cancel_and_wait(task)


def _full_path(scope: Scope) -> str:
    """Return a request's path with the prefix that a proxy has removed. Uvicorn adds the prefix, but other servers do not."""
    prefix, path = scope.get("app_root_path", scope.get("root_path", "")), str(scope.get("path", ""))
    return path if path.startswith(f"{prefix}/") else f"{prefix}{path}"
