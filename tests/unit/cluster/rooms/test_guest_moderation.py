"""A guest cannot undo a ban with a new tab, nor the revocation of an invitation by staying connected."""

from typing import Any

import pytest

from harness.simulation.nodes import ClusterClient
from harness.simulation.plane import Client, Refusal, Stage
from palaver.protocol.methods.invitation import CreateInvitation
from palaver.signaling.administration import OPERATOR
from properties.test_entry import EntryCluster
from unit.cluster.rooms.test_partition_merge import Parted
from unit.records.test_invitations import guest


def role_of(client: Client) -> str:
    return client.call("join", room="room")["you"]["role"]


def outcome(cluster: EntryCluster, node: str, invitation: dict[str, Any], tab: str) -> str:
    """Return "in" if a guest enters, and otherwise the kind of the lock or the reason of the refusal."""
    try:
        cluster.connect_at(node).join(token=f"{invitation['code']}~{tab:x<8}")
    except Refusal as refusal:
        return str(refusal.data.get("mode") or refusal.data.get("why") or refusal.reason)
    return "in"


def enter(cluster: Any, node: str, invitation: dict[str, Any], tab: str) -> ClusterClient:
    client = cluster.connect_at(node)
    client.join(token=f"{invitation['code']}~{tab:x<8}")
    return client


@pytest.mark.parametrize("fault", ["none", "takeover", "crash"])
@pytest.mark.parametrize("options", [{}, {"uses": 10}], ids=["unlimited", "limited"])
def test_banned_guest_knocks_in_a_new_tab_while_the_others_reload_freely(fault: str, options: dict[str, int]) -> None:
    cluster = EntryCluster("a", "b", "c")
    host = cluster.enter_at("a", "host", role="owner")
    link, other_link = host.call("createInvitation", **options), host.call("createInvitation")
    enter(cluster, "b", link, "anna")
    host.call("kickUser", peer=enter(cluster, "c", link, "troll").peer, ban={"ttlS": 3600})
    cluster.advance(1.0)
    if fault == "takeover":
        cluster.replace_owner()
    elif fault == "crash":
        cluster.restart(is_planned=False)
    host = cluster.enter_at("a", "host", role="owner")
    assert [outcome(cluster, "b", link, tab) for tab in ("troll", "anna", "new-tab")] == ["banned", "in", "knock"]
    assert outcome(cluster, "c", other_link, "ben") == "in"
    (knock,) = host.take("peerKnocking")
    assert host.call("admit", identity=knock["identity"])["changed"]
    assert outcome(cluster, "c", link, "new-tab") == "in"
    host.call("kickUser", identity=knock["identity"])
    assert [outcome(cluster, "c", link, tab) for tab in ("new-tab", "late")] == ["knock", "knock"]
    cluster.skip(3600)
    assert outcome(cluster, "c", link, "late") == "in"


def test_newcomers_knock_only_while_a_guest_is_banned_from_the_room_of_the_link(stage: Stage, owner: Client) -> None:
    link, administration = owner.call("createInvitation"), stage.plane.administration
    identity = stage.connect().call("auth", token=f"{link['code']}~trollxxx")["identity"]
    owner.call("kickUser", peer=guest(stage, link, "troll").peer)
    administration.ban(identity, "elsewhere", None, "", OPERATOR)
    guest(stage, link, "anna")
    ban, _ = administration.ban(identity, "", None, "", OPERATOR)
    with pytest.raises(Refusal, match="room_locked"):
        guest(stage, link, "ben")
    administration.lift_ban(ban.id)
    guest(stage, link, "ben")


@pytest.mark.parametrize("has_expired", [False, True])
def test_revocation_ends_the_role_of_connected_guests_and_the_links_that_they_made(
    stage: Stage, owner: Client, has_expired: bool
) -> None:
    leaked, unrelated = (
        owner.call("createInvitation", role="moderator", ttlS=3 * 86_400),
        owner.call("createInvitation"),
    )
    holder = guest(stage, leaked, "holder")
    spare = holder.call("createInvitation", role="moderator", ttlS=None)
    friend = guest(stage, spare, "friend")
    third = friend.call("createInvitation", ttlS=None)
    stage.advance(3 * 86_400 + 1 if has_expired else 1)
    assert owner.call("revokeInvitation", id=leaked["id"])["changed"]
    for client in holder, friend:
        assert [event["role"] for event in client.take("youRole")] == ["participant"]
        with pytest.raises(Refusal, match="forbidden"):
            client.call("createInvitation")
    for link in spare, third:
        with pytest.raises(Refusal, match="revoked"):
            guest(stage, link, "new-tab")
    assert [link["id"] for link in owner.call("listInvitations")["invitations"]] == [unrelated["id"]]
    assert role_of(guest(stage, leaked, "holder")) == "participant"  # replaces the session


