"""Health issues about running nodes that refuse each other, because of a ticket or a clock."""

from collections.abc import Collection, Iterable, Iterator
from typing import TYPE_CHECKING, Final

from msgspec.structs import replace

from palaver.cluster.links.admission import EXPIRED
from palaver.cluster.links.tickets import Conflict
from palaver.node.expiry import TICKET_ADVICE
from palaver.node.health import HealthIssue

if TYPE_CHECKING:
    from palaver.node.wiring import NodeParts

CLOCK_CONFLICT: Final = "members are refused because their clocks and this node's differ by hours"
KEY_ADVICE: Final = (
    "restart the nodes that have missed a change of the authority's keys with a new cluster.invitation "
    "(`palaver cluster invite --key`)"
)
MAX_NAMES: Final = 12


def find_conflicts(node: NodeParts) -> dict[str, Conflict]:
    """Return the conflicts with running members by node id. The workers of a voter have their machine's name.

    A node with an unknown authority counts only if it has the name of a missing voter: this node may have missed a new key.
    """
    if node.cluster is None or node.rooms is None or node.rooms.links is None or not node.rooms.has_started:
        return {}
    if not (observed := node.rooms.links.tickets.conflicts()):
        return {}
    majority, conflicts = node.rooms.router.majority, {}
    missing = {*majority.missing_names, *(vote.name for vote in majority.lost_votes)}
    machines = missing.union(majority.voter_names)
    for member, conflict in observed.items():
        known = None if conflict.name else node.cluster.member(member)
        name = _machine_name(conflict.name or (known and known.name) or member, machines)
        if not conflict.is_stranger or name in missing:
            conflicts[member] = replace(conflict, name=name)
    return conflicts


def _machine_name(name: str, machines: Collection[str]) -> str:
    machine, _, worker = name.rpartition("-")
    return machine if name not in machines and machine in machines and worker.isdecimal() else name


def check_conflicts(node: NodeParts) -> Iterator[HealthIssue]:
    conflicts = find_conflicts(node).values()
    if not conflicts or node.rooms is None or node.rooms.links is None:
        return
    own = node.rooms.links.tickets.own_problem
    if skewed := _names(conflict for conflict in conflicts if conflict.cause == "clock"):
        advice = f"synchronize the clocks here and at {skewed} with NTP (timedatectl set-ntp true)"
        voters = {*node.rooms.router.majority.voter_names}
        refusing = {conflict.name for conflict in conflicts if conflict.cause == "clock"}
        is_outvoted = 2 * len(refusing & voters) > len(voters) > 1
        yield HealthIssue("clock", CLOCK_CONFLICT, advice, subject="members", is_disabling=is_outvoted)
    tickets = [conflict for conflict in conflicts if conflict.cause == "ticket"]
    if valid := _names(conflict for conflict in tickets if conflict.problem is None):
        state = "has expired" if own == EXPIRED else "is signed by a revoked key"
        summary = f"the ticket of this node {state}, and other members have valid ones"
        yield HealthIssue("expired", summary, f"this node gets no new link with {valid}; {TICKET_ADVICE}")
    if expired := _names(conflict for conflict in tickets if conflict.problem == EXPIRED):
        summary, advice = "the tickets of running members have expired", f"for {expired}, {TICKET_ADVICE}"
        if own == EXPIRED and not valid:
            summary = "the tickets of all running members have expired, so calls continue, but no node can restart"
            advice = f"for this node and {expired}, all within an hour, {TICKET_ADVICE}"
        yield HealthIssue("ticket", summary, advice, subject="expired")
    if unsigned := _names(conflict for conflict in tickets if conflict.problem not in (None, EXPIRED)):
        cure = (node.cluster and node.cluster.keeper.secret_advice) or KEY_ADVICE
        summary = "the tickets of running members are not signed by a key that this node trusts"
        yield HealthIssue("ticket", summary, f"this node gets no new link with {unsigned}; {cure}", subject="key")


def _names(conflicts: Iterable[Conflict]) -> str:
    names = sorted({conflict.name for conflict in conflicts})
    return ", ".join(names[:MAX_NAMES]) + (f" and {len(names) - MAX_NAMES} more" if len(names) > MAX_NAMES else "")
