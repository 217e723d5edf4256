"""Bans and revocations: one per identity and scope, merged to the longest and strictest, bounded in memory and on disk."""

import sqlite3
from contextlib import closing
from pathlib import Path
from zlib import crc32

import msgspec
import pytest
from hypothesis import given
from hypothesis import strategies as st

from harness.processes.settings import node_settings
from harness.simulation.clock import Clock
from harness.simulation.ledger import DirectBanStore
from harness.simulation.plane import Client, Refusal, Stage
from palaver.base.storage.database import LOCKED_SECONDS
from palaver.protocol.errors import ProtocolError
from palaver.records.bans import BanRecord, BanStore
from palaver.records.ledger import MemoryBanStorage, SqliteBanStorage
from palaver.records.ledger.sqlite import CHANGES_KEPT
from palaver.settings import LiveSettings

NOW = 1_700_000_000.0


def rulings_of(ledger: MemoryBanStorage | SqliteBanStorage, **limits: int) -> BanStore:
    return DirectBanStore(ledger, LiveSettings(node_settings(limits=limits)))


def ban(id: str, until: float | None, identity: str = "bob", room: str = "room", at: float = NOW) -> BanRecord:
    return BanRecord(id, "ban", identity, at, "olivia", room, until)


def test_longer_ban_extends_an_existing_ban_and_a_shorter_one_does_not(
    ledger: MemoryBanStorage | SqliteBanStorage,
) -> None:
    far = 4e9  # later than any clock that the ledger looks at
    rulings = rulings_of(ledger)
    assert rulings.add([ban("b1", far)]) == [ban("b1", far)]
    assert rulings.add([ban("b2", far + 60)])[0].until == far + 60
    (held,) = rulings.add([ban("b3", far - 60)])
    assert (held.id, held.until) == ("b1", far + 60)
    assert rulings.add([ban("b4", None)])[0].until is None
    assert rulings.add([ban("b5", far)])[0].until is None
    assert [each.id for each in ledger.load()] == ["b1"]
    later = rulings_of(ledger)
    with pytest.raises(ProtocolError, match="banned"):
        later.check_ban("bob", "room", far + 1e6)
    later.lift("b1")
    assert list(ledger.load()) == []
    later.check_ban("bob", "room", NOW)


def test_a_ban_applies_to_all_viewers_who_share_the_token(ledger: MemoryBanStorage | SqliteBanStorage) -> None:
    rulings = rulings_of(ledger)
    rulings.add([ban("b1", None)])
    for identity in ("bob", "bob~5f1c09a2b4"):
        with pytest.raises(ProtocolError, match="banned"):
            rulings.check_ban(identity, "room", NOW)
    rulings.check_ban("bobby~5f1c09a2b4", "room", NOW)


def test_ban_storage_readiness_probe_does_not_wait_for_a_file_lock(tmp_path: Path) -> None:
    """Some other program has locked the file, and load balancers ask every second."""
    ledger = SqliteBanStorage(tmp_path / "rulings.sqlite")
    ledger.record_error(OSError("locked"))
    with closing(sqlite3.connect(tmp_path / "rulings.sqlite")) as other:
        other.execute("BEGIN IMMEDIATE")
        statements: list[str] = []
        ledger.database.set_trace_callback(statements.append)
        ledger.probe()
        assert ledger.why_not_ready() is not None
    assert statements[:2] == ["PRAGMA busy_timeout = 0", "BEGIN IMMEDIATE"], "the probe does not wait for the lock"
    assert ledger.database.execute("PRAGMA busy_timeout").fetchone() == (1000 * LOCKED_SECONDS,)
    ledger.probe()
    assert ledger.why_not_ready() is None
    ledger.close()


def test_bans_of_different_rooms_and_identities_are_independent(ledger: MemoryBanStorage | SqliteBanStorage) -> None:
    rulings = rulings_of(ledger)
    rulings.add([ban("b1", None), ban("b2", None, room=""), ban("b3", None, identity="carol")])
    assert len(rulings) == 3
    rulings.lift("b2")
    with pytest.raises(ProtocolError, match="banned"):
        rulings.check_ban("bob", "room", NOW)
    rulings.check_ban("bob", "elsewhere", NOW)


