"""The founding classes of the gossip cluster: every method takes its founding arguments, by position and by name."""

import copy
import json
import pickle

import pytest

from harness.suite.waiting import wait_until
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
    UdpTransport,
    WriteAheadLog,
)
from palaver.core import ArgumentError, AsyncCluster, BroadcastReceived, NodeRecord, SignatureError, parts


@pytest.fixture(params=["by position", "by name"])
def call(request):
    """Return a function that passes its keyword arguments on, either in their order or by their names."""
    if request.param == "by name":
        return lambda function, **arguments: function(**arguments)
    return lambda function, **arguments: function(*arguments.values())


def statuses(members):
    return {node_id: status for node_id, (_, status, _) in members.items()}


def test_node_holds_its_fields_and_records_a_heartbeat(call):
    node = call(Node, node_id="node-1", incarnation=2, status="suspect", last_heartbeat=0.001)
    assert (node.node_id, node.incarnation, node.status, node.last_heartbeat) == ("node-1", 2, "suspect", 0.001)
    assert repr(node) == 'Node("node-1", incarnation=2, status="suspect", last_heartbeat=0.001)'
    node.heartbeat()
    assert node.last_heartbeat > 0.001


def test_node_metadata_locates_a_node(call):
    metadata = call(NodeMetadata, region="eu", zone="eu-1")
    assert (metadata.region, metadata.zone) == ("eu", "eu-1")
    assert Node("a", metadata=metadata).metadata == ProductionNode("a", metadata=metadata).metadata == metadata


def test_membership_table_updates_rows_and_merges_a_table_or_its_snapshot(call):
    mine, yours = call(MembershipTable, self_node_id="mine"), MembershipTable("yours")
    call(yours.update, node_id="node-1", incarnation=1, status="alive")
    call(mine.merge, incoming_table=yours)
    assert mine.self_node_id == "mine"
    assert statuses(mine.members) == {"mine": "alive", "yours": "alive", "node-1": "alive"}
    assert mine.members["node-1"] == (1, "alive", yours.members["node-1"][2])

    call(yours.update, node_id="node-1", incarnation=1, status="dead")
    call(mine.merge, incoming_table=yours.snapshot())
    assert mine.snapshot()["node-1"][:2] == (1, "dead")
    assert repr(mine).startswith('MembershipTable("mine", 3 members, 2 alive')


def test_production_node_gossips_and_leaves(call, capsys):
    ada, ben, cem = call(ProductionNode, name="ada"), ProductionNode("ben"), ProductionNode("cem")
    record = Node(ada.node_id, ada.incarnation, ada.status, ada.last_heartbeat)
    assert ada.name == "ada"
    assert ada.membership == {record.node_id: (record.incarnation, "alive", record.last_heartbeat)}
    ada.heartbeat()
    assert ada.last_heartbeat > record.last_heartbeat

    call(ada.gossip_to, other_node=ben)
    assert ben.membership.keys() == {ada.node_id, ben.node_id}
    assert ben.node_id in ada.metrics.gossip_counts
    call(cem.membership.merge, incoming_table=ben.membership)
    cem.print_membership()
    assert {line.split()[-1] for line in capsys.readouterr().out.splitlines()[1:]} == {"ada", "ben", "cem"}

    call(ada.update_status, new_status="left")
    for _ in range(3):  # the departure follows a handshake
        for sender, receiver in ((ada, ben), (ben, ada)):
            for _, packet, stream in sender.send_gossip():
                receiver.receive_gossip(packet, sender.address, stream=stream)
    assert ada.status == statuses(ben.membership)[ada.node_id] == "left"


def test_gossip_strategy_selects_each_peer_in_time(call):
    strategy, nodes = GossipStrategy(seed=1), [Node("a"), ProductionNode("b"), "c"]
    assert {call(strategy.select_peer, node_list=nodes) for _ in range(50)} == set(nodes)


def test_fanout_strategy_selects_k_distinct_targets(call):
    targets = call(FanoutStrategy().select_targets, nodes=["a", "b", "c", "d"], k=3)
    assert len(targets) == len(set(targets) & {"a", "b", "c", "d"}) == 3


