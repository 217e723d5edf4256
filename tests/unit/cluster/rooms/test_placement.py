"""Placement of owners and replicas by region, zone and load."""

from collections import Counter

import pytest

from harness.processes.settings import node_settings
from harness.simulation.nodes import Cluster, ClusterClient, DelayedCluster, MediaCluster
from harness.simulation.plane import SDP, Refusal
from harness.simulation.simulated_media import VirtualFuture
from palaver.cluster.links.port import NodeIncarnation
from palaver.cluster.rooms import placement, wire
from palaver.rooms.capacity import NodeFullError
from palaver.signaling.ports import MediaUnavailable
from unit.cluster.rooms.test_replica_slices import PEOPLE, LargeRoom, slice_every_room

TWO_ZONES = {"a": ("eu", "1"), "b": ("eu", "1"), "c": ("eu", "2"), "d": ("eu", "2")}
ZONE_PER_REGION = {"a": ("eu", "1"), "b": ("eu", "1"), "c": ("us", "1"), "d": ("us", "1")}
TWO_REGIONS = {"a": ("eu", ""), "b": ("eu", ""), "c": ("us", ""), "d": ("us", "")}
CROWD = node_settings(limits={"address_factor": 1000})
"""Settings that admit hundreds of clients from one address."""


def cluster_of(locations: dict[str, tuple[str, str]], kind: type[Cluster] = Cluster) -> Cluster:
    return kind(*locations, locations=locations, settings=CROWD)


def room_names(count: int) -> list[str]:
    return [f"room {number}" for number in range(count)]


def join_at_once(cluster: Cluster, home: str, rooms: list[str]) -> list[ClusterClient]:
    """Send a join for each room before any is answered, and wait for the replies. Raise Refusal if one is refused."""
    clients = [cluster.connect_at(home) for _ in rooms]
    requests = [
        client.request("join", room=room, token=cluster.token(f"client {client.id} at {home}"))
        for client, room in zip(clients, rooms, strict=True)
    ]
    cluster.advance(1.0)
    for client, request in zip(clients, requests, strict=True):
        client._note(client.result(request))
    return clients


def status(location: str, weight: int = 1) -> wire.NodeStatus:
    region, _, zone = location.partition("/")
    return wire.NodeStatus(weight, region=region, zone=zone)


def test_nodes_announce_region_and_zone_and_the_default_region_counts_as_none() -> None:
    cluster = Cluster("a", "b", "c", locations={"a": ("eu", "1"), "b": ("local", "2")})
    statuses = cluster.nodes["c"].router.roster.statuses.values()
    locations = {status.name: (status.region, status.zone) for status in statuses}
    assert locations == {"a": ("eu", "1"), "b": ("", "2"), "c": ("", "")}


