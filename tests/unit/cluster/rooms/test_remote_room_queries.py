"""Room queries work for every room through any node, and never open a room."""

import pytest

from harness.simulation.nodes import Cluster, ClusterClient
from harness.simulation.plane import Refusal
from harness.simulation.slow_media import PendingOffer
from palaver.rooms.rights import Claims
from palaver.signaling.ports import KeyRefreshPending


def lobby(cluster: Cluster, node: str, identity: str = "lobby") -> ClusterClient:
    """Somebody who is in no room and may list them."""
    return cluster.connect_at(node, bearer=cluster.token(identity, roomList=True))


def test_room_info_is_identical_through_every_node(cluster: Cluster) -> None:
    alice = cluster.enter_at("a", "alice")
    alice.call("createProducer", id="cam", transport="t", kind="video", source="camera")
    seen = [lobby(cluster, node).call("roomInfo", room="room") for node in cluster.nodes]
    assert seen[0] == seen[1] == seen[2]
    assert [each["identity"] for each in seen[0]["peers"]] == ["alice"]
    assert [each["id"] for each in seen[0]["producers"]] == ["cam"]
    for node in cluster.nodes:
        again = lobby(cluster, node).call("roomInfo", room="room", ifVersion=seen[0]["version"])
        assert again == {"unchanged": True}


def test_participant_with_room_list_grant_can_query_another_room(cluster: Cluster) -> None:
    for number in range(6):
        cluster.enter_at("a", "alice", f"room {number}")
    for node in cluster.nodes:
        client = cluster.enter_at(node, f"at {node}", "room 0", roomList=True)
        for number in range(1, 6):
            info = client.call("roomInfo", room=f"room {number}", fields=["counts"])
            assert info["counts"]["peers"] == 1


def test_room_info_without_room_list_grant_is_forbidden_at_every_node(cluster: Cluster) -> None:
    cluster.enter_at("a", "alice")
    for node in cluster.nodes:
        with pytest.raises(Refusal, match="forbidden"):
            cluster.connect_at(node, bearer=cluster.token("bob")).call("roomInfo", room="room")


def test_query_for_an_unknown_room_does_not_open_the_room(cluster: Cluster) -> None:
    for node in cluster.nodes:
        with pytest.raises(Refusal, match="not_found"):
            lobby(cluster, node).call("roomInfo", room="nowhere")
        cluster.nodes[node].router.owner_requests.send_to_owner("nowhere either", b"", lambda owner, reply: None)
    cluster.advance(0.5)
    assert [len(node.router.ownership) for node in cluster.nodes.values()] == [0, 0, 0]


def test_join_succeeds_during_concurrent_queries_for_an_unopened_room(cluster: Cluster) -> None:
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


def test_validate_token_reflects_a_demotion_at_every_node(cluster: Cluster) -> None:
    owner = cluster.enter_at("a", "alice", role="owner")
    bob = cluster.enter_at("a", "bob", role="moderator")
    owner.call("setRole", peer=bob.peer, role="participant")
    for node in cluster.nodes:
        client = cluster.connect_at(node, bearer=cluster.token("bob", role="moderator"))
        told = client.call("validateToken", action="admin", room="room")
        assert (told["valid"], told["wouldAllow"]) == (True, False)


def test_room_info_query_to_a_stalled_room_owner_fails_as_unavailable(cluster: Cluster) -> None:
    cluster.enter_at("a", "alice")
    owner = cluster.owner()
    asker = lobby(cluster, cluster.others(owner)[0])
    asker.request("roomInfo", room="room")
    cluster.network.stall(cluster.nodes[owner].member)
    request = asker.request("roomInfo", room="room")
    cluster.advance(2.5)
    with pytest.raises(Refusal, match="unavailable"):
        asker.result(request)


def test_validate_token_for_a_room_on_another_node_waits_for_the_jwks_fetch(cluster: Cluster) -> None:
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
