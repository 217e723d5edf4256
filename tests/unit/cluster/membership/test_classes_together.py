"""The classes of `palaver.cluster` work with each other's objects."""

import json
import time
from collections import Counter
from pathlib import Path

import pytest

from palaver.cluster import (
    BootstrapConfig,
    BroadcastBuffer,
    Cluster,
    ClusterManager,
    DiagnosticTool,
    FailureDetector,
    FanoutStrategy,
    GossipBackoff,
    GossipEnvelope,
    GossipMessage,
    GossipStrategy,
    KeyManager,
    MembershipTable,
    MemoryNetwork,
    MessageCache,
    MetricsExporter,
    MetricsTracker,
    Node,
    NodeMetadata,
    ProductionNode,
    StateStore,
    Transport,
    WriteAheadLog,
)
from palaver.core import BroadcastReceived

EAST, WEST = NodeMetadata("eu", "east"), NodeMetadata("eu", "west")


async def test_all_cluster_classes_form_run_diagnose_and_restore_one_cluster(
    tmp_path: Path, capfd: pytest.CaptureFixture[str]
) -> None:
    now = time.monotonic() + 600  # ahead of the calls without `now`, which therefore do not move the nodes' clocks
    keys = {name: KeyManager(name.encode().ljust(32)) for name in ("ada", "ben", "cem", "dia", "eva")}
    ada, ben, cem, dia, eva = nodes = [
        ProductionNode(name, keys[name], metadata=WEST if name == "eva" else EAST, seed=1, now=now, unix_time=1e9)
        for name in keys
    ]

    # ben sends its view to a peer, over a transport.
    peer = GossipStrategy(ben.metadata).select_peer([ada])
    assert peer is not None
    assert FanoutStrategy().select_targets([peer], 3) == [ada]
    assert GossipBackoff().should_send(peer.node_id)
    network = MemoryNetwork()
    here, there = network.transport(ben.node_id), network.transport(ada.node_id)
    here.add_peer(ada.node_id, there.address)
    there.add_peer(ben.node_id, here.address)
    transport: Transport = here
    await transport.send(peer.node_id, GossipMessage(ben.membership.snapshot(), keys["ben"]).encode())
    data = await there.receive(ben.node_id)
    message, envelope, cache = GossipMessage.decode(data), GossipEnvelope.decode(data), MessageCache()
    assert (message.sender_id, message.signature) == (ben.node_id, envelope.signature)
    assert (envelope.type, envelope.payload) == (1, ben.membership.snapshot_bytes())
    assert keys["ben"].verify_signature(data, KeyManager(keys["ben"].get_private_key()).sign(data))
    assert not cache.is_duplicate(message.signature)
    assert ada.receive_gossip(message)
    cache.track(message.signature)
    assert cache.is_duplicate(message.signature)
    assert ada.membership.members.keys() == {ada.membership.self_node_id, ben.node_id}

    # ada logs the news about cem, and passes it on.
    buffer, news = BroadcastBuffer(), ada.membership.merge_bytes(cem.membership.snapshot_bytes()).news
    with WriteAheadLog(tmp_path / "changes.wal") as log:
        log.append(news)
    buffer.add_change(cem.node_id, news)
    ben.membership.merge_bytes(b"".join(buffer.next_batch()))
    assert cem.node_id in ben.membership

    # All nodes join, and run together.
    config = BootstrapConfig([ada.address])
    assert ClusterManager(dia).join(*config.get_seed_nodes())
    assert ClusterManager(eva).join(ada)
    assert ben.gossip_to(ada)
    cluster, detector = Cluster(GossipStrategy(seed=1)), FailureDetector()
    for node in nodes:
        cluster.add_node(node)

    def run(seconds: float) -> None:
        nonlocal now
        for _ in range(round(seconds / config.get_gossip_interval())):
            now += config.get_gossip_interval()
            cluster.gossip_round(now=now)
            for node_id in cluster.nodes:
                detector.record_heartbeat(node_id, now=now)

    run(5)
    ClusterManager(ada).broadcast_change(b"change")
    run(1)
    assert BroadcastReceived(ada.node_id, False, b"change") in eva.drain()
    table = MembershipTable("observer")
    assert table.merge(ada.membership.snapshot()).keys() == cluster.nodes.keys()
    record = Node(eva.node_id, *ada.membership[eva.node_id], metadata=eva.metadata)
    assert (record.incarnation, record.status, record.heartbeat(now)) == (eva.incarnation, eva.status, now)
    cluster.print_all_memberships()
    assert capfd.readouterr().out.count(eva.node_id) == 6

    # eva crashes, and dia leaves.
    tool = DiagnosticTool(ada.metrics)
    assert tool.report_gossip_activity().healthy
    assert tool.report_heartbeat_health().healthy
    cluster.remove_node(eva)
    run(4)
    assert [node.name for node in nodes if detector.check_suspicion(node.node_id, now=now)] == ["eva"]
    assert ada.membership[eva.node_id][1] == "unreachable"
    assert ClusterManager(ada).leave(eva.node_id)
    assert ClusterManager(dia).leave(dia.node_id)
    run(2)
    assert [ben.membership[node.node_id][1] for node in nodes] == ["alive", "alive", "alive", "left", "dead"]
    assert eva.node_id in str(tool.report_failures())
    assert isinstance(ada.metrics, MetricsTracker)
    exported = json.loads(MetricsExporter(ada.metrics).export("json"))
    values = {name: metric["samples"][0]["value"] for name, metric in exported.items()}
    assert values["palaver_gossip_suspicions"] == ada.metrics.get_summary().suspicions > 0
    assert values["palaver_gossip_probes"] == ada.metrics["probes"] > 0

    # ada restarts from its disk.
    with StateStore(tmp_path / "state") as store, WriteAheadLog(tmp_path / "changes.wal") as log:
        store.save_membership(ada.membership)
        state = store.load_state()
        assert state is not None
        restarted = ProductionNode("ada", keys["ada"], now=now, unix_time=1e9 + 60)
        for _, _, change in log.replay():
            restarted.membership.merge_bytes(change)
        assert cem.node_id in restarted.membership
        restarted.membership.merge_bytes(state.snapshot)
    assert [restarted.membership[node.node_id][1] for node in nodes] == ["alive", "alive", "alive", "left", "dead"]


