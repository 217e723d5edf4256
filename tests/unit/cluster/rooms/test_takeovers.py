"""Events and replies that participants get when the owner of their room is killed, frozen or drained."""

from typing import Any

import pytest

from harness.histories.takeover import FAULTS, KNOWN, Takeover, drain
from harness.simulation.nodes import ClusterClient, DelayedCluster, MediaCluster
from harness.simulation.plane import SDP, Refusal
from harness.simulation.relay_scenario import count_native_messages
from harness.suite.suites import for_soak
from palaver.features.livekit_data.feature import DataClients
from palaver.protocol.methods.media_control import MuteTarget
from palaver.rooms.rule_values import LOCK, RoomLock
from palaver.signaling.administration import OPERATOR, mute_as

TRACK = {"transport": "t", "kind": "audio", "source": "microphone"}


@pytest.fixture(params=FAULTS)
def takeover(request: pytest.FixtureRequest) -> Takeover:
    return Takeover(request.param)


@pytest.mark.parametrize("binary", [False, True], ids=["json", "msgpack"])
@pytest.mark.parametrize("fault", KNOWN)
def test_clients_at_other_nodes_lose_no_socket_or_event_in_a_takeover(fault: str, binary: bool) -> None:
    takeover = Takeover(fault, binary=binary)
    one, other, _ = takeover.away
    takeover.cause_failure()
    asked = one.request("createProducer", id="during", **TRACK)
    takeover.settle()
    assert one.result(asked)["id"] == "during"
    other.call("createProducer", id="after", **TRACK)
    assert [each["id"] for each in other.take("producerAdded")] == ["during"]
    assert [each["id"] for each in one.take("producerAdded")] == ["after"]
    assert [each.closed for each in takeover.away] == [None] * 3
    before = takeover.cluster.nodes[takeover.owner]
    assert not before.runs or not len(before.router.remote_clients)


def test_participants_and_producers_survive_a_takeover(takeover: Takeover) -> None:
    takeover.away[0].call("createProducer", id="cam", transport="t", kind="video", source="camera")
    people = takeover.fail_and_resume()
    for client in people:
        info = client.call("roomInfo")
        assert {each["identity"] for each in info["peers"]} == {f"at {name}" for name in "abcd"}
        assert [each["id"] for each in info["producers"]] == ["cam"]
    people[0].call("leave")
    assert len(people[1].take("peerLeft")) == 1


def test_join_during_a_room_takeover_waits_for_the_new_owner_node(takeover: Takeover) -> None:
    late = takeover.cluster.connect_at(takeover.away[0].node.name)
    takeover.cause_failure()
    request = late.request("join", room="room", token=takeover.cluster.token("late"))
    takeover.settle()
    assert {each["identity"] for each in late.result(request)["peers"]} == {f"at {name}" for name in "abcd"}


def test_unanswered_requests_are_retried_at_the_new_owner_and_announced_once() -> None:
    takeover = Takeover("killed")
    cluster, (one, other, _) = takeover.cluster, takeover.away
    cluster.network.stall(cluster.nodes[takeover.owner].member)
    requests = [one.request("createProducer", id=f"p{number}", **TRACK) for number in range(3)]
    late = cluster.connect_at(one.node.name)
    joining = late.request("join", room="room", token=cluster.token("late"))
    takeover.cause_failure()
    takeover.settle()
    assert [one.result(each)["id"] for each in requests] == ["p0", "p1", "p2"]
    assert [each["id"] for each in other.take("producerAdded")] == ["p0", "p1", "p2"]
    assert len(late.result(joining)["peers"]) == 4


