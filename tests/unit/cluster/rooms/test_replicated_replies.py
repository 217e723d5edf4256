"""Replies that wait for the successor's acknowledgement: clients notice only the delay."""

import json
from typing import Any

import pytest

from harness.processes.settings import node_settings
from harness.simulation import memory_links
from harness.simulation.nodes import Cluster, ClusterClient, DelayedCluster
from harness.simulation.simulated_media import run_coroutine
from palaver.signaling import message_handler


@pytest.fixture
def cluster() -> Cluster:
    return DelayedCluster("a", "b")


def request(id: str, method: str, **params: Any) -> dict[str, Any]:
    return {"jsonrpc": "2.0", "id": id, "method": method, "params": params}


@pytest.mark.parametrize("last", ["leave", "disconnect"])
def test_client_that_leaves_immediately_still_gets_a_reply_that_waits_for_replication(
    cluster: Cluster, last: str
) -> None:
    bob, owner = cluster.enter_at("a", "bob"), cluster.enter_at("a", "owner", role="owner")
    kick, go = request("kick", "kickUser", peer=bob.peer), request("go", last)
    owner.receive(json.dumps(kick).encode(), json.dumps(go).encode())
    cluster.advance(0.2)
    assert bob.closed is not None
    assert owner.replies["kick"]["result"]["kicked"] is True


def test_json_rpc_batch_does_not_let_events_overtake_a_join_reply_that_waits_for_replication(cluster: Cluster) -> None:
    alice, bob = cluster.enter_at("a", "alice"), cluster.connect_at("a")
    bob.receive(json.dumps(request("join", "join", room="room", token=cluster.token("bob"))).encode())
    alice.request("updatePeer", name="Alice")
    bob.receive(json.dumps([request("beat", "heartbeat", t=1)]).encode())
    cluster.advance(0.2)
    first, *others = [each for each in map(json.loads, bob.raw) if isinstance(each, dict)]
    assert first["id"] == "join"
    assert [each["method"] for each in others] == ["peerUpdated"]


def test_repeated_join_returns_a_snapshot_consistent_with_later_events(cluster: Cluster) -> None:
    alice, bob = cluster.enter_at("a", "alice"), cluster.enter_at("a", "bob")
    bob.receive(json.dumps(request("again", "join", room="room")).encode())
    alice.request("updatePeer", name="Alice")
    cluster.advance(0.2)
    *_, reply, event = map(json.loads, bob.raw)
    assert reply["id"] == "again"
    assert event["params"]["prev"] == reply["result"]["seq"]


def test_client_kicked_before_its_join_reply_receives_no_room_data(cluster: Cluster) -> None:
    owner, bob = cluster.enter_at("a", "owner", role="owner"), cluster.connect_at("a")
    bob.receive(json.dumps(request("join", "join", room="room", token=cluster.token("bob"))).encode())
    owner.receive(json.dumps(request("kick", "kickUser", identity="bob")).encode())
    cluster.advance(0.2)
    assert bob.raw == []
    assert bob.closed is not None
    assert bob.closed[0] == 4502


class Workers(Cluster):
    workers = ("a", "b")


def join_beside_a_stalled_successor(cluster: Cluster) -> tuple[ClusterClient, int]:
    """Return a client at the room's owner and the id of its join, of which the successor has read nothing."""
    cluster.network.stall(cluster.nodes[cluster.successor()].member)
    client = cluster.connect_at(cluster.owner())
    return client, client.request("join", room="room", token=cluster.token("bob", role="owner"))


def test_join_does_not_wait_for_a_replica_on_the_same_machine_and_survives_the_owners_crash() -> None:
    cluster = Workers("a", "b")
    cluster.enter_at("a", "alice")
    successor = cluster.nodes[cluster.successor()]
    bob, join = join_beside_a_stalled_successor(cluster)
    peer = bob.result(join)["you"]["peer"]
    cluster.kill(cluster.owner())
    cluster.network.resume(successor.member)
    cluster.advance(0.5)
    assert peer in successor.plane.sessions.rooms["room"].participants


def test_lock_room_reply_waits_for_replication_even_to_a_node_on_the_same_machine() -> None:
    cluster = Workers("a", "b")
    cluster.enter_at("a", "alice")
    bob, _ = join_beside_a_stalled_successor(cluster)
    lock = bob.request("lockRoom")
    assert lock not in bob.replies
    cluster.network.resume(cluster.nodes[cluster.successor()].member)
    cluster.pump()
    assert "result" in bob.replies[lock]


