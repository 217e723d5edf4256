"""Session life: auth, join, leave, loss, resume (protocol § 2 and § 5)."""

from unittest.mock import ANY

import msgspec
import pytest

from harness.processes.settings import KEY_ID, SECRET, node_settings
from harness.simulation.plane import Client, Refusal, Stage
from palaver.auth.tokens import mint


def test_auth_reply_has_identity_grants_and_server_parameters(stage: Stage) -> None:
    client = stage.connect()
    reply = client.call("auth", token=stage.token("alice", role="owner", room="room"))
    assert reply["identity"] == "alice"
    assert reply["grants"]["room"] == "room"
    assert reply["server"] == {"node": "stage", "region": "local", "version": "test"}
    assert reply["pingMs"] == 10_000
    assert reply["graceMs"] == 10_000
    assert client.authenticated


def test_requests_without_a_token_are_refused_as_unauthenticated(stage: Stage) -> None:
    client = stage.connect()
    for method in ("roomInfo", "leave", "debugPing", "join"):
        with pytest.raises(Refusal, match="unauthenticated"):
            client.call(method, room="room")
    assert client.join(token=stage.token("alice"))["you"]["identity"] == "alice"


def test_second_auth_request_on_a_socket_is_refused_and_keeps_the_first_identity(stage: Stage) -> None:
    client = stage.connect()
    client.call("auth", token=stage.token("alice"))
    with pytest.raises(Refusal, match="wrong_state"):
        client.call("auth", token=stage.token("mallory"))
    client.join()
    with pytest.raises(Refusal, match="wrong_state"):
        client.call("auth", token=stage.token("mallory"))
    assert stage.plane.sessions.rooms["room"].peer_of.keys() == {"alice"}


def test_third_bad_token_closes_with_4501(stage: Stage) -> None:
    client = stage.connect()
    for _ in range(3):
        assert client.closed is None
        with pytest.raises(Refusal, match="token_invalid"):
            client.call("auth", token="no.token.atall")
    assert client.closed == (4501, "three bad tokens")


def test_a_bearer_token_authenticates_at_the_handshake(stage: Stage) -> None:
    client = stage.connect(bearer=stage.token("alice"))
    assert client.authenticated
    assert client.join()["you"]["identity"] == "alice"
    assert stage.connect(bearer="rubbish").closed == (
        4501,
        "the token is not a JWT: a JWT has three parts, separated by dots",
    )


def test_empty_name_at_join_keeps_the_name_from_the_token(stage: Stage) -> None:
    token = mint(KEY_ID, SECRET, identity="bob", name="Bob", now=stage.now + 1_700_000_000)
    assert stage.connect().join(token=token, name="")["you"]["name"] == "Bob"


def test_join_with_a_token_returns_a_snapshot_and_notifies_others(stage: Stage) -> None:
    alice = stage.enter("alice", role="owner")
    bob = stage.connect()
    reply = bob.join(token=stage.token("bob"), name="Bob", attributes={"team": "blue"})
    assert reply["you"]["identity"] == "bob"
    assert reply["peers"] == [{"peer": alice.peer, "identity": "alice", "role": "owner", "joinedAt": ANY}]
    assert reply["resumed"] is False
    assert alice.take() == [
        {
            "event": "peerJoined",
            "joinedAt": reply["you"]["joinedAt"],
            "peer": bob.peer,
            "identity": "bob",
            "role": "participant",
            "name": "Bob",
            "attributes": {"team": "blue"},
        }
    ]
    assert bob.take() == []


def test_repeated_join_of_the_same_room_keeps_the_session_and_emits_no_event(alice: Client, bob: Client) -> None:
    alice.take()
    again = bob.call("join", room="room")
    assert again["you"]["peer"] == bob.peer
    assert again["seq"] == bob.seq
    assert alice.take() == []
    with pytest.raises(Refusal, match="wrong_state"):
        bob.call("join", room="other")


def test_join_requires_room_join_and_a_matching_room_grant(stage: Stage) -> None:
    for need, grant in (("room", "another"), ("roomJoin", False)):
        with pytest.raises(Refusal) as refused:
            stage.connect().call("join", room="room", token=stage.token("alice", **{need: grant}))
        assert refused.value.data["need"] == need
    assert stage.plane.sessions.rooms == {}


