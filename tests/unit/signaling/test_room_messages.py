"""Delivery and retention of `sendMessage`, and changes by `updatePeer` and `updateRoom`."""

from typing import Any

import msgspec
import pytest

from harness.processes.settings import node_settings
from harness.simulation.plane import Client, Refusal, Stage
from palaver.protocol.errors import ProtocolError
from palaver.protocol.methods.conversation import SendMessage
from palaver.signaling.administration import OPERATOR
from palaver.signaling.ports import SfuTransportId


def said(client: Client) -> list[Any]:
    """The data of the messages that a client was told."""
    return [each["params"]["data"] for each in client.events if each["method"] == "message"]


@pytest.fixture
def stage() -> Stage:
    return Stage(node_settings(limits={"kept_messages": 3, "kept_bytes": 4096, "log_events": 8}))


def test_send_message_reaches_every_participant_except_the_sender(stage: Stage) -> None:
    alice, bob, carol = (stage.enter(each, binary=each == "carol") for each in ("alice", "bob", "carol"))
    data = {"text": "hello\nthere", "n": [1, 2.5, None, True]}
    reply = alice.call("sendMessage", topic="chat", data=data)
    assert said(alice) == [] and said(bob) == said(carol) == [data]
    (event,) = (each["params"] for each in bob.events if each["method"] == "message")
    assert event | {"from": alice.peer, "topic": "chat", **reply} == event
    assert reply["at"] == int((stage.now + 1_700_000_000) * 1000)


def test_addressed_message_reaches_only_its_recipients(stage: Stage, alice: Client, bob: Client, carol: Client) -> None:
    boss = stage.enter("boss", role="moderator")
    alice.call("sendMessage", topic="chat", data="to bob", to=[bob.peer, "gone"])
    alice.call("sendMessage", topic="hands", data="please", to="moderators")
    assert (said(bob), said(carol), said(boss)) == (["to bob"], [], ["please"])
    with pytest.raises(Refusal, match="none of the recipients"):
        alice.call("sendMessage", topic="chat", data="x", to=["gone"])


@pytest.mark.parametrize("binary", [False, True])
def test_repetition_carries_the_first_time_unless_that_is_in_the_future(
    stage: Stage, bob: Client, binary: bool
) -> None:
    alice = stage.enter("alice", binary=binary)
    for at in (1000, 2**53):
        now = alice.call("sendMessage", topic="chat", data="again", repeats={"at": at})["at"]
    assert [(message["at"], message["firstAt"]) for message in bob.take("message")] == [(now, 1000), (now, now)]


def test_repetition_brings_no_deleted_message_back(stage: Stage, alice: Client, bob: Client) -> None:
    at = alice.call("sendMessage", topic="chat", data="spam")["at"]
    stage.enter("boss", role="moderator").call("deleteMessages", identity="alice")
    stage.advance(1.0)
    with pytest.raises(Refusal, match="has deleted"):
        alice.call("sendMessage", topic="chat", data="more spam", repeats={"at": at})
    assert said(bob) == ["spam"]


def test_message_with_a_repeated_id_is_delivered_once(stage: Stage, alice: Client, bob: Client) -> None:
    first = alice.call("sendMessage", topic="chat", data="once", id="m1")
    stage.advance(3.0)
    assert alice.call("sendMessage", topic="chat", data="once", id="m1") == first
    assert said(bob) == ["once"]


def test_retained_chat_message_keeps_the_name_of_a_sender_who_has_left(stage: Stage, bob: Client) -> None:
    eva = stage.connect()
    eva.join(token=stage.token("eva"), name="Eva")
    eva.call("sendMessage", topic="chat", data="bye", keep=True)
    eva.call("leave")
    reply = stage.connect().join(token=stage.token("carol"))
    assert [(each["identity"], each["name"]) for each in reply["messages"]] == [("eva", "Eva")]


def test_join_reply_has_the_retained_messages_within_limits(stage: Stage, alice: Client) -> None:
    for number in range(5):
        alice.call("sendMessage", topic="chat", data=number, keep=True)
        alice.call("sendMessage", topic="cursor", data=number, lossy=True)
    alice.call("sendMessage", topic="notes", data="n", keep=True)
    reply = stage.connect().join(token=stage.token("bob"))
    assert [(each["topic"], each["data"]) for each in reply["messages"]] == [
        ("chat", 2), ("chat", 3), ("chat", 4), ("notes", "n"),
    ]  # fmt: skip
    alice.call("sendMessage", topic="notes", data="x" * 3900, keep=True)
    reply = stage.connect().join(token=stage.token("carol"))
    assert [each["data"][:1] for each in reply["messages"]] == ["x"], "the oldest go first, of whatever topic"


def test_resume_delivers_missed_messages_without_duplicates(stage: Stage) -> None:
    alice, bob = stage.enter("alice"), stage.enter("bob")
    alice.call("sendMessage", topic="chat", data=0, keep=True)
    bob.lose()
    alice.call("sendMessage", topic="chat", data=1, keep=True)
    again = stage.connect(bearer=stage.token("bob"))
    reply = again.resume(bob)
    assert [each["params"]["data"] for each in reply["missed"]] == [1]
    assert "messages" not in reply
    again.lose()
    for number in range(9):  # more than the log keeps
        alice.call("sendMessage", topic="chat", data=number, keep=True)
    reply = stage.connect(bearer=stage.token("bob")).resume(again)
    assert reply["missed"] == "snapshot"
    assert [each["data"] for each in reply["messages"]] == [1, 2, 3, 4, 5, 6, 7, 8], "all that the log has"


