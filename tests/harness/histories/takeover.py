"""Failures of a room's owner, with a participant at each node who observes the takeover."""

from collections.abc import Callable
from typing import Any, Final, NamedTuple

from harness.simulation.nodes import Cluster, ClusterClient
from palaver.rooms.room import Room


class Fault(NamedTuple):
    """Failure of a room's owner."""

    strike: Callable[[Cluster, str], None]
    seconds: float
    """Time until another node owns the room and its clients know, in seconds."""
    is_known: bool = True
    """Whether the successor knows that its replica is complete. Then clients of other nodes keep their connections."""


def drain(cluster: Cluster, owner: str) -> None:
    """Hand over all rooms of a node."""
    router = cluster.nodes[owner].router
    router.roster.set_status(weight=0)
    for room in [*router.rooms.open_rooms]:
        assert router.rooms.hand_over(room)


FAULTS: Final = {
    "killed": Fault(Cluster.kill, 0.3),
    "drained": Fault(drain, 0.5),
    "lost with its machine": Fault(lambda cluster, owner: cluster.kill(owner, with_machine=True), 2.0, False),
    "frozen": Fault(Cluster.stop, 3.0, False),
}
KNOWN: Final = [name for name, fault in FAULTS.items() if fault.is_known]


class Takeover:
    """A room with one participant at each node, whose owner is about to fail."""

    def __init__(self, fault: str, cluster: Cluster | None = None, *, binary: bool = False) -> None:
        self.cluster = cluster or Cluster("a", "b", "c", "d")
        self.fault = FAULTS[fault]
        self._identities: dict[str, tuple[str, Any]] = {}
        """Identity and role of each token, by peer id."""
        people = [self.enter(name, f"at {name}", binary=binary) for name in self.cluster.nodes]
        self.owner = self.cluster.owner()
        self.at_owner = next(each for each in people if each.node.name == self.owner)
        self.away = [each for each in people if each is not self.at_owner]
        """Clients connected to other nodes than the owner."""
        for each in people:
            each.take()

    @property
    def room(self) -> Room:
        return self.cluster.nodes[self.cluster.owner()].plane.sessions.rooms["room"]

    def enter(self, node: str, identity: str, **more: Any) -> ClusterClient:
        client = self.cluster.enter_at(node, identity, **more)
        self._identities[client.peer] = identity, more.get("role", "participant")
        return client

    def promote(self, client: ClusterClient) -> None:
        """Give a client the role of a moderator."""
        self.room.set_role(self.room.participants[client.peer], "moderator", by="")
        self.cluster.advance(0.1)

    def cause_failure(self) -> None:
        self.fault.strike(self.cluster, self.owner)

    def settle(self) -> None:
        self.cluster.advance(self.fault.seconds)
        assert self.cluster.owner() != self.owner, "another node decides the room"

    def resumed_client(self, before: ClusterClient) -> Any:
        """Return the client after the takeover. If disconnected, resume at its node, or at another one if that has ended."""
        if before.closed is None:
            return before
        runs = self.cluster.others()
        name = before.node.name if before.node.name in runs else runs[0]
        client = self.cluster.connect_at(name, bearer=self.cluster.token(*self._identities[before.peer]))
        assert client.resume(before)["resumed"] is True
        return client

    def fail_and_resume(self) -> list[ClusterClient]:
        """Run the failure and resume all clients. A suspended owner continues before its own client resumes."""
        self.cause_failure()
        self.settle()
        people = [self.resumed_client(each) for each in self.away]
        if self.cluster.nodes[self.owner].unread is not None:
            self.cluster.resume(self.owner)
            self.cluster.advance(2.0)
            assert self.cluster.owner() != self.owner, "it gives the room up"
        return [*people, self.resumed_client(self.at_owner)]
