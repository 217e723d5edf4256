"""An overloaded node serves running calls, then resumes, then joins of open rooms, and then new rooms."""

import asyncio
import json

import pytest

from harness.simulation.plane import Client, Refusal, Stage
from palaver.protocol.errors import ProtocolError
from palaver.protocol.methods.session import KEEP_WAITING_SECONDS
from palaver.rooms.session_manager import MAX_GRACE_EXTENSION_SECONDS
from palaver.signaling import join_queue
from palaver.signaling.join_queue import MAX_BYTES_BEHIND_JOIN
from palaver.signaling.media_negotiator import SLOW_REQUESTS, MediaNegotiator
from palaver.signaling.plane import NodePressure

TICK = 0.05
IDLE = NodePressure()
NO_NEW_ROOMS = NodePressure(memory=0.9)
NO_JOINS = NodePressure(memory=0.99)


class BusyStage(Stage):
    def run(self, seconds: float, pressure: NodePressure) -> None:
        for _ in range(round(seconds / TICK)):
            self.now += TICK
            self.plane.update_pressure(pressure)
            self.plane.sessions.advance(self.now)
            self.plane.messages.finish_waiting_joins()

    def ask(self, identity: str, room: str, **params) -> Client:
        """Return a new client that has sent its join as request 1."""
        client = self.connect()
        client.request("join", room=room, token=self.token(identity), **params)
        return client

    @property
    def seated(self) -> list[str]:
        return [session.client_id for session in self.plane.sessions.sessions.values()]


@pytest.fixture
def stage() -> BusyStage:
    return BusyStage()


def test_new_room_waits_on_its_socket_while_an_open_room_admits_people(stage):
    stage.enter("alice")
    stage.run(TICK, NO_NEW_ROOMS)
    newcomer, _ = stage.ask("carol", "new"), stage.ask("bob", "room")
    stage.run(1, NO_NEW_ROOMS)
    assert (stage.seated, newcomer.replies, newcomer.authenticated) == (["alice", "bob"], {}, True)
    stage.run(0.3, IDLE)
    assert newcomer.result(1)["room"]["id"] == "new"


def test_running_calls_and_those_who_have_a_seat_are_served_while_all_joins_wait(stage):
    alice, bob = stage.enter("alice"), stage.enter("bob")
    stage.run(TICK, NO_JOINS)
    carol = stage.ask("carol", "room")
    alice.call("sendMessage", topic="chat", data="hello")
    bob.lose()
    assert stage.connect(bearer=stage.token("bob")).resume(bob)["resumed"]
    assert stage.ask("alice", "room").result(1)["you"]["identity"] == "alice"  # a reloaded page
    assert carol.replies == {}


def test_join_that_has_waited_too_long_is_refused_and_can_be_repeated_on_the_same_socket(stage):
    stage.run(TICK, NO_JOINS)
    client = stage.ask("alice", "room")
    stage.run(join_queue.HOLD_SECONDS + TICK, NO_JOINS)
    with pytest.raises(Refusal, match="unavailable") as refused:
        client.result(1)
    data = refused.value.data
    assert (data["busy"], data["retry"]) == (True, "same")
    assert 500 <= data["afterMs"] <= 10_000
    stage.run(1, IDLE)
    assert client.join()["you"]["identity"] == "alice"


def test_join_that_keeps_waiting_is_held_for_a_minute_unless_it_is_large_or_its_client_goes(stage):
    stage.run(TICK, NO_JOINS)
    patient, gone = (stage.ask(name, "room", keepWaiting=True) for name in ("alice", "bob"))
    large = stage.ask("carol", "room", keepWaiting=True, padding="x" * join_queue.MAX_KEPT_BYTES)
    hasty = stage.ask("dave", "room")
    gone.lose()
    stage.run(KEEP_WAITING_SECONDS - 1, NO_JOINS)
    assert [bool(client.replies) for client in (patient, large, hasty)] == [False, True, True]
    assert len(stage.plane.admission.joins) == 1
    stage.run(2, NO_JOINS)
    with pytest.raises(Refusal, match="unavailable"):
        patient.result(1)


def test_join_is_not_kept_waiting_until_its_token_has_expired(stage):
    stage.run(TICK, NO_JOINS)
    client = stage.connect()
    client.request("join", room="room", token=stage.token("alice", ttl_seconds=30), keepWaiting=True)
    stage.run(join_queue.HOLD_SECONDS + 0.1, NO_JOINS)
    with pytest.raises(Refusal, match="unavailable"):
        client.result(1)


