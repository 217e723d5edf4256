"""A room has one replica, at its successor, with everything that clients have seen. The replica ends with the room."""

import logging

import msgspec
import pytest
from msgspec.structs import replace

from harness.histories.takeover import Takeover
from harness.processes.settings import node_settings
from harness.simulation.nodes import Cluster, ClusterClient, DelayedCluster
from harness.simulation.plane import SDP
from palaver.cluster.rooms import wire
from palaver.cluster.rooms.local_rooms import REPLICATION_DELAY_SECONDS
from palaver.cluster.rooms.replica import snapshot as replica
from palaver.cluster.rooms.replica.replica_store import ReplicaStore
from palaver.protocol.close_codes import CloseCode
from palaver.protocol.methods.table import METHODS

ROOMS = [f"room {number}" for number in range(12)]
BETTER_SUCCESSORS = {"a": ("eu", "1"), "b": ("eu", "1"), "c": ("eu", "2"), "d": ("eu", "2")}
"""Locations with which the replicas of "a" and "b" move to "c" and "d" when these start."""


def fill(cluster: Cluster) -> None:
    """Opens the rooms, each with one person in it who is at the first node."""
    for room in ROOMS:
        enter(cluster, room, "a")
    cluster.advance(1.0)


def enter(cluster: Cluster, room: str, at: str) -> tuple[ClusterClient, list[str]]:
    client = cluster.connect_at(at)
    request = client.request("join", room=room, token=cluster.token(f"somebody at {at}"))
    cluster.advance(0.5)
    return client, [each["identity"] for each in client.result(request)["peers"]]


def copies(cluster: Cluster) -> dict[str, list[str]]:
    """Room → the nodes that have a copy."""
    found: dict[str, list[str]] = {}
    for name, node in cluster.nodes.items():
        for room in node.router.replicas if node.runs else ():
            found.setdefault(room, []).append(name)
    return found


def test_two_nodes_starting_together_leave_one_replica_per_room() -> None:
    cluster = DelayedCluster("a", "b", locations=BETTER_SUCCESSORS)
    fill(cluster)
    cluster.start("c")
    cluster.start("d")
    cluster.advance(1.0)
    assert [len(holders) for holders in copies(cluster).values()] == [1] * len(ROOMS)


def test_duplicate_room_replicas_are_both_dropped_after_their_owner_node_fails() -> None:
    cluster = DelayedCluster("a", "b", locations=BETTER_SUCCESSORS)
    fill(cluster)
    cluster.start("c")
    cluster.start("d")
    while not any(len(holders) > 1 and "a" not in holders for holders in copies(cluster).values()):
        cluster.advance(0.001)
    cluster.kill("a")
    cluster.advance(30.0)
    assert copies(cluster) == {}
    cluster.start("a")  # the others may lack a majority of the voters
    cluster.advance(3.0)
    for room in ROOMS:
        assert enter(cluster, room, "b")[1] == []


