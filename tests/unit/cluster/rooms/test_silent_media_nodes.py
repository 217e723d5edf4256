"""The owner's rules for clients that hear nothing from their media node, with simulated engines."""

from harness.simulation.nodes import MediaCluster
from harness.simulation.simulated_calls import SimulatedMeeting, SimulatedParticipant
from palaver.signaling.media_reachability import AVOID_SECONDS, MAX_MOVES, MOVE_WINDOW_SECONDS, WITNESSES


class Meeting(SimulatedMeeting):
    """Participants whose home and media node is `a`."""

    def __init__(self, people: int = 3, **cluster: object) -> None:
        super().__init__(type("Nodes", (MediaCluster,), cluster)("a", "b", "c"))
        self.alice, self.bob, *_ = [self.join(f"person{number}", "a") for number in range(people)]
        self.run(0.5)
        assert self.media_nodes == {"a"}
        self.plane = self.cluster.nodes[self.cluster.owner()].plane

    def node_of(self, person: SimulatedParticipant) -> str:
        room = self.plane.sessions.rooms["room"]
        return room.media.node_name(room.participants[person.peer])

    def report(self, person: SimulatedParticipant, seconds: float = 0.3) -> bool:
        """Report a silent media node, and return whether the participant has got another one."""
        before = self.node_of(person)
        person.client.call("mediaError", where="transport", name="MediaNodeSilent")
        self.run(seconds)
        return self.node_of(person) != before

    def node_of_newcomer(self) -> str:
        newcomer = self.join(f"person{len(self.people)}", "a")
        self.run(0.3)
        return self.node_of(newcomer)


def test_client_moves_alone_and_the_others_keep_their_connections_and_its_video() -> None:
    meeting = Meeting()
    assert meeting.alice.client.result(meeting.alice.offer("send"))["canMove"]
    assert meeting.report(meeting.alice)
    assert meeting.video_pairs == meeting.all_pairs
    assert [person.cuts for person in meeting.people.values()] == [1, 0, 0]
    assert meeting.alice.peer not in {handle.peer for handle in meeting.cluster.nodes["a"].engine.connected}


def test_workers_of_one_machine_offer_no_move() -> None:
    meeting = Meeting(workers=("a", "b", "c"))
    assert "canMove" not in meeting.alice.client.result(meeting.alice.offer("send"))
    assert not meeting.report(meeting.alice)
    assert meeting.cuts == 0


def test_one_identity_has_few_moves_also_after_a_reload_and_condemns_no_node() -> None:
    meeting = Meeting()
    assert [meeting.report(meeting.alice) for _ in range(MAX_MOVES + 1)] == [True] * MAX_MOVES + [False]
    meeting.leave("person0")
    alice = meeting.join("person0", "a")
    meeting.run(0.3)
    assert not meeting.report(alice)
    assert not any(map(meeting.plane.streams.reachability.is_avoided, meeting.plane.streams.nodes))
    meeting.cluster.advance(MOVE_WINDOW_SECONDS)
    assert meeting.report(alice)


def test_client_that_connects_nowhere_tries_each_machine_once() -> None:
    meeting = Meeting()
    for node in meeting.cluster.nodes.values():
        node.engine._tell = lambda handle, state: None
    visited = ["a"]
    while meeting.report(meeting.alice):
        visited.append(meeting.node_of(meeting.alice))
        assert meeting.alice.is_connected("send", visited[-1])
    assert sorted(visited) == ["a", "b", "c"]


def test_report_that_repeats_an_earlier_one_does_not_leave_the_new_node() -> None:
    meeting = Meeting()
    assert [meeting.report(meeting.alice, seconds=0) for _ in range(2)] == [True, False]


def test_client_with_a_new_address_is_left_to_restart_ice_first() -> None:
    meeting = Meeting()
    meeting.plane.sessions.rooms["room"].participants[meeting.alice.peer].session.sink.address = "192.0.2.7"
    assert not meeting.report(meeting.alice)
    assert meeting.report(meeting.alice)


def test_newcomers_avoid_a_node_that_several_identities_have_left_for_a_while() -> None:
    meeting = Meeting(WITNESSES + 1)
    assert all(meeting.report(person) for person in [*meeting.people.values()][:WITNESSES])
    assert meeting.node_of_newcomer() != "a"
    meeting.cluster.advance(AVOID_SECONDS)
    assert meeting.node_of_newcomer() == "a"


def test_node_to_which_others_connect_is_not_avoided() -> None:
    meeting = Meeting(WITNESSES + 1)
    for person in [*meeting.people.values()][:WITNESSES]:
        assert meeting.report(person)
        assert meeting.node_of_newcomer() == "a"


def test_room_without_pipes_moves_as_a_whole() -> None:
    meeting = Meeting(without_pipes=("a", "b", "c"))
    assert meeting.report(meeting.alice)
    assert meeting.media_nodes in ({"b"}, {"c"})
    assert meeting.video_pairs == meeting.all_pairs
