"""Takeovers and handovers of rooms are counted, and logged in few lines."""

import logging

import pytest

from harness.simulation.nodes import Cluster
from palaver.cluster.rooms import takeover as takeovers


def test_takeover_of_many_rooms_logs_one_line_per_new_owner(caplog: pytest.LogCaptureFixture) -> None:
    cluster = Cluster("a", "b", "c")
    for number in range(60):
        cluster.enter_at("a", "alice", f"room{number}")
    lost = cluster.nodes["b"]
    rooms = set(lost.plane.sessions.rooms)
    assert len(rooms) > 10
    caplog.set_level(logging.INFO, takeovers.__name__)
    cluster.kill("b")
    cluster.advance(5.0)
    left = [cluster.nodes["a"].router.rooms.takeovers, cluster.nodes["c"].router.rooms.takeovers]
    assert sum(each.takeovers["lost"] for each in left) == len(rooms)
    lines = [vars(each) for each in caplog.records]
    assert len(lines) == sum(each.takeovers["lost"] > 0 for each in left)
    assert sum(each["rooms"] for each in lines) == sum(each["people"] for each in lines) == len(rooms)
    for line in lines:
        assert line["member"] == lost.member.node
        assert set(line["names"]) <= rooms and len(line["names"]) <= takeovers.MAX_LOGGED_NAMES


def test_room_released_in_a_partition_merge_is_counted_and_logged(caplog: pytest.LogCaptureFixture) -> None:
    cluster = Cluster("a", "b")
    a, b = cluster.nodes["a"], cluster.nodes["b"]
    cluster.network.cut(a.member, b.member)
    cluster.advance(5.0)
    for name in ("a", "b"):
        cluster.enter_at(name, name)
        assert "room" in cluster.nodes[name].plane.sessions.rooms
    caplog.set_level(logging.INFO, takeovers.__name__)
    cluster.network.heal(a.member, b.member)
    cluster.advance(5.0)
    owner, loser = (a, b) if cluster.owner() == "a" else (b, a)
    assert [each.router.rooms.takeovers.releases["parted"] for each in (owner, loser)] == [0, 1]
    (line,) = map(vars, caplog.records)
    assert (line["member"], line["names"], line["people"]) == (owner.member.node, ["room"], 1)


def test_room_handover_during_a_drain_is_logged_at_both_nodes(caplog: pytest.LogCaptureFixture) -> None:
    cluster = Cluster("a", "b")
    cluster.enter_at("a", "alice")
    cluster.advance(0.1)
    first = cluster.nodes[cluster.owner()]
    caplog.set_level(logging.INFO, takeovers.__name__)
    assert first.router.rooms.hand_over("room")
    cluster.advance(2.0)
    second = cluster.nodes[cluster.owner()]
    assert second is not first
    assert first.router.rooms.takeovers.releases["drain"] == second.router.rooms.takeovers.takeovers["drain"] == 1
    told = {each.getMessage(): vars(each)["member"] for each in caplog.records}
    assert told == {
        takeovers.RELEASE_MESSAGES["drain"]: second.member.node,
        takeovers.TAKEOVER_MESSAGES["drain"]: first.member.node,
    }
