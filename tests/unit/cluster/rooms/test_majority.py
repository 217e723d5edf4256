"""At most one part of a cluster has the majority, which alone grants leases and, with `refuse`, acknowledges decisions."""

from collections import Counter
from itertools import permutations

import pytest
from msgspec.structs import replace

from harness.processes.settings import node_settings
from harness.simulation.nodes import Cluster, DelayedCluster, WaitingClient
from harness.simulation.plane import Refusal
from harness.simulation.voting import (
    NOTICE_SECONDS,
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
    voters,
)
from harness.suite.suites import for_soak
from palaver.cluster.rooms import wire
from palaver.cluster.rooms.router import RoomRouter
from palaver.cluster.rooms.voting.elections import REMOVAL_SECONDS
from palaver.features.leases.feature import Leases
from palaver.features.leases.reservations import MAX_HOLD_SECONDS, REMEMBER_SECONDS, LeaseRequest

REFUSE = node_settings(rooms={"partition": "refuse"})


class Workers(Cluster):
    workers = ("a", "b", "c")


def count_votes(monkeypatch: pytest.MonkeyPatch) -> Counter[str]:
    """Count the messages about votes that each node receives from now on, by name."""
    counts, dispatch = Counter(), RoomRouter._dispatch

    def count(router, member, message):
        if type(message) in router.majority.handlers:
            counts[router.roster.name] += 1
        dispatch(router, member, message)

    monkeypatch.setattr(RoomRouter, "_dispatch", count)
    return counts


@pytest.mark.parametrize(("machines", "count"), [(1, 1), (2, 1), (3, 3), (4, 3), (5, 5), (7, 5)])
def test_an_odd_number_of_at_most_five_machines_votes(machines: int, count: int) -> None:
    cluster = Cluster(*"abcdefg"[:machines])
    assert is_agreed(cluster)
    assert {len(voters(cluster, name)) for name in cluster.nodes} == {count}


def test_voters_are_spread_over_the_zones() -> None:
    cluster = Cluster(*"abcd", locations={name: ("eu", zone) for name, zone in zip("abcd", "1123", strict=True)})
    assert voters(cluster, "b") == "acd"


def test_a_spare_machine_replaces_a_lost_voter() -> None:
    cluster = expecting(3)(*"abcd")
    cluster.kill(leader(cluster), with_machine=True)
    cluster.advance(NOTICE_SECONDS)
    assert {voters(cluster, name) for name in cluster.others()} == {"".join(cluster.others())}


@pytest.mark.parametrize(("expected", "count"), [(0, 1), (3, 3)])
def test_the_voters_shrink_after_a_while_but_not_below_the_expected_number(expected: int, count: int) -> None:
    cluster = expecting(expected)(*"abc")
    stop_orderly(cluster, "c")
    cluster.advance(REMOVAL_SECONDS - 1)
    assert voters(cluster, "a") == "abc"
    cluster.advance(2)
    assert len(voters(cluster, "a")) == count


@pytest.mark.parametrize("restarts", [False, True])
def test_any_two_of_three_machines_grant_leases_long_after_one_has_crashed(restarts: bool) -> None:
    cluster = Cluster(*"abc")
    cluster.kill("c", with_machine=True)
    cluster.advance(NOTICE_SECONDS)
    for name in "ab" * restarts:
        cluster.kill(name)
        cluster.start(name)
    cluster.advance(3 * REMOVAL_SECONDS)
    cluster.kill(leader(cluster), with_machine=True)
    cluster.start("c")
    claimant = Claimant(cluster, "c")
    cluster.advance(10)
    assert claimant.is_holder


@pytest.mark.parametrize("is_leader", [False, True])
def test_the_operator_gives_up_a_crashed_third_voter_at_either_node(is_leader: bool) -> None:
    cluster = Cluster(*"abc")
    cluster.kill("c")
    cluster.advance(2 * REMOVAL_SECONDS)
    name = leader(cluster) if is_leader else cluster.others(leader(cluster))[0]
    assert majority_at(cluster, name).dismiss("c")
    cluster.advance(1)
    assert [(len(voters(cluster, name)), majority_at(cluster, name).lost_votes) for name in "ab"] == [(1, [])] * 2


def test_the_last_machine_gets_all_votes_if_the_second_stops_after_a_crash_of_the_third() -> None:
    cluster = Cluster(*"abc")
    cluster.kill("c")
    cluster.advance(2 * REMOVAL_SECONDS)
    stop_orderly(cluster, "b")
    cluster.advance(NOTICE_SECONDS)
    assert (voters(cluster, "a"), majority(cluster)) == ("a", {"a"})


