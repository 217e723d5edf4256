"""A room's name, its epoch and a sequence number name one event, however the network is partitioned."""

import random
from collections import Counter
from itertools import count
from typing import Any

import msgspec
import pytest

from harness.simulation.nodes import Cluster, ClusterClient
from palaver.cluster.rooms import wire
from palaver.cluster.rooms.ownership import MAX_PASSES
from palaver.rooms.event_ids import SLOTS, EventIdAllocator
from palaver.rooms.observer import Observer
from palaver.rooms.room import Room
from palaver.rooms.term_history import TAKEOVER_SEQ_GAP
from palaver.webhooks.event_encoder import EventEncoder, JournalRecord


class Witnessed(Cluster):
    """Cluster that records the ids of room events and of webhook events."""

    def __init__(self, *names: str) -> None:
        self._records: list[JournalRecord] = []
        self._names = count()
        self._ids: list[tuple[int, int]] = []
        super().__init__(*names)

    def observer_at(self, name: str) -> Observer:
        encoder = EventEncoder(name, 0, lambda: 0.0, random.Random(f"{name} {self.now}").randbytes)
        return lambda change: self._records.append(encoder.encode(change))

    def room_at(self, node: str) -> Room:
        return self.nodes[node].plane.sessions.rooms["room"]

    def talk(self, *nodes: str) -> ClusterClient:
        """Let a listener and a speaker join at each node, and record the ids of the speaker's messages. Return a speaker."""
        for node in nodes:
            listener, speaker = (self.enter_at(node, f"{part} at {node}") for part in ("listener", "speaker"))
            for _ in range(10):
                speaker.call("sendMessage", id=f"m{next(self._names)}", topic="chat", data="hello")
            self.advance(0.01)
            events = [event["params"] for event in listener.events if event["method"] == "message"]
            assert len(events) == 10
            self._ids += [(event["epoch"], event["seq"]) for event in events]
        return speaker

    def split(self, *sides: Any) -> None:
        self.partition(*sides)
        self.advance(3.0)

    def owner_among(self, nodes: Any) -> str:
        (owner,) = (node for node in nodes if "room" in self.nodes[node].plane.sessions.rooms)
        return owner

    def repeated_ids(self) -> list[object]:
        webhooks = [msgspec.json.decode(record.body) for record in self._records if record.body]
        ids = Counter([*self._ids, *((event["room"]["sid"], event["seq"]) for event in webhooks)])
        return [id for id, uses in ids.items() if uses > 1]


def test_event_ids_are_unique_when_the_owner_loses_one_successor_after_the_other() -> None:
    cluster = Witnessed("a", "b", "c")
    cluster.talk(*"abc")  # a minority admits only those who have seats
    owner, first = cluster.owner(), cluster.successor()
    (second,) = cluster.others(owner, first)
    cluster.split([owner, second], [first])
    cluster.split([owner], [second], [first])
    cluster.talk(owner, first, second)
    assert len({cluster.room_at(node).log.epoch for node in "abc"}) == 1
    cluster.split("abc")
    cluster.talk("a")
    assert cluster.repeated_ids() == []


def test_event_ids_are_unique_when_a_room_opens_on_several_sides_in_the_same_microsecond() -> None:
    cluster = Witnessed("a", "b", "c")
    cluster.split("a", "b", "c")
    for node in cluster.nodes.values():  # as after a report of a member whose clock is ahead
        node.plane.sessions.raise_epoch(int(node.plane.wall() + 60) * 10**6)
    cluster.talk(*"abc")
    assert cluster.repeated_ids() == []


@pytest.mark.parametrize("restarts", [False, True], ids=["merged", "restarted"])
def test_event_ids_are_unique_when_one_node_takes_a_room_over_twice_from_the_same_owner(restarts: bool) -> None:
    cluster = Witnessed("a", "b")
    cluster.talk("a")
    owner, other = cluster.owner(), cluster.successor()
    highest = 0
    for _ in range(2):
        cluster.split([owner], [other])
        assert cluster.room_at(other).log.seq > highest
        cluster.enter_at(owner, "stays")
        speaker = cluster.talk(other)
        for number in range(10):  # events that a merge does not repeat
            speaker.call("createProducer", id=f"p{number}", transport="t", kind="audio", source="microphone")
            speaker.call("closeProducer", id=f"p{number}")
        highest = cluster.room_at(other).log.seq
        for client in cluster.nodes[other].clients:  # the side with connected participants keeps the room
            client.lose()
        if restarts:
            cluster.kill(other)
            cluster.start(other)
        cluster.split("ab")
        assert cluster.owner() == owner
    assert cluster.repeated_ids() == []


def test_event_ids_are_unique_while_only_the_successor_has_seen_the_link_close() -> None:
    cluster = Witnessed("a", "b")
    cluster.talk("a")
    owner, successor = cluster.nodes[cluster.owner()], cluster.nodes[cluster.successor()]
    speaker, listener = (cluster.enter_at(owner.name, name) for name in ("speaker", "listener"))
    cluster.partition([owner.name], [successor.name])
    cluster.network.end(successor.memory_links.ways[owner.member.node], is_complete=True)
    speaker.call("sendMessage", topic="chat", data="in flight")
    cluster.advance(0.1)
    assert successor.member in owner.router.roster.members
    cluster.talk(successor.name)
    assert cluster.room_at(successor.name).log.after(listener.seq) is None, "the listener needs a snapshot there"
    cluster.advance(3.0)
    cluster.talk(owner.name)
    assert cluster.repeated_ids() == []