def test_join_is_refused_at_once_when_the_queue_is_full(stage, monkeypatch):
    monkeypatch.setattr(join_queue, "MAX_WAITING", 3)
    stage.run(TICK, NO_JOINS)
    clients = [stage.ask(f"person {number}", "room") for number in range(5)]
    assert [bool(client.replies) for client in clients] == [False, False, False, True, True]
    assert stage.plane.admission.joins.refused == {"new_room": 2}


def test_join_that_would_fail_anyway_is_refused_without_waiting(stage):
    stage.enter("host", role="moderator").call("lockRoom")
    stage.run(TICK, NO_JOINS)
    with pytest.raises(Refusal, match="room_locked"):
        stage.ask("bob", "room").result(1)


def test_waiting_join_is_checked_again_when_it_is_admitted(stage):
    host = stage.enter("host", role="moderator")
    stage.run(TICK, NO_JOINS)
    bob = stage.ask("bob", "room")
    host.call("lockRoom")
    stage.run(0.3, IDLE)
    with pytest.raises(Refusal, match="room_locked"):
        bob.result(1)


def test_waiting_join_of_a_client_that_has_gone_takes_no_seat(stage):
    stage.run(TICK, NO_JOINS)
    stage.ask("alice", "first").lose()
    stage.ask("bob", "second")
    stage.run(0.3, IDLE)
    assert (stage.seated, [*stage.plane.sessions.rooms]) == (["bob"], ["second"])


def test_second_join_of_a_waiting_client_is_refused_and_a_batch_waits_for_its_join(stage):
    stage.run(TICK, NO_JOINS)
    client = stage.connect()
    params = {"room": "room", "token": stage.token("alice")}
    client.receive(
        json.dumps([{"jsonrpc": "2.0", "id": id, "method": "join", "params": params} for id in "ab"]).encode()
    )
    assert len(stage.plane.admission.joins) == 1
    stage.run(0.3, IDLE)
    assert client.replies["a"]["result"]["you"]["identity"] == "alice"
    assert "already in progress" in client.replies["b"]["error"]["message"]


@pytest.mark.parametrize("is_batch", [False, True])
def test_requests_that_follow_a_waiting_join_are_handled_after_it_in_order(stage, is_batch):
    alice = stage.enter("alice")
    stage.run(TICK, NO_JOINS)
    calls = [("join", {"room": "room", "token": stage.token("bob")})]
    calls += [("sendMessage", {"topic": "chat", "data": text}) for text in ("one", "two")]
    requests = [
        {"jsonrpc": "2.0", "id": id, "method": name, "params": params} for id, (name, params) in enumerate(calls)
    ]
    bob = stage.connect()
    bob.receive(*(json.dumps(message).encode() for message in ([requests] if is_batch else requests)))
    assert bob.replies == {}
    stage.run(0.3, IDLE)
    assert ["result" in bob.replies[id] for id in range(3)] == [True] * 3
    assert [event["data"] for event in alice.take("message")] == ["one", "two"]


