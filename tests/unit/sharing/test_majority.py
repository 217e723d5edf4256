"""At most one part of a cluster has the majority, which alone grants leases and, with `refuse`, acknowledges decisions."""

from __future__ import annotations

import random

import pytest
from msgspec.structs import replace

from harness.nodes import Cluster, DelayedCluster, WaitingClient
from harness.plane import Refusal
from harness.settings import node_settings
from harness.suites import seeds
from palaver.rooms.reservations import MAX_HOLD_SECONDS
from palaver.sharing import wire
from palaver.sharing.electorate import Electorate
from palaver.sharing.majority import DEPARTURE_SECONDS, REMOVAL_SECONDS

NOTICE_SECONDS = 2.5
"""Time in which all nodes notice a partition or its end, in seconds."""
REFUSE = node_settings(rooms={"partition": "refuse"})


class Workers(Cluster):
    workers = ("a", "b", "c")


def majority(cluster: Cluster) -> set[str]:
    return {name for name in cluster.others() if not cluster.nodes[name].router.majority.is_minority}


def voters(cluster: Cluster, name: str) -> list[str]:
    return cluster.nodes[name].router.majority.voter_names


def by_id(cluster: Cluster) -> list[str]:
    return sorted(cluster.nodes, key=lambda name: cluster.nodes[name].member)


def split(cluster: Cluster, *side: str, seconds: float = NOTICE_SECONDS) -> None:
    cluster.partition(side, [name for name in cluster.nodes if name not in side])
    cluster.advance(seconds)


def restart(cluster: Cluster, name: str) -> None:
    """Start a node's next process on the side of the partition that the node was on."""
    cluster.start(name)
    cluster.partition(*cluster._sides)


@pytest.mark.parametrize("names", ["ab", "abcd"])
def test_the_half_with_the_lowest_id_wins_an_even_split(names: str) -> None:
    cluster = Cluster(*names)
    half = by_id(cluster)[::2]
    assert voters(cluster, "a") == by_id(cluster)
    split(cluster, *half)
    assert majority(cluster) == {*half}


def test_a_machine_is_removed_only_by_the_majority_and_counts_again_when_it_returns() -> None:
    cluster = Cluster(*"abcde")
    split(cluster, "a", "b", seconds=REMOVAL_SECONDS + NOTICE_SECONDS)
    assert (sorted(voters(cluster, "a")), sorted(voters(cluster, "c"))) == ([*"abcde"], [*"cde"])
    cluster.partition("abc", "de")
    cluster.advance(NOTICE_SECONDS)
    assert majority(cluster) == {"d", "e"}
    cluster.heal_partition()
    cluster.advance(NOTICE_SECONDS)
    assert all(voters(cluster, name) == by_id(cluster) for name in cluster.nodes)


def test_nodes_that_join_the_smaller_side_give_it_no_majority() -> None:
    cluster = Cluster(*"abc")
    split(cluster, "c")
    for name in "def":
        cluster.start_on_side(name, "c")
    cluster.advance(REMOVAL_SECONDS)
    assert majority(cluster) == {"a", "b"}


def test_killed_processes_block_nobody_and_do_not_win_a_tie_after_their_restart() -> None:
    cluster = Cluster(*"abc")
    *killed, last = by_id(cluster)
    for name in killed:
        cluster.kill(name)
        cluster.advance(0.01)
        assert last in majority(cluster)
        cluster.advance(DEPARTURE_SECONDS + 0.1)
    assert majority(cluster) == {last}
    split(cluster, last)
    for name in killed:
        restart(cluster, name)
    cluster.advance(REMOVAL_SECONDS)
    assert majority(cluster) == {last}


def test_stopping_nodes_leave_the_others_a_majority() -> None:
    cluster = Cluster(*"abcde")
    *stopping, last = by_id(cluster)
    for name in stopping:
        cluster.nodes[name].router.majority.leave()
    cluster.advance(DEPARTURE_SECONDS + 0.1)
    for name in stopping:
        assert not cluster.nodes[name].router.majority.awaits_removal
        cluster.kill(name, with_machine=True)
    cluster.advance(NOTICE_SECONDS)
    assert majority(cluster) == {last}


@pytest.mark.parametrize("is_orderly", [False, True])
def test_any_majority_can_start_a_cluster_whose_nodes_have_ended_together(is_orderly: bool) -> None:
    cluster = Cluster(*"abc")
    for name in "abc":
        cluster.nodes[name].router.majority.leave() if is_orderly else cluster.kill(name)
        cluster.advance(0.02)
    for name in cluster.others():
        cluster.kill(name)
        cluster.advance(0.3)
    for name in "ab":
        cluster.start(name)
    cluster.advance(NOTICE_SECONDS)
    assert majority(cluster) == {"a", "b"}


@pytest.mark.parametrize("state", ["has_left", "is_seeking"])
def test_a_node_outside_its_cluster_is_no_majority(state: str) -> None:
    cluster = Cluster("a", settings=REFUSE)
    own = cluster.nodes["a"].router.majority
    own.voter, own.electorate = replace(own.voter, **{state: lambda: True}), Electorate()
    cluster.advance(0.1)
    with pytest.raises(Refusal, match="no majority"):
        cluster.enter_at("a", "alice")


