"""Media while the event loop of a node stalls and its engine keeps forwarding."""

import pytest

from harness.processes.settings import node_settings
from harness.simulation.nodes import MediaCluster, WaitingClient
from harness.simulation.simulated_calls import SimulatedMeeting
from harness.suite.suites import seeds
from palaver.cluster.links.port import MAX_STALL_SECONDS, SILENCE_SECONDS
from palaver.cluster.rooms.media.hosted_media import OWNERLESS_SECONDS
from palaver.cluster.rooms.roster import STALL_SECONDS
from palaver.signaling.ports import SfuTransportId


class Regions(MediaCluster):
    """Cluster with one node in each region, so that each participant's media use its home."""

    client = WaitingClient
    delay = (0.001, 0.004)


class Meeting(SimulatedMeeting):
    """Call in a room of node "a", with one participant for each letter of `homes`."""

    def __init__(self, nodes: str, homes: str, seed: int = 1) -> None:
        settings = node_settings(cluster={"link_timeout_seconds": SILENCE_SECONDS})
        super().__init__(Regions(*nodes, seed=seed, settings=settings, locations={name: (name, "") for name in nodes}))
        visitor = self.cluster.enter_at("a", "visitor")
        for number, home in enumerate(homes):
            self.join(f"{home}{number}", home)
            self.run(0.2)
        visitor.call("leave")
        self.run(1.0)
        assert (self.cluster.owner(), self.video_pairs) == ("a", self.all_pairs)

    def watch(self, seconds: float) -> None:
        """Run, and assert that everybody sees everybody all the time."""
        for _ in range(round(seconds * 10)):
            self.run(0.1)
            assert (self.cuts, self.video_pairs) == (0, self.all_pairs)

    def transport_states(self) -> set[str]:
        rooms = [room for node in self.cluster.nodes.values() for room in node.plane.sessions.rooms.values()]
        participants = [participant for room in rooms for participant in room.participants.values()]
        return {transport.state for participant in participants for transport in participant.transports.values()}

    def leave_sockets_at(self, node: str) -> None:
        """Make the clients of a node resume elsewhere, as they do without replies to their heartbeats."""
        for person in self.people.values():
            if person.client.node.name == node:
                person.client.lose()


@pytest.mark.parametrize("seed", seeds(2, quick=1, first=1))
@pytest.mark.parametrize("clients_move", [True, False], ids=["clients move", "clients stay"])
@pytest.mark.parametrize(
    ("nodes", "homes", "stalled"),
    [
        ("ab", "aa", "a"),
        ("ab", "ab", "a"),
        ("ab", "ab", "b"),
        ("abc", "bc", "a"),
        ("abc", "abc", "a"),
        ("abc", "bbc", "b"),
    ],
)
def test_stall_of_an_event_loop_interrupts_no_media(
    nodes: str, homes: str, stalled: str, clients_move: bool, seed: int
) -> None:
    meeting = Meeting(nodes, homes, seed)
    meeting.cluster.stall_loop(stalled)
    meeting.watch(2.0)
    if clients_move:
        meeting.leave_sockets_at(stalled)
    meeting.watch(7.0)  # outlasts the timeout of the pipes that a new owner opens
    meeting.cluster.resume(stalled, clients_first=seed == 2)
    for _ in range(400):  # a LiveKit client that resumes while a transport counts as failed joins again
        meeting.cluster.advance(0.001)
        assert "failed" not in meeting.transport_states()
    meeting.watch(3.0)
    meeting.cluster.advance(OWNERLESS_SECONDS)
    meeting.watch(0.2)


def test_owner_that_wins_its_room_back_after_a_stall_controls_the_media_of_the_other_node() -> None:
    """The other node gets its first client while the lists of rooms cross, and gives the room up only in the second round."""
    meeting = Meeting("ab", "ab")
    a, b = meeting.cluster.nodes.values()
    meeting.cluster.stall_loop("a")
    meeting.cluster.advance(5.0)
    meeting.cluster.resume("a")
    while a.member not in b.router.roster.members:
        meeting.cluster.advance(0.0001)
    person, again = meeting.people["b1"], meeting.cluster.connect_at("b", bearer=meeting.cluster.token("b1"))
    again.resume(person.client)
    person.client = again
    meeting.run(2.0)
    meeting.cluster.advance(OWNERLESS_SECONDS)
    assert meeting.cluster.owner() == "a"
    meeting.watch(0.2)


def test_media_node_that_replaces_its_first_link_after_a_stall_keeps_its_media() -> None:
    meeting = Meeting("ab", "ab")
    meeting.cluster.stall_loop("b")
    meeting.watch(5.0)
    meeting.cluster.resume("b")
    meeting.watch(0.5)
    a, b = meeting.cluster.nodes.values()
    assert b.member in a.router.roster.members
    b.router.links.close(a.member, "the direct link was opened at the same time as an indirect one")
    meeting.watch(3.0)


