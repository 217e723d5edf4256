"""Thread on which a node writes its ledger."""

from __future__ import annotations

import asyncio
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from typing import Any, Final

from palaver.ledger.sqlite import PROBE_SECONDS, SqliteDatabase
from palaver.records.write_queue import Write

HANG_SECONDS: Final = 10.0
"""Duration of a single write above which the disk counts as failed, in seconds. Clients give up a request after this time."""


class LedgerWriter:
    """DiskWriter of a node's ledger, which also watches the disk. Await `close` at the end, which closes the ledger."""

    def __init__(self, file: SqliteDatabase) -> None:
        self._file = file
        self._thread = ThreadPoolExecutor(1, "ledger")
        self._started_at: dict[asyncio.Future[Any], float] = {}
        """Start times of the unfinished writes, oldest first."""
        self._next_probe = 0.0
        self._is_closed = False

    def start(self, write: Write, done: Callable[[BaseException | None], None]) -> None:
        def finish(future: asyncio.Future[Any]) -> None:
            del self._started_at[future]
            done(future.exception())

        loop = asyncio.get_running_loop()
        if self._is_closed:
            loop.call_soon(done, OSError("the node has stopped"))
            return
        future = loop.run_in_executor(self._thread, write)
        self._started_at[future] = time.monotonic()
        future.add_done_callback(finish)

    def new_future(self) -> asyncio.Future[Any]:
        return asyncio.get_running_loop().create_future()

    def why_not_ready(self) -> str | None:
        """Return why nothing can be stored, or None. After an error, start to check the disk, at most once per PROBE_SECONDS."""
        now, problem = time.monotonic(), self._file.why_not_ready()
        if now - next(iter(self._started_at.values()), now) > HANG_SECONDS:
            return f"bans and revocations cannot be stored: the disk has not answered for {HANG_SECONDS:g} s"
        if problem is not None and not self._started_at and now >= self._next_probe:
            self._next_probe = now + PROBE_SECONDS
            self.start(self._file.probe, lambda error: None)
        return problem

    async def close(self) -> None:
        """Close the ledger, which writes a checkpoint. Further calls have no effect."""
        if not self._is_closed:
            self._is_closed = True
            await asyncio.get_running_loop().run_in_executor(self._thread, self._file.close)
            self._thread.shutdown()
