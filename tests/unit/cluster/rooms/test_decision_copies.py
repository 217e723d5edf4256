"""A decision is acknowledged only when two nodes have it, and no node drops a copy whose decisions the owner may lack."""

import json
from typing import Any

import pytest

from harness.processes.settings import node_settings
from harness.simulation.nodes import Cluster, ClusterClient, DelayedCluster
from palaver.admin.room_state import StateBlock, read_state, write_state
from palaver.cluster.rooms import wire
from palaver.protocol.webhooks import WebhookDecision
from palaver.rooms.observer import RoomChangeEvent
from palaver.webhooks.event_encoder import EventEncoder

CUT_SECONDS = 3.0


def decide(cluster: Cluster, client: ClusterClient, consent: str) -> None:
    request = client.request("updateRoom", attributes={"consent": consent})
    cluster.advance(0.1)
    client.result(request)


def consent_in(cluster: Cluster) -> str | None:
    return cluster.nodes[cluster.owner()].plane.sessions.rooms["room"].attributes.get("consent")


def with_host(cluster: Cluster) -> tuple[ClusterClient, str, str]:
    """Return a moderator at the room's owner who has consented, and the names of the owner and the successor."""
    first = cluster.enter_at("a", "first")
    host = cluster.enter_at(cluster.owner(), "host", role="owner")
    first.request("leave")
    decide(cluster, host, "yes")
    return host, cluster.owner(), cluster.successor()


def test_decisions_wait_for_the_successor_and_a_participants_own_reports_do_not() -> None:
    cluster = Cluster("a", "b")
    host, owner, successor = with_host(cluster)
    ben = cluster.enter_at(owner, "ben")
    ben.call("createProducer", id="mic", transport="t", kind="audio", source="microphone")
    requests: list[tuple[ClusterClient, str, dict[str, Any], bool]] = [
        (host, "updateRoom", {"maxPeers": 5}, True),
        (ben, "updatePeer", {"attributes": {"hand": "up"}}, True),
        (host, "mute", {"target": {"peer": ben.peer}}, True),
        (host, "unmute", {"target": {"allExcept": []}}, True),
        (host, "pauseProducer", {"id": "mic"}, True),
        (host, "resumeProducer", {"id": "mic"}, True),
        (host, "unmute", {"target": "self"}, False),
        (ben, "mute", {"target": "self"}, False),
        (ben, "resumeProducer", {"id": "mic"}, False),
        (ben, "sendMessage", {"topic": "chat", "data": "hello"}, False),
    ]
    for client, method, params, waits in requests:
        cluster.network.stall(cluster.nodes[successor].member)
        request = client.request(method, **params)
        cluster.pump()
        assert (method, request not in client.replies) == (method, waits)
        cluster.network.resume(cluster.nodes[successor].member)
        cluster.advance(0.1)
        client.result(request)


def test_a_decision_waits_while_the_successor_holds_another_owners_replica() -> None:
    cluster = DelayedCluster("a", "b", "c")
    host, owner, successor = with_host(cluster)
    (rival,) = cluster.others(owner, successor)
    replicas = cluster.nodes[successor].router.replicas
    claim = wire.ReplicatedRoom("room", 9, cluster.now, True, replicas["room"].room)
    replicas.apply(cluster.nodes[rival].member, claim)
    request = host.request("updateRoom", attributes={"consent": "no"})
    cluster.advance(CUT_SECONDS)
    assert request not in host.replies
    replicas.apply(cluster.nodes[rival].member, wire.ReplicaDropped("room"))
    cluster.advance(1.5)
    host.result(request)
    cluster.kill(owner, with_machine=True)
    cluster.advance(CUT_SECONDS)
    assert consent_in(cluster) == "no"


def test_the_backup_of_a_former_owner_yields_to_the_replica_of_a_lower_term() -> None:
    cluster = Cluster("a", "b", "c")
    host, owner, successor = with_host(cluster)
    rival, replicas = (
        cluster.nodes[cluster.others(owner, successor)[0]].member,
        cluster.nodes[successor].router.replicas,
    )
    record, decisions = replicas["room"].room, replicas["room"].decisions
    replicas.apply(rival, wire.ReplicatedRoom("room", 9, cluster.now, True, record, decisions=decisions, rules={}))
    replicas.apply(rival, wire.ReplicaDropped("room", is_backup=True))
    assert replicas["room"].owner == rival
    cluster.advance(1.5)
    decide(cluster, host, "no")


def test_decisions_of_a_room_that_has_closed_on_one_side_reach_the_other() -> None:
    cluster = Cluster("a", "b")
    host, owner, successor = with_host(cluster)
    cluster.partition([successor], cluster.others(successor))
    cluster.advance(CUT_SECONDS)
    cluster.enter_at(successor, "ben")
    decide(cluster, host, "no")
    host.call("leave")
    cluster.advance(cluster.settings.rooms.empty_seconds + 1)
    assert "room" not in cluster.nodes[owner].plane.sessions.rooms
    cluster.heal_partition()
    cluster.advance(1.0)
    assert consent_in(cluster) == "no"


