"""Admin requests about a room are answered by its owner, or time out after two seconds."""

from typing import Any

import pytest

from harness.simulation.nodes import Cluster
from palaver.cluster.rooms.owner_requests import ANSWER_SECONDS


@pytest.fixture
def cluster() -> Cluster:
    cluster = Cluster("a", "b", "c")
    for name, node in cluster.nodes.items():
        node.answer = lambda request, reply, name=name: reply(200, request + b" by " + name.encode())
    return cluster


def ask(cluster: Cluster, node: str, room: str = "room") -> list[Any]:
    """What is told, once it is: who decides the room, its status and its answer."""
    told: list[Any] = []

    def hear(owner: Any, reply: Any) -> None:
        told.append((owner and name_of(cluster, owner), reply and (reply.status, reply.body)))

    cluster.nodes[node].router.owner_requests.send_to_owner(room, b"done", hear)
    cluster.pump()
    return told


def name_of(cluster: Cluster, member: Any) -> str:
    return next((name for name, node in cluster.nodes.items() if node.member == member), "nobody")


def test_admin_request_at_any_node_is_answered_by_the_rooms_owner_node(cluster: Cluster) -> None:
    cluster.enter_at("a", "alice")
    owner = cluster.owner()
    for node in cluster.nodes:
        answer = None if node == owner else (200, b"done by " + owner.encode())
        assert ask(cluster, node) == [(owner, answer)]


def test_stale_cached_owner_of_a_closed_room_is_looked_up_again(cluster: Cluster) -> None:
    cluster.enter_at("a", "alice")
    owner = cluster.owner()
    asker = cluster.others(owner)[0]
    ask(cluster, asker)
    member = cluster.nodes[owner].member
    sessions = cluster.nodes[owner].plane.sessions
    sessions.close_room(sessions.rooms["room"], "over")
    cluster.nodes[asker].router.ownership._cached_owners["room"] = member  # it has not heard so yet
    assert ask(cluster, asker) == [("nobody", None)]


def test_admin_request_to_a_stalled_room_owner_times_out(cluster: Cluster) -> None:
    cluster.enter_at("a", "alice")
    owner = cluster.owner()
    asker = cluster.others(owner)[0]
    ask(cluster, asker)
    cluster.network.stall(cluster.nodes[owner].member)
    told = ask(cluster, asker)
    assert told == []
    cluster.advance(ANSWER_SECONDS)
    assert told == [(owner, None)]


def test_room_owners_reply_to_an_admin_request_is_ignored_after_the_inter_node_link_is_lost(cluster: Cluster) -> None:
    a, b = cluster.nodes["a"], cluster.nodes["b"]
    told: list[Any] = []
    a.router.owner_requests.send(b.member, b"done", told.append)
    a.router.owner_requests.link_lost(b.member)
    cluster.pump()
    assert told == [None]
