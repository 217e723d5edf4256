from pathlib import Path

import pytest

from palaver.core import (
    ArgumentError,
    DecodeError,
    KeyManager,
    MembershipTable,
    NodeRecord,
    StateStore,
)


def loaded(store: StateStore) -> tuple[int, bool]:
    """The number of the state that it gives, and whether that is the one before the last."""
    state = store.load_state()
    assert state is not None
    return state.seq, state.is_previous


@pytest.fixture
def table() -> MembershipTable:
    keys = KeyManager(bytes(32))
    table = MembershipTable("self")
    table.merge_bytes(NodeRecord(keys, 3, 4, address="10.0.0.1:7946").encode())
    table.update("b", 5, "dead")
    return table


def test_state_store_saves_and_reloads_the_membership_view(tmp_path: Path, table: MembershipTable) -> None:
    store = StateStore(tmp_path / "state")
    assert store.load_state() is None
    store.save_membership(table, seq=7)
    store.close()
    state = StateStore(tmp_path / "state").load_state()
    assert state is not None
    assert (state.seq, state.is_previous) == (7, False)
    again = MembershipTable("self")
    again.merge_bytes(state.snapshot)
    assert again.root == table.root


def test_state_store_falls_back_to_the_previous_membership_view_if_the_latest_is_damaged(
    tmp_path: Path, table: MembershipTable
) -> None:
    store = StateStore(tmp_path)
    store.save_membership(table, seq=1)
    store.save_membership(table, seq=2)
    damaged = bytearray((tmp_path / "state").read_bytes())
    damaged[30] ^= 1
    (tmp_path / "state").write_bytes(damaged)
    assert loaded(store) == (1, True)
    store.save_membership(table, seq=3)  # the damaged one must not take the place of the good one before
    (tmp_path / "state").unlink()
    assert loaded(store) == (1, True)


def test_state_store_keeps_the_previous_membership_view_after_a_crash_during_a_save(
    tmp_path: Path, table: MembershipTable
) -> None:
    store = StateStore(tmp_path)
    store.save_membership(table, seq=1)
    (tmp_path / "state").rename(tmp_path / "state.previous")
    (tmp_path / "state.new").write_bytes(b"half")
    assert loaded(store) == (1, True)
    store.save_membership(table, seq=2)
    assert loaded(store) == (2, False)


def test_state_store_load_raises_if_all_saved_membership_views_are_damaged(tmp_path: Path) -> None:
    store = StateStore(tmp_path)
    (tmp_path / "state").write_bytes(b"damaged")
    with pytest.raises(DecodeError, match="a saved state is damaged"):
        store.load_state()


def test_incarnation_number_is_reserved_on_disk_before_it_is_used(tmp_path: Path) -> None:
    store = StateStore(tmp_path)
    first = store.first_incarnation(unix_time=0.0)
    before = (tmp_path / "incarnation").read_bytes()
    store.cover_incarnation(first + 1024)
    assert (tmp_path / "incarnation").read_bytes() == before
    store.cover_incarnation(first + 1025)
    assert (tmp_path / "incarnation").read_bytes() != before


def test_state_store_refuses_to_reserve_an_incarnation_number_out_of_range(tmp_path: Path) -> None:
    store = StateStore(tmp_path)
    for beyond in (2**61, 2**64 - 1, 2**70, -1):
        with pytest.raises(ArgumentError, match=r"an incarnation must be a whole number from 0 to 2\^61 - 1"):
            store.cover_incarnation(beyond)
    with pytest.raises(ArgumentError, match=r"a Unix time must be at most 2\^45 - 1 seconds"):
        store.first_incarnation(unix_time=1e300)
    assert not (tmp_path / "incarnation").exists()


def test_saved_membership_view_does_not_inherit_the_permissions_of_a_leftover_file(
    tmp_path: Path, table: MembershipTable
) -> None:
    store = StateStore(tmp_path)
    (tmp_path / "state.new").touch(mode=0o644)
    (tmp_path / "state.new").chmod(0o644)
    store.save_membership(table)
    assert (tmp_path / "state").stat().st_mode & 0o777 == 0o600


def test_state_store_refuses_an_empty_path(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    with pytest.raises(ArgumentError, match="a path must end in a file"):
        StateStore("")
    assert list(tmp_path.iterdir()) == []


def test_state_store_refuses_to_open_with_a_damaged_incarnation_file(tmp_path: Path) -> None:
    (tmp_path / "incarnation").write_bytes(b"damaged!")
    with pytest.raises(DecodeError, match="remove it to derive the incarnation"):
        StateStore(tmp_path)


def test_state_store_cannot_be_opened_twice_at_the_same_time(tmp_path: Path, table: MembershipTable) -> None:
    store = StateStore(tmp_path)
    with pytest.raises(BlockingIOError):
        StateStore(tmp_path)
    store.save_membership(table)
    assert (tmp_path / "state").stat().st_mode & 0o777 == 0o600
    store.close()
    with pytest.raises(OSError, match="nothing was acknowledged"):
        store.save_membership(table)
    with StateStore(tmp_path) as again:
        assert again.load_state() is not None
    StateStore(tmp_path).close()


def test_state_store_path_is_unaffected_by_chdir(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    store = StateStore("state")
    (tmp_path / "elsewhere").mkdir()
    monkeypatch.chdir("elsewhere")
    store.save_membership(MembershipTable("me"), seq=7)
    assert loaded(store) == (7, False)
    assert store.directory == "state"
