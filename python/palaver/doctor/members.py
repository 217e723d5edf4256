"""Checks of a running node's cluster: reachability over UDP and TCP, versions, and clocks."""

from __future__ import annotations

import asyncio
import time
from collections.abc import Iterable, Iterator, Mapping, Sequence
from types import MappingProxyType
from typing import Any, Final

from palaver.doctor.check_target import AdminQuery, CheckTarget
from palaver.doctor.cluster import accepts_connection, check_own_key, check_ticket, reachable_seeds
from palaver.doctor.daemon_thread import run_in_daemon_thread
from palaver.doctor.finding import Finding, warning
from palaver.gossip.bootstrap import BootstrapConfig
from palaver.gossip.manager import format_address

LINK_SECONDS: Final = 1.0
"""Time that two nodes need to connect after they have discovered each other, in seconds."""
RECENT_SECONDS: Final = 3_600.0
"""Maximum age of relevant events, in seconds."""
CLOCK_TOLERANCE_SECONDS: Final = 2.0
"""Apparent clock difference that is tolerated, in seconds, because nodes may take this long to answer."""


async def check(subject: CheckTarget) -> list[Finding]:
    running = subject.running
    if running is None or not subject.settings.cluster.enabled:
        return []
    own = running.report.advertised
    view, members, reach, (unlinked, nodes), told, is_found = await asyncio.gather(
        run_in_daemon_thread(running.ask, "/v1/cluster"),
        run_in_daemon_thread(running.ask, "/v1/cluster/members"),
        run_in_daemon_thread(running.ask, "/v1/cluster/reachability"),
        _query_members(running.ask),
        run_in_daemon_thread(running.ask, "/v1/cluster/events", limit=1000),
        _is_reachable(own, subject.timeout),
    )
    if gone := list(check_membership(view["state"])):
        return gone
    if reach["unreachable"] and (twice := list(check_duplicate_identity(told["events"], time.time()))):
        return twice
    cluster = subject.settings.cluster
    findings = await _check_unjoined_seeds(view["seeds"], subject.timeout) if is_alone(reach) else []
    names = {each["nodeId"]: each["name"] or each["nodeId"] for each in members["members"]}
    findings = findings or list(check_reachability(reach, cluster.nats, names))
    if reach["members"] == 1 and view["admission"] == "keys":
        findings += check_own_key(cluster.keys, view["publicKey"])
    findings += check_refused_nodes(told["events"], time.time())
    if not running.reports_issues:
        findings += check_ticket(view["ticketEnds"], time.time())
    if not is_found:
        findings.append(
            Finding(
                f"this node announces the address {own} to other nodes, but nothing answers there: set "
                "cluster.advertise to an address that leads to this node, and allow that port, UDP and TCP, in the "
                "firewall"
            )
        )
    if not cluster.nats:
        findings += check_links(name for node, name in unlinked.items() if node not in reach["unreachable"])
    findings += check_versions(
        nodes["about"], [each["name"] for each in nodes.get("silent", ()) if each["id"] not in unlinked]
    )
    findings += check_clocks(nodes["about"], view["nodeId"], subject.settings.auth.leeway_seconds)
    return findings


async def _query_members(ask: AdminQuery) -> tuple[dict[str, str], dict[str, Any]]:
    """Return the members without a link, and the reports of all others, requested afterwards so that new members have links."""
    return await _members_without_link(ask), await run_in_daemon_thread(ask, "/v1/nodes", cluster="true")


async def _members_without_link(ask: AdminQuery) -> dict[str, str]:
    """Return the names of members that do not answer over their link, by id. New members get LINK_SECONDS to connect."""
    began = time.monotonic()
    while True:
        rooms = await run_in_daemon_thread(ask, "/v1/rooms", cluster="true", limit=1)
        silent = {each["id"]: each["name"] or each["id"] for each in rooms.get("silent", ())}
        if not silent or time.monotonic() - began > LINK_SECONDS:
            return silent
        await asyncio.sleep(0.1)


async def _is_reachable(advertised: str, seconds: float) -> bool:
    host, _, port = advertised.rpartition(":")
    return not port or await accepts_connection(host.strip("[]"), int(port), seconds)


def check_membership(state: str) -> Iterator[Finding]:
    """Report a node that has left its cluster or is banned. It serves clients without the other nodes."""
    if state == "banned":
        yield Finding(
            "this node is banned from its cluster, and serves alone: to bring it back, stop it, move cluster/ out "
            "of its state directory, and start it with a new invitation (`palaver cluster invite`)"
        )
    elif state == "left":
        yield warning("this node has left its cluster, and serves alone: restart it to join again")