def test_exception_during_room_replication_does_not_block_replies_to_clients(
    monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    cluster = Cluster("a", "b")
    clients = [cluster.enter_at("a", "alice", str(number)) for number in range(4)]
    monkeypatch.setattr(replica, "participant_record", None)
    with caplog.at_level(logging.CRITICAL, logger="palaver"):
        assert [client.call("updatePeer", name="A")["name"] for client in clients] == ["A"] * 4
    monkeypatch.undo()
    clients[0].call("updatePeer", name="B")
    copy = cluster.nodes[cluster.successor("0")].router.replicas["0"]
    assert [each.name for each in copy.snapshot().participants] == ["B"]


def test_successor_node_keeps_its_room_replica_against_a_claim_while_it_reaches_the_owner() -> None:
    """Who does not see the owner may ask for the room: here the third node, which has a link with the successor alone."""
    cluster = Cluster("a", "b", "c")
    cluster.enter_at("a", "alice")
    successor = cluster.successor()
    third = cluster.nodes[cluster.others(cluster.owner(), successor)[0]]
    links = frozenset({cluster.nodes[successor].member})
    third.router.ownership.set_members(links, {third.member.node: 1}, True, False)
    third.router.ownership.find("room", lambda owner: None)
    cluster.pump()
    assert copies(cluster) == {"room": [successor]}


def test_room_closed_during_a_partition_is_not_revived_by_its_successor() -> None:
    cluster = DelayedCluster("a", "b", "c", settings=node_settings(rooms={"partition": "refuse"}))
    fill(cluster)
    cut_off = "b"
    cluster.partition([cut_off], ["a", "c"])
    cluster.advance(4.0)
    for client in [*cluster.nodes["a"].clients]:
        client.lose()
    cluster.advance(40.0)
    cluster.heal_partition()
    cluster.advance(40.0)
    assert copies(cluster) == {}
    for room in ROOMS:
        assert enter(cluster, room, "c")[1] == []


class Workers(Cluster):
    workers = ("a", "b", "c")


def test_replica_is_placed_on_another_machine_if_possible() -> None:
    cluster = Workers("a", "b", "c", "d")
    for number in range(20):
        cluster.enter_at("a", "alice", f"room {number}")
    cluster.advance(0.5)
    of_d = len(cluster.nodes["d"].plane.sessions.rooms)
    assert len(cluster.nodes["d"].router.replicas) == 20 - of_d > 0
    cluster.kill("d")
    cluster.advance(2.5)
    assert sum(len(node.router.replicas) for node in cluster.nodes.values() if node.runs) == 20


def copy_is_whole(cluster: Cluster) -> None:
    """What the successor has is what the owner has."""
    room = cluster.nodes[cluster.owner()].plane.sessions.rooms["room"]
    known = cluster.nodes[cluster.successor()].router.replicas["room"].snapshot()
    whole = msgspec.msgpack.decode(msgspec.msgpack.encode(replica.take_snapshot(room)), type=replica.Snapshot)
    assert [settled(each) for each in known.participants] == [settled(each) for each in whole.participants]
    assert {each.key: each for each in known.connections} == {each.key: each for each in whole.connections}
    assert known.messages == whole.messages
    assert known.seq == whole.seq
    assert known.events[-len(whole.events) :] == whole.events or not whole.events
    assert known.room.mutes == whole.room.mutes


def settled(seat: replica.ParticipantRecord) -> replica.ParticipantRecord:
    """Without the numbers of events, which a resume sets anew."""
    return replace(seat, session=replace(seat.session, last_seq=0, seq_seen=0, seq_done=0))


def test_each_new_successor_gets_a_complete_replica() -> None:
    cluster = Cluster("a", "b", "c", "d")
    alice, bob = cluster.enter_at("a", "alice", role="owner"), cluster.enter_at("b", "bob")
    alice.call("createProducer", id="cam", transport="t", kind="video", source="camera")
    alice.call("sendMessage", topic="chat", data="hello", keep=True, id="1")
    alice.call("sdpOffer", transport="p", direction="p2p", to=bob.peer, sdp=SDP, generation=1)
    bob.call("sdpAnswer", transport="p", to=alice.peer, sdp=SDP, generation=1)
    alice.call("lockRoom", admit=["carol"])
    alice.call("mute", target={"allExcept": []})
    copy_is_whole(cluster)
    for name in ("e", "f", "g", "h"):
        cluster.start(name)
        cluster.nodes[cluster.successor()].router.roster.set_status(weight=0)
        cluster.advance(1.0)
        copy_is_whole(cluster)
    cluster.kill(cluster.successor())
    cluster.advance(0.1)
    copy_is_whole(cluster)


def test_new_room_owner_answers_clients_first_and_replicates_the_room_after_a_delay() -> None:
    takeover = Takeover("killed")
    takeover.cause_failure()
    takeover.away[0].call("heartbeat", t=0)
    assert not any(len(node.router.replicas) for node in takeover.cluster.nodes.values() if node.runs)
    takeover.cluster.advance(REPLICATION_DELAY_SECONDS + 0.1)
    copy_is_whole(takeover.cluster)


def test_join_before_a_new_room_owner_has_replicated_survives_the_next_takeover() -> None:
    takeover = Takeover("killed")
    cluster = takeover.cluster
    takeover.cause_failure()
    takeover.away[0].call("heartbeat", t=0)
    carol = takeover.enter(cluster.others(cluster.owner())[0], "carol")
    cluster.kill(cluster.owner(), with_machine=True)
    cluster.advance(3.0)  # until the others have noticed its silence
    assert carol.closed == (CloseCode.STATE_GAP, "events were lost, resume")
    takeover.resumed_client(carol)


def test_first_join_of_a_room_is_answered_only_after_the_replica_node_confirms_it() -> None:
    cluster = Cluster("a", "b")
    cluster.nodes["a"].router.ownership.find("room", lambda owner: None)
    cluster.pump()
    owner = next(name for name, node in cluster.nodes.items() if node.router.ownership.owns("room"))
    first, (other,) = cluster.connect_at(owner), cluster.others(owner)
    cluster.stop(other)
    asked = first.request("join", room="room", token=cluster.token("first"))
    assert asked not in first.replies
    cluster.resume(other)
    cluster.pump()
    assert first.result(asked)["peers"] == []


LOOKS = {
    "audioStats": {"producer": "microphone"},
    "debugPing": {"pad": ""},
    "heartbeat": {"t": 0},
    "listInvitations": {},
    "roomInfo": {"fields": ["counts"]},
    "validateToken": {},
    "videoStats": {"producer": "camera"},
}


SMALL_CHANGES = {
    "audioLevel": {"level": 0.5},
    "networkQuality": {"rttMs": 10},
    "reportAgent": {"free": 1},
    "reportRecording": {"problem": "the disk hangs"},
    "sendMessage": {"topic": "chat", "data": "hello", "id": "m1"},
}
"""Requests that change something, but not the sender's seat."""


def test_replication_tests_cover_every_method_that_replicates_no_participant_record() -> None:
    assert LOOKS.keys() | SMALL_CHANGES == {name for name, method in METHODS.items() if method.copied == "never"}


@pytest.mark.parametrize("method", SMALL_CHANGES)
def test_minor_state_change_is_replicated_without_resending_the_participant_record(method: str) -> None:
    cluster = Cluster("a", "b")
    alice = cluster.enter_at("a", "alice", agent=True, recorder=method == "reportRecording")
    alice.call("createProducer", id="mic", transport="t", kind="audio", source="microphone")
    alice.call("networkQuality", rttMs=10)  # the first report is news to the others
    copy = cluster.nodes[cluster.successor()].router.replicas["room"]
    before = copy.participants[alice.peer]
    alice.call(method, **SMALL_CHANGES[method])
    assert copy.participants[alice.peer] is before
    copy_is_whole(cluster)


def test_message_repeated_after_takeovers_gets_the_same_reply_and_is_delivered_once() -> None:
    cluster = Cluster("a", "b", "c", "d")
    people = {name: cluster.enter_at(name, name) for name in cluster.nodes}
    first, second = cluster.owner(), cluster.successor()
    alice, bob = (client for name, client in people.items() if name not in (first, second))
    message = {"topic": "chat", "data": "hello", "id": "m1"}
    answer = alice.call("sendMessage", **message)
    for owner in (first, second):
        cluster.kill(owner)
        cluster.advance(1.0)
        assert alice.call("sendMessage", **message) == answer
    assert [each["id"] for each in bob.take("message")] == ["m1"]


def test_transferred_room_replica_includes_the_ids_that_deduplicate_chat_messages() -> None:
    cluster = Cluster("a", "b")
    alice = cluster.enter_at("a", "alice")
    alice.call("sendMessage", topic="chat", data="hello", id="m1")
    copies = cluster.nodes[cluster.successor()].router.replicas
    copy = copies["room"]
    another = ReplicaStore(copies._links, copies._limits, copies._clock, copies._ids)
    for participants in copy.slices("room"):
        another.add_slice(copy.owner, participants)
    for message in copy.transfer_messages("room", cluster.now):
        another.apply(copy.owner, message)
    assert [*another["room"].snapshot().participants[0].sent_messages] == ["m1"]


@pytest.mark.parametrize("method", LOOKS)
def test_read_only_request_does_not_replicate_the_participant_record(method: str) -> None:
    cluster = Cluster("a", "b")
    alice = cluster.enter_at("a", "alice", role="owner")
    for kind, source in (("audio", "microphone"), ("video", "camera")):
        alice.call("createProducer", id=source, transport="t", kind=kind, source=source)
    copy = cluster.nodes[cluster.successor()].router.replicas["room"]
    before = copy.participants[alice.peer]
    alice.call(method, **LOOKS[method] or {"token": cluster.token("alice")})
    assert copy.participants[alice.peer] is before
    copy_is_whole(cluster)


def test_event_sequence_number_acknowledged_in_a_heartbeat_is_replicated_with_the_next_change() -> None:
    cluster = Cluster("a", "b")
    alice, bob = cluster.enter_at("a", "alice"), cluster.enter_at("b", "bob")
    bob.call("updatePeer", name="Bob")
    seq = alice.call("heartbeat", t=0)["seq"]
    copy = cluster.nodes[cluster.successor()].router.replicas["room"]
    before = copy.participants[alice.peer]
    alice.call("heartbeat", t=0, seqSeen=seq)
    assert copy.participants[alice.peer] is before
    alice.call("updatePeer", name="Alice")
    assert {each.peer: each.session for each in copy.snapshot().participants}[alice.peer].seq_seen == seq


def test_acknowledgment_that_extends_to_events_for_others_is_replicated_at_once() -> None:
    cluster = Cluster("a", "b")
    alice, bob = cluster.enter_at("a", "alice"), cluster.enter_at("b", "bob")
    alice.call("updatePeer", name="Alice")
    alice.call("heartbeat", t=0, seqSeen=alice.seq)
    copy = cluster.nodes[cluster.successor()].router.replicas["room"]
    sessions = {participant.peer: participant.session for participant in copy.snapshot().participants}
    assert sessions[alice.peer].seq_done == bob.seq > alice.seq


def test_continued_speech_and_its_end_replicate_no_room_record() -> None:
    cluster = Cluster("a", "b")
    alice = cluster.enter_at("a", "alice")
    alice.call("audioLevel", level=0.2)
    copy = cluster.nodes[cluster.successor()].router.replicas["room"]
    before = copy.room
    for level in (0.2, 0.9, 0.2):
        cluster.advance(1.0)
        alice.call("audioLevel", level=level)
    alice.call("audioLevel", level=0, holdMs=0)
    assert copy.room is before


def replication_of_a_join(
    cluster: Cluster, monkeypatch: pytest.MonkeyPatch, **grants: bool
) -> list[wire.Message | None]:
    """Return the messages that the owner sends to the successor when somebody joins at the owner."""
    owner, sent = cluster.nodes[cluster.owner()], []
    send = owner.router.links.send
    with monkeypatch.context() as patch:
        patch.setattr(owner.router.links, "send", lambda to, message: sent.append(message) or send(to, message))
        cluster.enter_at(owner.name, f"at {len(owner.clients):04}", **grants)
    return [message for message in map(wire.decode, sent) if message and message.route == ("owner", "successor")]


def test_room_change_is_replicated_in_one_message(monkeypatch: pytest.MonkeyPatch) -> None:
    cluster = Cluster("a", "b")
    cluster.enter_at("a", "alice")
    assert [*map(type, replication_of_a_join(cluster, monkeypatch))] == [wire.ReplicaBatch, wire.ReplicationAckRequest]
    copy_is_whole(cluster)


@pytest.mark.parametrize("hidden", [False, True])
def test_replication_traffic_of_a_join_does_not_grow_with_the_room_size(
    monkeypatch: pytest.MonkeyPatch, hidden: bool
) -> None:
    cluster = Cluster("a", "b")
    cluster.enter_at("a", "alice")
    sizes = [len(wire.encode(replication_of_a_join(cluster, monkeypatch, hidden=hidden))) for _ in range(40)]
    assert sizes[-1] <= sizes[0] + 8, "only numbers get longer"
