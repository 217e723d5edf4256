"""Events that a lost owner had not delivered to every receiver are delivered by the room's successor."""

from harness.simulation.nodes import ClusterClient
from harness.simulation.webhook_cluster import WebhookCluster


def two() -> tuple[WebhookCluster, str, str, ClusterClient]:
    """The owner of a room with somebody in it, and the other node with a moderator."""
    cluster = WebhookCluster("a", "b")
    cluster.enter_at("a", "alice")
    cluster.advance(0.1)
    owner, other = cluster.owner(), cluster.successor()
    return cluster, owner, other, cluster.enter_at(other, "mo", role="owner")


def test_delivered_webhook_events_are_dropped_by_the_room_owner_and_its_replica() -> None:
    cluster, owner, other, mo = two()
    mo.call("lockRoom")
    copy = cluster.nodes[other].router.replicas["room"]
    assert len(copy.undelivered_events) == len(cluster.waiting(owner)) == 4
    cluster.send(owner)
    cluster.advance(0.1)
    assert copy.undelivered_events == {}
    assert cluster.nodes[owner].plane.sessions.rooms["room"].undelivered_events.events == {}


def test_draining_node_keeps_its_queued_webhook_events_after_a_room_handover() -> None:
    cluster, owner, other, mo = two()
    mo.call("lockRoom")
    assert cluster.nodes[owner].router.rooms.hand_over("room")
    cluster.advance(1.0)
    assert cluster.waiting(other) == []
    assert len(cluster.waiting(owner)) == 4
