"""A refused join changes nothing, and bans and locks also apply to joins in progress."""

import asyncio
import json
from typing import Any

import pytest

from harness.simulation.plane import SDP, Client, Refusal, Stage
from harness.simulation.slow_media import SlowMedia
from palaver.records.bans import BanRecord


def test_token_revoked_after_auth_cannot_join_or_resume(stage: Stage) -> None:
    bob = stage.connect()
    bob.call("auth", token=stage.token("bob"))
    seated = stage.enter("carol")
    seated.lose()
    carol = stage.connect(bearer=stage.token("carol"))
    stage.advance(2)
    now = stage.plane.wall()
    # Only stored, as for sessions whose role is too high to be ended.
    stage.plane.writes.run(
        lambda: stage.plane.rulings.add(
            [BanRecord(name, "revoke", name, now, "olivia", before=now) for name in ("bob", "carol")]
        )
    )
    with pytest.raises(Refusal, match="token_revoked"):
        bob.call("join", room="room")
    with pytest.raises(Refusal, match="token_revoked"):
        carol.resume(seated)


@pytest.mark.parametrize(
    "producers",
    [
        [{"id": "new"}, {"id": "taken"}],
        [{"id": f"p{n}"} for n in range(21)],
        [{"id": "same"}, {"id": "same"}],
    ],
)
def test_join_with_invalid_producers_does_not_replace_the_existing_session(stage: Stage, producers: list[Any]) -> None:
    alice, bob = stage.enter("alice"), stage.enter("bob")
    track = {"transport": "t", "kind": "audio", "source": "microphone"}
    alice.call("createProducer", id="taken", **track)
    alice.take()
    again = stage.connect()
    with pytest.raises(Refusal):
        again.call("join", room="room", token=stage.token("bob"), producers=[{**track, **p} for p in producers])
    assert bob.closed is None
    assert alice.take() == []
    assert not again.authenticated
    with pytest.raises(Refusal, match="unauthenticated"):
        again.call("join", room="room")


def test_refused_join_changes_neither_the_identity_nor_the_grants_of_the_socket(stage: Stage) -> None:
    fresh = stage.connect()
    with pytest.raises(Refusal, match="forbidden"):
        fresh.call("join", room="other", token=stage.token("alice", room="room"))
    fresh.call("auth", token=stage.token("bob"))
    seated = stage.enter("carol")
    with pytest.raises(Refusal, match="wrong_state"):
        seated.call("join", room="elsewhere", token=stage.token("carol", canPublish=False))
    seated.call("createProducer", transport="t", kind="audio", source="microphone")


@pytest.mark.parametrize(
    ("method", "params", "reason"),
    [
        ("lockRoom", {}, "room_locked"),
        ("kickUser", {"identity": "bob", "ban": {"scope": "room"}}, "banned"),
    ],
)
def test_lock_or_ban_applies_to_a_join_in_progress(method: str, params: dict[str, Any], reason: str) -> None:
    media = SlowMedia()
    stage = Stage(media={"slow": media})
    owner = stage.enter("olivia", role="owner")
    bob = stage.connect(bearer=stage.token("bob"))
    request = bob.request("join", room="room", offer={"transport": "t", "sdp": "v=0\r\n"})
    (work,) = stage.spawned
    work.send(None)
    owner.call(method, **params)
    asyncio.run(work)
    with pytest.raises(Refusal, match=reason):
        bob.result(request)
    assert len(media.closed) == 1
    assert len(stage.plane.sessions.rooms["room"].participants) == 1


def test_resume_with_a_weaker_token_applies_its_grants(stage: Stage, alice: Client, bob: Client) -> None:
    bob.call("createProducer", id="mic", transport="t", kind="audio", source="microphone")
    alice.take()
    bob.lose()
    again = stage.connect(bearer=stage.token("bob", canPublish=False))
    assert again.resume(bob)["you"]["grants"]["canPublish"] is False
    assert [each["event"] for each in alice.take()] == ["peerRole", "producerClosed"]
    with pytest.raises(Refusal, match="forbidden"):
        again.call("createProducer", transport="t", kind="audio", source="microphone")


def test_events_replayed_on_resume_start_after_the_clients_join_and_link_to_its_last_seq(stage: Stage) -> None:
    """And has nothing from before the client's own join."""
    stage.enter("alice")
    stage.enter("gone").call("leave")
    bob = stage.enter("bob")
    bob.lose()
    stage.enter("carol")
    bob.seq = 1
    again = stage.connect(bearer=stage.token("bob"))
    assert [each["params"]["prev"] for each in again.resume(bob)["missed"]] == [1]


def test_join_with_attributes_above_the_total_size_limit_is_refused(stage: Stage) -> None:
    many = {f"key{n}": "x" * 4000 for n in range(5)}
    with pytest.raises(Refusal, match="too_large"):
        stage.connect(bearer=stage.token("alice")).call("join", room="room", attributes=many)


def test_room_events_are_held_back_until_the_json_rpc_batch_with_the_join_is_answered() -> None:
    stage = Stage(media={"slow": SlowMedia()})
    alice = stage.enter("alice")
    bob = stage.connect(bearer=stage.token("bob"))
    join = {"jsonrpc": "2.0", "id": 1, "method": "join", "params": {"room": "room"}}
    offer = {"transport": "t", "direction": "send", "sdp": "v=0\r\n", "generation": 1}
    batch = [join, {"jsonrpc": "2.0", "id": 2, "method": "sdpOffer", "params": offer}]
    bob.receive(json.dumps(batch).encode())
    bob.call("heartbeat", t=1)
    alice.call("createProducer", id="mic", transport="t", kind="audio", source="microphone")
    assert bob.events == []
    asyncio.run(stage.spawned.pop())
    assert [each["method"] for each in bob.events] == ["producerAdded"]


def test_socket_stays_authenticated_if_the_room_is_locked_for_knocking_during_its_join() -> None:
    stage = Stage(media={"slow": SlowMedia()})
    owner, bob = stage.enter("olivia", role="owner"), stage.connect()
    offer = {"transport": "t", "direction": "send", "sdp": SDP, "generation": 1}
    request = bob.request("join", room="room", token=stage.token("bob"), offer=offer)
    (work,) = stage.spawned
    work.send(None)
    owner.call("lockRoom", mode="knock")
    asyncio.run(work)
    with pytest.raises(Refusal, match="room_locked"):
        bob.result(request)
    owner.call("unlockRoom")
    assert len(bob.join()["peers"]) == 1
