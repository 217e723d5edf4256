"""Blocking calls in daemon threads, so that an unresponsive name server cannot delay the end of the program."""

from __future__ import annotations

import asyncio
import socket
import threading
from collections.abc import Callable
from contextlib import suppress
from typing import Any, ParamSpec, TypeVar

P = ParamSpec("P")
T = TypeVar("T")


async def run_in_daemon_thread(function: Callable[P, T], *args: P.args, **kwargs: P.kwargs) -> T:
    """Run a function in a thread and return its result or raise its exception. After a cancellation, the result is dropped."""
    loop = asyncio.get_running_loop()
    future: asyncio.Future[T] = loop.create_future()

    def complete(settle: Callable[[Any], None], outcome: object) -> None:
        if not future.done():
            settle(outcome)

    def run() -> None:
        try:
            settle, outcome = future.set_result, function(*args, **kwargs)
        except Exception as error:
            settle, outcome = future.set_exception, error  # type: ignore[assignment]  # each function accepts only its own type of outcome
        with suppress(RuntimeError):  # the event loop has already been closed
            loop.call_soon_threadsafe(complete, settle, outcome)

    threading.Thread(target=run, name=f"doctor: {function.__name__}", daemon=True).start()
    return await future


async def resolve_host(host: str, port: int, kind: int = socket.SOCK_STREAM) -> tuple[str, int]:
    """Return the first address of a host name. Raises OSError."""
    addresses = await run_in_daemon_thread(socket.getaddrinfo, host, port, type=kind)
    address = addresses[0][4]
    return str(address[0]), int(address[1])
