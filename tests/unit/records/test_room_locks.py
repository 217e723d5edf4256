"""No failure opens a locked room, and the room's participants can return."""

from itertools import permutations

import pytest

from harness.processes.settings import node_settings
from harness.simulation.nodes import Cluster, ClusterClient
from harness.simulation.plane import Refusal, Stage, make_plane
from palaver.cluster.rooms import wire
from palaver.cluster.rooms.roster import SETTLE_TIMEOUT_SECONDS
from palaver.records.ledger import MemoryBanStorage
from palaver.records.record_kinds import LOCK_KIND
from palaver.records.rule_store import CHECK_SECONDS, OUTAGE_SECONDS, RENEW_SECONDS
from palaver.rooms.standings import RETURN_SECONDS
from unit.records.test_saved_rooms import assert_locked_out, lock_with
from unit.records.test_slow_disk import SlowStage
from unit.signaling.test_prepared_rooms import change, prepare


def crash(stage: Stage) -> None:
    stage.plane = make_plane(stage)


def count_writes(stage: Stage) -> list[object]:
    """Return a list that gets each change that the stage's node would send to other nodes."""
    writes: list[object] = []
    stage.plane.register.on_local_change = writes.extend
    return writes


# --- one node ---


def test_crash_keeps_out_strangers_and_removed_participants_but_no_others(stage: Stage) -> None:
    _, bob, carol = map(stage.enter, ("alice", "bob", "carol"))
    mona = stage.enter("mona", role="moderator")
    mona.call("lockRoom", mode="knock", admit=["dave"])
    mona.call("admit", identity="erin")
    mona.call("kickUser", peer=bob.peer)
    carol.call("leave")
    stage.advance(1)
    for identity in ("alice", "carol", "dave", "erin"):
        crash(stage)
        assert_locked_out(stage, "eve")
        assert stage.enter(identity).call("roomInfo")["room"]["lock"] == "knock"
        assert_locked_out(stage, "bob")


def test_lock_lasts_while_its_room_lives_and_for_an_hour_after_a_crash(stage: Stage) -> None:
    stage.enter_with("mona", "moderator", ttl_seconds=4 * OUTAGE_SECONDS).call("lockRoom")
    stage.advance(3 * OUTAGE_SECONDS)
    crash(stage)
    stage.advance(OUTAGE_SECONDS)
    assert_locked_out(stage, "eve")
    stage.advance(RENEW_SECONDS)
    stage.enter("eve")


@pytest.mark.parametrize("end", ["unlockRoom", "leave"])
def test_crash_does_not_bring_back_a_lock_that_has_ended(stage: Stage, end: str) -> None:
    mona = stage.enter("mona", role="moderator")
    mona.call("lockRoom")
    mona.call(end)
    stage.advance(1)
    crash(stage)
    stage.enter("eve")


def test_operator_ends_the_lock_of_a_room_that_has_not_reopened(stage: Stage) -> None:
    lock_with(stage)
    crash(stage)
    stage.plane.prepared.close("room", "")
    prepare(stage.plane)
    lock_with(stage, "eve")
    crash(stage)
    assert_locked_out(stage, "fred")
    change(stage.plane, lock=None)
    stage.enter("fred")


def test_joins_write_nothing_and_a_toggled_lock_is_written_twice_a_second(stage: Stage) -> None:
    writes, mona = count_writes(stage), stage.enter("mona", role="moderator")
    stage.enter("alice", room="other").call("leave")
    assert not writes
    for _ in range(10):
        for method in ("unlockRoom", "lockRoom"):
            mona.call(method)
            stage.advance(0.1)
    stage.advance(0.5)
    assert 2 <= len(writes) <= 5
    writes.clear()
    stage.enter("otto", role="moderator").call("leave")
    assert not writes
    crash(stage)
    assert_locked_out(stage, "eve")


def test_lock_does_not_wait_for_the_disk_and_is_written_when_a_failed_disk_works_again() -> None:
    stage = SlowStage()
    lock_with(stage)
    assert_locked_out(stage, "eve")
    stage.disk.fail_one()
    stage.advance(CHECK_SECONDS)
    stage.finish_writes()
    crash(stage)
    assert_locked_out(stage, "eve")


# --- clusters ---