def test_revocation_spares_roles_and_links_that_came_from_a_promotion(stage: Stage, owner: Client) -> None:
    link = owner.call("createInvitation", role="presenter")
    cohost, speaker = guest(stage, link, "cohost"), guest(stage, link, "speaker")
    owner.call("setRole", peer=cohost.peer, role="moderator")
    made = cohost.call("createInvitation")
    stage.advance(1)
    owner.call("revokeInvitation", id=link["id"])
    stage.advance(1)
    assert (role_of(cohost), role_of(speaker)) == ("moderator", "participant")
    guest(stage, made, "anna")


def test_role_that_a_host_gives_back_after_a_revocation_outlasts_a_takeover() -> None:
    cluster = EntryCluster("a", "b", "c")
    host = cluster.enter_at("a", "host", role="owner")
    link = host.call("createInvitation", role="moderator")
    holder = enter(cluster, cluster.others(cluster.owner())[0], link, "holder")
    host.call("revokeInvitation", id=link["id"])
    cluster.advance(1.0)
    host.call("setRole", peer=holder.peer, role="moderator")
    cluster.replace_owner()
    assert role_of(holder) == "moderator"
    with pytest.raises(Refusal, match="is revoked"):
        holder.call("createInvitation")


def test_revocation_at_another_node_demotes_the_guest() -> None:
    cluster = EntryCluster("a", "b", "c")
    link = cluster.enter_at("a", "host", role="owner").call("createInvitation", role="moderator")
    holder = enter(cluster, "b", link, "holder")
    cluster.nodes[cluster.others(cluster.owner())[0]].plane.administration.revoke_invitation(
        "room", link["id"], OPERATOR
    )
    cluster.advance(1.0)
    assert [event["role"] for event in holder.take("youRole")] == ["participant"]


@pytest.mark.parametrize(("side", "other"), [("here", "there"), ("there", "here")])
def test_revocation_reaches_the_role_and_the_links_on_the_other_side_of_a_partition(side: str, other: str) -> None:
    parted = Parted("owner here", "owner there")
    cluster, home, host = parted.cluster, parted.sides[other][1], f"owner {side}"
    link = parted.people[host].call("createInvitation", role="moderator")
    enter(cluster, home, link, "holder")
    parted.part()
    parted.people[host].call("revokeInvitation", id=link["id"])
    spare = enter(cluster, home, link, "holder").call("createInvitation", role="moderator")
    if other == "here":  # a minority admits no newcomers
        enter(cluster, home, spare, "friend")
    parted.mend()
    cluster.advance(10.0)
    assert "moderator" not in parted.roster().values()
    assert {outcome(cluster, node, spare, "new-tab") for node in cluster.nodes} == {"revoked"}


def test_revocation_ends_the_role_that_a_guest_has_taken_to_another_room(stage: Stage) -> None:
    plane = stage.plane
    link = plane.administration.invite("room", CreateInvitation(role="moderator"), OPERATOR)
    peer, room = guest(stage, {"code": link.code}, "holder").peer, plane.sessions.rooms["room"]
    token, _ = plane.moves.authorize(room, room.participants[peer], "breakout", None, OPERATOR)
    moved = stage.connect()
    assert moved.join("breakout", token=token)["you"]["role"] == "moderator"
    plane.administration.revoke_invitation("room", link.id, OPERATOR)
    stage.advance(1)
    assert [event["role"] for event in moved.take("youRole")] == ["participant"]
    moved.call("leave")
    stage.advance(7200)
    assert stage.connect().join("breakout", token=token)["you"]["role"] == "participant"