@pytest.mark.slow
@pytest.mark.untimed
@pytest.mark.parametrize("dying", ["loser", "winner"])
def test_a_decision_survives_the_death_of_either_owner_at_any_moment_of_a_merge(dying: str) -> None:
    for step in range(6):
        cluster = DelayedCluster("a", "b", "c", "d")
        host, loser, winner = with_host(cluster)
        near, far = cluster.others(loser, winner)
        cluster.partition([loser, near], [winner, far])
        cluster.advance(CUT_SECONDS)
        cluster.enter_at(winner, "ben")
        decide(cluster, host, "no")
        cluster.heal_partition()
        while "room" in cluster.nodes[loser].plane.sessions.rooms:
            cluster.advance(0.002)
        cluster.advance(step * 0.007)
        cluster.kill(loser if dying == "loser" else winner, with_machine=True)
        cluster.advance(CUT_SECONDS)
        assert (step, consent_in(cluster)) == (step, "no")


def test_an_applications_state_survives_a_partition_and_then_the_death_of_its_owner() -> None:
    def write(node: str, **fields: str) -> None:
        write_state(cluster.nodes[node].plane.sessions.rooms["room"], StateBlock("token", "version", fields))
        cluster.advance(0.1)

    cluster = Cluster("a", "b", "c")
    _, owner, successor = with_host(cluster)
    write(owner, quiz="1", hands="[]")
    cluster.enter_at(successor, "ben")
    cluster.partition([successor], cluster.others(successor))
    cluster.advance(CUT_SECONDS)
    cluster.enter_at(successor, "ben")
    write(owner, quiz="2")
    write(successor, hands='["ben"]')
    cluster.heal_partition()
    cluster.advance(1.0)
    cluster.kill(cluster.owner(), with_machine=True)
    cluster.advance(CUT_SECONDS)
    assert read_state(cluster.nodes[cluster.owner()].plane.sessions.rooms["room"]) == {"quiz": "2", "hands": '["ben"]'}


def test_a_suspended_rooms_decisions_survive_the_death_of_its_owner_in_the_minority() -> None:
    cluster = Cluster("a", "b", "c", "d", "e", settings=node_settings(rooms={"partition": "refuse"}))
    _, owner, successor = with_host(cluster)
    cluster.partition([owner, successor], majority := cluster.others(owner, successor))
    cluster.advance(CUT_SECONDS)
    cluster.kill(owner, with_machine=True)
    cluster.enter_at(majority[0], "ben")
    cluster.advance(CUT_SECONDS)
    cluster.heal_partition()
    cluster.advance(8.0)
    assert consent_in(cluster) == "yes"
    assert cluster.successor()


def test_a_returning_replica_gives_its_decisions_to_no_later_meeting() -> None:
    cluster = Cluster("a", "b", "c", settings=node_settings(rooms={"partition": "refuse"}))
    _, owner, successor = with_host(cluster)
    cluster.partition([successor], majority := cluster.others(successor))
    cluster.advance(CUT_SECONDS)
    sessions = cluster.nodes[owner].plane.sessions
    sessions.close_room(sessions.rooms["room"], "over")
    cluster.advance(1.0)
    cluster.enter_at(majority[0], "ben")
    cluster.heal_partition()
    cluster.advance(8.0)
    assert consent_in(cluster) is None


def test_a_suspended_room_that_another_owners_replica_displaces_is_merged_whole() -> None:
    cluster = Cluster("a", "b", "c")
    _, owner, successor = with_host(cluster)
    (third,) = cluster.others(owner, successor)
    cluster.enter_at(owner, "carol")
    cluster.partition([owner], [successor, third])
    cluster.advance(CUT_SECONDS)
    cluster.enter_at(successor, "ben")
    carol = cluster.enter_at(owner, "carol")
    cluster.nodes[owner].router.rooms._suspend("room")
    record = cluster.nodes[third].router.replicas["room"].room
    replica = wire.ReplicatedRoom("room", 9, cluster.now, True, record)
    cluster.nodes[owner].router.replicas.apply(cluster.nodes[successor].member, replica)
    cluster.heal_partition()
    cluster.advance(CUT_SECONDS)
    peers = cluster.nodes[cluster.owner()].plane.sessions.rooms["room"].peer_of
    assert ("ben" in peers, peers["carol"]) == (True, carol.peer)


def test_successor_gets_an_undelivered_decision_overruled() -> None:
    cluster = Cluster("a", "b")
    _, owner, successor = with_host(cluster)
    event = RoomChangeEvent(
        "decision_overruled", "room", 1, details=WebhookDecision("attribute", "yes", None, key="consent")
    )
    body = EventEncoder("a", 0, lambda: 0.0, bytes).encode(event).body
    assert json.loads(body)["decision"] == {"kind": "attribute", "value": "yes", "kept": None, "key": "consent"}
    cluster.nodes[owner].plane.sessions.rooms["room"].undelivered_events.add(1, body)
    cluster.advance(0.2)
    assert cluster.nodes[successor].router.replicas["room"].undelivered_events == {1: body}


def test_successor_that_has_given_its_replica_away_confirms_nothing_until_it_has_a_new_one() -> None:
    cluster = Cluster("a", "b", "c")
    host, owner, successor = with_host(cluster)
    (claimant,) = cluster.others(owner, successor)
    cluster.nodes[successor].router.ownership.send_replica(cluster.nodes[claimant].member, "room")
    request = host.request("updateRoom", attributes={"consent": "no"})
    assert request not in host.replies
    cluster.advance(1.5)
    assert "room" in cluster.nodes[successor].router.replicas
    host.result(request)
