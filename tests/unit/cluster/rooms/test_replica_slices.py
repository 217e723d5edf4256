"""The complete replica of a large room is sent in slices. Here every room is large, and a slice has one participant."""

from collections.abc import Callable

import pytest

from harness.simulation.nodes import Cluster, ClusterClient, Node
from palaver.cluster.rooms.replica import replica_sender, replica_store
from palaver.cluster.rooms.replica.replica_sender import ReplicaSender
from unit.cluster.rooms.test_replicas import copies, copy_is_whole

PEOPLE = 12
TURN_SECONDS = 0.003


def slice_every_room(monkeypatch: pytest.MonkeyPatch) -> None:
    """Send one participant in each slice, and let time pass between slices, so that tests can act in between."""
    monkeypatch.setattr(replica_sender, "LARGE_ROOM_RECORDS", 0)
    monkeypatch.setattr(replica_sender, "SLICE_BYTES", 1)
    monkeypatch.setattr(replica_sender, "RELEASED_PER_ACK", 2)
    monkeypatch.setattr(replica_store, "RECORDS_PER_SLICE", 2)
    start = Cluster.start

    def start_with_slow_turns(cluster: Cluster, name: str) -> Node:
        node = start(cluster, name)
        sender = node.router.replica_sender
        send: Callable[[], None] = sender._send_next_slice
        sender._send_next_slice = lambda: cluster.clock.later(TURN_SECONDS, send)  # type: ignore[method-assign]
        return node

    monkeypatch.setattr(Cluster, "start", start_with_slow_turns)


class LargeRoom:
    """Room whose clients are at a node that is neither owner nor successor, and never becomes one."""

    def __init__(self, *names: str) -> None:
        self.cluster = cluster = Cluster("home", *names)
        cluster.nodes["home"].router.roster.set_status(weight=0, media_capacity=0)
        cluster.pump()
        self.people = [cluster.enter_at("home", f"person {number}") for number in range(PEOPLE)]
        self.owner, self.successor = cluster.owner(), cluster.successor()
        self.sender: ReplicaSender = cluster.nodes[self.owner].router.replica_sender

    def lose_successor(self) -> None:
        self.cluster.kill(self.successor)
        self._advance_into_transfer()

    def replace_successor(self) -> str:
        """Let the successor drain, and return the target of the transfer that begins."""
        self.cluster.nodes[self.successor].router.roster.set_status(weight=0, media_capacity=0)
        self._advance_into_transfer()
        (target,) = self.cluster.others("home", self.owner, self.successor)
        return target

    def _advance_into_transfer(self) -> None:
        self.cluster.advance(3.5 * TURN_SECONDS)
        assert self.sender.is_transferring("room")

    def request_join(self, identity: str) -> tuple[ClusterClient, int]:
        client = self.cluster.connect_at("home")
        return client, client.request("join", room="room", token=self.cluster.token(identity))

    def staged_participants(self) -> int:
        stores = [node.router.replicas for node in self.cluster.nodes.values() if node.runs]
        return sum(len(peers) for store in stores for rooms in store._slices.values() for peers in rooms.values())


@pytest.fixture
def room(monkeypatch: pytest.MonkeyPatch) -> LargeRoom:
    slice_every_room(monkeypatch)
    return LargeRoom("a", "b", "c")


def test_room_replica_sent_in_slices_exists_only_after_the_last_slice(room: LargeRoom) -> None:
    room.lose_successor()
    assert (room.staged_participants(), copies(room.cluster), room.sender.holder("room")) == (3, {}, None)
    room.cluster.advance(PEOPLE * TURN_SECONDS)
    copy_is_whole(room.cluster)
    assert room.staged_participants() == 0


def test_room_changes_during_a_sliced_replica_transfer_reach_the_replica(room: LargeRoom) -> None:
    room.lose_successor()
    for index in (0, -1):  # one has been sent, the other not
        room.people.pop(index).call("leave")
        room.people.pop(index).request("updatePeer", name="renamed")
        room.people.pop(index).call("sendMessage", topic="chat", data="hello", id="m1", keep=True)
    room.request_join("newcomer")
    room.cluster.advance(PEOPLE * TURN_SECONDS)
    copy_is_whole(room.cluster)