def test_leave_closes_producers_first_and_then_the_socket(stage: Stage, alice: Client, bob: Client) -> None:
    bob.call("createProducer", id="mic", transport="t", kind="audio", source="microphone")
    alice.take()
    assert bob.call("leave") == {}
    assert bob.closed == (1000, "left")
    assert alice.take() == [
        {"event": "producerClosed", "id": "mic", "peer": bob.peer, "reason": "left"},
        {"event": "peerLeft", "peer": bob.peer, "reason": "left", "identity": "bob"},
    ]
    bob.lose()  # the socket's end says nothing new
    stage.advance(60)
    assert alice.take() == []


def test_resume_within_two_seconds_is_invisible_to_others(stage: Stage, alice: Client, bob: Client) -> None:
    alice.take()
    bob.lose()
    stage.advance(1.9)
    again = stage.connect(bearer=stage.token("bob"))
    reply = again.resume(bob)
    assert reply["resumed"] is True
    assert reply["missed"] == []
    stage.advance(60)
    assert alice.take() == []


def test_disconnect_is_announced_after_two_seconds_and_expires_after_the_grace_period(stage: Stage) -> None:
    alice, bob = stage.enter("alice"), stage.enter("bob")
    alice.take()
    bob.lose()
    stage.advance(1.99)
    assert alice.take() == []
    stage.advance(0.02)
    assert alice.take() == [{"event": "peerSuspended", "peer": bob.peer}]
    stage.advance(7.9)
    assert alice.take() == []
    stage.advance(0.2)
    assert alice.take() == [{"event": "peerLeft", "peer": bob.peer, "reason": "timeout", "identity": "bob"}]
    with pytest.raises(Refusal, match="not_found"):
        stage.connect(bearer=stage.token("bob")).resume(bob)


def test_close_code_1001_from_a_door_shortens_the_grace_period_to_three_seconds(stage: Stage) -> None:
    alice, bob = stage.enter("alice"), stage.enter("bob")
    alice.take()
    bob.lose(1001)
    stage.advance(2.9)
    assert alice.take() == [{"event": "peerSuspended", "peer": bob.peer}]
    stage.advance(0.2)
    assert alice.take() == [{"event": "peerLeft", "peer": bob.peer, "reason": "timeout", "identity": "bob"}]


def test_resume_replays_missed_events_in_order(stage: Stage, alice: Client, bob: Client) -> None:
    bob.take()
    bob.lose()
    alice.call("createProducer", id="cam", transport="t", kind="video", source="camera")
    alice.call("pauseProducer", id="cam")
    carol = stage.enter("carol")
    stage.advance(3)
    again = stage.connect(bearer=stage.token("bob"))
    reply = again.resume(bob)
    assert again.peer == bob.peer
    assert [each["event"] for each in again.take()] == ["producerAdded", "producerPaused", "peerJoined"]
    assert [each["id"] for each in reply["producers"]] == ["cam"]
    assert {"event": "peerResumed", "peer": bob.peer} in carol.take()
    alice.call("resumeProducer", id="cam")
    assert [each["event"] for each in again.take()] == ["producerResumed"]


def test_resume_returns_a_snapshot_if_the_event_log_has_dropped_missed_events() -> None:
    stage = Stage(node_settings(limits={"log_events": 4}))
    alice, bob = stage.enter("alice"), stage.enter("bob")
    bob.lose()
    for number in range(5):
        alice.call("createProducer", id=f"p{number}", transport="t", kind="video", source="camera")
    again = stage.connect(bearer=stage.token("bob"))
    reply = again.resume(bob)
    assert reply["missed"] == "snapshot"
    assert len(reply["producers"]) == 5
    alice.call("closeProducer", id="p0")
    assert [each["event"] for each in again.take()] == ["producerClosed"]


def test_event_log_drops_entries_older_than_log_seconds() -> None:
    stage = Stage(node_settings(limits={"log_seconds": 30}))
    alice = stage.enter("alice")
    log = stage.plane.sessions.rooms["room"].log
    stage.advance(29)
    alice.call("createProducer", id="cam", transport="t", kind="video", source="camera")
    last = log.seq
    stage.advance(30)
    entries = log.after(last - 1)
    assert entries is not None and [entry.kind.method for entry in entries] == ["producerAdded"]
    alice.call("pauseProducer", id="cam")
    stage.advance(2)
    assert log.after(last - 1) is None
    assert len(log) == 1
    stage.advance(60)
    assert len(log) == 0


