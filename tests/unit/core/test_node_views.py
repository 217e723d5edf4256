"""`membership` and `metrics` of a ProductionNode as a table, a tracker and dicts, and views that nodes exchange as messages."""

import copy
import dataclasses
import json
import pickle
from collections.abc import Callable
from typing import Any

import pytest

from palaver.cluster import Cluster, DiagnosticTool, MetricsTracker
from palaver.core import (
    ArgumentError,
    DecodeError,
    GossipMessage,
    GossipStrategy,
    KeyManager,
    MembershipTable,
    NodeRecord,
    ProductionNode,
    SignatureError,
    Status,
    StoppedError,
    ViewChanged,
    sign_ban,
)

WALL = 1_800_000_000


def keys(number: int) -> KeyManager:
    return KeyManager(bytes([number] * 32))


def node(number: int, **options: Any) -> ProductionNode:
    return ProductionNode(f"n{number}", keys(number), seed=number, now=0.0, unix_time=WALL, **options)


def run(cluster: Cluster, start: int, end: int) -> None:
    for half_second in range(2 * start, 2 * end):
        cluster.gossip_round(now=half_second / 2)


def converged(count: int) -> tuple[Cluster, list[ProductionNode]]:
    """Return a cluster that has run until second 5."""
    cluster = Cluster(GossipStrategy(seed=1))
    for number in range(1, count + 1):
        cluster.add_node(node(number))
    run(cluster, 0, 5)
    return cluster, list(cluster.nodes.values())


def statuses(member: ProductionNode) -> dict[str, Status]:
    return {node_id: status for node_id, (_, status, _) in member.membership.items()}


@dataclasses.dataclass
class Holder:
    value: object


@pytest.mark.parametrize("attribute", ["membership", "metrics"])
def test_attribute_is_a_dict_that_later_rounds_do_not_change(attribute: str) -> None:
    cluster, (ada, _) = converged(2)
    value = getattr(ada, attribute)
    plain = dict(value.items())
    run(cluster, 5, 8)
    assert isinstance(value, dict)
    assert value == plain != getattr(ada, attribute)
    assert (json.dumps(value), repr(value)) == (json.dumps(plain), repr(plain))
    for duplicate in (
        value.copy(),
        value | {},
        copy.copy(value),
        copy.deepcopy(value),
        pickle.loads(pickle.dumps(value)),
    ):
        assert (type(duplicate), duplicate) == (dict, plain)
    assert dataclasses.asdict(Holder(value)) == {"value": plain}
    name, _ = value.popitem()
    assert name in getattr(ada, attribute)


def test_membership_has_every_public_member_of_a_table() -> None:
    assert {name for name in dir(MembershipTable) if not name.startswith("_")} <= set(dir(node(1).membership))


Exchange = Callable[[ProductionNode, ProductionNode, float], object]
EXCHANGES: dict[str, Exchange] = {
    "membership": lambda to, source, now: to.membership.merge(source.membership, now=now),
    "update": lambda to, source, now: to.membership.update(source.membership, now=now),
    "snapshot": lambda to, source, now: to.membership.merge(
        pickle.loads(pickle.dumps(source.membership.snapshot())), now=now
    ),
    "bytes": lambda to, source, now: to.membership.merge_bytes(source.membership.snapshot_bytes(), now=now),
    "difference": lambda to, source, now: to.membership.merge_bytes(
        source.membership.difference(to.membership.buckets), now=now
    ),
    "own message": lambda to, source, now: to.receive_gossip(source.gossip_message(), now=now),
    "message": lambda to, source, now: to.receive_gossip(
        GossipMessage.decode(GossipMessage(source.membership, keys(1)).encode()), now=now
    ),
    "rows of a message": lambda to, source, now: to.membership.merge(
        source.gossip_message().membership_snapshot, now=now
    ),
}


@pytest.fixture(scope="module")
def survivor() -> ProductionNode:
    """Node 1 at second 40, with one member that has left and one that is dead."""
    cluster, nodes = converged(7)
    nodes[1].update_status("left", now=5.0)
    cluster.remove_node(nodes[2])
    run(cluster, 5, 40)
    assert sorted(statuses(nodes[0]).values()) == ["alive"] * 5 + ["dead", "left"]
    return nodes[0]


@pytest.mark.parametrize("way", EXCHANGES)
def test_newcomer_adopts_the_proven_view_of_another_node(way: str, survivor: ProductionNode) -> None:
    newcomer = node(9)
    newcomer.heartbeat(now=40.0)
    EXCHANGES[way](newcomer, survivor, 40.0)
    proven = {member.node_id: member.proven_status for member in newcomer.members()}
    assert proven == statuses(survivor) | {newcomer.node_id: "alive"}
    newcomer.heartbeat(now=41.0)
    assert any(isinstance(event, ViewChanged) for event in newcomer.drain())


