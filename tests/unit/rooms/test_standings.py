"""A participant who joins again keeps a promotion and an admission, unless a moderator or the application has ended them."""

import msgspec
import pytest

from harness.simulation.nodes import Cluster
from harness.simulation.plane import Client, Refusal, Stage
from palaver.cluster.rooms.replica.continuation import merge_copy
from palaver.cluster.rooms.replica.snapshot import Snapshot, take_snapshot
from palaver.rooms.standings import MAX_STANDINGS, RETURN_SECONDS
from palaver.signaling.administration import OPERATOR
from unit.records.test_saved_rooms import assert_locked_out, restart
from unit.rooms.test_changed_grants import set_grants


def promote_and_lock(stage: Stage, role: str = "presenter") -> tuple[Client, Client]:
    host, alice = stage.enter("host", role="owner"), stage.enter("alice", role="observer")
    host.call("setRole", peer=alice.peer, role=role)
    host.call("lockRoom")
    return host, alice


def role_at_join(stage: Stage, identity: str = "alice", role: str = "observer", **grants) -> str:
    return stage.connect().join(token=stage.token(identity, role, **grants))["you"]["role"]


def copy_of(stage: Stage) -> Snapshot:
    return msgspec.msgpack.decode(
        msgspec.msgpack.encode(take_snapshot(stage.plane.sessions.rooms["room"])), type=Snapshot
    )


@pytest.mark.parametrize("how", ["leave", "replace", "timeout", "restart", "leave and restart"])
def test_promoted_participant_returns_to_a_locked_room_with_the_role(stage: Stage, how: str) -> None:
    _, alice = promote_and_lock(stage)
    stage.advance(3 * RETURN_SECONDS)
    if "leave" in how:
        alice.call("leave")
    if how == "timeout":
        alice.lose()
        stage.advance(RETURN_SECONDS / 2)
    if "restart" in how:
        restart(stage)
    assert_locked_out(stage, "eve")
    assert [role_at_join(stage), role_at_join(stage)] == ["presenter"] * 2


def test_promotion_alone_survives_a_restart(stage: Stage) -> None:
    stage.enter("host", role="owner").call("setRole", peer=stage.enter("alice").peer, role="moderator")
    restart(stage)
    assert role_at_join(stage, role="participant") == "moderator"


def test_promotion_and_admission_expire(stage: Stage) -> None:
    host, alice = promote_and_lock(stage, "moderator")
    alice.call("leave")
    stage.advance(RETURN_SECONDS)
    assert_locked_out(stage, "alice")
    host.call("unlockRoom")
    assert [role_at_join(stage), role_at_join(stage)] == ["observer"] * 2


@pytest.mark.parametrize("how", ["kick", "ban", "revocation"])
def test_removal_ends_promotion_and_admission(stage: Stage, how: str) -> None:
    host, alice = promote_and_lock(stage, "moderator")
    if how == "kick":
        host.call("kickUser", peer=alice.peer)
    else:
        alice.call("leave")
    if how == "ban":
        stage.plane.administration.ban("alice", "", 1, "", OPERATOR)
    if how == "revocation":
        host.call("kickUser", identity="alice", revokeBefore=stage.plane.sessions.wall())
    stage.advance(2)
    assert_locked_out(stage, "alice")
    host.call("unlockRoom")
    assert role_at_join(stage) == "observer"


def test_demotion_ends_a_promotion(stage: Stage) -> None:
    host, alice = promote_and_lock(stage)
    host.call("setRole", peer=alice.peer, role="observer")
    alice.call("leave")
    assert role_at_join(stage) == "observer"


@pytest.mark.parametrize("is_refreshed", [False, True])
@pytest.mark.parametrize("fewer", [{"role": "observer"}, {"role": "participant", "canPublishSources": ["microphone"]}])
def test_token_with_fewer_rights_ends_a_promotion_for_older_tokens_too(stage: Stage, fewer, is_refreshed: bool) -> None:
    host, alice = stage.enter("host", role="owner"), stage.enter("alice")
    host.call("setRole", peer=alice.peer, role="moderator")
    if is_refreshed:
        alice.call("refreshToken", token=stage.token("alice", **fewer))
    else:
        assert role_at_join(stage, **fewer) == fewer["role"]
    assert role_at_join(stage, role="participant") == "participant"


