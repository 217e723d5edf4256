"""Voters outlast restored, full, slow and hanging disks, and name the cause of each lost vote."""

import math

import pytest

from harness.histories.voter_logs import assert_logs_agree, replay
from harness.processes.settings import node_settings
from harness.simulation.nodes import Cluster, WaitingClient
from harness.simulation.plane import Refusal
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
    voters,
)
from harness.suite.suites import for_soak
from palaver.features.leases.reservations import LeaseRequest

REFUSE = node_settings(rooms={"partition": "refuse"})


def lost_votes(cluster: Cluster) -> set[tuple]:
    """Return the different lists of names and causes that the running nodes report."""
    return {tuple(vote[:2] for vote in majority_at(cluster, name).lost_votes) for name in cluster.others()}


def generations(cluster: Cluster) -> set[int]:
    return {majority_at(cluster, name).consensus.cluster.generation for name in cluster.others()}


def restore(cluster: Cluster, backups: dict[str, dict[int, bytes]]) -> None:
    """Kill all nodes, and start those with a backup."""
    for name in cluster.others():
        cluster.kill(name)
    for name, rows in backups.items():
        cluster.votes[name] = dict(rows)
        cluster.start(name)


@pytest.mark.parametrize(
    "forgotten", [20, pytest.param(520, marks=[pytest.mark.slow, pytest.mark.untimed])], ids=["entries", "snapshot"]
)
def test_a_newer_disk_takes_the_history_of_the_restored_majority(forgotten: int) -> None:
    cluster = expecting(3)(*"abc")
    backups = {name: dict(cluster.votes[name]) for name in "ab"}
    for count in (forgotten, 30):  # both histories begin with the same election
        restore(cluster, backups)
        cluster.advance(7)
        use_leases(cluster, count)
        cluster.start("c")
        cluster.advance(7)
    assert_logs_agree(cluster.votes)
    claimants = [Claimant(cluster, leader(cluster))]
    cluster.advance(1.1)
    claimants.append(Claimant(cluster, "c"))
    split(cluster, leader(cluster), seconds=12)
    assert all(claimant.holds for claimant in claimants)
    assert_one_holder_at_a_time(claimants)


@pytest.mark.slow
@pytest.mark.untimed
@pytest.mark.parametrize("missed", [20, 520], ids=["entries", "snapshot"])
def test_a_restarted_voter_catches_up_within_a_second(missed: int) -> None:
    cluster = expecting(3)(*"abc")
    for pause in (10, 12, 14):  # openraft retries every 5 s, so the starts fall at different times between retries
        name = max(cluster.others(leader(cluster)))
        stop_orderly(cluster, name)
        use_leases(cluster, missed)
        cluster.advance(pause)
        cluster.start(name)
        cluster.advance(1)
        assert max(replay(name, cluster.votes[name])) == max(cluster.votes[leader(cluster)])


def test_two_machines_whose_backups_name_each_other_grant_leases() -> None:
    cluster, backups = expecting(2)(*"ab"), {}
    for _ in range(2):
        stop_orderly(cluster, name := leader(cluster))
        backups[name] = dict(cluster.votes[name])
        cluster.start(name)
        cluster.advance(1)
    restore(cluster, backups)
    claimant = Claimant(cluster, "a")
    cluster.advance(18)
    assert (claimant.is_holder, is_agreed(cluster)) == (True, True)


def test_logs_with_holes_begin_a_generation_only_when_all_machines_run() -> None:
    cluster = expecting(3)(*"abc")
    use_leases(cluster, 5)
    restore(cluster, {name: {key: row for key, row in cluster.votes[name].items() if key != 3} for name in "ab"})
    claimant = Claimant(cluster, "a")
    cluster.advance(30)
    assert lost_votes(cluster) == {(("a", "former log"), ("b", "former log"), ("c", "unreachable"))}
    assert (claimant.holds, generations(cluster)) == ({}, {0})
    cluster.start("c")
    cluster.advance(18)
    assert (claimant.is_holder, generations(cluster), lost_votes(cluster)) == (True, {1}, {()})


@pytest.mark.parametrize(("names", "used"), [("a", "a"), ("ab", "a"), ("ab", "b"), ("abc", "abc"), ("abc", "c")])
def test_new_cluster_waits_for_the_leases_of_machines_that_have_lost_their_votes(names: str, used: str) -> None:
    cluster = expecting(len(names))(*names)
    holder = Claimant(cluster, "a")
    cluster.advance(2.5)
    assert holder.is_holder
    holder.is_connected, cluster.used_directories = False, {*used}
    restore(cluster, {name: {} for name in names})
    rival = Claimant(cluster, names[-1])
    cluster.advance(15)
    assert rival.is_holder
    assert_one_holder_at_a_time([holder, rival])


def test_empty_disks_under_the_names_of_voters_begin_no_generation() -> None:
    """The machines with the former disks may still run behind a partition."""
    cluster = expecting(3)(*"abc")
    restore(cluster, {"a": {}, "b": {}, "c": cluster.votes["c"]})
    cluster.advance(30)
    assert (majority(cluster), lost_votes(cluster)) == (set(), {(("a", "former disk"), ("b", "former disk"))})


def test_a_spare_machine_with_a_forgotten_list_of_voters_does_not_lead_in_a_later_partition() -> None:
    cluster = Cluster(*"ab")
    first, second = leader(cluster), cluster.others(leader(cluster))[0]
    backup = cluster.votes[first].copy()
    stop_orderly(cluster, first)
    restore(cluster, {first: backup})
    cluster.advance(7)
    holder = Claimant(cluster, first)
    cluster.start(second)
    cluster.advance(8)
    rival = Claimant(cluster, second)
    split(cluster, second, seconds=15)
    assert (holder.is_holder, len(holder.holds), rival.holds) == (True, 1, {})


