"""Messages between nodes that exceed a link's size limit, such as the join reply of a large room."""

import pytest

from harness.simulation.nodes import Cluster, ClusterClient
from palaver.cluster.links import port as ports
from palaver.cluster.rooms import wire
from palaver.cluster.rooms.replica import replica_sender

LONGEST = 4000


@pytest.fixture
def cluster(monkeypatch: pytest.MonkeyPatch) -> Cluster:
    """Links that take a thousandth of what they do."""
    for module in (ports, replica_sender, wire):
        monkeypatch.setattr(module, "MAX_MESSAGE_BYTES", LONGEST)
    monkeypatch.setattr(wire, "PIECE_BYTES", LONGEST // 2)
    return Cluster("a", "b")


def enter(cluster: Cluster, name: str, identity: str) -> ClusterClient:
    client = cluster.connect_at(name)
    client.join(token=cluster.token(identity), attributes={"picture": identity * 100})
    return client


def test_join_reply_above_the_inter_node_message_limit_reaches_a_client_at_another_node(cluster: Cluster) -> None:
    for number in range(10):
        enter(cluster, "a", f"at a {number}")
    late = enter(cluster, "b", "late")
    assert len(late.call("roomInfo")["peers"]) == 11


def test_participant_record_above_the_inter_node_message_limit_survives_a_room_takeover(cluster: Cluster) -> None:
    first, *others = (enter(cluster, name, f"at {name}") for name in ("a", "b"))
    clients = [first, *others]
    first.call("createProducer", id="p", transport="t", kind="data", source="data")
    for client in clients:
        for number in range(60):
            client.call("createConsumer", producer="p", transport="r", id=f"{number:0100}")
    owner = cluster.owner()
    cluster.kill(owner)
    cluster.advance(0.5)
    (client,) = (each for each in clients if each.node.name != owner)
    assert client.call("closeConsumer", id=f"{59:0100}")["changed"] is True
