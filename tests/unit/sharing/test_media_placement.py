"""Choice of media nodes by region, load and recent placements."""

from __future__ import annotations

from collections import Counter
from random import Random
from typing import Any

import pytest

from harness.clock import Clock
from harness.nodes import MediaCluster
from palaver.sharing import wire
from palaver.sharing.media.media_placement import (
    LARGE_ROOM_PARTICIPANTS,
    RECENT_SECONDS,
    MediaPlacement,
    media_capacity,
)

SEEDS = range(20)


def status(load: int = 0, weight: int = 1, media_capacity: int = 1000, **fields: Any) -> wire.NodeStatus:
    return wire.NodeStatus(weight, media_capacity=media_capacity, features=wire.FEATURES, load=load, **fields)


def placement(statuses: dict[str, wire.NodeStatus], seed: int = 0) -> MediaPlacement:
    return MediaPlacement(lambda: statuses, Clock(0.0), Random(seed).random)


def choices(
    statuses: dict[str, wire.NodeStatus], used: dict[str, int] | None = None, machines: dict[str, str] | None = None
) -> set[str]:
    """Return all nodes that owners choose for a client of the node "home"."""
    candidates = [node for node, status in statuses.items() if status.media_capacity]
    choosers = [placement(statuses, seed) for seed in SEEDS]
    for chooser in choosers:
        chooser.machines = machines or {}
    return {chooser.choose("home", candidates, used or {}) for chooser in choosers}


@pytest.mark.parametrize("owners", [1, 3, 6, 20])
@pytest.mark.parametrize("home", ["a", "owner-0"], ids=["home has an engine", "home has none"])
def test_sixty_rooms_that_open_together_spread_over_three_servers(owners: int, home: str) -> None:
    statuses = {name: status(weight=0) for name in "abc"}
    statuses |= {f"owner-{number}": status(media_capacity=0) for number in range(owners)}
    for seed in SEEDS:
        choosers = [placement(statuses, 100 * seed + number) for number in range(owners)]
        rooms = Counter(choosers[room % owners].place(home, "abc", {}) for room in range(60))
        assert max(rooms.values()) <= 30, rooms


def test_a_full_node_gets_no_room_however_many_open() -> None:
    chooser = placement({"home": status(80, is_full=True), "b": status(), "c": status()})
    assert {chooser.place("home", ["home", "b", "c"], {}) for _ in range(500)} == {"b", "c"}


def test_calls_stay_in_their_region_however_many_open() -> None:
    statuses = {"home": status(media_capacity=0, region="eu"), "eu": status(60, region="eu"), "us": status(region="us")}
    chooser = placement(statuses)
    chooser.machines = {"home": "one", "us": "one"}
    assert {chooser.place("home", ["eu", "us"], {}) for _ in range(500)} == {"eu"}
    assert choices(statuses, used={"us": 3}) == {"eu"}


def test_a_full_region_overflows_to_a_used_node_or_else_to_the_lightest() -> None:
    statuses = {
        "home": status(90, is_full=True, region="eu"),
        "us": status(40, region="us"),
        "asia": status(region="asia"),
    }
    assert choices(statuses, used={"home": 2}) == {"asia"}
    assert choices(statuses, used={"home": 2, "us": 1}) == {"us"}


def test_the_home_or_its_machine_is_preferred_within_ten_points() -> None:
    assert choices({"home": status(60), "b": status(50), "c": status(50)}) == {"home"}
    assert choices({"home": status(70), "b": status(50), "c": status(50)}) == {"b", "c"}
    statuses = {"home": status(media_capacity=0), "b": status(60), "c": status(50)}
    assert choices(statuses, machines={"home": "one", "b": "one"}) == {"b"}


def test_lightly_loaded_nodes_count_as_equal() -> None:
    assert choices({"home": status(40), "b": status()}) == {"home"}
    assert choices({"home": status(media_capacity=0), "b": status(), "c": status(30)}) == {"b", "c"}


def test_a_small_call_stays_on_one_node_and_a_large_room_spreads_to_the_homes() -> None:
    statuses = {"home": status(50), "b": status(70), "c": status()}
    assert choices(statuses, used={"b": LARGE_ROOM_PARTICIPANTS - 1}) == {"b"}
    assert choices(statuses, used={"b": LARGE_ROOM_PARTICIPANTS}) == {"home"}
    assert choices(statuses | {"home": status(80, is_full=True)}, used={"b": LARGE_ROOM_PARTICIPANTS}) == {"b"}
    statuses["home"] = status(media_capacity=0)
    assert choices(statuses, used={"b": LARGE_ROOM_PARTICIPANTS}, machines={"home": "one", "c": "one"}) == {"c"}


def test_an_audience_that_arrives_at_once_spreads_before_any_node_announces_its_load() -> None:
    chooser = placement({"home": status(media_capacity=0), "a": status(), "b": status(), "c": status()})
    used: Counter[str] = Counter()
    for _ in range(900):
        used[chooser.place("home", "abc", used)] += 1
    assert max(used.values()) <= 330, used


def test_a_full_node_is_chosen_before_a_draining_one() -> None:
    statuses = {"home": status(media_capacity=0), "b": status(100, is_full=True), "c": status(80, is_full=True)}
    assert placement(statuses).choose("home", statuses, {}) == "c"


def test_the_load_of_an_older_release_follows_from_its_free_capacity() -> None:
    assert choices({"home": wire.NodeStatus(1, media_capacity=900), "b": status()}) == {"home"}
    assert choices({"home": wire.NodeStatus(1, media_capacity=500), "b": status()}) == {"b"}
    assert choices({"home": wire.NodeStatus(1, media_capacity=200), "b": status(70)}, used={"home": 1}) == {"b"}


def test_an_older_release_sees_a_full_node_as_nearly_out_of_capacity_but_not_as_gone() -> None:
    assert [media_capacity(load, False) for load in (0, 30, 80)] == [1000, 700, 200]
    assert [media_capacity(load, True) for load in (70, 100)] == [30, 1]


def test_placements_stop_counting_after_ten_seconds() -> None:
    clock = Clock(0.0)
    chooser = MediaPlacement(lambda: {"home": status(), "b": status()}, clock, Random(0).random)
    for _ in range(20):
        chooser.place("home", ["home"], {})
    assert chooser.choose("home", ["home", "b"], {}) == "b"
    clock.now += RECENT_SECONDS
    assert chooser.choose("home", ["home", "b"], {}) == "home"


def test_node_choices_without_a_client_do_not_count_as_placements() -> None:
    cluster = MediaCluster("a", "b")
    cluster.advance(0.1)
    node = cluster.nodes["a"]
    media = node.router.media
    assert {media.choose_node(None, media.by_node, {}) for _ in range(50)} == {node.member.node}
    assert {media.choose_node(object(), media.by_node, {}) for _ in range(50)} == {*media.by_node}