@pytest.mark.parametrize("first", FAULTS)
def test_snapshot_after_takeovers_has_no_message_from_before_the_join(first: str) -> None:
    takeover = Takeover(first)
    cluster, speaker = takeover.cluster, takeover.away[0]
    speaker.call("sendMessage", topic="chat", data="before")
    newcomer = takeover.enter(speaker.node.name, "newcomer")
    speaker.call("sendMessage", topic="chat", data="after")
    newcomer.lose()
    for fault in first, "lost with its machine":
        cluster.advance(0.5)
        takeover.owner, takeover.fault = cluster.owner(), FAULTS[fault]
        takeover.cause_failure()
        takeover.settle()
    returning = cluster.connect_at(cluster.owner(), bearer=cluster.token("newcomer"))
    assert [message["data"] for message in returning.resume(newcomer)["messages"]] == ["after"]


def test_retained_messages_survive_a_takeover(takeover: Takeover) -> None:
    alice = takeover.away[0]
    for number in range(102):
        alice.call("sendMessage", topic="chat", data=number, keep=True, id=str(number))
    alice, *_ = takeover.fail_and_resume()
    alice.call("sendMessage", topic="chat", data=101, keep=True, id="101")  # whose reply was lost, say
    reply = takeover.cluster.connect_at(alice.node.name).join(token=takeover.cluster.token("carol"))
    assert [each["data"] for each in reply["messages"]] == [*range(2, 102)]


@pytest.mark.parametrize("binary", [False, True], ids=["json", "msgpack"])
@pytest.mark.parametrize("fault", KNOWN)
def test_messages_of_the_fast_path_and_their_replies_survive_a_takeover(fault: str, binary: bool) -> None:
    takeover = Takeover(fault, binary=binary)
    sender, receiver, absent = takeover.away
    absent.lose()
    senders = [sender, sender, takeover.at_owner]
    replies = [
        client.call("sendMessage", topic="t", data=["ü", id], id=id) for client, id in zip(senders, "abc", strict=True)
    ]
    assert count_native_messages(takeover.room.log) == 3
    sender, receiver, absent, at_owner = takeover.fail_and_resume()
    assert [
        sender.call("sendMessage", topic="t", data=0, id="b"),
        at_owner.call("sendMessage", topic="t", data=0, id="c"),
    ] == replies[1:]
    sender.call("sendMessage", topic="t", data=["ü", "d"], id="d")
    for client in (receiver, absent):
        assert [event["data"] for event in client.take("message")] == [["ü", id] for id in "abcd"]


def test_p2p_negotiation_generations_continue_after_a_takeover(takeover: Takeover) -> None:
    one, other, _ = takeover.away
    for generation in range(1, 4):  # the later ones go by the fast path
        one.call("sdpOffer", transport="p", direction="p2p", to=other.peer, sdp=SDP, generation=generation)
        if generation < 3:
            other.call("sdpAnswer", transport="p", to=one.peer, sdp=SDP, generation=generation)
    one.take()
    one, other, *_ = takeover.fail_and_resume()
    with pytest.raises(Refusal, match="stale_generation"):
        other.call("sdpAnswer", transport="p", to=one.peer, sdp=SDP, generation=2)
    other.call("sdpAnswer", transport="p", to=one.peer, sdp=SDP, generation=3)
    other.take()
    for generation in (4, 5):
        one.call("sdpOffer", transport="p", direction="p2p", to=other.peer, sdp=SDP, generation=generation)
        other.call("sdpAnswer", transport="p", to=one.peer, sdp=SDP, generation=generation)
    assert [each["generation"] for each in other.take("transportOffer")] == [4, 5]
    assert [each["generation"] for each in one.take("transportAnswer")] == [3, 4, 5]


def test_resume_ticket_stays_valid_after_a_takeover(takeover: Takeover) -> None:
    one, other, *_ = takeover.fail_and_resume()
    one.lose()
    other.call("createProducer", id="missed", **TRACK)
    assert [each["id"] for each in takeover.resumed_client(one).take("producerAdded")] == ["missed"]


