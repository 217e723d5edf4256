"""Workers that share a file keep the latest version of each entry, whichever writes are late, fail or die with their worker."""

import random
import time
from contextlib import ExitStack, closing
from pathlib import Path

import pytest

from harness.processes.settings import node_settings
from harness.simulation.clock import Clock
from harness.simulation.ledger import HeldDisk
from harness.suite.suites import seeds
from palaver.records.ledger import SqliteBanStorage
from palaver.records.replicated_store import SWEEP_SECONDS, ReplicatedEntryStore, VersionedEntry
from palaver.records.write_queue import WriteQueue
from palaver.settings import LiveSettings


class Worker:
    def __init__(self, file: Path, clock: Clock, stack: ExitStack) -> None:
        self.ledger = stack.enter_context(closing(SqliteBanStorage(file)))
        self.ledger.database.execute("PRAGMA synchronous=OFF")
        self.disk = HeldDisk(lambda seconds, call: None)
        self.store = ReplicatedEntryStore(
            self.ledger.entries, LiveSettings(node_settings()), clock, WriteQueue(self.disk)
        )

    def step(self, rng: random.Random) -> None:
        if not self.disk.pending or rng.random() < 0.3:
            rng.choice([self.store.catch_up, self.store.sweep])()
        elif rng.random() < 0.2:
            self.disk.fail_one()
        else:
            write, done = self.disk.pending.popleft()
            write()
            done(None)


@pytest.mark.parametrize("seed", seeds(60, quick=6))
def test_file_never_loses_a_version_and_ends_with_one_row_for_each_entry(tmp_path: Path, seed: int) -> None:
    rng, clock, file = random.Random(seed), Clock(time.time()), tmp_path / "rulings.sqlite"
    sent: list[VersionedEntry] = []
    stored: dict[str, VersionedEntry] = {}
    with ExitStack() as stack:
        observer, *workers = (Worker(file, clock, stack) for _ in range(4))
        for step in range(300):
            clock.now += 10
            if rng.random() < 0.2:
                until = rng.choice([None, clock.now + 50])
                sent.append(
                    VersionedEntry("room", rng.choice("abc"), step // 20 + rng.randrange(3), until, rng.random() < 0.5)
                )
                for worker in workers[: rng.randint(1, 3)]:
                    worker.store.apply_replicated(sent[-1:])
            if rng.random() < 0.02:
                workers[2] = Worker(file, clock, stack)
            rng.choice(workers).step(rng)
            # Earlier releases take the last row of each entry.
            before, stored = stored, {entry.id: entry for _, entry in observer.ledger.entries.load()}
            assert all(entry.stamp <= stored[id].stamp for id, entry in before.items())
        for worker in workers * 3:
            clock.now += SWEEP_SECONDS
            worker.store.catch_up()
            worker.store.sweep()
            worker.disk.finish_all()
        latest = sorted({entry.id: entry.stamp for entry in sorted(sent, key=lambda entry: entry.stamp)}.values())
        assert sorted(entry.stamp for _, entry in observer.ledger.entries.load()) == latest
        for worker in workers:
            assert sorted(entry.stamp for entry in worker.store.records()) == latest
