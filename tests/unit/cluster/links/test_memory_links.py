"""Invariants of in-memory links under simulated faults."""

import os
import random
import subprocess
import sys
from collections.abc import Callable
from itertools import combinations

import pytest

from harness.networks.links import LinkContractTests, RecordingListener
from harness.simulation.memory_links import MemoryNetwork
from harness.simulation.virtual_time import VirtualTime
from palaver.cluster.links.port import SILENCE_SECONDS, NodeIncarnation


class MemoryWorld:
    def __init__(self, seed: int = 1) -> None:
        self.time = VirtualTime()
        self.network = MemoryNetwork(self.time.later, random.Random(seed))
        self.lives = 0

    async def start(self, node: str) -> RecordingListener:
        self.lives += 1
        return RecordingListener(self.network.join(node, self.lives))

    async def until(self, holds: Callable[[], object]) -> None:
        while not holds():
            assert self.time.step(), "nothing happens any more"
            assert self.time.now < 1000, "it never holds"

    async def talker(self) -> MemoryTalker:
        return MemoryTalker(self, await self.start("talker"))


class MemoryTalker:
    def __init__(self, world: MemoryWorld, witness: RecordingListener) -> None:
        self.member = witness.links.me
        self._world = world
        self._witness = witness
        self._sent = 0
        self._taken = 0
        self._talk()

    def _talk(self) -> None:
        for member in self._witness.linked_with:
            for _ in range(10):
                self._witness.links.send(member, self._sent.to_bytes(8, "big"))
                self._sent += 1
            if self._sent % 50 and self._witness.links.flush(member):
                self._taken = self._sent - 1
        self._world.time.later(0.0005, self._talk)

    async def kill(self) -> int:
        self._world.time.run(0.01)
        self._world.network.kill(self.member)
        return self._taken


@pytest.fixture
def world() -> MemoryWorld:
    return MemoryWorld()


class TestMemoryLinks(LinkContractTests):
    pass


def linked(world: MemoryWorld) -> tuple[RecordingListener, RecordingListener]:
    a, b = (RecordingListener(world.network.join(name, 1)) for name in "ab")
    world.time.run(0.2)
    assert a.linked_with == {b.links.me}
    assert b.linked_with == {a.links.me}
    return a, b


def test_simulated_network_drops_the_in_flight_messages_of_a_vanished_machine(world: MemoryWorld) -> None:
    a, b = linked(world)
    a.links.send(b.links.me, b"never seen")
    assert a.links.flush(b.links.me)
    world.network.lose_machine(a.links.me)
    world.time.run(SILENCE_SECONDS - 0.01)
    assert b.linked_with
    world.time.run(0.3)
    assert b.unlinked_from == [a.links.me]
    assert not b.heard


def test_short_simulated_partition_only_delays_messages_between_nodes(world: MemoryWorld) -> None:
    a, b = linked(world)
    world.network.cut(a.links.me, b.links.me)
    a.links.send(b.links.me, b"1")
    world.time.run(SILENCE_SECONDS / 2)
    a.links.send(b.links.me, b"2")
    assert not b.heard
    world.network.heal(a.links.me, b.links.me)
    world.time.run(10 * SILENCE_SECONDS)
    assert b.heard == {a.links.me: [b"1", b"2"]}
    assert not a.unlinked_from + b.unlinked_from


def test_simulated_one_way_partition_breaks_the_link_for_both_nodes_until_it_heals(world: MemoryWorld) -> None:
    a, b = linked(world)
    world.network.cut(a.links.me, b.links.me, one_way=True)
    b.links.send(a.links.me, b"still comes")
    world.time.run(2 * SILENCE_SECONDS)
    assert a.heard == {b.links.me: [b"still comes"]}
    assert (a.unlinked_from, b.unlinked_from) == ([b.links.me], [a.links.me])
    world.time.run(60)
    assert not a.linked_with | b.linked_with
    world.network.heal(a.links.me, b.links.me)
    world.time.run(0.2)
    assert a.linked_with
    assert b.linked_with


