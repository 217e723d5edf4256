"""Invalid requests are refused without closing the connection or changing state (protocol § 1 and § 3)."""

import asyncio
import json
from typing import Any

import msgspec
import pytest

from harness.simulation.plane import SDP, Client, Refusal, Stage
from harness.simulation.slow_media import SlowMedia


def send(client: Client, text: str | bytes) -> Any:
    """Sends raw text and returns the last reply."""
    before = len(client.raw)
    client.receive(text.encode() if isinstance(text, str) else text)
    assert len(client.raw) > before, "every refused message with or without an id is answered"
    return json.loads(client.raw[-1])


@pytest.mark.parametrize(
    "text",
    ["", "{", "nonsense", '{"jsonrpc":"2.0","id":1,"method":"heartbeat"}x', "\ufeff{}", '{"a":NaN}', "[" * 100_000],
)
def test_invalid_json_is_a_parse_error(stage: Stage, text: str) -> None:
    reply = send(stage.enter("alice"), text)
    assert reply["id"] is None
    assert reply["error"]["code"] == -32700


@pytest.mark.parametrize(
    ("text", "id"),
    [
        ("null", None),
        ("3", None),
        ("{}", None),
        ('{"id":1,"method":"heartbeat"}', 1),
        ('{"jsonrpc":"1.0","id":1,"method":"heartbeat"}', 1),
        ('{"jsonrpc":"2.0","id":"x","method":5}', "x"),
        ('{"jsonrpc":"2.0","id":1}', 1),
        ("[]", None),
        ("[" + ",".join(["1"] * 33) + "]", None),
        *(
            (f'{{"jsonrpc":"2.0","id":{no_id},"method":"heartbeat"}}', None)
            for no_id in ("-1", "1.0", "1.5", str(2**64), "1" + "0" * 30, "9" * 5000, "{}", f'"{"x" * 65}"')
        ),
    ],
)
def test_json_that_is_not_a_request_is_an_invalid_request_error(stage: Stage, text: str, id: int | str | None) -> None:
    reply = send(stage.enter("alice"), text)
    assert reply["id"] == id
    assert reply["error"]["code"] == -32600


@pytest.mark.parametrize(
    ("params", "path"),
    [
        ("{}", "$"),
        ('{"t":"x"}', "$.t"),
        ('{"t":1,"rttMs":-1}', "$.rttMs"),
        ('{"t":1,"seqSeen":' + "9" * 4000 + "}", "$.seqSeen"),
        ('{"t":1e400}', "$.t"),
        ("[1]", "$"),
        ('{"t":1,"deep":' + "[" * 40 + "]" * 40 + "}", "$"),
    ],
)
def test_invalid_params_error_has_the_json_path_of_the_bad_field(alice: Client, params: str, path: str) -> None:
    reply = send(alice, '{"jsonrpc":"2.0","id":9,"method":"heartbeat","params":' + params + "}")
    assert reply["id"] == 9
    assert reply["error"]["code"] == -32602
    assert reply["error"]["data"]["path"] == path
    assert alice.call("heartbeat", t=1)["t"] == 1


def test_json_rpc_ignores_unknown_params_and_refuses_unknown_methods(alice: Client) -> None:
    assert alice.call("heartbeat", t=1, later="addition", __proto__={"x": 1})["t"] == 1
    with pytest.raises(Refusal, match="method_not_found") as refused:
        alice.call("selfDestruct")
    assert refused.value.code == -32601


