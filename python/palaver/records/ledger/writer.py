"""Thread on which a node writes its ledger."""

import asyncio
import time
from collections.abc import Callable
from contextlib import closing
from typing import Any

from palaver.base.storage.disk_threads import DiskThreads
from palaver.records.ledger.sqlite import PROBE_SECONDS, SqliteDatabase
from palaver.records.write_queue import Write


class LedgerWriter:
    """DiskWriter of a node's ledger, which also probes a failed disk. Await `close` at the end, which closes the ledger."""

    def __init__(self, file: SqliteDatabase) -> None:
        self._file = file
        self._thread = DiskThreads(file.path, stays=True)
        self._unfinished = 0
        self._next_probe = 0.0
        self._is_closed = False

    def start(self, write: Write, done: Callable[[BaseException | None], None]) -> None:
        def finish(future: asyncio.Future[Any]) -> None:
            self._unfinished -= 1
            done(future.exception())

        loop = asyncio.get_running_loop()
        if self._is_closed:
            loop.call_soon(done, OSError("the node has stopped"))
            return
        self._thread.run(write).add_done_callback(finish)
        self._unfinished += 1

    def new_future(self) -> asyncio.Future[Any]:
        return asyncio.get_running_loop().create_future()

    def why_not_ready(self) -> str | None:
        """Return why nothing can be stored, or None. After an error, start to check the disk, at most once per PROBE_SECONDS."""
        now, problem = time.monotonic(), self._file.why_not_ready()
        if problem is not None and not self._unfinished and now >= self._next_probe:
            self._next_probe = now + PROBE_SECONDS
            self.start(self._file.probe, lambda error: None)
        return problem

    async def close(self) -> None:
        """Close the ledger, which writes a checkpoint. Further calls have no effect."""
        if not self._is_closed:
            self._is_closed = True
            with closing(self._thread):
                await self._thread.run(self._file.close)
