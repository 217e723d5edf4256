"""Rooms that close with their node reopen with their rules, and admit the participants who return."""

import pytest

from harness.processes.settings import node_settings
from harness.simulation.nodes import Cluster
from harness.simulation.plane import Refusal, Stage, make_plane, save_rooms
from palaver.rooms.rule_values import PreparedRoomSettings
from palaver.rooms.standings import RETURN_SECONDS
from palaver.signaling.administration import OPERATOR
from unit.rooms.test_changed_grants import set_grants
from unit.signaling.test_prepared_rooms import change, prepare


def restart(stage: Stage) -> None:
    save_rooms(stage.plane)
    stage.plane = make_plane(stage)


def lock_with(stage: Stage, *identities: str) -> None:
    for identity in identities:
        stage.enter(identity)
    stage.enter("mona", role="moderator").call("lockRoom", message="private")


def assert_locked_out(stage: Stage, identity: str) -> None:
    with pytest.raises(Refusal, match="room_locked"):
        stage.enter(identity)


def test_lock_admits_returning_participants_and_no_stranger_over_two_restarts(stage: Stage) -> None:
    lock_with(stage, "alice", "bob")
    for identity in ("alice", "bob"):
        restart(stage)
        assert_locked_out(stage, "eve")
        assert not stage.plane.sessions.rooms
        assert stage.enter(identity).call("roomInfo")["room"]["locked"]
        assert_locked_out(stage, "eve")


def test_participant_who_is_kicked_after_returning_stays_out(stage: Stage) -> None:
    lock_with(stage, "alice")
    restart(stage)
    stage.enter("mona", role="moderator").call("kickUser", peer=stage.enter("alice").peer)
    assert_locked_out(stage, "alice")


def test_limits_mutes_demotions_and_withdrawn_grants_apply_from_the_first_join(stage: Stage) -> None:
    token = stage.token("bob", role="moderator")
    otto, bob = stage.enter("otto", role="owner"), stage.enter("bob", role="moderator")
    otto.call("updateRoom", attributes={"title": "Plenum"}, maxPeers=2)
    otto.call("setRole", peer=bob.peer, role="participant")
    otto.call("mute", target={"peer": bob.peer})
    set_grants(stage.plane, bob, can_subscribe=False)
    restart(stage)
    joined = stage.connect().join(token=token)
    assert (joined["you"]["role"], joined["you"]["grants"]["canSubscribe"]) == ("participant", False)
    assert (joined["room"]["attributes"], joined["room"]["maxPeers"]) == ({"title": "Plenum"}, 2)
    assert "microphone" in stage.connect().join(token=stage.token("otto"))["peers"][0]["muted"]


def test_closed_chat_stays_closed_after_a_restart(stage: Stage) -> None:
    stage.enter("otto", role="owner").call("updateRoom", chat="moderators")
    restart(stage)
    assert stage.enter("alice").call("roomInfo")["room"]["chat"] == "moderators"


def test_rules_last_until_everybody_has_returned_and_left(stage: Stage) -> None:
    lock_with(stage, "alice")
    restart(stage)
    stage.enter("alice").call("leave")
    assert_locked_out(stage, "eve")
    stage.enter("mona").call("leave")
    stage.enter("eve")


def test_participant_who_returns_too_late_is_locked_out(stage: Stage) -> None:
    lock_with(stage, "alice", "bob")
    restart(stage)
    stage.enter("alice")
    stage.advance(RETURN_SECONDS + 1)
    assert_locked_out(stage, "bob")


@pytest.mark.parametrize("has_reopened", [False, True])
def test_closing_a_room_deletes_its_saved_rules(stage: Stage, has_reopened: bool) -> None:
    lock_with(stage, "alice")
    restart(stage)
    if has_reopened:
        stage.enter("alice")
    stage.plane.prepared.close("room", "")
    stage.enter("eve")


