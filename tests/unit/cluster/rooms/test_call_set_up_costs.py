"""Counts of the Python work that the set-up of a peer-to-peer call costs the room's owner and its successor."""

import sys
from collections import Counter
from collections.abc import Iterator
from contextlib import contextmanager
from itertools import combinations
from typing import Any

import pytest

from harness.simulation.nodes import Cluster, ClusterClient
from harness.simulation.plane import SDP
from harness.simulation.webhook_cluster import WebhookCluster
from palaver.cluster.rooms import wire
from palaver.cluster.rooms.replica.snapshot import take_snapshot


@contextmanager
def counted_calls() -> Iterator[Counter[str]]:
    """Count the calls of Palaver's Python functions by their qualified names."""
    calls, previous = Counter[str](), sys.getprofile()

    def count(frame: Any, event: str, _: object) -> None:
        if event == "call" and frame.f_globals.get("__name__", "").startswith("palaver."):
            calls[frame.f_code.co_qualname] += 1

    sys.setprofile(count)
    try:
        yield calls
    finally:
        sys.setprofile(previous)


def join(cluster: Cluster, node: str, identity: str) -> ClusterClient:
    client = cluster.connect_at(node)
    client.join(token=cluster.token(identity), call="p2p")
    return client


def negotiation(one: ClusterClient, other: ClusterClient) -> Iterator[tuple[ClusterClient, bytes]]:
    """Yield the requests that connect two peers, each with its sender."""
    for sender, receiver, method, params in (
        (one, other, "sdpOffer", {"direction": "p2p", "sdp": SDP}),
        (other, one, "sdpAnswer", {"sdp": SDP}),
        (one, other, "iceCandidate", {"candidates": ["candidate:1"]}),
        (other, one, "iceCandidate", {"candidates": [], "end": True}),
    ):
        params |= {"transport": "p2p", "to": receiver.peer, "generation": 1}
        yield sender, sender._codec.encode({"jsonrpc": "2.0", "id": method, "method": method, "params": params})


def assert_replica_is_current(cluster: Cluster) -> None:
    room = cluster.nodes[cluster.owner()].plane.sessions.rooms["room"]
    ours, theirs = take_snapshot(room), cluster.nodes[cluster.successor()].router.replicas["room"].snapshot()
    assert (wire.encode(theirs.room), theirs.connections, theirs.seq) == (
        wire.encode(ours.room),
        ours.connections,
        ours.seq,
    )
    assert theirs.undelivered_events == room.undelivered_events.events


def test_call_of_four_is_replicated_once_for_each_join() -> None:
    cluster, people = WebhookCluster("a", "b"), []
    with counted_calls() as calls:
        for number in range(4):
            newcomer = join(cluster, "ab"[number % 2], f"person-{number}")
            for other in people:
                for sender, request in negotiation(newcomer, other):
                    sender.receive(request)
            people.append(newcomer)
            cluster.send(cluster.owner())
            cluster.advance(0.1)

    assert sum(len(person.take("transportAnswer")) for person in people) == 6
    assert (calls["ReplicaSender._replicate"], calls["participant_record"], calls["room_record"]) == (4, 4, 1)
    assert (calls["connection_record"], calls["Replica.put_peer_connection"], calls["MediaRights.of"]) == (0, 0, 4)
    assert_replica_is_current(cluster)


def test_negotiation_runs_no_python_from_its_first_offer_on() -> None:
    cluster = Cluster("a", "b")
    join(cluster, "a", "host")
    people = [join(cluster, cluster.owner(), name) for name in ("alice", "bob", "carol")]
    requests = [request for pair in combinations(people, 2) for request in negotiation(*pair)]
    frames: list[bytes] = []
    for person in people:  # a simulated client would decode its frames with Palaver's functions
        person.send_frame = lambda frame, droppable=False: frames.append(frame) or True
    with counted_calls() as calls:
        assert all(sender.fast_path.pass_on(request) for sender, request in requests)
    assert calls == {}
    cluster.advance(0.1)
    assert sum(b"transportIce" in frame for frame in frames) == 6
    assert_replica_is_current(cluster)


def test_successor_without_native_connections_has_the_same_replica(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    cluster = WebhookCluster("a", "b")
    host = join(cluster, "a", "host")
    successor = cluster.nodes[cluster.successor()].router
    receive = successor.received

    def decode_in_python(member: Any, messages: list[bytes]) -> None:
        for message in messages:
            if b"LinkCopy" in message:
                successor._dispatch(member, wire.decode(message))
            else:
                receive(member, [message])

    monkeypatch.setattr(successor, "received", decode_in_python)
    with counted_calls() as calls:
        for sender, request in negotiation(join(cluster, cluster.owner(), "alice"), host):
            sender.receive(request)
    assert (calls["connection_record"], calls["Replica.put_peer_connection"]) == (0, 1)
    assert_replica_is_current(cluster)


def test_connection_of_the_fast_path_continues_at_the_next_owner() -> None:
    cluster = Cluster("a", "b")
    join(cluster, "a", "host")
    alice, bob = (join(cluster, cluster.successor(), name) for name in ("alice", "bob"))
    (_, offer), (_, answer), *_ = negotiation(alice, bob)
    alice.receive(offer)
    cluster.kill(cluster.owner())
    cluster.advance(1.0)
    alice.receive(offer)
    bob.receive(answer)
    assert (len(bob.take("transportOffer")), len(alice.take("transportAnswer"))) == (1, 1)
