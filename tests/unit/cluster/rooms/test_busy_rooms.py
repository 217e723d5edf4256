"""A room gets a bounded share of each turn of its node's event loop, and loses nothing by waiting.

The simulated nodes count work instead of measuring it: each message, timer or step uses up the share.
"""

import json
from collections.abc import Callable
from functools import partial
from itertools import pairwise
from typing import Any

import pytest

from harness.simulation.nodes import Cluster, ClusterClient, Node
from harness.simulation.plane import SDP
from palaver.protocol.close_codes import CloseCode
from palaver.rooms import turns
from palaver.signaling import administration, message
from palaver.signaling.administration import OPERATOR

SIZE = 24
STEP = 4
"""Number of participants in one step of a bulk operation."""
TURN = 0.001
"""Duration of a turn, in seconds."""


class Crowd:
    """Three nodes with a room of SIZE participants, who are spread over the nodes."""

    def __init__(self, **grants: Any) -> None:
        cluster = self.cluster = Cluster("a", "b", "c")
        self.clients = [cluster.enter_at("abc"[number % 3], f"person {number}", **grants) for number in range(SIZE)]
        cluster.advance(0.5)
        self.owner, self.successor = cluster.nodes[cluster.owner()], cluster.nodes[cluster.successor()]
        (self.third,) = (node for node in cluster.nodes.values() if node not in (self.owner, self.successor))
        cluster.step_seconds, cluster.turn_seconds = 2 * turns.SHARE_SECONDS, TURN

    def at(self, *nodes: Node) -> list[ClusterClient]:
        return [client for client in self.clients if client.node in nodes]

    def largest_change(self, read: Callable[[], int], seconds: float = 0.2) -> int:
        """Advance the time, and return the largest change of a count within one callback of the event loop."""
        clock, counts = self.cluster.clock, [read()]
        end = clock.now + seconds
        while clock.now < end:
            clock.step()
            counts.append(read())
        return max(abs(after - before) for before, after in pairwise(counts))

    def advance_until(self, condition: Callable[[], object]) -> None:
        end = self.cluster.now + 10
        while not condition():
            assert self.cluster.now < end
            self.cluster.clock.step()

    def start_takeover(self) -> None:
        """Kill the owner, and advance until a node has begun to restore the room."""
        self.cluster.kill(self.owner.name)
        self.advance_until(lambda: any(map(is_in_operation, (self.successor, self.third))))
        if is_in_operation(self.third):
            self.successor, self.third = self.third, self.successor

    def occupy(self) -> None:
        """Use up the room's share of this turn and of the next few."""
        for _ in range(5):
            self.at(self.owner)[-1].request("roomInfo")


def is_in_operation(node: Node) -> bool:
    return "room" in node.plane.sessions.turns.operations


def count_sessions(node: Node, state: str | None = None) -> int:
    return sum(state in (None, session.state) for session in node.plane.sessions.sessions.values())


