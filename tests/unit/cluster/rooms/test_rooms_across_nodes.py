"""Rooms that span nodes: every node reaches every room, and each room ID has one owner."""

from typing import get_args

import msgspec
import pytest

from harness.processes.settings import node_settings
from harness.simulation.nodes import Cluster, DelayedCluster
from harness.simulation.plane import SDP, Refusal
from palaver.cluster.rooms import wire


def test_each_room_has_one_owner_and_rooms_spread_over_nodes(cluster: Cluster) -> None:
    for number in range(60):
        for node in ("a", "b", "c"):
            cluster.enter_at(node, f"user at {node}", f"room {number}")
    rooms = {name: len(node.plane.sessions.rooms) for name, node in cluster.nodes.items()}
    assert sum(rooms.values()) == 60
    assert min(rooms.values()) >= 10


def test_concurrent_first_joins_at_all_nodes_enter_one_room(cluster: Cluster) -> None:
    clients = [cluster.connect_at(node) for node in ("a", "b", "c") for _ in range(3)]
    for number, client in enumerate(clients):
        request = {"jsonrpc": "2.0", "id": 1, "method": "join"}
        params = {"room": "room", "token": cluster.token(f"user {number}")}
        client.node.plane.messages.received_together(client, [client._codec.encode(request | {"params": params})])
    cluster.advance(0.5)
    assert all(client.result(1)["resumed"] is False for client in clients)
    assert len(cluster.nodes[cluster.owner()].plane.sessions.rooms["room"].participants) == 9


def test_new_node_does_not_take_over_occupied_rooms(cluster: Cluster) -> None:
    alice = cluster.enter_at("a", "alice")
    before = cluster.owner()
    for name in ("d", "e", "f", "g"):
        cluster.start(name)
        cluster.advance(1.0)
        cluster.enter_at(name, f"somebody at {name}")
    assert cluster.owner() == before
    assert alice.closed is None
    assert len(alice.take("peerJoined")) == 4


def test_requests_pipelined_after_a_join_are_forwarded_with_it_to_the_room_owner(cluster: Cluster) -> None:
    alice, owner = cluster.enter_at("a", "alice"), cluster.owner()
    away = cluster.others(owner)[0]
    bob = cluster.connect_at(away, bearer=cluster.token("bob"))
    track = {"transport": "t", "kind": "audio", "source": "microphone"}
    join = {"jsonrpc": "2.0", "id": "j", "method": "join", "params": {"room": "room"}}
    create = {"jsonrpc": "2.0", "id": "p", "method": "createProducer", "params": track}
    bob.receive(bob._codec.encode(join), bob._codec.encode(create))
    assert set(bob.replies) == {"j", "p"}
    batch = cluster.connect_at(away)
    auth = {"jsonrpc": "2.0", "id": "a", "method": "auth", "params": {"token": cluster.token("carol")}}
    batch.receive(batch._codec.encode([auth, join, create]))
    assert set(batch.replies) == {"a", "j", "p"}
    assert [each["event"] for each in alice.take()] == ["peerJoined", "producerAdded"] * 2


def test_session_id_is_unchanged_when_a_client_is_proxied_to_the_room_owner(cluster: Cluster) -> None:
    for node in cluster.nodes:
        client = cluster.connect_at(node)
        known = client.call("auth", token=cluster.token(f"user at {node}"))["session"]
        assert client.join()["session"]["id"] == known


@pytest.mark.parametrize("one_way", [False, True], ids=["both ways", "one way"])
def test_clients_are_routed_through_a_third_node_around_a_broken_link(cluster: Cluster, one_way: bool) -> None:
    alice, owner = cluster.enter_at("a", "alice"), cluster.owner()
    between, cut_off = cluster.others(owner)
    bob, carol = cluster.enter_at(between, "bob"), cluster.enter_at(cut_off, "carol")
    ends = cluster.nodes[owner].member, cluster.nodes[cut_off].member
    cluster.network.cut(*ends, one_way=one_way)
    request = carol.request("createProducer", id="cam", transport="t", kind="video", source="camera")
    cluster.advance(5.0)
    assert carol.result(request)["id"] == "cam"
    assert cluster.owner() == owner, "nobody takes a room whose owner others reach"
    assert (alice.closed, bob.closed, carol.closed) == (None, None, None)
    dave = cluster.enter_at(cut_off, "dave")
    assert {each["identity"] for each in dave.call("roomInfo")["peers"]} == {"alice", "bob", "carol", "dave"}
    cluster.network.heal(*ends)
    cluster.advance(2.0)
    assert dave.closed is None, "the direct link takes over without a break"
    dave.call("createProducer", transport="t", kind="audio", source="microphone")
    assert len(bob.take("producerAdded")) == 2


def test_room_whose_owner_is_three_hops_away_is_unavailable_but_not_taken_over() -> None:
    """Each of four reaches its neighbours alone, so that between the ends there are two."""
    cluster = Cluster("a", "b", "c", "d")
    cluster.enter_at("a", "alice")
    owner = cluster.owner()
    near, between, far = (name for name in cluster.nodes if name != owner)
    cluster.enter_at(near, "bob")
    cluster.enter_at(between, "carol")
    for one, other in ((owner, between), (owner, far), (near, far)):
        cluster.network.cut(cluster.nodes[one].member, cluster.nodes[other].member)
    cluster.advance(3.0)
    client = cluster.connect_at(far)
    request = client.request("join", room="room", token=cluster.token("dave"))
    cluster.advance(3.1)
    with pytest.raises(Refusal, match="unavailable") as refused:
        client.result(request)
    assert refused.value.data["afterMs"] > 0
    assert client.closed is None
    cluster.network.heal(cluster.nodes[near].member, cluster.nodes[far].member)
    cluster.advance(3.0)
    assert len(client.join(token=cluster.token("dave"))["peers"]) >= 1


