"""The takeover of many small rooms is spread over turns, starts with the awaited rooms, and delays no heartbeat."""

from itertools import pairwise

import pytest

from harness.simulation.nodes import Cluster, ClusterClient
from palaver.cluster.rooms import wire
from palaver.cluster.rooms.takeover import SEARCH_AGAIN_SECONDS
from palaver.rooms import turns
from palaver.signaling.plane import NodePressure

ROOMS = 60
TURN = 0.01


class SmallCalls:
    """Three nodes, of which `a` owns ROOMS rooms. Each room has one person at `b` and one at `c`."""

    def __init__(self) -> None:
        cluster = self.cluster = Cluster("a", "b", "c")
        names = (f"room {number}" for number in range(100 * ROOMS))
        self.rooms = [room for room in names if cluster.nodes["a"].router.ownership.is_first(room)][:ROOMS]
        self.people = {room: [self.enter(home, room) for home in "bc"] for room in self.rooms}
        cluster.advance(0.5)
        cluster.step_seconds, cluster.turn_seconds = turns.SHARE_SECONDS / 10, TURN

    def enter(self, home: str, room: str) -> ClusterClient:
        client = self.cluster.connect_at(home)
        client.join(room, token=self.cluster.token(f"{home} in {room}"))
        return client

    @property
    def restored(self) -> set[str]:
        return {room for name in "bc" for room in self.cluster.nodes[name].plane.sessions.rooms}

    def advance_until(self, condition) -> None:
        end = self.cluster.now + 10
        while not condition():
            assert self.cluster.now < end
            self.cluster.clock.step()


@pytest.fixture
def calls() -> SmallCalls:
    return SmallCalls()


def test_takeover_restores_few_rooms_per_turn_and_ends_with_all_rooms_replicated(calls):
    calls.cluster.kill("a")
    counts = [0]
    for _ in range(500):
        calls.cluster.advance(TURN)
        counts.append(len(calls.restored))
    assert max(after - before for before, after in pairwise(counts)) <= 12
    assert counts[-1] == ROOMS
    for room, (sender, receiver) in calls.people.items():
        assert calls.cluster.successor(room) != calls.cluster.owner(room)
        request = sender.request("sendMessage", topic="chat", data=room)
        calls.advance_until(lambda: request in sender.replies and receiver.take("message"))  # noqa: B023
        assert sender.closed is receiver.closed is None


def test_changed_rooms_that_have_lost_their_replica_are_replicated_over_several_turns(calls):
    cluster, sender = calls.cluster, calls.cluster.nodes["a"].router.replica_sender
    lost = [room for room in calls.rooms if cluster.successor(room) == "b"]
    for room in cluster.nodes["a"].plane.sessions.rooms.values():
        room.mark_changed("")  # as by the disconnection of a client of the lost node
    cluster.network.kill(cluster.nodes["b"].member)
    cluster.pump()
    cluster.kill("b")
    assert sum(sender.holder(room) is not None for room in lost) < len(lost) / 2
    calls.advance_until(lambda: all(cluster.nodes["c"].router.replicas.get(room) for room in calls.rooms))


def test_room_that_somebody_waits_for_is_restored_first(calls):
    calls.cluster.kill("a")
    calls.advance_until(lambda: calls.restored)
    client = calls.people[calls.rooms[-1]][0]
    request = client.request("roomInfo")
    calls.advance_until(lambda: request in client.replies)
    assert client.result(request)["room"]["id"] == calls.rooms[-1]
    assert len(calls.restored) < ROOMS / 2


def test_heartbeats_are_answered_at_once_at_every_stage_of_a_takeover(calls):
    calls.cluster.kill("a")
    calls.cluster.pump()
    clients = [client for people in calls.people.values() for client in people]
    for client in reversed(clients):
        request = client.request("heartbeat", t=7)
        assert client.replies[request]["result"]["t"] == 7
        calls.cluster.advance(TURN)
    assert len(calls.restored) == ROOMS


def test_heartbeat_that_went_to_a_frozen_owner_is_answered_when_the_link_ends(calls):
    client = calls.people[calls.rooms[-1]][0]
    calls.cluster.stop("a")
    request = client.request("heartbeat", t=7)
    calls.advance_until(lambda: request in client.replies)
    assert calls.rooms[-1] not in calls.restored


def test_all_rooms_together_have_a_budget_per_turn_and_a_heartbeat_is_outside_it(calls):
    owner, calls.cluster.step_seconds = calls.cluster.nodes["a"], turns.SHARE_SECONDS / 4
    requests = {sender: sender.request("roomInfo") for sender, _ in calls.people.values()}
    answered = sum(request in sender.replies for sender, request in requests.items())
    assert 0 < answered <= turns.BUDGET_SECONDS / calls.cluster.step_seconds + 1 < ROOMS
    last = [*requests][-1]
    assert last.request("heartbeat", t=1) in last.replies
    assert requests[last] not in last.replies
    calls.advance_until(lambda: owner.plane.sessions.turns.delay_seconds)
    calls.advance_until(lambda: all(request in sender.replies for sender, request in requests.items()))