def test_missed_events_keep_their_numbers_through_several_kills() -> None:
    cluster = Witnessed(*"abcd")
    cluster.talk("a")
    since, numbers = cluster.room_at(cluster.owner()).log.seq, []
    for _ in range(3):
        cluster.enter_at(cluster.owner(), f"guest of {cluster.owner()}")
        numbers.append(cluster.room_at(cluster.owner()).log.seq)
        cluster.kill(cluster.owner())
        cluster.advance(1.0)
    missed = cluster.room_at(cluster.owner()).log.after(since)
    assert [entry.seq for entry in missed if entry.kind.method == "peerJoined"] == numbers


def test_owner_that_wins_a_merge_is_far_from_the_numbers_of_the_other_side() -> None:
    cluster = Witnessed("a", "b")
    cluster.talk("a")
    owner, other = cluster.owner(), cluster.successor()
    cluster.split([owner], [other])
    assert cluster.room_at(other).log.seq - cluster.room_at(owner).log.seq > 2**31


def test_event_ids_are_unique_when_a_former_successor_takes_over_from_a_killed_owner() -> None:
    cluster = Witnessed("a", "b", "c")
    speaker = cluster.talk("a")
    owner, former = cluster.owner(), cluster.successor()
    (next_successor,) = cluster.others(owner, former)
    listener = cluster.enter_at(owner, "listener")
    cluster.partition([owner, former], [next_successor])
    cluster.nodes[owner].router.replica_sender.begin(cluster.room_at(owner), cluster.nodes[next_successor].member)
    speaker.request("sendMessage", id="unreplicated", topic="chat", data="hello")
    cluster.advance(0.1)
    assert listener.take("message")
    cluster.kill(owner)
    cluster.advance(3.0)
    assert cluster.room_at(former).log.after(listener.seq) is None, "the listener's last event is unknown here"
    assert cluster.room_at(former).log.seq > listener.seq + TAKEOVER_SEQ_GAP // 2


def test_claimant_that_alone_has_lost_the_owner_continues_the_successors_replica_after_a_gap() -> None:
    cluster = Witnessed("a", "b", "c")
    cluster.talk("a")
    owner, successor = cluster.nodes[cluster.owner()], cluster.nodes[cluster.successor()]
    claimant = cluster.nodes[cluster.others(owner.name, successor.name)[0]]
    room = cluster.room_at(owner.name)
    cluster.network.cut(owner.member, claimant.member)
    claimant.router.ownership.census.record("room")  # so that the claim asks all members
    claimant.router.ownership.handle_query(successor.member, wire.OwnerQuery("room", True, True, "", MAX_PASSES))
    cluster.advance(1.0)
    cluster.stop(owner.name)  # no indirect link opens, and the successor notices a second after the claimant
    cluster.advance(1.0)
    assert owner.member in successor.router.roster.members
    copy = cluster.room_at(claimant.name)
    assert copy.log.epoch == room.log.epoch
    assert copy.log.seq > room.log.seq + TAKEOVER_SEQ_GAP


def test_backup_of_a_suspended_room_continues_after_a_gap() -> None:
    cluster = Witnessed("a", "b", "c")
    cluster.talk("a")
    owner, successor = cluster.owner(), cluster.successor()
    seq = cluster.room_at(owner).log.seq
    cluster.nodes[owner].router.rooms._suspend("room")  # the owner may now pass its own copy to another node
    cluster.pump()
    cluster.kill(owner)
    cluster.advance(3.0)
    assert cluster.room_at(successor).log.seq > seq + TAKEOVER_SEQ_GAP


def test_linked_nodes_with_the_same_slot_choose_different_ones() -> None:
    cluster = Cluster(*"abcd")
    for node in cluster.nodes.values():
        node.router.roster.set_status(id_slot=7)
    cluster.advance(0.1)
    assert len({node.plane.sessions.event_ids.slot for node in cluster.nodes.values()} - {None}) == 4


def test_fencing_numbers_rise_after_a_takeover_from_an_outdated_replica_and_after_a_crash_of_all_nodes() -> None:
    cluster, numbers = Witnessed("a", "b", "c"), []
    cluster.talk("a")
    for _ in range(2):
        owner = cluster.owner()
        numbers += [cluster.room_at(owner).next_number() for _ in range(100)]  # never replicated
        cluster.kill(owner, with_machine=True)
        cluster.advance(3.0)
    numbers.append(cluster.room_at(cluster.owner()).next_number())
    cluster.kill(cluster.owner())
    cluster.start("a")
    cluster.talk("a")
    numbers.append(cluster.room_at("a").next_number())
    assert numbers == sorted({*numbers})


def test_numbers_rise_and_stay_exact_in_javascript_after_any_number_of_takeovers() -> None:
    ids, seq, epoch = EventIdAllocator(lambda: 4e9), 0, 4 * 10**15
    ids.slot = SLOTS - 1
    for _ in range(10_000):
        before, seq = seq, ids.skip(epoch, seq)
        assert before + TAKEOVER_SEQ_GAP <= seq < 2**53 - epoch