def test_resume_ticket_works_once_and_only_for_its_identity(stage: Stage) -> None:
    stage.enter("alice")
    bob = stage.enter("bob")
    bob.lose()
    with pytest.raises(Refusal, match="not_found"):
        stage.connect(bearer=stage.token("mallory")).resume(bob)
    again = stage.connect(bearer=stage.token("bob"))
    again.resume(bob)
    again.call("heartbeat", t=0)
    with pytest.raises(Refusal, match="not_found"):
        stage.connect(bearer=stage.token("bob")).resume(bob)
    assert again.closed is None


def test_resume_ticket_stays_valid_until_the_client_has_the_next_one(stage: Stage, alice: Client, bob: Client) -> None:
    bob.lose()
    alice.call("createProducer", id="mic", transport="t", kind="audio", source="microphone")
    tickets = set()
    for _ in range(3):  # of which only the last reply arrives
        again = stage.connect(bearer=stage.token("bob"))
        assert [event["params"]["id"] for event in again.resume(bob)["missed"]] == ["mic"]
        tickets.add(again.ticket)
    assert tickets == {again.ticket}, "a repeated resume gets the same ticket"
    third = stage.connect(bearer=stage.token("bob"))
    third.resume(again)
    with pytest.raises(Refusal, match="not_found"):
        stage.connect(bearer=stage.token("bob")).resume(bob)
    assert third.closed is None


def test_request_batched_with_a_resume_does_not_invalidate_the_old_ticket(stage: Stage) -> None:
    bob = stage.enter("bob")
    bob.lose()
    again = stage.connect(bearer=stage.token("bob"))
    resume = {"room": "room", "resume": {"ticket": bob.ticket, "lastSeq": bob.seq}}
    batch = [
        {"jsonrpc": "2.0", "id": 1, "method": "join", "params": resume},
        {"jsonrpc": "2.0", "id": 2, "method": "heartbeat", "params": {"t": 0}},
    ]
    again.receive(msgspec.json.encode(batch))
    assert again.result(1)["resumed"]
    assert stage.connect(bearer=stage.token("bob")).resume(bob)["resumed"]


def test_client_displaced_by_a_late_older_resume_can_resume_again(stage: Stage) -> None:
    bob = stage.enter("bob")
    bob.lose()
    newer, older = (stage.connect(bearer=stage.token("bob")) for _ in range(2))
    newer.resume(bob)
    older.resume(bob)
    assert newer.closed == (4010, "resumed on another socket"), "it may come back"
    assert stage.connect(bearer=stage.token("bob")).resume(newer)["resumed"]
    assert older.closed == (4504, "resumed on another socket")


def test_resume_with_another_room_epoch_gets_a_snapshot_instead_of_missed_events(stage: Stage) -> None:
    alice, bob = stage.enter("alice"), stage.enter("bob")
    alice.call("createProducer", id="mic", transport="t", kind="audio", source="microphone")
    epoch = stage.plane.sessions.rooms["room"].log.epoch
    for named, is_told in ((epoch, True), (epoch - 1, False), (epoch + 1, False), (None, True)):
        resume = {"ticket": bob.ticket, "lastSeq": bob.seq, "epoch": named}
        reply = stage.connect(bearer=stage.token("bob")).join(resume=resume)
        assert (reply["missed"] != "snapshot") is is_told, named


def test_resume_while_the_old_socket_is_still_open_takes_the_session_over(stage: Stage, bob: Client) -> None:
    again = stage.connect(bearer=stage.token("bob"))
    again.resume(bob)
    assert bob.closed == (4504, "resumed on another socket")
    bob.lose()
    stage.advance(60)
    assert again.call("roomInfo")["counts"]["peers"] == 1


