"""Node and network faults lose no message or session, duplicate no message, and leave each room with one owner.

A node stalls for as long as a live migration or a snapshot of its machine takes, is killed, or is partitioned in one or
both directions, while clients at all nodes send messages. `make soak-rooms` runs thousands of these histories.
"""

import random
from collections.abc import Callable, Iterable

import pytest

from harness.simulation.numbered_senders import NumberedSenders
from harness.suite.suites import seeds
from properties.test_placement_histories import LAYOUTS

Fault = Callable[[NumberedSenders, random.Random], None]
PAUSES = (0.8, 1.3, 1.6, 2.0, 5.0, 20.0)


def stand_still(world: NumberedSenders, chance: random.Random) -> None:
    name = chance.choice([world.cluster.owner(), *world.cluster.nodes])
    world.cluster.stop(name)
    world.run(chance.choice(PAUSES))
    world.cluster.resume(name, clients_first=chance.random() < 0.5)


def kill(world: NumberedSenders, chance: random.Random) -> None:
    name = chance.choice([world.cluster.owner(), *world.cluster.nodes])
    world.cluster.kill(name, with_machine=chance.random() < 0.5)
    world.run(chance.choice([0.1, 2.0]))
    world.cluster.start(name)


def cut(world: NumberedSenders, chance: random.Random) -> None:
    names = chance.sample([*world.cluster.nodes], len(world.cluster.nodes))
    where = chance.randrange(1, len(names))
    world.cluster.partition(names[:where], names[where:])
    world.run(chance.choice([0.8, 1.6, 3.0, 8.0]))
    world.cluster.heal_partition()


def cut_one_way(world: NumberedSenders, chance: random.Random) -> None:
    """The owner hears nobody, and all hear it: it ends its links, and goes on alone."""
    owner = world.cluster.nodes[world.cluster.owner()].member
    others = [node.member for node in world.cluster.nodes.values() if node.member != owner]
    for other in others:
        world.cluster.network.cut(other, owner, one_way=True)
    world.run(chance.choice([1.6, 4.0]))
    for other in others:
        world.cluster.network.heal(other, owner)


def cut_twice(world: NumberedSenders, chance: random.Random) -> None:
    """The successor is cut off with its copy, and then the next one with a later copy: both go on from the same owner."""
    owner = world.cluster.owner()
    first = world.cluster.successor()
    others = [name for name in world.cluster.nodes if name not in (owner, first)]
    world.cluster.partition([first], [owner, *others])
    world.run(3.0)
    world.cluster.partition([first], [owner], *([each] for each in others))
    world.run(3.0)
    world.cluster.heal_partition()


def lose_zone(world: NumberedSenders, chance: random.Random) -> None:
    cluster = world.cluster
    name = chance.choice([cluster.owner(), *cluster.nodes])
    lost = cluster.kill_zone(cluster.locations[name], with_machines=chance.random() < 0.7)
    world.run(chance.choice([0.1, 2.0, 5.0]))
    for name in lost:
        cluster.start(name)


def outgrow_owner(world: NumberedSenders, chance: random.Random) -> None:
    """Move the room as its owner does at `limits.sessions`."""
    assert world.cluster.nodes[world.cluster.owner()].router.rooms.relocate("room")


FAULTS: dict[Fault, int] = {
    stand_still: 4,
    kill: 2,
    cut: 3,
    cut_one_way: 1,
    cut_twice: 1,
}


def history(seed: int, *faults: Fault) -> None:
    """Two faults, one after the other has been got over."""
    chance = random.Random(seed)
    world = NumberedSenders(seed, "abcd"[: chance.choice([2, 3, 4])])
    check_faults(world, chance, faults or chance.choices([*FAULTS], [*FAULTS.values()], k=2))


def regional_history(seed: int) -> None:
    """Let a zone fail, before or after another fault, in a cluster with regions and full nodes."""
    chance = random.Random(seed)
    locations = chance.choice(LAYOUTS)
    world = NumberedSenders(seed, "".join(locations), locations=locations)
    for node in world.cluster.nodes.values():
        node.router.roster.set_status(is_full=chance.random() < 0.3)
    check_faults(world, chance, chance.sample([lose_zone, chance.choice([*FAULTS, outgrow_owner])], 2))


def check_faults(world: NumberedSenders, chance: random.Random, faults: Iterable[Fault]) -> None:
    for fault in faults:
        world.run(chance.uniform(0.5, 3.0))
        homes = [each.socket.node.name for each in world.people]
        fault(world, chance)
        world.finish()
        for each, home in zip(world.people, homes, strict=True):
            # A client that changes sides in a partition may get a message twice (rooms-across-nodes.md).
            if fault is cut_twice and each.socket.node.name != home:
                each.repeated.clear()
        assert world.cluster.owner()
        assert (world.missed(), world.repeated(), world.lost_sessions()) == ({}, {}, [])
        assert not any(each.unanswered for each in world.people)


def whoever_is_at_home_keeps_the_socket(seed: int) -> None:
    """The home of people whose room is elsewhere stands still: it decides no room anew, and goes on with them."""
    world = NumberedSenders(seed, "abc")
    world.run(1.0)
    home = world.cluster.others(world.cluster.owner())[0]
    world.cluster.stop(home)
    world.run(2.0)
    world.cluster.resume(home, clients_first=seed % 2 == 0)
    world.finish()
    assert [each.sockets for each in world.people] == [1] * len(world.people)


@pytest.mark.parametrize("seed", seeds(4, quick=1))
def test_clients_connected_to_a_stalled_node_keep_their_websockets(seed: int) -> None:
    whoever_is_at_home_keeps_the_socket(seed)


@pytest.mark.parametrize(("seconds", "seed"), [(5.0, 1), (60.0, 0), pytest.param(60.0, 1, marks=pytest.mark.soak)])
def test_a_room_owner_node_that_recovers_from_a_stall_duplicates_no_message(seconds: float, seed: int) -> None:
    """Clients and other nodes sent their requests again to the next owner. The first ones still wait in its sockets."""
    world = NumberedSenders(seed, "abc")
    world.run(1.0)
    owner = world.cluster.owner()
    world.cluster.stop(owner)
    world.run(seconds)
    world.cluster.resume(owner)
    world.finish()
    assert world.repeated() == {}


@pytest.mark.parametrize("seed", seeds(4, quick=1))
def test_a_client_heartbeat_during_a_room_failover_does_not_acknowledge_undelivered_messages(seed: int) -> None:
    world = NumberedSenders(seed, sends_heartbeats=True)
    for _ in range(3):
        world.run(1.0)
        stand_still(world, world.chance)
        world.finish()
    assert world.missed() == {}


@pytest.mark.parametrize(
    ("fault", "seed"),
    [
        pytest.param(fault, seed, marks=pytest.mark.soak if seed else ())
        for fault, often in FAULTS.items()
        for seed in range(3 * often)
    ],
)
def test_node_and_network_faults_lose_no_message_or_session(fault: Fault, seed: int) -> None:
    """Each fault, and any other one after it."""
    history(seed, fault, random.Random(seed).choice([*FAULTS]))


@pytest.mark.parametrize("seed", seeds(12, quick=1))
def test_a_zone_failure_loses_no_message_or_session(seed: int) -> None:
    regional_history(seed)


@pytest.mark.parametrize("seed", [20232, 20244])
def test_no_message_is_lost_when_two_nodes_yield_ownership_of_a_room_to_each_other(seed: int) -> None:
    """A fault that is just as long as a link may be silent: owner and successor both have the room, and hear it together."""
    history(seed)
