"""Checks of a running node's cluster: reachability over UDP and TCP, versions, and clocks."""

import asyncio
import time
from collections.abc import Iterable, Iterator, Mapping, Sequence
from types import MappingProxyType
from typing import Any, Final

from palaver.base.net.host_and_port import split_address
from palaver.base.tasks import run_in_daemon_thread
from palaver.cli.doctor.check_target import AdminQuery, CheckTarget
from palaver.cli.doctor.cluster import (
    accepts_connection,
    check_loopback_advertised,
    check_own_key,
    reachable_seeds,
)
from palaver.cli.doctor.finding import Finding, warning
from palaver.cluster.membership.bootstrap import BootstrapConfig
from palaver.cluster.membership.manager import format_address
from palaver.cluster.membership.seed_filter import other_nodes
from palaver.cluster.rooms.voters import voters_among
from palaver.node.ticket_health import CLOCK_CONFLICT
from palaver.rooms.event_ids import SLOTS
from palaver.settings import ClusterSettings

LINK_SECONDS: Final = 1.0
"""Time that two nodes need to connect after they have discovered each other, in seconds."""
RECENT_SECONDS: Final = 3_600.0
"""Age up to which cluster events, such as a refused node, are still reported, in seconds."""
CLOCK_TOLERANCE_SECONDS: Final = 2.0
"""Maximum tolerated clock offset between nodes, in seconds. The measured offset includes the time that a node takes to answer."""


async def check_majority(target: CheckTarget) -> list[Finding]:
    """Warn if a running cluster would lose its majority with one machine, or if a voter is missing."""
    if target.running is None or not target.settings.cluster.enabled or _has_conflict(target):
        return []
    view = await run_in_daemon_thread(target.running.query, "/v1/cluster")
    if not view.get("leader") or any(map(target.running.has_issue, ("voters", "majority"))):
        return []  # the node reports the cause itself
    voters, missing = view["voters"], view.get("missingVoters")
    effect = "refuses all clients" if target.settings.rooms.partition == "refuse" else "grants no leases"
    if missing:
        message = (
            f"{len(missing)} of {len(voters)} voters do not vote ({', '.join(missing)}), and without a majority the "
            f"cluster {effect}: run this command again in 20 s for the cause, or now on those machines"
        )
        return [warning(message)]
    if len(voters) < voters_among(expected := target.settings.cluster.expected_machines):
        message = (
            f"only {len(voters)} of {expected} expected machines vote, so the cluster survives fewer failures: add machines, or "
            "lower cluster.expected_machines at all nodes"
        )
        return [warning(message)]
    if len(voters) == 1 and view["members"] - len(view["unreachable"]) > target.settings.gateway.workers:
        message = (
            f"of two machines only {voters[0]} votes, so the cluster {effect} after that machine fails: add a machine, which "
            "may have cluster.weight = 0"
        )
        return [warning(message)]
    return []


async def check(target: CheckTarget) -> list[Finding]:
    running = target.running
    if (
        running is None
        or not target.settings.cluster.enabled
        or running.has_issue("displaced")
        or _has_conflict(target)
    ):
        return []
    own = running.report.advertised
    view, members, reachability, (unlinked, nodes), recent, is_reachable = await asyncio.gather(
        run_in_daemon_thread(running.query, "/v1/cluster"),
        run_in_daemon_thread(running.query, "/v1/cluster/members"),
        run_in_daemon_thread(running.query, "/v1/cluster/reachability"),
        _query_members(running.query),
        run_in_daemon_thread(running.query, "/v1/cluster/events", limit=1000),
        _is_reachable(own, target.timeout),
    )
    if membership_findings := list(check_membership(view["state"])):
        return membership_findings
    if reachability["unreachable"] and (duplicates := list(check_duplicate_identity(recent["events"], time.time()))):
        return duplicates
    cluster = target.settings.cluster
    findings: list[Finding] = []
    if is_alone(reachability):
        findings += check_join_problems(recent["events"])
        findings = findings or await _check_unjoined_seeds(cluster, view["seeds"], own, target.timeout)
    names = {member["nodeId"]: member["name"] or member["nodeId"] for member in members["members"]}
    findings = findings or list(check_reachability(reachability, cluster.nats, names))
    if reachability["members"] == 1 and view["admission"] == "keys":
        findings += check_own_key(cluster.keys, view["publicKey"])
    admitted = {node["id"] for node in nodes["about"]}
    findings += check_refused_nodes(
        (event for event in recent["events"] if event["facts"].get("member") not in admitted), time.time()
    )
    findings += check_size(reachability["members"])
    if not is_reachable:
        findings.append(
            Finding(
                f"this node announces the address {own} to other nodes, but nothing answers there: set "
                "cluster.advertise to an address that leads to this node, and allow that port, UDP and TCP, in the "
                "firewall"
            )
        )
    if not cluster.nats:
        # The health issue about a refused member names its id and the real cause.
        refusals = " ".join(issue.message for issue in running.report.attention if issue.kind == "release")
        findings += check_links(
            name for node, name in unlinked.items() if node not in reachability["unreachable"] and node not in refusals
        )
    findings += check_versions(nodes["about"])
    findings += check_overload(node for node in nodes["about"] if node["id"] != view["nodeId"])
    # The late answer of an overloaded member would look like a wrong clock.
    prompt = [node for node in nodes["about"] if node["id"] == view["nodeId"] or not _overload_of(node)]
    findings += check_clocks(prompt, view["nodeId"], target.settings.auth.leeway_seconds)
    return findings