def test_room_replica_transfer_completes_although_participants_keep_changing(room: LargeRoom) -> None:
    room.lose_successor()
    for turn in range(PEOPLE):
        for person in room.people[:3]:
            person.request("updatePeer", name=f"name {turn}")
        room.cluster.advance(TURN_SECONDS)
    copy_is_whole(room.cluster)


def test_joins_during_a_replica_transfer_are_answered_only_when_the_replica_is_complete(room: LargeRoom) -> None:
    room.lose_successor()
    joins = [room.request_join(f"newcomer {number}") for number in range(5)]
    while room.sender.is_transferring("room"):
        assert not any(request in client.replies for client, request in joins)
        room.cluster.advance(TURN_SECONDS)
    assert all("result" in client.replies[request] for client, request in joins)
    copy_is_whole(room.cluster)


def test_incomplete_replica_is_not_used_for_a_takeover(room: LargeRoom) -> None:
    room.lose_successor()
    room.cluster.kill(room.owner)
    room.cluster.advance(1.0)
    client, request = room.request_join("newcomer")
    assert (client.result(request)["peers"], room.staged_participants()) == ([], 0)


def test_previous_replica_node_stays_up_to_date_during_the_transfer_to_a_new_one(room: LargeRoom) -> None:
    room.replace_successor()
    client, request = room.request_join("newcomer")
    assert request in client.replies
    room.people[0].call("sendMessage", topic="chat", data="before", id="m1")
    room.people[0].call("sendMessage", topic="chat", data="again", id="m2")
    room.cluster.kill(room.owner)
    room.cluster.advance(1.0)
    room.people[0].call("sendMessage", topic="chat", data="again", id="m2")
    room.people[0].call("sendMessage", topic="chat", data="after", id="m3")
    assert [message["id"] for message in room.people[1].take("message")] == ["m1", "m2", "m3"]
    assert len(room.cluster.nodes[room.cluster.owner()].plane.sessions.rooms["room"].participants) == PEOPLE + 1


def test_previous_replica_node_drops_its_replica_after_the_transfer_to_a_new_one(room: LargeRoom) -> None:
    target, holders = room.replace_successor(), []
    room.sender.after_transfer("room", lambda: holders.append(room.sender.holder("room")))
    room.cluster.advance(PEOPLE * TURN_SECONDS)
    assert (copies(room.cluster), holders) == ({"room": [target]}, [room.cluster.nodes[target].member])
    copy_is_whole(room.cluster)


@pytest.mark.parametrize("lost", ["previous successor", "target"])
def test_replica_transfer_survives_the_loss_of_the_old_or_the_new_successor(room: LargeRoom, lost: str) -> None:
    target = room.replace_successor()
    room.cluster.kill(target if lost == "target" else room.successor)
    room.cluster.start("d")
    room.people[0].request("updatePeer", name="renamed")
    room.cluster.advance(1.0)
    copy_is_whole(room.cluster)
    assert room.staged_participants() == 0


def test_cancelled_room_replica_transfer_leaves_no_partial_replica_behind(room: LargeRoom) -> None:
    room.replace_successor()
    room.cluster.nodes[room.successor].router.roster.set_status(weight=1, media_capacity=0)
    room.cluster.pump()
    assert (room.staged_participants(), copies(room.cluster)) == (0, {"room": [room.successor]})


def test_room_handed_over_during_a_replica_transfer_keeps_all_participants(room: LargeRoom) -> None:
    room.lose_successor()
    client, request = room.request_join("newcomer")
    assert room.cluster.nodes[room.owner].router.rooms.hand_over("room")
    room.cluster.advance(1.0)
    assert len(client.result(request)["peers"]) == PEOPLE
    assert len(room.cluster.nodes[room.cluster.owner()].plane.sessions.rooms["room"].participants) == PEOPLE + 1


def test_new_room_owner_fetches_the_replica_from_another_node_in_slices(room: LargeRoom) -> None:
    answer = room.people[0].call("sendMessage", topic="chat", data="hello", id="m1")
    holder, home = room.cluster.nodes[room.successor], room.cluster.nodes["home"]
    replica = holder.router.replicas["room"]
    holder.router.ownership.send_replica(home.member, "room")
    expected = replica.snapshot()  # with the gap that a living owner makes necessary
    room.cluster.pump()
    assert home.router.replicas["room"].snapshot() == expected
    assert expected.participants[0].sent_messages == {"m1": answer["at"]}
