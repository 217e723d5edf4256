"""An in-process cluster: gossip rounds and the resulting membership views."""

import time

import pytest

from harness.suite.suites import for_soak
from palaver.cluster import Cluster, ClusterManager, DiagnosticTool, MetricsExporter, Node
from palaver.core import ArgumentError, FanoutStrategy, GossipStrategy, ProductionNode


def node(number: int) -> ProductionNode:
    return ProductionNode(f"node-{number}", seed=number, now=0.0, unix_time=1e9)


def cluster_of(
    count: int, *, beats: int = 0, strategy: GossipStrategy | FanoutStrategy | None = None, fanout: int = 1
) -> tuple[Cluster, list[ProductionNode]]:
    """Nodes that have gossiped so many times, once a second."""
    cluster = Cluster(strategy or GossipStrategy(seed=1), fanout=fanout)
    nodes = [node(number) for number in range(count)]
    for each in nodes:
        cluster.add_node(each)
    for beat in range(beats):
        cluster.gossip_round(now=float(beat))
    return cluster, nodes


@pytest.mark.parametrize("strategy", [GossipStrategy(seed=1), FanoutStrategy(seed=1)])
def test_gossip_rounds_converge_to_one_membership_view(strategy: GossipStrategy | FanoutStrategy) -> None:
    cluster, _ = cluster_of(12, strategy=strategy, fanout=2)
    rounds = 0
    while len({each.root for each in cluster.nodes.values()}) > 1:
        assert cluster.gossip_round(now=0.01 * rounds) > 0
        rounds += 1
        assert rounds < 12
    assert all(set(each.membership) == set(cluster.nodes) for each in cluster.nodes.values())
    assert cluster.gossip_round(now=0.01 * rounds) == 0


def test_removed_node_stops_gossiping_but_stays_in_the_membership() -> None:
    cluster, (one, two, three) = cluster_of(3, beats=5)
    assert cluster.remove_node(two.node_id) is two
    assert list(cluster.nodes) == [one.node_id, three.node_id]
    cluster.gossip_round(now=5.0)
    assert two.node_id in one.membership


def test_single_node_cluster_sends_no_gossip() -> None:
    assert cluster_of(1)[0].gossip_round(now=0.0) == 0


@pytest.mark.slow
@pytest.mark.parametrize("step", [0.2, *for_soak(0.5, 1.0), 3.0])
def test_healthy_nodes_are_never_marked_unreachable_during_gossip_rounds(step: float) -> None:
    cluster, _ = cluster_of(12)
    for beat in range(60):
        cluster.gossip_round(now=beat * step)
        wrong = {row[1] for each in cluster.nodes.values() for row in each.membership.values() if row[1] != "alive"}
        assert not wrong, f"{wrong} in round {beat}"
    assert all(set(each.membership) == set(cluster.nodes) for each in cluster.nodes.values())


def test_in_process_cluster_detects_only_the_removed_node_as_failed() -> None:
    cluster, nodes = cluster_of(12, beats=10)
    gone = cluster.remove_node(nodes[3])
    for beat in range(10, 20):
        cluster.gossip_round(now=float(beat))
    for each in cluster.nodes.values():
        assert {id for id, row in each.membership.items() if row[1] != "alive"} == {gone.node_id}


def test_all_members_see_a_departed_node_as_left() -> None:
    cluster, nodes = cluster_of(5, beats=5)
    nodes[2].update_status("left", now=5.0)
    for beat in range(5, 15):
        cluster.gossip_round(now=float(beat))
    assert {each.membership[nodes[2].node_id][1] for each in nodes} == {"left"}
    assert cluster.nodes[nodes[2].node_id] is nodes[2]


def test_gossip_round_with_a_mismatched_clock_is_refused() -> None:
    """Nodes that are made without `now` go by time.monotonic(): nobody would ever join."""
    cluster, now = Cluster(), time.time()
    cluster.add_node(ProductionNode("a", now=now))
    stray = ProductionNode("b")
    cluster.add_node(stray)
    for _ in range(2):
        with pytest.raises(ArgumentError, match=r"the clock of b is at .* create nodes with `now` of the same"):
            cluster.gossip_round(now=now)
    cluster.remove_node(stray)
    cluster.add_node(ProductionNode("c", now=now))
    assert cluster.gossip_round(now=now) > 0


@pytest.mark.parametrize(("start", "jump"), [(1e6, 0.0), (0.0, 1e4)], ids=["all nodes", "one node"])
def test_crash_is_detected_by_nodes_whose_clocks_are_ahead_of_the_rounds(start: float, jump: float) -> None:
    one, two, three = nodes = [ProductionNode(seed=seed, now=start) for seed in range(3)]
    cluster = Cluster(GossipStrategy(seed=1), nodes=nodes)
    for second in range(5):
        cluster.gossip_round(now=second)
    one.heartbeat(now=jump)
    cluster.remove_node(three)
    for second in range(5, 50):
        cluster.gossip_round(now=second)
    assert [one.membership[other.node_id][1] for other in nodes] == ["alive", "alive", "dead"]
    assert [two.membership[other.node_id][1] for other in nodes] == ["alive", "alive", "dead"]


