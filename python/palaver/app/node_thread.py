"""Node on a thread with its own event loop, for tests that are synchronous or have another loop."""

import asyncio
from collections.abc import Iterator
from concurrent.futures import FIRST_COMPLETED, Future, ThreadPoolExecutor, wait
from contextlib import contextmanager
from typing import Any

from palaver.app.application import App
from palaver.app.embedded import embed
from palaver.app.running_node import RunningNode
from palaver.settings.embedded import GivenSettings


@contextmanager
def node_on_thread(app: App | None, settings: GivenSettings) -> Iterator[RunningNode]:
    """Run `embed` on a new thread for the duration of the block. Raise the errors of `embed`."""
    started: Future[RunningNode] = Future()
    stopping: Future[None] = Future()

    async def serve() -> None:
        async with embed(app, settings) as node:
            started.set_result(node)
            await asyncio.wrap_future(stopping)

    with ThreadPoolExecutor(1, "palaver node") as thread:
        serving = thread.submit(asyncio.run, serve())
        try:
            outcomes: list[Future[Any]] = [started, serving]
            wait(outcomes, return_when=FIRST_COMPLETED)
            if started.done():
                yield started.result()
        finally:
            if not stopping.cancelled():
                stopping.set_result(None)
        serving.result()