class LockedRoom(Cluster):
    """Cluster with a locked room whose participants are connected to its owner."""

    tick = 0.25

    def __init__(self, names: str = "abcde", partition: str = "serve") -> None:
        super().__init__(*names, settings=node_settings(rooms={"partition": partition, "grace_ms": 5000}))
        self.enter_at(names[0], "mona", role="moderator")
        self.first = self.owner()
        self.alice = self.enter_at(self.first, "alice")
        self.mona = self.enter_at(self.first, "mona", role="moderator")
        self.mona.call("lockRoom")
        self.advance(1)
        self.copies = [self.first, self.successor()]
        self.rest = self.others(*self.copies)

    def assert_locked_at(self, *names: str) -> None:
        for name in names:
            with pytest.raises(Refusal, match="room_locked"):
                self.enter_at(name, "eve")

    def moderate_at(self, name: str) -> ClusterClient:
        return self.enter_at(name, "otto", role="moderator")

    def split(self, *side: str) -> None:
        self.partition(side, self.others(*side))
        self.advance(4)

    def heal(self) -> None:
        self.heal_partition()
        self.advance(7)

    def kill_all(self) -> None:
        for name in self.others():
            self.kill(name, with_machine=True)

    def start_all(self, *names: str) -> None:
        for name in names:
            self.start(name)
        self.advance(6)


@pytest.mark.parametrize("partition", ["serve", "refuse"])
def test_side_without_a_copy_opens_the_room_locked_for_its_participants(partition: str) -> None:
    cluster = LockedRoom(partition=partition)
    cluster.split(*cluster.copies)
    cluster.assert_locked_at(*cluster.rest)
    cluster.enter_at(cluster.rest[0], "alice")
    cluster.assert_locked_at(*cluster.rest)
    cluster.heal()
    cluster.assert_locked_at(*cluster.others())


@pytest.mark.parametrize("order", [*permutations("abc")], ids="".join)
def test_lock_survives_a_crash_of_all_nodes_in_any_order_of_their_return(order: tuple[str, ...]) -> None:
    cluster = LockedRoom("abc")
    cluster.kill_all()
    for name in order:
        cluster.start_all(name)
        cluster.assert_locked_at(*cluster.others())
        cluster.enter_at(name, "alice")


def test_node_with_an_empty_disk_opens_no_room_while_records_arrive_however_slowly() -> None:
    cluster = LockedRoom("ab")
    cluster.kill_all()
    cluster.start_all("a")
    router = cluster.nodes["a"].router
    router._handlers[wire.RoomSetupRecordsRequest] = lambda *request: cluster.clock.later(
        SETTLE_TIMEOUT_SECONDS + 2, lambda: router.room_setup.send_missing(*request)
    )
    cluster.ledgers["b"] = MemoryBanStorage()
    cluster.start_all("b")
    assert not cluster.nodes["b"].router.roster.is_settled
    cluster.advance(2)
    cluster.kill("a")
    cluster.assert_locked_at("b")


def test_room_that_has_opened_without_its_record_takes_the_lock_when_the_record_arrives() -> None:
    cluster = LockedRoom("ab")
    cluster.kill_all()
    cluster.ledgers["b"] = MemoryBanStorage()
    cluster.start_all("b")
    otto = cluster.moderate_at("b")
    cluster.start_all("a")
    assert otto.call("roomInfo")["room"]["locked"]
    cluster.enter_at("b", "alice")


def test_room_that_ends_normally_ends_its_lock_at_all_nodes() -> None:
    cluster = LockedRoom("abc")
    cluster.kill(absent := cluster.rest[0])
    cluster.alice.call("leave")
    cluster.mona.call("leave")
    cluster.start_all(absent)
    assert not [name for name, node in cluster.nodes.items() if node.plane.rule_store.find("room").lock]


def test_room_that_empties_on_one_side_stays_locked_on_both_until_it_has_ended_everywhere() -> None:
    cluster = LockedRoom("abc")
    cluster.split(cluster.first)
    cluster.advance(30)
    others = cluster.others(cluster.first)
    assert not any(cluster.nodes[name].plane.sessions.rooms for name in others)
    cluster.assert_locked_at(*cluster.others())
    cluster.heal()
    cluster.advance(CHECK_SECONDS)
    entry = cluster.nodes[others[0]].plane.register.get(LOCK_KIND, "room")
    assert entry.is_active(cluster.plane.wall() + OUTAGE_SECONDS)
    cluster.alice.call("leave")
    cluster.mona.call("leave")
    cluster.enter_at(others[0], "eve")


