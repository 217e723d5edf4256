"""The roster of members in a cluster over NATS."""

from palaver.cluster.links.nats.roster import (
    FIRST_REPORT_HEARTBEATS,
    FORGET_HEARTBEATS,
    REFUSED_HEARTBEATS,
    NatsMemberList,
)
from palaver.cluster.links.port import NodeIncarnation
from palaver.core import events as told


class Heard(NatsMemberList):
    def __init__(self) -> None:
        self.events: list[told.Event] = []
        super().__init__(self.events.append)

    def wait(self, beats: int) -> None:
        for _ in range(beats):
            self.tick()

    def standing(self) -> dict[str, str]:
        return {each.name: each.status for each in self.members()}


def roll_with(names: str) -> Heard:
    roll = Heard()
    roll.connected()
    for name in names:
        roll.linked(NodeIncarnation(name, 1), name)
    roll.wait(FIRST_REPORT_HEARTBEATS)
    return roll


def test_nats_cluster_delays_its_first_membership_event_until_members_had_time_to_answer() -> None:
    roll = Heard()
    roll.wait(10 * FIRST_REPORT_HEARTBEATS)  # no connection yet
    roll.connected()
    roll.linked(NodeIncarnation("a", 1), "a")
    roll.wait(FIRST_REPORT_HEARTBEATS - 1)
    assert not roll.events
    roll.wait(1)
    assert roll.events == [told.Joined()]
    assert roll_with("").events == [told.Alone()]


def test_nats_cluster_removes_a_departed_member_and_marks_a_silent_one_unreachable() -> None:
    roll = roll_with("ab")
    roll.departed(NodeIncarnation("a", 1))
    for name in "ab":
        roll.unlinked(NodeIncarnation(name, 1))
    assert roll.standing() == {"b": "unreachable"}
    assert roll.has_missing_members
    roll.linked(NodeIncarnation("b", 2), "b")
    assert roll.standing() == {"b": "alive"}


def test_only_the_majority_side_of_a_partitioned_nats_cluster_forgets_unreachable_members() -> None:
    larger, smaller = roll_with("ab"), roll_with("ab")
    larger.unlinked(NodeIncarnation("b", 1))
    smaller.unlinked(NodeIncarnation("a", 1))
    smaller.unlinked(NodeIncarnation("b", 1))
    for roll in (larger, smaller):
        roll.wait(FORGET_HEARTBEATS)
        assert "unreachable" in roll.standing().values()
        roll.wait(1)
    assert larger.standing() == {"a": "alive"}
    assert smaller.standing() == {"a": "unreachable", "b": "unreachable"}


def test_nats_member_without_a_machine_id_counts_as_a_machine_of_its_own() -> None:
    roll = roll_with("ab")
    roll.linked(NodeIncarnation("c", 1), "c", "machine")
    assert roll.machines() == {"a": "a", "b": "b", "c": "machine"}


def test_refused_nats_member_is_listed_as_alive_while_it_greets() -> None:
    roll, old = roll_with("abc"), NodeIncarnation("c", 1)
    roll.unlinked(old)
    for _ in range(2 * FORGET_HEARTBEATS // REFUSED_HEARTBEATS):
        roll.refused(old)
        roll.wait(REFUSED_HEARTBEATS)
        assert roll.standing()["c"] == "alive"
    roll.wait(1)
    assert roll.standing()["c"] == "unreachable"
