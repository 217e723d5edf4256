"""Bans and revocations apply at every node of a cluster, including nodes that were down or partitioned."""

from typing import Any

import pytest

from harness.simulation.memory_links import MemoryLinks
from harness.simulation.nodes import Cluster
from harness.simulation.plane import Refusal
from palaver.cluster.rooms import wire
from palaver.cluster.rooms.records import SYNC_SECONDS
from palaver.protocol.close_codes import CloseCode
from palaver.protocol.errors import ProtocolError
from palaver.records.bans import BanRecord
from palaver.records.ledger import MemoryBanStorage
from palaver.signaling.administration import OPERATOR, ModerationService

NODES = "abcde"


@pytest.fixture
def cluster() -> Cluster:
    return Cluster(*NODES)


def operator(cluster: Cluster, node: str) -> ModerationService:
    return cluster.nodes[node].plane.administration


def ban(cluster: Cluster, node: str, identity: str = "bob", seconds: int | None = None) -> BanRecord:
    ruling, _ = operator(cluster, node).ban(identity, "", seconds, "", OPERATOR)
    return ruling


def bans(cluster: Cluster) -> dict[str, list[tuple[str, str, int | None]]]:
    """Node → id, identity and seconds that are left of each ban there."""

    def left(node: str, each: BanRecord) -> int | None:
        return None if each.until is None else round(each.until - operator(cluster, node).wall())

    return {
        name: [(each.id, each.identity, left(name, each)) for each in operator(cluster, name).bans_after("")]
        for name, node in cluster.nodes.items()
        if node.runs
    }


def test_shorter_operator_ban_ends_a_session_that_a_moderators_longer_ban_spared(cluster: Cluster) -> None:
    cluster.enter_at("a", "bob", "lobby")
    moderator, stay = (
        cluster.enter_at("a", identity, room, role="moderator") for identity, room in (("mo", "lobby"), ("bob", "two"))
    )
    assert cluster.owner("lobby") != cluster.owner("two"), "else it were known that he is her equal there"
    moderator.call("kickUser", identity="bob", ban={"scope": "all"})
    cluster.advance(0.1)
    assert stay.closed is None
    ban(cluster, "c", seconds=60)
    cluster.advance(0.1)
    assert stay.closed is not None


def test_ban_at_one_node_ends_sessions_and_refuses_joins_at_all_nodes(cluster: Cluster) -> None:
    rooms = [f"room {number}" for number in range(12)]
    stays = [cluster.enter_at("a", "bob", room) for room in rooms]
    witnesses = [cluster.enter_at("b", "carol", room) for room in rooms]
    assert {cluster.owner(room) for room in rooms} == set(NODES)
    ban(cluster, "c")
    cluster.advance(0.1)
    assert {stay.closed for stay in stays} == {(CloseCode.BANNED, "kicked")}
    assert all([each["event"] for each in one.take()] == ["peerLeft"] for one in witnesses)
    for room in rooms:
        with pytest.raises(Refusal, match="banned"):
            cluster.enter_at("d", "bob", room)


def test_token_revocation_applies_at_all_nodes(cluster: Cluster) -> None:
    moderator = cluster.enter_at("a", "olivia", "room", role="owner")
    old = cluster.token("bob")
    cluster.advance(2.0)
    moderator.call("kickUser", identity="bob", revokeBefore=cluster.now + 1_700_000_000)
    for room in map(str, range(12)):
        with pytest.raises(Refusal, match="token_revoked"):
            cluster.connect_at("b").join(room, token=old)
    cluster.advance(1.0)
    cluster.enter_at("b", "bob", "room")