def test_disconnected_participant_expires_after_a_takeover(takeover: Takeover) -> None:
    takeover.cause_failure()
    takeover.away[1].lose()
    takeover.settle()
    alice = takeover.resumed_client(takeover.away[0])
    alice.take()
    takeover.cluster.advance(36.0)  # where a machine was lost, clients may notice late
    assert takeover.away[1].peer in [each["peer"] for each in alice.take("peerLeft")]


def test_locks_roles_and_mutes_survive_a_takeover(takeover: Takeover) -> None:
    moderator, bob, _ = takeover.away
    takeover.promote(moderator)
    moderator.call("lockRoom", admit=["carol"])
    moderator.call("setRole", peer=bob.peer, role="observer")
    moderator.call("mute", target={"allExcept": []})
    people = takeover.fail_and_resume()
    roles = {each["peer"]: each["role"] for each in people[0].call("roomInfo")["peers"]}
    assert roles[bob.peer] == "observer"
    with pytest.raises(Refusal, match="room_locked"):
        takeover.enter(bob.node.name, "dave")
    carol = takeover.enter(bob.node.name, "carol")
    assert carol.call("createProducer", **TRACK)["paused"] is True


def test_room_lock_and_mute_set_by_an_operator_survive_a_takeover(takeover: Takeover) -> None:
    lock = RoomLock("closed", "we have begun", frozenset({"bob"}))
    takeover.cluster.nodes[takeover.owner].plane.administration.set_lock(takeover.room, lock, OPERATOR)
    mute_as(takeover.room, OPERATOR, MuteTarget(all_except=[]))  # of people who send nothing
    takeover.cluster.advance(0.1)
    people = takeover.fail_and_resume()
    assert takeover.room.lock == lock
    assert people[0].call("createProducer", **TRACK)["paused"] is True


@pytest.mark.parametrize("fault", KNOWN)
def test_speaker_with_a_long_hold_is_shown_without_interruption_through_a_room_takeover(fault: str) -> None:
    takeover = Takeover(fault)
    speaker, listener, _ = takeover.away
    for seconds in (5.0, 5.0, 0.1):
        speaker.call("audioLevel", level=0.5, holdMs=7000)
        takeover.cluster.advance(seconds)
    takeover.cause_failure()
    takeover.cluster.advance(5.0)
    assert [event["peers"] for event in listener.take("activeSpeakers")] == [[speaker.peer]]
    speaker.call("audioLevel", level=0, holdMs=0)
    assert [event["peers"] for event in listener.take("activeSpeakers")] == [[]]


@pytest.mark.parametrize("fault", KNOWN)
def test_latest_speaker_keeps_the_hold_and_then_expires_after_a_room_takeover(fault: str) -> None:
    takeover = Takeover(fault)
    first, second, listener = takeover.away
    first.call("heartbeat", t=0)  # enables the fast path
    first.call("audioLevel", level=0.5, holdMs=7000)
    second.call("audioLevel", level=0.2, holdMs=7000)
    first.call("audioLevel", level=0, holdMs=0)
    assert listener.take("activeSpeakers")[-1]["peers"] == [second.peer]
    takeover.cause_failure()
    takeover.cluster.advance(5.0)
    assert takeover.room.speakers.loudest == [second.peer]
    takeover.cluster.advance(5.0)
    assert [event["peers"] for event in listener.take("activeSpeakers")] == [[]]


@pytest.mark.parametrize("fault", KNOWN)
def test_speaker_who_does_not_resume_after_a_room_takeover_is_no_longer_shown(fault: str) -> None:
    takeover = Takeover(fault)
    speaker = takeover.enter(takeover.owner, "carol")
    speaker.call("audioLevel", level=0.5, holdMs=7000)
    takeover.cause_failure()
    takeover.cluster.advance(3.0)
    assert [event["peers"] for event in takeover.away[0].take("activeSpeakers")] == [[speaker.peer], []]


