"""Requests that arrive before a node has joined its cluster are buffered, up to a limit."""

import pytest

from harness.simulation.nodes import Cluster
from harness.simulation.plane import Client, Stage
from palaver.cluster.rooms.clients.proxies import MAX_BUFFERED_BYTES
from palaver.cluster.rooms.router import DeferredRoomRouter
from palaver.signaling.ports import ForwardedClient


@pytest.mark.parametrize("home", ["a", "b"])
def test_requests_buffered_until_a_starting_node_has_joined_its_cluster_are_all_answered(home: str) -> None:
    """At the node that decides the room, and at the other."""
    cluster = Cluster("a", "b")
    node = cluster.nodes[home]
    node.forwarding.router = None
    client = cluster.connect_at(home)
    requests = [
        client.request("join", room="room", token=cluster.token("alice")),
        client.request("createProducer", id="mic", transport="t", kind="audio", source="microphone"),
        client.request("heartbeat", t=1),
    ]
    assert not client.replies
    node.forwarding.start(node.router, node.plane.messages)
    cluster.advance(0.1)
    joined, producer, beat = map(client.result, requests)
    assert (joined["you"]["identity"], producer["id"], beat["t"]) == ("alice", "mic", 1)


def test_client_that_overflows_the_request_buffer_of_a_starting_node_is_disconnected() -> None:
    client, early = Client(Stage(), 1, None, False), DeferredRoomRouter()
    early.forward(ForwardedClient(client, "room", "session", None, [b"join"]))
    message = b" " * (MAX_BUFFERED_BYTES // 16)
    early.received_together(client, [message] * 16)
    assert client.closed is None
    early.received_together(client, [b" "])
    assert client.closed is not None
    assert client.closed[0] == 4013