def test_expired_bans_are_deleted_when_their_duration_has_passed_on_the_monotonic_clock(
    ledger: MemoryBanStorage | SqliteBanStorage,
) -> None:
    uptime = Clock(0.0)
    rulings = DirectBanStore(ledger, LiveSettings(node_settings()), clock=uptime)
    rulings.add([ban("long", NOW + 900), ban("short", NOW + 60, identity="carol", at=NOW - 240)])
    for uptime.now, stored in ((0, {"long", "short"}), (300, {"long"}), (900, set())):
        rulings.sweep(NOW + 900 + uptime.now)
        assert (len(rulings), {each.id for each in ledger.load()}) == (0, stored)


def test_only_the_latest_expired_bans_stay_stored(ledger: MemoryBanStorage | SqliteBanStorage) -> None:
    rulings = rulings_of(ledger, rulings=2, rulings_per_room=2)
    for number in range(9):
        rulings.add([ban(f"b{number}", NOW + 600 * number + 300, at=NOW + 600 * number)])
    assert {each.id for each in ledger.load()} == {"b6", "b7", "b8"}


def test_ban_after_an_expired_ban_gets_a_new_record(ledger: MemoryBanStorage | SqliteBanStorage) -> None:
    rulings = rulings_of(ledger)
    rulings.add([ban("b1", 4e9)])
    assert rulings.add([ban("b2", 4e9 + 60, at=4e9 + 1)])[0].id == "b2"
    assert [each.id for each in rulings.records()] == ["b2"]


def test_ban_count_is_limited_and_excludes_expired_bans(ledger: MemoryBanStorage | SqliteBanStorage) -> None:
    rulings = rulings_of(ledger, rulings=5, rulings_per_room=3)
    rulings.add([ban(f"b{n}", 4e9, identity=f"i{n}") for n in range(3)])
    with pytest.raises(ProtocolError, match="at most 3"):
        rulings.add([ban("b3", None, identity="i3")])
    rulings.add([ban(f"c{n}", None, identity=f"i{n}", room="other") for n in range(2)])
    with pytest.raises(ProtocolError, match="at most 5"):
        rulings.add([ban("d", None, room="")])
    assert len(list(ledger.load())) == 5
    rulings.add([ban("b9", 4e9 + 9, identity="i0")])  # of one that is there already
    rulings.add([ban("d", None, room="", at=4e9 + 5)])
    assert len(rulings) == 4


def test_duplicate_bans_are_merged_and_lifted_together(ledger: MemoryBanStorage | SqliteBanStorage) -> None:
    ledger.record([ban("b1", 4e9), ban("b2", None, at=NOW + 1), ban("b3", 4e9 + 5, at=NOW + 2)])
    rulings = rulings_of(ledger)
    assert [(each.id, each.until) for each in rulings.bans_after("", NOW)] == [("b1", None)]
    rulings.lift("b1")
    assert list(ledger.load()) == [*rulings.bans_after("", NOW)] == []


def test_lifted_ban_keeps_a_tombstone_until_its_original_expiry(
    ledger: MemoryBanStorage | SqliteBanStorage,
) -> None:
    rulings = rulings_of(ledger, rulings=3, rulings_per_room=3)
    held = [ban("b1", 4e9), *(ban(f"c{number}", None, identity=str(number)) for number in range(4))]
    for each in held:
        rulings.add([each])
        rulings.lift(each.id)
    assert [each.id for each in ledger.lifted()] == ["b1", "c0", "c1", "c2", "c3"]
    assert rulings_of(ledger).apply_replicated(held, NOW) == []
    rulings.sweep(4e9)
    assert [each.id for each in rulings.records()] == ["c1", "c2", "c3"], "as many as there may be rulings"


def test_ban_file_stays_readable_by_an_earlier_release(tmp_path: Path) -> None:
    """Its statements, and the fields that it knows."""
    path = tmp_path / "rulings.sqlite"
    ledger = SqliteBanStorage(path)
    rulings = rulings_of(ledger)
    rulings.add([ban("b1", 4e9), ban("b2", None, identity="carol")])
    rulings.lift("b2")
    ledger.close()
    with closing(sqlite3.connect(path)) as database:
        assert database.execute("PRAGMA user_version").fetchone() == (2,)
        ((id, until, body, checksum),) = database.execute("SELECT id, until, body, checksum FROM rulings")
    assert checksum == crc32(body, crc32(f"{id}\n{until!r}\n".encode()))
    known = msgspec.json.decode(body)
    assert (id, until, known["until"], known["identity"]) == ("b1", 4e9, 4e9, "bob")


