"""Rooms keep their state when a successor fails or stalls shortly before it is needed."""

from __future__ import annotations

from itertools import permutations

import pytest

from harness.simulation.nodes import Cluster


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


@pytest.mark.parametrize("is_holder_draining", [False, True])
@pytest.mark.parametrize("names", [*map("".join, permutations("abc"))])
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
