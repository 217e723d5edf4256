"""Sender and receiver replace lone surrogates in the same way."""

import json

import msgspec
from hypothesis import example, given
from hypothesis import strategies as st

from palaver.base.text.surrogates import replace_surrogates
from palaver.client.codec import Codec
from palaver.native import replace_lone_surrogates

pieces = ["\ud83d", "\ude00", "😀", "\\", "ud83d", '"', "\n", "é", "\uffff"]
texts = st.lists(st.sampled_from(pieces)).map("".join)


@given(text=texts)
@example(text="\ud83d\ude00")
@example(text="\\\ud83d\\ude00")
def test_lone_surrogates_are_replaced_alike_in_json_and_in_text(text: str) -> None:
    sent = json.dumps({text: [text]}).encode()
    assert msgspec.json.decode(replace_lone_surrogates(sent, False)) == {
        replace_surrogates(text): [replace_surrogates(text)]
    }


@given(text=texts)
def test_the_client_codec_replaces_lone_surrogates_before_sending(text: str) -> None:
    for codec, library in ((Codec("json"), msgspec.json), (Codec("msgpack"), msgspec.msgpack)):
        sent = codec.request(1, "sendMessage", {"data": {text: [text, 1.5, None]}})
        assert replace_lone_surrogates(sent, codec.binary) is sent
        assert library.decode(sent)["params"] == {
            "data": {replace_surrogates(text): [replace_surrogates(text), 1.5, None]}
        }