@pytest.mark.parametrize(
    ("name", "good"),
    [
        ("../../etc/passwd", True),
        ("\N{PILE OF POO}", True),
        ("<b>x</b>", True),
        ("__proto__", True),
        ("é", True),
        ("e\N{COMBINING ACUTE ACCENT}", False),
        ("", False),
        ("x" * 129, False),
        ("x" * 10_000, False),
        ("a\nb", False),
        ("a\n", False),
        ("a\0b", False),
        ("a\x85b", False),
        ("a\u2028b", False),
    ],
)
def test_join_validates_the_room_name(stage: Stage, name: str, good: bool) -> None:
    client = stage.connect(bearer=stage.token("alice"))
    if good:
        assert client.join(name)["room"]["id"] == name
        return
    with pytest.raises(Refusal, match="invalid_params") as refused:
        client.call("join", room=name)
    assert refused.value.data["path"] == "$.room"
    assert stage.plane.sessions.rooms == {}


def test_json_rpc_notification_is_never_answered(alice: Client) -> None:
    alice.raw.clear()
    deep = "[" * 40 + "]" * 40
    for params in ('{"t":1}', '{"t":"x"}', '{"t":1,"deep":' + deep + "}"):
        alice.receive(f'{{"jsonrpc":"2.0","method":"heartbeat","params":{params}}}'.encode())
    alice.receive(b'{"jsonrpc":"2.0","method":"nonsense"}')
    assert alice.raw == []
    assert alice.call("heartbeat", t=1)["t"] == 1


def test_json_rpc_batch_gets_one_batch_of_replies_without_the_notifications(alice: Client) -> None:
    beat = {"jsonrpc": "2.0", "method": "heartbeat", "params": {"t": 1}}
    alice.receive(json.dumps([{**beat, "id": 1}, beat, {**beat, "id": "two"}, 7]).encode())
    replies = json.loads(alice.raw[-1])
    assert [reply["id"] for reply in replies] == [1, "two", None]
    before = len(alice.raw)
    alice.receive(json.dumps([beat, beat]).encode())
    assert len(alice.raw) == before


@pytest.mark.parametrize("in_batch", [False, True])
def test_reply_to_kick_user_is_sent_before_the_events_that_the_kick_causes(
    owner: Client, bob: Client, in_batch: bool
) -> None:
    bob.call("createProducer", id="mic", transport="t", kind="audio", source="microphone")
    owner.raw.clear(), bob.raw.clear()
    kick = {"jsonrpc": "2.0", "id": 1, "method": "kickUser", "params": {"peer": bob.peer}}
    beat = {"jsonrpc": "2.0", "id": 2, "method": "heartbeat", "params": {"t": 1, "seqSeen": owner.seq}}
    owner.receive(json.dumps([kick, beat] if in_batch else kick).encode())
    first, *told = [json.loads(each) for each in owner.raw]
    assert [each["id"] for each in (first if in_batch else [first])] == ([1, 2] if in_batch else [1])
    assert [each["method"] for each in told] == ["producerClosed", "peerLeft"]
    assert [json.loads(each)["method"] for each in bob.raw] == ["youKicked"]


def test_room_events_are_held_back_from_the_first_result_of_a_batch_until_it_is_answered() -> None:
    stage = Stage(media={"slow": SlowMedia()})
    alice, bob = stage.enter("alice"), stage.enter("bob")
    for generation in range(3):
        bob.call("sdpOffer", transport="p", direction="p2p", to=alice.peer, generation=generation, sdp=SDP)
    alice.raw.clear()
    offer = {"transport": "t", "direction": "send", "sdp": "v=0\r\n", "generation": 1}
    info = {"jsonrpc": "2.0", "id": 1, "method": "roomInfo"}
    alice.receive(json.dumps([info, {"jsonrpc": "2.0", "id": 2, "method": "sdpOffer", "params": offer}]).encode())
    stage.enter("carol")
    assert alice.raw == []
    asyncio.run(stage.spawned.pop())
    reply, joined = [json.loads(each) for each in alice.raw]
    assert reply[0]["id"] == 1
    assert joined["method"] == "peerJoined"


def test_request_that_reuses_a_json_rpc_id_is_answered_again(alice: Client) -> None:
    for _ in range(2):
        assert send(alice, '{"jsonrpc":"2.0","id":1,"method":"heartbeat","params":{"t":1}}')["id"] == 1