@pytest.mark.parametrize("fault", KNOWN)
def test_active_speaker_who_falls_silent_still_expires_after_a_room_takeover(fault: str) -> None:
    takeover = Takeover(fault)
    speaker, listener, _ = takeover.away
    speaker.call("audioLevel", level=0.5)
    takeover.cause_failure()
    takeover.settle()
    speaker.call("audioLevel", level=0.5)
    takeover.cluster.advance(5.0)
    assert [each["peers"] for each in listener.take("activeSpeakers")] == [[speaker.peer], []]


@pytest.mark.parametrize("fault", KNOWN)
def test_client_knocking_at_a_locked_room_stays_authenticated_through_a_takeover(fault: str) -> None:
    takeover = Takeover(fault)
    takeover.promote(takeover.away[0])
    takeover.away[0].call("lockRoom", mode="knock")
    guest = takeover.cluster.connect_at(takeover.away[0].node.name)
    with pytest.raises(Refusal, match="room_locked"):
        guest.join(token=takeover.cluster.token("guest"))
    takeover.cause_failure()
    takeover.settle()
    with pytest.raises(Refusal, match="room_locked"):
        guest.join()


REQUESTS: dict[str, tuple[str, dict[str, Any], str, str]] = {
    "kick": ("kickUser", {}, "kicked", "peerLeft"),
    "ban": ("kickUser", {"ban": {"scope": "room"}}, "banId", "peerLeft"),
    "lock": ("lockRoom", {"mode": "knock"}, "changed", "roomLocked"),
    "unlock": ("unlockRoom", {}, "changed", "roomUnlocked"),
    "update": ("updateRoom", {"attributes": {"topic": "news"}}, "changed", "roomUpdated"),
}
"""Method, parameters, what its result has that is true, and the event that others are told of it."""


@pytest.mark.parametrize("milliseconds", [0, 16, *for_soak(8, 24, 32)])
@pytest.mark.parametrize("fault", KNOWN)
@pytest.mark.parametrize("request_name", REQUESTS)
def test_moderation_request_racing_a_room_takeover_succeeds_and_is_announced_once(
    request_name: str, fault: str, milliseconds: int
) -> None:
    """Done again by the next owner, it would find nobody to kick, and another version of the room."""
    method, params, done, event = REQUESTS[request_name]
    takeover = Takeover(fault, DelayedCluster("a", "b", "c", "d"))
    moderator, guest, witness = takeover.away
    takeover.promote(moderator)
    takeover.room.decide({LOCK: RoomLock("closed")}, "", by="")
    takeover.cluster.advance(0.1)
    witness.take()
    if method == "kickUser":
        params = params | ({"identity": f"at {guest.node.name}"} if "ban" in params else {"peer": guest.peer})
    else:
        params = params | {"ifVersion": takeover.room.version}
    request = moderator.request(method, **params)
    takeover.cluster.advance(milliseconds / 1000)
    takeover.cause_failure()
    takeover.cluster.advance(1.0)
    assert moderator.result(request)[done]
    told = [each for each in witness.take(event) if each.get("peer", guest.peer) == guest.peer]
    assert len(told) == 1
    assert (guest.closed is not None) == (method == "kickUser")


@pytest.mark.parametrize("milliseconds", [0, 8, 16, 24, 32])
@pytest.mark.parametrize("fault", KNOWN)
def test_join_racing_a_takeover_succeeds_and_is_announced_once(fault: str, milliseconds: int) -> None:
    takeover = Takeover(fault, DelayedCluster("a", "b", "c"))
    home, guest = takeover.away
    late = takeover.cluster.connect_at(home.node.name)
    token = takeover.cluster.token("late")
    join = late.request("join", room="room", token=token, onDuplicate="reject", producers=[TRACK])
    takeover.cluster.advance(milliseconds / 1000)
    takeover.cause_failure()
    takeover.cluster.advance(1.0)
    reply = late.result(join)
    late._note(reply)
    assert "late" in takeover.room.peer_of
    assert [each["kind"] for each in reply["you"]["producers"]] == ["audio"]
    told = [each["event"] for each in guest.take("peerJoined", "peerLeft") if each["peer"] == late.peer]
    assert told == ["peerJoined"]