def _has_conflict(target: CheckTarget) -> bool:
    """Return whether running members are refused. They look unreachable, and only the node's health issues tell them apart."""
    issues = (target.running and target.running.report.attention) or ()
    return any(issue.kind in ("ticket", "expired") or issue.message.startswith(CLOCK_CONFLICT) for issue in issues)


async def _query_members(query: AdminQuery) -> tuple[dict[str, str], dict[str, Any]]:
    """Return the names of the members that do not answer over their link (by id), and the others' /v1/nodes reports.

    The query is repeated for LINK_SECONDS while a member is silent.
    """
    began = time.monotonic()
    while True:
        page = await run_in_daemon_thread(query, "/v1/nodes", cluster="true")
        silent = {node["id"]: node["name"] or node["id"] for node in page.get("silent", ())}
        if not silent or time.monotonic() - began > LINK_SECONDS:
            return silent, page
        await asyncio.sleep(0.1)


async def _is_reachable(advertised: str, seconds: float) -> bool:
    host, port = split_address(advertised)
    return not port or await accepts_connection(host, port, seconds)


def check_membership(state: str) -> Iterator[Finding]:
    """Report a node that has left its cluster or is banned, and therefore serves its clients alone."""
    if state == "banned":
        yield Finding(
            "this node is banned from its cluster, and serves alone: to bring it back, stop it, move cluster/ out "
            "of its state directory, and start it with a new invitation (`palaver cluster invite`)"
        )
    elif state == "left":
        yield warning("this node has left its cluster, and serves alone: restart it to join again")


def check_size(members: int) -> Iterator[Finding]:
    """Warn about a cluster with more processes than there are slots for event ids."""
    if members > SLOTS:
        yield warning(
            f"the cluster has {members} members, counting each worker, but at most {SLOTS} are supported, so event ids "
            "may repeat after a partition: lower gateway.workers, or divide the rooms among several clusters"
        )


def check_duplicate_identity(events: Iterable[dict[str, Any]], now: float) -> Iterator[Finding]:
    """Report a node key that two processes use. Members accept only one of them, so the other gets no answers."""
    if any(event["kind"] == "identityConflict" and now - event["time"] < RECENT_SECONDS for event in events):
        yield Finding(
            "another process uses the key of this node, and the other members accept only one of the two: if a "
            "state directory was copied, or an invitation used twice, stop one process, move cluster/ out of its "
            "state directory, and start it with an invitation of its own"
        )


def check_refused_nodes(events: Iterable[dict[str, Any]], now: float) -> Iterator[Finding]:
    """Warn about nodes that recently tried to join the cluster and were refused."""
    refused = [
        event["facts"] for event in events if event["kind"] == "refused" and now - event["time"] < RECENT_SECONDS
    ]
    for node, reason in {refusal["member"]: refusal["why"] for refusal in refused}.items():
        yield warning(
            f"node {node} wants to join, but is refused: {reason}; if the node is yours, correct its invitation "
            "(`palaver cluster invite`) or cluster.keys"
        )


def check_join_problems(events: Iterable[dict[str, Any]]) -> Iterator[Finding]:
    """Report the causes that a lone node has found for its failed join, with one seed for each cause."""
    by_seed = {event["facts"]["seed"]: event["facts"] for event in events if event["kind"] == "joinProblem"}
    for why, explanation in {problem["why"]: problem["explanation"] for problem in by_seed.values()}.items():
        if why != "ended":
            yield Finding(f"this node is alone: {explanation}")


