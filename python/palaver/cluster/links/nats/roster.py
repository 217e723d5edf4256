"""Members of a cluster over NATS, including those that are currently missing.

Only a link proves that a member is alive, because anybody can replay a greeting. A member counts as unreachable if its link ends
although the member has not announced that it leaves. This way, a node can tell whether it is in the smaller part of a partitioned
cluster.
"""

import time
from collections.abc import Callable
from typing import Final

from msgspec import Struct

from palaver.cluster.links.port import HEARTBEAT_SECONDS, NodeIncarnation
from palaver.core import Status, events
from palaver.observe import member_names

FIRST_REPORT_HEARTBEATS: Final = round(1.0 / HEARTBEAT_SECONDS)
"""Time from the first connection to NATS until the node reports that it has joined or is alone, in heartbeat intervals. Other
members reply within a few round trips."""
FORGET_HEARTBEATS: Final = round(60.0 / HEARTBEAT_SECONDS)
"""Time until a missing member is forgotten, in heartbeats. Applies only while more than half of the members are present."""
REFUSED_HEARTBEATS: Final = round(15.0 / HEARTBEAT_SECONDS)
"""Time for which a refused member counts as alive after its last greeting, in heartbeats. Members greet every 5 s."""


class _KnownMember(Struct):
    member: NodeIncarnation
    name: str
    machine: str
    is_linked: bool = True
    missing_heartbeats: int = 0
    is_refused: bool = False

    @property
    def is_alive(self) -> bool:
        return self.is_linked or (self.is_refused and self.missing_heartbeats <= REFUSED_HEARTBEATS)


class NatsMemberList:
    """Members of a cluster over NATS, derived from their links. Calls `changed` with the event types of the gossip driver."""

    def __init__(self, changed: Callable[[events.Event], None]) -> None:
        self._changed = changed
        self._known: dict[str, _KnownMember] = {}
        self._heartbeats_left: int | None = None
        """Heartbeat intervals until the node reports that it has joined or is alone; None before the first connection to NATS."""

    @property
    def has_missing_members(self) -> bool:
        return any(not known.is_linked for known in self._known.values())

    @property
    def is_discovery_done(self) -> bool:
        return self._heartbeats_left == 0

    def processes(self) -> list[NodeIncarnation]:
        """Return the processes that have a link, or have lost it without leaving."""
        return [known.member for known in self._known.values()]

    def members(self) -> list[events.Member]:
        """Return all members except this node."""
        return [as_gossip_member(known.member, known.name, known.is_alive) for known in self._known.values()]

    def machines(self) -> dict[str, str]:
        """Return the machine of each other member, by node id. A member that names none counts as a machine of its own."""
        return {node: known.machine or node for node, known in self._known.items()}

    def connected(self) -> None:
        if self._heartbeats_left is None:
            self._heartbeats_left = FIRST_REPORT_HEARTBEATS

    def linked(self, member: NodeIncarnation, name: str, machine: str = "") -> None:
        self._known[member.node] = _KnownMember(member, name, machine)
        member_names.set_name(member.node, name)
        self._report()

    def unlinked(self, member: NodeIncarnation) -> None:
        known = self._known.get(member.node)
        if known is not None:
            known.is_linked = False
            self._report()

    def refused(self, member: NodeIncarnation) -> None:
        """Record a sign of life from a process that gets no link, so that the member stays listed until it is stopped."""
        known = self._known.get(member.node)
        if known is not None and known.member == member:
            known.is_refused, known.missing_heartbeats = True, 0

    def departed(self, member: NodeIncarnation) -> None:
        self._known.pop(member.node, None)

    def tick(self) -> None:
        """Report the initial members, and forget members that have long been missing. Must be called every HEARTBEAT_SECONDS."""
        if self._heartbeats_left:
            self._heartbeats_left -= 1
            if not self._heartbeats_left:
                self._changed(events.Joined() if self._known else events.Alone())
        present = 1 + sum(known.is_linked for known in self._known.values())
        for node, known in list(self._known.items()):
            known.missing_heartbeats = 0 if known.is_linked else known.missing_heartbeats + 1
            if known.missing_heartbeats > FORGET_HEARTBEATS and 2 * present > 1 + len(self._known):
                del self._known[node]
                self._report()

    def _report(self) -> None:
        if self._heartbeats_left == 0:
            self._changed(events.ViewChanged(()) if self._known else events.Alone())


def as_gossip_member(member: NodeIncarnation, name: str, is_alive: bool) -> events.Member:
    """Convert a member of a NATS cluster to the gossip driver's `events.Member`, with default values for unknown fields."""
    status: Status = "alive" if is_alive else "unreachable"
    return events.Member(
        node_id=member.node,
        status=status,
        suspected=False,
        incarnation=member.life,
        name=name,
        address=None,
        region="",
        zone="",
        load=0,
        sessions=0,
        draining=False,
        last_heartbeat=time.monotonic() if is_alive else 0.0,
        rtt=None,
        takes_links=True,
        proven_status=status,
    )
