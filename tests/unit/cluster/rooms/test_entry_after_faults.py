"""A removal, and a role from a new token, hold through crashes and partitions, which the model of entry does not cover."""

import pytest

from harness.simulation.nodes import ClusterClient
from harness.simulation.plane import Refusal
from properties.test_entry import EntryCluster
from unit.cluster.rooms.test_partition_merge import Parted

SIDES = [("here", "there"), ("there", "here")]


def admit(host: ClusterClient, identity: str) -> None:
    host.call("lockRoom", mode="knock", keepAdmitted=True)
    host.call("admit", identity=identity)


@pytest.mark.parametrize("fault", ["none", "takeover", "restart", "crash"])
def test_removed_guest_has_to_be_admitted_again(fault: str) -> None:
    cluster = EntryCluster("a", "b", "c")
    host = cluster.enter_at("a", "host", role="owner")
    admit(host, "guest")
    admit(host, "friend")
    host.call("kickUser", peer=cluster.enter_at("b", "guest").peer)
    if fault == "takeover":
        cluster.replace_owner()
    elif fault != "none":
        cluster.restart(is_planned=fault == "restart")
    with pytest.raises(Refusal, match="room_locked"):
        cluster.enter_at("b", "guest")
    cluster.enter_at("b", "friend")
    admit(cluster.enter_at("a", "host", role="owner"), "guest")
    cluster.enter_at("b", "guest")


@pytest.mark.parametrize("fault", ["none", "takeover", "restart"])
def test_removed_guest_of_an_invitation_knocks_again_at_an_unlocked_room(fault: str) -> None:
    cluster = EntryCluster("a", "b", "c")
    host = cluster.enter_at("a", "host", role="owner")
    token = host.call("createInvitation", knock=True)["code"] + "~first-guest"
    identity = cluster.connect().call("auth", token=token)["identity"]
    host.call("admit", identity=identity)
    host.call("kickUser", peer=cluster.connect().join(token=token)["you"]["peer"])
    if fault == "takeover":
        cluster.replace_owner()
    elif fault == "restart":
        cluster.restart()
    with pytest.raises(Refusal, match="room_locked"):
        cluster.connect().join(token=token)
    assert cluster.enter_at("a", "host", role="owner").call("admit", identity=identity)["changed"]
    cluster.connect().join(token=token)


@pytest.mark.parametrize(("side", "other"), SIDES)
@pytest.mark.parametrize("meanwhile", ["nothing", "guest leaves", "another host admits", "same host admits"])
def test_guest_who_is_removed_on_one_side_stays_out_after_the_merge(side: str, other: str, meanwhile: str) -> None:
    parted = Parted("owner here", "owner there")
    admit(parted.people[f"owner {side}"], "guest")
    parted.enter("guest", other)
    parted.part()
    parted.people[f"owner {side}"].call("kickUser", identity="guest")
    parted.cluster.advance(1.0)
    guest = parted.people.pop("guest")
    if meanwhile == "guest leaves":
        guest.call("leave")
    elif meanwhile == "another host admits":
        admit(parted.people[f"owner {other}"], "friend")
    elif meanwhile == "same host admits":
        admit(parted.enter(f"owner {side}", other), "friend")
    parted.mend()
    assert "guest" not in parted.roster()
    with pytest.raises(Refusal, match="room_locked"):
        parted.enter("guest", side)
    admit(parted.people[f"owner {side}"], "guest")
    parted.enter("guest", side)


@pytest.mark.parametrize("side", ["here", "there"])
@pytest.mark.parametrize("assigned", [None, "participant", "moderator"])
def test_demotion_by_a_token_survives_a_merge(side: str, assigned: str | None) -> None:
    parted = Parted("owner here", "owner there")
    cluster, home = parted.cluster, parted.sides[side][1]
    before = cluster.enter_at(home, "ada", role="presenter")
    parted.part()
    ada = cluster.connect_at(home, cluster.token("ada", "presenter"))
    ada.resume(before)
    if assigned:
        parted.people[f"owner {side}"].call("setRole", peer=ada.peer, role=assigned)
    ada.call("refreshToken", token=cluster.token("ada", "observer"))
    parted.mend()
    assert parted.roster()["ada"] == "observer"
