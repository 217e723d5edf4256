"""Sets and cancellation of asyncio tasks, and blocking calls that cannot delay the end of the program."""

import asyncio
import logging
import socket
import threading
from collections.abc import Awaitable, Callable, Coroutine, Mapping
from contextlib import suppress
from typing import Any, Final

log = logging.getLogger(__name__)

RESTART_SECONDS: Final = (0.5, 60.0)
"""First and longest delay before failed work starts again, in seconds. The delay doubles while the work keeps failing."""


class TaskSet(set[asyncio.Task[Any]]):
    """Set of running tasks, which the event loop references only weakly. `on_error` gets a failed task's name and exception."""

    def __init__(self, on_error: Callable[[str, BaseException], None] | None = None) -> None:
        self._on_error = on_error

    def start[T](self, work: Coroutine[Any, Any, T], name: str) -> asyncio.Task[T]:
        return self._keep(asyncio.create_task(work, name=name))

    def start_now[T](self, work: Coroutine[Any, Any, T], name: str) -> asyncio.Task[T]:
        """Start a task, and run it up to its first wait before returning."""
        return self._keep(asyncio.Task(work, loop=asyncio.get_running_loop(), name=name, eager_start=True))

    def _keep[T](self, task: asyncio.Task[T]) -> asyncio.Task[T]:
        self.add(task)
        task.add_done_callback(self._on_done)
        return task

    def _on_done(self, task: asyncio.Task[Any]) -> None:
        self.discard(task)
        if self._on_error is not None and not task.cancelled() and (error := task.exception()) is not None:
            self._on_error(task.get_name(), error)


async def cancel_and_wait(*tasks: asyncio.Future[Any] | None) -> None:
    """Cancel the tasks and wait until all have ended. Their results and exceptions are discarded, and None is skipped."""
    started = [task for task in tasks if task is not None]
    for task in started:
        task.cancel()
    await asyncio.gather(*started, return_exceptions=True)


async def run_independently(jobs: Mapping[str, Callable[[], Awaitable[None]]]) -> None:
    """Run named jobs until all have returned. A job that raises is logged and started again, while the others continue."""
    async with asyncio.TaskGroup() as group:
        for name, job in jobs.items():
            group.create_task(_restart_after_errors(name, job), name=name)


async def _restart_after_errors(name: str, job: Callable[[], Awaitable[None]]) -> None:
    clock, task = asyncio.get_running_loop().time, asyncio.current_task()
    first, longest = RESTART_SECONDS
    delay = 0.0
    while True:
        began = clock()
        try:
            return await job()
        except Exception:
            if task is not None and task.cancelling():  # the error has replaced a cancellation
                raise
            log.exception("a task has failed, and will start again", extra={"task": name})
        delay = min(2 * delay, longest) if delay and clock() - began < longest else first
        await asyncio.sleep(delay)


async def await_shielded(work: Awaitable[object]) -> None:
    """Await work that must not be interrupted. A cancellation is raised after the work, and only a second one interrupts it."""
    task = asyncio.ensure_future(work)
    try:
        await asyncio.shield(task)
    finally:
        await asyncio.gather(task, return_exceptions=True)


async def run_in_daemon_thread[**P, T](function: Callable[P, T], *args: P.args, **kwargs: P.kwargs) -> T:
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

    threading.Thread(target=run, name=getattr(function, "__name__", None), daemon=True).start()
    return await future


async def resolve_host(host: str, port: int) -> tuple[str, int]:
    """Return the first address of a host name. Raises OSError. A silent name server cannot delay the end of the program."""
    address = (await run_in_daemon_thread(socket.getaddrinfo, host, port, type=socket.SOCK_STREAM))[0][4]
    return str(address[0]), int(address[1])
