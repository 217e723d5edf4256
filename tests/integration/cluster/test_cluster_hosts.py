"""Membership of twenty nodes on separate hosts, under a partition and packet loss.

The hosts are network namespaces on a bridge, so that each fault holds for UDP and for TCP. The cluster is started once, and each
test fails hosts of its own: a member that keeps failing is hidden for up to a minute (flap damping).
HOSTS=… takes more of them or fewer. Killed, stopped and restarted processes: test_cluster_processes.py.
"""

import os
from collections.abc import Iterator

import pytest

from harness.networks.host_cluster import HostCluster, HostNode, host_cluster
from harness.networks.host_network import needs_hosts
from harness.processes.cluster import alive_members
from harness.processes.membership_log import (
    AGREEMENT_TIMEOUT_SECONDS,
    MembershipLog,
    assert_no_false_failures,
    wait_until_observed,
)
from harness.suite.waiting import poll_until

HOSTS = int(os.environ.get("HOSTS", "20"))
FAILED = DEAF, HARD_OF_HEARING = 4, 5
pytestmark = [pytest.mark.timeout(600), needs_hosts(), pytest.mark.default_timeouts]


def has_one_view(cluster: HostCluster) -> bool:
    """Return whether all nodes agree on the membership, and see all others as alive unless flap damping may apply."""
    expected = {node.name for node in cluster.alive if node.host not in FAILED}
    return (
        all(expected <= alive_members(node) for node in cluster.alive)
        and len({node.view()["root"] for node in cluster.alive}) == 1
    )


@pytest.fixture(scope="module")
def whole(tmp_path_factory: pytest.TempPathFactory) -> Iterator[HostCluster]:
    assert HOSTS >= 5, "five hosts: two fail, and a quorum of three sees it"
    with host_cluster(tmp_path_factory.mktemp("hosts"), HOSTS) as cluster:
        yield cluster


@pytest.fixture
def cluster(whole: HostCluster) -> Iterator[HostCluster]:
    poll_until(lambda: has_one_view(whole))
    yield whole
    whole.network.remove_faults()


def test_cluster_nodes_started_together_converge_without_false_failure_detections(cluster: HostCluster) -> None:
    assert len(cluster.alive) == HOSTS
    assert_no_false_failures(MembershipLog([]), cluster.alive)


@pytest.mark.parametrize(("host", "share"), [(DEAF, 1.0), pytest.param(HARD_OF_HEARING, 0.8, marks=pytest.mark.soak)])
def test_node_with_inbound_packet_loss_does_not_get_healthy_members_marked_as_failed(
    cluster: HostCluster, host: int, share: float
) -> None:
    victim = cluster.nodes[host]
    others = cluster.others(victim)
    since = MembershipLog(others)
    cluster.network.drop_received([victim.host], share)
    wait_until_observed(since, others, victim, "unreachable")
    assert_no_false_failures(since, others)
    cluster.network.remove_faults()
    # One view again, in which it may be damped: with little of what it heard it has refuted, and gone again.
    poll_until(lambda: has_one_view(cluster), seconds=AGREEMENT_TIMEOUT_SECONDS)
    assert_no_false_failures(since, others)


def test_cluster_split_into_equal_halves_declares_no_member_dead_and_heals(cluster: HostCluster) -> None:
    left = [node for node in cluster.alive if node.host <= HOSTS // 2]
    right = cluster.others(*left)
    since = MembershipLog(cluster.alive)
    cluster.network.partition([node.host for node in left], [node.host for node in right])
    for node in cluster.alive:
        poll_until(lambda node=node: node.view()["partitionSuspected"])
    for side, other in ((left, right), (right, left)):
        gone = {node.node_id for node in other}
        for node in side:

            def misses(node: HostNode = node, gone: set[str] = gone) -> bool:
                return gone <= {m["nodeId"] for m in node.members() if m["suspected"] or m["status"] != "alive"}

            poll_until(misses)
        assert_no_false_failures(since, side)
    cluster.network.remove_faults()
    poll_until(lambda: has_one_view(cluster))
    for node in cluster.alive:
        assert not any("dead" in since.observed_statuses(node, other) for other in cluster.others(node))
