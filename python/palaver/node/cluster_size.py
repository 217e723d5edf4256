"""Warning about a cluster of two machines with `rooms.partition = "refuse"`, which stops serving when its only voter fails."""

import logging
import time
from typing import Final

from palaver.base.ticks import next_tick
from palaver.node.cluster_rooms import RoomRouterDriver
from palaver.node.gossip_membership import GossipMembership
from palaver.node.membership import Membership
from palaver.settings import LiveSettings
from palaver.settings.remarks import TWO_MACHINES_REFUSE

log = logging.getLogger(__name__)

CHECK_SECONDS: Final = 1.0
STARTUP_SECONDS: Final = 30.0
"""Time that a third machine gets to join a new cluster of two, in seconds. Nothing else tells that cluster from one of three."""
ABSENCE_SECONDS: Final = 600.0
"""Time that a known third machine gets to start or return, in seconds."""


class ClusterSize:
    """Decision whether a cluster has two machines for good, and not only while a third one starts or restarts."""

    def __init__(self) -> None:
        self._has_two_since: float | None = None
        self._has_had_more = False

    def stays_at_two(self, machines: int, *, misses_machine: bool, now: float) -> bool:
        """Record the number of running machines, and return whether it has been two for long enough.

        `misses_machine`: a seed, member or voter is known that does not run.
        """
        self._has_had_more |= machines > 2
        if machines != 2:
            self._has_two_since = None
            return False
        if self._has_two_since is None:
            self._has_two_since = now
        delay = ABSENCE_SECONDS if misses_machine or self._has_had_more else STARTUP_SECONDS
        return now >= self._has_two_since + delay


async def warn_of_two_machines(settings: LiveSettings, cluster: Membership, rooms: RoomRouterDriver) -> None:
    """Log one warning when the cluster stays at two machines with `refuse`, which a reload may also set later."""
    if (
        settings.tree.cluster.expected_machines > 1
    ):  # `remarks` has warned at the start, or more machines keep their votes
        return
    size = ClusterSize()
    while True:
        await next_tick(CHECK_SECONDS)
        if settings.tree.rooms.partition == "refuse":
            machines = len(rooms.router.majority.consensus.candidates)
            misses_machine = machines == 2 and _misses_machine(cluster, rooms)
            if size.stays_at_two(machines, misses_machine=misses_machine, now=time.monotonic()):
                log.warning(TWO_MACHINES_REFUSE)
                return


def _misses_machine(cluster: Membership, rooms: RoomRouterDriver) -> bool:
    has_missing_seed = isinstance(cluster, GossipMembership) and cluster.has_missing_seed
    has_absent_member = any(member.status != "alive" for member in cluster.members())
    return has_missing_seed or has_absent_member or bool(rooms.router.majority.missing_names)
