"""Rooms keep their state when a successor fails or stalls shortly before it is needed."""

from itertools import permutations

import pytest

from harness.processes.settings import node_settings
from harness.simulation import memory_links
from harness.simulation.nodes import Cluster, WaitingClient
from harness.suite.suites import first_in_ci


def test_room_survives_a_handover_to_a_machine_that_has_just_failed() -> None:
    cluster = Cluster("a", "b", "c")
    cluster.enter_at("a", "mona", role="moderator").call("lockRoom")
    router = cluster.nodes[cluster.owner()].router
    cluster.kill(cluster.successor(), with_machine=True)
    router.roster.set_status(weight=0)
    assert router.rooms.hand_over("room")
    cluster.advance(3)
    room = cluster.nodes[cluster.owner()].plane.sessions.rooms["room"]
    assert (room.lock is not None, [*room.peer_of]) == (True, ["mona"])


class Distant(Cluster):
    client, delay = WaitingClient, (0.01, 0.01)


def stop_gracefully(cluster: Cluster, name: str) -> None:
    """Let a node drain, and exit as soon as a real node would. A frozen node continues when it wakes."""
    node = cluster.nodes[name]
    node.router.roster.set_status(weight=0)
    for room in [*node.router.rooms.open_rooms] if node.router.may_read() else ():
        node.router.rooms.hand_over(room)
    steps = node.router.rooms.finish_handovers(node.router.may_read)

    def poll() -> None:
        if node.runs and next(steps, True):
            cluster.kill(name)
        else:
            cluster.clock.later(0.005, poll)

    poll()


def assert_room_is_whole(cluster: Cluster) -> None:
    room = cluster.nodes[cluster.owner()].plane.sessions.rooms["room"]
    assert (room.attributes, [*room.peer_of]) == ({"topic": "budget"}, ["mona"])


def open_room(cluster: Cluster) -> tuple[str, str]:
    """Open a room whose moderator is at a node without a copy. Return the owner and the successor."""
    first = cluster.enter_at("a", "first")
    copies = cluster.owner(), cluster.successor()
    cluster.enter_at(cluster.others(*copies)[0], "mona", role="moderator").call(
        "updateRoom", attributes={"topic": "budget"}
    )
    first.call("leave")
    return copies


@pytest.mark.parametrize("wakes", [True, False])
def test_stopping_node_waits_for_a_frozen_successor(wakes: bool, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(memory_links, "SILENCE_SECONDS", 8.0)
    cluster = Distant("a", "b", "c", settings=node_settings(cluster={"link_timeout_seconds": 8.0}))
    owner, successor = open_room(cluster)
    cluster.stop(successor)
    stop_gracefully(cluster, owner)
    cluster.advance(5.0)
    if wakes:
        cluster.resume(successor)
        stop_gracefully(cluster, successor)
    cluster.advance(5.0)
    assert len(cluster.others()) == 1
    assert_room_is_whole(cluster)


@pytest.mark.parametrize("link_timeout", [1.5, 60.0])
def test_node_that_wakes_during_its_stop_loses_no_room_to_a_member_that_has_exited(
    link_timeout: float, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(memory_links, "SILENCE_SECONDS", link_timeout)
    cluster = Distant("a", "b", "c", settings=node_settings(cluster={"link_timeout_seconds": link_timeout}))
    owner, successor = open_room(cluster)
    cluster.stop(successor)
    stop_gracefully(cluster, owner)
    cluster.stop(owner)
    cluster.kill(successor)
    cluster.advance(5.0)
    cluster.resume(owner)
    cluster.advance(5.0)
    assert len(cluster.others()) == 1
    assert_room_is_whole(cluster)


@pytest.mark.parametrize("is_holder_draining", [False, True])
@pytest.mark.parametrize("names", first_in_ci(2, map("".join, permutations("abc"))))
def test_takeover_ignores_the_outdated_replica_of_a_successor_that_had_stalled(
    names: str, is_holder_draining: bool
) -> None:
    owner, stalled, holder = names
    cluster = Cluster(owner)
    mona = cluster.enter_at(owner, "mona", role="moderator")
    for name in (stalled, holder):
        cluster.start(name)
        cluster.advance(1)
    cluster.stop(stalled)
    cluster.advance(4)
    mona.call("lockRoom")
    cluster.resume(stalled)
    cluster.advance(3)
    cluster.kill(owner)
    cluster.nodes[holder].router.roster.set_status(weight=0 if is_holder_draining else 1)
    cluster.advance(1)
    assert cluster.nodes[cluster.owner()].plane.sessions.rooms["room"].lock is not None
