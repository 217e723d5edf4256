"""A lease has one holder while machines are stopped, rebuilt, restored and cut off in quick succession."""

from __future__ import annotations

import random

import pytest

from harness.simulation.nodes import Cluster
from harness.simulation.voting import (
    Claimant,
    assert_one_holder_at_a_time,
    expecting,
    is_agreed,
    majority,
    majority_at,
    restart,
    split,
    stop_orderly,
)
from harness.suite.suites import seeds
from palaver.sharing.voters import voters_among


class JitteryCluster(Cluster):
    delay = (0.001, 0.03)


def operate(cluster: Cluster, chance: random.Random, backups: dict[str, dict[int, bytes]], unreliable: str) -> None:
    """Do something to one machine. Only the disk of `unreliable` is ever emptied or restored.

    In a cluster with spare machines, a backup is restored without its votes, as the manual demands.
    """
    name = chance.choice([*cluster.nodes])
    if not cluster.nodes[name].runs:
        if name == unreliable:
            has_spares = len(cluster.nodes) > max(2, voters_among(cluster.expected_machines))
            cluster.votes[name] = dict(chance.choice([{}, {} if has_spares else backups[name], cluster.votes[name]]))
        restart(cluster, name)
        return
    match chance.choice(["kill", "cut power", "stop", "stop", "split", "split", "back up", "fill disk"]):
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


@pytest.mark.parametrize("seed", seeds(100, quick=2))
def test_a_lease_has_one_holder_and_the_cluster_recovers(seed: int) -> None:
    chance = random.Random(seed)
    names = "abcdef"[: chance.randint(2, 6)]
    expected = chance.choice([0, min(3, len(names)), len(names)])
    cluster = expecting(expected, JitteryCluster)(*names, seed=seed)
    claimants = [Claimant(cluster, name) for name in names]
    cluster.advance(2)
    backups = {name: dict(rows) for name, rows in cluster.votes.items()}
    unreliable = chance.choice(["", *names]) if expected else ""
    for _ in range(30):
        operate(cluster, chance, backups, unreliable)
        cluster.advance(chance.choice([0, 0.025, 0.28, 0.32, 0.4, 2.5, 2.5, 11.52]))
    cluster.full_disks.clear()
    cluster.heal_partition()
    for name in names:
        if not cluster.nodes[name].runs:
            cluster.start(name)
    cluster.advance(5)
    if unreliable and not majority(cluster):  # the emptied disk was needed for the majority
        assert majority_at(cluster, "a").dismiss(unreliable)
    cluster.advance(15)
    assert_one_holder_at_a_time(claimants)
    assert is_agreed(cluster)
    assert any(claimant.is_holder for claimant in claimants)