def test_load_change_of_a_node_reaches_all_nodes_without_rechecking_the_replica_of_each_room(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    cluster = Cluster("a", "b")
    cluster.enter_at("a", "alice")
    for node in cluster.nodes.values():
        monkeypatch.setattr(node.router.replica_sender, "begin", lambda room: pytest.fail("walked over the rooms"))
    for node in cluster.nodes.values():
        node.router.roster.set_status(load=7, media_capacity=3, is_full=True)
    cluster.advance(0.1)
    assert {status.load for node in cluster.nodes.values() for status in node.router.roster.statuses.values()} == {7}


# --- successors ---


@pytest.mark.parametrize(
    ("owner", "others", "same_machine", "best"),
    [
        (status("eu/1"), ["eu/1", "eu/2", "us/1"], [], ["eu/2"]),
        (status("eu/1"), ["eu/1", "us/1"], [], ["us/1"]),
        (status("eu/1"), ["eu/1", ""], [], [""]),
        (status("eu/1"), ["eu/2", ""], [], ["eu/2"]),
        (status("eu/1"), ["eu/1"], ["eu/1"], ["eu/1"]),
        (status("eu"), ["eu", "eu/1", "us"], [], ["eu", "eu/1"]),
        (status("eu"), ["eu", "us"], ["eu"], ["us"]),
        (status("/1"), ["/1", "/2"], [], ["/2"]),
        (status("eu/1", weight=0), ["eu/1", "us/1"], [], ["eu/1"]),
    ],
)
def test_room_replica_avoids_the_owners_machine_and_zone_and_otherwise_stays_near(
    owner: wire.NodeStatus, others: list[str], same_machine: list[str], best: list[str]
) -> None:
    assert [*placement.successor_candidates({id: status(id) for id in others}, owner, same_machine)] == best


@pytest.mark.slow
@pytest.mark.parametrize(
    ("locations", "count", "is_silent"),
    [(TWO_ZONES, 240, False), (TWO_ZONES, 40, True), (ZONE_PER_REGION, 40, False)],
    ids=["processes", "machines", "one zone for each region"],
)
@pytest.mark.untimed
def test_no_room_loses_its_state_when_one_of_two_zones_fails(
    locations: dict[str, tuple[str, str]], count: int, is_silent: bool
) -> None:
    cluster, rooms = cluster_of(locations), room_names(count)
    join_at_once(cluster, "a", rooms)
    survivors = join_at_once(cluster, "c", rooms)
    assert sum(cluster.owner(room) in "ab" for room in rooms) > count // 3
    cluster.kill_zone(locations["a"], with_machines=is_silent)
    cluster.advance(3.0)
    for room, client in zip(rooms, survivors, strict=True):
        assert len(cluster.nodes[cluster.owner(room)].plane.sessions.rooms[room].participants) == 2
        if is_silent and client.closed is not None:  # the last events may be lost, so the client needs a snapshot
            assert cluster.connect_at("c", bearer=cluster.token(f"client {client.id} at c")).resume(client, room=room)[
                "resumed"
            ]
        else:
            assert len(client.call("roomInfo")["peers"]) == 2


def test_room_replicas_do_not_move_to_new_nodes_whose_location_is_no_better() -> None:
    cluster, rooms = Cluster("a", "c", locations=TWO_ZONES, settings=CROWD), room_names(20)
    join_at_once(cluster, "a", rooms)
    before = [*map(cluster.successor, rooms)]
    cluster.start("b")
    cluster.start("d")
    cluster.advance(1.0)
    assert [*map(cluster.successor, rooms)] == before


def test_room_replicas_do_not_move_to_a_linked_node_whose_machine_gossip_has_not_reported_yet() -> None:
    cluster, rooms = Cluster("a", "b", locations={"a": ("eu", "1"), "b": ("eu", "2"), "c": ("us", "1")}), room_names(8)
    for node in cluster.nodes.values():
        node.router.rooms.set_machines({each.member.node: "one" for each in cluster.nodes.values()}, "one")
    join_at_once(cluster, "a", rooms)
    cluster.start("c")
    cluster.advance(1.0)
    assert {*map(cluster.successor, rooms)} == {"a", "b"}


# --- regions ---


def behind_a_load_balancer(*names: str, workers: tuple[str, ...] = ()) -> Cluster:
    cluster = type("Machines", (DelayedCluster,), {"workers": workers})(*names, settings=CROWD)
    cluster.is_routed = lambda connection: True
    cluster.advance(1.0)  # for the census
    return cluster


def test_room_opens_at_the_node_of_its_first_routed_client_and_other_nodes_find_it_by_asking_one_member() -> None:
    cluster, rooms = behind_a_load_balancer(*"abcd"), room_names(40)
    for home in "abcd":
        join_at_once(cluster, home, rooms)
    assert {*map(cluster.owner, rooms)} == {"a"}
    assert [node.router.ownership.claim_counts["all"] for node in cluster.nodes.values()] == [0] * 4
    assert {len(room.participants) for room in cluster.nodes["a"].plane.sessions.rooms.values()} == {4}


def test_workers_of_a_machine_agree_on_the_owner_of_a_new_room_with_routed_clients() -> None:
    cluster, rooms = behind_a_load_balancer(*"abcd", workers=("a", "b")), room_names(40)
    expected = [cluster.nodes["b"].router.ownership.likely_owner(room) for room in rooms]
    join_at_once(cluster, "a", rooms)
    assert [cluster.nodes[cluster.owner(room)].member for room in rooms] == expected
    assert {*map(cluster.owner, rooms)} == {"a", "b"}


@pytest.mark.parametrize(("change", "owners"), [({"is_full": True}, "bc"), ({"weight": 2}, "abc")])
def test_full_node_and_different_weights_override_the_choice_of_a_load_balancer(
    change: dict[str, int], owners: str
) -> None:
    cluster, rooms = behind_a_load_balancer(*"abc"), room_names(40)
    cluster.nodes["a"].router.roster.set_status(**change)
    cluster.advance(1.0)
    join_at_once(cluster, "a", rooms)
    assert {*map(cluster.owner, rooms)} == set(owners)


def test_calls_open_in_the_region_of_their_first_client() -> None:
    cluster, rooms = cluster_of(TWO_REGIONS, DelayedCluster), room_names(80)
    for homes, own_rooms in ("ab", rooms[:40]), ("cd", rooms[40:]):
        for home in homes:
            join_at_once(cluster, home, own_rooms)
        assert {*map(cluster.owner, own_rooms)} == {*map(cluster.successor, own_rooms)} == set(homes)
        steered = {cluster.nodes[homes[0]].router.ownership.likely_owner(f"new {room}") for room in own_rooms}
        assert steered == {cluster.nodes[homes[0]].member}


def test_room_id_last_used_in_another_region_opens_in_the_region_of_its_next_client() -> None:
    cluster, rooms = cluster_of(TWO_REGIONS), room_names(8)
    for client in [client for home in "acd" for client in join_at_once(cluster, home, rooms)]:
        client.call("leave")
    cluster.advance(60.0)
    assert not any(node.plane.sessions.rooms for node in cluster.nodes.values())
    join_at_once(cluster, "c", rooms)
    assert {*map(cluster.owner, rooms)} == {"c", "d"}


@pytest.mark.parametrize("locations", [TWO_REGIONS, ZONE_PER_REGION], ids=["replica near", "replica abroad"])
@pytest.mark.parametrize("drains", [False, True], ids=["killed", "drained"])
def test_rooms_stay_in_their_region_when_their_owner_node_fails_or_drains(
    locations: dict[str, tuple[str, str]], drains: bool
) -> None:
    cluster, rooms = cluster_of(locations, DelayedCluster), room_names(20)
    join_at_once(cluster, "b", rooms)
    visitors = join_at_once(cluster, "c", rooms) + join_at_once(cluster, "d", rooms)
    if drains:
        router = cluster.nodes["a"].router
        router.roster.set_status(weight=0)
        assert all(map(router.rooms.hand_over, [*router.rooms.open_rooms]))
    else:
        cluster.kill("a")
    cluster.advance(1.0)
    assert {*map(cluster.owner, rooms)} == {"b"}
    assert {len(room.participants) for room in cluster.nodes["b"].plane.sessions.rooms.values()} == {3}
    assert all(client.closed is None for client in visitors)


# --- full nodes ---


def test_new_rooms_avoid_a_full_node_then_a_full_region_and_open_nearby_if_all_are_full() -> None:
    cluster = cluster_of(TWO_REGIONS)
    for full, owners in ("a", "b"), ("b", "cd"), ("cd", "ab"):
        for name in full:
            cluster.nodes[name].router.roster.set_status(is_full=True)
        rooms = [f"{room} after {full}" for room in room_names(12)]
        join_at_once(cluster, "a", rooms)
        assert {*map(cluster.owner, rooms)} == set(owners)


@pytest.mark.slow
@pytest.mark.parametrize(("limit", "count"), [("sessions", 600), ("rooms", 120)])
@pytest.mark.untimed
def test_joins_succeed_when_another_node_reaches_its_limit_between_two_status_updates(limit: str, count: int) -> None:
    cluster, rooms = DelayedCluster("a", "b", "c", settings=CROWD), room_names(count)
    cluster.set_limits("b", **{limit: 20})
    join_at_once(cluster, "a", rooms)
    assert Counter(map(cluster.owner, rooms))["b"] == 20
    assert sum(len(node.router.proxies) for name, node in cluster.nodes.items() if name != "a") == 0, "second hops"


def test_rooms_that_the_admin_api_opens_together_avoid_a_node_at_its_limit() -> None:
    cluster, owners = DelayedCluster("a", "b"), list[NodeIncarnation | None]()
    cluster.set_limits("b", rooms=3)
    for room in room_names(30):
        cluster.nodes["a"].router.ownership.find(room, owners.append)
    cluster.advance(1.0)
    assert Counter(owners) == {cluster.nodes["a"].member: 27, cluster.nodes["b"].member: 3}


def test_room_that_exceeds_its_owner_nodes_session_limit_moves_to_a_node_with_capacity() -> None:
    cluster = Cluster("a", "b", "c")
    opener = cluster.enter_at("a", "opener")
    owner, successor = cluster.owner(), cluster.successor()
    (spacious,) = cluster.others(owner, successor)
    cluster.set_limits(owner, sessions=2)
    cluster.set_limits(successor, sessions=2)
    alice = cluster.enter_at(successor, "alice")
    opener.call("leave")
    cluster.enter_at(successor, "bob")
    cluster.advance(0.1)
    for node in cluster.nodes:
        for room in ("room", "new"):
            client = cluster.connect_at(node, bearer=cluster.token("carol"))
            assert client.call("validateToken", room=room, action="enter")["wouldAllow"]
    assert cluster.owner() == owner
    cluster.enter_at(successor, "carol")
    assert cluster.owner() == spacious
    assert [peer["identity"] for peer in alice.take("peerJoined")] == ["bob", "carol"]


def room_of_ten() -> tuple[Cluster, str, str]:
    """Return a cluster of two nodes with a room of ten participants, the room's owner, and the other node."""
    cluster = DelayedCluster("a", "b")
    for number in range(10):
        cluster.enter_at("a", f"person {number}")
    return cluster, cluster.owner(), cluster.successor()


@pytest.mark.parametrize("places_before", [1, 7, 10, 14])
def test_room_moves_to_a_node_with_just_enough_places_whatever_that_node_has_announced(places_before: int) -> None:
    cluster, owner, other = room_of_ten()
    for places in (places_before, 11):
        cluster.set_limits(other, sessions=places)
        cluster.advance(0.1)
    cluster.set_limits(owner, sessions=10)
    client = cluster.connect_at(other)
    join = client.request("join", room="room", token=cluster.token("eve"))
    pipelined = client.request("roomInfo")
    cluster.advance(0.2)
    assert client.result(join)
    assert len(client.result(pipelined)["peers"]) == 11
    assert cluster.owner() == other


def test_join_is_refused_after_one_round_trip_if_the_other_node_lacks_one_place_and_at_once_from_then_on() -> None:
    cluster, owner, other = room_of_ten()
    cluster.set_limits(other, sessions=10)
    cluster.advance(0.1)
    cluster.set_limits(owner, sessions=10)
    for seconds, is_at_once in (0.021, False), (0.0, True):
        client = cluster.connect_at(owner)
        join = client.request("join", room="room", token=cluster.token("eve"))
        assert (join in client.replies) == is_at_once
        cluster.advance(seconds)
        assert client.replies[join]["error"]["data"]["reason"] == "limit"


def test_two_rooms_that_want_the_same_free_places_do_not_exceed_the_limit() -> None:
    cluster, rooms = DelayedCluster("a", "b", "c"), {"a": "one", "b": "two"}
    cluster.is_routed = lambda connection: True
    for node, room in rooms.items():
        for number in range(3):
            cluster.enter_at(node, f"person {number}", room)
    for node, places in ("a", 3), ("b", 3), ("c", 5):
        cluster.set_limits(node, sessions=places)
    cluster.advance(0.1)
    for node, room in rooms.items():
        cluster.connect_at(node).request("join", room=room, token=cluster.token("eve"))
    cluster.advance(1.0)
    assert len(cluster.nodes["c"].plane.sessions.sessions) == 4
    assert not cluster.nodes["c"].plane.sessions.capacity.reserved_sessions


@pytest.mark.parametrize("victim", ["", "owner", "target"])
def test_large_room_moves_in_slices_to_a_node_without_its_replica_which_keeps_the_places_meanwhile(
    monkeypatch: pytest.MonkeyPatch, victim: str
) -> None:
    slice_every_room(monkeypatch)
    large = LargeRoom("a", "b", "c")
    cluster, owner = large.cluster, large.owner
    (target,) = cluster.others("home", owner, large.successor)
    for node, places in (owner, PEOPLE), (large.successor, 1), (target, PEOPLE + 1):
        cluster.set_limits(node, sessions=places)
    cluster.advance(0.1)
    client = cluster.connect_at("home")
    join = client.request("join", room="room", token=cluster.token("eve"))
    assert large.sender.is_transferring("room")
    capacity = cluster.nodes[target].plane.sessions.capacity
    with pytest.raises(NodeFullError):
        capacity.check_place(
            cluster.nodes[owner].plane.sessions.rooms["room"].find_participant("person 0").session.claims, "new"
        )
    if victim:
        cluster.kill(owner if victim == "owner" else target)
    cluster.advance(1.0)
    if victim == "target":
        assert client.replies[join]["error"]["data"]["reason"] == "limit"
    else:
        assert client.result(join)
        assert (cluster.owner(), capacity.reserved_sessions) == (target, 0)
    assert all(person.closed is None for person in large.people)


def test_join_at_a_full_node_goes_to_the_next_node_if_the_asked_one_is_silent() -> None:
    cluster = DelayedCluster("a", "b", "c")
    cluster.enter_at("a", "alice")
    owner, asked = cluster.owner(), cluster.successor()
    cluster.set_limits(owner, sessions=1)
    cluster.kill(asked, with_machine=True)
    client = cluster.connect_at(owner)
    join = client.request("join", room="room", token=cluster.token("bob"))
    cluster.advance(2.5)
    assert client.result(join)
    assert cluster.owner() not in (owner, asked)


def test_joins_far_from_any_limit_cause_no_announcement() -> None:
    cluster = Cluster("a", "b", settings=CROWD)
    before = cluster.nodes["a"].router.roster.statuses
    join_at_once(cluster, "a", room_names(20))
    assert cluster.nodes["a"].router.roster.statuses == before


def test_join_pending_at_the_media_node_succeeds_when_its_room_moves_off_a_full_owner_node() -> None:
    cluster = MediaCluster("a", "b")
    cluster.enter_at("a", "alice")
    owner = cluster.owner()
    (home,) = cluster.others(owner)
    for node in cluster.nodes.values():
        node.engine.seconds = 0.1
    bob = cluster.connect_at(home)
    offer = {"transport": "t", "direction": "send", "sdp": SDP, "generation": 1}
    request = bob.request("join", room="room", token=cluster.token("bob"), offer=offer)
    assert request not in bob.replies
    cluster.set_limits(owner, sessions=1)
    cluster.advance(1.0)
    assert "answer" in bob.result(request)
    assert cluster.owner() == home


def test_join_follows_its_room_although_the_move_has_closed_its_transport() -> None:
    cluster = MediaCluster("a", "b")
    cluster.enter_at("a", "alice")
    owner = cluster.nodes[cluster.owner()]
    (home,) = cluster.others(owner.name)
    closed = VirtualFuture(cluster.clock.later)

    async def wait_until_closed(*_):
        await closed

    for node in cluster.nodes.values():
        node.engine.accept_offer = wait_until_closed
    bob = cluster.connect_at(home)
    offer = {"transport": "t", "direction": "send", "sdp": SDP, "generation": 1}
    request = bob.request("join", room="room", token=cluster.token("bob"), offer=offer)
    cluster.advance(0.1)
    for node in cluster.nodes.values():
        del node.engine.accept_offer
    assert owner.router.rooms.hand_over("room")
    closed.set_exception(MediaUnavailable("the transport was closed in the meantime"))
    cluster.advance(1.0)
    assert "answer" in bob.result(request)


def test_full_cluster_advises_to_retry_and_admits_the_client_once_any_node_has_capacity() -> None:
    cluster = Cluster("a", "b", settings=node_settings(limits={"sessions": 1}))
    cluster.enter_at("a", "alice")
    (other,) = cluster.others(cluster.owner())
    with pytest.raises(Refusal, match="limit") as refused:
        cluster.enter_at(other, "bob")
    assert (refused.value.data["retry"], refused.value.data["afterMs"]) == ("same", 2000)
    cluster.set_limits(other, sessions=10)
    cluster.advance(0.1)
    cluster.enter_at(other, "bob")
    assert cluster.owner() == other
