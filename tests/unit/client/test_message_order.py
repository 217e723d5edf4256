"""Limits of the repetition of lost messages, and of the detection of late ones. `message-order.test.mjs` has the same cases."""

import json
from pathlib import Path
from typing import Any

import pytest

from palaver.client import Client, RequestRefused
from palaver.client.codec import Codec, Encoding
from palaver.client.message_order import MAX_REPEATED, LateMessages, SentMessages
from palaver.rooms.participant import MAX_REPLIES

from .conftest import NoWait, ScriptedNode

CASES = json.loads(Path(__file__).with_name("message-order.json").read_text("utf-8"))


@pytest.mark.parametrize("encoding", ["json", "msgpack"])
@pytest.mark.parametrize("case", CASES["senders"], ids=lambda case: case["name"])
def test_sender_repeats_the_messages_that_the_room_lacks(case: dict[str, Any], encoding: Encoding) -> None:
    sent = SentMessages(codec := Codec(encoding))
    for number in range(1, case["sent"] + 1):
        params = {"id": f"m{number}", "lossy": number == case.get("lossy")}
        sent.add(codec.request(number, "sendMessage", params), {"id": params["id"], "at": number})
        if number == case.get("deleted"):
            sent.withdraw()
    repeated = [params["repeats"]["at"] for params in sent.repeat_after(case["last"])]
    assert repeated == [*range(1, case["sent"] + 1)][case["sent"] - case["repeated"] :]


@pytest.mark.parametrize("case", CASES["receivers"], ids=lambda case: case["name"])
def test_receiver_marks_only_overtaken_messages(case: dict[str, Any]) -> None:
    late = LateMessages()
    for message in case["messages"]:
        late.correct(message.get("snapshot", ()))
        assert late.record({"identity": "ada", "id": "m", **message}, "snapshot" in message) == ("late" in message)


def test_node_recognizes_all_messages_that_a_client_may_repeat() -> None:
    assert MAX_REPEATED <= MAX_REPLIES


async def test_message_that_a_closed_chat_lacks_is_repeated_once_more_when_the_chat_opens(node: ScriptedNode) -> None:
    node.answers["sendMessage"] = lambda params: {"id": params["id"], "at": 7}
    async with Client(node.url, "token", chance=NoWait()) as client:
        await client.join("r")
        await client.say("hello")
        you, room = node.join()["you"] | {"lastMessage": ""}, node.join()["room"] | {"chat": "moderators"}
        node.answers["join"] = lambda params: node.join(resumed=True, missed="snapshot", you=you, room=room)
        node.sockets[0].cut()
        socket, counts = await node.socket(1), []
        for seq, chat in enumerate(["moderators", "participants", "participants"], 11):
            socket.event("roomUpdated", seq, attributes={}, chat=chat)
            await client.call("echo")  # the client has the event
            await client.call("echo")  # the node has the client's reaction
            counts.append(socket.methods().count("sendMessage"))
    assert counts == [1, 2, 2]


async def test_messages_of_a_locked_room_are_not_repeated_in_an_unlocked_one_with_a_stranger(
    node: ScriptedNode,
) -> None:
    node.answers["sendMessage"] = lambda params: {"id": params["id"], "at": 7} if params["data"] == "answered" else None
    node.answers["join"] = lambda params: node.join(room=node.join()["room"] | {"locked": True})
    async with node.client() as client:
        await client.join("r")
        id, withheld = await client.say("answered"), []
        client.on("messagesWithheld", lambda event: withheld.extend(event["ids"]))
        you, peers = node.join()["you"] | {"lastMessage": ""}, [{"peer": "p", "identity": "eve", "role": "participant"}]
        node.answers["join"] = lambda params: node.join(resumed=True, missed="snapshot", you=you, peers=peers)
        node.sockets[0].cut()
        with pytest.raises(RequestRefused, match="lost its lock"):
            await client.say("unanswered")
        await client.call("echo")
        assert (withheld, node.sockets[1].methods()) == ([id], ["join", "echo"])
