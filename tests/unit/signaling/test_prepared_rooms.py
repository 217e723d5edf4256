"""Prepared rooms open with their stored settings, and only between their opening and end times."""

from typing import Any

import jwt
import msgspec
import pytest
from hypothesis import given
from hypothesis import strategies as st

from harness.processes.settings import SECRET
from harness.simulation.nodes import Cluster
from harness.simulation.plane import Refusal, Stage, make_plane
from palaver.admin.schemas import PrepareRoomBody, RoomBody
from palaver.protocol.close_codes import CloseCode
from palaver.protocol.errors import ProtocolError
from palaver.records.record_kinds import DAY
from palaver.signaling.administration import OPERATOR
from palaver.signaling.plane import SignalingPlane

WALL = 1_700_000_000


def prepare(plane: SignalingPlane, id: str = "room", **how: Any) -> None:
    plane.administration.prepared.prepare(msgspec.convert({"id": id, **how}, PrepareRoomBody))


def change(plane: SignalingPlane, **how: Any) -> Any:
    done = plane.administration.prepared.change("room", msgspec.convert(how, RoomBody))
    plane.sessions.deliver_all()
    return done


def test_first_join_opens_the_room_with_its_prepared_settings(stage: Stage) -> None:
    prepare(stage.plane, attributes={"title": "Plenum"}, maxPeers=2, lock={"mode": "knock", "admit": ["alice"]})
    with pytest.raises(Refusal, match="room_locked") as refused:
        stage.enter("bob")
    assert refused.value.data["mode"] == "knock"
    head = stage.connect().join(token=stage.token("alice"))["room"]
    assert (head["attributes"], head["maxPeers"], head["lock"]) == ({"title": "Plenum"}, 2, "knock")
    stage.enter("mona", role="moderator")
    with pytest.raises(Refusal, match="room_full"):
        stage.enter("otto", role="owner")


def test_moderator_changes_to_a_prepared_room_last_until_it_closes(stage: Stage) -> None:
    prepare(stage.plane, attributes={"title": "Plenum"}, lock={"mode": "closed"})
    mona = stage.enter("mona", role="moderator")
    mona.call("unlockRoom")
    mona.call("updateRoom", attributes={"title": "Lunch"}, maxPeers=5)
    assert stage.enter("bob").call("roomInfo")["room"]["attributes"] == {"title": "Lunch"}
    stage.plane.administration.close_room(stage.plane.sessions.rooms["room"], OPERATOR)
    with pytest.raises(Refusal, match="room_locked"):
        stage.enter("bob")
    head = stage.enter("mona", role="moderator").call("roomInfo")["room"]
    assert head["attributes"] == {"title": "Plenum"}
    assert "maxPeers" not in head


def test_prepared_room_admits_only_between_opens_at_and_ends_at_and_then_closes(stage: Stage) -> None:
    now = stage.now + WALL
    prepare(stage.plane, opensAt=now + 60, endsAt=now + 120)
    with pytest.raises(Refusal, match="room_not_open") as early:
        stage.enter("alice", role="owner")
    data = early.value.data
    assert (data["retry"], data["afterMs"], data["opensAt"]) == ("same", 60_000, now + 60)
    stage.advance(60)
    alice = stage.enter("alice")
    stage.advance(59)
    stage.enter("bob")
    assert alice.closed is None
    stage.advance(1)
    assert alice.closed == (CloseCode.ROOM_CLOSED, "the room has expired")
    with pytest.raises(Refusal, match="room_over") as late:
        stage.enter("carol")
    assert (late.value.data["retry"], late.value.data["endedAt"]) == ("never", now + 120)
    prepare(stage.plane, endsAt=now + 600)
    stage.enter("carol").call("leave")
    stage.advance(500)
    with pytest.raises(Refusal, match="room_over"):
        stage.enter("carol")
    assert stage.plane.administration.prepared.close("room", "") == 0
    stage.enter("carol")


def test_prepared_room_stays_closed_after_its_end_until_it_is_deleted(stage: Stage) -> None:
    prepare(stage.plane, endsAt=stage.now + WALL + 60, lock={"mode": "knock"})
    stage.advance(30 * DAY)
    stage.plane.register.sweep()
    for _ in ("running", "restarted"):
        with pytest.raises(Refusal, match="room_over"):
            stage.enter("mallory")
        stage.plane = make_plane(stage)
        stage.plane.register.sweep()
    expired = stage.plane.register.records("room")
    stage.plane.administration.prepared.close("room", "")
    stage.advance(30 * DAY)
    stage.plane.register.sweep()
    stage.plane.register.apply_replicated(expired)  # from a node that has missed the deletion
    stage.enter("alice")


def test_unreadable_record_of_an_expired_room_admits_nobody(stage: Stage, monkeypatch: pytest.MonkeyPatch) -> None:
    prepare(stage.plane, endsAt=stage.now + WALL + 60)
    stage.advance(120)
    stage.plane.register.sweep()
    monkeypatch.setattr(stage.ledger.entries, "read", lambda row: None)
    with pytest.raises(Refusal, match="unavailable"):
        stage.enter("mallory")
    prepare(stage.plane)
    stage.enter("alice")


