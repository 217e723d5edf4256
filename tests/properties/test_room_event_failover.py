"""The events of a room stay complete for a receiver while the room's nodes are killed or drained."""

import random
from collections import Counter
from itertools import pairwise
from typing import Any

import pytest

from harness.apps.replayed_room import ReplayedRoom
from harness.simulation.nodes import ClusterClient
from harness.simulation.plane import Refusal
from harness.simulation.webhook_cluster import WebhookCluster
from harness.suite.suites import seeds
from palaver.signaling.administration import OPERATOR

NODES = ("a", "b", "c")
PEOPLE = ("anna", "mo", "ben", "eve")
STEPS = 60


class Moving:
    def __init__(self, seed: int) -> None:
        self.chance = random.Random(seed)
        self.cluster = WebhookCluster(*NODES)
        self.clients: dict[str, ClusterClient] = {}
        self.seen: Counter[str] = Counter()
        self.last_numbers: set[int] = set()
        """Number of each killed owner's last event, after which the numbers jump."""
        self.step()

    def step(self) -> None:
        pick, who = self.chance.choice, self.chance.choice(PEOPLE)
        client = self.clients.get(who)
        if client is None or client.closed is not None:
            node = pick([name for name, each in self.cluster.nodes.items() if each.runs])
            client = self.clients[who] = self.cluster.connect_at(node)
            client.join(token=self.cluster.token(who, role="owner" if who == "anna" else "moderator"))
            return
        other = self.clients.get(pick(PEOPLE), client).peer
        asked: tuple[str, dict[str, Any]] = pick(
            [
                ("updateRoom", {"attributes": {pick("xy"): pick("12")}}),
                ("updatePeer", {"peer": pick([None, other]), "name": pick("abc")}),
                ("lockRoom", {"message": pick("ab")}),
                ("unlockRoom", {}),
                ("setRole", {"peer": other, "role": pick(["participant", "moderator"])}),
                ("mute", {"target": {"peer": other}}),
                ("unmute", {"target": {"allExcept": []}}),
                ("kickUser", {"peer": other}),
                ("sendMessage", {"topic": "t", "data": 1}),
            ]
        )
        client.call(asked[0], **asked[1])

    def rule(self) -> None:
        """The operator bans somebody who is not there, which changes nothing of the room."""
        administration = self.cluster.nodes[self.cluster.owner()].plane.administration
        administration.ban(f"mallory {self.chance.random()}", "room", 60, "enough", OPERATOR)
        self.cluster.nodes[self.cluster.owner()].router.replica_sender.send_changes()

    def take_some(self) -> None:
        for name, node in self.cluster.nodes.items():
            if node.runs:
                self.cluster.send(name, self.chance.randrange(5))

    def lose_the_owner(self) -> None:
        """Its next process knows nothing of what it had to tell, as one with another disk."""
        owner = self.cluster.owner()
        if self.chance.random() < 0.7:
            self.seen["killed with events"] += bool(self.cluster.waiting(owner))
            self.last_numbers.add(self.cluster.nodes[owner].plane.sessions.rooms["room"].incarnation.seq)
            self.cluster.kill(owner)
            self.cluster.advance(2.0)
            self.cluster.start(owner)
        else:
            self.cluster.send(owner)  # it goes on telling these
            self.cluster.nodes[owner].router.rooms.hand_over("room")
            self.seen["handed over"] += 1
        self.cluster.advance(1.0)

    def run(self) -> None:
        for _ in range(STEPS):
            try:
                self.step()
            except Refusal:
                self.seen["refused"] += 1
            self.cluster.advance(0.01)
            if self.chance.random() < 0.1:
                self.rule()
            if self.chance.random() < 0.3:
                self.take_some()
            if self.chance.random() < 0.1:
                self.lose_the_owner()
        for name, node in self.cluster.nodes.items():
            if node.runs:
                self.cluster.send(name)


@pytest.mark.parametrize("seed", seeds(30, quick=4))
def test_replayed_events_reproduce_the_room_after_node_kills_and_drains(seed: int) -> None:
    moving = Moving(seed)
    moving.run()
    told = {each["id"]: each for each in moving.cluster.taken}
    room = moving.cluster.nodes[moving.cluster.owner()].plane.sessions.rooms["room"]
    life = sorted(
        (each for each in told.values() if each["room"]["sid"] == room.incarnation.sid), key=lambda each: each["seq"]
    )
    numbers = [each["seq"] for each in life]
    assert all(
        after == before + 1 or (after > before and before in moving.last_numbers)
        for before, after in pairwise([0, *numbers])
    )
    ReplayedRoom(life).check(room, *PEOPLE)


def test_random_failover_scenarios_cover_room_handoffs_and_room_owners_killed_with_pending_events() -> None:
    seen: Counter[str] = Counter()
    for seed in range(10):
        moving = Moving(seed)
        moving.run()
        seen += moving.seen
        if min(seen["killed with events"], seen["handed over"]) > 5:
            break
    assert min(seen["killed with events"], seen["handed over"]) > 5, seen
