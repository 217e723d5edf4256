"""A cluster keeps the rules of its rooms through stops and crashes, in whatever order its nodes stop and start."""

from itertools import permutations
from typing import Any

import pytest

from harness.simulation.nodes import Cluster, ClusterClient
from harness.simulation.plane import Refusal, save_rooms
from harness.suite.suites import for_soak
from palaver.records.ledger import MemoryBanStorage

ORDERS = ["".join(order) for order in permutations("abc")]


class Meeting(Cluster):
    """Cluster with a room in which Mona is demoted and Paul is promoted. Everybody is connected to the node c."""

    tick = 0.25

    def __init__(self, *, is_locked: bool = False) -> None:
        super().__init__(*"abc")
        self.tokens = {"mona": self.token("mona", role="moderator"), "paul": self.token("paul")}
        self.otto = self.enter_at("c", "otto", role="owner")
        self.mona, self.paul = self.enter_at("c", "mona", role="moderator"), self.enter_at("c", "paul")
        self.otto.call("setRole", peer=self.mona.peer, role="participant")
        self.otto.call("setRole", peer=self.paul.peer, role="presenter")
        self.otto.call("updateRoom", attributes={"title": "Plenum"}, maxPeers=5)
        if is_locked:
            self.otto.call("lockRoom")
        self.advance(1)

    def shut_down(self, *groups: str) -> None:
        """Stop the nodes of each group together, with the steps of `SignalingNode`."""
        for names in groups:
            routers = [self.nodes[name].router for name in names]
            for router in routers:
                router.roster.set_status(weight=0)
                router.rooms.hand_over("room")
            for name in names:
                self.advance(0.1)
                plane = self.nodes[name].plane
                plane.rule_store.save([*plane.sessions.rooms], is_closing=False)
                self.advance(0.1)
                self.kill(name)
                save_rooms(plane)
                plane.register.write_pending()

    def boot(self, names: str) -> None:
        for name in names:
            self.start(name)
            self.advance(7)

    def rejoin(self, name: str, identity: str) -> tuple[ClusterClient, dict[str, Any]]:
        client = self.connect_at(name)
        return client, client.join(token=self.tokens[identity])

    def rules_at(self, name: str) -> tuple[str, str, dict[str, str], int | None]:
        (_, mona), (_, paul) = self.rejoin(name, "mona"), self.rejoin(name, "paul")
        return mona["you"]["role"], paul["you"]["role"], paul["room"]["attributes"], paul["room"].get("maxPeers")


@pytest.mark.parametrize("is_locked", [False, *for_soak(True)])
@pytest.mark.parametrize("is_together", [False, True])
@pytest.mark.parametrize("starts", [*ORDERS[::2], *for_soak(*ORDERS[1::2])])
@pytest.mark.parametrize("stops", ["abc", "bac", *for_soak("acb", "bca", "cab", "cba")])
def test_rules_hold_from_the_first_node_on(stops: str, starts: str, is_together: bool, is_locked: bool) -> None:
    cluster = Meeting(is_locked=is_locked)
    cluster.shut_down(*([stops] if is_together else stops))
    for name in starts:
        cluster.boot(name)
        assert cluster.rules_at(name) == ("participant", "presenter", {"title": "Plenum"}, 5)


@pytest.mark.parametrize("has_lost_its_disk", [False, True])
@pytest.mark.parametrize("locks", [False, True])
def test_rules_that_the_first_node_lacks_merge_into_its_room(has_lost_its_disk: bool, locks: bool) -> None:
    cluster = Meeting()
    cluster.shut_down("a", "b")
    cluster.otto.call("setRole", peer=cluster.mona.peer, role="observer")
    cluster.otto.call("updateRoom", attributes={"title": None, "late": "yes"})
    cluster.shut_down("c")
    if has_lost_its_disk:
        cluster.ledgers["a"] = MemoryBanStorage()
    cluster.boot("a")
    mona, _ = cluster.rejoin("a", "mona")
    otto = cluster.enter_at("a", "otto", role="owner")
    otto.call("updateRoom", maxPeers=7)
    if locks:
        otto.call("lockRoom", admit=["paul"])
    cluster.boot("bc")
    with pytest.raises(Refusal, match="forbidden"):
        mona.call("lockRoom")
    assert cluster.rules_at("c") == ("observer", "presenter", {"late": "yes"}, 7)
    assert otto.call("roomInfo")["room"]["locked"] == locks