def test_nodes_that_join_the_smaller_side_give_it_no_majority() -> None:
    cluster = Cluster(*"abc")
    split(cluster, "c")
    for name in "def":
        cluster.start_on_side(name, "c")
    cluster.advance(REMOVAL_SECONDS)
    assert majority(cluster) == {"a", "b"}


@pytest.mark.parametrize("stopping", ["a", "ab", "abcd"])
def test_stopping_nodes_pass_their_votes_and_leases_on(stopping: str) -> None:
    cluster = DelayedCluster(*stopping, "z")
    holder = Claimant(cluster, "z")
    cluster.advance(1)
    stop_orderly(cluster, *stopping)
    cluster.advance(2 * MAX_HOLD_SECONDS)
    assert (voters(cluster, "z"), holder.is_holder, len(holder.holds)) == ("z", True, 1)


def test_nodes_that_stop_together_keep_their_votes_although_one_drains_longest() -> None:
    cluster = Cluster(*"abc")
    majority_at(cluster, "c").leave()
    stop_orderly(cluster, "a", "b")
    cluster.advance(2 * REMOVAL_SECONDS)
    cluster.kill("c")
    for name in "ab":
        cluster.start(name)
    cluster.advance(NOTICE_SECONDS)
    assert is_agreed(cluster)


@pytest.mark.parametrize("starting", [*permutations("abc", 2)])
def test_any_two_of_three_expected_machines_grant_leases_within_ten_seconds(starting: tuple[str, str]) -> None:
    cluster = expecting(3)(*"abc")
    for name in "abc":
        stop_orderly(cluster, name)
        cluster.advance(REMOVAL_SECONDS + 1)
    for name in starting:
        cluster.start(name)
    claimant = Claimant(cluster, starting[0])
    cluster.advance(10)
    assert claimant.is_holder


def test_a_new_node_joins_only_with_the_expected_machines_or_with_a_majority() -> None:
    cluster = expecting(3)(*"ab")
    cluster.advance(20)
    assert majority_at(cluster, "a").why_not_joined() == "only 2 of 3 machines have met (cluster.expected_machines)"
    assert not cluster.nodes["a"].router.roster.eligible
    cluster.start("c")
    cluster.advance(0.5)
    assert len(cluster.nodes["a"].router.roster.eligible) == 3
    split(cluster, "c")
    cluster.start_on_side("d", "c")
    cluster.advance(10)
    assert "2 of 3 missing: a, b" in majority_at(cluster, "d").why_not_joined()
    cluster.heal_partition()
    cluster.advance(NOTICE_SECONDS)
    assert majority_at(cluster, "d").why_not_joined() is None


def start_alone(cluster: Cluster, name: str) -> None:
    """Start a node that knows of no member, and that no member reaches."""
    cluster._sides = [cluster.others(name), [name]]
    restart(cluster, name)
    cluster.nodes[name].router.roster.expect(())


def test_the_younger_of_two_clusters_ends_its_leases_and_joins_the_older() -> None:
    cluster = Cluster(*"ab")
    rightful = Claimant(cluster, "b")
    start_alone(cluster, "c")
    cluster.advance(1)
    intruder = cluster.enter_at("c", "intruder")
    assert intruder.call("claim", name="wheel", ttlMs=6000)["number"]
    cluster.heal_partition()
    cluster.advance(NOTICE_SECONDS)
    assert intruder.take("leaseEnded")
    cluster.advance(MAX_HOLD_SECONDS)
    assert (voters(cluster, "c"), rightful.is_holder, len(rightful.holds)) == ("abc", True, 1)


def test_the_remnant_of_an_older_cluster_joins_a_working_one() -> None:
    cluster = expecting(3)(*"abc")
    for name in "abc":
        cluster.kill(name)
    for name in "def":
        cluster.start(name)
    cluster.advance(1)
    holder = Claimant(cluster, "d")
    cluster.start("a")
    cluster.advance(2 * MAX_HOLD_SECONDS)
    assert (is_agreed(cluster), holder.is_holder, len(holder.holds)) == (True, True, 1)


