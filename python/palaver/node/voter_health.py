"""Health issues about votes: which machines do not vote, why, and what their operator can do."""

import shlex
from collections.abc import Iterator, Mapping
from typing import TYPE_CHECKING, Final, Literal

from palaver.node.health import HealthIssue
from palaver.node.ticket_health import find_conflicts

if TYPE_CHECKING:
    from palaver.cluster.rooms.router import RoomRouter
    from palaver.cluster.rooms.voting.majority import Majority
    from palaver.node.wiring import NodeParts

ADVICE: Final = {
    "disk": "free, repair or replace the disk of {names}",
    "ticket": "renew the expired or revoked ticket of this node or of {names}, as the health issue about tickets says",
    "clock": "synchronize the clocks of this node and of {names} with NTP",
    "link": "allow TCP on cluster.port to and from {names}, or end the stall of the event loop there",
    "abstaining": "restart {names}, whose first worker has failed or has left the cluster",
    "former log": "after a restore or damage, the vote of {names} returns once there is a leader, or all expected machines run",
    "former disk": "restore the state directory of {names} from a backup",
    "unreachable": "repair the network between the nodes, or start the missing ones (unreachable: {names})",
}
"""Advice for each cause of a lost vote."""
REMOVABLE: Final = ("unreachable", "former disk")
"""Causes for which the voter may be gone for good."""


def check_votes(node: NodeParts, router: RoomRouter, *, is_alone: bool) -> Iterator[HealthIssue]:
    majority = router.majority
    if failure := majority.consensus.store.failure:
        advice = (
            f"free or repair the disk of the state directory, or make the directory writable for the node ({failure})"
        )
        yield HealthIssue("disk", "votes cannot be stored", advice, subject="votes")
    if majority.why_not_joined() is not None:
        return
    if not (cause := majority.why_no_grants()):
        if majority.lost_votes:
            summary = "a machine does not vote, so the cluster survives fewer failures"
            yield HealthIssue("voters", summary, advise_on_votes(node, majority))
        return
    advice = f"{cause}; {advise_on_votes(node, majority)}"
    if router.ownership.is_cut_off:
        summary = "the node reaches no majority of its cluster, and refuses clients because rooms.partition is refuse"
        yield HealthIssue("parted", summary, advice)
    elif not majority.is_minority:
        yield HealthIssue("majority", "the voters grant no new leases", advice)
    elif majority.voter_names or not is_alone:
        yield HealthIssue("majority", "the node reaches no majority of its cluster, and grants no leases", advice)


def advise_on_votes(node: NodeParts, majority: Majority) -> str:
    if majority.voter.why_outside():
        return "restart it to join again"
    if not (by_cause := _lost_votes_by_cause(node, majority)):
        return _advise_on_election(majority)
    steps = [advice.format(names=", ".join(by_cause[cause])) for cause, advice in ADVICE.items() if cause in by_cause]
    removable = sorted({name for cause in REMOVABLE for name in by_cause.get(cause, ())})
    # With a majority, the command only ends the report of a voter that the cluster has given up.
    if removable and (majority.is_minority or not majority.missing_names):
        steps.append(
            f"only if those have stopped, run `palaver force-leave {shlex.join(removable)}` here, because a removed "
            "machine that still runs may grant the same leases"
        )
    elif removable and not majority.voter.expected_machines:
        steps.append(f"replace a machine that is gone, or run `palaver force-leave {shlex.join(removable)}`")
    elif removable:
        steps.append("replace a machine that is gone, or lower cluster.expected_machines at all nodes")
    return "; ".join(steps)


def _advise_on_election(majority: Majority) -> str:
    consensus, advice = majority.consensus, "start the other nodes, or repair the network"
    if consensus.awaits_other_machine:
        return f"{advice}; to run alone, restart this node with cluster.expected_machines = 1"
    if not majority.voter_names:
        return advice
    return (
        "the election does not end, as after a restore; the voters begin anew once all machines of "
        "cluster.expected_machines run this release, so start or upgrade the others, or lower that setting"
    )


def _lost_votes_by_cause(node: NodeParts, majority: Majority) -> dict[str, list[str]]:
    """Return the machines for each key of ADVICE. The membership may know why a machine has no link."""
    known: dict[str, str] = {**dict.fromkeys(_unlinked_machines(node, majority), "link"), **_refusals(node)}
    by_cause: dict[str, list[str]] = {}
    for name, cause, detail in majority.lost_votes:
        names = by_cause.setdefault(known.get(name, cause) if cause == "unreachable" else cause, [])
        names.append(f"{name} ({detail})" if detail else name)
    return by_cause


def _unlinked_machines(node: NodeParts, majority: Majority) -> set[str]:
    """Return the names under which the members may vote that answer gossip, but have no link with this node."""
    linked = {member.node for member in majority.consensus.all_statuses}
    members = () if node.cluster is None else node.cluster.members()
    names = {member.name for member in members if member.status == "alive" and member.node_id not in linked}
    return names | {name.removesuffix("-1") for name in names}  # only the first worker votes


def _refusals(node: NodeParts) -> Mapping[str, Literal["ticket", "clock"]]:
    """Return why this node and a running machine refuse each other, by the machine's name."""
    return {conflict.name: conflict.cause for conflict in find_conflicts(node).values()}