def test_join_reply_waits_until_the_join_is_written_to_the_socket_of_a_same_machine_replica(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    cluster = Workers("a", "b")
    cluster.enter_at("a", "alice")
    owner = cluster.nodes[cluster.owner()]
    with monkeypatch.context() as patch:
        patch.setattr(memory_links, "SYSTEM_BYTES", 0)
        bob, join = join_beside_a_stalled_successor(cluster)
        assert [message.method for message in owner.plane.messages._callers[bob.id].pending] == ["join"]
    successor = cluster.nodes[cluster.successor()].member
    cluster.network.resume(successor)
    owner.router.links.flush(successor)
    cluster.pump()
    assert "result" in bob.replies[join]


def test_join_reply_waits_for_the_acknowledgement_of_a_replica_on_another_machine() -> None:
    cluster = Workers("a", "b", "c")
    cluster.enter_at("a", "alice")
    bob, join = join_beside_a_stalled_successor(cluster)
    assert join not in bob.replies


# --- the place of a reply among the events ---


class StalledSuccessor:
    """Room of two moderators whose successor reads nothing until `confirm`. Ada's socket is at `home`."""

    def __init__(self, home: str, **options: Any) -> None:
        cluster = self.cluster = Cluster("a", "b", "c", **options)
        cluster.enter_at("a", "first")
        self.owner, self.successor = cluster.owner(), cluster.successor()
        self.home = self.owner if home == "owner" else cluster.others(self.owner, self.successor)[0]
        self.ben = cluster.enter_at(self.home, "ben", role="owner")
        self.ada = cluster.enter_at(self.home, "ada", role="owner")
        self.ada.call("heartbeat", t=0)  # enables the fast path
        self.ada.raw.clear()
        cluster.network.stall(cluster.nodes[self.successor].member)

    def send(self, id: str, method: str, **params: Any) -> None:
        self.ada.receive(json.dumps(request(id, method, **params)).encode())

    def confirm(self) -> None:
        self.cluster.network.resume(self.cluster.nodes[self.successor].member)
        self.cluster.pump()

    def received(self) -> list[Any]:
        """Return what Ada has received, in order: ids of replies, lists of them for batches, and names of events."""
        messages = map(json.loads, self.ada.raw)
        return [
            [reply["id"] for reply in message] if isinstance(message, list) else message.get("id") or message["method"]
            for message in messages
        ]


@pytest.mark.parametrize("home", ["owner", "third node"])
def test_replies_keep_their_places_among_the_events_and_only_heartbeats_overtake(home: str) -> None:
    room = StalledSuccessor(home)
    room.ben.request("sendMessage", topic="chat", data=1)
    room.send("lock", "lockRoom")
    room.ben.request("unlockRoom")
    room.send("error", "setRole", peer="nobody", role="moderator")
    room.send("chat", "sendMessage", topic="chat", data=2)
    room.ben.request("sendMessage", topic="chat", data=3)
    room.ada.receive(json.dumps([request("info", "roomInfo"), request("again", "lockRoom")]).encode())
    room.ben.request("unlockRoom")
    room.send("beat", "heartbeat", t=1)
    room.cluster.advance(0.5)
    assert room.received() == ["message", "beat"]
    room.confirm()
    later = ["lock", "roomUnlocked", "error", "chat", "message", ["info", "again"], "roomUnlocked"]
    assert room.received() == ["message", "beat", *later]


def test_reply_follows_the_events_of_another_clients_unconfirmed_change() -> None:
    room = StalledSuccessor("owner")
    room.ben.request("lockRoom")
    room.send("unlock", "unlockRoom")
    room.confirm()
    assert room.received() == ["roomLocked", "unlock"]


@pytest.mark.parametrize("is_batch", [False, True])
def test_request_that_waits_before_its_change_holds_back_nothing(is_batch: bool) -> None:
    room = StalledSuccessor("owner")

    async def handler(caller: object, params: object) -> None:
        pass

    room.cluster.nodes[room.owner].plane.router.register("app.slow", handler, params=None, role="observer")
    slow = request("slow", "app.slow")
    room.ada.receive(json.dumps([slow] if is_batch else slow).encode())
    room.ben.request("lockRoom")
    room.send("info", "roomInfo")
    assert room.received() == ["roomLocked", "info"]
    room.send("unlock", "unlockRoom")
    room.ben.request("lockRoom")
    run_coroutine(room.cluster.spawned.pop())
    room.confirm()
    assert room.received()[2:] == ["unlock", "roomLocked", ["slow"] if is_batch else "slow"]


def test_leave_does_not_acknowledge_an_unconfirmed_change() -> None:
    room = StalledSuccessor("owner")
    room.send("lock", "lockRoom")
    room.send("leave", "leave")
    assert (room.received(), room.ada.closed) == ([], None)
    room.confirm()
    assert (room.received(), room.ada.closed) == (["lock", "leave"], (1000, "left"))


def test_disconnect_leaves_a_reply_to_the_resume_with_the_events_before_it() -> None:
    room = StalledSuccessor("owner")
    room.send("lock", "lockRoom")
    room.ben.request("unlockRoom")
    room.send("again", "lockRoom")
    room.send("bye", "disconnect")
    room.send("late", "sendMessage", topic="chat", data="the session is suspended, but its socket still open")
    room.confirm()
    assert room.ben.take("message") == []
    assert room.received() == ["lock", "bye"]
    missed = room.cluster.connect_at(room.home, room.cluster.token("ada")).resume(room.ada)["missed"]
    assert [event["method"] for event in missed] == ["roomUnlocked"]


def test_resume_delivers_the_events_that_an_unsent_reply_has_held_back() -> None:
    room = StalledSuccessor("owner")
    room.send("lock", "lockRoom")
    room.ben.request("unlockRoom")
    before, room.ada = room.ada, room.cluster.connect_at(room.home, room.cluster.token("ada", role="owner"))
    room.send("join", "join", room="room", resume={"ticket": before.ticket, "lastSeq": before.seq})
    room.send("lock", "lockRoom")
    room.ben.request("unlockRoom")
    room.confirm()
    assert (before.raw, room.received()) == ([], ["join", "lock", "roomUnlocked"])
    assert [event["method"] for event in room.ada.replies["join"]["result"]["missed"]] == ["roomUnlocked"]


@pytest.mark.parametrize(
    ("fault", "expected"), [("drain", ["lock", "roomUnlocked"]), ("kill", ["roomUnlocked", "lock"])]
)
def test_reply_and_events_agree_with_the_room_after_a_change_of_owner(fault: str, expected: list[str]) -> None:
    room = StalledSuccessor("third node")
    room.send("lock", "lockRoom")
    room.ben.request("unlockRoom")
    room.ben.lose()
    if fault == "drain":
        room.cluster.nodes[room.owner].router.rooms.hand_over("room")
    else:
        room.cluster.kill(room.owner)
    room.confirm()
    room.cluster.advance(0.5)
    assert room.received() == expected
    assert room.ada.call("roomInfo")["room"]["locked"] is (expected[-1] == "lock")


@pytest.mark.parametrize(
    ("method", "first", "later", "event"),
    [
        ("lockRoom", {}, {"mode": "knock"}, "roomLocked"),
        ("updateRoom", {"maxPeers": 10}, {"maxPeers": 20}, "roomUpdated"),
    ],
)
def test_cached_reply_of_the_next_owner_is_followed_by_the_current_state(
    method: str, first: dict[str, Any], later: dict[str, Any], event: str
) -> None:
    room = StalledSuccessor("third node")
    version = room.ben.call("roomInfo")["version"]
    room.send("wait", "release", name="floor")
    room.send("first", method, ifVersion=version, **first)
    room.ben.request(method, **later)
    room.cluster.kill(room.owner)
    room.confirm()
    room.cluster.advance(0.5)
    assert room.received() == [event, "wait", "first", event]
    assert room.ada.take(event)[-1].items() >= later.items()


def test_client_must_resume_if_the_log_drops_its_held_events() -> None:
    room = StalledSuccessor("owner", settings=node_settings(limits={"log_events": 4}))
    room.send("lock", "lockRoom")
    for number in range(5):
        room.ben.request("sendMessage", topic="chat", data=number)
    room.send("info", "roomInfo")
    room.confirm()
    assert room.received() == ["lock"]
    assert room.ada.closed == (4010, "events were lost, resume")


def test_queued_replies_are_bounded(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(message_handler, "MAX_BACKLOG_BYTES", 1000)
    room = StalledSuccessor("owner")
    room.send("lock", "lockRoom")
    for _ in range(3):
        room.send("info", "roomInfo")
    assert room.ada.closed == (4013, "the client sends faster than its room can reply")


def test_closing_room_sends_the_held_events() -> None:
    room = StalledSuccessor("owner")
    room.send("lock", "lockRoom")
    room.ben.request("sendMessage", topic="chat", data="goodbye")
    sessions = room.cluster.nodes[room.owner].plane.sessions
    sessions.close_room(sessions.rooms["room"], "over")
    room.confirm()
    assert (room.received(), room.ada.closed) == (["message"], (4506, "over"))