@pytest.mark.parametrize("milliseconds", [0, 10, 25])
def test_draining_two_room_owners_in_a_row_disconnects_no_client_of_other_nodes(milliseconds: int) -> None:
    takeover = Takeover("drained", DelayedCluster("a", "b", "c", "d"))
    takeover.cause_failure()
    while not any(node.plane.sessions.rooms for node in takeover.cluster.nodes.values()):
        takeover.cluster.advance(0.001)
    takeover.cluster.advance(milliseconds / 1000)
    second = takeover.cluster.owner()
    drain(takeover.cluster, second)
    takeover.cluster.advance(1.0)
    assert [each.closed for each in takeover.away if each.node.name != second] == [None, None]


def test_join_pending_at_the_media_node_completes_after_the_room_is_handed_over() -> None:
    takeover = Takeover("drained", MediaCluster("a", "b", "c"))
    for node in takeover.cluster.nodes.values():
        node.engine.seconds = 0.5
    late = takeover.cluster.connect_at(takeover.owner)
    offer = {"transport": "t", "direction": "send", "sdp": SDP, "generation": 1}
    request = late.request("join", room="room", token=takeover.cluster.token("late"), offer=offer)
    takeover.cause_failure()
    assert request not in late.replies
    takeover.cluster.advance(2.0)
    assert len(late.result(request)["peers"]) == 3
    assert takeover.cluster.owner() != takeover.owner


def test_transport_on_a_media_node_lost_with_the_owner_is_reported_as_failed() -> None:
    takeover = Takeover("killed", MediaCluster("a", "b"))
    bob = takeover.at_owner
    bob.call("sdpOffer", transport="send", direction="send", sdp=SDP, generation=1)
    bob.call("createProducer", id="words", transport="t", kind="data", source="data")
    *_, bob = takeover.fail_and_resume()
    assert bob.take("transportState") == [{"event": "transportState", "transport": "send", "state": "failed"}]


def enter_as_livekit_client(takeover: Takeover, node: str) -> ClusterClient:
    client = takeover.enter(node, "lena")
    takeover.room.part(DataClients).expect(takeover.room.participants[client.peer])
    takeover.cluster.advance(0.1)
    return client


@pytest.mark.parametrize("failures", [1, 2])
def test_livekit_client_gets_its_missed_events_once_after_any_takeover(takeover: Takeover, failures: int) -> None:
    lena, (speaker, guest, _) = enter_as_livekit_client(takeover, takeover.owner), takeover.away
    speaker.call("createProducer", id="known", **TRACK)
    lena.lose()
    speaker.call("createProducer", id="missed", **TRACK)
    guest.call("leave")
    for _ in range(failures):
        takeover.owner = takeover.cluster.owner()
        takeover.cluster.advance(1.0)
        takeover.cause_failure()
        takeover.settle()
    missed = takeover.resumed_client(lena).take("producerAdded", "peerLeft")
    assert [event.get("id", event["peer"]) for event in missed] == ["missed", guest.peer]


def test_livekit_client_that_has_seen_an_unreplicated_event_gets_no_replay() -> None:
    takeover = Takeover("lost with its machine")
    cluster, lena = takeover.cluster, enter_as_livekit_client(takeover, takeover.owner)
    cluster.partition([takeover.owner], cluster.others(takeover.owner))
    takeover.at_owner.call("createProducer", id="lost", **TRACK)
    assert lena.take("producerAdded")
    takeover.cause_failure()
    takeover.settle()
    assert cluster.connect_at(cluster.owner(), bearer=cluster.token("lena")).resume(lena)["missed"] == "snapshot"
