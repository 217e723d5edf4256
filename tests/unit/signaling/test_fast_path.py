"""Which clients get a fast path, which messages it leaves to the slow path, and that it leaks no references."""

import gc
import weakref
from typing import Any

import pytest

from harness.simulation.plane import Client, Stage
from unit.signaling.test_peer_to_peer import offer


def trickle(sender: Client, receiver: Client) -> int:
    return sender.request("iceCandidate", transport="p2p", to=receiver.peer, generation=1, candidates=["c"])


def test_client_of_a_peer_to_peer_call_gets_a_native_fast_path_with_its_join(alice: Client) -> None:
    assert alice.fast_path is not None


def test_client_of_another_call_gets_a_native_fast_path_with_its_first_relayed_offer_or_heartbeat(stage: Stage) -> None:
    stage.plane.sessions.open_room("room", "node", None, 10.0)
    alice, bob, carol = map(stage.enter, ("alice", "bob", "carol"))
    offer(alice, bob)
    carol.call("heartbeat", t=0)
    assert [each.fast_path is not None for each in (alice, bob, carol)] == [True, False, True]


def answers(client: Client, **heartbeat: Any) -> bool:
    """Whether the fast path does it."""
    request = {"jsonrpc": "2.0", "id": "x", "method": "heartbeat", "params": heartbeat}
    assert client.fast_path is not None
    return client.fast_path.pass_on(client._codec.encode(request))


@pytest.mark.parametrize("binary", [False, True], ids=["JSON", "MessagePack"])
def test_native_fast_path_answers_a_heartbeat_that_acknowledges_no_new_events(stage: Stage, binary: bool) -> None:
    client = stage.enter("alice", binary=binary)
    client.call("heartbeat", t=0, seqSeen=client.seq)
    assert answers(client, t=7, rttMs=3, seqSeen=client.seq)
    reply = client.replies.pop("x")["result"]
    assert (reply["t"], reply["seq"], sorted(reply)) == (7, client.seq, ["seq", "serverTime", "t"])


def test_heartbeat_acknowledges_events_on_the_fast_path_and_leaves_it_if_failover_nodes_changed(
    stage: Stage, alice: Client, bob: Client
) -> None:
    alice.call("heartbeat", t=0)
    bob.call("updatePeer", name="Bob")
    assert answers(alice, t=7, seqSeen=alice.seq)
    assert stage.plane.sessions.rooms["room"].participants[alice.peer].session.seq_seen == alice.seq
    assert answers(alice, t=7), "it says nothing of what it has seen"
    stage.directory.others.append("wss://b.example/ws")
    assert not answers(alice, t=7), "it has to be told of the other node"


def test_fast_path_takes_only_audio_levels_that_cause_no_event_or_refusal(stage: Stage, alice: Client) -> None:
    def takes(level: float) -> bool:
        return alice.fast_path.pass_on(b'{"jsonrpc":"2.0","method":"audioLevel","params":{"level":%a}}' % level)

    alice.call("heartbeat", t=0)
    assert not takes(0.2)
    alice.call("audioLevel", level=0.2)
    assert (takes(0.21234567890123456), takes(0.9)) == (True, False)
    stage.plane.media_reports.speakers("room", [alice.peer])
    assert takes(0.9)
    stage.plane.admission.shedding = 1
    assert not takes(0.9)


@pytest.mark.parametrize("obstacle", ["detected", "shedding", "large room"])
def test_fast_path_starts_and_ends_ordinary_speech(stage: Stage, alice: Client, obstacle: str) -> None:
    def takes(params: bytes) -> bool:
        return alice.fast_path.pass_on(b'{"jsonrpc":"2.0","method":"audioLevel","params":{%s}}' % params)

    alice.call("heartbeat", t=0)
    seq, start = alice.seq, b'"level":0.2,"holdMs":7000'
    assert takes(start) and takes(start) and takes(b'"level":0,"holdMs":0')
    assert alice.seq == seq + 2
    if obstacle == "detected":
        stage.plane.media_reports.speakers("room", [alice.peer])
    elif obstacle == "shedding":
        stage.plane.admission.shedding = 1
    else:
        for number in range(16):
            stage.enter(f"guest-{number}")
    assert not takes(start)


def test_fast_path_accepts_a_heartbeat_notification_without_replying(alice: Client) -> None:
    alice.call("heartbeat", t=0)
    before = len(alice.raw)
    assert alice.fast_path.pass_on(b'{"jsonrpc":"2.0","method":"heartbeat","params":{"t":1}}')
    assert len(alice.raw) == before


def test_signaling_fast_path_leaks_no_reference_to_departed_clients_or_the_node() -> None:
    stage = Stage()
    alice, bob = stage.enter("alice"), stage.enter("bob")
    offer(alice, bob)
    trickle(alice, bob)
    gone, plane = weakref.ref(bob), weakref.ref(stage.plane)
    bob.call("leave")
    bob.lose()
    del bob
    gc.collect()
    assert gone() is None
    assert alice.fast_path is not None
    del stage, alice
    gc.collect()
    assert plane() is None