def test_ban_file_of_an_earlier_release_is_upgraded_to_store_tombstones_of_lifted_bans(tmp_path: Path) -> None:
    path = tmp_path / "rulings.sqlite"
    ledger = SqliteBanStorage(path)
    ledger.record([ban("b1", 4e9), ban("b2", None, identity="carol")])
    ledger.close()
    with closing(sqlite3.connect(path)) as database:
        database.execute("DROP TABLE lifted")
    ledger = SqliteBanStorage(path)
    rulings_of(ledger).lift("b1")
    assert ([each.id for each in ledger.load()], [each.id for each in ledger.lifted()]) == (["b2"], ["b1"])
    ledger.close()


# --- of several workers, who share a file ---


@pytest.fixture
def workers(ledgers: list[SqliteBanStorage]) -> list[BanStore]:
    return [rulings_of(ledger) for ledger in ledgers]


def test_worker_catches_up_on_bans_added_and_lifted_by_another(workers: list[BanStore]) -> None:
    first, second = workers
    first.add([ban("b1", 4e9), ban("b2", None, room="")])
    assert second.catch_up() == [ban("b1", 4e9), ban("b2", None, room="")]
    assert second.catch_up() == [] == first.catch_up()
    with pytest.raises(ProtocolError, match="banned"):
        second.check_ban("bob", "another", NOW)
    second.lift("b2")
    assert first.catch_up() == []
    first.check_ban("bob", "another", NOW)
    first.add([ban("b3", 4e9 + 60)])
    assert [(each.id, each.until) for each in second.catch_up()] == [("b1", 4e9 + 60)]


def test_concurrent_bans_at_two_workers_converge(workers: list[BanStore]) -> None:
    first, second = workers
    first.add([ban("b2", 4e9, at=NOW)])
    second.add([ban("b1", None, at=NOW + 1)])
    second.catch_up()
    first.catch_up()
    held = [[*rulings.bans_after("", NOW)] for rulings in (first, second)]
    assert [[(each.id, each.until) for each in bans] for bans in held] == [[("b2", None)]] * 2
    assert first.catch_up() == second.catch_up() == []


def test_worker_process_that_missed_entries_of_the_ban_change_log_reloads_all_bans(
    workers: list[BanStore], tmp_path: Path
) -> None:
    first, second = workers
    first.add([ban("b1", None), ban("b2", None, identity="carol")])
    second.catch_up()
    first.lift("b1")
    with sqlite3.connect(tmp_path / "rulings.sqlite") as database:
        database.execute("DELETE FROM changes")
    first.add([ban("b3", None, identity="dora")])
    assert second.catch_up() == [ban("b3", None, identity="dora")]
    assert [each.id for each in second.bans_after("", NOW)] == ["b2", "b3"]
    assert second.catch_up() == []


def test_change_log_of_the_ban_file_is_bounded(tmp_path: Path) -> None:
    ledger = SqliteBanStorage(tmp_path / "rulings.sqlite")
    ledger.record([ban(f"b{number}", NOW, identity=str(number)) for number in range(CHANGES_KEPT)])
    ledger.purge(NOW)
    with closing(sqlite3.connect(tmp_path / "rulings.sqlite")) as database:
        assert database.execute("SELECT count(*), max(number) FROM changes").fetchone() == (
            CHANGES_KEPT,
            2 * CHANGES_KEPT,
        )
    ledger.close()


def test_ban_file_of_version_1_is_shared_between_workers(tmp_path: Path) -> None:
    path = tmp_path / "rulings.sqlite"
    SqliteBanStorage(path).close()
    with closing(sqlite3.connect(path)) as database:
        database.executescript(
            "DROP TRIGGER rulings_insert; DROP TRIGGER rulings_delete; DROP TABLE changes; PRAGMA user_version = 1"
        )
    ledgers = [SqliteBanStorage(path) for _ in range(2)]
    first, second = (rulings_of(ledger) for ledger in ledgers)
    first.add([ban("b1", None)])
    assert second.catch_up() == [ban("b1", None)]
    for ledger in ledgers:
        ledger.close()


times = st.none() | st.integers(1, 10).map(lambda n: NOW + n)


@given(untils=st.lists(times, min_size=1, max_size=6))
def test_merged_bans_of_one_identity_keep_the_latest_expiry(untils: list[float | None]) -> None:
    rulings = rulings_of(MemoryBanStorage())
    for number, until in enumerate(untils):
        rulings.add([ban(f"b{number}", until)])
    (held,) = [*rulings.bans_after("", NOW)]
    ends = [each for each in untils if each is not None]
    assert held.until == (None if None in untils else max(ends))


