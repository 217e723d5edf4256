"""The URLs that clients get for failover (`nodes`), and calls in a cluster of two nodes of which one is killed."""

from itertools import pairwise
from typing import Any

import pytest

from harness.simulation import nodes
from harness.simulation.nodes import Cluster, MediaCluster, WaitingClient
from harness.simulation.simulated_calls import SimulatedMeeting
from palaver.cluster.rooms.router import RoomRouter
from palaver.protocol.close_codes import KEEPALIVE_METHOD


def url(node: str) -> str:
    return f"ws://{node}.example/v1"


@pytest.fixture(autouse=True)
def nodes_have_urls(monkeypatch: pytest.MonkeyPatch) -> None:
    def router(*, name: str, **arguments: Any) -> RoomRouter:
        return RoomRouter(name=name, client_url=url(name), **arguments)

    monkeypatch.setattr(nodes, "RoomRouter", router)


class WaitingCluster(Cluster):
    client = WaitingClient


class ListeningClient(WaitingClient):
    accepts_keepalives = True
    announced: list[str] | None = None

    def _see(self, event: dict[str, Any]) -> None:
        if event["method"] == KEEPALIVE_METHOD:
            self.announced = event["params"].get("nodes", self.announced)
        else:
            super()._see(event)


class ListeningCluster(Cluster):
    client = ListeningClient


def failover_urls(cluster: Cluster, home: str) -> list[str]:
    """Join a client at a node, and return the URLs in the reply."""
    return sorted(cluster.connect_at(home).join(token=cluster.token("alice")).get("nodes", ()))


def test_single_node_gives_its_clients_no_failover_urls() -> None:
    assert failover_urls(WaitingCluster("a"), "a") == []


@pytest.mark.parametrize("home", ["a", "b"])
def test_client_of_a_two_node_cluster_gets_the_failover_urls_of_both_nodes(home: str) -> None:
    assert failover_urls(WaitingCluster("a", "b"), home) == [url("a"), url("b")]


def test_client_of_a_starting_node_gets_the_failover_url_of_the_only_other_node() -> None:
    cluster = WaitingCluster("a")
    roster = cluster.start("b").router.roster
    roster.expect({cluster.nodes["a"].member.node, "a node that has not answered yet"})
    cluster.advance(0.1)
    assert failover_urls(cluster, "b") == [url("a")]
    assert not roster.is_settled


@pytest.mark.parametrize(("home", "other"), [("a", "b"), ("b", "a")])
def test_client_of_a_draining_node_keeps_the_failover_url_of_the_only_other_node(home: str, other: str) -> None:
    cluster = WaitingCluster("a", "b")
    alice = cluster.enter_at(home, "alice")
    cluster.nodes[home].router.roster.set_status(weight=0, media_capacity=0)
    cluster.advance(0.1)
    assert alice.call("heartbeat", t=0)["nodes"] == [url(other)]


@pytest.mark.parametrize(("names", "side"), [("ab", "a"), ("abc", "a"), ("abcde", "ab")])
def test_clients_of_a_cut_off_side_keep_the_failover_urls_of_the_other_side(names: str, side: str) -> None:
    cluster = WaitingCluster(*names)
    alice = cluster.connect_at("a")
    urls = alice.join(token=cluster.token("alice"))["nodes"]
    cluster.partition(list(side), cluster.others(*side))
    cluster.advance(3.0)
    if alice.closed is None:
        urls = alice.call("heartbeat", t=0).get("nodes", urls)
    assert sorted(urls) == [url(name) for name in names]
    urls = cluster.connect_at("a").join(token=cluster.token("alice"))["nodes"]
    assert sorted(urls[: len(side)]) + sorted(urls[len(side) :]) == [url(name) for name in names]


def test_failover_url_of_a_lost_node_is_dropped_at_once_by_a_majority_and_later_by_others(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr("palaver.cluster.rooms.roster.LOST_URL_SECONDS", 5.0, raising=False)
    cluster = WaitingCluster("a", "b", "c")
    cluster.kill("c")
    cluster.advance(3.0)
    assert failover_urls(cluster, "a") == [url("a"), url("b")]
    cluster.kill("b")
    cluster.advance(3.0)
    assert failover_urls(cluster, "a") == [url("a"), url("b")]
    cluster.advance(3.0)
    assert failover_urls(cluster, "a") == []


def test_only_other_node_stays_listed_last_after_its_drain() -> None:
    cluster = WaitingCluster("a", "b")
    cluster.nodes["b"].router.roster.set_status(weight=0, media_capacity=0)
    cluster.advance(0.5)
    cluster.kill("b")
    cluster.advance(3.0)
    assert cluster.connect_at("a").join(token=cluster.token("alice")).get("nodes") == [url("a"), url("b")]


def test_new_node_is_announced_to_local_and_forwarded_clients_in_portions(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("palaver.signaling.message_handler.ANNOUNCEMENTS_PER_TICK", 2, raising=False)
    cluster = ListeningCluster("a", "b")
    cluster.advance(0.5)
    people = [cluster.enter_at("ab"[n % 2], f"person {n}", binary=n % 3 == 0) for n in range(12)]
    stranger, plain = cluster.connect_at("a"), cluster.enter_at("a", "plain")
    plain.accepts_keepalives = False
    cluster.start("c")
    counts = [0]
    for _ in range(100):
        cluster.advance(0.01)
        counts.append(sum(person.announced is not None for person in people))
    assert max(later - earlier for earlier, later in pairwise(counts)) <= 4
    assert [sorted(person.announced or ()) for person in people] == 12 * [[url("a"), url("b"), url("c")]]
    assert (stranger.announced, plain.announced) == (None, None)


def test_failover_urls_of_the_clients_own_region_come_first() -> None:
    locations = {name: ("eu" if name in "ab" else "us", "") for name in "abcdefghijk"}
    cluster = WaitingCluster(*locations, locations=locations)
    cluster.enter_at("c", "opener")
    for home in "abc":
        urls = cluster.connect_at(home).join(token=cluster.token(f"at {home}"))["nodes"]
        near = {url(name) for name in locations if locations[name] == locations[home]}
        assert set(urls[: len(near)]) <= near
    alice = cluster.enter_at("a", "alice")
    for name in cluster.others("a", "b", cluster.owner())[:4]:
        cluster.kill(name)
    cluster.advance(1.5)
    assert set(alice.call("heartbeat", t=0)["nodes"][:2]) == {url("a"), url("b")}


@pytest.mark.parametrize("loses_owner", [False, True], ids=["successor", "owner"])
@pytest.mark.parametrize("loses_media", [False, True], ids=["without media", "with media"])
def test_a_call_recovers_within_a_second_when_one_of_two_nodes_is_killed(loses_owner: bool, loses_media: bool) -> None:
    cluster = MediaCluster("a", "b")
    cluster.enter_at("a", "visitor")
    owner = cluster.owner()
    (victim,) = [owner] if loses_owner else cluster.others(owner)
    (survivor,) = cluster.others(victim)
    homes = (victim, survivor) if loses_media else (survivor, victim)  # the first publisher's node carries the media
    meeting = SimulatedMeeting(cluster)
    people = [meeting.join(name, home) for name, home in zip(("alice", "bob"), homes, strict=True)]
    meeting.run(0.5)
    assert meeting.media_nodes == {homes[0]}
    seats = [person.peer for person in people]

    cluster.kill(victim)
    meeting.run(1.0)
    assert meeting.video_pairs == meeting.all_pairs
    assert meeting.media_nodes == {survivor}
    assert [person.peer for person in people] == seats
