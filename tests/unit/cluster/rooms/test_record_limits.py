"""Each kind of ended record has its own limit, and the workers of a machine write each record once."""

from collections.abc import Iterator
from contextlib import ExitStack, closing
from pathlib import Path

import pytest

from harness.inputs.old_records import deletions, fill_tables, session_ends
from harness.processes.settings import node_settings
from harness.simulation.ledger import HeldDisk, run_now
from harness.simulation.nodes import Cluster
from harness.simulation.plane import Stage
from palaver.cluster.rooms.records import STAND_IN_SECONDS, SYNC_SECONDS
from palaver.records.ledger import MemoryBanStorage, SqliteBanStorage
from palaver.records.record_kinds import DAY, LIFTED_BAN_KIND, SESSION_ENDS_KIND
from palaver.records.replicated_store import SWEEP_SECONDS, VersionedEntry
from palaver.signaling.administration import OPERATOR

LIMIT = 5
SMALL = node_settings(limits={"prepared": LIMIT, "rulings": LIMIT, "rulings_per_room": LIMIT})


@pytest.fixture
def stage() -> Stage:
    ledger = MemoryBanStorage()
    fill_tables(ledger, LIMIT)
    return Stage(SMALL, ledger=ledger)


def sweep(stage: Stage) -> None:
    stage.advance(SWEEP_SECONDS)
    stage.plane.register.sweep()
    stage.plane.rulings.sweep(stage.plane.wall())


def test_new_records_silently_displace_only_the_oldest_of_their_own_kind(stage: Stage) -> None:
    store = stage.plane.register
    run_now(store.put("room", "active", b""))
    run_now(store.put("room", "expired", b"", stage.plane.wall() + 1))
    sweep(stage)
    assert {entry.id for entry in store.records("room")} == {"active", "expired", "old-1", "old-2", "old-3", "old-4"}
    assert {*store.count_ended().values()} == {LIMIT}
    assert not store.evictions


def test_evictions_within_the_lifetime_are_counted_and_logged_once(
    stage: Stage, caplog: pytest.LogCaptureFixture
) -> None:
    store, now = stage.plane.register, stage.plane.wall()
    newest_first = session_ends(LIMIT + 2, now)
    for entry in reversed(newest_first):
        store.write_behind([entry])
        sweep(stage)
    assert {*store.records(SESSION_ENDS_KIND)} == {*newest_first[:LIMIT]}
    assert store.evictions == {SESSION_ENDS_KIND: 2}
    assert store.missed_until == {SESSION_ENDS_KIND: newest_first[LIMIT].end + DAY}
    assert caplog.text.count("a removed client may return by itself: raise limits.prepared") == 1


def test_lifted_bans_are_evicted_in_the_order_of_their_lifting(stage: Stage) -> None:
    def ban(identity: str) -> str:
        stage.advance(1)
        return stage.plane.administration.ban(identity, "", None, "", OPERATOR)[0].id

    bans, first = stage.plane.rulings, ban("first")
    for number in range(LIMIT):
        run_now(bans.lift(ban(str(number)), stage.plane.wall()))
    run_now(bans.lift(first, stage.plane.wall() + 1))
    sweep(stage)
    assert {record.identity for record in bans.records()} == {"first", "1", "2", "3", "4"}
    assert bans.evictions == {LIFTED_BAN_KIND: 1}


def test_old_tombstone_deletes_its_entry_although_the_table_is_full(stage: Stage) -> None:
    sweep(stage)
    stage.plane.register.apply_replicated([VersionedEntry("room", "x", 1), VersionedEntry("room", "x", 2, gone=True)])
    assert not list(stage.plane.register.after("room"))


def test_records_of_one_loop_iteration_share_a_write(stage: Stage) -> None:
    disk = stage.plane.writes.writer = HeldDisk(lambda seconds, call: None)
    batches: list[list[VersionedEntry]] = []
    stage.ledger.entries.record = lambda entries, last_row: batches.append(entries)
    for entry in (entries := session_ends(3, stage.plane.wall())):
        stage.plane.register.write_behind([entry])
    disk.finish_all()
    assert batches == [entries]


def test_node_with_a_lower_limit_stops_fetching_what_it_has_purged() -> None:
    cluster = Cluster("small")
    cluster.plane.prepare(SMALL)()
    fill_tables(cluster.ledgers.setdefault("large", MemoryBanStorage()), 3 * LIMIT)
    large = cluster.start("large").plane
    cluster.advance(SWEEP_SECONDS + 3 * SYNC_SECONDS)
    requested: list[int] = []
    large.register.find_by_hash = large.rulings.find_by_hash = requested.append
    cluster.advance(SWEEP_SECONDS + SYNC_SECONDS)
    assert {*cluster.plane.register.records("room")} == {*deletions("room", 3 * LIMIT)[-LIMIT:]}
    assert cluster.plane.rulings.count_ended() == {LIFTED_BAN_KIND: LIMIT}
    assert not requested


class Machine(Cluster):
    """Three workers that share a file, and the node "far" on another machine."""

    workers = ("a", "b", "c")

    def __init__(self, file: Path, stack: ExitStack) -> None:
        super().__init__("far")
        self.writers: list[str] = []
        """Worker of each write transaction."""
        for name in self.workers:
            ledger = self.ledgers[name] = stack.enter_context(closing(SqliteBanStorage(file)))
            ledger.database.set_trace_callback(
                lambda sql, name=name: sql == "BEGIN IMMEDIATE" and self.writers.append(name)
            )
            self.start(name)
        self.advance(1.0)

    def record(self, node: str, what: str) -> None:
        plane = self.nodes[node].plane
        if what == "ban":
            plane.administration.ban("eve", "", None, "", OPERATOR)
        else:
            plane.register.write_behind(session_ends(1, plane.wall()))

    def count_rows(self) -> int:
        query = "SELECT (SELECT count(*) FROM entries) + (SELECT count(*) FROM rulings)"
        return self.ledgers["c"].reader.execute(query).fetchone()[0]


@pytest.fixture
def machine(tmp_path: Path) -> Iterator[Machine]:
    with ExitStack() as stack:
        yield Machine(tmp_path / "rulings.sqlite", stack)


@pytest.mark.parametrize("what", ["ban", "entry"])
@pytest.mark.parametrize(("source", "writer"), [("far", "a"), ("b", "b")])
def test_machine_writes_a_record_once(machine: Machine, source: str, writer: str, what: str) -> None:
    machine.record(source, what)
    machine.advance(1.0)
    assert (machine.writers, machine.count_rows()) == ([writer], 1)
    assert not any(node.plane.register.unwritten + node.plane.rulings.unwritten for node in machine.nodes.values())


@pytest.mark.parametrize(("source", "what"), [("far", "ban"), ("far", "entry"), ("a", "entry")])
def test_another_worker_writes_the_record_of_a_writer_that_dies(machine: Machine, source: str, what: str) -> None:
    machine.nodes["a"].plane.writes.writer = HeldDisk(machine.clock.later)
    machine.record(source, what)
    machine.advance(0.05)
    machine.kill("a")
    assert machine.count_rows() == 0
    machine.advance(STAND_IN_SECONDS + 0.1)
    assert (len(machine.writers), machine.count_rows()) == (1, 1)


def test_records_of_another_machine_are_written_in_batches(machine: Machine) -> None:
    for entry in session_ends(100, machine.plane.wall()):
        machine.plane.register.write_behind([entry])
        machine.advance(0.01)
    machine.advance(1.0)
    assert machine.count_rows() == 100
    assert len(machine.writers) <= 12
