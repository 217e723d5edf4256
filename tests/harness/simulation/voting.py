"""Operations on the voters of a simulated cluster, and claimants of leases that bypass rooms and clients."""

from collections.abc import Callable
from itertools import pairwise

from harness.simulation.nodes import Cluster, Node
from harness.simulation.simulated_media import VirtualFuture
from palaver.cluster.rooms.voting.majority import Majority
from palaver.features.leases.reservations import MAX_HOLD_SECONDS, LeaseRequest

NOTICE_SECONDS = 2.5
"""Time in which all nodes notice a partition or its end, in seconds."""


class SlowDisk:
    """DiskWriter whose writes take effect after the time in `AgingCluster.sync_seconds`."""

    def __init__(self, cluster: AgingCluster, name: str) -> None:
        self._cluster, self._name = cluster, name

    def start(self, write: Callable[[], object], done: Callable[[BaseException | None], None]) -> None:
        cluster, began_at = self._cluster, self._cluster.now

        def finish() -> None:
            if (remaining := began_at + cluster.sync_seconds.get(self._name, 0) - cluster.now) > 1e-6:
                cluster.clock.later(min(remaining, 0.25), finish)
                return
            try:
                write()
            except OSError as error:
                done(error)
            else:
                done(None)

        cluster.clock.later(0, finish)

    def new_future(self) -> VirtualFuture:
        return VirtualFuture(self._cluster.clock.later)


class AgingCluster(Cluster):
    """Cluster with varying delays, whose disks can become slow or hang."""

    delay = (0.001, 0.03)

    def __init__(self, *names: str, **options) -> None:
        self.sync_seconds: dict[str, float] = {}
        """Duration of a write, by the node's name. Infinity is a hanging disk."""
        super().__init__(*names, **options)
        self.advance(1)

    def start(self, name: str) -> Node:
        node = super().start(name)
        node.plane.writes.writer = SlowDisk(self, name)
        return node


def expecting(machines: int, base: type[Cluster] = Cluster) -> type[Cluster]:
    return type("Expecting", (base,), {"expected_machines": machines})


def majority_at(cluster: Cluster, name: str) -> Majority:
    return cluster.nodes[name].router.majority


def majority(cluster: Cluster) -> set[str]:
    return {name for name in cluster.others() if not majority_at(cluster, name).is_minority}


def voters(cluster: Cluster, name: str) -> str:
    return "".join(majority_at(cluster, name).voter_names)


def leader(cluster: Cluster) -> str:
    (name,) = (
        name for name in cluster.others() if majority_at(cluster, name).consensus.leader == cluster.nodes[name].member
    )
    return name


def is_agreed(cluster: Cluster) -> bool:
    return all(majority_at(cluster, name).is_agreed for name in cluster.others())


def split(cluster: Cluster, *side: str, seconds: float = NOTICE_SECONDS) -> None:
    cluster.partition(side, [name for name in cluster.nodes if name not in side])
    cluster.advance(seconds)


def restart(cluster: Cluster, name: str) -> None:
    """Start a node's next process on the side of the partition that the node was on."""
    cluster.start(name)
    cluster.partition(*cluster._sides)


def stop_orderly(cluster: Cluster, *names: str) -> None:
    for name in names:
        majority_at(cluster, name).leave()
    deadline = cluster.now + 2
    cluster.advance(0.02)
    while cluster.now < deadline and any(majority_at(cluster, name).awaits_handover for name in names):
        cluster.advance(0.02)
    for name in names:
        cluster.kill(name)


def use_leases(cluster: Cluster, count: int) -> None:
    """Add entries to the log, if there is a leader."""
    for _ in range(count):
        node = cluster.nodes[cluster.others()[0]]
        node.router.majority.notify(LeaseRequest("grant", "other", "lease", "holder", int(node.plane.wall() * 1e6)))
        cluster.advance(cluster.delay[1] * 2 + 0.001)


class Claimant:
    """Client that keeps claiming one lease at its node, as if that node owned the room, and follows the rules for holders."""

    def __init__(self, cluster: Cluster, node: str, lease: str = "wheel") -> None:
        self._cluster, self.node, self._lease = cluster, node, lease
        self.holds: dict[int, tuple[float, float]] = {}
        """Beginning and end of each hold, by fencing number."""
        self._number = self._highest = 0
        self._waits_at: Node | None = None
        """Process at which a claim for a new number waits."""
        self.is_connected = True
        self._claim()

    @property
    def is_holder(self) -> bool:
        return self._number in self.holds and self.holds[self._number][1] > self._cluster.now

    def _claim(self) -> None:
        cluster, node, sent_at = self._cluster, self._cluster.nodes[self.node], self._cluster.now
        cluster.clock.later(1.0, self._claim)
        is_renewal = self.is_holder
        if not (node.runs and self.is_connected) or self._waits_at is node:
            return
        if not is_renewal:
            self._waits_at = node
            self._number = max(self._highest + 1, int(node.plane.wall() * 1e6))
        number, holder = self._number, f"{self.node} {self._number}"

        def finish(is_won: bool, highest: int) -> None:
            self._highest = max(self._highest, highest)
            if number == self._number and not is_renewal:
                self._waits_at = None
            is_in_time = cluster.now < sent_at + MAX_HOLD_SECONDS
            if is_won and node.runs and number == self._number and is_renewal == self.is_holder and is_in_time:
                self.holds[number] = self.holds.get(number, [cluster.now])[0], sent_at + MAX_HOLD_SECONDS

        request = LeaseRequest(
            "renew" if is_renewal else "grant", "room", self._lease, holder, number, MAX_HOLD_SECONDS
        )
        node.router.majority.vote(request, finish)


def assert_one_holder_at_a_time(claimants: list[Claimant]) -> None:
    holds = sorted((span, number) for claimant in claimants for number, span in claimant.holds.items())
    assert holds
    for ((_, end), number), ((beginning, _), next_number) in pairwise(holds):
        assert end <= beginning, f"two holders: {holds}"
        assert number < next_number, f"a falling number: {holds}"
