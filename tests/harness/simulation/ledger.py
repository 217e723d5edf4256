"""Stores of a ledger for tests without a node, and a disk whose writes a test ends."""

from collections import deque
from collections.abc import Callable

from harness.simulation.simulated_media import VirtualFuture
from palaver.records.bans import BanStore
from palaver.records.replicated_store import ReplicatedEntryStore
from palaver.records.write_queue import Change, Write, WriteQueue, durable


def run_now(change: Change[object]) -> None:
    WriteQueue().run(lambda: change)


class DirectBanStore(BanStore):
    """BanStore whose changes run when they are called."""

    add, lift = durable(BanStore.add), durable(BanStore.lift)


class DirectEntryStore(ReplicatedEntryStore):
    """ReplicatedEntryStore whose changes run when they are called."""

    put, drop = durable(ReplicatedEntryStore.put), durable(ReplicatedEntryStore.drop)


class HeldDisk:
    """DiskWriter in virtual time, whose writes wait for the test."""

    def __init__(self, later: Callable[[float, Callable[[], None]], object]) -> None:
        self.pending: deque[tuple[Write, Callable[[BaseException | None], None]]] = deque()
        self._later = later

    def start(self, write: Write, done: Callable[[BaseException | None], None]) -> None:
        self.pending.append((write, done))

    def new_future(self) -> VirtualFuture:
        return VirtualFuture(self._later)

    def fail_one(self) -> None:
        self.pending.popleft()[1](OSError(28, "No space left on device"))

    def finish_all(self) -> None:
        """Run all writes, including those that follow."""
        while self.pending:
            write, done = self.pending.popleft()
            write()
            done(None)