def test_lock_survives_a_drain_that_is_longer_than_the_grace_period(stage: Stage) -> None:
    alice, bob, mona = stage.enter("alice"), stage.enter("bob"), stage.enter("mona", role="moderator")
    mona.call("lockRoom")
    stage.plane.sessions.capacity.is_draining = True
    mona.call("kickUser", peer=bob.peer)
    alice.lose()
    mona.lose()
    stage.advance(60)
    assert not stage.plane.sessions.rooms
    restart(stage)
    stage.advance(RETURN_SECONDS)
    assert_locked_out(stage, "bob")
    stage.enter("alice")


def test_changes_to_a_prepared_room_apply_on_top_of_its_saved_rules(stage: Stage) -> None:
    prepare(stage.plane, maxPeers=5)
    lock_with(stage, "alice")
    restart(stage)
    change(stage.plane, maxPeers=9)
    room = stage.enter("alice").call("roomInfo")["room"]
    assert (room["locked"], room["maxPeers"]) == (True, 9)


def test_operator_lifts_the_lock_of_a_saved_room_and_keeps_its_other_rules(stage: Stage) -> None:
    prepare(stage.plane, attributes={"planned": "yes"})
    lock_with(stage, "alice")
    stage.enter("otto", role="owner").call("updateRoom", attributes={"title": "Plenum", "planned": None})
    restart(stage)
    change(stage.plane, lock=None)
    assert stage.enter("eve").call("roomInfo")["room"]["attributes"] == {"title": "Plenum"}


def test_room_that_waits_for_its_first_participant_keeps_its_attributes_and_takes_new_ones(stage: Stage) -> None:
    stage.plane.prepared.open("room", PreparedRoomSettings({"a": "1"}), 60)
    restart(stage)
    assert stage.plane.prepared.open("room", PreparedRoomSettings({"b": "2"}), 60).attributes == {"a": "1", "b": "2"}


def test_saved_rooms_do_not_count_towards_the_limit_of_prepared_rooms() -> None:
    stage = Stage(node_settings(limits={"prepared": 1}))
    lock_with(stage)
    restart(stage)
    prepare(stage.plane, "other")


def test_other_nodes_reopen_a_saved_room_and_admit_its_participants_after_a_takeover() -> None:
    cluster = Cluster("a")
    lock_with(cluster, "alice", "bob")
    save_rooms(cluster.plane)
    cluster.kill("a")
    for name in "abc":
        cluster.start(name)
    cluster.advance(2)
    cluster.kill("a")
    cluster.enter_at("b", "alice")
    cluster.advance(1)
    cluster.kill(cluster.owner())
    cluster.advance(1)
    cluster.enter_at(cluster.owner(), "bob")
    with pytest.raises(Refusal, match="room_locked"):
        cluster.enter_at(cluster.owner(), "eve")


@pytest.mark.parametrize("scope", ["room", ""])
@pytest.mark.parametrize("is_crash", [False, True])
def test_ban_before_the_room_reopens_ends_promotions_and_admissions(stage: Stage, scope: str, is_crash: bool) -> None:
    otto, paul = stage.enter("otto", role="owner"), stage.enter("paul")
    for identity in "alice", "bob":
        stage.enter(identity)
    otto.call("setRole", peer=paul.peer, role="moderator")
    otto.call("lockRoom", admit=["lisa"])
    stage.advance(1)
    if not is_crash:
        save_rooms(stage.plane)
    stage.plane = make_plane(stage)
    for identity in "paul", "alice", "lisa":
        stage.plane.administration.ban(identity, scope, 1, "", OPERATOR)
        stage.advance(2)
        assert_locked_out(stage, identity)
    stage.enter("bob")


def test_prepared_values_that_the_operator_sets_again_replace_saved_ones(stage: Stage) -> None:
    prepare(stage.plane, attributes={"title": "Plenum"}, maxPeers=10)
    stage.enter("otto", role="owner").call("updateRoom", attributes={"title": "Party", "theme": "dark"}, maxPeers=20)
    restart(stage)
    change(stage.plane, attributes={"title": "Plenum"}, maxPeers=10)
    room = stage.connect().join(token=stage.token("alice"))["room"]
    assert (room["attributes"], room["maxPeers"]) == ({"title": "Plenum", "theme": "dark"}, 10)
