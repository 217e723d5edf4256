"""Kind of call of the rooms that open while a cluster's only media server is down."""

import pytest

from harness.simulation.nodes import MediaCluster
from palaver.protocol.errors import ProtocolError
from palaver.rooms.rule_values import PreparedRoomSettings
from palaver.signaling.stream_router import MEDIA_RESTART_SECONDS


class DedicatedMediaCluster(MediaCluster):
    without = ("a",)


def cluster_without_media(seconds: float) -> MediaCluster:
    cluster = DedicatedMediaCluster("a", "media")
    cluster.kill("media")
    cluster.advance(seconds)
    return cluster


def test_room_waits_for_a_restarting_media_server() -> None:
    cluster = cluster_without_media(10)
    assert cluster.enter("alice").call("roomInfo")["room"]["call"] == "node"
    with pytest.raises(ProtocolError, match="the media node is starting"):
        cluster.plane.streams.choose_node("room")
    cluster.start("media")
    cluster.advance(1)
    assert cluster.plane.streams.choose_node("room").node == "media"


def test_after_a_long_outage_only_rooms_with_participants_stay_peer_to_peer() -> None:
    cluster = cluster_without_media(MEDIA_RESTART_SECONDS + 1)
    plan = PreparedRoomSettings(wait_seconds=60)
    empty, occupied = (cluster.plane.prepared.open(name, plan, 60) for name in ("empty", "room"))
    cluster.enter("alice")
    cluster.start("media")
    cluster.advance(1)
    assert (empty.call, occupied.call) == ("node", "p2p")
