"""Random histories of a room with an audience at three nodes, which are killed and drained while batches are on their way.

Every client must get each message once and in order, and must know each peer that an event names. The harness's clients check
the chain of `prev` and `seq` themselves.
"""

import contextlib
import random
from collections import Counter
from typing import Any

import pytest

from harness.processes.settings import node_settings
from harness.simulation.nodes import Cluster, ClusterClient, ConnectionBroken, Node, WaitingClient
from harness.simulation.plane import Refusal
from harness.suite.suites import seeds
from palaver.rooms import turns

NAMES = ("a", "b", "c")
STEPS = 80


class HallCluster(Cluster):
    """Cluster whose rooms list two participants, and send batches to an audience of more than three, in slices of twenty."""

    client = WaitingClient

    def __init__(self, seed: int = 1) -> None:
        super().__init__(*NAMES, seed=seed, settings=node_settings(rooms={"listed_peers": 2}))

    def start(self, name: str) -> Node:
        node = super().start(name)
        node.plane.sessions.delivery.max_immediate, node.plane.sessions.delivery.slice_size = 3, 20
        return node

    def record_messages(self, name: str) -> list[bytes]:
        """Return a list that collects the messages that a node sends on its links from now on."""
        links, sent = self.nodes[name].router.links._links, []  # the native core writes below the router
        send = links.send
        links.send = lambda to, message: (sent.append(message), send(to, message))[1]
        return sent


class Person:
    """Participant with the state that its client derives from the join result and from events."""

    def __init__(self, identity: str, client: ClusterClient, joined: dict[str, Any]) -> None:
        self.identity, self.client = identity, client
        self.peers = {peer["peer"] for peer in joined["peers"]}
        self.audience = joined["room"].get("audience", 0)
        self.expected: list[int] = []
        self.received: list[int] = []

    def read_events(self) -> None:
        for event in self.client.take():
            if event["event"] == "message":
                self.received.append(event["data"])
            elif event["event"] == "audienceSize":
                self.audience = event["size"]
            elif event["event"] == "peerJoined":
                assert event["peer"] not in self.peers
                self.peers.add(event["peer"])
            elif event["event"] == "peerLeft":
                self.peers.remove(event["peer"])
            elif event.get("peer", self.client.peer) != self.client.peer:
                assert event["peer"] in self.peers, event