def test_gossip_backoff_limits_each_receiver_separately(call):
    backoff = GossipBackoff(rate=0.001, burst=2)
    assert [call(backoff.should_send, to_node_id=node_id) for node_id in "aaab"] == [True, True, False, True]


def test_gossip_message_carries_a_signed_snapshot(call):
    keys, table = KeyManager(), MembershipTable("node-1")
    sent = call(GossipMessage, membership_snapshot=table.snapshot(), keys=keys)
    received = GossipMessage.decode(sent.encode())
    assert received == GossipMessage(table, keys)
    assert (received.sender_id, received.membership_snapshot) == (keys.node_id, {"node-1": (0, "alive", 0.0)})
    with pytest.raises(SignatureError):
        GossipMessage.decode(sent.encode().replace(sent.signature, bytes(64)))


def test_gossip_envelope_carries_a_named_type_and_a_signed_dict(call):
    sent = call(GossipEnvelope, type="ping", payload={"from": "node-1", "seen": [1, None]}, keys=KeyManager())
    received = GossipEnvelope.decode(sent.encode())
    assert (received.type, received.payload) == ("ping", {"from": "node-1", "seen": [1, None]})
    assert sent.encode().endswith(received.signature) and len(received.signature) == 64
    for original, forged in ((b"ping", b"pong"), (b"node-1", b"node-2")):
        with pytest.raises(SignatureError):
            GossipEnvelope.decode(sent.encode().replace(original, forged))


def test_key_manager_verifies_signatures_of_its_private_key(call):
    keys = KeyManager()
    signature = KeyManager(keys.get_private_key()).sign(b"data")
    assert call(keys.verify_signature, data=b"data", signature=signature)
    assert not call(keys.verify_signature, data=b"other", signature=signature)


def test_message_cache_recognizes_tracked_ids(call):
    cache = MessageCache()
    call(cache.track, msg_id="message-1")
    assert [call(cache.is_duplicate, msg_id=msg_id) for msg_id in ("message-1", "message-2")] == [True, False]


def test_broadcast_buffer_hands_out_each_change_a_limited_number_of_times():
    buffer, changes = BroadcastBuffer(), [{"node-1": "dead"}, b"moved"]
    buffer.add_change(changes[0])
    buffer.add_change("node-2", b"replaced")
    buffer.add_change("node-2", changes[1])
    buffer.add_change(changes[0])
    batches = [sorted(buffer.next_batch(), key=str, reverse=True) for _ in range(buffer.transmit_limit + 1)]
    assert batches == [changes] * buffer.transmit_limit + [[]]


def test_failure_detector_suspects_a_silent_node_until_its_next_heartbeat(call):
    detector = FailureDetector(expected_interval=0.001)
    detector.record_heartbeat("node-1", now=0.0)  # the start of the monotonic clock, which is long ago
    assert call(detector.check_suspicion, node_id="node-1")
    call(detector.record_heartbeat, node_id="node-1")
    assert not call(detector.check_suspicion, node_id="node-1")


@pytest.mark.parametrize("kind", ["memory", "udp"])
async def test_transport_delivers_a_dict(call, kind):
    network = MemoryNetwork()
    ada, ben = [network.transport(name) if kind == "memory" else await UdpTransport.open(name) for name in "ab"]
    ada.add_peer("b", ben.address)
    ben.add_peer("a", ada.address)
    sender: Transport = ada
    await call(sender.send, to_node_id="b", payload={"type": "ping", "seq": 1})
    await call(sender.send, to_node_id="b", payload=b'{"seq":2}')
    assert [await call(ben.receive, from_node_id="a") for _ in range(2)] == [{"type": "ping", "seq": 1}, b'{"seq":2}']
    with pytest.raises(TypeError, match="bytes or a dict, not GossipEnvelope"):
        await sender.send("b", GossipEnvelope("ping", {}, KeyManager()))
    await ada.close()
    await ben.close()


