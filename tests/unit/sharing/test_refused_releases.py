"""Refusal of nodes of releases before 0.3, which announce no features."""

from __future__ import annotations

import msgspec
import pytest

from harness.nodes import Cluster, Node
from harness.settings import node_settings
from palaver.sharing import wire

ROOMS = [f"room-{number}" for number in range(12)]


def start_old(cluster: Cluster, name: str) -> Node:
    node = cluster.start(name)
    node.router.roster.set_status(features=frozenset())
    cluster.advance(1.0)
    return node


def test_node_of_an_old_release_gets_no_room_and_no_replica_and_delays_no_join() -> None:
    cluster = Cluster("a", "b")
    old = start_old(cluster, "old")
    for room in ROOMS:
        cluster.enter_at("a", "alice", room)
        assert {cluster.owner(room), cluster.successor(room)} == {"a", "b"}
        cluster.advance(1.0)  # the old node searches for a relay every second
        assert not old.router.roster.members


def test_starting_node_does_not_wait_for_a_node_of_an_old_release() -> None:
    cluster = Cluster("a")
    start_old(cluster, "old")
    new = cluster.start("new")
    cluster.advance(1.0)
    assert new.router.roster.is_settled


def test_node_of_an_old_release_does_not_win_a_room_that_both_nodes_own() -> None:
    cluster = Cluster("a", "b")
    new, old = sorted(cluster.nodes.values(), key=lambda node: node.member)  # the greater id would win
    cluster.partition(["a"], ["b"])
    cluster.advance(10.0)
    old.router.roster.set_status(features=frozenset())
    cluster.enter_at("a", "alice")
    cluster.enter_at("b", "bob")
    room = new.plane.sessions.rooms["room"]
    cluster.heal_partition()
    cluster.advance(1.0)
    assert new.plane.sessions.rooms.get("room") is room


def test_replicas_from_a_refused_node_are_not_taken_over() -> None:
    cluster = Cluster("a", "b")
    cluster.enter_at("a", "alice")
    owner, successor = cluster.nodes[cluster.owner()], cluster.nodes[cluster.successor()]
    owner.router.roster.set_status(features=frozenset())
    cluster.advance(5.0)
    assert not successor.router.replicas
    assert not successor.router.ownership.owns("room")


def test_refused_node_shares_rooms_after_its_upgrade() -> None:
    cluster = Cluster("a")
    start_old(cluster, "old")
    cluster.start("old")
    cluster.advance(1.0)
    cluster.enter_at("a", "alice")
    assert {cluster.owner(), cluster.successor()} == {"a", "old"}
    assert not cluster.nodes["a"].router.roster.refused


@pytest.mark.parametrize(("old_nodes", "is_cut_off"), [(1, False), (2, True)])
def test_refused_nodes_count_as_the_other_side_of_a_partition(old_nodes: int, is_cut_off: bool) -> None:
    cluster = Cluster("a", settings=node_settings(rooms={"partition": "refuse"}))
    for number in range(old_nodes):
        start_old(cluster, f"old-{number}")
    assert cluster.nodes["a"].router.ownership.is_cut_off == is_cut_off


def test_status_has_the_flags_that_releases_0_3_and_0_4_expect() -> None:
    fields = msgspec.msgpack.decode(wire.encode(Cluster("a").nodes["a"].router.roster.own_status))
    reads_answers, features = fields[5], fields[7]
    assert reads_answers is True
    assert {*features} >= {"audience", "census", "placement", "replica-batches", "replica-slices", "shared-frames"}