class History:
    def __init__(self, seed: int) -> None:
        self.chance = random.Random(seed)
        self.cluster = HallCluster(seed)
        self.people: list[Person] = []
        self.numbers = iter(range(10**6))
        self.seen: Counter[str] = Counter()
        self.host = self.join(role="owner")
        self.host.client.call("updateRoom", chat="everybody")
        for _ in range(45):
            self.join()
        if seed % 4 in (1, 2):  # takeovers, messages and timers are spread over turns
            self.cluster.step_seconds, self.cluster.turn_seconds = turns.SHARE_SECONDS, 0.00005

    def join(self, role: str = "participant") -> Person:
        identity = f"person-{next(self.numbers)}"
        client = self.cluster.connect_at(self.chance.choice(NAMES), binary=self.chance.random() < 0.2)
        self.people.append(Person(identity, client, client.join(token=self.cluster.token(identity, role))))
        return self.people[-1]

    def guest(self) -> Person:
        return self.chance.choice(self.people[1:])

    def chat(self) -> None:
        sender, number = self.chance.choice(self.people), next(self.numbers)
        recipients = self.chance.choice(
            [self.people, self.people, self.chance.sample(self.people, 2), self.people[::2]]
        )
        to = {} if recipients is self.people else {"to": [person.client.peer for person in recipients]}
        sender.client.call("sendMessage", topic="chat", data=number, **to)
        for person in recipients:
            if person is not sender:
                person.expected.append(number)

    def leave(self) -> None:
        person = self.guest()
        self.people.remove(person)
        with contextlib.suppress(ConnectionBroken):
            person.client.call("leave")

    def kick(self) -> None:
        person = self.guest()
        self.people.remove(person)
        self.host.client.call("kickUser", peer=person.client.peer)
        self.cluster.advance(0.01)
        person.read_events()
        assert person.received == person.expected

    def publish(self) -> None:
        self.guest().client.call("createProducer", transport="t", kind="audio", source="microphone")

    def promote(self) -> None:
        self.host.client.call("setRole", peer=self.guest().client.peer, role="moderator")

    def send_back(self) -> None:
        self.host.read_events()
        if self.host.peers:
            self.host.client.call("setRole", peer=self.chance.choice(sorted(self.host.peers)), role="observer")

    def acknowledge(self) -> None:
        for person in self.chance.sample(self.people, self.chance.choice([3, len(self.people)])):
            person.client.call("heartbeat", t=0, seqSeen=person.client.seq)

    def kill(self) -> None:
        name = self.chance.choice([self.cluster.owner(), self.chance.choice(NAMES)])
        self.count_move(name)
        self.cluster.kill(name)
        self.cluster.advance(0.05)
        self.resume_lost()
        self.cluster.start(name)
        self.cluster.advance(1.0)

    def drain(self) -> None:
        self.count_move(self.cluster.owner())
        router = self.cluster.nodes[self.cluster.owner()].router
        router.roster.set_status(weight=0)
        assert router.rooms.hand_over("room")
        self.cluster.advance(0.1)
        self.resume_lost()
        router.roster.set_status(weight=1)
        self.cluster.advance(0.5)

    def count_move(self, name: str) -> None:
        room = self.cluster.nodes[name].plane.sessions.rooms.get("room")
        audience = None if room is None else room.dispatcher.audience
        self.seen["moved with a waiting batch"] += audience is not None and bool(audience._waiting or audience._batch)

    def resume_lost(self) -> None:
        for person in self.people:
            if person.client.closed is not None:
                person.read_events()
                client = self.cluster.connect_at(
                    self.chance.choice(self.cluster.others()),
                    self.cluster.token(person.identity, "owner" if person is self.host else "participant"),
                )
                assert client.resume(person.client)["missed"] != "snapshot"
                person.client = client

    def step(self) -> None:
        steps = {
            self.chat: 12,
            self.join: 3,
            self.leave: 1,
            self.kick: 1,
            self.publish: 1,
            self.promote: 2,
            self.send_back: 2,
            self.acknowledge: 3,
            lambda: self.guest().client.lose(): 2,
            lambda: self.cluster.advance(self.chance.choice([0.05, 0.05, 0.3])): 5,
            self.kill: 1,
            self.drain: 1,
        }
        (step,) = self.chance.choices([*steps], [*steps.values()])
        with contextlib.suppress(Refusal):  # a second microphone, a kick of a moderator
            step()
        self.resume_lost()

    def check(self) -> None:
        self.cluster.advance(3.0)
        room = self.cluster.nodes[self.cluster.owner()].plane.sessions.rooms["room"]
        assert len(room.participants) == len(self.people)
        for person in self.people:
            person.read_events()
            assert person.received == person.expected
            assert person.peers == room.dispatcher.listed.keys() - {person.client.peer}
            assert person.audience == len(self.people) - len(room.dispatcher.listed)


@pytest.mark.parametrize("seed", seeds(8, quick=1))
def test_audience_of_a_large_room_misses_no_message_while_nodes_fail(
    seed: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(turns, "ITEMS_PER_STEP", 4)
    history = History(seed)
    for _ in range(STEPS):
        history.step()
    history.check()


def test_successor_node_delivers_the_pending_message_batch_of_a_killed_room_owner() -> None:
    history = History(0)
    for _ in range(4):
        history.chat()
    owner = history.cluster.owner()
    history.count_move(owner)
    assert history.seen["moved with a waiting batch"]
    history.cluster.kill(owner)
    history.cluster.advance(0.05)
    history.resume_lost()
    history.check()


@pytest.mark.parametrize("role", ["participant", "moderator"])
def test_room_owner_sends_a_chat_message_for_90_participants_to_other_nodes_at_most_five_times(role: str) -> None:
    cluster = HallCluster()
    for node in cluster.nodes.values():
        node.plane.sessions.delivery.slice_size = 2000
    clients = [cluster.enter_at(NAMES[number % 3], f"person-{number}", role=role) for number in range(90)]
    cluster.advance(3.0)
    sent = cluster.record_messages(cluster.owner())
    clients[0].call("sendMessage", topic="chat", data="a message for everybody")
    cluster.advance(1.0)
    assert all(len(client.take("message")) == 1 for client in clients[1:])
    assert 3 <= sum(b"a message for everybody" in message for message in sent) <= 5