@pytest.mark.parametrize("is_locked", [False, True])
def test_meeting_that_ends_while_a_node_is_stopped_leaves_nothing_to_the_next(is_locked: bool) -> None:
    cluster = Meeting(is_locked=is_locked)
    cluster.shut_down("a")
    for client in cluster.mona, cluster.paul, cluster.otto:
        client.call("leave")
    cluster.enter_at("b", "eve")
    cluster.boot("a")
    assert cluster.rules_at("a") == ("moderator", "participant", {}, None)


def test_crash_after_the_stop_of_another_node_brings_back_no_withdrawn_right() -> None:
    cluster = Meeting()
    cluster.shut_down("a")
    cluster.otto.call("setRole", peer=cluster.paul.peer, role="participant")
    cluster.advance(1)
    for name in "bc":
        cluster.kill(name, with_machine=True)
    cluster.boot("b")
    assert cluster.rules_at("b")[:2] == ("participant", "participant")


def reopen_at_outdated_node(cluster: Meeting, action: str) -> None:
    """Stop b and c, let the owner act at the node a, which has stopped earlier, and start all nodes."""
    cluster.shut_down("b", "c")
    cluster.boot("a")
    cluster.enter_at("a", "otto", role="owner").call(action)
    cluster.boot("bc")


@pytest.mark.parametrize("action", ["roomInfo", "lockRoom", "leave"])
def test_kick_that_the_first_node_has_missed_holds_once_another_node_returns(action: str) -> None:
    cluster = Meeting(is_locked=True)
    cluster.shut_down("a")
    cluster.otto.call("kickUser", identity="paul")
    reopen_at_outdated_node(cluster, action)
    with pytest.raises(Refusal, match="room_locked"):
        cluster.rejoin("b", "paul")
    cluster.rejoin("b", "mona")


@pytest.mark.parametrize("action", ["roomInfo", "lockRoom", "leave"])
def test_participants_of_an_ended_meeting_do_not_pass_the_lock_of_the_next(action: str) -> None:
    cluster = Meeting()
    cluster.otto.call("lockRoom", admit=["lisa"])
    cluster.shut_down("a")
    for client in cluster.mona, cluster.paul, cluster.otto:
        client.call("leave")
    cluster.enter_at("c", "olga", role="owner").call("lockRoom")
    reopen_at_outdated_node(cluster, action)
    for identity in "paul", "lisa":
        with pytest.raises(Refusal, match="room_locked"):
            cluster.enter_at("b", identity)


@pytest.mark.parametrize("is_promoted_again", [False, True])
def test_kicked_participant_who_has_joined_at_the_first_node_loses_the_old_promotion(is_promoted_again: bool) -> None:
    cluster = Meeting()
    cluster.shut_down("a")
    cluster.otto.call("kickUser", identity="paul")
    cluster.shut_down("b", "c")
    cluster.boot("a")
    paul, joined = cluster.rejoin("a", "paul")
    assert joined["you"]["role"] == "presenter"
    cluster.advance(1)
    if is_promoted_again:
        cluster.enter_at("a", "otto", role="owner").call("setRole", peer=paul.peer, role="moderator")
    cluster.boot("bc")
    room = cluster.nodes[cluster.owner("room")].plane.sessions.rooms["room"]
    assert room.participants[paul.peer].role == ("moderator" if is_promoted_again else "participant")


def stop_bystander(cluster: Meeting) -> tuple[str, str]:
    """Stop a node that has neither the room nor its clients. Return its name and the names of the others."""
    name = "b" if cluster.owner("room") == "a" else "a"
    cluster.shut_down(name)
    return name, "abc".replace(name, "")


