"""Simulated cluster of machines with several workers, and the messages that the end of one machine causes."""

from collections import Counter
from collections.abc import Callable
from functools import partial

from harness.simulation.nodes import Cluster, Node
from palaver.cluster.links.indirect import MESSAGE_PREFIX
from palaver.cluster.links.port import NodeIncarnation
from palaver.cluster.rooms import wire

STAGGER_SECONDS = 0.01
"""Time between the same step of two workers of a stopping machine, in seconds."""


class Machines(Cluster):
    """Cluster that counts the messages of each node by their type. The last machine is the one that ends."""

    def __init__(self, machines: int, workers: int) -> None:
        names = [f"{machine}-{worker}" for machine in range(machines) for worker in range(workers)]
        self._size = len(names)
        self.sent: dict[str, Counter[str]] = {name: Counter() for name in names}
        self._is_forming = True
        super().__init__(*names)
        self._is_forming = False
        self.ending = [self.nodes[name] for name in names[-workers:]]
        self.complete_census()
        for name, node in self.nodes.items():
            node.memory_links.send = partial(self._count, self.sent[name], node.memory_links.send)

    def start(self, name: str) -> Node:
        node = super().start(name)
        roster, majority = node.router.roster, node.router.majority
        roster.report_change, majority._update = map(self._coalesce, (roster.report_change, majority._update))
        return node

    def _coalesce(self, update: Callable[[], None]) -> Callable[[], None]:
        """Return `update` limited to one call a tick while the cluster forms, which otherwise takes cubic time."""
        pending: list[Callable[[], None]] = []

        def request() -> None:
            if not self._is_forming:
                update()
            elif not pending:
                pending.append(update)
                self.clock.later(self.tick, lambda: pending.pop()())

        return request

    def workers_with(self, name: str) -> tuple[str, ...]:
        return tuple(other for other in self.sent if other.partition("-")[0] == name.partition("-")[0])

    def _update_rosters(self) -> None:
        if len(self.nodes) == self._size:
            super()._update_rosters()

    @staticmethod
    def _count(counts: Counter[str], send: Callable[..., bool], to: NodeIncarnation, message: bytes) -> bool:
        counts["relay" if message.startswith(MESSAGE_PREFIX) else type(wire.decode(message)).__name__] += 1
        return send(to, message)

    def take_counts(self) -> Counter[str]:
        """Return the messages of all nodes since the last call."""
        total = sum(self.sent.values(), Counter())
        for counts in self.sent.values():
            counts.clear()
        return total

    def open_rooms(self, count: int) -> None:
        """Open rooms with one participant each, who is connected to the first node."""
        for number in range(count):
            self.enter_at("0-0", f"person-{number}", f"room-{number}")
        self.advance(0.1)
        self.take_counts()

    @property
    def room_count(self) -> int:
        return sum(len(self.nodes[name].plane.sessions.rooms) for name in self.others())

    def complete_census(self) -> None:
        deadline = self.now + 60
        while not all(self.nodes[name].router.ownership.census.is_complete for name in self.others()):
            assert self.now < deadline, "the census does not complete"
            self.advance(self.tick)

    def stop_machine(self) -> None:
        """Take the last machine through the steps of a real node's stop."""
        for step in (_announce_stop, _hand_over, _ask_members, lambda node: self.kill(node.name)):
            for node in self.ending:
                step(node)
                self.advance(STAGGER_SECONDS)
        self.advance(2.0)


def _announce_stop(node: Node) -> None:
    node.router.majority.leave()
    node.router.roster.set_status(weight=0)


def _hand_over(node: Node) -> None:
    for room in [*node.router.rooms.open_rooms]:
        assert node.router.rooms.hand_over(room)


def _ask_members(node: Node) -> None:
    node.router.roster.probe_all()
