"""Choice of media nodes by region, load and recent placements."""

from collections import Counter
from random import Random
from typing import Any

import pytest

from harness.simulation.clock import Clock
from harness.simulation.nodes import MediaCluster
from palaver.cluster.rooms import wire
from palaver.cluster.rooms.media.media_placement import LARGE_ROOM_PARTICIPANTS, RECENT_SECONDS, MediaPlacement

SEEDS = range(20)


def status(load: int = 0, weight: int = 1, media_capacity: int = 1000, **fields: Any) -> wire.NodeStatus:
    return wire.NodeStatus(weight, media_capacity=media_capacity, load=load, **fields)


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
def test_media_placement_spreads_sixty_rooms_that_open_together_over_three_nodes(owners: int, home: str) -> None:
    statuses = {name: status(weight=0) for name in "abc"}
    statuses |= {f"owner-{number}": status(media_capacity=0) for number in range(owners)}
    for seed in SEEDS:
        choosers = [placement(statuses, 100 * seed + number) for number in range(owners)]
        rooms = Counter(choosers[room % owners].place(home, "abc", {}) for room in range(60))
        assert max(rooms.values()) <= 30, rooms


def test_media_placement_gives_a_full_node_no_room_however_many_rooms_open() -> None:
    chooser = placement({"home": status(80, is_full=True), "b": status(), "c": status()})
    assert {chooser.place("home", ["home", "b", "c"], {}) for _ in range(500)} == {"b", "c"}


def test_media_placement_prefers_a_full_node_to_one_that_sheds_video() -> None:
    shedding = status(40, is_media_overloaded=True)
    assert choices({"home": shedding, "b": status(90, is_full=True)}, used={"home": 3}) == {"b"}
    assert choices({"home": shedding, "b": shedding}) == {"home"}


def test_media_placement_keeps_calls_in_the_clients_region_however_many_open() -> None:
    statuses = {"home": status(media_capacity=0, region="eu"), "eu": status(60, region="eu"), "us": status(region="us")}
    chooser = placement(statuses)
    chooser.machines = {"home": "one", "us": "one"}
    assert {chooser.place("home", ["eu", "us"], {}) for _ in range(500)} == {"eu"}
    assert choices(statuses, used={"us": 3}) == {"eu"}


def test_media_placement_overflows_a_full_region_to_a_node_of_the_room_or_the_least_loaded() -> None:
    statuses = {
        "home": status(90, is_full=True, region="eu"),
        "us": status(40, region="us"),
        "asia": status(region="asia"),
    }
    assert choices(statuses, used={"home": 2}) == {"asia"}
    assert choices(statuses, used={"home": 2, "us": 1}) == {"us"}


def test_media_placement_prefers_the_clients_node_or_machine_within_ten_load_points() -> None:
    assert choices({"home": status(60), "b": status(50), "c": status(50)}) == {"home"}
    assert choices({"home": status(70), "b": status(50), "c": status(50)}) == {"b", "c"}
    statuses = {"home": status(media_capacity=0), "b": status(60), "c": status(50)}
    assert choices(statuses, machines={"home": "one", "b": "one"}) == {"b"}


def test_media_placement_treats_lightly_loaded_nodes_as_equal() -> None:
    assert choices({"home": status(40), "b": status()}) == {"home"}
    assert choices({"home": status(media_capacity=0), "b": status(), "c": status(30)}) == {"b", "c"}


def test_media_placement_keeps_a_small_call_on_one_node_and_spreads_a_large_room() -> None:
    statuses = {"home": status(50), "b": status(70), "c": status()}
    assert choices(statuses, used={"b": LARGE_ROOM_PARTICIPANTS - 1}) == {"b"}
    assert choices(statuses, used={"b": LARGE_ROOM_PARTICIPANTS}) == {"home"}
    assert choices(statuses | {"home": status(80, is_full=True)}, used={"b": LARGE_ROOM_PARTICIPANTS}) == {"b"}
    statuses["home"] = status(media_capacity=0)
    assert choices(statuses, used={"b": LARGE_ROOM_PARTICIPANTS}, machines={"home": "one", "c": "one"}) == {"c"}


def test_media_placement_spreads_a_burst_of_viewers_before_any_node_announces_its_load() -> None:
    chooser = placement({"home": status(media_capacity=0), "a": status(), "b": status(), "c": status()})
    used: Counter[str] = Counter()
    for _ in range(900):
        used[chooser.place("home", "abc", used)] += 1
    assert max(used.values()) <= 330, used


def test_media_placement_prefers_a_full_node_to_a_draining_one() -> None:
    statuses = {"home": status(media_capacity=0), "b": status(100, is_full=True), "c": status(80, is_full=True)}
    assert placement(statuses).choose("home", statuses, {}) == "c"


def test_media_placement_stops_counting_its_recent_placements_as_load_after_ten_seconds() -> None:
    clock = Clock(0.0)
    chooser = MediaPlacement(lambda: {"home": status(), "b": status()}, clock, Random(0).random)
    for _ in range(20):
        chooser.place("home", ["home"], {})
    assert chooser.choose("home", ["home", "b"], {}) == "b"
    clock.now += RECENT_SECONDS
    assert chooser.choose("home", ["home", "b"], {}) == "home"


def test_media_node_lookup_without_a_client_is_not_counted_as_load() -> None:
    cluster = MediaCluster("a", "b")
    cluster.advance(0.1)
    node = cluster.nodes["a"]
    media = node.router.media
    assert {media.choose_node(None, media.by_node, {}) for _ in range(50)} == {node.member.node}
    assert {media.choose_node(object(), media.by_node, {}) for _ in range(50)} == {*media.by_node}