def test_table_gets_the_root_of_a_node_from_its_bytes(survivor: ProductionNode) -> None:
    table = MembershipTable(survivor.node_id)
    table.merge_bytes(survivor.membership.snapshot_bytes(), now=40.0)
    assert table.root == survivor.membership.root == survivor.root
    assert table.record(survivor.node_id) == survivor.membership.record(survivor.node_id) is not None
    assert survivor.membership.difference(table.buckets) == b""


def test_merge_returns_news_that_a_third_node_accepts() -> None:
    ada, ben, cem, dia = map(node, (1, 2, 3, 4))
    table = ada.membership
    news = table.merge(ben.membership.snapshot(), now=0.0)
    assert news == {ben.node_id: (ben.incarnation, "alive", 0.0)}
    assert table == table.members == ada.membership
    assert table.merge(ben.membership.snapshot(), now=0.0) == table.merge(dict(table), now=0.0) == {}
    merged = cem.membership.merge_bytes(ben.membership.snapshot_bytes(), now=0.0)
    assert dia.membership.merge_bytes(merged.news, now=0.0).changed == merged.changed == news
    assert node(5).membership.merge(news, now=0.0) == news


def test_row_that_was_deleted_from_a_snapshot_is_not_merged() -> None:
    _, (ada, ben) = converged(2)
    snapshot = ada.membership.snapshot()
    del snapshot[ben.node_id]
    assert node(9).membership.merge(snapshot, now=5.0).keys() == {ada.node_id}


@pytest.mark.parametrize(
    ("step", "status", "cause"),
    [(0, "left", "own signed record"), (1, "alive", "own signed record"), (0, "banned", "administrator")],
)
def test_row_without_its_signature_raises_with_the_cause_and_nothing_is_merged(
    step: int, status: Status, cause: str
) -> None:
    _, (ada, ben) = converged(2)
    before = ada.root, ada.membership, ada.metrics
    view = node(9).membership.snapshot()
    view[ben.node_id] = (ben.incarnation + step, status, 0.0)
    message = f"{ben.node_id} cannot become {status}: .*{cause}.*; nothing was changed"
    with pytest.raises(ArgumentError, match=message):
        ada.membership.merge(view, now=5.0)
    with pytest.raises(ArgumentError, match=message):
        ada.membership.update(ben.node_id, ben.incarnation + step, status, now=5.0)
    assert (ada.root, ada.membership, ada.metrics) == before


def test_membership_refuses_what_it_cannot_carry_out() -> None:
    ada, ben, foreign = node(1, allowed_keys=[keys(1).public_key]), node(2), node(3, cluster="other")
    forged = NodeRecord(keys(2), 1, WALL * 1000, name="ben").encode().replace(b"ben", b"eve")
    table, before = ada.membership, ada.root
    calls: list[tuple[type[Exception], str, Callable[[], object]]] = [
        (ArgumentError, "must be admitted", lambda: table.merge(ben.membership, now=0.0)),
        (ArgumentError, "a plain dict does not", lambda: table.merge({"carol": (0, "alive", 0.0)}, now=0.0)),
        (ArgumentError, "own signed record", lambda: table.update("carol", now=0.0)),
        (ArgumentError, 'cluster name "other"', lambda: table.merge(foreign.membership, now=0.0)),
        (ArgumentError, "omit last_heartbeat", lambda: table.update(ada.node_id, last_heartbeat=1.0)),
        (ArgumentError, "record_age", table.expire),
        (SignatureError, "invalid", lambda: table.merge_bytes(forged, now=0.0)),
        (DecodeError, "within a record", lambda: table.merge_bytes(forged[:-1], now=0.0)),
    ]
    for error, cause, call in calls:
        with pytest.raises(error, match=cause):
            call()
    assert ada.root == before


@pytest.mark.parametrize("status", ["suspect", "unreachable", "dead"])
def test_reported_failure_is_a_local_verdict_until_the_member_answers(status: Status) -> None:
    cluster, (ada, ben, cem) = converged(3)
    assert ada.membership.update(ben.node_id, status=status, now=5.0)
    assert not ada.membership.update(ben.node_id, status=status, now=5.0)
    assert (statuses(ada)[ben.node_id], ada.membership.snapshot()[ben.node_id][1]) == (status, "alive")
    assert ada.metrics.failure_suspicions == {ben.node_id: 1}
    run(cluster, 5, 6)
    assert statuses(cem)[ben.node_id] == "alive"
    run(cluster, 6, 15)
    assert statuses(ada)[ben.node_id] == "alive"


