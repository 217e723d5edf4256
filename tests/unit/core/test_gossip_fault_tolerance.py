"""What a simulated cluster survives: each trouble ends with one view of all who run, and nobody healthy was given up.

A member that keeps failing is damped: it counts as out of reach until it has been stable for up to a minute.
"""

from typing import Any

import pytest

from harness.suite.suites import for_soak, seeds
from palaver.core import simulate


def survived(title: str, nodes: int, seconds: float, faults: str, quality: str = "", seed: int = 1) -> Any:
    """The measures of a run that lasts long enough to find one view."""
    head = f"title = '{title}'\nnodes = {nodes}\nseconds = {seconds}\nuntil_one_view = true\n{quality}\n"
    return simulate(head + faults, seed=seed)["measures"]


@pytest.mark.slow
@pytest.mark.parametrize("seconds", [10, 300, *for_soak(3_600)])
@pytest.mark.parametrize("seed", seeds(3, quick=1, first=1))
def test_gossip_cluster_converges_by_itself_after_a_network_partition_ends(seconds: int, seed: int) -> None:
    faults = f"[[faults]]\nkind = 'partition'\nat = 5\nnodes = '50%'\nuntil = {5 + seconds}\n"
    found = survived("partition", 20, 5 + seconds + 120, faults, seed=seed)
    assert found["one_view"] < 60
    assert found["evicted"] == 0


@pytest.mark.parametrize("hours", [1, -1])
def test_wall_clock_jump_of_an_hour_causes_no_false_failure_detection(hours: int) -> None:
    faults = f"[[faults]]\nkind = 'clock'\nat = 5\nnodes = 3\nby = {hours * 3_600}\n"
    found = survived("clock", 20, 120, faults)
    assert found["one_view"] < 5
    assert (found["false_unreachable"], found["false_dead"]) == (0, 0)


@pytest.mark.parametrize(("inbound", "outbound"), [(1.0, 0.0), (0.0, 1.0)])
@pytest.mark.parametrize("seed", seeds(3, quick=1, first=1))
def test_one_way_packet_loss_at_one_node_does_not_evict_other_cluster_members(
    inbound: float, outbound: float, seed: int
) -> None:
    faults = (
        "[[faults]]\nkind = 'links'\nat = 5\nnodes = 1\nuntil = 65\n"
        f"inbound_loss = {inbound}\noutbound_loss = {outbound}\n"
    )
    found = survived("one way", 20, 200, faults, seed=seed)
    assert found["unreachable_99"] < 10
    assert (found["evicted"], found["false_dead_healthy"]) == (0, 0)
    assert found["one_view"] < 90


@pytest.mark.parametrize("seed", seeds(3, quick=1, first=1))
def test_packet_loss_reordering_and_duplication_evict_no_member(seed: int) -> None:
    quality = "quality = { delay = 0.001, jitter = 0.05, loss = 0.02, duplicate = 0.1 }"
    faults = "[[faults]]\nkind = 'weather'\nat = 5\nloss = 0.3\nduplicate = 0.3\nuntil = 125\n"
    found = survived("weather", 30, 300, faults, quality, seed=seed)
    assert (found["evicted"], found["false_dead"]) == (0, 0)
    assert found["one_view"] < 90


@pytest.mark.soak  # the Rust simulations have crashes and restarts, too
@pytest.mark.slow
def test_two_hundred_gossip_nodes_converge_after_churn() -> None:
    faults = ""
    for at in range(5, 25, 5):
        faults += f"[[faults]]\nkind = 'crash'\nat = {at}\nnodes = 10\nrestart_after = 8\n"
        faults += f"[[faults]]\nkind = 'crash'\nat = {at + 1}\nnodes = 5\nrestart_after = 12\nlose_disk = true\n"
    found = survived("churn", 200, 240, faults)
    assert found["evicted"] <= 4 * 5, "who has lost its disk comes back as somebody else"
    assert found["one_view"] < 120