def test_disconnect_keeps_the_session_resumable_unless_keep_is_false(stage: Stage, alice: Client, bob: Client) -> None:
    alice.take()
    reply = bob.call("disconnect")
    assert reply["graceUntil"] == int((stage.now + 1_700_000_000 + 10) * 1000)
    assert bob.closed == (1000, "kept")
    bob.lose()
    stage.advance(5)
    stage.connect(bearer=stage.token("bob")).resume(bob)
    assert [each["event"] for each in alice.take()] == ["peerSuspended", "peerResumed"]
    carol = stage.enter("carol")
    alice.take()
    carol.call("disconnect", keep=False)
    assert [each["event"] for each in alice.take()] == ["peerLeft"]


def test_the_same_identity_replaces_its_earlier_session(stage: Stage, alice: Client, bob: Client) -> None:
    alice.take()
    other = stage.enter("bob")
    assert bob.closed == (4504, "the same identity joined again")
    assert alice.take() == [
        {"event": "peerLeft", "peer": bob.peer, "reason": "replaced", "identity": "bob"},
        {"event": "peerJoined", "peer": other.peer, "identity": "bob", "role": "participant", "joinedAt": ANY},
    ]
    bob.lose()
    assert other.call("roomInfo")["counts"]["peers"] == 2
    with pytest.raises(Refusal, match="conflict"):
        stage.connect().call("join", room="room", token=stage.token("bob"), onDuplicate="reject")


def test_participant_and_room_count_limits_are_exact_and_allow_replacing_a_session() -> None:
    stage = Stage(node_settings(limits={"room_participants": 2, "rooms": 1}))
    stage.enter("alice")
    stage.enter("bob")
    with pytest.raises(Refusal, match="room_full"):
        stage.enter("carol")
    stage.enter("bob")
    with pytest.raises(Refusal, match="limit"):
        stage.enter("dave", room="second")
    assert len(stage.plane.sessions.sessions) == 2


def test_heartbeat_returns_client_time_server_time_and_last_seq(stage: Stage, alice: Client) -> None:
    stage.enter("bob")
    assert alice.call("heartbeat", t=12.5) == {
        "t": 12.5,
        "serverTime": int((stage.now + 1_700_000_000) * 1000),
        "seq": alice.seq,
    }


def test_join_resume_and_heartbeat_list_failover_nodes(stage: Stage) -> None:
    bob = stage.connect(bearer=stage.token("bob"))
    assert "nodes" not in bob.join(), "there are none"
    stage.directory.others = [f"ws://node{number}/v1" for number in range(10)]
    first = stage.directory.others[:8]
    assert bob.call("heartbeat", t=0)["nodes"] == first
    stage.directory.others.reverse()
    assert "nodes" not in bob.call("heartbeat", t=0), "another order is no news"
    stage.directory.others = [*first, "ws://node8/v1"]
    assert bob.call("join", room="room")["nodes"] == first, "a join is told all"
    assert stage.connect(bearer=stage.token("bob")).resume(bob)["nodes"] == first
    alice = stage.connect(bearer=stage.token("alice"))
    assert alice.join()["nodes"] == first
    stage.directory.others = []
    assert alice.call("heartbeat", t=0)["nodes"] == []


def test_event_log_drops_events_acknowledged_by_all_participants(stage: Stage, alice: Client, bob: Client) -> None:
    for number in range(6):
        alice.call("createProducer", id=f"p{number}", transport="t", kind="video", source="camera")
    bob.call("heartbeat", t=0, seqSeen=bob.seq)
    log = stage.plane.sessions.rooms["room"].log
    assert log.seq == bob.seq > alice.seq, "of her own producers Alice is told nothing"
    assert len(log) == log.seq - 1, "Alice has not said yet what she has seen"
    alice.call("heartbeat", t=0, seqSeen=alice.seq)
    assert len(log) == 0


def test_event_log_keeps_events_that_a_disconnected_participant_missed(stage: Stage) -> None:
    alice, bob = stage.enter("alice"), stage.enter("bob")
    for number in range(3):
        alice.call("createProducer", id=f"p{number}", transport="t", kind="video", source="camera")
    bob.call("heartbeat", t=0, seqSeen=bob.seq)
    bob.lose()
    for number in range(3, 6):
        alice.call("createProducer", id=f"p{number}", transport="t", kind="video", source="camera")
    alice.call("heartbeat", t=0, seqSeen=alice.seq)
    back = stage.connect(bearer=stage.token("bob")).resume(bob)
    assert [missed["params"]["id"] for missed in back["missed"]] == ["p3", "p4", "p5"]