@pytest.mark.parametrize("with_machine", [False, True])
def test_no_holder_loses_a_lease_with_the_leader(with_machine: bool) -> None:
    cluster = expecting(3, DelayedCluster)(*"abc", settings=REFUSE)
    first, second = cluster.others(leader(cluster))
    holder = Claimant(cluster, first)
    cluster.advance(1.1)
    rival = Claimant(cluster, second)
    cluster.kill(leader(cluster), with_machine)
    for _ in range(200):
        cluster.advance(0.05)
        assert (majority(cluster), holder.is_holder, rival.holds) == ({first, second}, True, {})


@pytest.mark.parametrize("is_owner", [False, True])
def test_a_holder_whose_socket_was_at_the_killed_leader_keeps_its_lease(is_owner: bool) -> None:
    cluster = expecting(5)(*"abcde", settings=REFUSE)
    cluster.client, home = WaitingClient, leader(cluster)
    ownership = cluster.nodes[home].router.ownership
    room = next(room for room in map(str, range(100)) if ownership.is_first(room) == is_owner)
    alice = cluster.enter_at(home, "alice", room)
    assert (cluster.owner(room) == home) == is_owner
    number = alice.call("claim", name="wheel", ttlMs=6000)["number"]
    cluster.kill(home)
    cluster.advance(0.1)
    again = cluster.connect_at(cluster.others()[0], bearer=cluster.token("alice"))
    again.resume(alice, room=room)
    assert again.call("claim", name="wheel", ttlMs=6000, number=number)["number"] == number


def test_fencing_numbers_rise_after_a_restart_of_all_nodes_with_clocks_set_back() -> None:
    cluster = expecting(3)(*"abc")
    number = cluster.enter_at("a", "alice").call("claim", name="wheel")["number"]
    cluster.advance(REMEMBER_SECONDS + 2)
    for name in "abc":
        cluster.kill(name, with_machine=True)
        cluster.use_system_clocks()
        cluster.skews[name] = -3600
    for name in "bc":
        cluster.start(name)
    claimant = Claimant(cluster, "b")
    cluster.advance(10)
    assert min(claimant.holds) > number


def test_a_voter_from_a_backup_gives_a_lease_no_second_holder() -> None:
    cluster = expecting(3)(*"abc")
    first = leader(cluster)
    restored, behind = cluster.others(first)
    backup = dict(cluster.votes[restored])
    split(cluster, behind)
    claimants = [Claimant(cluster, first)]
    cluster.advance(1.1)
    cluster.kill(restored)
    cluster.votes[restored] = backup
    split(cluster, first, seconds=0)
    restart(cluster, restored)
    claimants.append(Claimant(cluster, behind))
    cluster.advance(10)
    assert all(claimant.holds for claimant in claimants)
    assert_one_holder_at_a_time(claimants)


def test_a_backup_from_the_time_as_the_only_voter_decides_nothing() -> None:
    cluster = expecting(2)(*"ab")
    first = leader(cluster)
    backup = dict(cluster.votes[first])
    stop_orderly(cluster, first)
    cluster.votes[first] = backup
    holder = Claimant(cluster, leader(cluster))
    start_alone(cluster, first)
    rival = Claimant(cluster, first)
    cluster.advance(10)
    cluster.heal_partition()
    cluster.advance(10)
    assert (is_agreed(cluster), holder.is_holder, len(holder.holds), rival.holds) == (True, True, 1, {})


@pytest.mark.parametrize("names", ["a", "abc"])
def test_a_voter_with_a_damaged_log_votes_again(names: str) -> None:
    cluster = Cluster(*names)
    cluster.kill("a")
    cluster.votes["a"][0] = b"{"
    cluster.start("a")
    cluster.advance(NOTICE_SECONDS)
    assert (is_agreed(cluster), voters(cluster, "a"), majority_at(cluster, "a").missing_names) == (True, names, [])


def test_a_failed_write_is_a_failed_vote() -> None:
    cluster = expecting(3)(*"abc")
    cluster.full_disks = {*cluster.others(first := leader(cluster))}
    claimant = Claimant(cluster, first)
    cluster.advance(5)
    assert (claimant.holds, majority_at(cluster, first).missing_names) == ({}, sorted(cluster.full_disks))
    cluster.full_disks.pop()
    cluster.advance(10)
    assert claimant.is_holder


def test_the_log_stays_short_and_a_new_voter_gets_the_leases_from_its_snapshot() -> None:
    cluster = Cluster("a")
    Claimant(cluster, "a")
    for number in range(1, 600):
        majority_at(cluster, "a").notify(LeaseRequest("grant", "other", "lease", "holder", number))
        cluster.pump()
    assert len(cluster.votes["a"]) < 200
    cluster.start("b")
    cluster.advance(0.1)
    stop_orderly(cluster, "a")
    cluster.advance(0.1)
    cluster.kill("b")
    cluster.start("b")
    cluster.advance(NOTICE_SECONDS)
    assert [
        copy.seconds
        for copy in cluster.nodes["b"].plane.sessions.features.get(Leases).reservations.describe("room", "wheel")
    ] == [6.0]


