"""Register entries are stored before they take effect, are bounded, and are listed in ID order."""

import sqlite3
from contextlib import closing
from itertools import islice
from pathlib import Path

import pytest

from harness.processes.settings import node_settings
from harness.simulation.clock import Clock
from harness.simulation.ledger import DirectEntryStore
from palaver.errors import StartError
from palaver.protocol.errors import ProtocolError
from palaver.records.ledger import MemoryBanStorage, SqliteBanStorage
from palaver.records.record_kinds import DAY
from palaver.records.replicated_store import (
    MAX_EXCESS_ENTRIES,
    SWEEP_SECONDS,
    ReplicatedEntryStore,
    VersionedEntry,
)
from palaver.settings import LiveSettings

Ledger = MemoryBanStorage | SqliteBanStorage


@pytest.fixture
def clock() -> Clock:
    return Clock(1_700_000_000.0)


def register_of(ledger: Ledger, clock: Clock, **limits: int) -> ReplicatedEntryStore:
    return DirectEntryStore(ledger.entries, LiveSettings(node_settings(limits=limits)), clock, clock=clock)


def ids(register: ReplicatedEntryStore, after: str = "", kind: str = "room") -> list[str]:
    return [each.id for each in register.after(kind, after)]


def test_replicated_store_keeps_the_latest_version_of_an_entry_across_a_restart(ledger: Ledger, clock: Clock) -> None:
    register = register_of(ledger, clock)
    register.put("room", "daily", b"first")
    register.put("invitation", "daily", b"x")
    last = register.put("room", "daily", b"second", until=clock.now + 60)
    again = register_of(ledger, clock)
    assert again.get("room", "daily") == last
    assert (last.body, last.until) == (b"second", clock.now + 60)
    again.drop("room", "daily")
    after = register_of(ledger, clock)
    assert (ids(after), ids(after, kind="invitation")) == ([], ["daily"])
    assert after.get("room", "daily").gone


def test_replicated_store_lists_only_live_entries_after_a_given_id(ledger: Ledger, clock: Clock) -> None:
    register = register_of(ledger, clock)
    for number in range(9):
        register.put("room", str(number), b"", until=clock.now + 10 if number % 3 == 0 else None)
    assert [each.id for each in islice(register.after("room", "2"), 3)] == ["3", "4", "5"]
    register.drop("room", "5")
    clock.now += 10
    assert ids(register, "2") == ["4", "7", "8"]
    assert len(register) == 5


def test_replicated_store_does_not_count_expired_or_deleted_entries_towards_its_limit(
    ledger: Ledger, clock: Clock
) -> None:
    register = register_of(ledger, clock, prepared=2)
    register.put("room", "a", b"", until=clock.now + 10)
    register.put("invitation", "b", b"")
    with pytest.raises(ProtocolError, match="at most 2 prepared"):
        register.put("room", "c", b"")
    register.put("room", "a", b"changed", until=clock.now + 10)
    clock.now += 10
    register.put("room", "c", b"")
    register.drop("room", "c")
    register.put("room", "d", b"")


def test_replicated_store_keeps_an_expired_entry_for_a_day_after_its_latest_expiry(
    ledger: Ledger, clock: Clock
) -> None:
    register = register_of(ledger, clock)
    register.put("invitation", "a", b"", until=clock.now + 3600)
    register.put("invitation", "a", b"", until=clock.now)
    clock.now += DAY + 3599
    register.sweep()
    assert register.get("invitation", "a") is not None
    clock.now += SWEEP_SECONDS
    register.sweep()
    assert register.get("invitation", "a") is None
    clock.now += DAY + SWEEP_SECONDS  # the row stays for as long as it mattered after its last write
    register.sweep()
    clock.now += 3600
    register.sweep()
    assert list(ledger.entries.load()) == []


def test_replicated_store_keeps_only_the_latest_rows_of_outlived_entries(ledger: Ledger, clock: Clock) -> None:
    register = DirectEntryStore(ledger.entries, LiveSettings(node_settings(limits={"prepared": 2})), clock)
    for number in range(9):
        register.put("invitation", str(number), b"", until=clock.now + 60)
        clock.now += 2 * DAY
    register.sweep()
    assert {entry.id for _, entry in ledger.entries.load()} == {"7", "8"}


def test_replicated_store_bounds_the_number_of_its_tombstones(clock: Clock) -> None:
    ledger = MemoryBanStorage()
    register = register_of(ledger, clock, prepared=10)
    for number in range(MAX_EXCESS_ENTRIES + 100):
        clock.now += 0.001
        register.put("room", str(number), b"")
        register.drop("room", str(number))
        assert len(list(register.records())) <= MAX_EXCESS_ENTRIES + 12
    clock.now += SWEEP_SECONDS
    register.sweep()
    assert {each.id for _, each in ledger.entries.load()} == {str(MAX_EXCESS_ENTRIES + 90 + each) for each in range(10)}


def test_replicated_store_on_a_full_disk_refuses_local_writes_and_retries_those_of_other_nodes(
    clock: Clock, monkeypatch: pytest.MonkeyPatch
) -> None:
    ledger = MemoryBanStorage()
    register = register_of(ledger, clock)

    def fail(*arguments: object) -> None:
        raise OSError(28, "No space left on device")

    monkeypatch.setattr(ledger.entries, "record", fail)
    with pytest.raises(ProtocolError, match="No space left") as refused:
        register.put("room", "a", b"")
    assert refused.value.reason == "unavailable"
    assert register.get("room", "a") is None
    told = VersionedEntry("room", "b", 1)
    register.apply_replicated([told])
    assert ids(register) == ["b"]
    monkeypatch.undo()
    clock.now += SWEEP_SECONDS
    register.sweep()
    assert ledger.entries.load() == [(1, told)]


def test_room_cannot_be_prepared_if_the_storage_backend_does_not_support_it(clock: Clock) -> None:
    register = DirectEntryStore(None, LiveSettings(node_settings()), clock)
    with pytest.raises(ProtocolError, match="cannot store prepared rooms"):
        register.put("room", "a", b"")


def test_worker_processes_sharing_the_prepared_room_store_converge_on_the_later_write(
    ledgers: list[SqliteBanStorage], clock: Clock
) -> None:
    first, second = (register_of(each, clock) for each in ledgers)
    heard: list[bytes] = []
    second.subscribe("room", lambda entry: heard.append(entry.body))
    first.put("room", "a", b"1")
    first.put("room", "a", b"2")
    second.catch_up()
    assert heard == [b"2"]
    assert second.put("room", "a", b"3").version > first.get("room", "a").version
    ledgers[0].entries.record([first.get("room", "a")], 2)  # it is late
    first.catch_up()
    assert first.get("room", "a").body == b"3"


def test_corrupted_entry_in_the_prepared_room_store_prevents_startup(tmp_path: Path, clock: Clock) -> None:
    path = tmp_path / "rulings.sqlite"
    ledger = SqliteBanStorage(path)
    register_of(ledger, clock).put("room", "a", b"abc")
    ledger.close()
    with closing(sqlite3.connect(path)) as database, database:
        database.execute("UPDATE entries SET record = CAST(replace(record, 'abc', 'abd') AS BLOB)")
    ledger = SqliteBanStorage(path)
    with pytest.raises(StartError, match="is damaged"):
        register_of(ledger, clock)
    ledger.close()