def test_workers_of_one_machine_count_once() -> None:
    cluster = Workers(*"abcde")
    assert len(voters(cluster, "d")) == 3
    split(cluster, *"abc")
    assert majority(cluster) == {"d", "e"}


def test_a_frozen_worker_keeps_no_lease_from_being_granted() -> None:
    cluster = Workers(*"abc")
    cluster.client = WaitingClient
    cluster.enter_at("a", "first")
    owner = cluster.owner()
    alice = cluster.enter_at(owner, "alice")
    for name in cluster.others(owner):
        cluster.stop(name)
    assert alice.call("claim", name="wheel", ttlMs=5000)["number"]


def test_the_operator_can_remove_lost_machines_only_where_the_majority_is_missing() -> None:
    cluster = Cluster(*"abc")
    own, nodes = cluster.nodes["a"].router.majority, cluster.nodes
    assert not own.remove_by_force(nodes["b"].member.node, "b")
    for name in "bc":
        cluster.kill(name, with_machine=True)
    cluster.advance(REMOVAL_SECONDS + NOTICE_SECONDS)
    alice = cluster.enter_at("a", "alice")
    with pytest.raises(Refusal, match=r"no majority.*2 of 3 missing: b, c.*start the missing"):
        alice.call("claim", name="wheel")
    assert own.remove_by_force(nodes["b"].member.node, "b")
    own.remove_by_force(nodes["c"].member.node, "c")
    assert alice.call("claim", name="wheel")["number"]


def test_half_of_the_members_suffice_while_one_runs_an_earlier_release() -> None:
    cluster = Cluster(*"abcd")
    for name in "cd":
        cluster.nodes[name].router.roster.set_status(features=wire.FEATURES - {wire.VOTES})
    split(cluster, "a", "c")
    assert majority(cluster) >= {"a", "b"}
    assert voters(cluster, "a") == []


@pytest.mark.parametrize("seed", seeds(200, quick=4))
def test_two_sides_never_both_have_the_majority(seed: int) -> None:
    chance = random.Random(seed)
    cluster = DelayedCluster(*"abcde"[: chance.randint(2, 5)], seed=seed)
    for _ in range(12):
        for _ in range(chance.randint(1, 3)):  # in quick succession, so that changes of the electorate are interrupted
            name, fault = chance.choice([*cluster.nodes]), chance.random()
            if not cluster.nodes[name].runs:
                restart(cluster, name)
            elif fault < 0.35:
                cluster.kill(name, with_machine=fault < 0.1)
            elif fault < 0.45 and len(cluster.nodes) < 7:
                cluster.start_on_side(f"new-{len(cluster.nodes)}", name)
            else:
                split(cluster, *chance.sample([*cluster.nodes], chance.randrange(len(cluster.nodes))), seconds=0)
            cluster.advance(chance.choice([0, 0.025, 0.28, 0.3, 0.32, 0.34]))
        cluster.advance(chance.choice([NOTICE_SECONDS, REMOVAL_SECONDS + 1.52]))
        members = {name for name in majority(cluster) if voters(cluster, name)}
        assert sum(not members.isdisjoint(side) for side in cluster._sides) <= 1
    cluster.heal_partition()
    for name in [name for name, node in cluster.nodes.items() if not node.runs]:
        cluster.start(name)
    cluster.advance(2 * NOTICE_SECONDS)
    assert all(voters(cluster, name) == by_id(cluster) for name in cluster.nodes)


def test_a_lease_of_the_smaller_side_is_granted_again_only_after_its_time() -> None:
    cluster = Cluster(*"abc")
    cluster.enter_at("a", "first")
    owner, successor = cluster.owner(), cluster.successor()
    alice, bob = cluster.enter_at(owner, "alice"), cluster.enter_at(successor, "bob")
    sent_at, number = cluster.now, alice.call("claim", name="wheel", ttlMs=60_000)["number"]
    split(cluster, owner)
    assert [event["reason"] for event in alice.take("leaseEnded")] == ["expired"]
    with pytest.raises(Refusal, match="no majority"):
        alice.call("claim", name="wheel", ttlMs=1000, number=number)
    cluster.advance(1.0)
    again = cluster.connect_at(successor, bearer=cluster.token("bob"))
    again.resume(bob)
    request = again.request("claim", name="wheel", ttlMs=1000)
    cluster.advance(sent_at + MAX_HOLD_SECONDS - 0.01 - cluster.now)
    assert request not in again.replies
    cluster.advance(0.2)
    assert again.result(request)["number"] > number


def test_a_release_waits_behind_the_claim_that_precedes_it() -> None:
    cluster = DelayedCluster(*"abc")
    cluster.client = WaitingClient
    alice = cluster.enter_at("a", "alice")
    alice.request("claim", name="wheel", ttlMs=5000)
    assert alice.call("release", name="wheel") == {"changed": True}
    assert "leases" not in alice.call("roomInfo")["room"]


def test_refuse_acknowledges_nothing_on_the_smaller_side_even_before_the_split_is_noticed() -> None:
    cluster = Cluster(*"abcde", settings=REFUSE)
    cluster.enter_at("a", "first")
    boss = cluster.enter_at(cluster.owner(), "boss", role="owner")
    split(cluster, cluster.owner(), cluster.successor(), seconds=0)
    request = boss.request("lockRoom")
    cluster.advance(NOTICE_SECONDS)
    assert request not in boss.replies
    assert boss.closed is not None