def test_gossip_round_reports_nodes_that_ignore_each_other_because_of_their_clocks() -> None:
    cluster, (one, _) = cluster_of(2)
    one.heartbeat(now=1e6)
    with pytest.raises(ArgumentError, match=r"clocks differ \(node-0 at 1000000 and node-1 at 0\)"):
        cluster.gossip_round(now=0.0)


def test_heartbeat_report_uses_the_clock_of_a_simulated_node() -> None:
    cluster, (one, _, three) = cluster_of(3, beats=10)
    tool = DiagnosticTool(one.metrics)
    assert tool.report_heartbeat_health().healthy
    cluster.remove_node(three)
    for second in range(10, 20):
        cluster.gossip_round(now=second)
    _, late = tool.report_heartbeat_health().findings
    assert three.node_id in late


def test_argument_of_the_wrong_kind_raises_an_error_that_names_the_right_one() -> None:
    for reader in (DiagnosticTool, MetricsExporter):
        with pytest.raises(TypeError, match=r"node\.metrics, not ProductionNode"):
            reader(node(1))  # type: ignore[arg-type]
    with pytest.raises(TypeError, match=r"json\.dumps"):
        ClusterManager(node(1)).broadcast_change({"a": 1})  # type: ignore[arg-type]


def test_in_process_cluster_prints_the_membership_view_of_every_node(capfd: pytest.CaptureFixture[str]) -> None:
    cluster, nodes = cluster_of(3, beats=20)
    cluster.print_all_memberships()
    printed = capfd.readouterr().out
    assert all(printed.count(each.node_id) >= 3 for each in nodes)
    assert all(f"{each.name} ({each.node_id}), alive, sees" in printed for each in nodes)
    own = [line for line in printed.splitlines() if line.startswith("*")]
    assert all(each.node_id in line and line.endswith(each.name) for each, line in zip(nodes, own, strict=True))


def test_in_process_cluster_refuses_duplicate_nodes_unknown_ids_and_bad_arguments() -> None:
    cluster, one = Cluster(), node(1)
    cluster.add_node(one)
    with pytest.raises(ArgumentError, match=r"has a node .* already"):
        cluster.add_node(one)
    with pytest.raises(ArgumentError, match="has no node"):
        cluster.remove_node("nobody")
    with pytest.raises(ArgumentError, match="has no node"):
        cluster.remove_node(node(2))
    with pytest.raises(ArgumentError, match=r"holds nodes, such as ProductionNode\(name\), not 'x'"):
        cluster.add_node("x")  # type: ignore[arg-type]
    with pytest.raises(ArgumentError, match="1 or more, not 0"):
        Cluster(fanout=0)


def test_cluster_and_its_manager_refuse_what_they_cannot_carry_out() -> None:
    cluster = Cluster(nodes=[ProductionNode("twin"), ProductionNode("twin"), Node("a")])
    manager, node_manager = ClusterManager(cluster), ClusterManager(ProductionNode())
    for call, cause in (
        (lambda: cluster.add_node(Node("a")), "has a node a already"),
        (lambda: cluster.add_node(Node("b", status="dead")), "b is dead"),
        (lambda: cluster.remove_node("twin"), "2 nodes have the name twin"),
        (lambda: manager.join(Node("b", status="left")), "b is left"),
        (lambda: manager.join(("127.0.0.1", 7882)), "only a ProductionNode or a Node"),
        (lambda: manager.join(ProductionNode(cluster="other")), "do not accept each other"),
        (lambda: manager.join(ProductionNode(unix_time=1e9)), "do not accept each other"),
        (lambda: manager.leave("b"), "no member b"),
        (manager.leave, "pass the id or name"),
        (lambda: manager.broadcast_change(b"change"), "needs a sender"),
        (lambda: node_manager.join(Node("b")), "a Node has no address"),
        (node_manager.broadcast_change, "pass the change"),
    ):
        with pytest.raises(ArgumentError, match=cause):
            call()
    assert [member.status for member in cluster.nodes.values()] == ["alive"] * 3
    with pytest.raises(TypeError, match=r"write Cluster\(nodes="):
        Cluster([ProductionNode()])  # type: ignore[arg-type]


def test_cluster_manager_keeps_the_simulated_clock_of_a_cluster() -> None:
    cluster, now = Cluster(nodes=[ProductionNode(name, now=0.0) for name in ("one", "two")]), 0.5
    cluster.gossip_round(now=now)
    manager = ClusterManager(cluster)
    manager.join(Node("three"))
    manager.leave("two")
    manager.broadcast_change()
    assert [member.last_heartbeat for member in cluster.nodes.values()] == [now, now]
    assert len({member.root for member in cluster.nodes.values()}) == 1


def test_membership_last_seen_times_use_the_callers_clock_after_a_process_stall() -> None:
    """A process that stood still, as on a laptop that slept, takes that out of its own time, and out of no answer."""
    cluster, (one, two, silent) = cluster_of(3)
    for beat in range(100):
        cluster.gossip_round(now=0.2 * beat)
    cluster.remove_node(silent)
    for beat in range(100):
        cluster.gossip_round(now=3_600 + 0.2 * beat)
    assert 3_610 < one.membership[two.node_id][2] < 3_620
    assert 0 < one.membership[silent.node_id][2] < 20