@pytest.mark.parametrize(
    ("params", "reason"),
    [
        ({"data": "x" * 17_000}, "too_large"),
        ({"keep": True, "to": "moderators"}, "invalid_params"),
        ({"keep": True, "lossy": True}, "invalid_params"),
    ],
)
def test_refused_send_message_request_reaches_no_participant(
    alice: Client, bob: Client, params: dict[str, Any], reason: str
) -> None:
    with pytest.raises(Refusal, match=reason):
        alice.call("sendMessage", **{"topic": "chat", "data": "x"} | params)
    assert said(bob) == []


@pytest.mark.parametrize("data", [b"bytes", {1: "a number as key"}, [b"below"]])
def test_message_data_must_be_representable_as_json(stage: Stage, data: Any) -> None:
    speaker = stage.enter("speaker", binary=True)
    with pytest.raises(Refusal, match="not valid JSON"):
        speaker.call("sendMessage", topic="chat", data=data)


def test_lossy_messages_are_shed_for_a_slow_reader(alice: Client, bob: Client) -> None:
    bob.sheds = True
    alice.call("sendMessage", topic="cursor", data="lossy", lossy=True)
    alice.call("sendMessage", topic="chat", data="sure")
    assert said(bob) == ["sure"]


def by_data_channel(stage: Stage, speaker: Client, **params: Any) -> None:
    message = {"jsonrpc": "2.0", "method": "sendMessage", "params": {"topic": "cursor", "lossy": True} | params}
    handle = SfuTransportId("media", "room", speaker.peer, "t")
    stage.plane.media_reports.data(handle, "lossy", msgspec.json.encode(message), True)


def test_data_channel_messages_are_subject_to_grants_and_size_limits(stage: Stage) -> None:
    alice, bob = stage.enter("alice"), stage.enter("bob")
    observer = stage.enter("observer", role="observer")
    silent = stage.enter_with("silent", canPublishData=False)
    for refused in observer, silent:
        by_data_channel(stage, refused, data="refused")
    by_data_channel(stage, alice, data="x" * 17_000)
    by_data_channel(stage, alice, data="or be lossy", lossy=False)
    by_data_channel(stage, alice, data="allowed")
    assert said(bob) == ["allowed"]


def test_data_channel_messages_have_the_same_rate_limit_as_websocket_requests() -> None:
    stage = Stage(node_settings(limits={"requests_per_second": 10, "request_burst": 20}))
    alice, bob, carol = (stage.enter(each) for each in ("alice", "bob", "carol"))
    stage.advance(5.0)
    for number in range(50):
        by_data_channel(stage, alice, data=number)
        carol.request("sendMessage", topic="cursor", data=str(number), lossy=True)
    assert [str(each) for each in said(bob)[::2]] == said(bob)[1::2]
    assert 40 <= len(said(bob)) < 50


def test_update_peer_changes_own_name_and_attributes(stage: Stage) -> None:
    alice, bob = stage.enter("alice", attributes={"team": "red"}), stage.enter("bob")
    reply = alice.call("updatePeer", name="Alice", attributes={"hand": "raised"})
    assert reply == {"version": reply["version"], "name": "Alice", "attributes": {"team": "red", "hand": "raised"}}
    (told,) = bob.take("peerUpdated")
    assert (told["peer"], told["by"], told["name"]) == (alice.peer, alice.peer, "Alice")
    alice.call("updatePeer", attributes={"hand": None})
    assert bob.take()[0]["attributes"] == {"team": "red"}
    (shown,) = stage.connect().join(token=stage.token("bob"))["peers"]
    assert (shown["name"], shown["attributes"]) == ("Alice", {"team": "red"})


def test_participant_renamed_by_a_moderator_is_notified(moderator: Client, bob: Client) -> None:
    moderator.call("updatePeer", peer=bob.peer, name="Bob")
    (told,) = bob.take()
    assert (told["peer"], told["by"], told["name"]) == (bob.peer, moderator.peer, "Bob")


def test_update_room_changes_attributes_and_max_peers(stage: Stage, moderator: Client, bob: Client) -> None:
    first = moderator.call("updateRoom", attributes={"title": "Plenum"}, maxPeers=2)
    assert first["changed"]
    (told,) = bob.take()
    assert (told["attributes"], told["maxPeers"]) == ({"title": "Plenum"}, 2)
    assert bob.call("roomInfo")["room"]["maxPeers"] == 2
    with pytest.raises(Refusal, match="room_full"):
        stage.enter("carol")
    with pytest.raises(Refusal, match="conflict"):
        moderator.call("updateRoom", maxPeers=0, ifVersion=first["version"] - 1)
    moderator.call("updateRoom", maxPeers=0)
    stage.enter("carol")


def test_an_operator_cannot_retain_a_private_message(stage: Stage, alice: Client) -> None:
    room = stage.plane.sessions.rooms["room"]
    message = SendMessage("chat", "to alice", keep=True)
    with pytest.raises(ProtocolError, match="for all later participants"):
        stage.plane.administration.send_message(room, message, frozenset({alice.peer}), OPERATOR)
    assert not alice.take("message")
