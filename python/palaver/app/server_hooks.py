"""Hooks into the startup and shutdown of web servers, for a mounted node that would miss lifespan events.

Daphne sends no such events, and the middleware of Django Channels raises an exception instead of passing them on. Hypercorn
sends the shutdown event only after all WebSockets have closed.
"""

import asyncio
import sys
from collections.abc import Awaitable, Callable, Iterator
from types import FrameType
from typing import Any

from palaver.app.embedded import server_frames


def call_after_startup(action: Callable[[], Awaitable[None]]) -> None:
    """Run `action` at the end of uvicorn's startup. Do nothing unless a server of uvicorn is importing the application."""
    frame = server_frames().get("uvicorn.server")
    server = frame and frame.f_locals.get("self")
    if server is not None and not getattr(server, "started", True):
        _append_to_method(server, "startup", action)


def stop_at_shutdown(stopping: asyncio.Event) -> bool:
    """Make the web server's shutdown set `stopping`, and wait for the current task. Return False for an unknown server."""
    task = asyncio.current_task()
    assert task is not None, "the caller is a coroutine"

    async def stop() -> None:
        stopping.set()
        await asyncio.wait([task])

    reactor = sys.modules.get("twisted.internet.reactor")
    servers = {*_uvicorn_servers()}
    if len(servers) == 1:  # of several servers, the one with this application is unknown
        _append_to_method(servers.pop().lifespan, "shutdown", stop)
    elif reactor is not None and reactor.running:  # Daphne
        deferred = sys.modules["twisted.internet.defer"].Deferred
        reactor.addSystemEventTrigger("before", "shutdown", lambda: deferred.fromFuture(asyncio.ensure_future(stop())))
    else:
        return False
    return True


def limit_hypercorn_shutdown() -> None:
    """Make a Hypercorn on this event loop end its connections after its `graceful_timeout`.

    Hypercorn starts that timeout after `Server.wait_closed`, which waits until all clients have disconnected.
    """

    async def skip_wait() -> None:
        pass

    for frame in _suspended_frames("hypercorn.asyncio.run"):
        for server in frame.f_locals.get("servers", ()):
            if isinstance(server, asyncio.Server):  # the servers of uvloop do not wait
                server.wait_closed = skip_wait  # type: ignore[method-assign]


def _uvicorn_servers() -> Iterator[Any]:
    """Yield the servers of uvicorn that run on this event loop. Under gunicorn, the server is not on the call stack."""
    for frame in _suspended_frames("uvicorn.server"):
        if hasattr(server := frame.f_locals.get("self"), "lifespan"):
            yield server


def _suspended_frames(module: str) -> Iterator[FrameType]:
    """Yield the frames of a module's coroutines in all tasks of this event loop."""
    for task in asyncio.all_tasks():
        coroutine: object = task.get_coro()
        while (frame := getattr(coroutine, "cr_frame", None)) is not None:
            if frame.f_globals.get("__name__") == module:
                yield frame
            coroutine = getattr(coroutine, "cr_await", None)


def _append_to_method(instance: object, name: str, action: Callable[[], Awaitable[None]]) -> None:
    """Replace an asynchronous method of one object with a function that awaits `action` after the method."""
    method = getattr(instance, name)

    async def extended(*arguments: object, **options: object) -> None:
        await method(*arguments, **options)
        await action()

    setattr(instance, name, extended)
