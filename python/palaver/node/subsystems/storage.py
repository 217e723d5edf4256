"""State directory of a node: its lock, the ledger, and the journal of events."""

from collections.abc import Iterator
from contextlib import AsyncExitStack
from pathlib import Path

from palaver.base.storage.disk_threads import DiskThreads
from palaver.base.tasks import await_shielded
from palaver.node.disk_watch import DiskWatch
from palaver.node.event_delivery import abandoned_journals, create_webhooks, has_event_readers
from palaver.node.lifecycle import Close, Start, Step
from palaver.node.state_lock import StateLock
from palaver.node.stored_formats import check_formats
from palaver.node.subsystems.runtime import Runtime
from palaver.records.ledger import MemoryBanStorage, SqliteBanStorage
from palaver.records.ledger.writer import LedgerWriter
from palaver.settings import rulings_file
from palaver.settings.workers import machine_directory


class Storage:
    """Stored state of a node. The constructor locks the state directory, and opens the databases in it."""

    def __init__(self, runtime: Runtime, undo: AsyncExitStack) -> None:
        live, settings, worker = runtime.live, runtime.live.tree, runtime.worker
        state_dir, application = settings.node.state_dir, runtime.embedding.callbacks
        self.lock = StateLock.of(Path(state_dir)) if state_dir else None
        self.disks = DiskWatch(
            machine_directory(settings, worker) if state_dir else None, lambda: live.tree.recording.folder
        )
        self.is_restart = self.lock is not None and self.lock.acquire_to_serve()
        """Whether a node has run with this state directory before."""
        self._adopted = abandoned_journals(settings, worker) if has_event_readers(settings, application) else []
        undo.callback(self._release_locks, None)
        if state_dir:
            check_formats(settings, Path(state_dir))
        self.ledger = SqliteBanStorage(rulings_file(settings, worker)) if state_dir else MemoryBanStorage()
        self.ledger_writer = LedgerWriter(self.ledger) if isinstance(self.ledger, SqliteBanStorage) else None
        if self.ledger_writer is not None:
            undo.push_async_callback(self.ledger_writer.close)
        self.webhooks = create_webhooks(live, runtime.name, self._adopted, application)
        """Journal of events with its senders, which the subsystem `Events` starts and closes."""
        if self.webhooks is not None:
            undo.push_async_callback(self.webhooks.close)

    def steps(self) -> Iterator[Step]:
        yield Step(Start.CLAIM, "locks", self.reserve)
        if (writer := self.ledger_writer) is not None:
            yield Step(Close.FREE, "ledger", lambda: await_shielded(writer.close()))
        yield Step(
            Close.UNLOCK, "locks", lambda: await_shielded(self.disks.run_last(lambda: self._release_locks(self)))
        )

    def reserve(self) -> None:
        """Reserve the state directory among the nodes of this process. Raises StateDirectoryInUse."""
        if self.lock is not None:
            self.lock.reserve_for(self)

    def announce_stop(self) -> None:
        """Tell a node that starts with the same directory to wait for this one. Closing waits for this write."""
        if self.lock is not None:
            DiskThreads(self.lock.file).submit(self.lock.mark_stopping, self)

    def _release_locks(self, holder: object) -> None:
        """Release the state directory that `holder` has reserved, and the directories of former workers."""
        for directory in self._adopted:
            StateLock.of(Path(directory)).release(holder)
        self._adopted = []
        if self.lock is not None:
            self.lock.release(holder)
