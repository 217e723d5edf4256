"""Random histories of rooms that clients in all regions open at the same time, while nodes fill up and a zone fails.

Nodes disagree about who should own each room, so claims race. Each room must still have one owner and keep its state, and no join
may be refused.
"""

import random

import pytest

from harness.processes.settings import node_settings
from harness.simulation.nodes import Cluster, ClusterClient, WaitingClient
from harness.suite.suites import seeds

LAYOUTS: tuple[dict[str, tuple[str, str]], ...] = (
    {"a": ("local", "1"), "b": ("local", "1"), "c": ("local", "2"), "d": ("local", "2")},
    {"a": ("eu", "1"), "b": ("eu", "1"), "c": ("us", "1"), "d": ("us", "1")},
    {"a": ("eu", "1"), "b": ("eu", "2"), "c": ("us", "1"), "d": ("us", "2")},
    {"a": ("eu", "1"), "b": ("eu", "1"), "c": ("eu", "2"), "d": ("us", "1"), "e": ("asia", "1")},
)
"""Regions and zones of nodes, by name."""
ROOMS = [f"room {number}" for number in range(8)]


class DistantCluster(Cluster):
    client = WaitingClient
    delay = (0.0005, 0.05)


def join_together(cluster: Cluster, chance: random.Random, wave: str) -> dict[ClusterClient, tuple[str, str]]:
    """Let three clients join each room within a few round trips, and return the room and identity of each."""
    requests = {}
    for room in ROOMS:
        for number in range(3):
            client, identity = cluster.connect_at(chance.choice(cluster.others())), f"{wave} {number} in {room}"
            requests[client] = room, identity, client.request("join", room=room, token=cluster.token(identity))
            if chance.random() < 0.3:
                cluster.nodes[chance.choice(cluster.others())].router.roster.set_status(is_full=chance.random() < 0.5)
            cluster.advance(chance.choice([0.0, 0.0, 0.01, 0.04]))
    cluster.advance(3.0)
    for client, (_, _, request) in requests.items():
        if request in client.replies or client.closed is None:  # a room that moves closes the sockets at its owner
            client._note(client.result(request))
    return {client: (room, identity) for client, (room, identity, _) in requests.items() if client.has_seat}


def identities(cluster: Cluster, room: str) -> set[str]:
    return set(cluster.nodes[cluster.owner(room)].plane.sessions.rooms[room].peer_of)


def history(seed: int) -> None:
    chance = random.Random(seed)
    locations = chance.choice(LAYOUTS)
    settings = node_settings(rooms={"grace_ms": 60_000})
    cluster = DistantCluster(*locations, seed=seed, locations=locations, settings=settings)
    lost_zone = chance.choice([*locations.values()])
    spacious = chance.choice([name for name in locations if locations[name] != lost_zone])
    has_limits = chance.random() < 0.5
    for name in cluster.others(spacious) if has_limits else ():
        cluster.set_limits(name, sessions=chance.choice([2, 7, 1000]), rooms=chance.choice([1, 3, 1000]))
    seats = join_together(cluster, chance, "early")
    assert len(seats) == 3 * len(ROOMS)
    assert has_limits or all(client.closed is None for client in seats)

    connected = [client for client in seats if client.closed is None]
    is_silent = chance.random() < 0.5
    lost = cluster.kill_zone(lost_zone, with_machines=is_silent)
    cluster.advance(chance.choice([0.0, 1.5, 3.0]))
    if not (has_limits or is_silent):  # after a silent failure, clients have to resume for a snapshot
        cluster.advance(3.0)
        assert all(client.closed is None for client in connected if client.node.name not in lost)
    seats |= join_together(cluster, chance, "late")
    assert len(seats) == 6 * len(ROOMS)
    for room in ROOMS:
        assert identities(cluster, room) == {identity for seat_room, identity in seats.values() if seat_room == room}
        assert sum(node.router.ownership.owns(room) for node in cluster.nodes.values() if node.runs) == 1
        cluster.successor(room)
    assert not any(node.router.rooms.takeovers.releases["parted"] for node in cluster.nodes.values()), "two owners"


@pytest.mark.parametrize("seed", [*seeds(40, quick=3), 3104, 3134])  # the last two hand a room to a lost machine
def test_racing_ownership_claims_leave_each_room_with_one_owner_node_and_its_state(seed: int) -> None:
    history(seed)