def check_duplicate_identity(events: Iterable[dict[str, Any]], now: float) -> Iterator[Finding]:
    """Report a node key that two processes use. Members accept only one of them, so the other gets no answers."""
    if any(each["kind"] == "identityConflict" and now - each["time"] < RECENT_SECONDS for each in events):
        yield Finding(
            "another process uses the key of this node, and the other members accept only one of the two: if a "
            "state directory was copied, or an invitation used twice, stop one process, move cluster/ out of its "
            "state directory, and start it with an invitation of its own"
        )


def check_refused_nodes(events: Iterable[dict[str, Any]], now: float) -> Iterator[Finding]:
    """Report nodes that were not admitted."""
    refused = [each["facts"] for each in events if each["kind"] == "refused" and now - each["time"] < RECENT_SECONDS]
    for node, why in {each["member"]: each["why"] for each in refused}.items():
        yield warning(
            f"node {node} wants to join, but is refused: {why}; if the node is yours, correct its invitation "
            "(`palaver cluster invite`) or cluster.keys"
        )


def is_alone(reach: dict[str, Any]) -> bool:
    """Return whether the node has seeds but is not connected to any other member."""
    return reach["members"] - len(reach["unreachable"]) == 1 and reach["seeds"] in ("asking", "silent")


async def _check_unjoined_seeds(names: Sequence[str], seconds: float) -> list[Finding]:
    """Report seeds that are reachable over TCP although the node is alone."""
    found = await reachable_seeds(await run_in_daemon_thread(BootstrapConfig(names).get_seed_nodes), seconds)
    if not found:
        return []
    return [
        Finding(
            f"this node is alone, though {', '.join(map(format_address, found))} can be reached over TCP: if the other node "
            'refuses this one, its log says why ("a node was refused as a member"); otherwise allow cluster.port '
            "over UDP, too, in the firewall"
        )
    ]


def check_reachability(
    reach: dict[str, Any], nats: str = "", names: Mapping[str, str] = MappingProxyType({})
) -> Iterator[Finding]:
    """Report unreachable members. `nats` contains the NATS servers, if the cluster uses them instead of gossip.

    `names` contains the names of members by node id.
    """
    missed = [*reach["unreachable"], *reach["suspected"]]
    if is_alone(reach) or missed or reach["partitionSuspected"]:
        cure = "these nodes run, and that the firewall allows cluster.port, UDP and TCP"
        if nats:
            cure = f"{nats} runs, and that all nodes run and reach it"
        nodes = ", ".join(sorted(names.get(node, node) for node in missed))
        yield Finding(f"{'; '.join(reach['findings'])}: see that {cure}{f' ({nodes})' if nodes else ''}")


def check_links(names: Iterable[str]) -> Iterator[Finding]:
    """Report members that are known from gossip but do not answer over their link."""
    for name in names:
        yield Finding(
            f"{name} is a member of the cluster, but there is no link to it, so its rooms cannot be reached from "
            "here: allow cluster.port over TCP, in addition to UDP, in the firewall between the nodes"
        )


def check_versions(nodes: Iterable[dict[str, Any]], older: Iterable[str]) -> Iterator[Finding]:
    """Report different versions. `older` are nodes whose release does not report its version."""
    found: dict[str, list[str]] = {}
    for node in nodes:
        found.setdefault(node["version"], []).append(node["name"])
    for name in older:
        found.setdefault("an earlier release", []).append(name)
    if len(found) > 1:
        told = "; ".join(f"{version}: {', '.join(sorted(names))}" for version, names in sorted(found.items()))
        yield warning(f"the nodes run different versions ({told}): update all to the newest, one after the other")


def check_clocks(nodes: Iterable[dict[str, Any]], own: str, leeway: float) -> Iterator[Finding]:
    """Report different clocks. A difference above `leeway` seconds makes tokens invalid on some nodes."""
    times = {node["id"]: node["time"] for node in nodes}
    for node in nodes:
        off = node["time"] - times[own]
        if abs(off) <= CLOCK_TOLERANCE_SECONDS:
            continue
        way = "ahead of" if off > 0 else "behind"
        message = (
            f"the clock of {node['name']} is {abs(off):.0f} s {way} this node's, so tokens and TURN credentials "
            "expire too early or too late: synchronize both clocks with NTP (timedatectl set-ntp true)"
        )
        yield Finding(message, is_wrong=abs(off) > leeway)
