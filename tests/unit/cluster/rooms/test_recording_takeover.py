"""Recordings of rooms whose owner freezes and wakes up: only a real end is announced, and an end is final."""

from collections.abc import Callable
from types import SimpleNamespace
from typing import Any, cast
from unittest.mock import AsyncMock

import pytest

from harness.histories.takeover import drain
from harness.simulation.nodes import Cluster, ClusterClient
from palaver.features.recording.feature import Recordings
from palaver.features.recording.state import RecordingState, recorders_of, requested_id
from palaver.recording.capacity import NodeUsage
from palaver.recording.recorders import RecorderManager
from palaver.recording.recording_watch import RecordingWatch
from palaver.rooms.room import Room
from palaver.settings import LiveSettings, RecordingSettings
from palaver.signaling.administration import OPERATOR

RECORDING = "monday"


class RecordedCall:
    """Room with alice and a recorder, who are both connected to the room's first owner."""

    def __init__(self, cluster: Cluster) -> None:
        self.cluster = cluster
        self.first_owner = next(name for name, node in cluster.nodes.items() if node.router.ownership.is_first("room"))
        self.alice = cluster.enter_at(self.first_owner, "alice")
        self.room.part(RecordingState).request(RECORDING)
        self.recorder = cluster.enter_at(self.first_owner, RECORDING, hidden=True, recorder=True)
        cluster.advance(0.1)

    @property
    def room(self) -> Room:
        return self.cluster.nodes[self.cluster.owner()].plane.sessions.rooms["room"]

    def resume_alice(self, node: str) -> ClusterClient:
        client = self.cluster.connect_at(node, bearer=self.cluster.token("alice"))
        client.resume(self.alice)
        self.alice = client
        return client

    def stop_recording(self) -> None:
        plane = self.cluster.nodes[self.cluster.owner()].plane
        assert plane.sessions.features.get(Recordings).controller.stop(self.room, OPERATOR)
        plane.sessions.deliver_all()


@pytest.fixture
def call(cluster: Cluster) -> RecordedCall:
    return RecordedCall(cluster)


def hand_over(cluster: Cluster) -> None:
    drain(cluster, cluster.owner())


def undrain_all_other_nodes(cluster: Cluster) -> None:
    """Drain all nodes except the owner, which leaves the room without a successor, and end their drains."""
    others = [cluster.nodes[name].router.roster for name in cluster.others(cluster.owner())]
    for roster in others:
        roster.set_status(weight=0)
    cluster.advance(0.5)
    for roster in others:
        roster.set_status(weight=1)


@pytest.mark.parametrize("change", [undrain_all_other_nodes, hand_over], ids=["new successor", "new owner"])
def test_recording_continues_when_the_room_owner_stalls_right_after_a_planned_cluster_change(
    cluster: Cluster, call: RecordedCall, change: Callable[[Cluster], None]
) -> None:
    change(cluster)
    cluster.pump()
    frozen = cluster.owner()
    cluster.stop(frozen)
    cluster.advance(3.0)
    alice = call.resume_alice(cluster.others()[0])
    assert recorders_of(call.room)
    cluster.resume(frozen)
    cluster.advance(3.0)
    assert (requested_id(call.room), bool(recorders_of(call.room))) == (RECORDING, True)
    assert alice.take("recordingEnded", "recordingStarted") == []


def test_new_successor_node_counts_as_replica_holder_only_once_the_replica_is_sent(
    cluster: Cluster, call: RecordedCall
) -> None:
    sender = cluster.nodes[call.first_owner].router.replica_sender
    members = cluster.nodes[call.first_owner].router.roster.members
    (other,) = members - {sender.holder("room")}
    sender.begin(call.room, other)
    assert (sender.successor("room"), sender.holder("room")) == (other, None)
    sender.send_changes()
    assert sender.holder("room") == other


