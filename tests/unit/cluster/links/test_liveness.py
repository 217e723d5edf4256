"""Dormant links in simulated clusters, compared with the same clusters in which all links have heartbeats."""

from collections.abc import Callable, Iterable
from functools import partial
from itertools import product
from random import Random

import pytest

from harness.networks.links import RecordingListener
from harness.simulation.heartbeat_network import HeartbeatNetwork
from harness.simulation.virtual_time import VirtualTime
from harness.suite.suites import seeds
from palaver.cluster.links.port import HEARTBEAT_SECONDS, SILENCE_SECONDS, NodeIncarnation
from palaver.cluster.rooms.roster import STALL_SECONDS

SIZE = 12


class Mesh(HeartbeatNetwork):
    """Idle cluster that records the ends of links. Nodes are numbered in the order of their ids."""

    def __init__(self, size: int = SIZE, seed: int = 0, earlier: Iterable[int] = (), delay: float = 0.002) -> None:
        super().__init__(VirtualTime(), Random(seed), delay=(delay / 2, delay))
        self.earlier = {f"{number:03}" for number in earlier}
        self.links = [self.join(f"{number:03}", 1) for number in range(size)]
        self.members = [links.me for links in self.links]
        self.ends: dict[tuple[int, int], float] = {}
        """Time from the end of the set-up until a node has lost a member, in seconds."""
        for number, links in enumerate(self.links):
            RecordingListener(links).ended = partial(self._record_end, number)
        self.clock.run(7 + Random(seed).random())
        self._began = self.clock.now

    def _record_end(self, number: int, member: NodeIncarnation, is_complete: bool) -> None:
        self.ends.setdefault((number, int(member.node)), self.clock.now - self._began)

    def cut_off(self, side: slice, *, one_way: bool = False) -> None:
        """Block the packets between one side and all other nodes, or only those that the side sends."""
        inside = self.members[side]
        for pair in product(inside, sorted({*self.members} - {*inside})):
            self.cut(*pair, one_way=one_way)

    def freeze(self, number: int, after: float = 0.0, seconds: float = 60.0) -> None:
        self.clock.later(after, partial(self.stall, self.members[number]))
        self.clock.later(after + seconds, partial(self.resume, self.members[number]))

    def count_packets(self, seconds: float) -> float:
        """Return the packets that an average node sends in the next `seconds`."""
        before = self.packets
        self.clock.run(seconds)
        return (self.packets - before) / len(self.members)


FAULTS: dict[str, Callable[[Mesh], object]] = {
    "kill": lambda mesh: mesh.kill(mesh.members[0]),
    "freeze": lambda mesh: mesh.freeze(0),
    "freezes in a row": lambda mesh: [mesh.freeze(number, after=0.45 * number) for number in (0, 1, 5, 7)],
    "power loss of a node and its watchers": lambda mesh: [*map(mesh.lose_machine, mesh.members[:7])],
    "isolated node": lambda mesh: mesh.cut_off(slice(1)),
    "node that cannot send": lambda mesh: mesh.cut_off(slice(1), one_way=True),
    "node that cannot receive": lambda mesh: mesh.cut_off(slice(1, None), one_way=True),
    "partition": lambda mesh: mesh.cut_off(slice(7)),
    "one-way partition": lambda mesh: mesh.cut_off(slice(7), one_way=True),
}


def ends_after(fault: str, mesh: Mesh) -> dict[tuple[int, int], float]:
    FAULTS[fault](mesh)
    mesh.clock.run(5.0 if fault == "freezes in a row" else 2.0)
    return mesh.ends


@pytest.mark.parametrize("seed", seeds(4, quick=1))
@pytest.mark.parametrize("fault", FAULTS)
def test_dormant_links_end_within_the_same_time_as_links_with_heartbeats(fault: str, seed: int) -> None:
    size = SIZE + 2 * seed
    mesh = Mesh(size, seed, earlier=range(1, 4) if seed % 3 == 2 else ())
    assert mesh.dormant_links >= size
    dormant, awake = ends_after(fault, mesh), ends_after(fault, Mesh(size, seed, earlier=range(size)))
    lost = {pair for pair in awake if mesh.links[pair[0]].is_awake}
    assert lost == {pair for pair in dormant if mesh.links[pair[0]].is_awake}
    for pair in lost:
        assert abs(dormant[pair] - awake[pair]) <= HEARTBEAT_SECONDS + 0.01
    assert max(dormant.values()) <= max(*awake.values(), SILENCE_SECONDS + HEARTBEAT_SECONDS) + 0.02


@pytest.mark.parametrize("seed", seeds(20, quick=2))
def test_stall_too_short_for_the_node_to_notice_ends_no_link_even_just_before_an_alarm(seed: int) -> None:
    mesh = Mesh(seed=seed)
    for number, after in {0: 0.0, 4: 0.3, 8: 0.5}.items():
        mesh.freeze(number, after, STALL_SECONDS - 0.01)
    mesh.clock.run(4.0)
    assert mesh.ends == {}


@pytest.mark.parametrize("direction", [1, -1], ids=["message lost", "heartbeats lost"])
def test_cut_dormant_link_ends_a_timeout_after_its_next_message(direction: int) -> None:
    mesh = Mesh()
    mesh.cut(*[mesh.members[0], mesh.members[6]][::direction], one_way=True)
    mesh.links[0].send(mesh.members[6], b"request")
    mesh.clock.run(SILENCE_SECONDS + HEARTBEAT_SECONDS)
    assert (0, 6) in mesh.ends and mesh.ends.keys() <= {(0, 6), (6, 0)}


def test_cut_dormant_link_ends_within_15_seconds_without_a_message() -> None:
    mesh = Mesh()
    mesh.cut(mesh.members[0], mesh.members[6])
    mesh.clock.run(15.0)
    assert mesh.ends.keys() == {(0, 6), (6, 0)}


@pytest.mark.parametrize("seed", seeds(4, quick=1))
def test_messages_that_cross_offers_between_continents_end_no_link_and_dormancy_returns(seed: int) -> None:
    mesh, chance = Mesh(seed=seed, delay=0.15), Random(seed)
    for _ in range(400):
        sender, receiver = chance.sample(mesh.links, 2)
        sender.send(receiver.me, b"message")
        mesh.clock.run(0.02)
    mesh.clock.run(10.0)
    assert (mesh.ends, mesh.dormant_links) == ({}, SIZE * (SIZE - 7) // 2)


@pytest.mark.slow
@pytest.mark.untimed
def test_idle_node_sends_no_more_packets_among_24_nodes_than_among_8() -> None:
    assert Mesh(24).count_packets(10.0) <= Mesh(8).count_packets(10.0)


def test_nine_nodes_exchange_only_heartbeats_even_when_one_freezes() -> None:
    mesh = Mesh(9)
    assert len(ends_after("freeze", mesh)) == 8
    assert mesh.sent_messages == 0


def test_links_wake_when_the_cluster_shrinks_to_nine_nodes() -> None:
    mesh = Mesh(10)
    mesh.kill(mesh.members[0])
    mesh.clock.run(1.0)
    assert not any(link.is_dormant for links in mesh.links[1:] for link in mesh.monitors[links].links.values())
