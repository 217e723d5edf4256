"""A room has one lifecycle and unique event sequence numbers across takeovers and partitions."""

import random
from collections.abc import Callable
from typing import Any

import msgspec
import pytest

from harness.histories.takeover import drain
from harness.simulation.nodes import Cluster
from palaver.rooms.observer import Observer
from palaver.webhooks.event_encoder import EventEncoder, JournalRecord


class Narrated(Cluster):
    """What every node keeps for its webhooks."""

    def __init__(self, *names: str) -> None:
        self.records: list[tuple[str, JournalRecord]] = []
        super().__init__(*names)

    def observer_at(self, name: str) -> Observer:
        tell = EventEncoder(name, 0, lambda: 0.0, random.Random(name).randbytes).encode
        return lambda seen: self.records.append((name, tell(seen)))

    @property
    def told(self) -> list[dict[str, Any]]:
        return [msgspec.json.decode(record.body) for _, record in self.records if record.body]


@pytest.mark.parametrize("leave", [drain, Cluster.kill])
def test_room_takeover_by_another_node_does_not_emit_room_finished(leave: Callable[[Cluster, str], None]) -> None:
    cluster = Narrated("a", "b", "c")
    alice = cluster.enter_at("a", "alice")
    cluster.advance(0.1)
    first = cluster.owner()
    leave(cluster, first)
    cluster.advance(5.0)
    second = cluster.owner()
    assert second != first
    if alice.closed:
        there = cluster.connect_at(second, bearer=cluster.token("alice"))
        there.resume(alice)
        alice = there
    alice.call("leave")
    cluster.advance(60.0)
    told = cluster.told
    assert [(each["event"], each["node"]) for each in told] == [
        ("room_started", first),
        ("participant_joined", first),
        ("participant_left", second),
        ("room_finished", second),
    ]
    assert len({each["room"]["sid"] for each in told}) == 1
    third = told[2]["seq"]
    assert [each["seq"] for each in told] == [1, 2, third, third + 1]
    assert third == 3 if leave is drain else third > 2**20, "only a handover proves that the first owner has stopped"
    assert cluster.records[-1][1].is_last


def test_room_that_loses_a_partition_merge_emits_room_finished_immediately() -> None:
    cluster = Narrated("a", "b", "c", "d")
    cluster.partition("ab", "cd")
    cluster.advance(3.0)
    for node in "ac":
        cluster.enter_at(node, f"from {node}")
    cluster.heal_partition()
    cluster.advance(1.0)
    started = {each["room"]["sid"] for each in cluster.told if each["event"] == "room_started"}
    (finished,) = [each for each in cluster.told if each["event"] == "room_finished"]
    assert len(started) == 2
    assert finished["reason"] == "reunited"
    given_up = [each["seq"] for each in cluster.told if each["room"]["sid"] == finished["room"]["sid"]]
    assert given_up == [1, 2, 3]


TRACK = {"transport": "t", "kind": "audio", "source": "microphone"}


class Distant(Narrated):
    delay = (0.01, 0.01)


def numbers(cluster: Narrated) -> list[int]:
    """Of what was told of the one life, in the order of time."""
    (sid,) = {each["room"]["sid"] for each in cluster.told}
    return [each["seq"] for each in cluster.told if each["room"]["sid"] == sid]


def test_sides_of_a_partition_never_share_an_event_sequence_number() -> None:
    cluster = Distant("a", "b", "c", "d")
    people = [cluster.enter_at(node, f"at {node}") for node in cluster.nodes]
    owner = cluster.owner()
    successor = cluster.successor()
    others = {*cluster.nodes} - {owner, successor}
    cluster.partition([owner, others.pop()], [successor, others.pop()])
    cluster.advance(3.0)
    for node in (owner, successor):
        cluster.enter_at(node, f"at {node}").request("createProducer", id=f"of {node}", **TRACK)
    cluster.advance(0.1)
    apart = numbers(cluster)
    cluster.heal_partition()
    cluster.advance(3.0)
    cluster.enter_at(people[0].node.name, "late")
    told = numbers(cluster)
    assert len(told) == len({*told})
    assert min(told[len(apart) :]) > max(apart), "whatever comes later has a higher number"


def test_room_event_sequence_numbers_are_not_reused_after_the_owners_machine_fails() -> None:
    cluster = Distant("a", "b", "c")
    people = {node: cluster.enter_at(node, f"at {node}") for node in cluster.nodes}
    owner = cluster.owner()
    people[owner].request("createProducer", id="last", **TRACK)
    cluster.kill(owner, with_machine=True)
    cluster.advance(4.0)
    cluster.enter_at(cluster.others()[0], "late")
    told = numbers(cluster)
    assert told == sorted({*told})


def test_room_event_sequence_numbers_are_not_reused_by_a_successor_node_that_stalled() -> None:
    """The owner has gone on alone, and is killed in the moment in which the other one wakes."""
    cluster = Cluster("a", "b")
    people = {name: cluster.enter_at(name, name) for name in cluster.nodes}
    owner = cluster.owner()
    (successor,) = cluster.nodes.keys() - {owner}
    cluster.stop(successor)
    cluster.advance(2.5)
    guest = cluster.enter_at(owner, "guest")
    for number in range(5):
        guest.call("updatePeer", name=str(number))
    cluster.kill(owner)
    cluster.resume(successor)
    cluster.advance(2.5)
    late = cluster.enter_at(successor, "late")
    for number in range(20):
        late.call("updatePeer", name=str(number))
    back = cluster.connect_at(successor, bearer=cluster.token(owner))
    assert back.resume(people[owner])["missed"] == "snapshot"


def test_room_event_sequence_numbers_are_not_reused_after_a_one_way_link_failure() -> None:
    """The owner has ended the link and gone on alone, while the other one has heard it all the time; then it is killed."""
    cluster = Cluster("a", "b")
    for name in cluster.nodes:
        cluster.enter_at(name, name)
    owner = cluster.owner()
    (successor,) = cluster.nodes.keys() - {owner}
    cluster.network.cut(cluster.nodes[successor].member, cluster.nodes[owner].member, one_way=True)
    while cluster.nodes[owner].router.roster.members:
        cluster.advance(0.1)
    guest = cluster.enter_at(owner, "guest")
    cluster.kill(owner)
    cluster.advance(1.0)
    cluster.connect_at(successor).request("join", room="room", token=cluster.token("late"))
    cluster.advance(4.0)
    room = cluster.nodes[successor].plane.sessions.rooms["room"]
    assert room.log.after(guest.seq) is None, "whoever has seen more gets a snapshot"