@pytest.mark.parametrize("is_vacant", [False, True], ids=["new owner keeps the room", "woken owner keeps the room"])
def test_recording_stopped_while_the_former_room_owner_was_stalled_is_not_restarted(
    cluster: Cluster, call: RecordedCall, is_vacant: bool
) -> None:
    cluster.stop(call.first_owner)
    cluster.advance(3.0)
    if not is_vacant:
        call.resume_alice(cluster.owner())
    call.stop_recording()
    cluster.resume(call.first_owner)
    cluster.advance(3.0)
    assert (cluster.owner() == call.first_owner) is is_vacant
    assert (requested_id(call.room), recorders_of(call.room)) == ("", set())


def test_room_owner_waking_from_a_stall_ends_no_recording_before_it_learns_the_current_owner(
    cluster: Cluster, call: RecordedCall
) -> None:
    """The stale room has no recorder, and the woken node has no `recording.folder` to start one."""
    call.recorder.call("leave")
    cluster.advance(0.1)
    node, stale_room = cluster.nodes[call.first_owner], call.room
    gateway = SimpleNamespace(table=SimpleNamespace(may_read=node.router.may_read))
    manager = RecorderManager(
        LiveSettings(cluster.settings), node.plane.sessions, cast(Any, gateway), lambda: False, AsyncMock()
    )
    call.alice.take()
    cluster.stop(call.first_owner)
    cluster.advance(3.0)
    cluster.enter_at(cluster.owner(), RECORDING, hidden=True, recorder=True)
    manager._update_recorders()  # the node's timer fires before it reads from its links
    assert requested_id(stale_room) == RECORDING
    cluster.resume(call.first_owner)
    cluster.advance(3.0)
    assert call.alice.take("recordingEnded") == []


def test_recording_that_moves_to_a_node_without_capacity_waits_and_reports_its_problem(
    cluster: Cluster, call: RecordedCall
) -> None:
    call.recorder.call("leave")
    hand_over(cluster)
    cluster.advance(0.5)
    assert cluster.owner() != call.first_owner
    sessions = cluster.nodes[cluster.owner()].plane.sessions
    settings = SimpleNamespace(recording=RecordingSettings(folder="recordings"))
    gateway = SimpleNamespace(table=SimpleNamespace(may_read=None))
    manager = RecorderManager(cast(Any, settings), sessions, cast(Any, gateway), lambda: False, AsyncMock())
    manager.usage = NodeUsage(available_bytes=0)
    for _ in range(3):
        manager._update_recorders()
    assert requested_id(call.room) == RECORDING
    assert (
        call.room.part(RecordingState).problem
        == "the recording waits, because the node has no memory for another recorder"
    )


def test_recorder_of_an_earlier_recording_does_not_set_the_end_reason(cluster: Cluster, call: RecordedCall) -> None:
    stale = cluster.enter_at(call.first_owner, "sunday", hidden=True, recorder=True)
    stale.call("stopRecording", reason="the disk is full")
    stale.call("leave")
    call.stop_recording()
    cluster.pump()
    assert [event.get("reason", "") for event in call.alice.take("recordingEnded")] == [""]


@pytest.mark.parametrize("binary", [False, True])
def test_forwarded_moderator_is_told_of_a_problem_and_keeps_its_events_through_a_takeover(binary: bool) -> None:
    """The application's own recorder reports the problem, so the next owner knows of no end before the next report."""
    cluster = Cluster("a", "b", "c")
    cluster.enter_at("a", "ada")
    owner, successor = cluster.owner(), cluster.successor()
    (home,) = cluster.nodes.keys() - {owner, successor}
    moderator = cluster.enter_at(home, "mona", role="owner", binary=binary)
    cluster.enter_at(home, "recorder", recorder=True).call("reportRecording", problem="the disk is full")

    def announced_by(node: str) -> list[str]:
        RecordingWatch(cluster.nodes[node].plane.sessions, AsyncMock()).check({}, {})
        cluster.advance(0.5)
        return [event["problem"] for event in moderator.take("recordingProblem")]

    assert announced_by(owner) == ["the disk is full"]
    cluster.kill(owner)
    cluster.advance(1.0)
    assert announced_by(successor) == []
    assert moderator.call("roomInfo")["room"]["recorded"]
