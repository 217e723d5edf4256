"""Content of LiveKit's webhooks in a simulated cluster: counts, reasons, and events that a room's next owner sends."""

import pytest
from google.protobuf.json_format import Parse
from livekit.protocol.models import DisconnectReason, RoomEndReason
from livekit.protocol.webhook import WebhookEvent

from harness.simulation.nodes import MediaCluster
from harness.simulation.simulated_calls import SimulatedMeeting
from harness.simulation.webhook_cluster import WebhookCluster
from palaver.cluster.rooms.media.media_nodes import RESTART_GRACE_SECONDS
from palaver.doors.livekit.webhooks import livekit_events
from palaver.signaling.administration import OPERATOR


class LiveKitCluster(WebhookCluster, MediaCluster):
    without = ("a", "b")
    livekit_nodes = ("a", "b")

    def webhooks_at(self, node: str, event: str) -> list[WebhookEvent]:
        """Return a node's pending webhooks whose names begin with `event`."""
        parsed = [Parse(body, WebhookEvent()) for record in self.waiting(node) for body in livekit_events(record.body)]
        return [webhook for webhook in parsed if webhook.event.startswith(event)]


@pytest.mark.parametrize(("nodes", "counts"), [(("a", "b"), [1, 2, 3, 2]), (("b",), [2, 2, 2, 2])])
def test_livekit_webhooks_count_the_participants_after_a_takeover(nodes: tuple[str, ...], counts: list[int]) -> None:
    """A node with Palaver's format stores no counts."""
    cluster = type("Mixed", (LiveKitCluster,), {"livekit_nodes": nodes})("a", "b")
    cluster.enter_at("a", "alice")
    cluster.enter_at("b", "bob")
    cluster.enter_at("b", "carol").call("leave")
    cluster.advance(0.5)
    assert cluster.owner() == "a"
    cluster.kill("a")
    cluster.advance(3.0)
    assert [webhook.room.num_participants for webhook in cluster.webhooks_at("b", "participant")] == counts


@pytest.mark.parametrize(
    ("fault", "after_rejoin", "after_leave"),
    [
        ("connected", "DUPLICATE_IDENTITY", "CLIENT_INITIATED"),
        ("closed", "DUPLICATE_IDENTITY", "CLIENT_INITIATED"),
        ("failed", "MEDIA_FAILURE", "MEDIA_FAILURE"),
        ("kill", "MIGRATION", "MEDIA_FAILURE"),
        ("kill and takeover", "MIGRATION", "MEDIA_FAILURE"),
        ("kill and recovery", "DUPLICATE_IDENTITY", "CLIENT_INITIATED"),
    ],
)
def test_livekit_disconnect_reason_names_a_loss_of_media(fault: str, after_rejoin: str, after_leave: str) -> None:
    names = ("a", "b", "media", "spare")
    cluster = type("Uniform", (LiveKitCluster,), {"livekit_nodes": names})(*names)
    meeting = SimulatedMeeting(cluster)
    meeting.join("alice", "a")
    bob = meeting.join("bob", "b")
    meeting.run(0.5)
    plane = cluster.nodes["a"].plane
    room = plane.sessions.rooms["room"]
    if fault.startswith("kill"):
        cluster.kill(room.media.media_node)
        (meeting.run if "recovery" in fault else cluster.advance)(3.0)
    else:
        for participant in room.participants.values():
            for transport in participant.transports:
                plane.media_reports.transport_state(room.media.handle(participant, transport), fault)
    if "takeover" in fault:
        cluster.kill("a")
        cluster.advance(3.0)
    bob.client.call("leave")
    cluster.enter_at("b", "alice")
    left = cluster.webhooks_at(cluster.owner(), "participant_left")
    reasons = [DisconnectReason.Name(webhook.participant.disconnect_reason) for webhook in left]
    assert reasons == [after_leave, after_rejoin]
    assert [webhook.room.num_participants for webhook in left] == [1, 1], "a rejoin does not empty the room"


@pytest.mark.parametrize("returns", [False, True])
def test_livekit_disconnect_reason_names_the_loss_of_the_last_media_node_before_clients_are_notified(
    returns: bool,
) -> None:
    """An encoder notices the closed port of the media node by itself, and leaves while the cluster waits for a restart."""
    names = ("a", "b", "media")
    cluster = type("Uniform", (LiveKitCluster,), {"livekit_nodes": names})(*names)
    meeting = SimulatedMeeting(cluster)
    meeting.join("alice", "a")
    bob = meeting.join("bob", "b")
    listener = cluster.enter_at("b", "carol")
    meeting.run(0.5)
    cluster.kill("media")
    cluster.advance(RESTART_GRACE_SECONDS / 2)
    if returns:
        cluster.start("media")
        meeting.run(2 * RESTART_GRACE_SECONDS)
    bob.client.call("leave")
    cluster.enter_at("b", "alice")
    listener.call("leave")
    left = cluster.webhooks_at(cluster.owner(), "participant_left")
    reasons = [DisconnectReason.Name(webhook.participant.disconnect_reason) for webhook in left]
    with_media = ["CLIENT_INITIATED", "DUPLICATE_IDENTITY"] if returns else ["MEDIA_FAILURE", "MIGRATION"]
    assert reasons == [*with_media, "CLIENT_INITIATED"]


def test_livekit_webhook_tells_a_deleted_room_from_an_idle_one() -> None:
    cluster = LiveKitCluster("a")
    plane = cluster.nodes["a"].plane
    cluster.enter_at("a", "alice").call("leave")
    cluster.advance(cluster.settings.rooms.empty_seconds + 1)
    cluster.enter_at("a", "alice")
    plane.sessions.rooms["room"].decide({("option", "", "maxPeers"): 2**40}, "", by=None)  # too large for LiveKit
    plane.administration.close_room(plane.sessions.rooms["room"], OPERATOR)
    cluster.advance(0.1)
    reasons = [RoomEndReason.Name(webhook.room_end_reason) for webhook in cluster.webhooks_at("a", "room_finished")]
    assert reasons == ["ROOM_END_IDLE_TIMEOUT", "ROOM_END_API_DELETE"]
