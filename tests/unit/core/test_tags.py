"""Tags of members, between drivers on loopback."""

import pickle
from pathlib import Path

import pytest

from palaver.core import ArgumentError, Joined, Tags, ViewChanged

from .conftest import Make, Node, cluster_of

SMALL = {"role": "cache", "größe": ""}
LARGEST = {"a": "x" * ((16 << 10) - 4)}
"""Tags of exactly 16 KiB, with the three bytes that each pair costs."""
BOTH_SIZES = pytest.mark.parametrize("tags", [SMALL, LARGEST], ids=["small", "largest"])


def await_tags(reader: Node, owner: Node, tags: dict[str, str]) -> None:
    reader.await_(lambda: reader.sees(owner) and reader.known(owner).tags == tags)


@BOTH_SIZES
def test_members_that_join_through_a_tagged_seed_node_see_its_tags(node: Make, tags: dict[str, str]) -> None:
    owner = node(name="n" * 255, tags=tags).start()
    first = node().start(owner)
    second = node().start(first)
    for reader in (owner, first, second):
        await_tags(reader, owner, tags)
    assert second.known(first).tags == {}


def test_changed_member_tags_replace_the_previous_ones_at_other_nodes_and_emit_an_event(node: Make) -> None:
    owner, reader = cluster_of(node(), node())
    for tags in (SMALL, LARGEST, {}):
        reader.events(ViewChanged)
        reader.told.clear()
        owner.driver.set_tags(tags)
        await_tags(reader, owner, tags)
        assert owner.driver.node_id in {change.node_id for change in reader.await_event(ViewChanged).changes}


def test_last_of_many_rapid_tag_changes_reaches_other_cluster_members(node: Make) -> None:
    owner, reader = cluster_of(node(), node())
    for version in range(100):
        owner.driver.set_tags({"version": str(version)})
    await_tags(reader, owner, {"version": "99"})


@pytest.mark.parametrize("tags", [{"": "x"}, {"n" * 256: ""}, {"a": LARGEST["a"] + "x"}], ids=["empty", "name", "size"])
def test_invalid_cluster_member_tags_are_refused_and_change_nothing(node: Make, tags: dict[str, str]) -> None:
    with pytest.raises(ArgumentError):
        node(tags=tags)
    owner = node(tags=SMALL).start()
    with pytest.raises(ArgumentError):
        owner.driver.set_tags(tags)
    assert owner.known(owner).tags == SMALL


@BOTH_SIZES
def test_a_restarted_member_sees_the_tags_of_others_and_has_only_its_new_ones(
    node: Make, tmp_path: Path, tags: dict[str, str]
) -> None:
    owner, first_run = cluster_of(node(tags=tags), node(tags={"run": "1", "old": ""}, state_dir=tmp_path))
    await_tags(first_run, owner, tags)
    first_run.driver.close()
    second_run = node(first_run.keys, tags={"run": "2"}, state_dir=tmp_path).start()
    await_tags(second_run, owner, tags)
    await_tags(owner, second_run, {"run": "2"})


def test_joining_node_knows_the_small_tag_sets_of_all_members_once_it_has_joined(node: Make) -> None:
    owners = cluster_of(node(tags=SMALL), node(tags=SMALL))
    reader = node().start(owners[0])
    reader.await_event(Joined)
    assert [reader.known(owner).tags for owner in owners] == [SMALL, SMALL]


def test_cluster_member_with_tags_is_immutable_hashable_and_picklable(node: Make) -> None:
    (member,) = node(tags=SMALL).start().driver.members()
    assert isinstance(member.tags, Tags)
    assert {member, pickle.loads(pickle.dumps(member))} == {member}
    with pytest.raises(TypeError):
        member.tags["role"] = "other"  # type: ignore[index]