@pytest.mark.parametrize("fault", ["none", "crash"])
@pytest.mark.parametrize("exclusion", ["ban", "revokeBefore"])
@pytest.mark.parametrize("creator", ["token holder", "guest"])
def test_excluded_moderator_knocks_without_the_role_at_their_own_links(
    creator: str, exclusion: str, fault: str
) -> None:
    cluster = EntryCluster("a", "b", "c")
    host = cluster.enter_at("a", "host", role="owner")
    if creator == "guest":
        moderator = enter(cluster, "b", host.call("createInvitation", role="moderator"), "mona")
    else:
        moderator = cluster.enter_at("b", "mona", role="moderator")
    own, ordinary = moderator.call("createInvitation", role="moderator"), moderator.call("createInvitation")
    second_tab, anna = enter(cluster, "c", own, "second"), enter(cluster, "c", ordinary, "anna")
    spare = second_tab.call("createInvitation", role="moderator")
    cluster.advance(1.0)
    how = {"ttlS": 3600} if exclusion == "ban" else cluster.wall
    host.call("kickUser", peer=moderator.peer, **{exclusion: how})
    cluster.advance(1.0)
    assert [event["role"] for event in second_tab.take("youRole")] == ["participant"]
    anna.call("leave")
    if fault == "crash":
        cluster.restart(is_planned=False)
        host = cluster.enter_at("a", "host", role="owner")
    assert outcome(cluster, "b", ordinary, "anna") == "in"
    assert [outcome(cluster, "b", link, "new-tab") for link in (own, spare, ordinary)] == ["knock"] * 3
    host.call("admit", identity=host.take("peerKnocking")[0]["identity"])
    assert role_of(enter(cluster, "b", own, "new-tab")) == "participant"
    host.call("lockRoom")
    assert outcome(cluster, "b", own, "late") != "in"


def test_link_gives_its_role_again_after_the_ban_of_its_creator(stage: Stage, owner: Client) -> None:
    moderator, waiting = stage.enter("mona", role="moderator"), stage.connect()
    link = moderator.call("createInvitation", role="moderator")
    identity = waiting.call("auth", token=f"{link['code']}~authenticated")["identity"]
    stage.plane.administration.ban("mona", "", 60, "", OPERATOR)
    owner.call("admit", identity=identity)
    assert role_of(waiting) == "participant"
    stage.advance(61)
    assert role_of(guest(stage, link, "cohost")) == "moderator"


@pytest.mark.parametrize("fault", ["restart", "crash"])
@pytest.mark.parametrize("options", [{}, {"uses": 5}, {"role": "moderator"}], ids=str)
def test_guest_of_a_revoked_link_returns_after_a_restart_unless_they_had_left(
    fault: str, options: dict[str, Any]
) -> None:
    cluster = EntryCluster("a", "b", "c")
    host = cluster.enter_at("a", "host", role="owner")
    link = host.call("createInvitation", **options)
    enter(cluster, "b", link, "anna")
    enter(cluster, "b", link, "ben").call("leave")
    host.call("revokeInvitation", id=link["id"])
    cluster.advance(1.0)
    cluster.restart(is_planned=fault == "restart")
    cluster.enter_at("a", "host", role="owner")
    for node in cluster.nodes:
        assert cluster.connect_at(node).call("auth", token=f"{link['code']}~annaxxxx")["role"] == "participant"
    anna = enter(cluster, "c", link, "anna")
    assert role_of(anna) == "participant"
    anna.call("leave")
    assert {outcome(cluster, "b", link, tab) for tab in ("anna", "ben", "new-tab")} == {"revoked"}


@pytest.mark.parametrize("absence", ["reload", "timeout"])
def test_guest_of_a_revoked_link_returns_after_a_reload_or_a_timeout(stage: Stage, owner: Client, absence: str) -> None:
    link = owner.call("createInvitation", role="moderator" if absence == "timeout" else "participant")
    anna, ben = guest(stage, link, "anna"), guest(stage, link, "ben")
    owner.call("revokeInvitation", id=link["id"])
    stage.advance(1)
    owner.call("kickUser", peer=ben.peer)
    if absence == "reload":
        anna.call("leave", mayReturn=True)
    else:
        anna.lose()
        stage.advance(120)
    assert role_of(guest(stage, link, "anna")) == "participant"
    with pytest.raises(Refusal, match="revoked"):
        guest(stage, link, "ben")