def test_cluster_spreads_the_membership_of_its_nodes_in_rounds(call, capsys):
    ada, ben, cem, strategy = ProductionNode("ada"), ProductionNode("ben"), ProductionNode("cem"), GossipStrategy()
    cluster = Cluster(nodes=[ada], strategy=strategy)
    call(cluster.add_node, node=ben)
    call(cluster.add_node, node=cem)
    call(cluster.remove_node, node=cem)
    assert (list(cluster.nodes.values()), cluster.strategy) == ([ada, ben], strategy)
    cluster.gossip_round()
    assert ada.membership.keys() == ben.membership.keys() == cluster.nodes.keys()
    cluster.print_all_memberships()
    assert capsys.readouterr().out.count(ben.node_id) == 3  # its heading, and a row in each view


def test_cluster_manager_joins_and_removes_nodes_and_spreads_the_change(call):
    cluster, ada, place = Cluster(), ProductionNode("ada"), NodeMetadata("eu", "eu-1")
    manager = ClusterManager(cluster)
    for node in (ada, ProductionNode("ben"), ProductionNode("cem"), Node("node-1", metadata=place)):
        assert call(manager.join, node=node)
        assert not call(manager.join, node=node)
    _, ben, cem, started = cluster.nodes.values()
    assert (started.name, started.metadata) == ("node-1", place)
    assert ada.membership.keys() == cluster.nodes.keys() != ben.membership.keys()
    manager.broadcast_change()
    assert all(node.membership.keys() == cluster.nodes.keys() for node in cluster.nodes.values())

    call(manager.leave, node_id=ada.node_id)
    call(manager.leave, node_id="node-1")
    manager.broadcast_change()
    assert list(cluster.nodes.values()) == [ben, cem]
    expected = {ada.node_id: "left", ben.node_id: "alive", cem.node_id: "alive", started.node_id: "left"}
    assert statuses(ben.membership) == statuses(cem.membership) == expected


def test_cluster_manager_of_one_node_joins_broadcasts_and_leaves(call):
    ada, ben = ProductionNode("ada"), ProductionNode("ben")
    cluster, manager = Cluster(nodes=[ada, ben]), ClusterManager(ada)

    def run_for_three_seconds():
        for _ in range(15):
            cluster.gossip_round(now=ada.last_heartbeat + 0.2)

    call(manager.join, node=ben)
    assert [f"{host}:{port}" for host, port in manager.seeds] == [ben.address]
    run_for_three_seconds()
    assert not call(manager.join, node=Node(ben.node_id))  # the same seed
    manager.broadcast_change(b"change")
    run_for_three_seconds()
    assert BroadcastReceived(ada.node_id, False, b"change") in ben.drain()
    call(manager.leave, node_id=ada.node_id)
    run_for_three_seconds()
    assert statuses(ben.membership)[ada.node_id] == "left"


def test_bootstrap_config_returns_its_seeds_and_interval():
    config = BootstrapConfig(["127.0.0.1:7001", "[::1]:7002"], gossip_interval=0.5)
    assert config.get_seed_nodes() == [("127.0.0.1", 7001), ("::1", 7002)]
    assert config.get_gossip_interval() == 0.5


def test_state_store_restores_the_membership_after_a_restart(tmp_path):
    table, restored = MembershipTable("mine"), MembershipTable("mine")
    with StateStore(tmp_path, table) as store:
        table.update("node-1", 3, "suspect")
        store.save_membership()
    with StateStore(tmp_path) as store:
        restored.merge(store.load_state())
    assert restored.members["node-1"][:2] == (3, "suspect")


def test_write_ahead_log_replays_changes_after_a_restart(call, tmp_path):
    changes = [{"node_id": "node-1", "status": "dead"}, b"bytes"]
    with WriteAheadLog(tmp_path / "changes.wal") as log:
        for change in changes:
            call(log.append, change=change)
    with WriteAheadLog(tmp_path / "changes.wal") as log:
        assert [change for _, _, change in log.replay()] == changes


@pytest.fixture
def metrics(call):
    """Return a tracker with two exchanges, a heartbeat and a suspicion."""
    tracker = MetricsTracker()
    call(tracker.record_gossip, sender_id="a", receiver_id="b")
    call(tracker.record_gossip, sender_id="a", receiver_id="c")
    call(tracker.record_heartbeat, node_id="b")
    call(tracker.record_suspicion, node_id="c")
    return tracker


