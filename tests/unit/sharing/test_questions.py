"""Who may list rooms is answered about every room of the cluster, through any node, and opens none by asking."""

from __future__ import annotations

import pytest

from harness.nodes import Cluster, ClusterClient
from harness.plane import Refusal
from harness.slow_media import PendingOffer
from palaver.rooms.rights import Claims
from palaver.signaling.ports import KeyRefreshPending


def lobby(cluster: Cluster, node: str, identity: str = "lobby") -> ClusterClient:
    """Somebody who is in no room and may list them."""
    return cluster.connect_at(node, bearer=cluster.token(identity, roomList=True))


def test_a_room_is_shown_alike_through_any_node(cluster: Cluster) -> None:
    alice = cluster.enter_at("a", "alice")
    alice.call("createProducer", id="cam", transport="t", kind="video", source="camera")
    seen = [lobby(cluster, node).call("roomInfo", room="room") for node in cluster.nodes]
    assert seen[0] == seen[1] == seen[2]
    assert [each["identity"] for each in seen[0]["peers"]] == ["alice"]
    assert [each["id"] for each in seen[0]["producers"]] == ["cam"]
    for node in cluster.nodes:
        again = lobby(cluster, node).call("roomInfo", room="room", ifVersion=seen[0]["version"])
        assert again == {"unchanged": True}


def test_who_is_in_a_room_may_ask_about_another(cluster: Cluster) -> None:
    for number in range(6):
        cluster.enter_at("a", "alice", f"room {number}")
    for node in cluster.nodes:
        client = cluster.enter_at(node, f"at {node}", "room 0", roomList=True)
        for number in range(1, 6):
            info = client.call("roomInfo", room=f"room {number}", fields=["counts"])
            assert info["counts"]["peers"] == 1


def test_who_may_not_list_rooms_learns_nothing(cluster: Cluster) -> None:
    cluster.enter_at("a", "alice")
    for node in cluster.nodes:
        with pytest.raises(Refusal, match="forbidden"):
            cluster.connect_at(node, bearer=cluster.token("bob")).call("roomInfo", room="room")


def test_asking_about_a_room_that_is_not_there_opens_none(cluster: Cluster) -> None:
    for node in cluster.nodes:
        with pytest.raises(Refusal, match="not_found"):
            lobby(cluster, node).call("roomInfo", room="nowhere")
        cluster.nodes[node].router.owner_requests.send_to_owner("nowhere either", b"", lambda owner, reply: None)
    cluster.advance(0.5)
    assert [len(node.router.ownership) for node in cluster.nodes.values()] == [0, 0, 0]


def test_who_wants_to_enter_meanwhile_does(cluster: Cluster) -> None:
    for number in range(6):
        asks = [lobby(cluster, node) for node in cluster.nodes]
        room = f"room {number}"
        enters = cluster.connect_at("b", bearer=cluster.token("alice"))
        message = {"jsonrpc": "2.0", "id": 1, "method": "roomInfo", "params": {"room": room}}
        for client in asks:
            client.node.plane.messages.received(client, client._codec.encode(message))
        enters.node.plane.messages.received(
            enters, enters._codec.encode({**message, "method": "join", "params": {"room": room}})
        )
        cluster.advance(1.0)
        assert enters.result(1)["resumed"] is False
        for client in asks:
            assert "result" in client.replies[1] or client.replies[1]["error"]["data"]["reason"] == "not_found"
    assert sum(len(node.router.ownership) for node in cluster.nodes.values()) == 6


def test_a_role_that_was_taken_away_is_known_through_any_node(cluster: Cluster) -> None:
    owner = cluster.enter_at("a", "alice", role="owner")
    bob = cluster.enter_at("a", "bob", role="moderator")
    owner.call("setRole", peer=bob.peer, role="participant")
    for node in cluster.nodes:
        client = cluster.connect_at(node, bearer=cluster.token("bob", role="moderator"))
        told = client.call("validateToken", action="admin", room="room")
        assert (told["valid"], told["wouldAllow"]) == (True, False)


def test_a_room_whose_node_does_not_answer_is_unavailable(cluster: Cluster) -> None:
    cluster.enter_at("a", "alice")
    owner = cluster.owner()
    asker = lobby(cluster, cluster.others(owner)[0])
    asker.request("roomInfo", room="room")
    cluster.network.stall(cluster.nodes[owner].member)
    request = asker.request("roomInfo", room="room")
    cluster.advance(2.5)
    with pytest.raises(Refusal, match="unavailable"):
        asker.result(request)


def test_a_far_room_is_asked_about_a_token_whose_key_has_to_be_read_first(cluster: Cluster) -> None:
    rooms = [f"room {number}" for number in range(6)]
    for room in rooms:
        cluster.enter_at("a", "alice", room)
    far = next(room for room in rooms if room not in cluster.nodes["b"].plane.sessions.rooms)
    lobby = cluster.connect_at("b", bearer=cluster.token("bob"))
    auth, verify = cluster.nodes["b"].plane.auth, cluster.nodes["b"].plane.verifier.verify
    readings = [PendingOffer()]

    def unknown_at_first(token: str) -> Claims:
        if readings:
            raise KeyRefreshPending(readings.pop())
        return verify(token)

    auth.verifier.verify = unknown_at_first  # type: ignore[method-assign]
    asked = lobby.request("validateToken", token=cluster.token("bob"), room=far, action="join")
    (work,) = cluster.spawned
    work.send(None)
    with pytest.raises(StopIteration):
        work.send(None)
    cluster.pump()
    assert lobby.result(asked)["wouldAllow"] is True
