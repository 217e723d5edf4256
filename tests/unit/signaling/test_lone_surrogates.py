"""Lone UTF-16 surrogates, as left by truncating an emoji, are replaced with U+FFFD and the request succeeds."""

import json
from typing import Any

import jwt
import msgspec
import pytest

from harness.processes.settings import KEY_ID, SECRET
from harness.simulation.nodes import Cluster
from harness.simulation.plane import SDP, Client, Stage

HALF = "see you \ud83d"
WHOLE = "see you \ufffd"


def encoded(client: Client, message: Any) -> bytes:
    """As programs in JavaScript write it: JSON has an escape, MessagePack three bytes that are no UTF-8."""
    if not client.binary:
        return json.dumps(message).encode()
    marked = json.loads(json.dumps(message).replace(r"\ud83d", "\u2603"))
    return msgspec.msgpack.encode(marked).replace("\u2603".encode(), b"\xed\xa0\xbd")


def ask(client: Client, method: str, **params: Any) -> Any:
    request = {"jsonrpc": "2.0", "id": 77, "method": method, "params": params}
    client.receive(encoded(client, request))
    return client.result(77)


@pytest.mark.parametrize("binary", [False, True], ids=["json", "msgpack"])
def test_lone_surrogates_in_messages_names_and_attributes_are_replaced(stage: Stage, binary: bool) -> None:
    alice, bob = stage.enter("alice", binary=binary), stage.enter("bob", binary=not binary)
    ask(alice, "sendMessage", topic=HALF, data={HALF: [HALF, 1.5]})
    ask(alice, "updatePeer", name=HALF, attributes={"status": HALF, HALF: "x"})
    said, updated = bob.take("message", "peerUpdated")
    assert (said["topic"], said["data"]) == (WHOLE, {WHOLE: [WHOLE, 1.5]})
    assert (updated["name"], updated["attributes"]) == (WHOLE, {"status": WHOLE, WHOLE: "x"})
    guest = stage.connect(bearer=stage.token("carol"), binary=binary)
    assert ask(guest, "join", room="room", name=HALF)["you"]["name"] == WHOLE


@pytest.mark.parametrize("binary", [False, True], ids=["json", "msgpack"])
def test_lone_utf16_surrogate_in_an_offer_relayed_on_the_fast_path_is_replaced(stage: Stage, binary: bool) -> None:
    alice, bob = stage.enter("alice", binary=binary), stage.enter("bob", binary=binary)
    offer = {"transport": "call", "direction": "p2p", "to": bob.peer}
    ask(alice, "sdpOffer", **offer, generation=1, sdp=SDP)
    assert alice.fast_path is not None
    ask(alice, "sdpOffer", **offer, generation=2, sdp=f"{SDP}a={HALF}\r\n")
    ask(alice, "heartbeat", t=1, more=HALF)
    assert [each["sdp"] for each in bob.take("transportOffer")] == [SDP, f"{SDP}a={WHOLE}\r\n"]


def test_json_rpc_batch_with_lone_utf16_surrogates_is_answered_completely(alice: Client, bob: Client) -> None:
    said = {"jsonrpc": "2.0", "method": "sendMessage", "params": {"topic": "chat", "data": HALF}}
    alice.receive(json.dumps([said | {"id": 5}, said | {"id": 6}]).encode())
    assert "result" in alice.replies[5] and "result" in alice.replies[6]
    assert [each["data"] for each in bob.take("message")] == [WHOLE, WHOLE]


def test_token_claims_may_contain_lone_surrogates(stage: Stage) -> None:
    def token(**more: Any) -> str:
        now = int(stage.now) + 1_700_000_000
        claims = {"iss": KEY_ID, "sub": "eve", "exp": now + 60, "video": {"roomJoin": True}, **more}
        return jwt.PyJWS().encode(json.dumps(claims).encode(), SECRET, "HS256")

    for more, name in (({"name": HALF}, WHOLE), ({"nobody": {"reads": HALF}}, None)):
        you = stage.connect(bearer=token(**more)).join()["you"]
        assert (you["identity"], you.get("name")) == ("eve", name)
    assert stage.connect(bearer=token(sub=HALF)).join()["you"]["identity"] == WHOLE


def test_malformed_json_with_a_lone_surrogate_is_still_a_parse_error(alice: Client) -> None:
    alice.receive(rb'{"jsonrpc":"2.0","id":7,"method":"heartbeat","params":{"t":"\ud83d"')
    assert alice.replies[None]["error"]["data"]["reason"] == "parse_error"


def test_lone_surrogates_are_replaced_for_clients_at_another_node() -> None:
    cluster = Cluster("a", "b")
    alice, bob = cluster.connect_at("a"), cluster.connect_at("b")
    for client, name in ((alice, "alice"), (bob, "bob")):
        client.join(token=cluster.token(name), name=name)
    for client in (alice, bob):
        client.receive(encoded(client, {"jsonrpc": "2.0", "id": 77, "method": "updatePeer", "params": {"name": HALF}}))
        cluster.advance(0.1)
        assert client.result(77)["name"] == WHOLE
