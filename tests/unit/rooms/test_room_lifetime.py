"""Room lifetime: the empty timeout, the maximum duration, and epochs."""

from __future__ import annotations

import pytest

from harness.processes.settings import node_settings
from harness.simulation.plane import Client, Refusal, Stage


def test_empty_room_keeps_its_lock_and_epoch_until_its_empty_timeout() -> None:
    stage = Stage(node_settings(rooms={"empty_seconds": 30.0}))
    owner = stage.enter("olivia", role="owner")
    owner.call("lockRoom")
    seq, epoch = owner.seq, owner.call("debugPing")["epoch"]
    owner.call("leave")
    stage.advance(29)
    with pytest.raises(Refusal, match="room_locked"):
        stage.enter("bob")
    again = stage.enter("olivia", role="owner")
    assert again.seq > seq
    assert again.call("debugPing")["epoch"] == epoch
    stage.advance(100)
    assert stage.plane.sessions.rooms.keys() == {"room"}


def test_empty_room_closes_after_empty_seconds() -> None:
    stage = Stage(node_settings(rooms={"empty_seconds": 30.0}))
    stage.enter("alice").call("leave")
    stage.advance(31)
    assert stage.plane.sessions.rooms == {}
    assert stage.enter("alice").seq == 1


def test_room_closes_for_all_participants_after_max_seconds() -> None:
    stage = Stage(node_settings(rooms={"max_seconds": 60.0}))
    alice, bob = stage.enter("alice"), stage.enter("bob")
    bob.lose()
    stage.advance(5)
    alice.take()
    stage.advance(56)
    assert alice.closed == (4506, "the room has expired")
    assert alice.take("peerLeft") == [{"event": "peerLeft", "peer": bob.peer, "reason": "timeout", "identity": "bob"}]
    assert stage.plane.sessions.rooms == {}
    assert stage.plane.sessions.sessions == {}
    stage.advance(100)


def test_replacing_the_only_participant_keeps_the_room(stage: Stage, owner: Client) -> None:
    owner.call("lockRoom")
    again = stage.enter("olivia", role="owner")
    assert again.call("roomInfo")["room"]["locked"] is True
    assert again.seq > owner.seq


def test_reopened_room_has_a_higher_epoch(stage: Stage) -> None:
    seen = []
    for _ in range(3):
        alice = stage.connect()
        reply = alice.join(token=stage.token("alice"))
        seen.append(reply["room"]["epoch"])
        assert alice.seq == 1
        assert alice.call("debugPing")["epoch"] == reply["room"]["epoch"]
        alice.call("leave")
        stage.enter("bob", room="another").call("leave")
    assert seen == sorted(set(seen))