def test_voters_are_silent_without_leases_and_write_nothing_for_renewals(monkeypatch: pytest.MonkeyPatch) -> None:
    cluster = Cluster(*"abc")
    counts = count_votes(monkeypatch)
    cluster.advance(10)
    assert not counts
    holder = Claimant(cluster, "b")
    cluster.advance(0.5)
    stored = dict(cluster.votes["c"])
    cluster.advance(10)
    assert (holder.is_holder, cluster.votes["c"], counts.keys()) == (True, stored, {*"abc"})


@pytest.mark.slow
@pytest.mark.untimed
@pytest.mark.parametrize("members", [24, *for_soak(64)])
def test_a_thousand_leases_cost_the_bystanders_no_message(members: int, monkeypatch: pytest.MonkeyPatch) -> None:
    cluster = Cluster(*(f"node-{number}" for number in range(members)))
    rooms = [f"room-{number}" for number in range(10)]
    clients = [
        cluster.enter_at(f"node-{members - 1}", f"holder-{number}", room) for room in rooms for number in range(20)
    ]
    involved = {*majority_at(cluster, "node-0").voter_names, *map(cluster.owner, rooms)}
    counts = count_votes(monkeypatch)
    for _ in range(3):
        claims = [
            (client, client.request("claim", name=f"{client.peer} {number}", ttlMs=6000))
            for client in clients
            for number in range(5)
        ]
        cluster.advance(1)
        assert sum("number" in client.result(request) for client, request in claims) == 1000
        assert counts.keys() == involved
        last_round = counts.total()
        counts.clear()
    assert last_round < 1000, "renewals travel in batches"


def test_a_node_that_has_left_its_cluster_is_no_majority() -> None:
    cluster = Cluster("a", settings=REFUSE)
    own = majority_at(cluster, "a")
    own.voter = replace(own.voter, why_outside=lambda: "this node has left its cluster")
    cluster.advance(0.1)
    with pytest.raises(Refusal, match="no majority"):
        cluster.enter_at("a", "alice")


def test_the_workers_of_the_only_voter_stay_a_majority_while_the_first_one_restarts() -> None:
    cluster = Workers(*"abcd")
    holder = Claimant(cluster, "b")
    cluster.advance(0.5)
    cluster.kill("a")
    cluster.advance(2)
    assert majority(cluster) == {"b", "c"}
    cluster.start("a")
    cluster.advance(MAX_HOLD_SECONDS)
    assert (holder.is_holder, len(holder.holds)) == (True, 1)


def test_the_operator_restores_a_lost_majority_and_the_removed_machines_can_return() -> None:
    cluster = expecting(5)(*"abcde")
    own = majority_at(cluster, "a")
    cluster.kill("b")
    cluster.advance(NOTICE_SECONDS)
    assert not own.dismiss("b")
    for name in "cde":
        cluster.kill(name, with_machine=True)
    cluster.advance(NOTICE_SECONDS)
    alice = cluster.enter_at("a", "alice")
    assert own.dismiss("b")
    with pytest.raises(Refusal, match=r"no majority.*4 of 5 missing: b, c, d, e.*start the missing"):
        alice.call("claim", name="wheel")
    assert [own.dismiss(name) for name in "cdex"] == [True, True, True, False]
    holder = Claimant(cluster, "a")
    cluster.advance(MAX_HOLD_SECONDS + 1.5)
    for name in "bcde":
        cluster.start(name)
    cluster.advance(MAX_HOLD_SECONDS + 1)
    assert (voters(cluster, "e"), holder.is_holder, len(holder.holds)) == ("abcde", True, 1)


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


def test_half_of_the_members_suffice_while_one_lacks_consensus() -> None:
    cluster = Cluster(*"abcd")
    for name in "cd":
        cluster.nodes[name].router.roster.set_status(features=wire.FEATURES - {wire.CONSENSUS})
    split(cluster, "a", "c")
    assert majority(cluster) >= {"a", "b"}
    assert voters(cluster, "a") == ""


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
    cluster.advance(NOTICE_SECONDS)  # a new leader counts the time anew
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
