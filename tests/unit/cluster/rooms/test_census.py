"""Claims that ask only a room's first member, and the census that allows them."""

from collections import Counter
from itertools import count

import pytest

from harness.simulation.nodes import Cluster, Node, WaitingClient
from palaver.cluster.links.port import NO_OWNER, NodeIncarnation
from palaver.cluster.rooms import census, wire
from unit.cluster.rooms.test_placement import TWO_REGIONS, cluster_of


def room_of(cluster: Cluster, first_member: str, prefix: str = "room") -> str:
    names = (f"{prefix} {number}" for number in count())
    return next(filter(cluster.nodes[first_member].router.ownership.is_first, names))


def claims(cluster: Cluster) -> Counter[str]:
    """Return the number of claims that have asked "one" member or "all"."""
    return sum((Counter(node.router.ownership.claim_counts) for node in cluster.nodes.values()), Counter())


def test_first_member_opens_a_new_room_without_forwarding_the_join(monkeypatch: pytest.MonkeyPatch) -> None:
    cluster = Cluster("a", "b")
    monkeypatch.delattr(type(cluster.nodes["a"].router.proxies), "forward")
    cluster.enter_at("a", "alice", room_of(cluster, "a"))
    assert claims(cluster) == {"one": 1}


@pytest.mark.parametrize("first_member", ["a", "b", "c"])
def test_new_room_opens_in_its_clients_region_while_an_uninvolved_node_is_paused(first_member: str) -> None:
    cluster = cluster_of(TWO_REGIONS)
    cluster.stop("d")
    cluster.enter_at("a", "alice", room := room_of(cluster, first_member))
    assert cluster.owner(room) in "ab"


def test_query_for_a_missing_room_asks_one_member_and_leaves_the_name_unused() -> None:
    cluster, owners = cluster_of(TWO_REGIONS), list[NodeIncarnation | None]()
    cluster.nodes["a"].router.ownership.find(room := room_of(cluster, "c"), owners.append, is_wanted=False)
    cluster.pump()
    cluster.enter_at("a", "alice", room)
    assert (owners, claims(cluster)) == ([NO_OWNER], {"one": 2})


def test_load_reports_keep_the_census_complete() -> None:
    cluster = Cluster("a", "b")
    cluster.nodes["b"].router.roster.set_status(load=90, is_full=True, spare_sessions=5)
    cluster.pump()
    assert all(node.router.ownership.census.is_complete for node in cluster.nodes.values())


def test_periodic_round_forgets_only_closed_rooms_and_never_interrupts_the_census() -> None:
    cluster = Cluster("a", "b")
    closed, kept = room_of(cluster, "a", "closed"), room_of(cluster, "a", "kept")
    cluster.enter_at("a", "alice", closed).call("leave")
    cluster.enter_at("a", "bob", kept)
    names = cluster.nodes["a"].router.ownership.census
    assert not names.is_unused(closed)
    for _ in range(round(census.REFRESH_SECONDS / cluster.tick)):
        cluster.advance(cluster.tick)
        assert names.is_complete
    assert names.is_unused(closed) and not names.is_unused(kept)


def test_census_that_cannot_complete_does_not_accumulate_names(monkeypatch: pytest.MonkeyPatch) -> None:
    cluster = Cluster("a", "b")
    monkeypatch.setitem(cluster.nodes["a"].router._handlers, wire.CensusMarker, lambda member, marker: None)
    start_round(cluster.nodes["a"])
    cluster.enter_at("a", "alice").call("leave")
    assert len(cluster.nodes["a"].router.ownership.census) == 1
    cluster.advance(census.REFRESH_SECONDS + 1)
    assert len(cluster.nodes["a"].router.ownership.census) == 0
    assert not cluster.nodes["a"].router.ownership.census.is_complete


@pytest.mark.parametrize("opener", ["a", "b"])
def test_room_that_opens_without_a_claim_enters_the_census(opener: str) -> None:
    cluster = Cluster("a", "b")
    cluster.nodes[opener].router.ownership.opened(room := room_of(cluster, "a"))
    cluster.pump()
    assert not cluster.nodes["a"].router.ownership.census.is_unused(room)


@pytest.mark.parametrize("has_closed", [True, False], ids=["closed by a node whose clock is ahead", "no replica"])
def test_fencing_numbers_rise_when_a_room_reopens_after_its_owner_was_killed(has_closed: bool) -> None:
    cluster = Cluster("b", "a")  # the founder votes
    cluster.client = WaitingClient
    cluster.use_system_clocks()
    cluster.skews["a"] = 100.0 if has_closed else 0.0
    alice = cluster.enter_at("a", "alice", room := room_of(cluster, "a"))
    number = alice.call("claim", name="floor")["number"]
    if has_closed:
        alice.call("leave")
    cluster.nodes["b"].router.replicas.clear()
    cluster.kill("a")
    cluster.advance(1.0)
    assert cluster.enter_at("b", "bob", room).call("claim", name="floor")["number"] > number
    assert claims(cluster) == {"one": 2}


def start_round(node: Node) -> None:
    for weight in 2, 1:
        node.router.roster.set_status(weight=weight)


def test_round_of_a_large_cluster_spreads_names_and_the_highest_epoch(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(census, "FEW_MEMBERS", 0)
    cluster = Cluster("a", "b", "c", "d")
    _, middle, *_ = sorted(cluster.nodes.values(), key=lambda node: node.member)
    cluster.enter_at("a", "alice", room := room_of(cluster, "a"))
    assert cluster.nodes["a"].router.rooms.hand_over(room)
    cluster.advance(1.0)
    middle.plane.sessions.raise_epoch(epoch := 2**52)
    start_round(middle)
    cluster.advance(1.0)
    assert not cluster.nodes["a"].router.ownership.census.is_unused(room)
    for node in cluster.nodes.values():
        assert node.router.ownership.census.is_complete and node.plane.sessions.epoch >= epoch


def test_tally_completes_no_round_before_a_message_that_it_has_overtaken(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(census, "FEW_MEMBERS", 0)
    cluster = Cluster("a", "b", "c")
    lowest, sender, first = sorted(cluster.nodes.values(), key=lambda node: node.member)
    delays, room = cluster.network.fixed_delays, room_of(cluster, first.name)
    delays[lowest.member.node, sender.member.node] = 0.4  # the sender reports long after its marker
    start_round(sender)
    cluster.advance(0.3)
    delays[sender.member.node, first.member.node] = 1.0
    sender.router.ownership.closed(room)
    cluster.advance(0.9)
    assert lowest.router.ownership.census.is_complete and not first.router.ownership.census.is_complete
    cluster.advance(1.0)
    assert first.router.ownership.census.is_complete
