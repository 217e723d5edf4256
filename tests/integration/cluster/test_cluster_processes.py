"""Clusters of real processes on loopback: they form, lose nodes, and get them back."""

import asyncio
import signal
import socket
import time
from collections.abc import Iterator
from itertools import product
from pathlib import Path

import pytest

from harness.clients.operator import ADMIN_TOKEN, ask, metrics
from harness.networks.ports import free_port
from harness.processes.cluster import ClusterNode, ProcessCluster, alive_members, process_cluster
from harness.processes.command import palaver
from harness.processes.counters import assert_metrics
from harness.processes.membership_log import MembershipLog, assert_no_false_failures, wait_until_observed
from harness.processes.process import serving_process
from harness.suite.waiting import poll_until
from palaver.client import RequestRefused, connect

pytestmark = pytest.mark.timeout(300)


def ready(node: ClusterNode) -> str:
    return ask(node.http, "/readyz").text


def probes_of(node: ClusterNode) -> float:
    return metrics(node.http)["palaver_cluster_probes_total"]


@pytest.fixture(scope="module")
def whole(tmp_path_factory: pytest.TempPathFactory) -> Iterator[ProcessCluster]:
    """Eight nodes for several tests, each of which fails nodes of its own: a member that keeps failing is hidden for up to a
    minute (flap damping)."""
    with process_cluster(tmp_path_factory.mktemp("eight"), "abcdefgh") as cluster:
        # Views are ahead of the events that tell of them.
        for node in cluster.alive:
            poll_until(lambda node=node: has_told_of_all(node, cluster))
        yield cluster


def has_told_of_all(node: ClusterNode, cluster: ProcessCluster) -> bool:
    told = {event["facts"]["member"] for event in node.events() if event["kind"] == "alive"}
    return told >= {other.node_id for other in cluster.alive if other is not node}


@pytest.fixture
def eight(whole: ProcessCluster) -> ProcessCluster:
    whole.wait_until_formed()
    assert len(whole.alive) == 8
    return whole


def test_log_names_the_member_of_each_opened_link(eight: ProcessCluster) -> None:
    names = {node.node_id: name for name, node in eight.nodes.items()}
    entries = [entry for node in eight.alive for entry in node.running.logged("opened a link to a member")]
    assert entries
    for entry in entries:
        assert entry.get("memberName") == names[entry["member"]]


@pytest.mark.default_timeouts
def test_ban_at_one_node_applies_at_all_nodes(eight: ProcessCluster) -> None:
    ban = eight.nodes["c"].post("/v1/bans", {"identity": "mallory"})["ban"]
    poll_until(lambda: all(node.get("/v1/bans")["bans"] == [ban] for node in eight.alive))
    for name, room in product("adh", "123"):
        with pytest.raises(RequestRefused, match="banned"):
            asyncio.run(join(eight.nodes[name], "mallory", room))
    eight.nodes["d"].delete(f"/v1/bans/{ban['id']}")
    poll_until(lambda: not any(node.get("/v1/bans")["bans"] for node in eight.alive))
    asyncio.run(join(eight.nodes["a"], "mallory", "1"))


async def join(node: ClusterNode, identity: str, room: str) -> None:
    async with connect(node.running.url, node.running.token(identity)) as client:
        await client.join(room)


@pytest.mark.default_timeouts
def test_killed_nodes_become_unreachable_then_dead_and_rejoin_with_or_without_their_stored_state(
    eight: ProcessCluster,
) -> None:
    with_disk, without = eight.nodes["h"], eight.nodes["g"]
    incarnation = with_disk.view()["incarnation"]
    others = [node for node in eight.alive if node not in (with_disk, without)]
    since = MembershipLog(others)
    for victim in (with_disk, without):
        victim.process.kill()
    for victim in (with_disk, without):
        victim.process.wait()
        wait_until_observed(since, others, victim, "dead")
        for node in others:
            assert since.observed_statuses(node, victim) == ["unreachable", "dead"]
    assert_no_false_failures(since, others)
    assert {ready(node) for node in others} == {"ok\n"}
    same, other = eight.start("h", forms=False), eight.start("g", state="another-disk")
    assert (same.node_id, other.node_id != without.node_id) == (with_disk.node_id, True)
    assert same.view()["incarnation"] > incarnation
    assert all((without.node_id, "dead") in node.member_statuses() for node in others)


