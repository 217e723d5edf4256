"""Indirect links between two members that reach each other only through a third."""

import random
from itertools import combinations

import pytest

from harness.networks.links import LinkContractTests, RecordingListener, numbered_messages
from harness.simulation.memory_links import MemoryNetwork
from harness.simulation.virtual_time import VirtualTime
from harness.suite.suites import seeds
from palaver.cluster.links.indirect import SEARCH_SECONDS, IndirectLinks
from palaver.cluster.links.port import SILENCE_SECONDS, Links, NodeIncarnation
from unit.cluster.links.test_memory_links import MemoryWorld

BETWEEN = "m"
"""The node whom all reach."""
SOON = 0.3
"""After which all that reach each other have links."""


class Blind(RecordingListener):
    """Hears nothing of the node in between."""

    def linked(self, member: NodeIncarnation) -> None:
        if member.node != BETWEEN:
            super().linked(member)

    def drained(self, member: NodeIncarnation) -> None:
        if member.node != BETWEEN:
            super().drained(member)

    def unlinked(self, member: NodeIncarnation, is_complete: bool) -> None:
        if member.node != BETWEEN:
            super().unlinked(member, is_complete)


class IndirectWorld(MemoryWorld):
    """Nobody reaches anybody but the node in between."""

    def __init__(self, seed: int = 1) -> None:
        super().__init__(seed)
        self.processes: dict[str, IndirectLinks] = {}
        self.witness(BETWEEN, RecordingListener)

    def witness(self, node: str, kind: type[RecordingListener]) -> RecordingListener:
        self.lives += 1
        links: Links = self.network.join(node, self.lives)
        indirect = self.processes[node] = IndirectLinks(links, self.time.later, lambda: self.time.now)
        return kind(indirect)

    async def start(self, node: str) -> RecordingListener:
        for other in self.processes:
            if BETWEEN not in (node, other) and node != other:
                self.network.cut(NodeIncarnation(node, 0), NodeIncarnation(other, 0))
        witness = self.witness(node, Blind)
        self._look()
        return witness

    def _look(self) -> None:
        """The gossip shows all of them to each."""
        for node, process in self.processes.items():
            process.search_relays({*self.processes} - {node} - {*process._linked})
        self.time.later(0.1, self._look)


@pytest.fixture
def world() -> IndirectWorld:
    return IndirectWorld()


class TestIndirectLinks(LinkContractTests):
    """Two who reach each other by nobody but a third."""


class Triangle:
    """Three who all reach each other, at first."""

    def __init__(self, seed: int = 1) -> None:
        self.time = VirtualTime()
        self.network = MemoryNetwork(self.time.later, random.Random(seed))
        self.witnesses = {
            name: RecordingListener(
                IndirectLinks(self.network.join(name, 1), self.time.later, lambda: self.time.now)  # type: ignore[arg-type]
            )
            for name in "abm"
        }
        self.a, self.b, self.m = self.witnesses.values()
        self.time.run(SOON)

    def cut(self) -> None:
        self.network.cut(self.a.links.me, self.b.links.me)
        self.time.run(SILENCE_SECONDS + SEARCH_SECONDS + 0.3)


class Strict(RecordingListener):
    """Numbers what it sends over each link, and insists on hearing what the other side numbers, from the first on."""

    def __init__(self, links: Links) -> None:
        self.sent: dict[NodeIncarnation, list[int]] = {}
        self.next: dict[NodeIncarnation, list[int]] = {}
        self.begun = 0
        super().__init__(links)

    def linked(self, member: NodeIncarnation) -> None:
        self.begun += 1
        self.sent[member] = [self.begun, 0]
        self.next.pop(member, None)
        super().linked(member)

    def speak(self) -> None:
        for member in self.linked_with:
            link, number = self.sent[member]
            assert self.links.send(member, b"%d %d" % (link, number))
            self.sent[member][1] += 1

    def received(self, member: NodeIncarnation, messages: list[bytes]) -> None:
        super().received(member, messages)
        for message in messages:
            link, number = map(int, message.split())
            assert self.next.setdefault(member, [link, 0]) == [link, number], "once, in order, of one link"
            self.next[member][1] += 1