def test_changed_grants_return_together_with_the_promotion(stage: Stage) -> None:
    token = stage.token("alice", "observer", canPublish=False)
    host, alice = stage.enter("host", role="owner"), stage.connect()
    alice.join(token=token)
    host.call("setRole", peer=alice.peer, role="presenter")
    set_grants(stage.plane, alice, can_publish=True, can_subscribe=False)
    alice.call("leave")
    you = stage.connect().join(token=token)["you"]
    assert (you["role"], you["grants"]["canPublish"], you["grants"]["canSubscribe"]) == ("presenter", True, False)


def test_lock_refuses_those_who_left_before_it_and_former_moderators(stage: Stage) -> None:
    host, alice = promote_and_lock(stage)
    alice.call("leave")
    host.call("unlockRoom")
    stage.enter("bob").call("leave")
    host.call("lockRoom")
    stage.enter("mona", role="moderator").call("leave")
    for identity in ("alice", "bob", "mona"):
        assert_locked_out(stage, identity)


def test_guest_returns_with_the_role_and_other_guests_of_the_invitation_get_nothing(stage: Stage) -> None:
    host, guest = stage.enter("host", role="owner"), stage.connect()
    code = host.call("createInvitation", role="observer")["code"]
    guest.join(token=f"{code}~first-guest")
    host.call("setRole", peer=guest.peer, role="presenter")
    assert stage.connect().join(token=f"{code}~other-guest")["you"]["role"] == "observer"
    host.call("lockRoom")
    guest.call("leave")
    with pytest.raises(Refusal, match="room_locked"):
        stage.connect().join(token=f"{code}~third-guest")
    assert stage.connect().join(token=f"{code}~first-guest")["you"]["role"] == "presenter"


def test_room_forgets_the_oldest_admissions_before_a_promotion(stage: Stage) -> None:
    crowd = [stage.enter(f"viewer{number}") for number in range(MAX_STANDINGS)]
    _, alice = promote_and_lock(stage)
    for client in (alice, *crowd):
        client.call("leave")
    assert len(stage.plane.sessions.rooms["room"].standings.by_identity) == MAX_STANDINGS
    assert_locked_out(stage, "viewer0")
    assert (role_at_join(stage, "viewer1"), role_at_join(stage)) == ("observer", "presenter")


def test_promotion_and_admission_survive_a_failover() -> None:
    cluster = Cluster("a", "b", "c")
    cluster.enter_at("a", "first")
    home = cluster.others()[0]
    host, alice = cluster.enter_at(home, "host", role="owner"), cluster.enter_at(home, "alice")
    host.call("setRole", peer=alice.peer, role="presenter")
    host.call("lockRoom")
    alice.call("leave")
    cluster.advance(1.0)
    cluster.kill(cluster.owner())
    cluster.advance(5.0)
    info = cluster.enter_at(cluster.owner(), "alice").call("roomInfo")
    roles = {peer["identity"]: peer["role"] for peer in info["peers"]}
    assert (roles["alice"], info["room"]["locked"]) == ("presenter", True)


def test_merge_adopts_the_standings_of_the_other_side(stage: Stage) -> None:
    other = Stage(stage.settings)
    promote_and_lock(other)[1].call("leave")
    stage.enter("bob", role="moderator")
    merge_copy(stage.plane, copy_of(other), 0.0)
    assert role_at_join(stage) == "presenter"


def test_kick_on_the_other_side_of_a_partition_wins(stage: Stage) -> None:
    _, alice = promote_and_lock(stage, "moderator")
    other = Stage(stage.settings)
    other_host = other.enter("otto", role="owner")
    merge_copy(other.plane, copy_of(stage), 0.0)
    other_host.call("kickUser", peer=alice.peer)
    remote = copy_of(other)
    alice.call("leave")
    merge_copy(stage.plane, remote, 0.0)
    assert_locked_out(stage, "alice")