@pytest.fixture(autouse=True)
def small_steps(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(turns, "ITEMS_PER_STEP", STEP)
    monkeypatch.setattr(administration, "ITEMS_PER_STEP", STEP)


@pytest.fixture
def crowd() -> Crowd:
    return Crowd()


# --- messages, disconnections and timers ---


def test_busy_room_removes_participants_who_leave_together_over_several_loop_iterations(crowd: Crowd) -> None:
    observer, *leaving = crowd.clients
    requests = [client.request("leave") for client in leaving]
    assert count_sessions(crowd.owner) == SIZE - 1
    assert crowd.largest_change(lambda: count_sessions(crowd.owner)) == 1
    assert [client.result(request) for client, request in zip(leaving, requests, strict=True)] == [{}] * len(leaving)
    assert [event["peer"] for event in observer.take("peerLeft")] == [client.peer for client in leaving]


def test_node_serves_another_room_while_the_requests_of_a_busy_room_are_queued(crowd: Crowd) -> None:
    name = next(name for number in range(99) if crowd.owner.router.ownership.is_first(name := f"small {number}"))
    newcomer = crowd.cluster.connect_at(crowd.third.name)
    for client in crowd.clients:
        client.request("leave")
    request = newcomer.request("join", room=name, token=crowd.cluster.token("neighbour"))
    crowd.advance_until(lambda: request in newcomer.replies)
    assert newcomer.result(request)["room"]["id"] == name
    assert count_sessions(crowd.owner) > SIZE - 5


def test_joins_count_towards_the_event_loop_time_budget_of_their_target_room(crowd: Crowd) -> None:
    newcomers = [crowd.cluster.connect_at("abc"[number % 3]) for number in range(9)]
    for number, client in enumerate(newcomers):
        client.request("join", room="room", token=crowd.cluster.token(f"late {number}"))
    assert count_sessions(crowd.owner) == SIZE + 1
    assert crowd.largest_change(lambda: count_sessions(crowd.owner)) == 1
    assert count_sessions(crowd.owner) == SIZE + len(newcomers)


@pytest.mark.parametrize("is_remote", [False, True], ids=["local", "remote"])
def test_fast_path_requests_do_not_overtake_requests_queued_in_a_busy_room(crowd: Crowd, is_remote: bool) -> None:
    sender, receiver = crowd.at(crowd.third if is_remote else crowd.owner)[:2]
    sender.request("sdpOffer", to=receiver.peer, transport="t", sdp=SDP, generation=1)
    crowd.cluster.advance(0.1)
    crowd.occupy()
    requests = []
    for _ in range(10):
        relay = partial(sender.request, "iceCandidate", to=receiver.peer, transport="t", generation=1, candidates=[])
        requests += relay(), sender.request("roomInfo"), relay()
        crowd.cluster.advance(TURN)
    crowd.cluster.advance(0.1)
    assert [*sender.replies][1:] == requests


@pytest.mark.parametrize("is_remote", [False, True], ids=["local", "remote"])
def test_requests_queued_in_a_busy_room_are_handled_although_their_socket_has_closed(
    crowd: Crowd, is_remote: bool
) -> None:
    sender, receiver = crowd.at(crowd.third if is_remote else crowd.owner)[:2]
    receiver.take()
    crowd.occupy()
    sender.request("updatePeer", name="last words")
    sender.request("leave")
    sender.lose(1000)
    crowd.cluster.advance(0.1)
    assert [event["event"] for event in receiver.take()] == ["peerUpdated", "peerLeft"]
    assert len(crowd.owner.plane.messages._callers) == SIZE - 1


def test_requests_queued_in_a_busy_room_are_dropped_if_their_sender_is_banned(crowd: Crowd) -> None:
    sender = crowd.at(crowd.third)[0]
    crowd.occupy()
    sender.request("updatePeer", name="too late")
    crowd.owner.plane.administration.ban(f"person {crowd.clients.index(sender)}", "room", None, "", OPERATOR)
    crowd.cluster.advance(0.1)
    assert crowd.owner.plane.router.calls["updatePeer"] == 0


def test_client_with_too_many_requests_queued_in_a_busy_room_is_disconnected(
    crowd: Crowd, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(message, "MAX_BACKLOG_BYTES", 2000)
    sender = crowd.at(crowd.third)[0]
    crowd.occupy()
    sender.receive(*[b"{}"] * 40)
    crowd.cluster.advance(0.1)
    assert [client for client in crowd.clients if client.closed] == [sender]
    assert sender.closed == (CloseCode.RATE_LIMITED, "the client sends faster than its room can receive")


def test_room_owner_replaced_during_a_stall_does_not_handle_its_queued_requests(crowd: Crowd) -> None:
    crowd.occupy()
    crowd.at(crowd.owner)[0].request("updatePeer", name="at the former owner")
    crowd.cluster.stop(crowd.owner.name)
    crowd.cluster.advance(5.0)
    crowd.cluster.enter_at(crowd.third.name, "at the new owner")
    crowd.cluster.resume(crowd.owner.name)
    crowd.cluster.advance(5.0)
    assert crowd.cluster.owner() != crowd.owner.name
    assert crowd.owner.plane.router.calls["updatePeer"] == 0
    assert "room" not in crowd.owner.plane.sessions.turns.queues


def test_clients_of_a_failed_node_are_suspended_and_removed_over_several_loop_iterations(crowd: Crowd) -> None:
    lost, owner = crowd.at(crowd.third), crowd.owner
    crowd.cluster.kill(crowd.third.name)
    assert crowd.largest_change(lambda: count_sessions(owner, "suspended")) == 1
    assert count_sessions(owner, "suspended") == len(lost)
    grace_seconds = owner.plane.sessions.settings.rooms.grace_ms / 1000
    assert crowd.largest_change(lambda: count_sessions(owner), grace_seconds + 1) == 1
    assert [event["peer"] for event in crowd.at(owner)[0].take("peerLeft")] == [client.peer for client in lost]


def test_node_wide_timers_due_together_fire_in_order_over_several_loop_iterations(crowd: Crowd) -> None:
    fired: list[int] = []
    for number in range(100):
        crowd.owner.plane.sessions.timers.call_at(crowd.cluster.now, lambda number=number: fired.append(number))
    assert crowd.largest_change(lambda: len(fired), 0.3) == 1
    assert fired == [*range(100)]


# --- takeovers ---


def test_takeover_restores_a_large_room_incrementally_and_keeps_clients_of_other_nodes_connected(crowd: Crowd) -> None:
    crowd.start_takeover()
    began, staying = crowd.cluster.now, crowd.at(crowd.successor, crowd.third)
    requests = [client.request("roomInfo") for client in staying]
    crowd.advance_until(lambda: "room" in crowd.successor.plane.sessions.rooms)
    assert crowd.cluster.now - began > (SIZE / STEP - 1) * TURN
    assert crowd.largest_change(lambda: count_sessions(crowd.successor, "joined")) == 1
    assert [client.closed for client in staying] == [None] * len(staying)
    for client, request in zip(staying, requests, strict=True):
        assert client.result(request)["counts"]["peers"] == SIZE


def test_resume_grace_periods_start_only_when_the_new_owner_has_restored_the_room(crowd: Crowd) -> None:
    sessions = crowd.owner.plane.sessions
    grace_seconds, crowd.cluster.turn_seconds = sessions.settings.rooms.grace_ms / 1000, 0.3
    crowd.start_takeover()
    crowd.advance_until(lambda: "room" in crowd.successor.plane.sessions.rooms)
    crowd.cluster.turn_seconds = TURN
    crowd.cluster.advance(grace_seconds - 0.1)
    assert count_sessions(crowd.successor) == SIZE
    crowd.cluster.advance(0.3)
    assert count_sessions(crowd.successor) == SIZE - len(crowd.at(crowd.owner))


@pytest.mark.parametrize("in_batch", [False, True], ids=["alone", "in a batch"])
def test_join_while_a_new_owner_restores_a_room_enters_the_restored_room(crowd: Crowd, in_batch: bool) -> None:
    crowd.start_takeover()
    late = crowd.cluster.connect_at(crowd.successor.name)
    join = b'{"jsonrpc":"2.0","id":1,"method":"join","params":{"room":"room","token":"%b"}}'
    join %= crowd.cluster.token("late").encode()
    late.receive(b"[%b]" % join if in_batch else join)
    crowd.cluster.advance(0.2)
    assert len(late.result(1)["peers"]) == SIZE


def test_admin_request_waits_until_the_new_owner_has_restored_the_room(crowd: Crowd) -> None:
    crowd.start_takeover()
    replies: list[bytes] = []
    crowd.successor.answer = lambda request, reply: reply(200, b"%d" % count_sessions(crowd.successor))
    crowd.third.router.owner_requests.send_to_owner("room", b"count", lambda owner, reply: replies.append(reply.body))
    crowd.cluster.advance(0.2)
    assert replies == [b"%d" % SIZE]


@pytest.mark.parametrize("turns_before", [0, SIZE // STEP + 2], ids=["before it is open", "after it is open"])
def test_ban_issued_while_a_new_owner_restores_a_room_removes_the_participant(crowd: Crowd, turns_before: int) -> None:
    crowd.start_takeover()
    crowd.cluster.advance(turns_before * TURN)
    assert is_in_operation(crowd.successor)
    crowd.successor.plane.administration.ban(f"person {SIZE - 1}", "room", None, "", OPERATOR)
    crowd.cluster.advance(0.5)
    assert len(crowd.successor.plane.sessions.rooms["room"].participants) == SIZE - 1


def test_node_that_drains_while_restoring_a_room_hands_the_whole_room_over(crowd: Crowd) -> None:
    crowd.start_takeover()
    router = crowd.successor.router
    assert [router.rooms.hand_over(room) for room in [*router.rooms.open_rooms]] == [True]
    crowd.cluster.advance(0.5)
    assert crowd.cluster.owner() == crowd.third.name
    assert count_sessions(crowd.third) == SIZE


def test_leave_retried_at_a_new_room_owner_is_not_counted_as_an_unauthenticated_request(crowd: Crowd) -> None:
    """The owner replicates a `leave` and is killed before it replies. The client's node takes over and repeats the request."""
    crowd.cluster.step_seconds = 0.0
    crowd.cluster.kill(crowd.third.name)
    crowd.cluster.advance(1.0)
    client = crowd.at(crowd.successor)[0]
    crowd.owner.router.remote_clients.flush = lambda: None
    client.request("leave")
    crowd.cluster.kill(crowd.owner.name)
    crowd.cluster.advance(1.0)
    assert client.closed is not None and client.closed[0] == CloseCode.STATE_GAP
    assert not any(crowd.successor.plane.messages.errors.values())


# --- closing and merging ---


def close_room(node: Node) -> int:
    return node.plane.prepared.close("room", "over")


def test_closing_a_large_room_ends_its_sessions_over_several_loop_iterations(crowd: Crowd) -> None:
    assert close_room(crowd.owner) == SIZE
    crowd.clients[-1].request("updatePeer", name="too late")
    assert crowd.largest_change(lambda: count_sessions(crowd.owner)) == STEP
    assert {client.closed for client in crowd.clients} == {(CloseCode.ROOM_CLOSED, "over")}
    assert not any(client.take("peerLeft", "peerUpdated") for client in crowd.clients)
    assert not any(node.plane.sessions.rooms or node.router.replicas for node in crowd.cluster.nodes.values())


def test_join_while_a_room_closes_opens_a_new_room(crowd: Crowd) -> None:
    close_room(crowd.owner)
    late = crowd.cluster.enter_at(crowd.third.name, "late")
    crowd.cluster.advance(0.2)
    request = late.request("roomInfo")
    assert late.result(request)["counts"]["peers"] == 1


def test_successor_node_finishes_closing_a_room_whose_owner_was_killed(crowd: Crowd) -> None:
    close_room(crowd.owner)
    crowd.cluster.pump()
    crowd.cluster.kill(crowd.owner.name)
    crowd.cluster.advance(1.0)
    assert {client.closed[0] for client in crowd.at(crowd.successor, crowd.third)} == {CloseCode.ROOM_CLOSED}
    assert not crowd.successor.plane.sessions.rooms and not crowd.third.plane.sessions.rooms


def test_partition_merge_of_a_large_room_is_spread_over_several_loop_iterations() -> None:
    cluster = Cluster("a", "b")
    cluster.partition(["a"], ["b"])
    cluster.advance(5.0)
    for number in range(SIZE):
        cluster.enter_at("ab"[number % 2], f"person {number}")
    cluster.step_seconds, cluster.turn_seconds = 2 * turns.SHARE_SECONDS, TURN
    cluster.heal_partition()
    sizes, end = {SIZE // 2}, cluster.now + 3
    while cluster.now < end:
        cluster.clock.step()
        sizes.add(max(map(count_sessions, cluster.nodes.values())))
    assert sorted(sizes) == [*range(SIZE // 2, SIZE + 1, STEP)]


# --- muting everybody ---

EVERYBODY = {"target": {"allExcept": []}}


class Speakers(Crowd):
    """Crowd in which everybody shares a screen, which an unmute resumes. `host` is a moderator at the room's owner."""

    def __init__(self) -> None:
        super().__init__()
        self.host = self.cluster.enter_at(self.owner.name, "host", role="moderator")
        self.room = self.owner.plane.sessions.rooms["room"]
        for client in self.clients:
            self.result(
                client, client.request("createProducer", id=client.peer, transport="p2p", kind="video", source="screen")
            )
        self.cluster.advance(0.1)
        for client in self.clients:
            client.take()

    def result(self, client: ClusterClient, request: int) -> Any:
        self.advance_until(lambda: request in client.replies)
        return client.result(request)

    def count_paused(self) -> int:
        return sum(producer.paused for producer in self.room.media.producers)


@pytest.mark.parametrize("method", ["mute", "unmute"])
def test_muting_everybody_is_spread_over_several_loop_iterations_and_complete_at_the_reply(method: str) -> None:
    crowd = Speakers()
    listener = crowd.at(crowd.owner)[0]
    if method == "unmute":
        crowd.result(crowd.host, crowd.host.request("mute", **EVERYBODY))
        listener.take()
    request, counts = crowd.host.request(method, **EVERYBODY), [0]
    while request not in crowd.host.replies:
        counts.append(len(listener.events))
        crowd.cluster.clock.step()
    assert max(after - before for before, after in pairwise(counts)) <= 3
    assert crowd.result(crowd.host, request)["affected"] == SIZE
    assert crowd.count_paused() == (SIZE if method == "mute" else 0)
    assert crowd.room.mutes.covers("newcomer", "screen") == (method == "mute")
    kinds = ("producerPaused", "mediaMuted") if method == "mute" else ("producerResumed", "mediaUnmuted")
    events = [(event["event"], event["peer"]) for event in listener.take(*kinds) if event["peer"] != listener.peer]
    assert events == [(kind, client.peer) for client in crowd.clients if client is not listener for kind in kinds]


@pytest.mark.parametrize("way", ["at once", "in a busy room", "in a batch"])
def test_next_request_of_a_moderator_follows_the_mute_of_everybody(way: str) -> None:
    crowd = Speakers()
    last = crowd.clients[-1]
    requests = [
        json.dumps({"jsonrpc": "2.0", "id": id, "method": method, "params": params}).encode()
        for id, method, params in [(101, "mute", EVERYBODY), (102, "unmute", {"target": {"peer": last.peer}})]
    ]
    if way == "in a busy room":
        crowd.occupy()
    crowd.host.receive(*([b"[%b]" % b",".join(requests)] if way == "in a batch" else requests))
    assert [crowd.result(crowd.host, id)["affected"] for id in (101, 102)] == [SIZE, 1]
    assert crowd.count_paused() == SIZE - 1
    assert not crowd.room.mutes.covers(f"person {SIZE - 1}", "screen")


def test_mute_of_everybody_covers_a_producer_that_is_published_between_its_steps() -> None:
    crowd = Speakers()
    request = crowd.host.request("mute", **EVERYBODY)
    crowd.advance_until(lambda: crowd.count_paused() == SIZE // 2)
    first = crowd.at(crowd.owner)[0]
    create = {"id": "late", "transport": "p2p", "kind": "audio", "source": "microphone"}
    late = json.dumps({"jsonrpc": "2.0", "method": "createProducer", "params": create}).encode()
    messages = crowd.owner.plane.messages
    messages._handle_message(messages.caller(first), late)  # bypasses the room's queue, as a request does after a wait
    assert crowd.result(crowd.host, request)["affected"] == crowd.count_paused() == SIZE + 1


def test_mute_of_everybody_is_charged_to_the_rate_limit_although_it_waits(monkeypatch: pytest.MonkeyPatch) -> None:
    crowd, charged = Speakers(), []
    monkeypatch.setattr(type(crowd.owner.plane.admission), "_charge_extra", lambda *call: charged.append(call[-1]))
    crowd.result(crowd.host, crowd.host.request("mute", **EVERYBODY))
    assert len(charged) == 1
    assert charged[0] >= 5 * SIZE  # a participant, a producer and three events each