@given(befores=st.lists(st.floats(1, 1e9), min_size=1, max_size=6))
def test_merged_revocations_keep_the_latest_cutoff(befores: list[float]) -> None:
    rulings = rulings_of(MemoryBanStorage())
    held: list[BanRecord] = []
    for number, before in enumerate(befores):
        held = rulings.add([BanRecord(f"r{number}", "revoke", "bob", NOW, "olivia", before=before)])
    assert held[0].before == max(befores)
    assert len(rulings) == 1


# --- as moderators ask for it ---


def test_repeated_bans_of_one_identity_share_one_record(stage: Stage, owner: Client) -> None:
    first = owner.call("kickUser", identity="bob", ban={"ttlS": 60})
    for _ in range(20):
        assert owner.call("kickUser", identity="bob", ban={"ttlS": 600}, revokeBefore=5)["banId"] == first["banId"]
    assert len(stage.plane.rulings) == 2
    stage.advance(100)
    with pytest.raises(Refusal, match="banned") as refused:
        stage.enter("bob")
    assert refused.value.data["afterMs"] == 500_000


def test_kick_user_requires_exactly_one_of_peer_and_identity(owner: Client, bob: Client) -> None:
    for params in ({}, {"peer": bob.peer, "identity": "bob"}, {"peer": bob.peer, "identity": "other"}):
        with pytest.raises(Refusal, match="invalid_params"):
            owner.call("kickUser", **params)
    assert bob.closed is None


def test_kick_ends_the_session_only_in_its_room(stage: Stage, owner: Client) -> None:
    here, there = stage.enter("bob"), stage.enter("bob", room="elsewhere")
    assert owner.call("kickUser", identity="bob")["kicked"] is True
    assert (here.closed is not None, there.closed) == (True, None)
    again = stage.enter("bob")
    owner.call("kickUser", identity="bob", ban={"scope": "room"})
    assert (again.closed is not None, there.closed) == (True, None)


def test_global_ban_ends_all_sessions_and_hides_the_actor_in_other_rooms(stage: Stage, owner: Client) -> None:
    here, there = stage.enter("bob"), stage.enter("bob", room="elsewhere")
    witness = stage.enter("carol", room="elsewhere")
    assert owner.call("kickUser", peer=here.peer, ban={"scope": "all"})["kicked"] is True
    assert here.take("youKicked")[0]["by"] == owner.peer
    assert there.take("youKicked")[0]["by"] == "hidden"
    assert [each["by"] for each in witness.take("peerLeft")] == ["hidden"]
    assert here.closed is not None and there.closed is not None
    assert here.closed[0] == there.closed[0] == 4503


def test_global_ban_reports_kicked_for_a_session_in_another_room(stage: Stage, owner: Client) -> None:
    there = stage.enter("bob", room="elsewhere")
    assert owner.call("kickUser", identity="bob", ban={"scope": "all"})["kicked"] is True
    assert there.closed is not None


@pytest.mark.parametrize("more", [{"ban": {"scope": "all"}}, {"revokeBefore": 1e10}])
def test_global_ban_or_revocation_is_forbidden_if_the_target_has_a_higher_role_elsewhere(
    stage: Stage, more: dict[str, object]
) -> None:
    moderator = stage.enter("mo", role="moderator")
    here, there = stage.enter("bob"), stage.enter("bob", room="elsewhere", role="owner")
    stage.advance(2)
    with pytest.raises(Refusal, match="forbidden"):
        moderator.call("kickUser", peer=here.peer, **more)
    assert here.closed is there.closed is None
    assert len(stage.plane.rulings) == 0
    moderator.call("kickUser", peer=here.peer, ban={"scope": "room"})
    assert there.closed is None


def test_expired_bans_are_purged_in_one_transaction(tmp_path: Path) -> None:
    """A transaction for each would wait for the disk as often, and write some pages again each time."""
    path = tmp_path / "rulings.sqlite"
    ledger = SqliteBanStorage(path)
    ledger.record([ban(f"b{number}", NOW, identity=f"i{number}") for number in range(500)])
    ledger.close()
    ledger = SqliteBanStorage(path)
    ledger.purge(NOW, {f"b{number}" for number in range(500)})
    assert list(ledger.load()) == []
    assert path.with_name("rulings.sqlite-wal").stat().st_size < 1 << 20
    ledger.close()