def break_disk(cluster: AgingCluster, name: str, fault: str) -> None:
    if fault == "full":
        cluster.full_disks.add(name)
    else:
        cluster.sync_seconds[name] = {"slow": 5.0, "hanging": math.inf}[fault]


@pytest.mark.parametrize("fault", ["full", "slow", "hanging"])
@pytest.mark.parametrize("case", ["ab leader", "abc leader", *for_soak("abc follower", "abc all", "abcde leader")])
def test_calls_and_renewals_need_no_disk(case: str, fault: str) -> None:
    names, broken = case.split()
    cluster = expecting(len(names), AgingCluster)(*names, settings=REFUSE)
    cluster.client, first = WaitingClient, leader(cluster)
    other = cluster.others(first)[0]
    holders = [Claimant(cluster, name, f"lease of {name}") for name in (first, other)]
    boss = cluster.enter_at(other, "boss", role="owner")
    cluster.advance(1)
    victims = {"leader": first, "follower": other, "all": names}[broken]
    for name in victims:
        break_disk(cluster, name, fault)
    newcomer = Claimant(cluster, other)
    for number in range(15):
        cluster.advance(1)
        boss.call("heartbeat", t=number)
        assert majority(cluster) == {*names}
    assert boss.call("lockRoom")
    assert lost_votes(cluster) == {tuple((name, "disk") for name in victims)}
    if names == "ab" or broken == "all":
        with pytest.raises(Refusal, match=f"the disk of {first}"):
            boss.call("claim", name="horn")
    else:
        assert (newcomer.is_holder, leader(cluster) in victims) == (True, False)
    cluster.full_disks.clear()
    cluster.sync_seconds.clear()
    cluster.advance(10)
    assert [(holder.is_holder, len(holder.holds)) for holder in holders] == [(True, 1)] * 2
    assert (newcomer.is_holder, is_agreed(cluster), lost_votes(cluster)) == (True, True, {()})


@pytest.mark.parametrize("fault", ["full", "hanging"])
def test_a_voter_without_a_disk_answers_the_heartbeats_of_a_later_leader(fault: str) -> None:
    cluster = expecting(3, AgingCluster)(*"abc", settings=REFUSE)
    break_disk(cluster, first := leader(cluster), fault)
    holder = Claimant(cluster, first)
    cluster.advance(8)
    (follower,) = cluster.others(first, leader(cluster))
    cluster.kill(follower)
    cluster.advance(20)
    assert (holder.is_holder, len(holder.holds), majority(cluster)) == (True, 1, {*cluster.others()})


def test_a_renewal_that_needs_the_disk_does_not_delay_the_others_of_its_message() -> None:
    cluster, results = Cluster("a"), {}
    own = majority_at(cluster, "a")
    for name in ("same", "longer"):
        own.notify(LeaseRequest("grant", "room", name, "holder", 1, 3.0))
    cluster.advance(0.1)
    cluster.full_disks.add("a")
    for name, seconds in ("same", 3.0), ("longer", 6.0):
        request = LeaseRequest("renew", "room", name, "holder", 1, seconds)
        own.vote(request, lambda is_won, highest, name=name: results.update({name: is_won}))
    cluster.advance(0.1)
    assert results == {"same": True, "longer": False}


@pytest.mark.parametrize("seconds", [1.0, 3.0])
@pytest.mark.parametrize("names", ["ab", "abc", *for_soak("abcde")])
def test_slow_disks_elect_a_leader_and_grant_a_lease_behind_another_write(names: str, seconds: float) -> None:
    cluster = expecting(len(names), AgingCluster)(*names)
    cluster.client, cluster.sync_seconds = WaitingClient, dict.fromkeys(names, seconds)
    cluster.kill(first := leader(cluster))
    restart(cluster, first)
    cluster.advance(12 * seconds)
    alice = cluster.enter_at("a", "alice")
    use_leases(cluster, 2)
    request = alice.request("claim", name="wheel")
    cluster.advance(2 * seconds + 0.5)
    assert (request in alice.replies, generations(cluster)) == (True, {0})
    assert alice.result(request)["number"]


def test_a_vote_does_not_wait_behind_a_burst_of_other_writes() -> None:
    cluster = AgingCluster("a")
    cluster.sync_seconds["a"] = 0.1
    for _ in range(100):
        cluster.plane.writes.run_in_background(lambda: (yield dict))
    claimant = Claimant(cluster, "a")
    cluster.advance(0.5)
    assert claimant.is_holder


def test_a_vote_stays_lost_after_the_voters_have_shrunk_unless_its_machine_was_stopped_or_dismissed() -> None:
    cluster = expecting(2)(*"abc")
    cluster.kill("c")
    cluster.advance(15)
    assert (len(voters(cluster, "a")), lost_votes(cluster)) == (1, {(("c", "unreachable"),)})
    majority_at(cluster, "a").dismiss("c")
    assert not majority_at(cluster, "a").lost_votes
    cluster.start("d")
    cluster.advance(1)
    stop_orderly(cluster, "d")
    cluster.advance(15)
    assert lost_votes(cluster) == {()}


def test_workers_report_that_the_only_voter_does_not_return() -> None:
    cluster = type("Workers", (Cluster,), {"workers": ("a", "b")})(*"abc")
    cluster.kill("a")
    cluster.advance(16)
    assert all(majority_at(cluster, name).why_no_grants() for name in "bc")