def test_verdict_dead_lasts_while_the_member_is_silent() -> None:
    _, (ada, ben, _) = converged(3)
    row = (ben.incarnation, "dead", ada.membership[ben.node_id][2])
    assert ada.membership.merge({ben.node_id: (ben.incarnation, "dead", 0.0)}, now=5.0) == {ben.node_id: row}
    for tenth in range(50, 150):
        ada.heartbeat(now=tenth / 10)
        assert statuses(ada)[ben.node_id] == "dead"


def test_update_records_a_heartbeat() -> None:
    ada, ben = node(1), node(2)
    ada.gossip_to(ben, now=0.0)
    assert not ada.membership.update(ben.node_id, now=0.25)
    assert ada.membership[ben.node_id][2] == ada.metrics.heartbeat_times[ben.node_id] == 0.25


def test_node_refutes_its_own_failure_and_leaves_by_its_own_row() -> None:
    cluster, (ada, ben) = converged(2)
    before = ada.incarnation
    news = ada.membership.merge({ada.node_id: (before, "dead", 0.0)}, now=5.0)
    assert news == {ada.node_id: (before + 1, "alive", 5.0)}
    with pytest.raises(ArgumentError, match="has just refuted"):
        ada.membership.update(ada.node_id, status="dead", now=5.0)
    assert ada.membership.update(ada.node_id, status="left", now=5.0)
    run(cluster, 5, 10)
    assert ben.membership[ada.node_id][:2] == (before + 1, "left")
    with pytest.raises(StoppedError):
        ada.membership.merge({}, now=10.0)


def test_message_with_a_wrong_signature_sender_or_cluster_is_refused() -> None:
    ada, ben, foreign = node(1), node(2), node(3, cluster="other")
    data = GossipMessage(ben.membership, keys(2)).encode()
    forged = GossipMessage.decode(data[:-1] + bytes([data[-1] ^ 1]), verify=False)
    for error, cause, message in [
        (SignatureError, "signature is invalid", forged),
        (SignatureError, "not a member", GossipMessage(ben.membership, keys(9))),
        (SignatureError, "not a member", GossipMessage(foreign.membership, keys(3))),
        (ArgumentError, 'cluster name "other"', foreign.gossip_message()),
    ]:
        with pytest.raises(error, match=cause):
            ada.receive_gossip(message, now=0.0)
    assert (list(ada.membership), ada.metrics.gossip_counts) == ([ada.node_id], {})
    assert ada.receive_gossip(GossipMessage.decode(data), now=0.0)
    assert ada.metrics.gossip_counts == {ben.node_id: 1}


def test_ban_spreads_with_a_view_and_its_subject_can_send_no_message() -> None:
    ada, ben, cem = (node(number, administrators=[keys(9).public_key]) for number in (1, 2, 3))
    ada.gossip_to(ben, now=0.0)
    ban = sign_ban(keys(9), "palaver", ben.node_id)
    ada.membership.merge_bytes(b"\x06" + len(ban).to_bytes(2, "little") + ban, now=0.0)  # a record of the kind "ban"
    cem.receive_gossip(ada.gossip_message(), now=0.0)
    assert statuses(cem)[ben.node_id] == "banned"
    with pytest.raises(SignatureError, match="is banned"):
        cem.receive_gossip(ben.gossip_message(), now=0.0)


def test_failure_without_proof_in_a_message_only_makes_its_member_suspect() -> None:
    _, (ada, _, cem) = converged(3)
    assert ada.receive_gossip(GossipMessage({cem.node_id: (cem.incarnation, "dead", 0.0)}, keys(2)), now=5.0)
    assert statuses(ada)[cem.node_id] == "suspect"


def test_packet_without_its_source_address_is_a_type_error() -> None:
    with pytest.raises(TypeError, match="needs its from_address"):
        node(1).receive_gossip(b"packet")


def test_diagnostic_tool_that_was_created_earlier_reports_a_crash() -> None:
    cluster, (ada, ben, cem) = converged(3)
    tool = DiagnosticTool(ada.metrics)
    assert isinstance(tool.metrics, MetricsTracker)
    assert all(
        report.healthy
        for report in (tool.report_gossip_activity(), tool.report_failures(), tool.report_heartbeat_health(5.0))
    )
    cluster.remove_node(cem)
    run(cluster, 5, 20)
    assert tool.report_failures().findings[1].startswith(f"{cem.node_id} was suspected")
    [_, late] = tool.report_heartbeat_health(20.0).findings
    assert late.startswith(f"no heartbeat from {cem.node_id}")
    ada.metrics.record_suspicion(ben.node_id)
    assert ada.metrics.get_summary().most_suspected == (cem.node_id, ben.node_id)
