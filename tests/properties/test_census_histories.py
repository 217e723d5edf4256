"""Random histories in which a few room names open, move and close all the time, while nodes fail and views change.

Rounds of the census follow each other closely, some links are slow, and clocks differ. These invariants must hold:

- A first member never takes a name for unused while a member has the room or a replica.
- No node becomes the owner of a room that a linked node owns, or ignores the replica of a killed node's room.
- A reopened room has an epoch above the epochs and fencing numbers of the closed rooms with its name.
"""

import random
from collections import Counter
from collections.abc import Callable, Sequence
from functools import partial
from itertools import count, permutations
from typing import Any
from unittest.mock import patch

import pytest

from harness.processes.settings import node_settings
from harness.simulation.nodes import Cluster, ClusterClient, Node, WaitingClient
from harness.suite.suites import seeds
from palaver.cluster.links.port import NodeIncarnation
from palaver.cluster.rooms import census
from palaver.cluster.rooms.replica.replica_store import Replica
from palaver.rooms.room import Room

ROOMS = [f"room {number}" for number in range(12)]
PHASES = 2
DELAYS = (0.001, 0.001, 0.01, 0.04, 0.12)
"""Typical delays of one direction of a link, in seconds."""
SETTINGS = [
    node_settings(rooms={"grace_ms": 1000, "partition": partition}, limits={"address_factor": 1000})
    for partition in ("serve", "refuse")
]


class BrokenInvariant(AssertionError):
    """Violation of one of this module's invariants."""