def test_call_that_is_requested_through_the_node_does_not_become_peer_to_peer_without_a_media_node(
    stage: Stage,
) -> None:
    prepare(stage.plane, "prepared", call="node")
    assert stage.connect().join("prepared", token=stage.token("alice", room="prepared"))["room"]["call"] == "node"
    claims = jwt.decode(stage.token("bob"), options={"verify_signature": False}) | {"call": "node"}
    assert stage.connect().join("signed", token=jwt.encode(claims, SECRET, "HS256"))["room"]["call"] == "node"
    lost = {"ticket": "of-a-lost-room", "lastSeq": 0}
    assert (
        stage.connect().join("lost", token=stage.token("carol"), call="node", previous=lost)["room"]["call"] == "node"
    )
    assert stage.connect().join(token=stage.token("dave"))["room"]["call"] == "p2p"


def test_changed_end_time_of_a_prepared_room_applies_while_the_room_is_open(stage: Stage) -> None:
    now = stage.now + WALL
    prepare(stage.plane, endsAt=now + 60)
    alice = stage.enter("alice")
    assert change(stage.plane, endsAt=now + 600).changed
    stage.advance(599)
    assert alice.closed is None
    change(stage.plane, endsAt=None)
    stage.advance(10_000)
    assert alice.closed is None
    change(stage.plane, endsAt=stage.now + WALL + 5)
    stage.advance(5)
    assert alice.closed is not None


def test_empty_prepared_room_stays_open_for_its_empty_timeout(stage: Stage) -> None:
    prepare(stage.plane, emptyS=30)
    alice = stage.enter("alice")
    epoch = alice.call("roomInfo")["room"]["epoch"]
    alice.call("leave")
    stage.advance(29)
    again = stage.enter("alice")
    assert again.call("roomInfo")["room"]["epoch"] == epoch
    again.call("leave")
    stage.advance(30)
    assert stage.plane.sessions.rooms == {}


def test_changing_prepared_room_settings_keeps_other_changes_by_moderators_of_the_open_room(stage: Stage) -> None:
    prepare(stage.plane, attributes={"title": "Plenum", "floor": "1"}, maxPeers=9)
    mona = stage.enter("mona", role="moderator")
    mona.call("updateRoom", attributes={"title": "Lunch"})
    mona.call("lockRoom")
    mona.take()
    assert change(stage.plane, attributes={"floor": "2"}).changed
    (told,) = mona.take()
    assert (told["event"], told["by"]) == ("roomUpdated", "operator")
    assert (told["attributes"], told["maxPeers"]) == ({"title": "Lunch", "floor": "2"}, 9)
    assert stage.plane.sessions.rooms["room"].lock is not None
    assert change(stage.plane, attributes={"title": "Plenum"}).changed, "which it is in the plan, but not here"
    assert mona.call("roomInfo")["room"]["attributes"] == {"title": "Plenum", "floor": "2"}
    assert not change(stage.plane, attributes={"title": "Plenum"}, maxPeers=9).changed


def test_invalid_room_preparation_is_refused_with_the_reason(stage: Stage) -> None:
    plane, now = stage.plane, stage.now + WALL
    for how in ({"endsAt": now - 1}, {"opensAt": now + 9, "endsAt": now + 9}):
        with pytest.raises(ProtocolError, match="must close after it opens"):
            prepare(plane, **how)
    prepare(plane)
    with pytest.raises(ProtocolError, match="prepared already"):
        prepare(plane)
    with pytest.raises(ProtocolError, match="has changed meanwhile"):
        change(plane, ifVersion=1, maxPeers=2)
    with pytest.raises(ProtocolError, match="has not been opened yet"):
        plane.administration.find_room("room")
    assert plane.administration.prepared.close("room", "") == 0
    with pytest.raises(ProtocolError, match="no such room"):
        change(plane, maxPeers=2)
    stage.enter("alice")
    assert change(plane, maxPeers=2).changed
    with pytest.raises(ProtocolError, match="is not prepared"):
        change(plane, endsAt=now + 60)


plans = st.fixed_dictionaries(
    {"attributes": st.dictionaries(st.sampled_from("abc"), st.sampled_from(["x", "y"]) | st.none())},
    optional={"maxPeers": st.integers(0, 3), "lock": st.none() | st.just({"mode": "knock"})},
)


@given(st.lists(plans, max_size=6))
def test_changed_prepared_room_settings_affect_open_and_unopened_rooms_alike(changes: list[Any]) -> None:
    stage = Stage()
    for id in ("room", "other"):
        prepare(stage.plane, id, attributes={"a": "x"})
    stage.enter("mona", role="moderator")
    for each in changes:
        for id in ("room", "other"):
            stage.plane.administration.prepared.change(id, msgspec.convert(each, RoomBody))
    stage.enter("mona", "other", role="moderator")
    one, other = (stage.plane.sessions.rooms[id] for id in ("room", "other"))
    assert (one.attributes, one.max_peers, one.lock) == (other.attributes, other.max_peers, other.lock)


def test_prepared_room_keeps_its_state_and_end_time_after_a_takeover() -> None:
    cluster = Cluster("a", "b", "c")
    now = cluster.now + WALL
    prepare(cluster.nodes["a"].plane, attributes={"title": "Plenum"}, endsAt=now + 60)
    cluster.advance(0.1)
    mona = cluster.connect_at("b")
    assert mona.join(token=cluster.token("mona", role="moderator"))["room"]["attributes"] == {"title": "Plenum"}
    mona.call("updateRoom", attributes={"title": "Lunch"})
    cluster.advance(1.0)
    cluster.kill(cluster.owner())
    cluster.advance(3.0)
    bob = cluster.connect_at(cluster.others()[0])
    assert bob.join(token=cluster.token("bob"))["room"]["attributes"] == {"title": "Lunch"}
    cluster.advance(60)
    assert bob.closed == (CloseCode.ROOM_CLOSED, "the room has expired")
