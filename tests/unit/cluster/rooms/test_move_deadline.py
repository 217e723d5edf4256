"""A moved participant who stays in the room is removed, even if the room's owner fails in the meantime."""

from harness.simulation.nodes import Cluster
from palaver.protocol import events
from palaver.signaling.moves import FOLLOW_SECONDS


def test_participant_who_ignores_a_move_to_another_room_is_removed_also_after_failover(cluster: Cluster) -> None:
    cluster.enter_at("a", "bob")
    owner = cluster.owner()
    cluster.enter_at(cluster.others(owner)[0], "ada")
    plane = cluster.nodes[owner].plane
    room = plane.sessions.rooms["room"]
    plane.moves.begin(room, room.participants[room.peer_of["ada"]], events.YouMoved("operator", "shed", 1))
    plane.sessions.deliver_all()
    cluster.advance(1.0)
    cluster.kill(owner)
    cluster.advance(FOLLOW_SECONDS - 3)
    room = cluster.nodes[cluster.owner()].plane.sessions.rooms["room"]
    peer = room.peer_of["ada"]
    cluster.advance(4.0)
    assert room.departed.reasons[peer] == "kicked"
