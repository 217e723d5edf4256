"""Choice of a room's owner and successor by region, zone and load, as pure functions of the nodes' statuses.

Each choice sorts the nodes into classes, and rendezvous hashing picks one node of the best class by weight. The choices are only
preferences: nodes may disagree about them, and `Ownership` still lets one node win.
"""

from collections.abc import Callable, Collection, Mapping

from palaver.cluster.rooms.wire import NodeStatus
from palaver.core import rendezvous

Statuses = Mapping[str, NodeStatus]
"""Statuses of the nodes that may own rooms, by node id."""
Candidates = dict[str, int]
"""Weights of equally suitable nodes, by node id."""


def choose(room: str, candidates: Candidates, *preferred: str) -> str | None:
    """Return the first `preferred` node that is a candidate, or else the candidate that rendezvous hashing selects, if any."""
    for node in preferred:
        if node in candidates:
            return node
    return rendezvous(room, candidates)[0] if len(candidates) > 1 else next(iter(candidates), None)


def owner_candidates(nodes: Statuses, region: str) -> Candidates:
    """Return the best nodes for a new room that somebody in `region` asks for. A distant node is better than a full one."""
    return _best(
        nodes, lambda _, node: (not node.spare_sessions, node.is_full, node.region != region, node.is_busy_with_media)
    )


def nearby_candidates(candidates: Candidates, nearby: Collection[str]) -> Candidates:
    """Return the candidates for a new room whose clients a load balancer sends to the `nearby` nodes.

    Different weights are the operator's order to distribute rooms in another way than the load balancer does.
    """
    if len(set(candidates.values())) > 1:
        return candidates
    return {id: weight for id, weight in candidates.items() if id in nearby} or candidates


def takeover_candidates(nodes: Statuses, region: str) -> Candidates:
    """Return the best nodes to continue a room whose owner in `region` has failed.

    A high load does not move the room abroad, because a takeover raises the load of the remaining nodes only briefly.
    """
    return _best(nodes, lambda _, node: (not node.spare_sessions, node.region != region))


def relocation_candidates(others: Statuses, region: str, sessions: int) -> Candidates:
    """Return the best nodes for a room that needs more places than its owner in `region` has. Each may hold `sessions` more."""
    spacious = {id: node for id, node in others.items() if node.max_spare_sessions >= sessions}
    return _best(spacious, lambda _, node: (node.region != region, node.is_full))


def successor_candidates(
    others: Statuses, owner: NodeStatus, same_machine: Collection[str], siblings: Collection[str] = ()
) -> Candidates:
    """Return the best nodes for the replicas of an owner's rooms. `same_machine` has the ids of those that may share its machine.

    A replica must outlive the owner's machine and zone. Beyond that it stays in the region, because joins wait for the successor.
    The successors of a draining owner are about to own its rooms, so the region comes before the zone.
    The `siblings`, the other workers of the owner's supervisor, come last because they also stop together with the owner.
    """

    def rank(id: str, node: NodeStatus) -> tuple[int, ...]:
        risk, is_abroad = _zone_risk(owner, node), node.region != owner.region
        location = (risk, is_abroad) if owner.weight else (is_abroad, risk)
        return id in siblings, id in same_machine, *location

    return _best(others, rank)


def _zone_risk(owner: NodeStatus, node: NodeStatus) -> int:
    """Return 2 for a node in the owner's zone, 1 for one in an unknown zone, and otherwise 0, also if the owner has no zone."""
    if not owner.zone or (node.region and node.region != owner.region):
        return 0
    if not node.zone:
        return 1
    return 2 if node.zone == owner.zone else 0


def _best(nodes: Statuses, rank: Callable[[str, NodeStatus], tuple[int, ...]]) -> Candidates:
    """Return the nodes with the lowest rank."""
    ranks = {id: rank(id, node) for id, node in nodes.items()}
    best = min(ranks.values(), default=None)
    return {id: node.weight for id, node in nodes.items() if ranks[id] == best}
