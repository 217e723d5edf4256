"""Asynchronous writer of the event journal, which stores events in batches on its own thread."""

import asyncio
import logging
from collections import deque
from collections.abc import Callable
from contextlib import closing
from itertools import islice
from typing import Final

from palaver.base.storage.disk_access import AnyPath
from palaver.base.storage.disk_threads import DiskThreads
from palaver.webhooks.event_encoder import JournalRecord
from palaver.webhooks.journal import DeliveredEvent, Journal

log = logging.getLogger(__name__)

MAX_BATCH: Final = 1000
"""Maximum number of events per transaction."""
PAUSE_SECONDS: Final = 0.02
"""Pause after a transaction, in seconds. A transaction costs as much CPU time as a join, so the events of a busy node share one.
An event that arrives outside of a pause is written at once."""
MIN_BOUND_FOR_PAUSES: Final = 10_000
"""Smallest bound of the buffer at which the writer pauses, in events. A smaller buffer could overflow during a pause."""
RETRY_SECONDS: Final = 1.0


class JournalWriter:
    """Queue in front of the journal. `run` must run in a task; at the end, cancel this task and await `close()`.

    `add` and `mark_done` may be called from the event loop at any time. `written` is called there with the events that are on
    disk, in order. If the disk fails, at most `bound` events are buffered in memory; further ones are lost and counted.
    """

    def __init__(
        self, journal: Journal, bound: int, written: Callable[[list[JournalRecord]], None], path: AnyPath = ""
    ) -> None:
        self.problem: str | None = None
        """Description of the problem while events cannot be stored, otherwise None."""
        self.lost = 0
        self._journal = journal
        self._bound = bound
        self._written = written
        self._thread = DiskThreads(path, stays=True)
        self._path = path
        self._buffer: deque[JournalRecord] = deque()
        self._delivered: list[DeliveredEvent] = []
        self._wake = asyncio.Event()
        self._closed = False

    @property
    def is_writing(self) -> bool:
        """Whether events are waiting for a disk that works."""
        return bool(self._buffer) and self.problem is None

    def add(self, record: JournalRecord) -> None:
        if len(self._buffer) >= self._bound:
            self.lost += 1
            return
        if not self._buffer:
            self._wake.set()
        self._buffer.append(record)

    def mark_done(self, delivered: DeliveredEvent) -> None:
        self._delivered.append(delivered)
        self._wake.set()

    async def read[T](self, read: Callable[[Journal], T], *, waits: bool = False) -> T:
        """Call a function with the journal on the writer's thread. Raise DiskTimeoutError, unless the caller `waits`."""
        return await (self._thread.run if waits else self._thread.read)(read, self._journal)

    async def run(self) -> None:
        while True:
            await self._wake.wait()
            self._wake.clear()
            while self._buffer or self._delivered:
                if not await self._write():
                    await asyncio.sleep(RETRY_SECONDS)
                elif len(self._buffer) < MAX_BATCH and self._bound >= MIN_BOUND_FOR_PAUSES:
                    await asyncio.sleep(PAUSE_SECONDS)

    async def _write(self) -> bool:
        batch = list(islice(self._buffer, MAX_BATCH))
        delivered = list(self._delivered)
        try:
            await self._thread.run(self._journal.write, batch, delivered)
        except OSError as error:
            if self.problem is None:
                log.error("events cannot be stored", extra={"reason": error.strerror, "file": str(self._path)})
            self.problem = f"events cannot be stored: {error.strerror}"
            return False
        if self.problem is not None:
            log.info("events can be stored again")
            self.problem = None
        del self._delivered[: len(delivered)]
        for _ in batch:
            self._buffer.popleft()
        self._written([record for record in batch if record.body])
        return True

    async def close(self) -> None:
        """Write the remaining events and close the journal. Can be called repeatedly."""
        if self._closed:
            return
        self._closed = True
        while (self._buffer or self._delivered) and await self._write():
            pass
        if self._buffer:
            log.error("events are lost", extra={"count": len(self._buffer)})
        with closing(self._thread):
            await self._thread.run(Journal.close, self._journal)  # writes a checkpoint
