"""The scope of moderation comes from the token: a role assigned in a room applies only in that room."""

from typing import Any

import pytest

from harness.simulation.nodes import Cluster
from harness.simulation.plane import Client, Refusal, Stage
from palaver.protocol.types import Role
from palaver.rooms.rights import RANK

EPOCH = 1_700_000_000
ALL: dict[str, Any] = {"ban": {"scope": "all"}}


def made_owner(stage: Stage, role: Role = "participant", **grants: Any) -> Client:
    """Somebody whom the owner of the room has made one, too."""
    owner, friend = stage.enter("olivia", role="owner"), stage.enter_with("friend", role, **grants)
    owner.call("setRole", peer=friend.peer, role="owner")
    return friend


def refused(client: Client, method: str = "kickUser", **params: Any) -> tuple[str, str | None]:
    with pytest.raises(Refusal) as refusal:
        client.call(method, **params)
    return refusal.value.reason, refusal.value.data.get("need")


def test_participant_promoted_to_the_owner_role_cannot_ban_globally(stage: Stage) -> None:
    friend, victim = made_owner(stage), stage.enter("victim")
    for identity in ("victim", "stranger"):
        assert refused(friend, identity=identity, **ALL) == ("forbidden", "role")
        stage.enter(identity, room="unrelated")
    assert victim.closed is None
    assert len(stage.plane.rulings) == 0


def test_participant_promoted_to_the_owner_role_can_ban_lock_and_revoke_in_that_room(stage: Stage) -> None:
    friend, victim = made_owner(stage), stage.enter("victim")
    moderator, elsewhere = stage.enter("mo", role="moderator"), stage.enter("victim", room="unrelated")
    for identity in ("mo", "stranger"):
        friend.call("kickUser", identity=identity, ban={"scope": "room"})
    friend.call("lockRoom")
    assert moderator.closed is not None
    stage.advance(2)
    friend.call("kickUser", identity="victim", revokeBefore=stage.now + EPOCH)
    assert victim.closed is not None
    assert elsewhere.closed is None


def test_token_revocation_by_a_participant_promoted_to_owner_applies_only_to_that_room(stage: Stage) -> None:
    friend, old = made_owner(stage), stage.token("victim")
    bound = stage.token("victim", room="room")
    stage.advance(2)
    friend.call("kickUser", identity="victim", revokeBefore=stage.now + EPOCH)
    stage.connect().join("unrelated", token=old)
    for token in (old, bound):
        assert refused(stage.connect(), "join", room="room", token=token)[0] == "token_revoked"


def test_moderator_promoted_to_owner_bans_globally_only_as_a_moderator(stage: Stage) -> None:
    friend = made_owner(stage, role="moderator")
    for identity in ("victim", "mo"):
        stage.enter(identity, role="moderator" if identity == "mo" else "participant")
    assert refused(friend, identity="mo", **ALL) == ("forbidden", "role")
    assert refused(friend, identity="stranger", **ALL) == ("forbidden", "role")
    friend.call("kickUser", identity="victim", **ALL)
    assert refused(stage.connect(), "join", room="unrelated", token=stage.token("victim"))[0] == "banned"


@pytest.mark.parametrize("other", RANK)
@pytest.mark.parametrize("role", RANK)
def test_global_ban_or_revocation_needs_a_moderator_token_above_the_target(
    stage: Stage, role: Role, other: Role
) -> None:
    friend, victim = made_owner(stage, role=role), stage.enter("victim", role=other)
    stage.advance(2)
    may = RANK[role] >= RANK["moderator"] and RANK[role] > RANK[other]
    if not may:
        assert refused(friend, peer=victim.peer, **ALL) == ("forbidden", "role")
    if other != "owner":
        friend.call("kickUser", peer=victim.peer, revokeBefore=stage.now + EPOCH)
        assert [each.room for each in stage.plane.rulings.records()] == ["" if may else "room"]


def test_participant_demoted_from_owner_to_moderator_loses_the_owners_global_ban_rights(stage: Stage) -> None:
    owner, second = stage.enter("olivia", role="owner"), stage.enter("second", role="owner")
    second.call("setRole", peer=second.peer, role="moderator")
    assert refused(second, identity="stranger", **ALL) == ("forbidden", "role")
    assert refused(second, peer=owner.peer, **ALL) == ("forbidden", "role")


def test_room_ban_by_a_promoted_participant_does_not_enforce_an_older_global_ban_elsewhere(stage: Stage) -> None:
    """A moderator at another worker has banned their equal in another room, who stays there."""
    friend = made_owner(stage)
    victim = stage.enter("victim", room="unrelated", role="moderator")
    there = Stage()
    there.enter("victim")
    there.enter("mo", role="moderator").call("kickUser", identity="victim", **ALL)
    stage.plane.administration.apply_replicated(there.plane.rulings.records(), stage.now + EPOCH)
    assert victim.closed is None
    friend.call("kickUser", identity="victim", ban={"scope": "room"})
    assert victim.closed is None


@pytest.mark.parametrize("how", ["at once", "after a takeover", "after a resume", "with a renewed token"])
def test_role_promotion_stays_limited_to_its_room_after_failover_resume_or_token_renewal(how: str) -> None:
    cluster = Cluster("a", "b", "c")
    owner, friend = cluster.enter_at("a", "olivia", role="owner"), cluster.enter_at("b", "friend")
    owner.call("setRole", peer=friend.peer, role="owner")
    if how == "after a takeover":
        cluster.kill(cluster.owner())
        cluster.advance(5.0)
    elif how == "after a resume":
        friend.lose()
    elif how == "with a renewed token":
        friend.call("refreshToken")
    if friend.closed is not None:
        before, friend = friend, cluster.connect_at(cluster.others()[0], bearer=cluster.token("friend"))
        assert friend.resume(before)["you"]["role"] == "owner"
    assert refused(friend, identity="victim", **ALL) == ("forbidden", "role")
    friend.call("kickUser", identity="victim", revokeBefore=cluster.now + EPOCH, ban={"scope": "room"})
    cluster.advance(1.0)
    for node in (each for each in cluster.nodes.values() if each.runs):
        assert {each.room for each in node.plane.rulings.records()} == {"room"}
