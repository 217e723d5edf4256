"""Random histories of a meeting whose room and media are at any nodes, which are killed, frozen, drained and partitioned.

After every fault, all participants receive each other's video within seconds, and departed participants leave no state.
"""

import random
from collections import Counter

import pytest

from harness.simulation.nodes import MediaCluster, WaitingClient
from harness.simulation.simulated_calls import SimulatedMeeting
from harness.suite.suites import seeds
from palaver.cluster.rooms.media.hosted_media import OWNERLESS_SECONDS

pytestmark = pytest.mark.untimed

NAMES = ("a", "b", "c", "d")
PEOPLE = ("alice", "bob", "carol", "dave")
STEPS = 12
SEEDS = 60
KINDS = ("one region", "regions", "partly upgraded")
REGIONS = {"a": ("eu", "1"), "b": ("eu", "2"), "c": ("us", "1"), "d": ("asia", "1")}


class Flickering(MediaCluster):
    client = WaitingClient
    delay = (0.0001, 0.001)


class PartlyUpgraded(Flickering):
    without_pipes = ("b",)


class History:
    def __init__(self, seed: int, kind: str) -> None:
        self.chance = random.Random(seed)
        cluster = PartlyUpgraded if kind == "partly upgraded" else Flickering
        self.cluster = cluster(*NAMES, seed=seed, locations=None if kind == "one region" else REGIONS)
        self.meeting = SimulatedMeeting(self.cluster)
        self.seen: Counter[str] = Counter()

    def run(self) -> None:
        self.come()
        for _ in range(STEPS):
            self.chance.choice(
                [self.come, self.come, self.leave, self.kill, self.kill, self.freeze, self.cut, self.drain]
            )()
            self.meeting.run(4.0)
            assert self.meeting.video_pairs == self.meeting.all_pairs
        self.meeting.run(2 * OWNERLESS_SECONDS)
        assert self.meeting.video_pairs == self.meeting.all_pairs
        transports = sum(len(node.engine.connected) for node in self.cluster.nodes.values())
        assert transports <= 2 * len(self.meeting.people), "something is left"
        self.check_pipes()

    def check_pipes(self) -> None:
        """Check that each camera has one pipe to each other media node, and that no key was used twice."""
        engines = [node.engine for node in self.cluster.nodes.values()]
        pipes = len(self.meeting.people) * (len(self.meeting.media_nodes) - 1)
        assert sum(len(engine.pipes) for engine in engines) == 2 * pipes
        assert sum(len(engine.piped) for engine in engines) == pipes
        keys = [key for engine in engines for key in engine.used_keys]
        assert len(set(keys)) == len(keys)
        self.seen["pipes"] += pipes

    def come(self) -> None:
        missing = [each for each in PEOPLE if each not in self.meeting.people]
        if missing:
            self.meeting.join(missing[0], self.chance.choice(NAMES))

    def leave(self) -> None:
        if len(self.meeting.people) > 1:
            self.meeting.leave(self.chance.choice([*self.meeting.people]))

    def kill(self) -> None:
        name = self.chance.choice(NAMES)
        owner, cuts = self.cluster.owner(), self.meeting.cuts
        elsewhere = {
            person: person.cuts for person in self.meeting.people.values() if not person.is_connected("send", name)
        }
        is_carrying = name in self.meeting.media_nodes
        self.cluster.kill(name)
        self.meeting.run(2.0)
        self.seen["killed owner"] += name == owner
        self.seen["killed media node"] += is_carrying
        if not is_carrying:
            assert self.meeting.cuts == cuts, "their media node is there"
        assert {person: person.cuts for person in elsewhere} == elsewhere
        assert self.meeting.video_pairs == self.meeting.all_pairs
        self.cluster.start(name)

    def freeze(self) -> None:
        name = self.chance.choice(NAMES)
        self.cluster.stop(name)
        self.cluster.advance(self.chance.choice([1.0, 4.0]))
        self.cluster.resume(name, self.chance.random() < 0.5)
        self.seen["freeze"] += 1

    def cut(self) -> None:
        one, *others = self.chance.sample(NAMES, len(NAMES))
        self.cluster.partition([one], others)
        self.cluster.advance(self.chance.choice([0.5, 4.0]))
        self.cluster.heal_partition()
        self.seen["cut"] += 1

    def drain(self) -> None:
        router = self.cluster.nodes[self.chance.choice(NAMES)].router
        router.roster.set_status(weight=0, media_capacity=0)
        for room in [*router.rooms.open_rooms]:
            self.seen["handed over"] += router.rooms.hand_over(room)
        self.meeting.run(1.0)
        router.roster.set_status(weight=1, media_capacity=1000)


@pytest.mark.slow
@pytest.mark.parametrize("part", seeds(4, quick=1))
def test_video_recovers_for_all_participants_after_random_node_faults(part: int) -> None:
    seen: Counter[str] = Counter()
    for seed in range(part, SEEDS, 4):
        history = History(seed, KINDS[seed % len(KINDS)])
        try:
            history.run()
        except BaseException as error:
            error.add_note(f"seed {seed}")
            raise
        seen += history.seen
    for each in ("killed owner", "killed media node", "handed over", "freeze", "cut", "pipes"):
        assert seen[each] > 0, "the histories have what they are for"