def test_backpressure_of_a_slow_remote_client_reaches_the_room_owner(cluster: Cluster) -> None:
    alice, owner = cluster.enter_at("a", "alice"), cluster.owner()
    bob = cluster.enter_at(cluster.others(owner)[0], "bob")
    offer = {"transport": "p", "direction": "p2p", "to": bob.peer, "sdp": SDP}
    bob.is_slow = True
    alice.call("sdpOffer", generation=1, **offer)
    with pytest.raises(Refusal, match="rate_limited"):
        alice.call("sdpOffer", generation=2, **offer)
    bob.is_slow = False
    cluster.advance(0.1)
    alice.call("sdpOffer", generation=2, **offer)
    assert len(bob.take("transportOffer")) == 2


def test_closed_room_leaves_no_ownership_or_replica(cluster: Cluster) -> None:
    for number in range(5):
        for node in ("a", "b", "c"):
            client = cluster.enter_at(node, f"user {number}")
            client.call("leave")
            cluster.advance(0.1)
    assert all(node.plane.sessions.rooms == {} for node in cluster.nodes.values())
    assert all(node.router.ownership._owned_terms == {} for node in cluster.nodes.values())
    assert all(len(node.router.replicas) == 0 for node in cluster.nodes.values())


def test_epoch_of_a_reopened_room_increases_after_the_previous_owner_is_lost(cluster: Cluster) -> None:
    epochs = []
    for is_back in (True, False, False):
        client = cluster.connect_at(cluster.others()[0])
        epochs.append(client.join(token=cluster.token("alice"))["room"]["epoch"])
        owner = cluster.owner()
        client.call("leave")
        cluster.advance(1.0)
        cluster.kill(owner)
        if is_back:  # it has started later than the others, which have heard of none of its rooms
            cluster.start(owner)
        cluster.advance(1.0)
    assert epochs == sorted(set(epochs))


def test_partition_policy_refuse_rejects_joins_in_the_minority_while_the_majority_serves_them() -> None:
    cluster = Cluster("a", "b", "c", "d", "e", settings=node_settings(rooms={"partition": "refuse"}))
    clients = {name: cluster.enter_at(name, f"user at {name}") for name in cluster.nodes}
    owner = cluster.owner()
    cut_off = [owner, cluster.others(owner, cluster.successor())[0]]
    sides = [cut_off, cluster.others(*cut_off)]
    cluster.partition(*sides)
    cluster.advance(2.0)
    assert all(clients[name].closed for name in cut_off)
    cluster.advance(0.5)
    assert cluster.owner() in sides[1]
    stranded = cluster.connect_at(owner, bearer=cluster.token("somebody"))
    with pytest.raises(Refusal, match="unavailable"):
        stranded.join()
    resumed = cluster.connect_at(sides[1][0], bearer=cluster.token(f"user at {sides[1][0]}"))
    assert resumed.resume(clients[sides[1][0]])["resumed"]
    cluster.heal_partition()
    cluster.advance(2.5)
    back = cluster.connect_at(owner, bearer=cluster.token(f"user at {owner}"))
    assert back.resume(clients[owner])["resumed"]
    assert all(node.router.replicas.rooms_of(node.member) == [] for node in cluster.nodes.values())


def test_room_router_has_a_handler_for_every_inter_node_message() -> None:
    assert set(Cluster("a").nodes["a"].router._handlers) == set(get_args(wire.AnyMessage))


def test_batch_joining_rooms_of_two_owners_is_not_forwarded_in_a_loop() -> None:
    cluster = DelayedCluster("a", "b")
    at: dict[str, str] = {}
    for room in map(str, range(12)):
        owner = cluster.connect_at("a")
        owner.request("join", room=room, token=cluster.token("owner", role="owner"))
        owner.request("lockRoom")
        cluster.advance(0.3)
        at |= {name: room for name, node in cluster.nodes.items() if node.router.ownership.owns(room)}
    bob = cluster.connect_at("a", bearer=cluster.token("bob"))
    asked = [{"jsonrpc": "2.0", "id": name, "method": "join", "params": {"room": at[name]}} for name in "ba"]
    bob.receive(msgspec.json.encode(asked))
    cluster.advance(0.3)
    reasons = {id: reply["error"]["data"]["reason"] for id, reply in bob.replies.items()}
    assert reasons == {"b": "room_locked", "a": "unavailable"}
    alone = bob.request("join", room=at["a"])
    cluster.advance(0.3)
    with pytest.raises(Refusal, match="room_locked"):
        bob.result(alone)


@pytest.mark.parametrize("is_silent", [True, False])
def test_successor_that_a_client_has_left_is_replaced_only_if_it_is_silent(cluster: Cluster, is_silent: bool) -> None:
    cluster.enter_at("a", "host")
    cluster.advance(0.5)
    owner, successor = cluster.owner(), cluster.successor()
    (third,) = cluster.others(owner, successor)
    guest = cluster.enter_at(successor, "guest")
    if is_silent:
        cluster.stop(successor)

    back = cluster.connect_at(third, bearer=cluster.token("guest"))
    request = back.request("join", room="room", resume={"ticket": guest.ticket, "lastSeq": 0})
    cluster.advance(0.2)  # far less than the timeout of a link
    reply = back.result(request)
    assert reply["resumed"]
    assert cluster.successor() == (third if is_silent else successor)

    cluster.kill(owner)
    if is_silent:
        cluster.resume(successor)  # with its outdated replica
    cluster.advance(5)
    last = cluster.connect_at(third, bearer=cluster.token("guest"))
    assert last.call("join", room="room", resume={"ticket": reply["session"]["ticket"], "lastSeq": 0})["resumed"]