@pytest.mark.parametrize("binary", [False, True])
@pytest.mark.parametrize("id", [0, 2**53, 2**63 - 1, 2**63, 2**64 - 1])
def test_request_ids_of_64_bits_are_echoed(stage: Stage, id: int, binary: bool) -> None:
    client = stage.enter("alice", binary=binary)
    codec = msgspec.msgpack if binary else msgspec.json
    beat = {"jsonrpc": "2.0", "id": id, "method": "heartbeat", "params": {"t": 1}}
    client.receive(codec.encode(beat))
    assert client.replies.pop(id)["result"]["t"] == 1
    client.receive(codec.encode([beat, {**beat, "id": 1, "params": {"t": "x"}}]))
    assert client.replies.pop(id)["result"]["t"] == 1
    client.receive(codec.encode({**beat, "jsonrpc": "1.0"}))
    assert client.replies[id]["error"]["code"] == -32600


def test_messages_after_the_one_that_closes_the_connection_are_ignored(stage: Stage, alice: Client) -> None:
    alice.receive(*[b'{"jsonrpc":"2.0","id":7,"method":"nothing","params":{}}'] * 30)
    assert alice.closed is not None and alice.closed[0] == 4505
    assert sum(stage.plane.messages.errors.values()) == 10


def test_ten_invalid_requests_in_ten_seconds_close_the_socket_with_4505(stage: Stage, alice: Client) -> None:
    for number in range(9):
        send(alice, "{")
        stage.advance(1.0 if number < 8 else 0.0)
    assert alice.closed is None
    send(alice, "{")
    assert alice.closed == (4505, "too many errors")
    patient = stage.enter("bob")
    for _ in range(20):
        send(patient, "{")
        stage.advance(1.2)
    assert patient.closed is None


def test_lease_held_and_not_found_errors_do_not_count_towards_the_clients_error_limit(
    stage: Stage, alice: Client, bob: Client
) -> None:
    alice.call("claim", name="wheel")
    for _ in range(20):
        with pytest.raises(Refusal, match="held"):
            bob.call("claim", name="wheel")
        with pytest.raises(Refusal, match="not_found"):
            bob.call("sendMessage", topic="robot", data="go", to=["nobody"])
    assert bob.closed is None
    assert stage.plane.messages.errors == {"held": 20, "not_found": 20}


def test_oversized_sdp_and_too_many_ice_candidates_are_refused(alice: Client, bob: Client) -> None:
    sdp = "v=0\r\n" + "a=x\r\n" * 41_000
    with pytest.raises(Refusal, match="too_large"):
        alice.call("sdpOffer", transport="t", direction="p2p", to=bob.peer, sdp=sdp, generation=1)
    with pytest.raises(Refusal, match="invalid_params"):
        alice.call("iceCandidate", transport="t", generation=1, candidates=["candidate:x"] * 33)


def test_handler_exception_is_an_internal_error_with_a_log_reference(
    stage: Stage, alice: Client, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:

    def broken(*_: object) -> None:
        raise RuntimeError("a bug")

    monkeypatch.setitem(stage.plane.router._handlers, "updatePeer", broken)
    with pytest.raises(Refusal, match="internal") as refused:
        alice.call("updatePeer", name="Alice")
    assert refused.value.data["ref"] == caplog.records[-1].ref  # type: ignore[attr-defined]
    assert alice.call("roomInfo")["counts"]["peers"] == 1


def test_invalid_messagepack_gets_a_parse_or_invalid_request_error(stage: Stage) -> None:
    client = stage.enter("alice", binary=True)
    for garbage in (b"", b"\xc1", b"\xff\xff", b"\x81" * 5000, b"\x90"):
        before = len(client.raw)
        client.receive(garbage)
        reply = msgspec.msgpack.decode(client.raw[before])
        assert reply["error"]["code"] in (-32700, -32600)
        client._stage.advance(5)
