"""Placement of owners and replicas by region, zone and load."""

from __future__ import annotations

import pytest

from harness.nodes import Cluster


def test_nodes_announce_region_and_zone_and_the_default_region_counts_as_none() -> None:
    cluster = Cluster("a", "b", "c", locations={"a": ("eu", "1"), "b": ("local", "2")})
    statuses = cluster.nodes["c"].router.roster.statuses.values()
    locations = {status.name: (status.region, status.zone) for status in statuses}
    assert locations == {"a": ("eu", "1"), "b": ("", "2"), "c": ("", "")}


def test_a_change_of_load_reaches_all_nodes_without_a_walk_over_rooms(monkeypatch: pytest.MonkeyPatch) -> None:
    cluster = Cluster("a", "b")
    cluster.enter_at("a", "alice")
    for node in cluster.nodes.values():
        monkeypatch.setattr(node.router.replica_sender, "begin", lambda room: pytest.fail("walked over the rooms"))
    for node in cluster.nodes.values():
        node.router.roster.set_status(load=7, media_capacity=3)
    cluster.advance(0.1)
    assert {status.load for node in cluster.nodes.values() for status in node.router.roster.statuses.values()} == {7}