class History(Cluster):
    """Cluster with random clients and faults, which checks the invariants."""

    client = WaitingClient

    def __init__(self, seed: int, has_routing: bool = True) -> None:
        self.rng = rng = random.Random(seed)
        self.counts: Counter[str] = Counter()
        self.violations: list[str] = []
        """Broken invariants. An exception inside a request would only become an error reply."""
        self.is_split = False
        """Whether the network is partitioned or healing, so that a room may have two owners."""
        self.is_node_missing = False
        """Whether a running node may be unreachable, together with the epochs that only this node knows."""
        self.closings: list[tuple[float, str, int]] = []
        """Time, name and highest epoch or fencing number of closed rooms."""
        self.orphans: set[tuple[NodeIncarnation, str]] = set()
        """Holders and names of the replicas of a killed node's rooms, until another node takes each room over."""
        self.visitors = count()
        names, regions = "abcde"[: rng.randint(3, 5)], rng.choice([["eu"], ["eu", "us"], ["eu", "us", "asia"]])
        locations = {name: (rng.choice(regions), "") for name in names}
        super().__init__(*names, seed=seed, locations=locations, settings=rng.choice(SETTINGS))
        self.use_system_clocks()
        self.skews = {name: rng.uniform(0, 100) for name in names}
        self.has_routing = has_routing
        self.is_routed = lambda connection: has_routing and (seed + connection.id) % 3 > 0

    # --- invariants ---

    def start(self, name: str) -> Node:
        node = super().start(name)
        _call_before(node.router.ownership, "_become_owner", partial(self.check_new_owner, node))
        _call_before(node.plane.sessions, "_apply_plan", self.check_epoch)
        node.plane.sessions.close_listeners.append(partial(self.record_closing, node))
        return node

    def linked_nodes(self, node: Node) -> list[Node]:
        members = node.router.roster.members
        return [other for other in self.nodes.values() if other.runs and other.member in members]

    def check_new_owner(self, node: Node, room: str, replica: Replica | None, *_: object) -> None:
        for other in self.linked_nodes(node) if node.runs and not self.is_node_missing else ():
            if other.router.ownership.owns(room):
                self.violations.append(f"two owners: {room} at {node.name} and {other.name}")
            if replica is None and (other.member, room) in self.orphans:
                self.violations.append(f"lost state: {node.name} ignores the replica of {room} at {other.name}")
        if node.runs:
            self.orphans = {orphan for orphan in self.orphans if orphan[1] != room}

    def record_closing(self, node: Node, room: Room) -> None:
        if node.router.replica_sender.successor(room.id) and not self.is_node_missing:
            self.closings.append((self.now, room.id, max(room.log.epoch, room.issued_number)))
            self.counts["leases"] += room.issued_number > 0

    def check_epoch(self, room: Room) -> None:
        earlier = [number for _, name, number in self.closings if name == room.id]
        self.counts["reopened"] += bool(earlier)
        if room.log.epoch <= max(earlier, default=0):
            self.violations.append(f"epoch too low: {room.id}")

    def check_census(self, node: Node) -> None:
        ownership = node.router.ownership
        if self.is_split or not (node.runs and ownership.census.is_complete):
            return
        view = [node, *self.linked_nodes(node)]
        # A node that returns from a stall may replicate to one member before it has a link with the next.
        returning = {other.member for other in self.nodes.values() if other.runs and other not in view}
        for room in filter(ownership.census.is_unused, ROOMS):
            for other in view:
                replica = other.router.replicas.get(room)
                has_room = other.router.ownership.owns(room) or (replica is not None and replica.owner not in returning)
                if has_room and ownership.is_first(room):
                    self.violations.append(f"missing name: {node.name} lacks {room} of {other.name}")

    def check(self) -> None:
        for node in self.nodes.values():
            self.check_census(node)
        if self.violations:
            raise BrokenInvariant(self.violations[0])

    # --- steps ---

    def random_node(self) -> Node:
        return self.nodes[self.rng.choice(self.others())]

    def visit(self, room: str, homes: Sequence[str] = (), stays: Sequence[float] = (0.1, 0.3, 1.0)) -> None:
        """Let a client join a room, and take a lease and leave after one of the `stays`, in seconds."""
        client = self.connect_at(self.rng.choice(homes or self.others()))
        request = client.request("join", room=room, token=self.token(f"visitor {next(self.visitors)}"))
        self.clock.later(self.rng.choice(stays), partial(self.leave, client, request))

    def leave(self, client: ClusterClient, join: int) -> None:
        if client.is_open and join not in client.replies:
            self.clock.later(0.1, partial(self.leave, client, join))
        elif client.is_open:
            self.counts["joins" if "result" in client.replies[join] else "refused joins"] += 1
            client.request("claim", name="floor")
            client.request("leave")
            self.clock.later(0.5, client.lose)

    def query(self, room: str) -> None:
        self.random_node().router.ownership.find(room, lambda owner: None, is_wanted=False)

    def race(self) -> None:
        room = self.rng.choice(ROOMS)
        for _ in range(self.rng.randint(1, 4)):
            self.rng.choice([self.visit, self.query])(room)
            self.advance(self.rng.choice([0.0, 0.005, 0.03]))

    def move_room(self) -> None:
        """Hand a room to its successor, as in a drain, or to any node with space, as at `limits.sessions`."""
        router = self.random_node().router
        if (rooms := sorted(router.rooms.open_rooms)) and not self.is_node_missing:
            targets = sorted(member for member in router.roster.members if member.node in router.roster.eligible)
            self.counts["handovers"] += router.rooms.hand_over(
                self.rng.choice(rooms), self.rng.choice([None, *targets])
            )

    def change_load(self) -> None:
        self.random_node().router.roster.set_status(is_full=self.rng.random() < 0.3)

    def run_clients(self, seconds: float) -> None:
        end = self.now + seconds
        while self.now < end:
            self.rng.choice([self.race, self.race, self.move_room, self.change_load])()
            self.advance(self.rng.uniform(0.0, 0.15))
            self.check()

    # --- phases ---

    def change_delays(self) -> None:
        for pair in permutations([node.member.node for node in self.nodes.values()], 2):
            self.network.fixed_delays[pair] = self.rng.choice(DELAYS) * self.rng.uniform(0.8, 1.0)

    def change_weights(self) -> None:
        """Change the weight of a node and restore it, so that the view returns to an earlier digest."""
        for _ in range(3):
            roster = self.random_node().router.roster
            for weight in self.rng.choice([0, 5]), 1:
                roster.set_status(weight=weight)
                self.run_clients(self.rng.choice([0.01, 0.2, 0.4]))

    def restart_round(self) -> None:
        """Start a round with a new number and the same digest."""
        roster = self.random_node().router.roster
        roster.set_status(weight=2)
        roster.set_status(weight=1)

    def move_quiet_rooms(self) -> None:
        """Move rooms during overlapping rounds, without the requests of clients, whose claims would record the names again."""
        for room in ROOMS:
            owners = [name for name, node in self.nodes.items() if node.router.ownership.owns(room)]
            self.visit(
                room,
                owners or [name for name, node in self.nodes.items() if node.router.ownership.is_first(room)],
                stays=[5.0],
            )
        self.advance(0.8)
        for _ in range(3):
            for _ in range(self.rng.randint(1, 3)):
                self.restart_round()
                self.advance(self.rng.uniform(0.0, 0.15))
            for _ in ROOMS:
                self.move_room()
            for _ in range(6):
                self.advance(0.1)
                self.check()

    def race_for_new_names(self) -> None:
        """Let two nodes ask for each of many new names, while only some nodes have completed a round."""
        self.restart_round()
        rooms = [f"new {next(self.visitors)}" for _ in range(40)]
        for room in rooms:
            # A surplus name must be harmless. It lets a claim to all members race with a reservation.
            self.random_node().router.ownership.census.record(room)
            for _ in range(2):
                ownership = self.random_node().router.ownership
                ownership.find(room, lambda owner: None, is_routed=self.has_routing and self.rng.random() < 0.5)
                self.advance(0.01)
        self.advance(1.0)
        for node in self.nodes.values():
            for room in filter(node.router.ownership.owns, rooms):
                node.router.ownership.closed(room)

    def restart(self) -> None:
        name, with_machine = self.random_node().name, self.rng.random() < 0.3
        self.forget_recent_closings()
        killed = self.nodes[name]
        self.orphans = {
            (other.member, room)
            for other in self.linked_nodes(killed)
            for room in other.router.replicas.rooms_of(killed.member)
            if killed.router.replica_sender.holder(room) == other.member
        }
        self.kill(name, with_machine)
        self.run_clients(2.5 if with_machine else self.rng.choice([0.2, 1.0]))
        self.start(name)

    def pause(self) -> None:
        """Stop a node so briefly that its links survive."""
        self.stop(name := self.random_node().name)
        self.run_clients(0.6)
        self.resume(name)

    def stall(self) -> None:
        node, self.is_node_missing = self.random_node(), True
        self.forget_recent_closings()
        self.stop(node.name)
        self.run_clients(3.0)
        node.runs = True  # A timer may run before the node reads any socket.
        self.check()
        self.resume(node.name, clients_first=self.rng.random() < 0.5)
        self.run_clients(1.0)
        self.wait_for_merges()

    def split(self) -> None:
        names, size = self.rng.sample([*self.nodes], len(self.nodes)), self.rng.randint(1, 2)
        self.is_split = self.is_node_missing = True
        self.closings.clear()
        self.partition(names[:size], names[size:])
        self.run_clients(self.rng.choice([0.5, 3.0]))
        self.heal_partition()
        self.wait_for_merges()

    def form_chain(self) -> None:
        """Connect each node only with its neighbours. No single relay joins the ends of a chain of four, so views differ."""
        members = self.rng.sample([node.member for node in self.nodes.values()], len(self.nodes))
        cuts = [(member, distant) for index, member in enumerate(members) for distant in members[index + 2 :]]
        self.is_split = self.is_node_missing = True
        self.closings.clear()
        for cut in cuts:
            self.network.cut(*cut)
        self.advance(3.0)
        self.is_split = False
        self.run_clients(1.5)
        self.is_split = True
        for cut in cuts:
            self.network.heal(*cut)
        self.wait_for_merges()

    def wait_for_merges(self) -> None:
        # Simulated links reconnect without backoff, so the late messages of a slow relay could close a direct link repeatedly.
        self.network.fixed_delays.clear()
        self.advance(2.0)
        self.is_split = self.is_node_missing = False

    def forget_recent_closings(self) -> None:
        """Exempt the closings whose messages may still be on their way when a node fails."""
        self.closings = [closing for closing in self.closings if closing[0] < self.now - 2 * max(DELAYS)]

    def run(self) -> None:
        phases = {
            self.change_weights: 3,
            self.restart: 4,
            self.move_quiet_rooms: 2,
            self.race_for_new_names: 2,
            self.pause: 2,
            self.stall: 1,
            self.split: 1,
            self.form_chain: 1,
        }
        for phase in self.rng.choices([*phases], [*phases.values()], k=PHASES):
            self.change_delays()
            self.run_clients(1.5)
            self.counts[phase.__name__] += 1
            phase()
        self.advance(2.0)
        self.check()
        for node in self.nodes.values():
            assert node.router.ownership.census.is_complete
            self.counts.update(node.router.ownership.claim_counts)
        for room in ROOMS:
            assert sum(node.router.ownership.owns(room) for node in self.nodes.values()) <= 1


