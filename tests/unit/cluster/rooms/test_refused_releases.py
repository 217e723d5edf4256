"""Refusal of nodes of releases before 0.8."""

from harness.processes.settings import node_settings
from harness.simulation.nodes import Cluster, Node
from harness.simulation.voting import NOTICE_SECONDS, Claimant, is_agreed

ROOMS = [f"room-{number}" for number in range(12)]
FEATURES_0_7 = frozenset(
    {"audience", "census", "census-tally", "consensus", "decisions", "placement"}
    | {"replica-batches", "replica-slices", "rules", "shared-frames", "turn-records"}
)


def start_old(cluster: Cluster, name: str) -> Node:
    node = cluster.start(name)
    node.router.roster.set_status(features=FEATURES_0_7)
    cluster.advance(1.0)
    return node


def start_without_voter(cluster: Cluster, name: str) -> None:
    """Start a node of release 0.7 that lacks the voters' log."""
    cluster.is_one_machine = True
    cluster.start(name).router.roster.set_status(features=FEATURES_0_7)
    cluster.is_one_machine = False


def test_node_of_an_old_release_gets_no_room_and_no_replica_and_delays_no_join() -> None:
    cluster = Cluster("a", "b")
    old = start_old(cluster, "old")
    for room in ROOMS:
        cluster.enter_at("a", "alice", room)
        assert {cluster.owner(room), cluster.successor(room)} == {"a", "b"}
        cluster.advance(1.0)  # the old node searches for a relay every second
        assert not old.router.roster.members


def test_starting_node_does_not_wait_for_a_node_of_an_old_release() -> None:
    cluster = Cluster("a")
    start_old(cluster, "old")
    new = cluster.start("new")
    cluster.advance(1.0)
    assert new.router.roster.is_settled


def test_node_of_an_old_release_does_not_win_a_room_that_both_nodes_own() -> None:
    cluster = Cluster("a", "b")
    new, old = sorted(cluster.nodes.values(), key=lambda node: node.member)  # the greater id would win
    cluster.partition(["a"], ["b"])
    cluster.advance(10.0)
    old.router.roster.set_status(features=FEATURES_0_7)
    cluster.enter_at("a", "alice")
    cluster.enter_at("b", "bob")
    room = new.plane.sessions.rooms["room"]
    cluster.heal_partition()
    cluster.advance(1.0)
    assert new.plane.sessions.rooms.get("room") is room


def test_replicas_from_a_refused_node_are_not_taken_over() -> None:
    cluster = Cluster("a", "b")
    cluster.enter_at("a", "alice")
    owner, successor = cluster.nodes[cluster.owner()], cluster.nodes[cluster.successor()]
    owner.router.roster.set_status(features=FEATURES_0_7)
    cluster.advance(5.0)
    assert not successor.router.replicas
    assert not successor.router.ownership.owns("room")


def test_refused_node_shares_rooms_after_its_upgrade() -> None:
    cluster = Cluster("a")
    start_old(cluster, "old")
    cluster.start("old")
    cluster.advance(1.0)
    cluster.enter_at("a", "alice")
    assert {cluster.owner(), cluster.successor()} == {"a", "old"}
    assert not cluster.nodes["a"].router.roster.refused


def test_old_nodes_take_neither_the_majority_nor_a_lease_from_a_running_cluster() -> None:
    cluster = Cluster("a", settings=node_settings(rooms={"partition": "refuse"}))
    holder = Claimant(cluster, "a")
    for name in ("x", "y"):
        start_without_voter(cluster, name)
    cluster.advance(NOTICE_SECONDS)
    node = cluster.nodes["a"].router
    assert node.roster.has_refused_member
    assert (node.ownership.is_cut_off, node.majority.why_not_joined()) == (False, None)
    assert (holder.is_holder, len(holder.holds)) == (True, 1)


def test_node_in_a_cluster_of_an_old_release_serves_nobody_and_names_the_release_to_install() -> None:
    cluster = Cluster("old")
    cluster.votes.clear()
    start_without_voter(cluster, "old")
    cluster.advance(NOTICE_SECONDS)
    new = cluster.start("new").router.majority
    cluster.advance(NOTICE_SECONDS)
    assert new.why_not_joined() == "its members run a release before 0.8"
    assert new.consensus.cluster is None
    cluster.start("old")
    cluster.advance(NOTICE_SECONDS)
    assert (new.why_not_joined(), is_agreed(cluster)) == (None, True)
