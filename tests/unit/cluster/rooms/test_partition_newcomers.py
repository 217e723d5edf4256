"""A partition lets nobody stay who was excluded: a minority admits no newcomers to a call, and a merge checks the others."""

from collections.abc import Callable
from typing import Any

import pytest

from harness.simulation.nodes import Cluster, ClusterClient, DelayedCluster, WaitingClient
from harness.simulation.plane import Refusal
from harness.simulation.webhook_cluster import WebhookCluster

CUT_SECONDS = 3.0
TIMEOUT_SECONDS = 40.0
"""Time after which a side has given up the seats of the other side's participants."""


def role_of(identity: str) -> Any:
    return "owner" if identity.startswith("host") else "participant"


class Call:
    """Call with a kept message, whose host is on one side of a partition, and Ada on the other."""

    def __init__(self, cluster: Cluster, cut_off: str, *, has_ada: bool = True) -> None:
        """Open the call. `cut_off` is the part of Ada's node in the room: "owner", "successor" or "neither"."""
        self.cluster = cluster
        self.people: dict[str, ClusterClient] = {}
        self.received: dict[str, str] = {}
        first = cluster.enter_at("a", "first")
        copies = cluster.owner(), cluster.successor()
        self.there = [*copies, *cluster.others(*copies)][("owner", "successor", "neither").index(cut_off)]
        self.here = cluster.others(self.there)[0]
        self.host.call("sendMessage", topic="chat", data="earlier secret", keep=True)
        if has_ada:
            self.enter("ada", self.there)
        first.call("leave")

    @property
    def host(self) -> ClusterClient:
        return self.people.get("host") or self.enter("host", self.here)

    def enter(self, identity: str, node: str, token: str = "") -> ClusterClient:
        client = self.cluster.connect_at(node, bearer=token or self.cluster.token(identity, role_of(identity)))
        self.received[identity] = str(client.join())
        self.people[identity] = client
        self.cluster.advance(0.1)
        return client

    def cut(self, seconds: float = CUT_SECONDS) -> None:
        self.cluster.partition([self.there], self.cluster.others(self.there))
        self.cluster.advance(CUT_SECONDS)
        self.resume_all()
        self.cluster.advance(seconds - CUT_SECONDS)

    def repair(self) -> dict[str, str]:
        """Return why people are out, by identity."""
        self.cluster.heal_partition()
        self.cluster.advance(1.0)
        reasons = self.resume_all()
        self.host.call("sendMessage", topic="chat", data="later secret", keep=True)
        self.cluster.advance(1.0)
        for identity, client in self.people.items():
            self.received[identity] += str(client.events)
        return reasons

    def resume_all(self) -> dict[str, str]:
        reasons = {}
        for identity, before in [*self.people.items()]:
            if before.closed is not None and before.closed[0] != 4010:
                reasons[identity] = before.closed[1]
            elif before.closed is not None:
                client = self.cluster.connect_at(before.node.name, bearer=before.bearer)
                try:
                    self.received[identity] += str(before.events) + str(client.resume(before))
                    self.people[identity] = client
                except Refusal as refusal:
                    reasons[identity] = str(refusal)
        return reasons

    def present(self) -> set[str]:
        peers = {peer["peer"] for peer in self.host.call("roomInfo")["peers"]}
        return {identity for identity, client in self.people.items() if client.peer in peers}


def lock(call: Call, code: str) -> None:
    call.host.call("lockRoom")


def ban(call: Call, code: str) -> None:
    call.host.call("kickUser", identity="eve", ban={"ttlS": 3600})


def limit(call: Call, code: str) -> None:
    call.host.call("updateRoom", maxPeers=len(call.people))


def use_link(call: Call, code: str) -> None:
    call.enter("guest", call.here, f"{code}~the-first")


def revoke_link(call: Call, code: str) -> None:
    call.host.call("revokeInvitation", id=code[:7])


Exclusion = Callable[[Call, str], None]
EXCLUSIONS: dict[Exclusion, str] = {
    lock: "locked",
    ban: "banned",
    limit: "full",
    use_link: "guests",
    revoke_link: "revoked",
}
"""Ways to keep Eve out, each with a word of the reason that she gets."""


def exclude(call: Call, exclusion: Exclusion, seconds: float = CUT_SECONDS) -> str:
    """Cut the network, and exclude Eve on the host's side. Return her token."""
    code = call.host.call("createInvitation", uses=1)["code"]
    call.cut(seconds)
    exclusion(call, code)
    call.cluster.advance(1.0)
    return f"{code}~the-second" if exclusion in (use_link, revoke_link) else call.cluster.token("eve")