def nodes_in_zones() -> list[ProductionNode]:
    """Return six nodes, two in each of three zones."""
    return [
        ProductionNode(
            str(number),
            KeyManager(bytes([number] * 32)),
            metadata=NodeMetadata("eu", f"zone-{number // 2}"),
            seed=number,
            now=0.0,
            unix_time=1e9,
        )
        for number in range(6)
    ]


def test_strategy_selects_the_same_peers_among_nodes_members_and_records() -> None:
    first, *others = nodes_in_zones()
    for other in others:
        first.gossip_to(other, now=0.0)
    members = [member for other in others if (member := first.member(other.node_id))]
    records = [Node(other.node_id, metadata=other.metadata) for other in others]
    choices = []
    for peers in (others, members, records):
        strategy = GossipStrategy(first.metadata, seed=1)
        choices.append(Counter(strategy.select_peers(peers, 1)[0].node_id for _ in range(1_000)))  # type: ignore[attr-defined]
    assert choices[0] == choices[1] == choices[2]
    assert 700 < choices[0][others[0].node_id] < 800


def test_cluster_prefers_the_own_zone_of_each_node() -> None:
    cluster, nodes = Cluster(GossipStrategy(seed=1)), nodes_in_zones()
    for node in nodes:
        cluster.add_node(node)
    for _ in range(40):
        cluster.gossip_round(now=0.0)  # no time passes, so no probe adds to the counts
    for node in nodes:
        counts = node.metrics.gossip_counts
        local = sum(count for node_id, count in counts.items() if cluster.nodes[node_id].metadata == node.metadata)
        assert local > sum(counts.values()) / 2  # a fifth without zones