@pytest.mark.parametrize("stalled", "ab")
def test_changes_during_a_stall_reach_the_media_node_when_it_continues(stalled: str) -> None:
    meeting = Meeting("abc", f"{stalled * 2}c")
    meeting.cluster.stall_loop(stalled)
    meeting.run(2.0)
    meeting.leave_sockets_at(stalled)
    meeting.run(1.0)
    gone = meeting.people[f"{stalled}0"].peer
    meeting.leave(f"{stalled}0")
    meeting.join("newcomer", "c")
    meeting.run(2.0)
    meeting.cluster.resume(stalled)
    meeting.run(2.0)
    meeting.watch(8.0)
    assert gone not in {handle.peer for handle in meeting.cluster.nodes[stalled].engine.connected}


@pytest.mark.parametrize(("is_killed", "seconds"), [(True, 0.5), (False, MAX_STALL_SECONDS)], ids=["killed", "hangs"])
def test_media_node_that_does_not_return_from_a_stall_is_replaced(is_killed: bool, seconds: float) -> None:
    meeting = Meeting("ab", "ab")
    meeting.cluster.stall_loop("b")
    meeting.leave_sockets_at("b")
    meeting.watch(SILENCE_SECONDS + 1.0)
    if is_killed:
        meeting.cluster.kill("b", with_machine=True)
    meeting.run(seconds)
    assert meeting.people["b1"].is_connected("send", "a")


def test_speakers_from_a_stall_are_announced_only_by_the_owner_of_the_room() -> None:
    """An event of the former owner would keep the node's clients from resuming, because the new owner lacks its number."""
    meeting = Meeting("ab", "ab")
    a, b = meeting.cluster.nodes.values()
    stale, speaker = a.plane.sessions.rooms["room"], meeting.people["a0"].peer
    meeting.cluster.stall_loop("a")
    meeting.run(2.0)
    meeting.people["b1"].client.lose()
    meeting.run(3.0)
    assert "room" in b.plane.sessions.rooms
    meeting.cluster.resume("a")
    a.engine._events.speakers("room", [speaker], [0.2])
    meeting.run(2.0)
    assert (meeting.cluster.owner(), [*stale.speakers.detected]) == ("b", [])


def test_speakers_from_a_stall_are_announced_if_the_room_has_stayed() -> None:
    meeting = Meeting("ab", "aa")
    a, speaker = meeting.cluster.nodes["a"], meeting.people["a0"].peer
    meeting.cluster.stall_loop("a")
    meeting.cluster.advance(STALL_SECONDS + 0.1)
    meeting.cluster.resume("a")
    assert a.router.is_recovering
    a.engine._events.speakers("room", [speaker], [0.2])
    meeting.cluster.advance(0.5)
    assert [event["peers"] for event in meeting.people["a1"].client.take("activeSpeakers")] == [[speaker]]


def fail_sending_transport(meeting: Meeting, name: str) -> None:
    """End a participant's connection to the engine of node "a", and report the failure at once."""
    handle = SfuTransportId("a", "room", meeting.people[name].peer, "send")
    engine = meeting.cluster.nodes["a"].engine
    del engine.connected[handle]
    engine._events.transport_state(handle, "failed")


def test_transport_state_from_a_stall_reaches_only_the_owner_of_the_room() -> None:
    """The failure removes its peer from the speakers, which the former owner must not announce."""
    meeting = Meeting("ab", "ab")
    a, b = meeting.cluster.nodes.values()
    stale, speaker = a.plane.sessions.rooms["room"], meeting.people["a0"].peer
    a.engine._events.speakers("room", [speaker], [0.2])
    meeting.run(0.5)
    meeting.cluster.stall_loop("a")
    meeting.run(2.0)
    meeting.people["b1"].client.lose()
    meeting.run(3.0)
    transport = b.plane.sessions.rooms["room"].participants[speaker].transports["send"]
    meeting.cluster.resume("a")
    fail_sending_transport(meeting, "a0")
    states = set()
    for _ in range(200):
        meeting.cluster.advance(0.01)
        states.add(transport.state)
    assert (meeting.cluster.owner(), [*stale.speakers.detected]) == ("b", [speaker])
    assert "failed" in states, "the new owner learns of the failure"


def test_transport_state_from_a_stall_is_announced_after_the_recovery_if_the_room_has_stayed() -> None:
    meeting = Meeting("ab", "aa")
    a, client = meeting.cluster.nodes["a"], meeting.people["a0"].client
    client.take("transportState")
    meeting.cluster.stall_loop("a")
    meeting.cluster.advance(STALL_SECONDS + 0.1)
    meeting.cluster.resume("a")
    fail_sending_transport(meeting, "a0")
    assert a.router.is_recovering and "failed" not in meeting.transport_states()
    meeting.cluster.advance(0.5)
    assert [event["state"] for event in client.take("transportState")] == ["failed"]