@pytest.mark.parametrize("exclusion", EXCLUSIONS)
@pytest.mark.parametrize(("names", "cut_off"), [("ab", "owner"), ("ab", "successor"), ("abc", "neither")])
def test_merge_tells_an_excluded_newcomer_why_and_delivers_nothing(
    names: str, cut_off: str, exclusion: Exclusion
) -> None:
    call = Call(Cluster(*names), cut_off, has_ada=cut_off != "neither")
    token = exclude(call, exclusion, TIMEOUT_SECONDS if cut_off == "successor" else CUT_SECONDS)
    call.enter("eve", call.there, token)
    call.received["eve"] = ""  # a copy of the room has the earlier message
    call.host.call("sendMessage", topic="chat", data="a secret of the partition", keep=True)
    reasons = call.repair()
    assert reasons.keys() == {"eve"}
    assert EXCLUSIONS[exclusion] in reasons["eve"] or (exclusion is ban and call.people["eve"].closed[0] == 4503)
    assert "secret" not in call.received["eve"]
    assert call.present() == call.people.keys() - {"eve"}
    assert cut_off == "neither" or "a secret of the partition" in call.received["ada"]
    with pytest.raises(Refusal):
        call.enter("eve", call.there, token)


@pytest.mark.parametrize("cut_off", ["owner", "successor"])
@pytest.mark.parametrize("seconds", [CUT_SECONDS, TIMEOUT_SECONDS])
def test_minority_of_three_machines_sends_newcomers_to_a_running_call_elsewhere(cut_off: str, seconds: float) -> None:
    call = Call(Cluster("a", "b", "c"), cut_off, has_ada=False)
    call.cut(seconds)
    with pytest.raises(Refusal, match="cut off") as refusal:
        call.enter("eve", call.there)
    assert (refusal.value.reason, refusal.value.data["retry"]) == ("unavailable", "elsewhere")
    call.enter("ben", call.here)
    assert call.repair() == {}
    call.enter("eve", call.there)


@pytest.mark.parametrize("cut_off", ["owner", "successor"])
def test_minority_opens_new_rooms_and_takes_back_those_who_had_seats(cut_off: str) -> None:
    call = Call(Cluster("a", "b", "c"), cut_off)
    call.cut()
    for identity in ("ben", "cleo"):
        call.cluster.enter_at(call.there, identity, room="new")
    call.people["ada"].lose()
    call.cluster.connect_at(call.there, bearer=call.cluster.token("ada")).resume(call.people["ada"])
    call.enter("ada", call.there).call("leave")
    call.enter("ada", call.there)
    assert call.repair() == {}
    assert call.present() == {"host", "ada"}


@pytest.mark.parametrize("lost", ["a", "b"])
def test_survivor_of_two_machines_admits_everybody(lost: str) -> None:
    cluster = Cluster("a", "b")
    (survivor,) = cluster.others(lost)
    cluster.enter_at(survivor, "ada")
    cluster.kill(lost, with_machine=True)
    cluster.advance(CUT_SECONDS)
    assert len(cluster.enter_at(survivor, "ben").call("roomInfo")["peers"]) == 2


@pytest.mark.parametrize("cut_off", ["owner", "successor"])
@pytest.mark.parametrize("seconds", [CUT_SECONDS, TIMEOUT_SECONDS])
def test_lock_of_the_other_side_removes_only_the_newcomers_whom_it_refuses(cut_off: str, seconds: float) -> None:
    call = Call(Cluster("a", "b"), cut_off)
    call.cut(seconds)
    if seconds == CUT_SECONDS:
        call.enter("ada", call.there)  # a reload
    for identity in ("eve", "listed", "host 2"):
        call.enter(identity, call.there)
    call.enter("ben", call.here)
    call.host.call("lockRoom", admit=["listed"])
    call.cluster.advance(1.0)
    assert call.repair().keys() == {"eve"}
    assert call.present() == {"host", "ada", "ben", "listed", "host 2"}


def test_lock_of_a_room_that_a_minority_has_opened_anew_removes_nobody_from_the_running_call() -> None:
    call = Call(Cluster("a", "b", "c"), "neither", has_ada=False)
    call.enter("ben", call.here)
    call.cut()
    call.enter("host 2", call.there).call("lockRoom")
    assert call.repair() == {}