def test_moderators_ban_spares_sessions_of_higher_rank_but_refuses_new_joins(cluster: Cluster) -> None:
    moderator = cluster.enter_at("a", "mo", "here", role="moderator")
    cluster.enter_at("a", "olivia", "here")
    stays = [cluster.enter_at("b", "olivia", str(number), role="owner") for number in range(12)]
    elsewhere = [stay for number, stay in enumerate(stays) if cluster.owner(str(number)) != cluster.owner("here")]
    for stay in stays:
        if stay not in elsewhere:
            stay.call("leave")
    moderator.call("kickUser", identity="olivia", ban={"scope": "all"})
    cluster.advance(0.1)
    assert elsewhere
    assert all(stay.closed is None for stay in elsewhere)
    with pytest.raises(Refusal, match="banned"):
        cluster.enter_at("c", "olivia", "another")


def test_returning_or_new_node_learns_existing_bans(cluster: Cluster) -> None:
    cluster.kill("e")
    held = sorted((ban(cluster, "a"), ban(cluster, "b", "carol")), key=lambda each: each.id)
    cluster.start("e")
    cluster.start("f")
    cluster.advance(1.0)
    assert bans(cluster) == {name: [(each.id, each.identity, None) for each in held] for name in "abcdef"}
    assert {each.id for each in cluster.ledgers["e"].load()} == {each.id for each in held}


def test_bans_from_both_sides_of_a_partition_are_merged(cluster: Cluster) -> None:
    cluster.partition("ab", "cde")
    cluster.advance(3.0)
    first = ban(cluster, "a", seconds=600)
    cluster.advance(1.0)
    ban(cluster, "d", seconds=3600)
    ban(cluster, "e", "carol")
    cluster.advance(0.1)
    assert [len(each) for each in bans(cluster).values()] == [1, 1, 2, 2, 2]
    cluster.heal_partition()
    cluster.advance(3.0)
    (found,) = {str(each) for each in bans(cluster).values()}
    ((id, _, left), (_, other, _)) = sorted(bans(cluster)["a"], key=lambda row: row[1])
    assert (id, left, other) == (first.id, 3597, "carol"), found
    operator(cluster, "c").lift_ban(id)
    cluster.advance(0.1)
    assert {len(each) for each in bans(cluster).values()} == {1}


def test_returning_node_does_not_revive_a_lifted_ban(cluster: Cluster) -> None:
    lifted = [ban(cluster, "a", seconds=120), ban(cluster, "a", "carol")]
    cluster.advance(0.1)
    cluster.kill("e")
    cluster.partition("d", "abc")
    cluster.advance(3.0)
    for each in lifted:
        operator(cluster, "b").lift_ban(each.id)
    cluster.advance(0.1)
    again = ban(cluster, "c", "carol", seconds=60)
    cluster.start("e")
    cluster.heal_partition()
    cluster.advance(3.0)
    assert {tuple(each) for each in bans(cluster).values()} == {((again.id, "carol", 57),)}
    ids = {each.id for each in lifted}
    assert all(ids <= {each.id for each in disk.lifted()} for disk in cluster.ledgers.values())
    cluster.advance(2 * 190.0)  # a clock may be wrong, so an expired record stays for as long again
    assert all(
        [each.identity for each in disk.lifted() if each.id in ids] == ["carol"] for disk in cluster.ledgers.values()
    )


def test_ban_extended_during_a_partition_survives_being_lifted_on_the_other_side(cluster: Cluster) -> None:
    held = ban(cluster, "a", seconds=600)
    cluster.advance(0.1)
    cluster.partition("ab", "cde")
    cluster.advance(3.0)
    ban(cluster, "c", seconds=3600)
    operator(cluster, "b").lift_ban(held.id)
    cluster.heal_partition()
    cluster.advance(3.0)
    assert {tuple(each) for each in bans(cluster).values()} == {((held.id, "bob", 3597),)}