@pytest.mark.default_timeouts
def test_node_stalled_for_five_seconds_is_not_declared_dead_and_suspects_no_healthy_member(
    eight: ProcessCluster,
) -> None:
    victim = eight.nodes["f"]
    others = [node for node in eight.alive if node is not victim]
    incarnations = [node.view()["incarnation"] for node in others]
    since = MembershipLog(eight.alive)
    victim.process.send_signal(signal.SIGSTOP)
    goes_on = time.monotonic() + 5.0
    wait_until_observed(since, others, victim, "unreachable")
    poll_until(lambda: time.monotonic() >= goes_on)
    victim.process.send_signal(signal.SIGCONT)
    wait_until_observed(since, others, victim, "alive")
    eight.wait_until_formed()
    for node in others:
        assert since.observed_statuses(node, victim) == ["unreachable", "alive"]
        assert not {"unreachable", "dead"}.intersection(since.observed_statuses(victim, node))
        assert node.running.logged("a member is unreachable")[-1]["memberName"] == "f"
    assert_no_false_failures(since, others)
    poll_until(
        lambda: [event["kind"] for event in victim.events() if "hidden" in event["kind"]] == ["hidden", "unhidden"]
    )
    assert [node.view()["incarnation"] for node in others] == incarnations, "nobody had to refute anything"


@pytest.mark.default_timeouts
def test_rolling_cluster_restart_causes_no_false_failure_detections(eight: ProcessCluster) -> None:
    since = MembershipLog(eight.alive)
    for name in "bc":
        old = eight.nodes[name]
        old.running.stop()
        wait_until_observed(since, eight.alive, old, "left")
        assert eight.start(name).node_id == old.node_id
    assert_no_false_failures(since, eight.alive)
    poll_until(lambda: len({node.view()["root"] for node in eight.alive}) == 1)


def test_node_with_dead_seeds_is_not_ready_and_retries(tmp_path: Path) -> None:
    with process_cluster(tmp_path) as cluster:
        seed = cluster.start("a")
        port = seed.gossip.rpartition(":")[2]
        seed.running.kill()
        alone = cluster.start("b", "--join", f"127.0.0.1:{port}", forms=False)
        poll_until(lambda: any(event["kind"] == "alone" for event in alone.events()))
        assert ready(alone).startswith("the node has not joined its cluster yet (no seed has answered")
        cluster.start("a", "--set", f"cluster.port={port}", join=False)
        poll_until(lambda: ready(alone) == "ok\n")


def test_node_that_is_its_own_only_seed_does_not_report_itself_as_isolated(tmp_path: Path) -> None:
    """All nodes have the same seed, as with one settings file."""
    port = free_port()
    seed = ("--set", f"cluster.seeds=127.0.0.1:{port}")
    with process_cluster(tmp_path) as cluster:
        first = cluster.start("a", "--set", f"cluster.port={port}", *seed, join=False)
        assert ready(first) == "ok\n"
        cluster.start("b", *seed, join=False)
        poll_until(lambda: ready(first) == "ok\n")
        assert first.get("/v1/cluster")["state"] == "member"


def test_node_that_leaves_the_cluster_keeps_serving(tmp_path: Path) -> None:
    with process_cluster(tmp_path, "abc") as cluster:
        leaver = cluster.nodes["c"]
        assert leaver.post("/v1/cluster/leave")["acknowledged"] >= 1
        for name in "ab":
            node = cluster.nodes[name]
            poll_until(lambda node=node: node.statuses()["c"] == "left")
        assert leaver.view()["state"] == "left"
        poll_until(lambda: ready(leaver) == "ok: the node reaches no majority of its cluster, and grants no leases\n")
        assert leaver.post("/v1/cluster/leave") == {"acknowledged": 0}