@pytest.mark.parametrize("seed", seeds(10, quick=3))
def test_inter_node_links_have_no_message_gaps_under_random_faults_and_become_direct_again(seed: int) -> None:
    time, chance = VirtualTime(), random.Random(seed)
    network = MemoryNetwork(time.later, chance)
    people = [Strict(IndirectLinks(network.join(name, 1), time.later, lambda: time.now)) for name in "abcd"]
    members = [each.links.me for each in people]

    def speak() -> None:
        for each in people:
            each.speak()
            each.links.search_relays(
                {one.node for one in members} - {one.node for one in each.linked_with} - {each.links.me.node}
            )  # type: ignore[attr-defined]
        time.later(0.02, speak)

    speak()
    time.run(SOON)
    for _ in range(20):
        one, other = chance.sample(members, 2)
        match chance.randrange(5):
            case 0 | 1:
                network.cut(one, other, one_way=chance.random() < 0.3)
            case 2 | 3:
                network.heal(one, other)
            case 4:
                people[members.index(one)].links.close(other, "a test")
        time.run(chance.choice([0.001, 0.02, 0.3, 1.0, 3.0]))
    for one, other in combinations(members, 2):
        network.heal(one, other)
    time.run(5.0)
    for each in people:
        assert each.linked_with == {*members} - {each.links.me}
        assert len(each.links) == 0, "all links are direct"  # type: ignore[arg-type]


def test_broken_direct_link_between_nodes_is_reported_and_at_once_replaced_by_a_relayed_link() -> None:
    triangle = Triangle()
    a, b = triangle.a, triangle.b
    heard: list[str] = []
    triangle.a.greets = lambda member: heard.append("linked")
    triangle.cut()
    assert heard == ["linked"]
    assert (a.unlinked_from, b.unlinked_from) == ([b.links.me], [a.links.me])
    assert b.links.me in a.linked_with
    assert a.links.me in b.linked_with


@pytest.mark.parametrize("seed", range(5))
def test_restored_direct_link_between_nodes_replaces_the_relayed_one_without_message_loss(seed: int) -> None:
    triangle = Triangle(seed)
    triangle.cut()
    a, b = triangle.a, triangle.b
    sent = {a: numbered_messages(0), b: numbered_messages(0)}
    before = len(a.unlinked_from), len(b.unlinked_from)

    def talk(number: int = 0) -> None:
        for one, other in ((a, b), (b, a)):
            sent[one].append(number.to_bytes(8, "big"))
            assert one.links.send(other.links.me, sent[one][-1])
        if number < 1000:
            triangle.time.later(0.0003, lambda: talk(number + 1))

    talk()
    triangle.network.heal(a.links.me, b.links.me)
    triangle.time.run(1.0)
    assert (len(a.unlinked_from), len(b.unlinked_from)) == before
    assert b.heard[a.links.me] == sent[a]
    assert a.heard[b.links.me] == sent[b]
    assert len(a.links) == len(b.links) == 0, "nobody is in between any more"  # type: ignore[arg-type]


def test_inter_node_link_to_a_killed_process_closes_at_once() -> None:
    triangle = Triangle()
    triangle.network.kill(triangle.a.links.me)
    triangle.time.run(0.01)
    assert triangle.b.unlinked_from == [triangle.a.links.me]
    triangle.time.run(3.0)
    assert triangle.a.links.me not in triangle.b.linked_with


def test_inter_node_link_to_a_vanished_machine_closes_after_the_silence_timeout() -> None:
    triangle = Triangle()
    triangle.network.lose_machine(triangle.a.links.me)
    triangle.time.run(SILENCE_SECONDS + SEARCH_SECONDS + 0.3)
    for each in (triangle.b, triangle.m):
        assert each.unlinked_from == [triangle.a.links.me]


def test_relayed_inter_node_link_closes_when_the_relaying_node_is_killed() -> None:
    triangle = Triangle()
    triangle.cut()
    triangle.network.kill(triangle.m.links.me)
    triangle.time.run(0.1)
    assert triangle.a.linked_with == set()
    assert triangle.b.linked_with == set()
    assert not triangle.a.links.send(triangle.b.links.me, b"to nobody")


def test_one_way_partition_between_two_nodes_is_bypassed_through_a_third_node() -> None:
    triangle = Triangle()
    a, b = triangle.a, triangle.b
    triangle.network.cut(a.links.me, b.links.me, one_way=True)
    triangle.time.run(SILENCE_SECONDS + 3.0)
    assert a.links.send(b.links.me, b"hello")
    assert b.links.send(a.links.me, b"hello")
    triangle.time.run(0.1)
    assert a.heard[b.links.me] == b.heard[a.links.me] == [b"hello"]