def test_stalled_node_in_the_simulated_network_loses_its_link_but_reads_buffered_messages(world: MemoryWorld) -> None:
    a, b = linked(world)
    world.network.stall(b.links.me)
    a.links.send(b.links.me, b"read late")
    world.time.run(60)
    assert a.unlinked_from == [b.links.me]
    assert not b.heard
    world.network.resume(b.links.me)
    world.time.run(0.2)
    assert b.heard == {a.links.me: [b"read late"]}
    assert b.unlinked_from == [a.links.me]
    assert a.linked_with
    assert b.linked_with


def test_rejoining_the_simulated_network_needs_a_higher_incarnation_number(world: MemoryWorld) -> None:
    world.network.join("a", 5)
    with pytest.raises(ValueError, match="5 is no later one"):
        world.network.join("a", 5)


def history(seed: int) -> list[tuple[str, object]]:  # noqa: PLR0912
    """What four processes hear while everything that can happen to them does."""
    world = MemoryWorld(seed)
    chance = random.Random(seed)
    log: list[tuple[str, object]] = []
    witnesses: dict[str, RecordingListener] = {}
    everybody: list[RecordingListener] = []
    sent: dict[tuple[NodeIncarnation, NodeIncarnation], int] = {}
    lives = 0
    for _ in range(300):
        name, other = chance.sample("abcd", 2)
        here, there = witnesses.get(name), witnesses.get(other)
        match chance.randrange(12):
            case 0:
                lives += 1
                witnesses[name] = RecordingListener(world.network.join(name, lives))
                everybody.append(witnesses[name])
            case 1 if here:
                world.network.kill(here.links.me)
            case 2 if here:
                world.network.lose_machine(here.links.me)
            case 3 if here:
                world.network.stall(here.links.me)
            case 4 if here:
                world.network.resume(here.links.me)
            case 5 if here and there:
                world.network.cut(here.links.me, there.links.me, one_way=chance.random() < 0.5)
            case 6 if here and there:
                world.network.heal(here.links.me, there.links.me)
            case 7 if here and there:
                here.links.close(there.links.me, "chance")
            case _ if here:
                for member in sorted(here.linked_with):
                    for _ in range(chance.randrange(5)):
                        way = (here.links.me, member)
                        sent[way] = number = sent.get(way, 0) + 1
                        here.links.send(member, number.to_bytes(8, "big") * chance.choice((1, 100_000)))
                    if chance.random() < 0.3:
                        here.links.flush(member)
        world.time.run(chance.choice((0, 0.0005, 0.01, 0.3, 2)))
    for witness in everybody:
        name = witness.links.me.node
        for member, messages in sorted(witness.heard.items()):
            numbers = [int.from_bytes(message[:8], "big") for message in messages]
            assert numbers == sorted(set(numbers)), "twice, or out of order"
            log.append((name, (member, numbers)))
        log.append((name, (witness.links_seen, witness.unlinked_from, witness.drained_by)))
    # When all faults are over, all that run have links.
    for name in "abcd":
        lives += 1
        witnesses[name] = RecordingListener(world.network.join(name, lives))
    for one, another in combinations(witnesses.values(), 2):
        world.network.heal(one.links.me, another.links.me)
    world.time.run(5)
    assert all(len(witness.linked_with) == 3 for witness in witnesses.values())
    return log


@pytest.mark.parametrize("seed", range(20))
def test_simulated_inter_node_links_keep_their_invariants_under_random_faults(seed: int) -> None:
    log = history(seed)
    assert log


def test_simulated_network_gives_the_same_event_history_for_the_same_random_seed() -> None:
    assert history(3) == history(3) != history(4)


TAKEOVER = """
from harness.simulation.memory_links import MemoryLinks
from harness.simulation.nodes import Cluster

send = MemoryLinks.send
MemoryLinks.send = lambda links, to, message: print(links.me, to, bytes(message)) or send(links, to, message)
cluster = Cluster(*"abcde")
cluster.enter_at("a", "alice")
cluster.kill(cluster.owner())
cluster.advance(1.0)
"""


@pytest.mark.slow
@pytest.mark.untimed
def test_simulated_cluster_sends_the_same_messages_in_every_process_with_the_same_hash_seed() -> None:
    environment = os.environ | {"PYTHONHASHSEED": "0", "PYTHONPATH": os.pathsep.join(sys.path)}
    first, second = (subprocess.check_output([sys.executable, "-c", TAKEOVER], env=environment) for _ in range(2))
    assert len(first.splitlines()) > 100
    assert first.splitlines() == second.splitlines()
