"""Failure detection of real drivers when no quorum is left, and beside a member in a crash loop."""

import pytest

from palaver.core import Joined, PartitionSuspected, ViewChanged

from .conftest import Make, Node

FAST = {
    "probe_interval": 0.05,
    "probe_timeout_min": 0.02,
    "probe_timeout_max": 0.03,
    "gossip_interval": 0.02,
    "sync_interval": 0.02,
    "view_window": 0.01,
    "dead_factor": 2.0,
    "dead_factor_unconfirmed": 1.0,
    # A busy machine misses such short timeouts, and must not hide members for a minute because of that.
    "return_hold": 0.0,
    "flaps_allowed": 1e9,
}


def reported_status(observer: Node, member: str) -> str | None:
    """Return the status of a member according to the observer's latest ViewChanged."""
    changes = [change for event in observer.told if isinstance(event, ViewChanged) for change in event.changes]
    return {change.node_id: change.after for change in changes}.get(member)


def test_only_survivor_of_three_cluster_nodes_reports_the_others_as_unreachable(node: Make) -> None:
    # With a timeout for deaths, the first crash could be proven and leave a cluster of two, in which one accuser is a quorum.
    settings = FAST | {"dead_factor": 10_000.0}
    survivor = node(settings=settings).start()
    others = [node(settings=settings).start(survivor) for _ in range(2)]
    survivor.await_(lambda: survivor.sees(*others))
    ids = sorted(other.driver.node_id for other in others)
    for other in others:
        other.driver.close()

    survivor.await_(lambda: all(reported_status(survivor, member) == "unreachable" for member in ids))
    assert survivor.driver.reachability().unreachable == tuple(ids)
    if all(survivor.known(other).proven_status == "alive" for other in others):  # unless a stall led to a certificate
        assert survivor.await_event(PartitionSuspected) == PartitionSuspected(unreachable=2, members=3)

    for member in ids:
        survivor.driver.force_leave(member)
    survivor.await_(lambda: all(reported_status(survivor, member) == "dead" for member in ids))
    reachability = survivor.driver.reachability()
    assert (reachability.members, reachability.partition_suspected) == (1, False)


@pytest.mark.slow
def test_node_ids_left_by_a_crash_loop_are_declared_dead_and_the_next_crash_is_still_confirmed(node: Make) -> None:
    # The long timeout for deaths lets the old identities pile up, as they do at the default intervals.
    settings = FAST | {"dead_factor": 8.0}
    first = node(settings=settings).start()
    second, looping = node(settings=settings).start(first), node(settings=settings).start(first)
    replaced: list[Node] = []
    for _ in range(6):
        first.await_(lambda looping=looping: first.sees(second, looping))
        looping.await_event(Joined)
        looping.driver.close()
        replaced.append(looping)
        looping = node(settings=settings).start(first)
        first.await_(lambda: not first.sees(replaced[-1]))
    first.await_(lambda: first.sees(*replaced, status="dead"))

    second.driver.close()
    first.await_(lambda: first.known(second).proven_status == "dead")
