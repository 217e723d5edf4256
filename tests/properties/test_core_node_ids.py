"""Node ids as text: round trips through the native classes, and the interning of long ids."""

import subprocess
import sys
from uuid import uuid4

import pytest
from hypothesis import given
from hypothesis import strategies as st

from palaver.core import (
    ArgumentError,
    CapacityError,
    FailureDetector,
    GossipMessage,
    KeyManager,
    Members,
    MembershipTable,
    Node,
    node_id_of,
    rendezvous,
    sign_ban,
)

characters = st.characters(exclude_categories=("Cc", "Cs"))
names = (
    st.text(characters, min_size=1, max_size=128)
    | st.uuids().map(str)
    | st.text("abcdefghijklmnopqrstuvwxyz0123456789.-_:", min_size=1, max_size=64)
)
KEYS = KeyManager(bytes(32))


@given(names)
def test_a_node_id_round_trips_as_text(name: str) -> None:
    assert Node(name).node_id == name
    assert MembershipTable(name).self_node_id == name
    assert not (name.isascii() and name.isalnum()) or name in repr(Node(name))


@given(st.lists(names, unique=True, max_size=8))
def test_node_ids_round_trip_through_tables_and_failure_detectors(given: list[str]) -> None:
    view: Members = dict.fromkeys(given, (1, "dead", 0.0))
    table = MembershipTable("me")
    others = view.keys() - {"me"}
    assert table.merge(view, now=1.0).keys() - {"me"} == others
    assert table.members.keys() == table.snapshot().keys() == others | {"me"}
    assert all(name in table and table.get(name) for name in given)
    other = MembershipTable("me")
    assert other.merge_bytes(table.snapshot_bytes(), now=1.0).changed.keys() - {"me"} == others
    assert GossipMessage.decode(GossipMessage(view, KEYS).encode()).membership_snapshot == view
    assert set(rendezvous("key", dict.fromkeys(given, 1), len(given))) == set(given)
    assert set(table.expire(0.0, now=9.0)) == others

    detector = FailureDetector()
    for name in given:
        detector.record_heartbeat(name, now=1.0)
    assert set(detector.suspects(now=1e6)) == set(given)


@pytest.mark.parametrize("name", ["", "a\n", "\x7f", "a" * 129, "\ud800"])
def test_invalid_node_ids_are_rejected(name: str) -> None:
    with pytest.raises(ArgumentError, match="nothing was changed"):
        Node(name)


def test_a_long_node_name_never_maps_to_the_node_id_of_a_public_key() -> None:
    text = "a text of 32 bytes, like any key"
    table = MembershipTable(node_id_of(text.encode()))
    assert text not in table


def test_membership_table_shows_a_hashed_node_id_by_its_long_name_after_an_update_but_not_after_a_lookup() -> None:
    name = "signaling-node-eu-west-1"
    table = MembershipTable("me")
    table.merge({name: (3, "alive", 0.0)}, now=1.0)
    program = f"""if True:
        from palaver.core import MembershipTable
        table = MembershipTable("me")
        table.merge_bytes(bytes.fromhex({table.snapshot_bytes().hex()!r}), now=1.0)
        (before,) = table.members.keys() - {{"me"}}
        assert table.get({name!r}) == table.get(before) == (3, "alive", 0.0)
        (asked,) = table.members.keys() - {{"me"}}
        table.update({name!r}, now=2.0)
        (told,) = table.members.keys() - {{"me"}}
        print(len(before), asked == before, told)
    """
    said = subprocess.run([sys.executable, "-c", program], capture_output=True, text=True, check=True)
    assert said.stdout == f"32 True {name}\n"


def is_remembered(name: str) -> bool:
    """Whether this process shows the text where it is given the bytes of the id alone."""
    return Node(sign_ban(KEYS, "", name)[32:48]).node_id == name


def test_long_node_ids_are_interned_only_when_stored() -> None:
    stranger, another = f"stranger {uuid4()}", f"another {uuid4()}"
    assert rendezvous("key", {stranger: 1}) == [stranger]
    table, detector = MembershipTable("me", max_members=1), FailureDetector(max_nodes=1)
    detector.record_heartbeat("me", now=1.0)
    for action in (
        lambda: table.merge({stranger: (1, "alive", 0.0), another: (1, "alive", 0.0)}, now=1.0),
        lambda: table.update(stranger, now=1.0),
        lambda: detector.record_heartbeat(stranger, now=1.0),
    ):
        with pytest.raises(CapacityError):
            action()
    with pytest.raises(ArgumentError):
        MembershipTable("me").merge({stranger: (1, "alive", 0.0), another: (-1, "alive", 0.0)}, now=1.0)
    assert not is_remembered(stranger) and not is_remembered(another)
    MembershipTable("me").merge({stranger: (1, "alive", 0.0)}, now=1.0)
    assert is_remembered(stranger)


@pytest.mark.slow
@pytest.mark.untimed
def test_the_number_of_interned_long_node_ids_is_bounded() -> None:
    program = """if True:
        from palaver.core import CapacityError, Node
        try:
            for n in range(2**20 + 1):
                Node(f"a long node name {n}")
        except CapacityError as error:
            print(n, error)
        print(Node("short").node_id, Node("a long node name 7").node_id)
    """
    said = subprocess.run([sys.executable, "-c", program], capture_output=True, text=True, check=True)
    assert said.stdout == (
        "1048576 the memory of long node ids is full: its limit is 1048576; nothing was changed\n"
        "short a long node name 7\n"
    )
