"""Rooms in clusters with dormant links: the judged histories, and the time until a silent owner is replaced."""

import pytest

from harness.histories.history_judge import judge
from harness.histories.history_testbed import Scenario
from harness.histories.simulated_histories import SimulatedTestbed, scenario_of, simulate
from harness.simulation.heartbeat_network import create_heartbeat_network, dormancy_in_small_clusters
from harness.simulation.nodes import Cluster
from harness.suite.suites import for_soak, seeds
from palaver.cluster.links.indirect import SEARCH_SECONDS
from palaver.cluster.links.port import HEARTBEAT_SECONDS, SILENCE_SECONDS

pytestmark = [pytest.mark.slow, pytest.mark.untimed]


@pytest.mark.parametrize("seed", seeds(27, quick=2))
def test_no_history_has_a_violation_with_dormant_links(seed: int) -> None:
    usual = scenario_of(seed)
    scenario = Scenario(seed, 5, usual.partition, usual.faults, usual.has_workers)
    with dormancy_in_small_clusters():
        testbed = SimulatedTestbed(scenario)
        testbed.clock.run(2.0)
        assert testbed.cluster.network.dormant_links
        assert not judge(*simulate(scenario, testbed)).violations


class HeartbeatCluster(Cluster):
    create_network = create_heartbeat_network


@pytest.mark.parametrize("fault", ["freeze", *for_soak("power loss", "isolation")])
def test_idle_room_has_a_new_owner_after_one_link_timeout(fault: str) -> None:
    cluster = HeartbeatCluster(*"abcdefghijkl")
    cluster.enter_at("a", "alice")
    owner = cluster.owner()
    others = cluster.others(owner)
    cluster.enter_at(others[-1], "bob")
    cluster.advance(6.0)
    assert cluster.network.dormant_links > 20
    if fault == "freeze":
        cluster.stop(owner)
    elif fault == "power loss":
        cluster.kill(owner, with_machine=True)
    else:
        cluster.partition([owner], others)
    cluster.advance(SILENCE_SECONDS + HEARTBEAT_SECONDS + SEARCH_SECONDS)
    assert sum("room" in cluster.nodes[name].plane.sessions.rooms for name in others) == 1
