"""Membership commands of a node: join by seeds, leave, remove an unreachable member, and broadcast."""

from palaver.base.net.host_and_port import parse_seed, url_host
from palaver.cluster.membership.bootstrap import MAX_SEEDS, Address, check_address
from palaver.cluster.membership.cluster import LATEST, Cluster, find_node
from palaver.core import ArgumentError, ClusterDriver, Member, Node, ProductionNode, Status


class ClusterManager:
    """Membership commands of a node, executed by its driver. `leave` blocks, so call it in a thread.

    A ProductionNode can take the place of the driver. The commands then use the clock `time.monotonic`, and never block.

    The manager of a Cluster adds and removes the cluster's nodes, which it knows by id or name. No time passes in its commands.
    """

    def __init__(self, driver: ClusterDriver | ProductionNode | Cluster, node_id: str | None = None) -> None:
        self._driver = driver
        self._node_id = driver.node_id if node_id is None and not isinstance(driver, Cluster) else node_id
        self._seeds: tuple[Address, ...] = ()

    @property
    def seeds(self) -> tuple[Address, ...]:
        """Addresses that the node contacts until one answers, and again whenever it is alone."""
        return self._seeds

    def join(
        self,
        *nodes: Address | ProductionNode | Node | Member,
        node: Address | ProductionNode | Node | Member | None = None,
    ) -> bool:
        """Replace the seeds, and return whether they have changed.

        Raises ArgumentError unless there are up to MAX_SEEDS nodes, members, or pairs of an IP address and a port.
        BootstrapConfig resolves names.

        For a Cluster, add each node as `Cluster.add_node` does, and let it exchange views with one member. Return whether a node
        was new. Raises ArgumentError at the first node that is not admitted.
        """
        nodes = nodes if node is None else (*nodes, node)
        if isinstance(self._driver, Cluster):
            return _join_cluster(self._driver, nodes)
        seeds = tuple(_address_of(seed, self._driver) for seed in nodes)
        for seed in seeds:
            try:
                check_address(seed)
            except ValueError as error:
                raise ArgumentError(str(error)) from None
        if len(nodes) > MAX_SEEDS:
            raise ArgumentError(f"a node contacts at most {MAX_SEEDS} seeds, not {len(nodes)}")
        if seeds == self._seeds:
            return False
        self._driver.join(seeds)
        self._seeds = seeds
        return True

    def leave(self, node_id: str | None = None, *, timeout: float = 5.0) -> bool:
        """Announce that this node leaves, or declare another, unreachable node dead.

        Return whether this succeeded: members acknowledged the departure within `timeout` seconds, or the other node is dead. A
        node is not affected unless a quorum has found it unreachable. Raises ArgumentError for an unknown node.

        A ProductionNode only begins to leave, and the result is True. Its event `Stopped` has the acknowledgements.

        For a Cluster, the node announces its departure and is removed, and the result is True.
        """
        if isinstance(self._driver, Cluster):
            _leave_cluster(self._driver, self._node_id if node_id is None else node_id)
            return True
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
        if isinstance(self._driver, Cluster):
            node = find_node(self._driver, node_id)
            return None if node is None else node.status
        member = self._driver.member(node_id)
        return None if member is None else member.proven_status

    def broadcast_change(self, change: bytes | None = None, *, urgent: bool = False) -> None:
        """Send a message to every member, as `ClusterDriver.broadcast` does. `urgent` messages do not wait behind others.

        For a Cluster, omit `change`: all nodes get the changes of the membership at once, instead of in the next rounds. Raises
        ArgumentError if `change` is given for a Cluster, or is missing for a node.
        """
        if isinstance(self._driver, Cluster):
            if change is not None:
                raise ArgumentError("a message needs a sender: call ClusterManager(node).broadcast_change(change)")
            _synchronize_views(self._driver)
        elif change is None:
            raise ArgumentError("pass the change to send; a node spreads changes of the membership by itself")
        elif isinstance(change, dict):
            raise TypeError("members receive a broadcast as bytes: pass json.dumps(change).encode(), not a dict")
        else:
            self._driver.broadcast(change, urgent=urgent)


def _running_nodes(cluster: Cluster) -> list[ProductionNode]:
    return [node for node in cluster.nodes.values() if node.status == "alive"]


def _join_cluster(cluster: Cluster, nodes: tuple[object, ...]) -> bool:
    """Add the nodes that the cluster lacks, and introduce each to a member. Return whether there were any."""
    size = len(cluster.nodes)
    for node in nodes:
        if not isinstance(node, Node):
            raise ArgumentError(f"only a ProductionNode or a Node can join a Cluster, not {node!r}")
        known = find_node(cluster, node.node_id)
        if known is None or (known is not node and isinstance(node, ProductionNode)):
            _admit(cluster, node)
    return len(cluster.nodes) > size


def _admit(cluster: Cluster, node: ProductionNode | Node) -> None:
    if node.status != "alive":
        raise ArgumentError(f"only a node that is alive can join, and {node.node_id} is {node.status}")
    added = cluster.add_node(node)
    seed = next(member for member in cluster.nodes.values() if member.status == "alive")
    added.gossip_to(seed, now=LATEST)
    if seed.member(added.node_id) is None or added.member(seed.node_id) is None:
        cluster.remove_node(added)
        raise ArgumentError(
            f"{added.name or added.node_id} and the member {seed.name or seed.node_id} do not accept each other: "
            "their cluster names, admission rules or wall clocks differ"
        )


def _leave_cluster(cluster: Cluster, node_id: str | None) -> None:
    if node_id is None:
        raise ArgumentError("pass the id or name of the node that leaves the cluster")
    if (node := find_node(cluster, node_id)) is None:
        raise ArgumentError(f"there is no member {node_id}")
    if node.status == "alive":
        if others := [other for other in _running_nodes(cluster) if other is not node]:
            node.gossip_to(others[0], now=LATEST)  # the node may not know any running member yet
        node.update_status("left", now=LATEST)
    cluster.gossip_round(now=LATEST)
    cluster.remove_node(node)


def _synchronize_views(cluster: Cluster) -> None:
    """Let the first node collect the views of all others, and then pass the result on to each."""
    nodes = _running_nodes(cluster)
    for other in nodes[1:] * 2:
        nodes[0].gossip_to(other, now=LATEST)


def _address_of(node: Address | ProductionNode | Node | Member, driver: ClusterDriver | ProductionNode) -> Address:
    if isinstance(node, Node) and not isinstance(node, ProductionNode):
        if (member := driver.member(node.node_id)) is None:
            raise ArgumentError(f"a Node has no address, and {node.node_id} is not a member: pass its address")
        node = member
    if not isinstance(node, ProductionNode | Member):
        return node
    if node.address is None:
        raise ArgumentError(f"the address of the member {node.node_id} is unknown")
    return parse_seed(node.address)


def format_address(address: Address) -> str:
    """Return the address as `host:port`, with brackets around an IPv6 address."""
    host, port = address
    return f"{url_host(host)}:{port}"
