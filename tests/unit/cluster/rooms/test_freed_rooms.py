"""A large room is freed without the garbage collector at every node that has held it, however the room ends."""

import gc

import pytest

from harness.processes.settings import node_settings
from harness.simulation.cycles import ROOM_CLASSES, no_reference_cycles
from harness.simulation.nodes import Cluster
from palaver.rooms import turns

SIZE = 12


@pytest.mark.parametrize("ending", ["leave", "timeout", "close"])
def test_large_room_is_freed_without_the_garbage_collector_after_a_handover(
    ending: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(turns, "ITEMS_PER_STEP", SIZE // 3)
    cluster = Cluster("a", "b", "c", settings=node_settings(rooms={"listed_peers": 3}))
    with no_reference_cycles():
        clients = [cluster.enter_at("abc"[number % 3], f"person {number}") for number in range(SIZE)]
        clients[0].call("sendMessage", topic="chat", data="hello", keep=True)
        cluster.advance(0.5)
        cluster.step_seconds, cluster.turn_seconds = 2 * turns.SHARE_SECONDS, 0.001
        first_owner = cluster.owner()
        cluster.nodes[first_owner].router.rooms.hand_over("room")
        cluster.advance(1.0)
        assert cluster.owner() != first_owner
        if ending == "close":
            sessions = cluster.nodes[cluster.owner()].plane.sessions
            sessions.close_room(sessions.rooms["room"], "the event is over")
        for client in clients:
            if ending == "leave" and client.is_open:
                client.request("leave")
            cluster.advance(0.01)
            client.lose()
        cluster.advance(60.0)
        assert not [instance for instance in gc.get_objects() if type(instance) in ROOM_CLASSES]
