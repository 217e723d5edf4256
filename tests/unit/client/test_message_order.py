"""Limits of the repetition of lost messages, and of the detection of late ones. `message-order.test.mjs` has the same cases."""

from __future__ import annotations

import json
from pathlib import Path
from typing import Any

import pytest

from palaver.client.codec import Codec, Encoding
from palaver.client.message_order import MAX_REPEATED, LateMessages, SentMessages
from palaver.rooms.participant import MAX_REPLIES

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
    repeated = [codec.decode(request)[0].params["repeats"]["at"] for request in sent.repeat_after(case["last"])]
    assert repeated == [*range(1, case["sent"] + 1)][case["sent"] - case["repeated"] :]


@pytest.mark.parametrize("case", CASES["receivers"], ids=lambda case: case["name"])
def test_receiver_marks_only_overtaken_messages(case: dict[str, Any]) -> None:
    late = LateMessages()
    for message in case["messages"]:
        late.correct(message.get("snapshot", ()))
        assert late.record({"identity": "ada", "id": "m", **message}, "snapshot" in message) == ("late" in message)


def test_node_recognizes_all_messages_that_a_client_may_repeat() -> None:
    assert MAX_REPEATED <= MAX_REPLIES