def test_metrics_tracker_counts_by_node_and_in_total(metrics):
    assert metrics.gossip_counts == {"a": 2, "b": 1, "c": 1}
    assert list(metrics.heartbeat_times) == ["b"] and metrics.heartbeat_times["b"] > 0
    assert metrics.failure_suspicions == {"c": 1}
    summary = metrics.get_summary()
    assert (summary.gossips, summary.heartbeats, summary.suspicions, summary.nodes) == (2, 1, 1, 3)


def test_diagnostic_tool_reports_the_counters(call, metrics):
    tool = call(DiagnosticTool, metrics=metrics)
    assert tool.metrics is metrics
    assert tool.report_gossip_activity().findings == ("2 exchanges with 3 members, 1.3 on average",)
    assert tool.report_failures().findings == ("1 suspicions of 1 member", "c was suspected once")
    assert tool.report_heartbeat_health().findings == ("1 of 1 member send heartbeats on time",)


def test_metrics_exporter_emits_the_counters(metrics):
    exporter = MetricsExporter(metrics)
    assert b"\npalaver_gossip_exchanges_total 2.0\n" in exporter.export()
    assert json.loads(exporter.export("json"))["palaver_gossip_suspicions"]["samples"][0]["value"] == 1


class Worker(Node):
    def __init__(self, role, number):
        super().__init__(f"{role}-{number}", number, metadata=NodeMetadata("eu", "eu-1"))
        self.role = role


def test_subclass_of_node_has_its_own_constructor_and_works_as_a_node():
    worker = Worker("cache", 2)
    worker.heartbeat(5.0)
    for node in (worker, copy.deepcopy(worker), pickle.loads(pickle.dumps(worker))):
        assert (type(node), node.role, node.node_id, node.incarnation) == (Worker, "cache", "cache-2", 2)
        assert node.last_heartbeat == 5.0
    assert worker in GossipStrategy(worker.metadata).select_peers([*"abcdefgh", worker], 2)
    started = Cluster().add_node(worker)
    assert isinstance(started, Node) and (started.name, started.metadata) == ("cache-2", worker.metadata)


@pytest.mark.parametrize("base", [object, GossipStrategy])
@pytest.mark.parametrize("fanout", [1, 2])
def test_cluster_gossips_with_the_peers_that_its_own_strategy_selects(base, fanout):
    class FromOne(base):
        def __init__(self, sender):
            super().__init__()
            self.sender = sender

        def select_peer(self, node_list):
            return None if self.sender in node_list else node_list.pop()

    ada, *others = nodes = [ProductionNode(now=0.0) for _ in range(4)]
    Cluster(FromOne(ada), nodes=nodes, fanout=fanout).gossip_round(now=0.0)
    assert ada.membership.keys() == {node.node_id for node in (ada, *others[-fanout:])}


@pytest.mark.parametrize("method", ["select_peer", "select_peers"])
def test_cluster_refuses_a_strategy_that_selects_no_node_of_its_list(method):
    def select(self, node_list, k=None):
        return node_list[0].node_id if k is None else [ProductionNode("stranger")]

    strategy = type("EmptyHistory", (list,), {method: select})  # an empty collection is false, but still a strategy
    with pytest.raises(ArgumentError, match="must select nodes of its node_list"):
        Cluster(strategy(), nodes=[ProductionNode(), ProductionNode()]).gossip_round()
    for mistake in (strategy, object()):
        with pytest.raises(TypeError, match="an object with select_peer"):
            Cluster(mistake)


def test_subclasses_pass_their_settings_to_the_native_constructors():
    class Impatient(FailureDetector):
        def __init__(self, milliseconds):
            super().__init__(expected_interval=milliseconds / 1000)

    class Seeded(GossipStrategy):
        def __init__(self, text):
            super().__init__(seed=len(text))

    detectors = Impatient(100), FailureDetector()
    for detector in detectors:
        detector.record_heartbeat("a", now=0.0)
    assert [detector.check_suspicion("a", now=1.0) for detector in detectors] == [True, False]
    assert Seeded("abc").select_peers(range(99), 9) == GossipStrategy(seed=3).select_peers(range(99), 9)