def test_heartbeats_cause_no_work_at_the_owner_while_the_cluster_is_behind(calls):
    cluster, owner = calls.cluster, calls.cluster.nodes["a"]
    cluster.step_seconds = 0
    room = calls.rooms[0]
    remote, local = calls.people[room][0], calls.enter("a", room)
    local.call("heartbeat", t=0)
    for node in cluster.nodes.values():
        node.pressure = NodePressure(does_member_delay_resumes=True)
    calls.people[room][1].call("sendMessage", topic="chat", data="hello")

    def count_acknowledgments() -> int:
        cluster.advance(2)
        sessions = owner.plane.sessions.sessions.values()
        for client in remote, local:
            client.take()
            assert client.call("heartbeat", t=1, seqSeen=client.seq)["seq"] == client.seq
        return sum(session.room_id == room and session.seq_seen == remote.seq for session in sessions)

    assert count_acknowledgments() == 0
    for node in cluster.nodes.values():
        node.pressure = NodePressure()
    assert count_acknowledgments() == 2


def test_join_that_waits_at_an_owner_follows_its_room_to_the_next_owner(calls):
    cluster, room = calls.cluster, calls.rooms[0]
    cluster.step_seconds, cluster.nodes["a"].pressure = 0, NodePressure(memory=1.0)
    cluster.advance(0.1)
    newcomers = [cluster.connect_at(home) for home in "abc"]
    requests = [each.request("join", room=room, token=cluster.token(f"late {each.node.name}")) for each in newcomers]
    assert cluster.nodes["a"].router.rooms.hand_over(room)
    cluster.nodes["a"].pressure = NodePressure()
    cluster.advance(1)
    assert [each.result(request)["room"]["id"] for each, request in zip(newcomers, requests, strict=True)] == [room] * 3


def test_outdated_replica_is_deleted_although_the_new_owner_was_too_busy_to_answer_at_first():
    cluster = Cluster("a", "b", "c", "d", "e")
    room = next(name for name in map(str, range(100)) if cluster.nodes["a"].router.ownership.is_first(name))
    cluster.enter_at("a", "alice", room)
    cluster.advance(1)
    former = cluster.successor(room)
    cluster.enter_at(cluster.others("a", former)[0], "bob", room)
    cluster.stop(former)
    cluster.advance(3)
    cluster.kill("a")
    cluster.advance(6)
    owner = cluster.nodes[cluster.owner(room)].router
    successor = cluster.successor(room)
    owner._handlers[wire.ForwardedApiRequest] = lambda member, request: None
    cluster.resume(former)
    cluster.advance(2 * SEARCH_AGAIN_SECONDS)
    assert cluster.nodes[former].router.replicas.get(room)
    owner._handlers[wire.ForwardedApiRequest] = owner.owner_requests.handle_request
    cluster.advance(2 * SEARCH_AGAIN_SECONDS)
    assert cluster.successor(room) == successor


def test_rush_of_newcomers_delays_a_running_call_by_one_turn_and_those_who_give_up_take_no_seat(calls):
    cluster, owner = calls.cluster, calls.cluster.nodes["a"]
    cluster.step_seconds = turns.SHARE_SECONDS / 4
    names = (f"new {number}" for number in range(100 * ROOMS))
    rooms = [room for room in names if owner.router.ownership.is_first(room)][:ROOMS]
    newcomers = [cluster.connect_at("a") for _ in rooms]
    for room, newcomer in zip(rooms, newcomers, strict=True):
        newcomer.request("join", room=room, token=cluster.token(room))
    newcomers[-1].lose()
    client = calls.people[calls.rooms[0]][0]
    request = client.request("roomInfo")
    cluster.advance(1.5 * TURN)
    assert request in client.replies
    cluster.advance(1)
    assert [room in owner.plane.sessions.rooms for room in rooms] == [True] * (ROOMS - 1) + [False]


def test_steady_changes_do_not_silence_a_node_whose_replication_needs_a_round_trip():
    cluster = Cluster("a", "b")
    cluster.enter_at("a", "first")
    name = cluster.owner()
    router, sender, receiver = (
        cluster.nodes[name].router,
        cluster.enter_at(name, "alice"),
        cluster.enter_at(name, "bob"),
    )
    flush, flushes = router.links.flush, []

    def flush_over_nats(member):
        flushes.append(flush(member))
        count = len(flushes)
        cluster.clock.later(0.07, lambda: router.drained(member) if len(flushes) == count else None)
        return False

    router.links.flush, router.client_links.flush = flush_over_nats, lambda member: False
    for number in range(40):
        sender.request("sendMessage", topic="chat", data=number)
        cluster.advance(0.025)
    early = [event["data"] for event in receiver.take("message")]
    assert len(early) >= 20
    cluster.advance(1)
    assert early + [event["data"] for event in receiver.take("message")] == [*range(40)]