def is_alone(reachability: dict[str, Any]) -> bool:
    """Return whether the node has seeds but is not connected to any other member."""
    reachable = reachability["members"] - len(reachability["unreachable"])
    return reachable == 1 and reachability["seeds"] in ("asking", "silent")


async def _check_unjoined_seeds(
    cluster: ClusterSettings, names: Sequence[str], own: str, seconds: float
) -> list[Finding]:
    """Report seed nodes that accept TCP connections although this node has not joined them, as when UDP is blocked."""
    seeds = await run_in_daemon_thread(BootstrapConfig(names).get_seed_nodes)
    if misdirected := check_loopback_advertised(cluster, seeds):
        return misdirected
    others = other_nodes(seeds, own, own)
    reachable = await reachable_seeds(others, seconds)
    if not reachable:
        return []
    return [
        Finding(
            f"this node is alone, though {', '.join(map(format_address, reachable))} can be reached over TCP: if the other node "
            'refuses this one, its log says why ("a node was refused admission"); otherwise allow cluster.port '
            "over UDP, too, in the firewall"
        )
    ]


def check_reachability(
    reachability: dict[str, Any], nats: str = "", names: Mapping[str, str] = MappingProxyType({})
) -> Iterator[Finding]:
    """Report unreachable and hidden members. `nats` contains the NATS servers, if the cluster uses them instead of gossip.

    `names` contains the names of members by node id.
    """
    hidden = reachability.get("hidden", ())
    missed = [node for node in (*reachability["unreachable"], *reachability["suspected"]) if node not in hidden]
    if is_alone(reachability) or missed or reachability["partitionSuspected"]:
        advice = "these nodes run or are replaced, and that the firewall allows cluster.port, UDP and TCP"
        if nats:
            advice = f"{nats} runs, and that all nodes run and reach it"
        nodes = ", ".join(sorted(names.get(node, node) for node in (*missed, *reachability.get("dead", ()))))
        yield Finding(f"{'; '.join(reachability['findings'])}: see that {advice}{f' ({nodes})' if nodes else ''}")
    elif hidden:
        nodes = ", ".join(sorted(names.get(node, node) for node in hidden))
        yield warning(
            f"{'; '.join(reachability['findings'])}: if this lasts for over a minute, repair the network, or look in the "
            f"logs for restarts and stalls ({nodes})"
        )


def check_links(names: Iterable[str]) -> Iterator[Finding]:
    """Yield an error for each named member that is known from gossip (UDP) but does not answer over the nodes' TCP link."""
    for name in names:
        yield Finding(
            f"{name} is a member of the cluster, but there is no link to it, so its rooms cannot be reached from "
            "here: allow cluster.port over TCP, in addition to UDP, in the firewall between the nodes"
        )


def check_versions(nodes: Iterable[dict[str, Any]]) -> Iterator[Finding]:
    """Warn if the nodes run different versions."""
    names_by_version: dict[str, list[str]] = {}
    for node in nodes:
        names_by_version.setdefault(node["version"], []).append(node["name"])
    if len(names_by_version) > 1:
        summary = "; ".join(
            f"{version}: {', '.join(sorted(names))}" for version, names in sorted(names_by_version.items())
        )
        yield warning(f"the nodes run different versions ({summary}): update all to the newest, one after the other")


def check_overload(members: Iterable[dict[str, Any]]) -> Iterator[Finding]:
    """Yield an error for each member that reports an overload."""
    for member in members:
        if message := _overload_of(member):
            yield Finding(f"member {member['name']}: {message}")


def _overload_of(node: dict[str, Any]) -> str:
    return next((issue["message"] for issue in node.get("attention", ()) if issue["kind"] == "overload"), "")


def check_clocks(nodes: Iterable[dict[str, Any]], own: str, leeway: float) -> Iterator[Finding]:
    """Report nodes whose clock differs from that of node `own`. A skew above `leeway` seconds breaks tokens and is an error."""
    times = {node["id"]: node["time"] for node in nodes}
    for node in nodes:
        offset = node["time"] - times[own]
        if abs(offset) <= CLOCK_TOLERANCE_SECONDS:
            continue
        direction = "ahead of" if offset > 0 else "behind"
        message = (
            f"the clock of {node['name']} is {abs(offset):.0f} s {direction} this node's, so tokens and TURN credentials "
            "expire too early or too late: synchronize both clocks with NTP (timedatectl set-ntp true)"
        )
        yield Finding(message, is_wrong=abs(offset) > leeway)