@pytest.mark.parametrize("base", [object, FailureDetector])
def test_node_suspects_whom_its_own_detector_suspects_until_the_member_answers(base):
    class Listed(base):
        def record_heartbeat(self, node_id: NodeId):  # noqa: F821 (like a type that only mypy imports)
            heard.add(node_id)

        def check_suspicion(self, node_id):
            return node_id in suspects

    heard, suspects = set(), set()
    ada, ben = ProductionNode(failure_detector=Listed(), now=0.0), ProductionNode(now=0.0)
    cluster = Cluster(nodes=[ada, ben])
    for second in range(3):
        cluster.gossip_round(now=second)
    assert (heard, statuses(ada.membership)[ben.node_id]) == ({ben.node_id}, "alive")
    suspects.add(ben.node_id)
    ada.heartbeat(now=2.0)
    assert statuses(ada.membership)[ben.node_id] == "suspect"
    assert ada.metrics.failure_suspicions == {ben.node_id: 1}
    suspects.clear()
    for second in range(3, 6):
        cluster.gossip_round(now=second)
    assert statuses(ada.membership)[ben.node_id] == "alive"


def test_failure_detector_of_a_node_runs_on_the_clock_of_the_node():
    detector = FailureDetector()
    ada, ben = ProductionNode(failure_detector=detector, now=0.0), ProductionNode(now=0.0)
    cluster = Cluster(nodes=[ada, ben])
    for second in range(10):
        cluster.gossip_round(now=second)
    assert [detector.check_suspicion(ben.node_id, now=now) for now in (10.0, 20.0)] == [False, True]


@pytest.mark.parametrize(("interval", "suspects"), [(1, True), (12, False)])
def test_detector_that_expects_the_interval_of_a_probe_round_suspects_no_healthy_member(interval, suspects):
    nodes = [ProductionNode(failure_detector=FailureDetector(expected_interval=interval), now=0.0) for _ in range(12)]
    cluster = Cluster(nodes=nodes)
    for second in range(20):
        cluster.gossip_round(now=second)
    assert any(node.metrics.failure_suspicions for node in nodes) == suspects


async def test_node_refuses_parts_that_it_cannot_use():
    for part, method in (("transport", "send"), ("failure_detector", "record_heartbeat")):
        with pytest.raises(TypeError, match=f"must have {method} and"):
            ProductionNode(**{part: object()})
    with pytest.raises(TypeError, match="not the class FailureDetector"):
        ProductionNode(failure_detector=FailureDetector)
    with pytest.raises(ArgumentError, match="has no transport"):
        await ProductionNode().run()


def test_quick_rounds_find_a_removed_node_dead_and_still_admit_new_nodes():
    ada, ben, cem = nodes = [ProductionNode() for _ in range(3)]
    cluster = Cluster(nodes=nodes)
    for _ in range(5):
        cluster.gossip_round()
    cluster.remove_node(cem)
    for _ in range(1_000):
        cluster.gossip_round()
    assert statuses(ada.membership) == {ada.node_id: "alive", ben.node_id: "alive", cem.node_id: "dead"}
    ClusterManager(cluster).join(ProductionNode("dia"), Node("eva"))
    for _ in range(20):
        cluster.gossip_round()
    assert all(statuses(ada.membership)[node_id] == "alive" for node_id in cluster.nodes)


def test_cluster_reads_its_seeds_and_interval_from_a_bootstrap_config():
    class Nobody:
        def select_peer(self, node_list):
            return None

    ada, ben = ProductionNode(), ProductionNode()
    cluster = Cluster(Nobody(), nodes=[ada, ben], bootstrap=BootstrapConfig([ada.address], gossip_interval=2))
    start = ada.last_heartbeat
    for _ in range(5):
        cluster.gossip_round()
    assert ben.node_id in ada.membership
    assert ada.last_heartbeat >= start + 10


async def test_member_joins_the_seeds_that_a_bootstrap_config_returns():
    async with AsyncCluster() as ada, AsyncCluster(seeds=BootstrapConfig([ada.address]).get_seed_nodes()) as ben:
        await wait_until(lambda: ben.node_id in {member.node_id for member in ada.members()})


