"""Argument errors of the native core: each names the argument and its range, and changes nothing."""

from collections.abc import Callable

import pytest

from palaver.core import (
    ArgumentError,
    BroadcastBuffer,
    ClusterDriver,
    FailureDetector,
    GossipBackoff,
    KeyManager,
    MembershipTable,
    MessageCache,
    PairwiseLinks,
    ProductionNode,
    ReplayGuard,
    StateStore,
)

KEYS = KeyManager(bytes(32))

CAPACITY: list[Callable[[], object]] = [
    lambda: MembershipTable("a", max_members=0),
    lambda: MembershipTable("a", max_members=2**40),
    lambda: MessageCache(0),
    lambda: MessageCache(2**27),
    lambda: BroadcastBuffer(0),
    lambda: GossipBackoff(max_nodes=0),
    lambda: FailureDetector(max_nodes=0),
    lambda: ReplayGuard(max_senders=0),
    lambda: PairwiseLinks(KEYS, max_peers=0),
    lambda: ProductionNode(settings={"max_links": 0}),
]


@pytest.mark.parametrize("call", CAPACITY)
def test_gossip_core_containers_refuse_a_capacity_out_of_range(call: Callable[[], object]) -> None:
    with pytest.raises(ArgumentError, match=r"the capacity of a .* must be from 1 to \d+; nothing was changed"):
        call()


@pytest.mark.parametrize(
    ("kind", "setting"),
    [
        (GossipBackoff, {"rate": 0}),
        (GossipBackoff, {"burst": 0}),
        (FailureDetector, {"threshold": 0.0}),
    ],
)
def test_gossip_core_refuses_a_non_positive_value_for_a_setting_that_must_be_above_zero(
    kind: Callable[..., object], setting: dict[str, float]
) -> None:
    with pytest.raises(ArgumentError, match="above zero"):
        kind(**setting)


@pytest.mark.parametrize("value", [10**400, -1, 2**100])
def test_gossip_node_refuses_an_integer_setting_out_of_range_and_names_it(value: int) -> None:
    with pytest.raises(ArgumentError, match=r"max_members.*; nothing was changed"):
        ProductionNode("a", settings={"max_members": value})


def test_gossip_core_refuses_a_time_argument_that_is_not_a_finite_number() -> None:
    with pytest.raises(ArgumentError, match="a time must be a finite, non-negative number of seconds, not -inf"):
        ClusterDriver(KEYS).leave(-(10**400))
    with pytest.raises(TypeError, match="this must be a number, not str; nothing was changed"):
        MembershipTable("a").update("b", now="now")  # type: ignore[arg-type]


def test_argument_with_two_names_must_be_given_once() -> None:
    node, table = ProductionNode(), MembershipTable("a")
    for call in (
        table.merge,
        node.membership.merge,
        node.gossip_to,
        lambda: table.merge({}, incoming_table={}),
        lambda: node.membership.merge({}, incoming_table={}),
        lambda: node.gossip_to(node, other_node=node),
        lambda: node.update_status("left", new_status="alive"),
    ):
        with pytest.raises(TypeError, match=r"(incoming_table|other_node|new_status).*nothing was changed"):
            call()
    assert node.status == "alive"


def test_state_store_without_a_table_cannot_save(tmp_path) -> None:
    with StateStore(tmp_path) as store, pytest.raises(TypeError, match="pass a table"):
        store.save_membership()