def test_requests_behind_a_waiting_join_are_bounded_and_share_its_refusal(stage):
    stage.run(TICK, NO_JOINS)
    client = stage.ask("alice", "room")
    offer = {"transport": "t", "direction": "send", "generation": 1, "sdp": "x" * (MAX_BYTES_BEHIND_JOIN * 2 // 3)}
    kept, too_much = client.request("sdpOffer", **offer), client.request("sdpOffer", **offer)
    assert [*client.replies] == [too_much]
    stage.run(join_queue.HOLD_SECONDS + 0.1, NO_JOINS)
    assert [client.replies[id]["error"]["data"]["busy"] for id in (1, kept, too_much)] == [True] * 3


def test_people_of_an_admitted_room_go_before_other_new_rooms(stage):
    stage.run(TICK, NO_JOINS)
    for person in range(3):
        for room in "abc":
            stage.ask(f"{room}{person}", room)
    stage.run(1, IDLE)
    assert stage.seated == [f"{room}{person}" for room in "abc" for person in range(3)]


def test_newest_rooms_go_first_once_the_oldest_have_waited_long(stage):
    stage.run(TICK, NO_JOINS)
    stage.ask("early", "a")
    stage.run(join_queue.FAIR_SECONDS + 0.5, NO_JOINS)
    stage.ask("late", "b")
    stage.run(0.5, IDLE)
    assert stage.seated == ["late", "early"]


@pytest.mark.parametrize(("absence", "first"), [(1, "newcomer"), (join_queue.REMEMBERED_SECONDS + 1, "refused")])
def test_recently_refused_room_is_not_among_the_newest_even_on_another_socket(stage, absence, first):
    stage.run(TICK, NO_JOINS)
    stage.ask("refused", "a")
    stage.run(join_queue.HOLD_SECONDS + absence, NO_JOINS)
    stage.ask("early", "b")
    stage.run(join_queue.FAIR_SECONDS + 0.5, NO_JOINS)
    stage.ask("newcomer", "c")
    stage.ask("refused", "a")
    stage.run(0.5, IDLE)
    assert stage.seated[0] == first


def test_waiting_crowd_is_admitted_at_a_growing_pace_and_pacing_ends_afterwards(stage):
    stage.run(TICK, NO_JOINS)
    for number in range(50):
        stage.ask(f"person {number}", f"room {number}")
    counts = []
    for _ in range(3):
        stage.run(1, IDLE)
        counts.append(len(stage.seated))
    assert 5 <= counts[0] <= 10
    assert 2 * counts[0] < counts[1] < counts[2] == 50
    stage.run(join_queue.CALM_SECONDS + 0.5, IDLE)
    assert all(stage.ask(f"later {number}", f"later {number}").replies for number in range(200))


def test_new_room_is_admitted_in_the_short_gaps_of_a_flickering_overload(stage):
    stage.run(TICK, NO_JOINS)
    stage.ask("alice", "room")
    for _ in range(5):
        stage.run(TICK, NO_JOINS)
        stage.run(TICK, IDLE)
    assert stage.seated == ["alice"]


def test_overloaded_media_nodes_delay_only_new_rooms_that_would_use_them(stage):
    stage.plane.streams.expects_media = True
    stage.enter("alice")
    stage.run(TICK, NodePressure(is_media_overloaded=True))
    for identity, room, call in ("bob", "room", "node"), ("carol", "sfu", "node"), ("dave", "direct", "p2p"):
        stage.ask(identity, room, call=call)
    assert stage.seated == ["alice", "bob", "dave"]


def test_new_rooms_wait_for_resumes_only_after_the_loss_of_a_node(stage):
    stage.run(1, NodePressure(has_waiting_connections=True))
    assert stage.ask("alice", "a").replies
    stage.run(1, NodePressure(has_waiting_connections=True, has_lost_node=True))
    assert not stage.ask("bob", "b").replies
    assert stage.plane.admission.overload == ("takeover",)


# --- grace periods ---


@pytest.mark.parametrize(
    "pressure",
    [
        NodePressure(has_waiting_connections=True),
        NodePressure(is_late=True),
        NodePressure(does_member_delay_resumes=True),
    ],
    ids=["connections wait", "long turns", "another node is behind"],
)
def test_grace_period_starts_again_when_resumes_get_through(stage, pressure):
    grace = stage.settings.rooms.grace_ms / 1000
    stage.enter("alice").lose()
    stage.run(2 * grace, pressure)
    stage.run(grace - 0.5, IDLE)
    assert stage.seated == ["alice"]
    stage.run(1, IDLE)
    assert stage.seated == []


def test_short_bursts_do_not_prolong_a_grace_period_and_a_lasting_overload_only_up_to_a_limit(stage):
    grace, behind = stage.settings.rooms.grace_ms / 1000, NodePressure(has_waiting_connections=True)
    stage.enter("alice").lose()
    for _ in range(int(grace) + 1):
        stage.run(0.5, behind)
        stage.run(0.5, IDLE)
    assert stage.seated == []
    stage.enter("bob").lose()
    stage.run(grace + MAX_GRACE_EXTENSION_SECONDS - 1, behind)
    assert stage.seated == ["bob"]
    stage.run(2, behind)
    assert stage.seated == []


# --- offers ---


@pytest.mark.parametrize(("is_answering", "reason"), [(True, "unavailable"), (False, "timeout")])
async def test_offer_that_times_out_in_a_moving_queue_is_refused_as_busy(stage, is_answering, reason):
    negotiator = MediaNegotiator(stage.plane.streams, stage.plane.sessions.settings, lambda work: work)
    answers = [asyncio.get_running_loop().create_future() for _ in range(SLOW_REQUESTS + 3)]
    asked = [asyncio.create_task(negotiator.ask(answer)) for answer in answers]
    await asyncio.sleep(0)
    assert negotiator.delay_seconds(stage.now + 3) == 3
    if is_answering:
        answers[0].set_result("sdp")
    answers[1].set_exception(TimeoutError())
    with pytest.raises(ProtocolError) as refused:
        await asked[1]
    assert refused.value.reason == reason
    for task in asked[SLOW_REQUESTS:]:
        task.cancel()
    await asyncio.wait(asked[SLOW_REQUESTS:])
    assert negotiator.delay_seconds(stage.now + 3) == 0, "a few slow requests are no queue"
    for task in asked:
        task.cancel()
