import tracemalloc
from collections import namedtuple
from enum import StrEnum
from uuid import uuid4

import pytest

from palaver.core import ArgumentError, Beat, CapacityError, CoreError, KeyManager, MembershipTable
from palaver.errors import PalaverError


@pytest.fixture
def table() -> MembershipTable:
    return MembershipTable("self")


def test_membership_update_with_only_a_node_id_counts_as_a_heartbeat(table: MembershipTable) -> None:
    assert table.update("a", now=2.0)
    assert not table.update("a", now=7.0)
    assert table.get("a") == (0, "alive", 7.0)


def test_lookup_in_members_after_an_update_copies_no_other_row(table: MembershipTable) -> None:
    ids = [str(uuid4()) for _ in range(2_000)]
    table.merge(dict.fromkeys(ids, (1, "alive", 0.0)))
    assert len(table.members) == 2_001
    tracemalloc.start()
    try:
        table.update(ids[7], status="suspect")
        assert table.members[ids[7]] == (1, "suspect", 0.0)
        assert tracemalloc.get_traced_memory()[1] < 20_000  # a copy of the dict alone takes 50 kB
    finally:
        tracemalloc.stop()


def test_members_shows_the_heartbeat_of_a_load_report(table: MembershipTable) -> None:
    keys = KeyManager()
    for seq in (1, 2):
        table.merge_bytes(Beat(keys, 1, seq).encode(), now=seq)
        assert table.members[keys.node_id] == (1, "alive", seq)


def test_merge_accepts_subclasses_of_the_built_in_types(table: MembershipTable) -> None:
    words = StrEnum("Words", {"DEAD": "dead", "SHORT": "a", "LONG": "a name with spaces"})
    row = namedtuple("Row", "incarnation status heard")(1, words.DEAD, 0)
    expected = dict.fromkeys(("first", "a", "a name with spaces"), (1, "dead", 0.0))
    assert table.merge({"first": (1, "dead", 0.0), words.SHORT: row, words.LONG: row}) == expected
    assert {type(node_id) for node_id in table.members} == {str}
    assert table.merge(expected) == {}


def test_membership_table_accepts_lists_as_rows_and_bytes_as_node_ids(table: MembershipTable) -> None:
    table.merge({b"\x01" * 16: [0, "alive", 0]})  # type: ignore[dict-item]  # what JSON and other programs hand in
    assert "01" * 16 in table
    assert bytes([1] * 16) in table


def test_membership_tombstones_expire_after_their_maximum_age(table: MembershipTable) -> None:
    table.merge({"a": (0, "dead", 0.0), "b": (0, "alive", 0.0)}, now=100.0)
    assert table.expire(now=100.0 + 86399) == []
    assert table.expire(now=100.0 + 86400) == ["a"]
    assert table.members.keys() == {"self", "b"}


@pytest.mark.parametrize(
    ("incoming", "rule"),
    [
        ({"": (0, "alive", 0.0)}, "a node id must be a text of 1 to 128 characters"),
        ({"a\n": (0, "alive", 0.0)}, "without control characters"),
        ({b"short": (0, "alive", 0.0)}, "must have 16 bytes, not 5"),
        ({"a": (-1, "alive", 0.0)}, "an incarnation must be a whole number from 0"),
        ({"a": (2**61 - 1, "dead", 0.0)}, "the last one allows only the status alive or banned"),
        ({"a": (2**61, "alive", 0.0)}, "an incarnation must be a whole number from 0"),
        ({"a": (0, "\ud800", 0.0)}, "a status must be one of alive, suspect"),
        ({"a": (0, "alive", 10**400)}, "a time must be a finite"),
        ({"a": (0, "zombie", 0.0)}, "a status must be one of alive, suspect"),
        ({"a": (0, "alive", float("nan"))}, "a time must be a finite"),
        ({"a": (0, "alive", -1.0)}, "a time must be a finite"),
    ],
)
def test_membership_table_merges_nothing_if_one_row_is_invalid(
    table: MembershipTable, incoming: dict, rule: str
) -> None:
    with pytest.raises(ArgumentError, match=f"{rule}.*nothing was changed"):
        table.merge({"good": (0, "alive", 0.0)} | incoming)
    assert "good" not in table


@pytest.mark.parametrize("row", [(0, "alive"), "abc", None, (0.5, "alive", 0.0), (0, 1, 0.0), (0, "alive", "x")])
def test_membership_table_row_of_the_wrong_type_raises_type_error(table: MembershipTable, row: object) -> None:
    with pytest.raises(TypeError, match="nothing was changed"):
        table.merge({"good": (0, "alive", 0.0), "a": row})  # type: ignore[dict-item]
    assert "good" not in table


def test_full_membership_table_refuses_new_nodes_but_updates_known_members() -> None:
    table = MembershipTable("self", max_members=2)
    table.update("a")
    with pytest.raises(CapacityError, match="membership table is full: its limit is 2"):
        table.merge({"a": (1, "alive", 0.0), "b": (0, "alive", 0.0)})
    assert table.get("a") is not None
    assert table.members["a"][0] == 0
    assert table.merge({"a": (1, "alive", 0.0)}).keys() == {"a"}


def test_gossip_core_errors_share_one_base_class() -> None:
    assert issubclass(CapacityError, CoreError)
    assert issubclass(ArgumentError, CoreError)
    assert issubclass(CoreError, ValueError)
    assert issubclass(CoreError, PalaverError)


def test_membership_table_repr_shows_the_own_node(table: MembershipTable) -> None:
    assert repr(table).startswith('MembershipTable("self", 1 members, 1 alive, root ')