def test_ban_duration_is_unaffected_by_clock_skew(cluster: Cluster) -> None:
    cluster.use_system_clocks()
    cluster.skews |= {"b": 3600.0, "c": -3600.0}
    cluster.kill("e")
    ban(cluster, "a", seconds=600)
    ban(cluster, "b", "carol", seconds=600)
    cluster.advance(0.1)
    cluster.start("e")
    cluster.advance(1.0)
    for _ in range(3):  # whoever compares finds nothing to take over again
        cluster.advance(100.0)
        (held,) = {tuple((identity, left) for _, identity, left in each) for each in bans(cluster).values()}
        assert dict(held).keys() == {"bob", "carol"}
    assert set(dict(held).values()) == {299}
    cluster.advance(298.0)
    assert {len(each) for each in bans(cluster).values()} == {2}
    cluster.advance(2.0)
    assert {len(each) for each in bans(cluster).values()} == {0}


def test_ban_spreads_along_a_chain_of_nodes_by_periodic_sync(cluster: Cluster) -> None:
    members = [node.member for node in cluster.nodes.values()]
    for place, member in enumerate(members):
        for other in members[place + 2 :]:
            cluster.network.cut(member, other)
    cluster.advance(3.0)
    ban(cluster, "a")
    cluster.advance(0.1)
    assert (len(bans(cluster)["c"]), len(bans(cluster)["e"])) == (1, 0)
    cluster.advance(len(NODES) * SYNC_SECONDS)
    assert {len(each) for each in bans(cluster).values()} == {1}


def test_ban_sync_sends_only_the_missing_record(monkeypatch: pytest.MonkeyPatch) -> None:
    cluster = Cluster("a", "b")
    known = [BanRecord(f"b{number}", "ban", f"guest {number}", 1_700_000_000.0, "operator") for number in range(5000)]
    operator(cluster, "a").apply_replicated(known, operator(cluster, "a").wall())
    cluster.advance(2 * SYNC_SECONDS)
    assert {len(each) for each in bans(cluster).values()} == {5000}
    cluster.kill("b")
    ban(cluster, "a")
    said: list[bytes] = []
    send = MemoryLinks.send
    monkeypatch.setattr(MemoryLinks, "send", lambda self, to, message: said.append(message) or send(self, to, message))
    cluster.start("b")
    cluster.advance(1.0)
    assert {len(each) for each in bans(cluster).values()} == {5001}
    told = [each for message in said if isinstance(each := wire.decode(message), wire.BanRecords)]
    assert sum(len(each.rulings) for each in told) == 1
    assert sum(map(len, said)) < 50_000


class FullDisk(MemoryBanStorage):
    is_full = True

    def record(self, rulings: Any) -> None:
        if self.is_full:
            raise OSError(28, "No space left on device")
        super().record(rulings)


def test_ban_that_cannot_be_stored_is_not_replicated() -> None:
    cluster = Cluster("a", "b")
    cluster.ledgers["c"] = FullDisk()
    cluster.start("c")
    cluster.advance(1.0)
    with pytest.raises(ProtocolError, match="cannot be stored"):
        ban(cluster, "c")
    cluster.advance(1.0)
    assert {len(each) for each in bans(cluster).values()} == {0}


def test_replicated_ban_applies_despite_a_full_disk_and_is_stored_later() -> None:
    cluster = Cluster("a", "b")
    disk = cluster.ledgers["c"] = FullDisk()
    cluster.start("c")
    cluster.advance(1.0)
    ban(cluster, "a")
    cluster.advance(0.1)
    assert {len(each) for each in bans(cluster).values()} == {1}
    disk.is_full = False
    cluster.advance(70.0)
    assert [each.identity for each in disk.load()] == ["bob"]


def test_ban_record_of_an_unknown_kind_is_skipped(cluster: Cluster) -> None:
    message = wire.BanRecords(0.0, [wire.encode({"id": "x", "kind": "warn"}), b"\xc1"])
    cluster.nodes["a"].router.received(cluster.nodes["b"].member, [wire.encode(message)])
    assert {len(each) for each in bans(cluster).values()} == {0}
