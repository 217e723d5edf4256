"""`validateToken {action: "enter"}` predicts the answer to a join at every node, and changes nothing."""

import pytest

from harness.simulation.nodes import Cluster
from harness.simulation.plane import Refusal
from palaver.protocol.methods.prepared import PrepareRoom


def check_prediction(cluster: Cluster, token: str, reason: str, room: str = "room") -> None:
    for node in cluster.nodes:
        client = cluster.connect_at(node, bearer=token)
        answer = client.call("validateToken", room=room, action="enter")
        with pytest.raises(Refusal) as refused:
            client.join(room)
        assert (answer["wouldAllow"], answer["reason"]) == (False, reason)
        assert str(refused.value) == f"{reason}: {answer['message']}"


def test_validate_token_enter_predicts_the_reason_and_message_of_a_refused_join(cluster: Cluster) -> None:
    owner = cluster.enter_at("a", "olivia", role="owner")
    check_prediction(cluster, cluster.token("bob", roomJoin=False), "forbidden")
    check_prediction(cluster, cluster.token("bob", room="another"), "forbidden")
    owner.call("kickUser", identity="mallory", ban={"scope": "room"})
    check_prediction(cluster, cluster.token("mallory"), "banned")
    owner.call("updateRoom", maxPeers=1)
    check_prediction(cluster, cluster.token("bob"), "room_full")
    owner.call("lockRoom", mode="closed", message="in session")
    check_prediction(cluster, cluster.token("bob"), "room_locked")
    plane = cluster.nodes["a"].plane
    plane.prepared.prepare(PrepareRoom(id="later", opens_at=plane.wall() + 600))
    cluster.pump()
    check_prediction(cluster, cluster.token("bob"), "room_not_open", "later")


def test_validate_token_enter_opens_no_room_replaces_no_session_and_does_not_knock(cluster: Cluster) -> None:
    owner = cluster.enter_at("a", "olivia", role="owner")
    owner.call("lockRoom", mode="knock")
    for node in cluster.nodes:
        for identity, room, is_admitted in ("olivia", "room", True), ("bob", "room", False), ("bob", "new", True):
            client = cluster.connect_at(node, bearer=cluster.token(identity))
            assert client.call("validateToken", room=room, action="enter")["wouldAllow"] == is_admitted
    assert owner.is_open
    assert owner.take() == []
    assert [room for node in cluster.nodes.values() for room in node.plane.sessions.rooms] == ["room"]


def test_validate_token_enter_involving_two_room_owner_nodes_is_refused_with_advice(cluster: Cluster) -> None:
    bound, unbound = cluster.connect_at("a"), cluster.enter_at("a", "olivia", role="owner")
    bound.join(token=cluster.token("mo", "moderator", room="room"))
    rooms = [f"room {number}" for number in range(6)]
    for room in rooms:
        cluster.enter_at("b", "alice", room)
    room = next(room for room in rooms if cluster.owner(room) != cluster.owner())
    with pytest.raises(Refusal, match="a token for any room"):
        bound.call("validateToken", token=cluster.token("bob"), room=room, action="enter")
    assert unbound.call("validateToken", token=cluster.token("bob"), room=room, action="enter")["wouldAllow"]