@pytest.mark.parametrize("lost", ["successor", "other"])
def test_lost_machine_keeps_no_unrelated_room_locked(lost: str) -> None:
    cluster = LockedRoom("abc")
    cluster.kill(cluster.copies[1] if lost == "successor" else cluster.rest[0], with_machine=True)
    cluster.advance(45)
    for client in cluster.alice, cluster.mona:
        client.call("leave")
    cluster.advance(6)
    for name in cluster.others():
        assert not cluster.enter_at(name, "eve").call("roomInfo")["room"]["locked"]


@pytest.mark.parametrize("has_returned", [False, True])
def test_closed_link_to_the_owner_prolongs_the_lock_only_while_a_participant_is_missing(has_returned: bool) -> None:
    """The others cannot tell the kill from a proxy that has closed the links of a running owner."""
    cluster = LockedRoom("abc")
    cluster.kill(cluster.first)
    cluster.advance(1)
    for identity in ("mona", "alice") if has_returned else ("mona",):
        cluster.enter_at(cluster.rest[0], identity).call("leave")
    cluster.advance(10)
    assert not any(cluster.nodes[name].plane.sessions.rooms for name in cluster.others())
    assert (cluster.nodes[cluster.rest[0]].plane.rule_store.find("room").lock is None) == has_returned


def test_room_that_has_lost_a_participant_with_a_machine_stays_locked_until_soon_after_its_return() -> None:
    cluster = LockedRoom("abc")
    cluster.enter_at(lost := cluster.rest[0], "alice")
    cluster.kill(lost, with_machine=True)
    cluster.advance(50)
    cluster.mona.call("leave")
    assert not cluster.nodes[cluster.first].plane.sessions.rooms
    cluster.assert_locked_at(cluster.first)
    cluster.start_all(lost)
    cluster.advance(CHECK_SECONDS)
    assert not cluster.plane.register.get(LOCK_KIND, "room").is_active(cluster.plane.wall() + RETURN_SECONDS)


@pytest.mark.parametrize("skew", [0, -600])
def test_unlock_is_not_undone_by_a_node_that_reopens_the_room_from_its_old_record(skew: float) -> None:
    cluster = LockedRoom("abc")
    cluster.kill(stale := cluster.rest[0])
    cluster.use_system_clocks()
    cluster.skews[cluster.first] = skew
    cluster.mona.call("unlockRoom")
    cluster.advance(1)
    cluster.kill_all()
    cluster.skews.clear()
    cluster.start_all(stale)
    otto = cluster.moderate_at(stale)
    assert otto.call("roomInfo")["room"]["locked"]
    cluster.advance(1)
    cluster.start_all(*cluster.copies)
    cluster.enter_at(stale, "eve")


def test_inherited_lock_yields_to_an_unlock_on_the_other_side() -> None:
    cluster = LockedRoom()
    cluster.split(*cluster.copies)
    cluster.moderate_at(cluster.rest[0])
    cluster.mona.call("unlockRoom")
    cluster.heal()
    cluster.enter_at(cluster.first, "eve")


def test_rules_that_one_side_has_saved_do_not_undo_an_unlock_on_the_other() -> None:
    cluster = LockedRoom()
    cluster.split(*cluster.copies)
    cluster.moderate_at(cluster.rest[0]).call("leave")
    cluster.assert_locked_at(*cluster.rest)
    cluster.mona.call("unlockRoom")
    for client in (cluster.alice, cluster.mona):
        client.call("leave")
    cluster.heal()
    cluster.enter_at(cluster.rest[0], "eve")


def test_takeover_from_an_outdated_replica_keeps_the_newer_lock() -> None:
    cluster = LockedRoom("abc")
    cluster.mona.call("unlockRoom")
    cluster.advance(1)
    owner, successor = (cluster.nodes[name] for name in cluster.copies)
    cluster.network.cut(owner.member, successor.member)
    cluster.mona.request("lockRoom")
    cluster.advance(0.3)
    cluster.kill(cluster.first, with_machine=True)
    cluster.advance(12)
    cluster.assert_locked_at(*cluster.others())


def test_lock_does_not_expire_at_a_node_whose_clock_is_ahead() -> None:
    cluster = LockedRoom("abc")
    ahead = cluster.rest[0]
    cluster.use_system_clocks()
    cluster.skews[ahead] = 3 * OUTAGE_SECONDS
    cluster.advance(CHECK_SECONDS + 30)
    assert cluster.nodes[ahead].plane.rule_store.find("room").lock is not None