@pytest.mark.parametrize("names", [["store"], ["log"], ["store", "log"]], ids=str)
def test_table_is_restored_from_its_store_and_log(names, tmp_path, monkeypatch):
    monkeypatch.setattr(parts, "MAX_LOG_ENTRIES", 2)
    root = MembershipTable("mine").root
    for change in (
        lambda table: table.update("a name that is too long for an id", 1),
        lambda table: table.merge({"b": (2, "dead", 0.0)}),
        lambda table: table.merge_bytes(NodeRecord(KeyManager(), 1, 1).encode()),
        lambda table: table.update("b", 3),
        lambda table: table.merge_bytes(NodeRecord(KeyManager(), 1, 1).encode()),
        lambda table: None,
    ):
        with StateStore(tmp_path) as store, WriteAheadLog(tmp_path / "changes.wal") as log:
            table = MembershipTable("mine", **{name: {"store": store, "log": log}[name] for name in names})
            assert table.root == root
            change(table)
            root, entries = table.root, len(log.replay())
    assert len(table) == 5
    assert entries == {"store": 0, "log": 7, "storelog": 3}["".join(names)]


@pytest.mark.parametrize("has_log", [False, True])
def test_expired_members_stay_removed_after_a_restart(has_log, tmp_path):
    with StateStore(tmp_path) as store, WriteAheadLog(tmp_path / "changes.wal") as log:
        options = {"store": store, "log": log if has_log else None, "max_members": 2}
        table = MembershipTable("mine", **options)
        for node_id in "abc":
            table.update(node_id, 5, "dead", now=0.0)
            assert table.expire(1.0, now=2.0) == [node_id]
            assert MembershipTable("mine", **options).root == table.root
        table.update("a", 0)
        assert statuses(MembershipTable("mine", **options).members) == {"mine": "alive", "a": "alive"}


def test_table_with_only_a_log_is_restored_with_its_expired_members(tmp_path):
    with WriteAheadLog(tmp_path / "changes.wal") as log:
        table = MembershipTable("mine", log=log)
        table.update("a", 5, "dead", now=0.0)
        assert table.expire(1.0, now=2.0) == ["a"]
        assert statuses(MembershipTable("mine", log=log).members) == {"mine": "alive", "a": "dead"}


def test_store_saves_the_table_that_was_created_with_it(tmp_path):
    with StateStore(tmp_path) as store:
        table = MembershipTable("mine", store=store)
        store.save_membership()
        assert store.load_state().snapshot == table.snapshot_bytes()
        del table
        with pytest.raises(TypeError, match="pass a table"):
            store.save_membership()


def test_table_repeats_a_failed_write_with_its_next_update(tmp_path):
    class FullOnce:
        def __getattr__(self, name):
            return getattr(log, name)

        def append_many(self, changes):
            del FullOnce.append_many
            raise OSError("the disk is full")

    with WriteAheadLog(tmp_path / "changes.wal") as log:
        table = MembershipTable("mine", log=FullOnce())
        with pytest.raises(OSError, match="full"):
            table.update("a", 1)
        assert not table.update("a", 1)
        assert MembershipTable("mine", log=log).root == table.root


@pytest.mark.parametrize("create", [lambda: MembershipTable("mine"), lambda: ProductionNode().membership])
def test_merge_takes_what_a_store_a_log_and_a_buffer_return(create, tmp_path):
    ada, buffer = ProductionNode("ada"), BroadcastBuffer()
    with StateStore(tmp_path, ada.membership) as store, WriteAheadLog(tmp_path / "changes.wal") as log:
        assert create().merge(store.load_state()) == {}
        store.save_membership()
        log.append(ada.membership.snapshot_bytes())
        log.append(ada.membership.snapshot())
        buffer.add_change(ada.membership.snapshot_bytes())
        for changes in (store.load_state(), log.replay(), log.replay()[0], buffer.next_batch()):
            table = create()
            assert table.merge(changes).keys() == {ada.node_id}
            assert table.record(ada.node_id).name == "ada"
