"""Execution of an application's handlers, so that none of them can hold up or end the node."""

import asyncio
from collections import OrderedDict
from collections.abc import Awaitable, Callable
from contextvars import copy_context
from types import TracebackType
from typing import Any, Final

import msgspec

from palaver.base.tasks import TaskSet
from palaver.features.app_methods.methods import AppCall, AppCallTimeout, CallKey
from palaver.observe.logs import current_traceparent, trace_context
from palaver.protocol.errors import AppMethodError, NodeBusyError, ProtocolError
from palaver.signaling.media_negotiator import BUSY_RETRY_MS

MAX_RUNNING_CALLS: Final = 1_000
"""Maximum number of handlers that run at once, including those that have been cancelled but have not ended yet."""
CLOSE_SECONDS: Final = 1.0
"""Time for which a stopping node waits for the cleanup of cancelled handlers, in seconds."""
MAX_OUTCOME_BYTES: Final = 16 << 20
"""Maximum memory for the outcomes that a node remembers for repeated calls, in bytes."""
OUTCOME_OVERHEAD_BYTES: Final = 400
"""Memory that a remembered outcome needs besides its JSON, in bytes."""


class AppCalls:
    """Running handlers of an application. Each has its own task, so its time limit holds even if it ignores the cancellation."""

    def __init__(self) -> None:
        # Without a listener, asyncio would report the exception of a handler whose caller has stopped waiting.
        self._running = TaskSet(lambda name, error: None)
        self.context = copy_context()
        """Context of which each handler gets a copy. The caller's context depends on the process that has the client's socket."""

    async def run[T](self, handler: Callable[[], Awaitable[T]], seconds: float) -> T:
        """Return the result of a handler or raise its exception. Raise AppCallTimeout, or NodeBusyError if too many run."""
        if len(self._running) >= MAX_RUNNING_CALLS:
            raise NodeBusyError(BUSY_RETRY_MS)
        work = _run_handler(handler, current_traceparent.get())
        task = self.context.copy().run(self._running.start, work, "application")
        try:
            await asyncio.sleep(0)  # a handler that ends in its first step needs neither a wait nor a timer
            if not task.done():
                await asyncio.wait([task], timeout=seconds)
        finally:
            is_late = task.cancel()
        if is_late:
            raise AppCallTimeout().with_traceback(_traceback_of(task.get_coro()))
        try:
            return task.result()
        except asyncio.CancelledError as error:
            raise RuntimeError("the handler was cancelled, or has awaited something that was cancelled") from error

    async def close(self) -> None:
        """Cancel all handlers, and wait briefly for their ends."""
        for task in self._running:
            task.cancel()
        if self._running:
            await asyncio.wait(self._running, timeout=CLOSE_SECONDS)


class RecentCalls:
    """Running calls and latest outcomes of a node, so that a request which a client repeats after a resume runs only once."""

    def __init__(self) -> None:
        self._running: dict[CallKey, asyncio.Event] = {}
        self._outcomes: OrderedDict[CallKey, bytes] = OrderedDict()
        """JSON objects with a `result` or an `error`, oldest first."""
        self._size = 0

    async def run_once(self, key: CallKey, call: AppCall) -> dict[str, Any]:
        """Return the result of the first call with this key, or raise its error. An error that asks for a retry is forgotten."""
        while (running := self._running.get(key)) is not None:
            await running.wait()
        if key in self._outcomes:
            outcome = msgspec.json.decode(self._outcomes[key])
            if "error" in outcome:
                refusal = AppMethodError(outcome["error"]["data"]["reason"], outcome["error"]["message"])
                refusal.extra = outcome["error"]["data"]
                raise refusal
            return dict(outcome["result"])
        self._running[key] = asyncio.Event()
        try:
            result = await call()
        except Exception as error:
            known = error if isinstance(error, ProtocolError) else ProtocolError("internal")
            if known.after_ms is None:
                self._remember(key, error=known.body())
            raise
        finally:
            self._running.pop(key).set()
        self._remember(key, result=result)
        return result

    def _remember(self, key: CallKey, **outcome: object) -> None:
        encoded = self._outcomes[key] = msgspec.json.encode(outcome)
        self._size += len(encoded) + OUTCOME_OVERHEAD_BYTES
        while self._size > MAX_OUTCOME_BYTES:
            self._size -= len(self._outcomes.popitem(last=False)[1]) + OUTCOME_OVERHEAD_BYTES


def _traceback_of(coroutine: object) -> TracebackType | None:
    """Return a traceback that leads to the line at which a suspended coroutine waits."""
    if (frame := getattr(coroutine, "cr_frame", None)) is None:
        return None
    return TracebackType(_traceback_of(getattr(coroutine, "cr_await", None)), frame, frame.f_lasti, frame.f_lineno)


async def _run_handler[T](handler: Callable[[], Awaitable[T]], traceparent: str) -> T:
    """Run a handler in its request's trace. SystemExit in a task would stop the event loop, and with it every room."""
    try:
        if not traceparent:
            return await handler()
        with trace_context(traceparent):
            return await handler()
    except SystemExit as error:
        raise RuntimeError("the handler has called sys.exit") from error