def test_resume_replays_missed_events_after_the_event_log_dropped_events_meant_for_others(stage: Stage) -> None:
    alice, bob = stage.enter("alice"), stage.enter("bob")
    for number in range(3):
        alice.call("createProducer", id=f"p{number}", transport="t", kind="video", source="camera")
    for client in (alice, bob):
        client.call("heartbeat", t=0, seqSeen=client.seq)
    alice.lose()
    bob.call("createProducer", id="q", transport="t", kind="audio", source="microphone")
    missed = stage.connect(bearer=stage.token("alice")).resume(alice)["missed"]
    assert [(event["params"]["prev"], event["params"]["id"]) for event in missed] == [(alice.seq, "q")]


def test_event_log_drops_events_once_the_only_participant_not_to_acknowledge_them_leaves(stage: Stage) -> None:
    alice, bob, carol = (stage.enter(name) for name in ("alice", "bob", "carol"))
    for number in range(3):
        alice.call("createProducer", id=f"p{number}", transport="t", kind="video", source="camera")
    for client in (alice, bob):
        client.call("heartbeat", t=0, seqSeen=client.seq)
    log = stage.plane.sessions.rooms["room"].log
    assert len(log) >= 3
    carol.call("leave")
    assert len(log) == 1, "that she left"


def test_room_info_describes_the_own_room_and_with_the_room_list_grant_other_rooms(stage: Stage, alice: Client) -> None:
    info = alice.call("roomInfo")
    assert info["counts"] == {"peers": 1, "producers": 0}
    assert alice.call("roomInfo", ifVersion=info["version"]) == {"unchanged": True}
    operator = stage.connect(bearer=stage.token("op", roomList=True))
    assert operator.call("roomInfo", room="room", fields=["peers"])["peers"][0]["identity"] == "alice"
    with pytest.raises(Refusal, match="not_found"):
        operator.call("roomInfo", room="nowhere")


def test_room_info_paginates_peers(stage: Stage) -> None:
    clients = [stage.enter(f"user{number}") for number in range(201)]
    first = clients[0].call("roomInfo", fields=["peers"])
    second = clients[0].call("roomInfo", fields=["peers"], cursor=first["cursor"])
    assert len(first["peers"]) == 200
    assert len(second["peers"]) == 1
    assert "cursor" not in second


def test_participant_who_joins_with_subscribe_none_gets_no_producer_events(stage: Stage, alice: Client) -> None:
    alice.call("createProducer", id="cam", transport="t", kind="video", source="camera")
    sender = stage.enter("sender", subscribe="none")
    alice.call("closeProducer", id="cam")
    stage.enter("carol")
    assert [each["event"] for each in sender.take()] == ["peerJoined"]


def test_messagepack_and_json_clients_share_a_room_and_can_switch_encoding_on_resume(stage: Stage) -> None:
    alice = stage.enter("alice", binary=True)
    bob = stage.enter("bob")
    assert alice.take()[0]["identity"] == "bob"
    bob.lose()
    again = stage.connect(bearer=stage.token("bob"), binary=True)
    alice.call("createProducer", id="cam", transport="t", kind="video", source="camera")
    again.resume(bob)
    assert [each["event"] for each in again.take()] == ["producerAdded"]


def test_room_info_version_changes_on_suspend_and_resume(stage: Stage, alice: Client, bob: Client) -> None:
    version = alice.call("roomInfo")["version"]
    assert alice.call("roomInfo", ifVersion=version) == {"unchanged": True}
    bob.lose()
    stage.advance(2)
    lost = alice.call("roomInfo", ifVersion=version)
    assert [each.get("suspended", False) for each in lost["peers"]] == [False, True]
    again = stage.connect(bearer=stage.token("bob"))
    again.resume(bob)
    back = alice.call("roomInfo", ifVersion=lost["version"])
    assert [each.get("suspended", False) for each in back["peers"]] == [False, False]


def test_reopened_room_has_a_higher_version_than_its_predecessor(stage: Stage, alice: Client) -> None:
    before = {alice.call("roomInfo")["version"]}
    for identity in ("bob", "carol"):
        stage.enter(identity).call("leave")
        before.add(alice.call("roomInfo")["version"])
    alice.call("leave")
    assert stage.enter("dave").call("roomInfo")["version"] > max(before)
