"""Replies that wait for the successor's acknowledgement: clients notice only the delay."""

from __future__ import annotations

import json
from typing import Any

import pytest

from harness import memory_links
from harness.nodes import Cluster, ClusterClient, DelayedCluster


@pytest.fixture
def cluster() -> Cluster:
    return DelayedCluster("a", "b")


def request(id: str, method: str, **params: Any) -> dict[str, Any]:
    return {"jsonrpc": "2.0", "id": id, "method": method, "params": params}


@pytest.mark.parametrize("last", ["leave", "disconnect"])
def test_client_that_leaves_immediately_still_gets_a_reply_that_waits_for_replication(
    cluster: Cluster, last: str
) -> None:
    bob, owner = cluster.enter_at("a", "bob"), cluster.enter_at("a", "owner", role="owner")
    kick, go = request("kick", "kickUser", peer=bob.peer), request("go", last)
    owner.receive(json.dumps(kick).encode(), json.dumps(go).encode())
    cluster.advance(0.2)
    assert bob.closed is not None
    assert owner.replies["kick"]["result"]["kicked"] is True


def test_json_rpc_batch_does_not_let_events_overtake_a_join_reply_that_waits_for_replication(cluster: Cluster) -> None:
    alice, bob = cluster.enter_at("a", "alice"), cluster.connect_at("a")
    bob.receive(json.dumps(request("join", "join", room="room", token=cluster.token("bob"))).encode())
    alice.call("updatePeer", name="Alice")
    bob.receive(json.dumps([request("beat", "heartbeat", t=1)]).encode())
    cluster.advance(0.2)
    first, *others = [each for each in map(json.loads, bob.raw) if isinstance(each, dict)]
    assert first["id"] == "join"
    assert [each["method"] for each in others] == ["peerUpdated"]


def test_repeated_join_returns_a_snapshot_consistent_with_later_events(cluster: Cluster) -> None:
    alice, bob = cluster.enter_at("a", "alice"), cluster.enter_at("a", "bob")
    bob.receive(json.dumps(request("again", "join", room="room")).encode())
    alice.call("updatePeer", name="Alice")
    cluster.advance(0.2)
    *_, reply, event = map(json.loads, bob.raw)
    assert reply["id"] == "again"
    assert event["params"]["prev"] == reply["result"]["seq"]


def test_client_kicked_before_its_join_reply_receives_no_room_data(cluster: Cluster) -> None:
    owner, bob = cluster.enter_at("a", "owner", role="owner"), cluster.connect_at("a")
    bob.receive(json.dumps(request("join", "join", room="room", token=cluster.token("bob"))).encode())
    owner.receive(json.dumps(request("kick", "kickUser", identity="bob")).encode())
    cluster.advance(0.2)
    assert bob.raw == []
    assert bob.closed is not None
    assert bob.closed[0] == 4502


class Workers(Cluster):
    workers = ("a", "b")


def join_beside_a_stalled_successor(cluster: Cluster) -> tuple[ClusterClient, int]:
    """Return a client at the room's owner and the id of its join, of which the successor has read nothing."""
    cluster.network.stall(cluster.nodes[cluster.successor()].member)
    client = cluster.connect_at(cluster.owner())
    return client, client.request("join", room="room", token=cluster.token("bob", role="owner"))


def test_join_does_not_wait_for_a_replica_on_the_same_machine_and_survives_the_owners_crash() -> None:
    cluster = Workers("a", "b")
    cluster.enter_at("a", "alice")
    successor = cluster.nodes[cluster.successor()]
    bob, join = join_beside_a_stalled_successor(cluster)
    peer = bob.result(join)["you"]["peer"]
    cluster.kill(cluster.owner())
    cluster.network.resume(successor.member)
    cluster.advance(0.5)
    assert peer in successor.plane.sessions.rooms["room"].participants


def test_lock_room_reply_waits_for_replication_even_to_a_node_on_the_same_machine() -> None:
    cluster = Workers("a", "b")
    cluster.enter_at("a", "alice")
    bob, _ = join_beside_a_stalled_successor(cluster)
    lock = bob.request("lockRoom")
    assert lock not in bob.replies
    cluster.network.resume(cluster.nodes[cluster.successor()].member)
    cluster.pump()
    assert "result" in bob.replies[lock]


def test_join_reply_waits_until_the_join_is_written_to_the_socket_of_a_same_machine_replica(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    cluster = Workers("a", "b")
    cluster.enter_at("a", "alice")
    owner = cluster.nodes[cluster.owner()]
    with monkeypatch.context() as patch:
        patch.setattr(memory_links, "SYSTEM_BYTES", 0)
        bob, join = join_beside_a_stalled_successor(cluster)
        assert [message.method for message in owner.plane.messages._callers[bob.id].pending] == ["join"]
    successor = cluster.nodes[cluster.successor()].member
    cluster.network.resume(successor)
    owner.router.links.flush(successor)
    cluster.pump()
    assert "result" in bob.replies[join]


def test_join_reply_waits_for_the_acknowledgement_of_a_replica_on_another_machine() -> None:
    cluster = Workers("a", "b", "c")
    cluster.enter_at("a", "alice")
    bob, join = join_beside_a_stalled_successor(cluster)
    assert join not in bob.replies
