"""Register entries reach all nodes, despite downtime, partitions and mixed releases."""

import pytest

from harness.simulation.ledger import run_now
from harness.simulation.nodes import Cluster
from palaver.cluster.rooms import wire
from palaver.records.record_kinds import KINDS
from palaver.records.replicated_store import ReplicatedEntryStore

NODES = "abcde"


@pytest.fixture
def cluster() -> Cluster:
    return Cluster(*NODES)


def register(cluster: Cluster, node: str) -> ReplicatedEntryStore:
    return cluster.nodes[node].plane.register


def known(cluster: Cluster) -> set[tuple[tuple[str, bytes], ...]]:
    """What is prepared, as different nodes see it: one thing where they agree."""
    running = [name for name, node in cluster.nodes.items() if node.runs]
    return {tuple((each.id, each.body) for each in register(cluster, name).after("room")) for name in running}


def test_replicated_store_entry_reaches_all_nodes_and_survives_their_restart(cluster: Cluster) -> None:
    heard: list[str] = []
    register(cluster, "d").subscribe("room", lambda entry: heard.append(entry.id))
    run_now(register(cluster, "a").put("room", "daily", b"1"))
    cluster.advance(0.1)
    assert known(cluster) == {(("daily", b"1"),)}
    assert heard == ["daily"]
    for each in NODES:
        cluster.kill(each)
    cluster.start("e")
    assert known(cluster) == {(("daily", b"1"),)}


def test_returning_node_catches_up_on_the_replicated_store_and_revives_no_deleted_entry(
    cluster: Cluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setitem(KINDS, "room", KINDS["room"]._replace(lifetime=10.0))  # a day takes a minute to play
    for id in ("changed", "dropped", "short"):
        run_now(register(cluster, "a").put("room", id, b"1"))
    cluster.advance(0.1)
    cluster.kill("e")
    cluster.partition("d", "abc")
    cluster.advance(3.0)
    run_now(register(cluster, "b").put("room", "changed", b"2"))
    run_now(register(cluster, "b").drop("room", "dropped"))
    run_now(register(cluster, "b").put("room", "short", b"2", until=register(cluster, "b")._wall()))
    cluster.advance(100.0)
    cluster.start("e")
    cluster.heal_partition()
    cluster.advance(3.0)
    assert known(cluster) == {(("changed", b"2"),)}


def test_replicated_store_converges_on_the_later_write_despite_clock_skew_and_partitions(cluster: Cluster) -> None:
    cluster.use_system_clocks()
    cluster.skews |= {"b": 3600.0}
    run_now(register(cluster, "b").put("room", "x", b"by the fast clock"))
    cluster.advance(0.1)
    run_now(register(cluster, "a").put("room", "x", b"later, by the slow one"))
    cluster.advance(0.1)
    assert known(cluster) == {(("x", b"later, by the slow one"),)}
    cluster.partition("ab", "cde")
    cluster.advance(3.0)
    run_now(register(cluster, "a").put("room", "x", b"1"))
    run_now(register(cluster, "c").put("room", "x", b"2"))
    cluster.heal_partition()
    cluster.advance(3.0)
    assert known(cluster) in ({(("x", b"1"),)}, {(("x", b"2"),)})


def test_replicated_store_keeps_entries_of_an_unknown_kind_for_newer_releases(cluster: Cluster) -> None:
    run_now(register(cluster, "a").put("pipeline", "x", b"?"))
    message = wire.RoomSetupRecords([b"\xc1", wire.encode({"kind": "room", "id": "y", "version": 1, "colour": "red"})])
    cluster.nodes["b"].router.received(cluster.nodes["a"].member, [wire.encode(message)])
    cluster.advance(0.1)
    assert {register(cluster, name).get("pipeline", "x").body for name in NODES} == {b"?"}
    assert register(cluster, "b").get("room", "y") is not None
