"""A lease has one holder while machines are stopped, rebuilt, restored and cut off in quick succession."""

import math
import random

import pytest

from harness.histories.voter_logs import assert_logs_agree
from harness.simulation.voting import (
    AgingCluster,
    Claimant,
    assert_one_holder_at_a_time,
    expecting,
    is_agreed,
    leader,
    majority,
    majority_at,
    restart,
    split,
    stop_orderly,
    use_leases,
)
from harness.suite.suites import seeds
from palaver.cluster.rooms.voters import voters_among


def operate(
    cluster: AgingCluster, chance: random.Random, backups: dict[str, dict[int, bytes]], unreliable: str
) -> None:
    """Do something to one machine. Only the disk of `unreliable` is ever emptied or restored.

    In a cluster with spare machines, a backup is restored without its votes, because a partition may hide that it was replaced.
    """
    name = chance.choice([*cluster.nodes])
    if not cluster.nodes[name].runs:
        if name == unreliable:
            has_spares = len(cluster.nodes) > max(2, voters_among(cluster.expected_machines))
            cluster.votes[name] = dict(chance.choice([{}, {} if has_spares else backups[name], cluster.votes[name]]))
        restart(cluster, name)
        return
    match chance.choice(["kill", "cut power", "stop", "stop", "split", "split", "back up", "fill disk", "slow disk"]):
        case "kill" | "cut power" as fault:
            cluster.kill(name, with_machine=fault == "cut power")
        case "stop":
            stop_orderly(cluster, name)
        case "split":
            split(cluster, *chance.sample([*cluster.nodes], chance.randrange(len(cluster.nodes))), seconds=0)
        case "back up":
            backups[name] = dict(cluster.votes[name])
        case "fill disk":
            cluster.full_disks ^= {name}
        case "slow disk":
            cluster.sync_seconds[name] = chance.choice([0, 0.2, 1, 5, math.inf])


@pytest.mark.parametrize("seed", seeds(100, quick=2))
def test_a_lease_has_one_holder_and_the_cluster_recovers(seed: int) -> None:
    chance = random.Random(seed)
    names = "abcdef"[: chance.randint(2, 6)]
    expected = chance.choice([0, min(3, len(names)), len(names)])
    cluster = expecting(expected, AgingCluster)(*names, seed=seed)
    claimants = [Claimant(cluster, name) for name in names]
    cluster.advance(2)
    backups = {name: dict(rows) for name, rows in cluster.votes.items()}
    unreliable = chance.choice(["", *names]) if expected else ""
    for _ in range(30):
        operate(cluster, chance, backups, unreliable)
        cluster.advance(chance.choice([0, 0.025, 0.28, 0.32, 0.4, 2.5, 2.5, 11.52]))
    cluster.full_disks.clear()
    cluster.sync_seconds.clear()
    cluster.heal_partition()
    for name in names:
        if not cluster.nodes[name].runs:
            cluster.start(name)
    cluster.advance(10)
    if not majority(cluster):  # an emptied disk was needed for the majority
        assert (unreliable, "former disk", "") in majority_at(cluster, "a").lost_votes
        assert majority_at(cluster, "a").dismiss(unreliable)
    cluster.advance(10)
    assert_recovered(cluster, claimants)


def assert_recovered(cluster: AgingCluster, claimants: list[Claimant]) -> None:
    assert_one_holder_at_a_time(claimants)
    assert is_agreed(cluster)
    assert any(claimant.is_holder for claimant in claimants)
    assert not any(majority_at(cluster, name).lost_votes for name in cluster.nodes)
    assert_logs_agree(cluster.votes)


@pytest.mark.slow
@pytest.mark.untimed
@pytest.mark.parametrize("seed", [*seeds(29, quick=1, first=29), *seeds(41, quick=0, first=58)])
def test_any_machines_are_restored_from_backups_of_any_age_without_a_command(seed: int) -> None:
    chance = random.Random(seed)
    names = "abcdef"[: chance.choice([2, 2, 3, 3, 4, 5, 6])]
    cluster = expecting(len(names) if seed % 3 else 0, AgingCluster)(*names, seed=seed)
    claimants = [Claimant(cluster, name) for name in names]
    backups = {name: [dict(cluster.votes[name])] for name in names}
    for _ in range(2):
        for name in chance.sample(names, len(names)):
            stop_orderly(cluster, name)
            backups[name].append(dict(cluster.votes[name]))
            cluster.start(name)
            cluster.advance(chance.choice([1, 7]))
            use_leases(cluster, chance.choice([0, 5, 20]))
        use_leases(cluster, chance.choice([0, 0, 0, 600]))
        stopped = chance.sample(names, chance.choice([len(names), chance.randint(1, len(names))]))
        for name in stopped:
            cluster.kill(name)
        for name in stopped:
            cluster.advance(chance.choice([0, 0, 0.5, 9]))
            if chance.random() < 0.7:
                cluster.votes[name] = dict(chance.choice(backups[name]))
            cluster.start(name)
        newcomer = Claimant(cluster, chance.choice(names), f"lease {cluster.now}")
        cluster.advance(18)
        assert newcomer.is_holder
        assert_recovered(cluster, claimants)
        split(cluster, leader(cluster), seconds=9)  # another log must now know the holder
        cluster.heal_partition()
        cluster.advance(9)
    assert_recovered(cluster, claimants)