@pytest.mark.parametrize("cut_off", ["owner", "successor"])
def test_last_place_that_both_sides_have_given_away_stays_with_the_earlier_newcomer(cut_off: str) -> None:
    call = Call(Cluster("a", "b"), cut_off)
    call.host.call("updateRoom", maxPeers=3)
    call.cut()
    call.enter("ben", call.there)
    call.enter("eve", call.here)
    assert call.repair().keys() == {"eve"}


@pytest.mark.parametrize("cut_off", ["owner", "successor"])
def test_banned_guest_does_not_stay_with_a_new_tab_on_the_other_side(cut_off: str) -> None:
    call = Call(Cluster("a", "b"), cut_off)
    code = call.host.call("createInvitation")["code"]
    call.cut()
    call.enter("guest", call.here, f"{code}~a-good-guest")
    call.host.call("kickUser", peer=call.enter("eve", call.here, f"{code}~first-tab").peer, ban={"ttlS": 3600})
    call.cluster.advance(1.0)
    call.enter("eve", call.there, f"{code}~second-tab")
    reasons = call.repair()
    assert reasons.keys() == {"eve"}
    assert "approval" in reasons["eve"]


def test_seats_in_the_copy_of_a_stalled_owner_displace_no_newcomer() -> None:
    call = Call(Cluster("a", "b", "c"), "owner")
    call.host.call("updateRoom", maxPeers=2)
    call.cluster.stop(call.there)
    del call.people["ada"]
    call.cluster.advance(CUT_SECONDS)
    call.resume_all()
    call.cluster.advance(TIMEOUT_SECONDS)
    call.enter("ben", call.here)
    call.cluster.resume(call.there)
    assert call.repair() == {}


@pytest.mark.parametrize("names", ["ab", "abc"])
def test_replica_of_a_locked_meeting_that_has_ended_neither_removes_nor_informs_the_next_meeting(names: str) -> None:
    call = Call(Cluster(*names), "successor", has_ada=False)
    call.host.call("lockRoom")
    call.cluster.advance(1.0)
    call.cut()
    call.people.pop("host").call("leave")
    call.cluster.advance(1.0)
    call.enter("ben", call.here)
    assert call.repair() == {}
    assert "earlier secret" not in call.received["ben"]


def test_lock_that_arrives_without_its_room_removes_those_who_have_entered_since() -> None:
    call = Call(Cluster("a", "b", "c"), "neither", has_ada=False)
    call.enter("ben", call.here)
    call.cut()
    call.host.call("lockRoom")
    call.cluster.advance(1.0)
    for name in call.cluster.others(call.there):
        call.cluster.kill(name, with_machine=True)
    eve, ben = call.enter("eve", call.there), call.enter("ben", call.there)
    call.cluster.heal_partition()
    call.cluster.start(call.here)
    call.cluster.advance(7.0)
    assert "locked" in eve.take("youKicked")[0]["reason"]
    assert (eve.closed[0], ben.closed) == (4502, None)


@pytest.mark.parametrize("cut_off", ["owner", "successor"])
def test_application_learns_that_an_excluded_newcomer_has_left(cut_off: str) -> None:
    cluster = WebhookCluster("a", "b")
    call = Call(cluster, cut_off)
    call.enter("eve", call.there, exclude(call, lock))
    call.repair()
    for name in "ab":
        cluster.send(name)
    events = [event for event in cluster.taken if event.get("participant", {}).get("identity") == "eve"]
    assert sorted(event["event"] for event in events) == ["participant_joined", "participant_left"]
    assert sum("locked" in str(event) for event in events) == 1


class SlowCluster(DelayedCluster):
    client = WaitingClient


def test_resume_that_precedes_the_merge_does_not_meet_the_excluded_stranger() -> None:
    cluster = SlowCluster("a", "b", "c")
    call = Call(cluster, "owner", has_ada=False)
    call.enter("host 2", call.there)
    call.cut()
    host = call.people["host 2"]
    host.call("lockRoom")
    for number in range(200):  # the merge waits for the records of these rooms, which take several round trips
        token = cluster.token(f"host of {number}", "owner", room=f"other {number}")
        other = cluster.connect_at(call.there, bearer=token)
        other.call("join", room=f"other {number}")
        other.call("lockRoom")
    eve = call.enter("eve", call.here)
    cluster.heal_partition()
    for _ in range(200):
        cluster.advance(0.005)
        if host.closed is not None and "host 2" not in call.resume_all():
            host = call.people["host 2"]
            host.call("sendMessage", topic="chat", data="new secret")
    assert "new secret" not in str(eve.events)
    assert eve.peer not in call.received["host 2"] + str(host.events)
    assert "new secret" in str(call.host.events)
    assert eve.closed is not None
