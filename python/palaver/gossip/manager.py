"""Membership commands of a node: join by seeds, leave, remove an unreachable member, and broadcast."""

from __future__ import annotations

from palaver.core import ArgumentError, ClusterDriver, Member, ProductionNode, Status
from palaver.gossip.bootstrap import MAX_SEEDS, Address, check_address
from palaver.settings.addresses import url_host
from palaver.settings.cluster_rules import parse_seed


class ClusterManager:
    """Membership commands of a node, executed by its driver. `leave` blocks, so call it in a thread.

    A ProductionNode can take the place of the driver. The commands then use the clock `time.monotonic`, and never block.
    """

    def __init__(self, driver: ClusterDriver | ProductionNode, node_id: str | None = None) -> None:
        self._driver = driver
        self._node_id = driver.node_id if node_id is None else node_id
        self._seeds: tuple[Address, ...] = ()

    @property
    def seeds(self) -> tuple[Address, ...]:
        """Addresses that the node contacts until one answers, and again whenever it is alone."""
        return self._seeds

    def join(self, *nodes: Address | ProductionNode | Member) -> bool:
        """Replace the seeds, and return whether they have changed.

        Raises ArgumentError unless there are up to MAX_SEEDS nodes, members, or pairs of an IP address and a port.
        BootstrapConfig resolves names.
        """
        seeds = tuple(map(_address_of, nodes))
        for seed in seeds:
            try:
                check_address(seed)
            except ValueError as error:
                raise ArgumentError(str(error)) from None
        if len(nodes) > MAX_SEEDS:
            raise ArgumentError(f"a node contacts at most {MAX_SEEDS} seeds, not {len(nodes)}")
        if seeds == self._seeds:
            return False
        self._driver.join([format_address(seed) for seed in seeds])
        self._seeds = seeds
        return True

    def leave(self, node_id: str | None = None, *, timeout: float = 5.0) -> bool:
        """Announce that this node leaves, or declare another, unreachable node dead.

        Return whether this succeeded: members acknowledged the departure within `timeout` seconds, or the other node is dead. A
        node is not affected unless a quorum has found it unreachable. Raises ArgumentError for an unknown node.

        A ProductionNode only begins to leave, and the result is True. Its event `Stopped` has the acknowledgements.
        """
        if node_id is None or node_id == self._node_id:
            if isinstance(self._driver, ProductionNode):
                self._driver.update_status("left")
                return True
            return self._driver.leave(timeout)
        status = self.proven_status(node_id)
        if status is None:
            raise ArgumentError(f"there is no member {node_id}")
        if status == "unreachable":
            if isinstance(self._driver, ProductionNode):
                self._driver.membership.update(node_id, status="dead")
            else:
                self._driver.force_leave(node_id)
        return self.proven_status(node_id) not in ("alive", "suspect", "unreachable")

    def proven_status(self, node_id: str) -> Status | None:
        """Return a member's status without this node's own verdict, or None for an unknown node."""
        member = self._driver.member(node_id)
        return None if member is None else member.proven_status

    def broadcast_change(self, change: bytes, *, urgent: bool = False) -> None:
        """Send a message to every member, as `ClusterDriver.broadcast` does. `urgent` messages do not wait behind others."""
        self._driver.broadcast(change, urgent=urgent)


def _address_of(node: Address | ProductionNode | Member) -> Address:
    if not isinstance(node, ProductionNode | Member):
        return node
    if node.address is None:
        raise ArgumentError(f"the address of the member {node.node_id} is unknown")
    return parse_seed(node.address)


def format_address(address: Address) -> str:
    """Return the address as `host:port`, with brackets around an IPv6 address."""
    host, port = address
    return f"{url_host(host)}:{port}"