@pytest.mark.default_timeouts
def test_force_leave_does_not_mark_a_reachable_cluster_member_as_dead(eight: ProcessCluster) -> None:
    node, other = eight.nodes["a"], eight.nodes["d"]
    assert node.post(f"/v1/cluster/members/{other.node_id}/force-leave")["status"] == "alive"
    assert alive_members(node) == {*"abcdefgh"}


@pytest.mark.default_timeouts
@pytest.mark.soak
def test_force_leave_marks_an_unreachable_member_as_dead(tmp_path: Path) -> None:
    """More than half are stopped: deaths are held, and that one is dead is the operator's word."""
    with process_cluster(tmp_path, "abcdefgh") as cluster:
        node = cluster.nodes["a"]
        # A new member counts towards the expected size of the cluster only after five probe intervals.
        for name in "abc":
            enough = probes_of(cluster.nodes[name]) + 7
            poll_until(lambda name=name, enough=enough: probes_of(cluster.nodes[name]) >= enough)
        stopped = [cluster.nodes[name] for name in "defgh"]
        for each in stopped:
            each.process.send_signal(signal.SIGSTOP)
        poll_until(lambda: all("unreachable" in node.observed_statuses(each.node_id) for each in stopped))
        poll_until(lambda: node.view()["partitionSuspected"])
        told = palaver("force-leave", "e", "--url", node.http, "--admin-token", ADMIN_TOKEN)
        assert "dead" in told
        for name in "abc":
            poll_until(lambda name=name: cluster.nodes[name].statuses()["e"] == "dead")
        others = [each for each in stopped if each.name != "e"]
        for each in others:
            assert "dead" not in node.observed_statuses(each.node_id)
            each.process.send_signal(signal.SIGCONT)
        poll_until(lambda: alive_members(node) == set("abcdfgh"))
        cluster.nodes["e"].process.send_signal(signal.SIGCONT)
        cluster.wait_until_formed()


def test_cluster_forms_over_ipv6(tmp_path: Path) -> None:
    try:
        with socket.socket(socket.AF_INET6) as probe:
            probe.bind(("::1", 0))
    except OSError:
        pytest.skip("this machine has no IPv6 loopback")
    with process_cluster(tmp_path) as cluster:
        for name in "abc":
            node = cluster.start(name, "--set", "cluster.host=::1")
            assert node.gossip.startswith("[::1]:")
        cluster.nodes["c"].running.kill()
        for name in "ab":
            node = cluster.nodes[name]
            poll_until(lambda node=node: node.statuses()["c"] in ("unreachable", "dead"))


def test_metrics_and_member_list_show_the_health_of_all_members(tmp_path: Path) -> None:
    with process_cluster(tmp_path, "ab") as cluster:
        node = cluster.nodes["a"]
        member = node.get("/v1/cluster/members/b")
        assert member["status"] == "alive"
        assert (member["sessions"], member["draining"], member["self"]) == (0, False, False)
        cluster.nodes["b"].post("/v1/drain", {"deadlineS": 3600})
        poll_until(lambda: node.get("/v1/cluster/members/b")["draining"])
        expected = {
            'palaver_cluster_members{status="alive"}': 2,
            "palaver_cluster_size": 2,
            'palaver_source_up{source="cluster"}': 1,
        }
        asyncio.run(assert_metrics(node.http, expected))
        reports = node.get("/v1/cluster/diagnostics")["reports"]
        assert [report["subject"] for report in reports] == ["gossip activity", "failures", "heartbeats"]


def test_unresolvable_seeds_are_logged_and_the_node_reports_being_isolated(tmp_path: Path) -> None:
    absent = tmp_path / "seeds"
    with serving_process(tmp_path, "", "--join", f"file:{absent}", "--gossip-port", "0") as node:
        said = [
            f"{absent}: cannot be read: No such file or directory",
            "no seed address can be resolved; the node is alone and keeps trying",
        ]
        poll_until(lambda: [each["event"] for each in node.logs if each["level"] == "warning"] == said)
        status, text = ask(node.http, "/readyz")
        assert status == 503 and said[0] in text