@pytest.mark.parametrize("is_locked", [False, True])
@pytest.mark.parametrize("moves", [False, True])
@pytest.mark.parametrize("change", ["demotion", "kick", "end"])
def test_later_change_outranks_the_record_of_a_stopped_node_after_a_crash_of_the_others(
    change: str, moves: bool, is_locked: bool
) -> None:
    cluster = Meeting(is_locked=is_locked)
    stopped, others = stop_bystander(cluster)
    if moves:
        assert cluster.nodes[cluster.owner("room")].router.rooms.hand_over("room")
        cluster.advance(1)
    if change == "demotion":
        cluster.otto.call("setRole", peer=cluster.paul.peer, role="participant")
    elif change == "kick":
        cluster.otto.call("kickUser", identity="paul")
    else:
        for client in cluster.mona, cluster.paul, cluster.otto:
            client.call("leave")
    cluster.advance(1)
    non_owner = others.replace(cluster.owner("room") if change != "end" else "c", "")
    for name in others:
        cluster.kill(name, with_machine=True)
    cluster.boot(stopped + non_owner)
    if is_locked and change == "kick":
        with pytest.raises(Refusal, match="room_locked"):
            cluster.rejoin(stopped, "paul")
    else:
        assert cluster.rejoin(stopped, "paul")[1]["you"]["role"] == "participant"


@pytest.mark.parametrize("starts", ORDERS[::2])
def test_rules_hold_from_the_first_node_on_after_a_crash_of_all_nodes(starts: str) -> None:
    cluster = Meeting()
    for name in "abc":
        cluster.kill(name, with_machine=True)
    for name in starts:
        cluster.boot(name)
        assert cluster.rules_at(name) == ("participant", "presenter", {"title": "Plenum"}, 5)


def test_decision_that_only_crashed_nodes_have_merges_with_a_later_one_of_the_first_node() -> None:
    cluster = Meeting()
    stopped, others = stop_bystander(cluster)
    cluster.otto.call("setRole", peer=cluster.mona.peer, role="observer")
    cluster.advance(1)
    for name in others:
        cluster.kill(name, with_machine=True)
    cluster.boot(stopped)
    cluster.enter_at(stopped, "otto", role="owner").call("updateRoom", maxPeers=7)
    cluster.boot(others)
    assert cluster.rules_at("c") == ("observer", "presenter", {"title": "Plenum"}, 7)


def test_record_without_the_lock_lets_none_of_its_participants_into_the_locked_room() -> None:
    cluster = Meeting()
    cluster.shut_down("a", "b", "c")
    cluster.ledgers["a"] = MemoryBanStorage()
    cluster.boot("a")
    cluster.enter_at("a", "olga", role="owner").call("lockRoom")
    cluster.boot("bc")
    with pytest.raises(Refusal, match="room_locked"):
        cluster.rejoin("a", "paul")


@pytest.mark.parametrize("closes_pages", [False, True])
def test_rules_of_an_ended_meeting_do_not_merge_into_the_rules_of_the_next(closes_pages: bool) -> None:
    cluster = Meeting(is_locked=True)
    stopped, _ = stop_bystander(cluster)
    for client in cluster.mona, cluster.paul, cluster.otto:
        client.call("leave", mayReturn=closes_pages)
    cluster.advance(21)
    cluster.enter_at("c", "olga", role="owner").call("updateRoom", maxPeers=7)
    cluster.boot(stopped)
    assert cluster.rules_at(stopped) == ("moderator", "participant", {}, 7)


@pytest.mark.parametrize("starts", ["abc", "cba"])
@pytest.mark.parametrize("stops", [("abc",), ("a", "b", "c")], ids="-".join)
def test_kept_messages_return_in_their_order_with_the_node_that_has_them(stops: tuple[str, ...], starts: str) -> None:
    cluster = Meeting()
    cluster.otto.call("sendMessage", topic="chat", data="before", keep=True)
    cluster.shut_down(*stops)
    cluster.boot(starts[0])
    cluster.rejoin(starts[0], "paul")[0].call("sendMessage", topic="chat", data="after", keep=True)
    cluster.boot(starts[1:])
    assert [message["data"] for message in cluster.rejoin("b", "mona")[1]["messages"]] == ["before", "after"]


def test_kept_messages_of_a_stopped_owner_do_not_reach_the_next_meeting() -> None:
    cluster = Meeting()
    cluster.otto.call("sendMessage", topic="chat", data="private", keep=True)
    cluster.advance(0.1)
    owner = cluster.owner("room")
    cluster.nodes[owner].plane.rule_store.save(["room"], is_closing=False)
    cluster.advance(0.1)
    cluster.kill(owner)
    cluster.advance(1)
    cluster.nodes[cluster.owner("room")].plane.prepared.close("room", "")
    cluster.boot(owner)
    assert not cluster.rejoin(owner, "paul")[1].get("messages")