def _call_before(target: object, name: str, observe: Callable[..., None]) -> None:
    method = getattr(target, name)

    def observed(*arguments: Any, **options: Any) -> Any:
        observe(*arguments)
        return method(*arguments, **options)

    setattr(target, name, observed)


def history(seed: int, *, has_routing: bool = True) -> Counter[str]:
    """Run one history, and return how often each kind of event has happened. `has_routing` adds routed clients."""
    # Short intervals and slices make rounds overlap with everything else.
    refresh_seconds, names_per_tick = (0.3, 0.3, 2.0)[seed % 3], (2, 1000)[seed % 2]
    with patch.multiple(census, REFRESH_SECONDS=refresh_seconds, NAMES_PER_TICK=names_per_tick):
        cluster = History(seed, has_routing)
        cluster.run()
    return cluster.counts


@pytest.mark.parametrize("seed", seeds(300, quick=2))
def test_claims_that_ask_one_member_keep_one_owner_and_rising_epochs(seed: int) -> None:
    counts = history(seed)
    assert counts["one"] and counts["joins"]


@pytest.mark.parametrize("seed", seeds(12, quick=1))
def test_postponed_rounds_and_batched_claims_of_large_clusters_keep_one_owner(seed: int) -> None:
    with (
        patch.multiple(census, FEW_MEMBERS=0, POSTPONE_SECONDS_PER_LINK=0.05),
        patch("palaver.cluster.rooms.ownership.FEW_MEMBERS", 0),
    ):
        assert history(seed)["joins"]
